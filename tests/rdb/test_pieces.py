"""Collections that are too large for one command come as their elements, some at a time."""

from __future__ import annotations

from typing import Any

import pytest

from pyraft_fast.moving.target import ADDING, BATCH_BYTES, PIECE_WORDS, pieces_of
from pyraft_fast.worker.commands.dumping import value_of
from pyraft_fast.worker.data.codes import freeze
from tests.worker.fake_node import FakeNode

LONG = "x" * (BATCH_BYTES // 3)
VALUES: dict[str, Any] = {
    "list": [*map(str, range(3001)), *[LONG] * 7, "end"],
    "set": [*map(str, range(3001)), *(f"{LONG}{number}" for number in range(7))],
    "hash": {**{str(number): LONG for number in range(7)}, **{f"f{at}": "" for at in range(3001)}},
    "zset": [part for at in range(3001) for part in (f"m{at}", at / 2)],
}


@pytest.mark.parametrize("kind", VALUES)
def test_the_pieces_make_the_same_value(kind: str) -> None:
    node = FakeNode()
    pieces = pieces_of((kind, VALUES[kind]))
    for piece in pieces:
        assert len(piece) <= PIECE_WORDS + 1
        assert sum(len(str(word)) for word in piece) < 2 * BATCH_BYTES
        node.run(ADDING[kind], "key", *piece)
    assert value_of(*freeze(node.data["key"])) == (kind, VALUES[kind])
