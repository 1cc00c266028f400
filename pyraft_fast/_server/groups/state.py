"""A group's replicated view of the cluster. It is stored as one value in a hidden store.

Field names are part of the file format.
"""

from collections.abc import Iterable
from typing import Annotated, Final

from msgspec import Meta, Struct, field

from pyraft_fast._base.limits import GROUPS_MAX
from pyraft_fast._server.groups.slots import NONE, Slots

STORE: Final = "cluster:groups"  # no machine has such a name
KEY: Final = "state"
ENTRY: Final = "groups"  # the name of our entries at `SYSTEM_TARGET`
FIRST: Final = 0  # the group that keeps the directory, and orders changes to shared state
QUEUED, COPYING, FROZEN = "queued", "copying", "frozen"  # the phases of a move
SUCCESS, FAILED, CANCELLED = "success", "failed", "cancelled"  # and how it can end

Number = Annotated[int, Meta(ge=0, lt=GROUPS_MAX)]


class GroupMember(Struct, frozen=True):
    """A node, under the id that clients see."""

    id: str
    address: str


class Listing(Struct):
    """A group in the directory."""

    token: str
    members: list[GroupMember]
    is_leaving: bool = False  # no slots may move to it


class Directory(Struct):
    """All groups. `version` counts the changes to them and to the other shared state."""

    version: int = 0
    groups: dict[Number, Listing] = field(default_factory=dict)


class Claim(Struct, frozen=True):
    """Slots that a group has taken. Each move of a slot has a higher epoch than the one before."""

    epoch: int
    owner: Number
    slots: Slots


class Move(Struct):
    """A request to move slots. It takes several attempts if leaders change on the way."""

    name: str
    source: Number
    target: Number
    slots: Slots
    created_ms: int
    updated_ms: int
    phase: str = QUEUED
    message: str = ""
    attempts_left: int = 0


class Attempt(Struct):
    """One attempt at a move, as the source announces it to the target."""

    move: Move
    token: str  # of the source
    number: int  # grows with every attempt of that source
    epoch: int  # of the claim that it will make
    clock_ms: int  # of the source's log


class Import(Struct):
    """The attempt whose keys are arriving."""

    attempt: Attempt
    ahead_ms: int  # how far our log's clock is ahead of the source's, rounded up
    chunks: int = 0


class State(Struct):
    """One group's state."""

    number: Number
    token: str  # tells this group from an earlier one with its number
    directory: Directory = field(default_factory=Directory)  # empty until the group has joined
    owned: Slots = NONE  # the only field that decides whether a slot is served here
    claims: list[Claim] = field(default_factory=list)  # hints for redirecting clients
    shares: dict[Number, Slots] = field(default_factory=dict)  # kept for founding groups
    # As a source
    planned: int = 0  # moves so far
    queue: list[Move] = field(default_factory=list)
    attempts: int = 0
    export: Attempt | None = None
    # As a target
    incoming: Import | None = None
    closed: dict[str, int] = field(default_factory=dict)  # by source: no attempt up to this starts
    taken: dict[str, int] = field(default_factory=dict)  # by source: its last successful attempt
    # As either
    stale: Slots = NONE  # not ours, but some of their keys may still be here
    stale_version: int = 0
    history: list[Move] = field(default_factory=list)

    @property
    def cluster(self) -> str:
        """Identifies the cluster; empty until the group has joined one."""
        first = self.directory.groups.get(FIRST)
        return "" if first is None else first.token

    @property
    def outgoing(self) -> list[Move]:
        """The unfinished moves from this group."""
        return self.queue if self.export is None else [self.export.move, *self.queue]

    @property
    def unfinished(self) -> list[Move]:
        """The unfinished moves from and to this group."""
        return self.outgoing + ([] if self.incoming is None else [self.incoming.attempt.move])

    @property
    def staying(self) -> Slots:
        """The owned slots that are not part of a move."""
        slots = self.owned
        for move in self.outgoing:
            slots -= move.slots
        return slots

    @property
    def hidden(self) -> Slots:
        """The slots that may have keys here which clients must not see."""
        return self.stale | self.incoming.attempt.move.slots if self.incoming else self.stale


def merged(claims: Iterable[Claim]) -> list[Claim]:
    """Keep only the newest claim on each slot."""
    kept: dict[tuple[int, int], Slots] = {}
    covered = NONE
    for claim in sorted(claims, key=lambda claim: (-claim.epoch, claim.owner)):
        if slots := claim.slots - covered:
            key = claim.epoch, claim.owner
            kept[key] = kept[key] | slots if key in kept else slots
            covered |= slots
    return [Claim(epoch, owner, slots) for (epoch, owner), slots in kept.items()]
