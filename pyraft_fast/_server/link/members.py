"""The membership as the serving process sees it.

The payload of a membership entry is `[cluster, [[nid, addr, incarnation, role], ...], ancestors
and removed incarnations, bootstrap]` in msgpack. `_raft.membership` explains the fields.
"""

from typing import Final, NamedTuple

from pyraft_fast._base.limits import INCARNATION_MAX
from pyraft_fast._base.serialization import convert, unpackb


class MemberInfo(NamedTuple):
    """One member. `role` is voter, learner or observer."""

    nid: str
    addr: str
    incarnation: int
    role: str


class Members(NamedTuple):
    """Everyone in the cluster, and the incarnations that were removed from it."""

    cluster: int
    members: tuple[MemberInfo, ...]
    removed: tuple[int, ...]
    ancestors: tuple[int, ...] = ()  # the clusters that it was made from, with its parent last

    @property
    def voter_count(self) -> int:
        return sum(member.role == "voter" for member in self.members)


NOBODY = Members(0, (), ())
_LAYOUT: Final = tuple[int, tuple[MemberInfo, ...], tuple[int, ...], object]


def read_members(payload: bytes) -> Members:
    """Decode a membership payload, which may be empty. Raises ProtocolError if it is malformed."""
    if not payload:
        return NOBODY
    cluster, members, former, _ = convert(unpackb(payload), _LAYOUT, "a membership entry")
    removed = tuple(number for number in former if number <= INCARNATION_MAX)
    ancestors = tuple(number for number in former if number > INCARNATION_MAX)
    return Members(cluster, members, removed, ancestors)
