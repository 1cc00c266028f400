"""The error of a call to another group, when its members fail in different ways."""

import asyncio
from unittest.mock import AsyncMock, MagicMock

import pytest

from pyraft_fast._server.groups.links import Links, NotListed, Unlisted
from pyraft_fast.errors import ClusterDown, Uncertain


@pytest.mark.parametrize(
    ("attempts", "raised"),
    [
        ((NotListed, Uncertain), Uncertain),
        ((Uncertain, NotListed), Uncertain),
        ((NotListed, ClusterDown), Unlisted),
    ],
)
def test_a_call_that_may_have_run_is_never_reported_as_refused(attempts, raised) -> None:
    """Its caller would send it again, and so put an element back twice."""
    node = MagicMock()
    node.router.state.cluster = 0
    links = Links(node, MagicMock())
    links._addresses = lambda group: ["first", "second"]
    links._exchange = AsyncMock(side_effect=[kind("no") for kind in attempts])
    with pytest.raises(raised):
        asyncio.run(links.call(1, "write"))
