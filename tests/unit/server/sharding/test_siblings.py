"""A machine is ready only if it runs its nodes of all groups that have slots."""

from types import SimpleNamespace

import pytest

from pyraft_fast._server.sharding.siblings import Siblings
from pyraft_fast._server.sharding.state import GroupMember
from pyraft_fast._server.sharding.topology import Report


@pytest.mark.parametrize(("down", "is_ready"), [([], True), (["there"], True), (["here"], False)])
def test_a_group_that_was_left_out_of_the_flags_is_missed(down: list[str], is_ready: bool) -> None:
    members = [GroupMember("there", "10.0.0.2:5012"), GroupMember("here", "10.0.0.1:5012")]
    claims = [SimpleNamespace(owner=0), SimpleNamespace(owner=1)]
    topology = SimpleNamespace(claims=claims, reports={1: Report(members, down=down)})
    settings = SimpleNamespace(addr="10.0.0.1:5010", group_count=1)
    replica = SimpleNamespace(router=SimpleNamespace(topology=topology), settings=settings)
    assert ("leaves it out" not in Siblings(replica, None, 0).why_not_ready()) == is_ready
