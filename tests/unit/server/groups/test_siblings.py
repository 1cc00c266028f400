"""A machine is ready only if it runs its nodes of all groups that have slots."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from pyraft_fast._server.groups.siblings import Siblings
from pyraft_fast._server.groups.state import GroupMember
from pyraft_fast._server.groups.topology import Report
from pyraft_fast.errors import ClusterDown, Uncertain


@pytest.mark.parametrize(("down", "is_ready"), [([], True), (["there"], True), (["here"], False)])
def test_a_group_that_was_left_out_of_the_flags_is_missed(down: list[str], is_ready: bool) -> None:
    members = [GroupMember("there", "10.0.0.2:5012"), GroupMember("here", "10.0.0.1:5012")]
    claims = [SimpleNamespace(owner=0), SimpleNamespace(owner=1)]
    topology = SimpleNamespace(claims=claims, reports={1: Report(members, down=down)})
    settings = SimpleNamespace(addr="10.0.0.1:5010", group_count=1)
    local_node = SimpleNamespace(router=SimpleNamespace(topology=topology), settings=settings)
    assert ("leaves it out" not in Siblings(local_node, None, 0).why_not_ready()) == is_ready


@pytest.mark.parametrize(("done", "kind"), [(0, ClusterDown), (1, Uncertain), (2, Uncertain)])
def test_a_removal_that_has_partly_happened_is_no_refusal(done: int, kind: type) -> None:
    step = AsyncMock(side_effect=[*[None] * done, ClusterDown("no leader")])
    local_node = Mock(answer=lambda work: asyncio.run(work()), has_member=lambda nid: True)
    local_node.settings = SimpleNamespace(addr="10.0.0.1:5010", group_count=1)
    local_node.host.engine.requests.change = step
    siblings = Siblings(local_node, Mock(call=step), 0)
    siblings.groups_with = lambda nid: [1, 2]
    with pytest.raises(kind, match="may still have node 3"):
        siblings.remove("3")
