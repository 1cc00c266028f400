"""The pytest plugin that provides the `cluster` fixture.

pytest loads it for every test suite in an environment that has this package. It therefore imports
nothing of ours and registers no hooks until a test asks for the fixture.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from pyraft_fast.testing._cluster import Cluster


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Nodes in this process that run your machines and handlers: `cluster[Orders].add("a", 3)`.

    After the test all of them are compared. See docs/testing.md of pyraft-fast.
    """
    from pyraft_fast.testing._comparison import watch

    with watch(request.config.pluginmanager, request.node) as found:
        yield found
