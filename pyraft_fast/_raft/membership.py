"""The cluster's membership, an immutable value stored only in the log and in snapshots.

A membership is in force on a node as soon as its entry is in that node's log, committed or not, and
is undone if the entry is truncated (thesis section 4.1). Each change adds or removes at most one
voter, so every majority of the old voters overlaps every majority of the new ones.

A node is identified by its incarnation, a random number chosen when its files are created. If a
name (`nid`) returns with an empty disk, it is a different node that cannot keep the old one's
promises. It rejoins as a learner, and the old incarnation is added to `removed`. That list keeps
the last TOMBSTONES_MAX removed incarnations out of the cluster.

There are three roles:

- A voter counts towards majorities.
- A learner receives the log, and becomes a voter once it has caught up.
- An observer receives the log, and has no vote unless it is promoted manually.

`restore` and `recover` make a new cluster from the data of an old one, its parent. The membership
lists the ids of the parent and its ancestors, so every member and every backup has them. They are
encoded in front of the removed incarnations, because release 0.9 refuses any further field, but
passes that list on. The two cannot be confused: an incarnation has 32 bits, and an ancestor more.
"""

from typing import Final, NamedTuple

from pyraft_fast._base.limits import ANCESTORS_MAX, INCARNATION_MAX, MEMBERS_MAX, TOMBSTONES_MAX
from pyraft_fast._base.serialization import Unsigned, convert, packb, unpackb
from pyraft_fast.errors import MembershipError, ProtocolError, check

VOTER: Final = "voter"
LEARNER: Final = "learner"
OBSERVER: Final = "observer"
ROLES: Final = (VOTER, LEARNER, OBSERVER)
_LAYOUT: Final = tuple[Unsigned, list[tuple[str, str, Unsigned, str]], list[Unsigned], Unsigned]


class Member(NamedTuple):
    """One node: its name, its client address "host:port", its incarnation and its role."""

    nid: str
    addr: str
    incarnation: int
    role: str

    @property
    def is_voter(self) -> bool:
        """Whether the member counts towards majorities."""
        return self.role == VOTER


