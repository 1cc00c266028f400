"""The fixture of the scripted simulator. For another size or other flags, use `with Cluster()`."""

from collections.abc import Iterator

import pytest

from tests.sim.cluster import Cluster


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Three simulated nodes with the default settings, all ready."""
    with Cluster() as made:
        yield made
