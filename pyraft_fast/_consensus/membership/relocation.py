"""Keeps a node that starts at a new address away from the addresses in its files.

Such a node has either moved, or runs on a copy of a member's disk. A copy that dialled the
addresses in its files would take that member's place at its next restart. So if `-e` has enough
addresses for all voters, the node is *confined*: it links only to listed addresses, and to members
that it has met. It meets a member when that answers at a listed address, or calls this node. A
shorter list names only the nodes that have moved, and confines nothing.

The confinement ends when there is nothing left to protect:

- A member is met at the address that the files had for it, so the list leads to the same cluster.
- Or the cluster has recorded the addresses at which all members were met.

A small file makes it outlast a restart. Two copies of three can record their own new addresses, and
would otherwise go on to dial the third original.

So the confinement can last as long as one member is switched off. The move itself ends earlier,
when the cluster has recorded this node's address; see `Announcer.watch_former_address`.
"""

import asyncio
import contextlib
import ipaddress

from pyraft_fast._config.address import Address, parse_address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.transport.dialer import Unreachable, look_up
from pyraft_fast._raft.membership import Membership
from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import read_small, write_small


class Relocation:
    """Decides which addresses this node may link to."""

    def __init__(self, settings: Settings, disk: Disk) -> None:
        self._settings = settings
        self._disk = disk
        self._path = NodeFile.MOVED.path(settings.folder, settings.nid)
        self._has_file = False
        self._listed = {address for _, address in settings.others}
        self._former: dict[str, str] = {}  # all members' addresses before the move, by id
        self._met = {settings.nid: settings.addr}
        self.is_confined = False

    async def begin(self, membership: Membership, incarnation: int) -> None:
        """Compare the node's flags with its files, before it dials anybody."""
        loop = asyncio.get_running_loop()
        owner = [membership.cluster, incarnation]
        me = membership.get(self._settings.nid)
        match await loop.run_in_executor(None, read_small, self._path, self._disk):
            case [recorded_owner, dict(former)] if recorded_owner == owner:
                self._former, self._has_file = former, True
        is_moving = False
        if me and me.incarnation == incarnation and me.addr != self._settings.addr:
            # These may be the files of a node that is still confined after an earlier move. If
            # they are a copy, its original runs at the latest address, and not at the first one.
            former = self._former or {member.nid: member.addr for member in membership.members}
            self._former, is_moving = {**former, me.nid: me.addr}, True

        others = self._former.keys() - {self._settings.nid}
        # Lists often leave out the observers, and so do copies.
        other_count = len(others & {voter.nid for voter in membership.voters}) or len(others)
        self.is_confined = other_count > 0 and await _lists_all(self._settings, other_count)
        if self.is_confined and is_moving:
            value = [owner, self._former]
            self._has_file |= await loop.run_in_executor(
                None, write_small, self._path, value, self._disk
            )

    @property
    def former_address(self) -> str:
        """Where this node was before, or "" if it has not moved."""
        return self._former.get(self._settings.nid, "")

    def allows(self, address: str) -> bool:
        """Whether the node may open a link to `address`, or send a request there."""
        return not self.is_confined or address in self._listed or address in self._met.values()

    def met(self, nid: str, address: str) -> None:
        """A node of this cluster has called, or has answered at a listed address."""
        if self.is_confined and nid != self._settings.nid:
            self._met[nid] = address
            self.is_confined = self._former.get(nid) != address

    async def recorded(self, membership: Membership) -> None:
        """Take the latest membership, once it is committed and on this node's disk."""
        if all(self._met.get(member.nid) == member.addr for member in membership.members):
            self.is_confined = False
        if self._has_file and not self.is_confined:
            self._has_file = False
            with contextlib.suppress(OSError):  # the next start comes to the same conclusion
                await asyncio.get_running_loop().run_in_executor(
                    None, self._disk.unlink, self._path
                )


async def _lists_all(settings: Settings, other_count: int) -> bool:
    """Whether `-e` has enough addresses for that many other members."""
    names = [text for nid, text in settings.others if not nid and _is_name(text)]
    if len(settings.others) >= other_count:
        return True
    if not names:
        return False
    if settings.expect:  # one name stands for all, but resolves only to those that have started
        return True
    own, *resolved = await asyncio.gather(*map(_resolved, [settings.addr, *names]))
    others = set().union(*resolved) - own
    ipv6_count = sum(":" in address.host for address in others)
    named_count = max(ipv6_count, len(others) - ipv6_count)  # a host may have one of each
    return len(settings.others) - len(names) + named_count >= other_count


def _is_name(text: str) -> bool:
    try:
        ipaddress.ip_address(parse_address(text).host)
    except ValueError:
        return True
    return False


async def _resolved(text: str) -> set[Address]:
    try:
        return set(await look_up(text))
    except Unreachable:
        return set()
