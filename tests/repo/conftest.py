"""Setup for the tests of the repository."""

from collections.abc import Iterator

import pytest

from tests.support.sources import forget_trees


@pytest.fixture(scope="package", autouse=True)
def parsed_sources() -> Iterator[None]:
    """Keep the parsed sources only while these tests run, since later ones fork this process."""
    yield
    forget_trees()
