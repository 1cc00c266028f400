"""Lost hosts that come back after `recover` get into neither the directory nor the map."""

import asyncio
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from pyraft_fast._server.groups.gossip import Gossip
from pyraft_fast._server.groups.requests import GroupRequest
from pyraft_fast._server.groups.state import Directory, GroupMember, Listing, State
from pyraft_fast._server.groups.topology import ListingUpdate, Report, Topology
from pyraft_fast.errors import ClusterDown, CommandError

LOST, SURVIVOR = [GroupMember("1", "127.0.0.1:5012")], [GroupMember("3", "127.0.0.1:5032")]
OLD, RECOVERED = Report(LOST, raft_cluster=7), Report(SURVIVOR, raft_cluster=8, replaced=[7])
UPDATE = ListingUpdate("token", LOST, raft_cluster=7)


def started(*reports: Report | Exception) -> tuple[MagicMock, Gossip]:
    """A node of group 0 whose polls of group 1 will get these reports."""
    local_node = MagicMock(log=AsyncMock())
    local_node.router.topology = Topology()
    local_node.router.topology.follow(
        State(0, "first", Directory(1, {1: Listing("token", SURVIVOR)}))
    )
    return local_node, Gossip(local_node, Mock(call=AsyncMock(side_effect=reports)))


def test_the_old_members_are_listed_only_after_a_restart() -> None:
    local_node, gossip = started(RECOVERED)
    request = GroupRequest(local_node, Mock(), gossip, "token")
    with pytest.raises(CommandError, match="has replaced"):
        asyncio.run(request.do_update(1, UPDATE))

    local_node.router.topology.lost.add(1)
    with pytest.raises(CommandError, match="restart the nodes of the other groups"):
        asyncio.run(request.do_update(1, UPDATE))

    local_node, gossip = started(ClusterDown("the survivor has stopped"))
    asyncio.run(GroupRequest(local_node, Mock(), gossip, "token").do_update(1, UPDATE))
    local_node.log.assert_awaited_once_with("register", 1, Listing("token", LOST), False)


def test_a_report_of_the_old_members_does_not_change_the_map() -> None:
    local_node, gossip = started(RECOVERED, OLD)
    asyncio.run(gossip.poll(1))
    with pytest.raises(ClusterDown, match="has replaced"):
        asyncio.run(gossip.poll(1))
    assert local_node.router.topology.reports[1].members == SURVIVOR