class Membership(NamedTuple):
    """The members of cluster `cluster`, sorted by nid.

    `removed` holds the last TOMBSTONES_MAX incarnations that may not return, oldest first.
    `bootstrap` is the number of voters that the cluster was created for. It drops to 0 for good
    once a majority of that number are voters.
    `ancestors` holds the clusters that this one was made from, with its parent last.
    """

    cluster: int
    members: tuple[Member, ...] = ()
    removed: tuple[int, ...] = ()
    bootstrap: int = 0
    ancestors: tuple[int, ...] = ()

    @property
    def lineage(self) -> tuple[int, ...]:
        """The ancestors of a cluster that is made from this one."""
        # `decode` tells ancestors from removed incarnations by their size, so leave out an id that
        # is too small: the 0 of data from pyraft, or one random id in four billion.
        if self.cluster <= INCARNATION_MAX:
            return self.ancestors
        return (*self.ancestors, self.cluster)[-ANCESTORS_MAX:]

    @property
    def voters(self) -> tuple[Member, ...]:
        """Members that count in majorities."""
        return tuple(member for member in self.members if member.role == VOTER)

    @property
    def learners(self) -> tuple[Member, ...]:
        """Members without a vote, observers included."""
        return tuple(member for member in self.members if member.role != VOTER)

    @property
    def is_complete(self) -> bool:
        """Whether a majority of the intended voters has ever been present.

        A cluster created for three nodes must not acknowledge writes that only one disk holds. It
        can still be shrunk deliberately, at any time. A node that lost its files before it became a
        voter does not count.
        """
        return len(self.voters) > self.bootstrap // 2

    def get(self, nid: str) -> Member | None:
        """The member of that name, or None."""
        for member in self.members:
            if member.nid == nid:
                return member
        return None

    def with_added(self, nid: str, addr: str, incarnation: int, role: str = LEARNER) -> Membership:
        """Add a learner or an observer.

        Raises MembershipError if its name or incarnation is not available.
        """
        if self.get(nid) is not None:
            raise MembershipError(f"a node called {nid} is a member already; ids must differ")
        self._check_incarnation(nid, incarnation)
        if len(self.members) >= MEMBERS_MAX:
            raise MembershipError(f"the cluster already has the maximum of {MEMBERS_MAX} members")
        return self._with(Member(nid, addr, incarnation, role))

    def with_rejoined(
        self, nid: str, addr: str, incarnation: int, role: str = LEARNER
    ) -> Membership:
        """Replace member `nid`, which has returned with an empty disk, by a new learner.

        An observer remains an observer. Raises MembershipError.
        """
        old = self._member(nid)
        if old.role == OBSERVER:
            role = OBSERVER
        self._check_incarnation(nid, incarnation)
        return self._without(old, f"node {nid}")._with(Member(nid, addr, incarnation, role))

    def with_removed(self, nid: str) -> Membership:
        """Remove member `nid` permanently. Raises MembershipError for the last voter.

        During bootstrap this also lowers the number of intended voters, since the operator no
        longer expects the node.
        """
        left = self._without(self._member(nid), f"node {nid}")
        left = left._replace(bootstrap=max(left.bootstrap - 1, 0))
        return left._replace(bootstrap=0) if left.is_complete else left

    def with_role(self, nid: str, role: str) -> Membership:
        """Change the role of member `nid`. Raises MembershipError for the last voter."""
        check(role in ROLES, "a role", role)
        old = self._member(nid)
        if old.is_voter and role != VOTER and len(self.voters) == 1:
            raise MembershipError(f"node {nid} is the only voter; promote another one first")
        return self._with(old._replace(role=role))

    def with_address(self, nid: str, addr: str) -> Membership:
        """Change the address of member `nid`. Raises MembershipError."""
        return self._with(self._member(nid)._replace(addr=addr))

    def check_follows(self, old: Membership) -> None:
        """Raise InvariantError if more than one voter has joined or left since `old`."""
        before = {(member.nid, member.incarnation) for member in old.voters}
        after = {(member.nid, member.incarnation) for member in self.voters}
        check(not before or len(before ^ after) <= 1, "one voter changes at a time", old, self)
        check(old.cluster in (0, self.cluster), "a cluster keeps its id", old, self)

    def encode(self) -> bytes:
        """Serialize the membership for a log entry or a snapshot."""
        members = [[m.nid, m.addr, m.incarnation, m.role] for m in self.members]
        return packb([self.cluster, members, [*self.ancestors, *self.removed], self.bootstrap])

    @classmethod
    def decode(cls, data: bytes) -> Membership:
        """Read what `encode` wrote. Raises ProtocolError for anything else."""
        cluster, members, former, bootstrap = convert(unpackb(data), _LAYOUT, "a membership")
        found = tuple(Member(*member) for member in members)
        if any(member.role not in ROLES for member in found):
            raise ProtocolError("a member has an unknown role")
        if [m.nid for m in found] != sorted({m.nid for m in found}):
            raise ProtocolError("the members of a membership are not sorted by name")
        removed = tuple(number for number in former if number <= INCARNATION_MAX)
        ancestors = tuple(number for number in former if number > INCARNATION_MAX)
        return cls(cluster, found, removed, bootstrap, ancestors)

    def _member(self, nid: str) -> Member:
        member = self.get(nid)
        if member is None:
            raise MembershipError(f"no member is called {nid}")
        return member

    def _check_incarnation(self, nid: str, incarnation: int) -> None:
        if incarnation in self.removed:
            raise MembershipError(
                f"node {nid} was removed from the cluster; empty its folder before it rejoins"
            )
        if any(member.incarnation == incarnation for member in self.members):
            raise MembershipError(f"node {nid} runs on a copy of another member's files")

    def _with(self, member: Member) -> Membership:
        others = [other for other in self.members if other.nid != member.nid]
        return self._changed(tuple(sorted([*others, member])), self.removed)

    def _without(self, member: Member, name: str) -> Membership:
        if member.is_voter and len(self.voters) == 1:
            raise MembershipError(f"{name} is the only voter and cannot leave")
        others = tuple(other for other in self.members if other.nid != member.nid)
        return self._changed(others, (*self.removed, member.incarnation)[-TOMBSTONES_MAX:])

    def _changed(self, members: tuple[Member, ...], removed: tuple[int, ...]) -> Membership:
        new = self._replace(members=members, removed=removed)
        is_settled = self.is_complete or new.is_complete
        return new._replace(bootstrap=0) if is_settled else new
