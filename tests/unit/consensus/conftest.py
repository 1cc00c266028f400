"""Fixtures for tests of real consensus processes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.consensus.fake_serving import FakeServing
from tests.unit.consensus.nodes import Make


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Make]:
    """Make any number of nodes. All of them are stopped when the test ends."""
    made: list[FakeServing] = []

    def make_node(nid: str, **settings: object) -> FakeServing:
        made.append(FakeServing(tmp_path / nid, nid, **settings))  # type: ignore[arg-type]
        return made[-1]

    yield make_node
    for node in made:
        node.close()
