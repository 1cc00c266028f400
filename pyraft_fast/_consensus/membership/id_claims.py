"""Remembers that two nodes have claimed one id, so that `status` can show it.

A lone copy of a stopped node looks just like a move, and takes its place. The original is refused
when it returns, and exits. Without this record, the cluster would look healthy.
"""

from typing import Final

from pyraft_fast._raft.membership import Member, Membership

FORGET_SECONDS: Final = 600.0  # after the refused node's last attempt


class IdClaims:
    """The latest refused claim to each member's id. It lapses if that member moves or leaves."""

    def __init__(self) -> None:
        self._claims: dict[str, tuple[Member, str, float]] = {}

    def refused(self, member: Member, address: str, now: float) -> None:
        """A node at `address` has the files of `member`, and was refused."""
        if address != member.addr:
            self._claims[member.nid] = member, address, now

    def describe(self, membership: Membership, now: float) -> list[str]:
        """Return the claims that still stand, and forget the others."""
        found = []
        for nid, (member, address, at) in sorted(self._claims.items()):
            if membership.get(nid) == member and now - at < FORGET_SECONDS:
                found.append(f"node {nid} is a member at {member.addr}, and refused at {address}")
            else:
                del self._claims[nid]
        return found
