"""What clients of Sentinel subscribe to: that the leader changed, and which nodes came or went.

Each node says it to its own listeners, as it learns it. These messages are in no log.

A new leader is told of after a second. Until then clients that have lost the old one are looking
for it, and one of them, ioredis, gives up for good when it hears the message meanwhile. Others can
wait: every node takes their commands.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from pyraft_fast.link.pipe import RoleFact
from pyraft_fast.serving.replica.members import Member
from pyraft_fast.worker.admin.cluster import node_id
from pyraft_fast.worker.admin.info import is_down, split_addr
from pyraft_fast.worker.notifications.channels import Channels

SWITCH: Final = "+switch-master"  # the one that all clients know


def _place(addr: str) -> str:
    host, port = split_addr(addr)
    return f"{host} {port}"


class SentinelEvents:
    """What one node has told its listeners so far."""

    def __init__(self, channels: Channels, nid: str, name: str) -> None:
        self._channels = channels
        self._nid = nid
        self._name = name
        self._leader = ""  # the address of the last one that was known
        self._told = ""  # and of the one that listeners know
        self._is_new = False  # since the last second
        self._members: dict[str, Member] | None = None  # None: not yet looked at
        self._down: set[str] = set()

    def role_changed(self, role: RoleFact) -> None:
        """There may be a new leader. It is one when it is for clients, too: see `roles.shown`."""
        is_known = role.leader_nid and role.leader_addr
        if is_known and (role.leader_nid != self._nid or role.role == "leader"):
            self._is_new |= role.leader_addr != self._leader
            self._leader = role.leader_addr
            self._told = self._told or self._leader

    def update_members(self, members: Sequence[Member]) -> None:
        """Tell of members that are new."""
        known, self._members = self._members, {member.nid: member for member in members}
        for member in members:
            if known is not None and member.nid not in known and member.nid != self._nid:
                self._say("+slave", self._replica(member))
                place = f"sentinel {node_id(member.nid)} {_place(member.addr)}"
                self._say("+sentinel", f"{place} @ {self._name} {_place(self._leader)}")

    def update_status(self, peers: Sequence[dict[str, Any]]) -> None:
        """Tell who leads, who is silent, and who is back; about every second."""
        if not self._is_new and self._told != self._leader:
            self._say(SWITCH, f"{self._name} {_place(self._told)} {_place(self._leader)}")
            self._told = self._leader
        self._is_new = False
        down = {str(peer["nid"]) for peer in peers if is_down({}, peer)}
        for nid in sorted(down ^ self._down):
            member = (self._members or {}).get(nid)
            if member is not None:
                self._say("+sdown" if nid in down else "-sdown", self._instance(member))
        self._down = down

    def _instance(self, member: Member) -> str:
        if member.addr == self._leader:
            return f"master {self._name} {_place(member.addr)}"
        return self._replica(member)

    def _replica(self, member: Member) -> str:
        shown = f"slave {member.addr} {_place(member.addr)}"
        return f"{shown} @ {self._name} {_place(self._leader)}"

    def _say(self, channel: str, text: str) -> None:
        self._channels.publish(channel, text)
