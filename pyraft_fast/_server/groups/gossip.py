"""Keeps a node's map fresh. Every node asks every other group for a report a few times a second."""

import asyncio
from functools import lru_cache
from typing import Final

from pyraft_fast._base.cluster_ids import node_id, replaced_clusters
from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._commands.admin.info import is_down
from pyraft_fast._server.groups.links import Links, Unlisted
from pyraft_fast._server.groups.local_node import LocalNode
from pyraft_fast._server.groups.state import FIRST, GroupMember, Listing
from pyraft_fast._server.groups.topology import REPLACED_ADVICE, Report
from pyraft_fast._store.script_limits import base_steps
from pyraft_fast.errors import ClusterDown, RaftException

STOPPING_ADVICE: Final = (
    "Under --groups, restart the hosts one at a time with a lower number, because stopping a "
    "node stops all on its host. Otherwise stop its nodes. Then delete its files"
)
POLL_SECONDS: Final = 0.3
HURRIED_SECONDS: Final = 0.1  # while a group elects a leader
ANSWER_SECONDS: Final = 0.5
DOWN_SECONDS: Final = 3.0  # without a report, before a group is shown as failed


@lru_cache(MEMBERS_MAX)
def member_id(token: str, nid: str) -> str:
    """The id that clients see. Node 1 of one group must not look like node 1 of another."""
    return node_id(f"{token}/{nid}")


def listing_of(local_node: LocalNode, token: str) -> Listing:
    """This node's group, as the directory should list it."""
    addresses = {member["nid"]: member["addr"] for member in local_node.members()}
    if local_node.settings.nid in addresses:  # the log learns of a new address only after the start
        addresses[local_node.settings.nid] = local_node.settings.addr
    return Listing(token, [GroupMember(member_id(token, nid), at) for nid, at in addresses.items()])


class Gossip:
    """Exchanges reports with the other groups. Loop thread only."""

    def __init__(self, local_node: LocalNode, links: Links) -> None:
        self._local_node, self._links = local_node, links
        self._topology = local_node.router.topology
        specs = local_node.host.worker_map[0].table.specs()
        self._commands = [spec.name for spec in specs if spec.machine]

    def report(self) -> Report:
        """Describe this node's group, and update the map with that."""
        local_node, state = self._local_node, self._local_node.router.joined
        nid, token = local_node.settings.nid, state.token
        first = member_id(token, local_node.leader or nid)
        members = sorted(listing_of(local_node, token).members, key=lambda one: one.id != first)
        down = [
            member_id(token, member["nid"])
            for member in local_node.members()
            if member["nid"] != local_node.leader
            and (is_down({"nid": nid}, member) or not member.get("ready", True))
        ]

        membership = local_node.host.engine.status.members
        report = Report(
            members,
            is_serving=local_node.is_current,
            down=down,
            claims=self._topology.claims,
            version=state.directory.version,
            commands=self._commands,
            script_steps=base_steps(local_node.router.store.databases),
            raft_cluster=membership.cluster,
            replaced=replaced_clusters(membership.ancestors, membership.cluster),
            voters=[member_id(token, voter) for voter in local_node.voters()],
            levels=local_node.levels(),
        )
        self._receive(state.number, report)
        return report

    def _receive(self, group: int, report: Report) -> None:
        is_awaited = group in self._topology.awaited
        self._topology.receive(group, report)
        if is_awaited:
            self._local_node.loop.call_soon(self._local_node.resume_clients)

    async def poll(self, group: int) -> None:
        """Ask a group for a report, and update the map with it. Raises RaftException."""
        report = await self._links.call(group, "report", kind=Report, seconds=ANSWER_SECONDS)
        if self._topology.is_replaced(group, report.raft_cluster):
            raise ClusterDown(
                f"group {group}: nodes that `recover` has replaced run again; {REPLACED_ADVICE}"
            )
        self._receive(group, report)

    async def follow(self, group: int) -> None:
        """Poll a group for as long as it is in the directory."""
        local_node, topology = self._local_node, self._topology
        received_at = local_node.loop.time()
        while group in topology.reports and not local_node.is_stopped:
            pause = POLL_SECONDS
            try:
                await self.poll(group)
            except RaftException as error:
                is_unlisted = isinstance(error, Unlisted)
                if local_node.loop.time() - received_at < DOWN_SECONDS:
                    pause = HURRIED_SECONDS
                elif group not in topology.lost and group in topology.reports:
                    topology.lose(group)
                    if not is_unlisted:
                        local_node.host.log_warn(f"lost contact with {error}")

                is_refused = group == FIRST and group in topology.lost and is_unlisted
                if is_refused and not topology.is_removed:
                    topology.mark_removed()
                    local_node.host.log_warn(
                        f"this group has been removed from the cluster. {STOPPING_ADVICE}"
                    )
            else:
                received_at = local_node.loop.time()
            await asyncio.sleep(pause)
