import pytest

from tests.unit.handlers.running import running


@pytest.fixture
def cluster():
    with running(EMPTY=[]) as cluster:
        yield cluster
