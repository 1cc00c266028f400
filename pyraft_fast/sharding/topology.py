"""One node's map of the cluster: which group has a slot, and which nodes that group has.

The map is a hint, and differs from node to node. It chooses where a client is sent, but never
whether a command runs.
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct, field

from pyraft_fast.errors import Ask, ClusterDown, Moved, RaftException
from pyraft_fast.limits import SLOTS
from pyraft_fast.sharding.slots import NONE, Slots
from pyraft_fast.sharding.state import FIRST, Claim, Member, State, merged
from pyraft_fast.worker.admin.info import split_addr


class Report(Struct):
    """What a node tells other groups about its own."""

    members: list[Member]  # the leader comes first
    is_serving: bool = False
    down: list[str] = field(default_factory=list)  # ids of members
    claims: list[Claim] = field(default_factory=list)
    version: int = 0  # of its shared state
    commands: list[str] = field(default_factory=list)  # of its typed machines


class Topology:
    """Loop thread only."""

    def __init__(self) -> None:
        self.reports: dict[int, Report] = {}  # of every group in the directory
        self.claims: list[Claim] = []
        self.owners = bytearray(SLOTS)
        self._tokens: dict[int, str] = {}

    def follow(self, state: State) -> None:
        """Take in what this group's log says."""
        groups = sorted(state.directory.groups.items())
        self.reports = {
            number: self.reports[number]
            if self._tokens.get(number) == listing.token
            else Report(listing.members)
            for number, listing in groups
        }
        self._tokens = {number: listing.token for number, listing in groups}
        self._learn(state.claims)

    def hear(self, number: int, report: Report) -> None:
        """Take in a group's report."""
        if number in self.reports and report.members:
            self.reports[number] = report
            if report.claims != self.claims:
                self._learn(report.claims)

    def _learn(self, claims: Iterable[Claim]) -> None:
        newest = merged([*self.claims, *claims])
        if newest != self.claims:
            self.claims = newest
            for claim in newest:
                claim.slots.mark(self.owners, claim.owner)

    def slots_of(self, number: int) -> Slots:
        """The slots of a group."""
        slots = NONE
        for claim in self.claims:
            if claim.owner == number:
                slots |= claim.slots
        return slots

    def group_of(self, node_id: str) -> int | None:
        """The group of a node."""
        for number, report in self.reports.items():
            if any(member.id == node_id for member in report.members):
                return number
        return None

    def redirect(self, slot: int) -> RaftException:
        """The error that sends a client to the leader of a slot's group."""
        if self.owners[slot] not in self.reports:
            return ClusterDown("Hash slot not served")
        return Moved(f"{slot} {self._endpoint(self.owners[slot])}")

    def redirect_machine(self, name: str) -> Ask | None:
        """The same for a typed machine's command. MOVED would teach clients a wrong map."""
        if FIRST in self.reports and name in self.reports[FIRST].commands:
            return Ask(f"0 {self._endpoint(FIRST)}")
        return None

    def _endpoint(self, number: int) -> str:
        host, port = split_addr(self.reports[number].members[0].address)
        return f"{host}:{port}"  # Redis puts no brackets around IPv6 addresses
