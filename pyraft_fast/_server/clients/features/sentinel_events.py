"""Publishes Redis Sentinel's events, such as `+switch-master`, to this node's subscribers.

Clients that are configured for Sentinel follow a failover by these events. Each node acts as a
sentinel, and presents the leader as the master and the other members as its replicas.

A new leader is announced after 1 to 2 s. Until then, clients that lost the old leader are still
searching, and ioredis gives up for good if the message arrives meanwhile. The delay does no harm,
because every node accepts commands.

A Redis server never sends these events, so an application that listens with `PSUBSCRIBE *` may fail
on them. But Lettuce awaits them with that same command. It sends nothing else on that connection,
and asks only one of the nodes for the master. So such a pattern gets the events once a client has
asked any node for the master, which the cluster remembers as the setting `sentinel-clients`.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast._commands.admin.info import is_down, split_addr
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.link.members import MemberInfo
from pyraft_fast._store.channels import Channels

SWITCH: Final = "+switch-master"
NAMING: Final = re.compile(r"[a-z+]")  # a pattern with one of these, such as `+s*`, means events


def _host_and_port(addr: str) -> str:
    host, port = split_addr(addr)
    return f"{host} {port}"


class SentinelEvents:
    """Remembers what has been announced, and publishes the changes. They bypass the log."""

    def __init__(
        self, channels: Channels, nid: str, name: str, has_clients: Callable[[], bool]
    ) -> None:
        self._channels = channels
        self._has_clients = has_clients  # whether Sentinel clients use this cluster
        self._nid = nid
        self._name = name  # the master's name, by which Sentinel clients ask for this cluster
        self._leader = ""  # address of the last known leader
        self._announced = ""  # address of the last announced leader
        self._is_new = False  # the leader has changed since the last `update_status`
        self._members: dict[str, MemberInfo] | None = None  # None before the first update
        self._down: set[str] = set()

    def role_changed(self, role: RoleStatus) -> None:
        """Record the leader's address. Our own counts only once our role says "leader" too.

        A newly elected node is named as the leader at once, but shows that role only when it has
        applied all earlier entries.
        """
        is_known = role.leader_nid and role.leader_addr
        if is_known and (role.leader_nid != self._nid or role.role == "leader"):
            self._is_new |= role.leader_addr != self._leader
            self._leader = role.leader_addr
            # The first leader is not announced, since there is no old one to switch from.
            self._announced = self._announced or self._leader

    def update_members(self, members: Sequence[MemberInfo]) -> None:
        """Announce new members. The first call only records those that exist already."""
        known, self._members = self._members, {member.nid: member for member in members}
        for member in members:
            if known is not None and member.nid not in known and member.nid != self._nid:
                self._publish("+slave", self._replica(member))
                place = f"sentinel {node_id(member.nid)} {_host_and_port(member.addr)}"
                self._publish("+sentinel", f"{place} @ {self._name} {_host_and_port(self._leader)}")

    def update_status(self, peers: Sequence[dict[str, Any]]) -> None:
        """Announce a new leader, and nodes that went down or came back. Called every second."""
        if not self._is_new and self._announced != self._leader:
            self._publish(
                SWITCH,
                f"{self._name} {_host_and_port(self._announced)} {_host_and_port(self._leader)}",
            )
            self._announced = self._leader
        self._is_new = False

        # The first argument only serves to recognize this node, which is not among `peers`.
        down = {str(peer["nid"]) for peer in peers if is_down({}, peer)}
        for nid in sorted(down ^ self._down):
            member = (self._members or {}).get(nid)
            if member is not None:
                self._publish("+sdown" if nid in down else "-sdown", self._instance(member))
        self._down = down

    def _instance(self, member: MemberInfo) -> str:
        if member.addr == self._leader:
            return f"master {self._name} {_host_and_port(member.addr)}"
        return self._replica(member)

    def _replica(self, member: MemberInfo) -> str:
        shown = f"slave {member.addr} {_host_and_port(member.addr)}"
        return f"{shown} @ {self._name} {_host_and_port(self._leader)}"

    def _publish(self, channel: str, text: str) -> None:
        self._channels.announce(channel, text, self._is_wanted)

    def _is_wanted(self, pattern: str) -> bool:
        return NAMING.search(pattern) is not None or self._has_clients()
