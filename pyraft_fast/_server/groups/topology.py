"""One node's map of the cluster: which group has a slot, and which nodes that group has.

The map is a hint, and differs from node to node. It chooses where a client is sent, but never
whether a command runs.

`recover` gives a group a new Raft cluster, but the group keeps its token. So its lost hosts still
pass for it if they come back. A report names the Raft clusters that its sender has replaced, and
we take no addresses from those. That holds even while the recovered group is silent, since it may
only be restarting. An operator who goes back to the old hosts restarts the other groups, which then
forget that report.
"""

from collections.abc import Iterable
from typing import Final

from msgspec import Struct, field

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._commands.admin.info import split_addr
from pyraft_fast._server.groups.slots import NONE, Slots
from pyraft_fast._server.groups.state import FIRST, Claim, GroupMember, Listing, State, merged
from pyraft_fast._store.agreement import GroupLevels
from pyraft_fast.errors import Ask, ClusterDown, Moved, RaftException

REPLACED_ADVICE: Final = (
    "stop them. If you have gone back to them on purpose, restart the nodes of the other groups"
)


class Report(Struct):
    """A node's report to other groups about its own."""

    members: list[GroupMember]  # the leader comes first
    is_serving: bool = False
    down: list[str] = field(default_factory=list)  # ids of members
    claims: list[Claim] = field(default_factory=list)
    version: int = 0  # of its shared state
    commands: list[str] = field(default_factory=list)  # of its typed machines
    script_steps: int = 0  # see `shared.adopt_script_steps`
    raft_cluster: int = 0  # the id
    replaced: list[int] = field(default_factory=list)  # the ids that `recover` has given up
    voters: list[str] = field(default_factory=list)  # ids of members
    levels: GroupLevels = GroupLevels()


class ListingUpdate(Listing):
    """A group's request to be listed with other members."""

    raft_cluster: int = 0  # as in a `Report`


def voters_needed(source_voters: int) -> int:
    """The fewest voters that keep keys as safe as a group with so many does.

    Four voters survive one failure, and so do three. Two survive none, but keep a second copy.
    """
    return source_voters if source_voters <= 2 else source_voters - 1 + source_voters % 2


class Topology:
    """The groups and their members, as this node knows them. Loop thread only."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Forget everything."""
        self.reports: dict[int, Report] = {}  # of every group in the directory
        self.claims: list[Claim] = []
        self.owners = bytearray(SLOTS)
        # Groups whose addresses are only from the log. They may have changed while we were down.
        self.unconfirmed: set[int] = set()
        self.lost: set[int] = set()  # groups that have not answered for a while
        self.is_removed = False  # group 0 says that it does not know this group
        self._listings: dict[int, Listing] = {}

    def follow(self, state: State) -> None:
        """Take in what this group's log says."""
        groups = dict(sorted(state.directory.groups.items()))
        outdated = {
            number for number, listing in groups.items() if self._is_outdated(number, listing)
        }
        self.reports = {
            number: Report(listing.members) if number in outdated else self.reports[number]
            for number, listing in groups.items()
        }
        self.unconfirmed = (self.unconfirmed | outdated) & groups.keys()
        self.lost = (self.lost - outdated) & groups.keys()
        self._listings = groups
        self.learn(state.claims)

    def _is_outdated(self, number: int, listing: Listing) -> bool:
        """Whether a listing has changed, and contradicts the leader in the group's last report."""
        known = self._listings.get(number)
        if known is None or known.token != listing.token:
            return True
        has_changed = known.members != listing.members
        return has_changed and self.reports[number].members[0] not in listing.members

    def is_replaced(self, number: int, raft_cluster: int) -> bool:
        """Whether a group's last report says that `recover` has replaced this Raft cluster."""
        return number in self.reports and raft_cluster in self.reports[number].replaced

    def receive(self, number: int, report: Report) -> None:
        """Take in a group's report."""
        if number in self.reports and report.members:
            self.reports[number] = report
            self.unconfirmed.discard(number)
            self.lost.discard(number)
            self.is_removed &= number != FIRST
            if report.claims != self.claims:
                self.learn(report.claims)

    def lose(self, number: int) -> None:
        self.lost.add(number)
        report = self.reports[number]
        report.is_serving = False
        report.levels = report.levels._replace(saved=report.levels.agreed)

    def mark_removed(self) -> None:
        self.is_removed = True

    def learn(self, claims: Iterable[Claim]) -> None:
        """Take in claims, unless newer ones are known."""
        newest = merged([*self.claims, *claims])
        if newest != self.claims:
            self.claims = newest
            for claim in newest:
                claim.slots.mark(self.owners, claim.owner)

    @property
    def awaited(self) -> set[int]:
        """The groups that have neither confirmed their addresses nor been given up."""
        return self.unconfirmed - self.lost

    @property
    def first_raft_cluster(self) -> int:
        """The id of group 0's Raft cluster, or 0 until that group has reported."""
        return self.reports[FIRST].raft_cluster if FIRST in self.reports else 0

    def levels_beside(self, own: int) -> dict[int, GroupLevels]:
        """The levels that all groups but one have reported."""
        return {number: report.levels for number, report in self.reports.items() if number != own}

    def slots_of(self, number: int) -> Slots:
        """The slots of a group."""
        slots = NONE
        for claim in self.claims:
            if claim.owner == number:
                slots |= claim.slots
        return slots

    def disputed(self, state: State) -> Slots:
        """The slots on which a group's log and the map disagree, though they are not moving.

        They have two owners or none, because a log has lost the end of a move.
        """
        claimed = self.slots_of(state.number) if state.cluster else state.owned
        slots = (claimed - state.owned) | (state.owned - claimed)
        for move in state.unfinished:
            slots -= move.slots
        return slots

    def group_of(self, node_id: str) -> int | None:
        """The group of a node."""
        for number, report in self.reports.items():
            if any(member.id == node_id for member in report.members):
                return number
        return None

    def redirect(self, slot: int) -> RaftException:
        """The error that sends a client to the leader of a slot's group."""
        owner = self.owners[slot]
        if owner not in self.reports:
            return ClusterDown("Hash slot not served")
        if owner in self.unconfirmed:
            return ClusterDown(f"slot {slot} is in group {owner}, which has not answered yet")
        return Moved(f"{slot} {self._endpoint(owner)}")

    def redirect_machine(self, name: str) -> Ask | None:
        """The same for a typed machine's command. MOVED would teach clients a wrong map."""
        if FIRST in self.reports and name in self.reports[FIRST].commands:
            return Ask(f"0 {self._endpoint(FIRST)}")
        return None

    def _endpoint(self, number: int) -> str:
        host, port = split_addr(self.reports[number].members[0].address)
        return f"{host}:{port}"  # Redis puts no brackets around IPv6 addresses
