"""The rules by which nodes agree on their program's commands. This module does no I/O.

Every node announces the versions of each write command that it can run, preferred version first. A
command is usable if all nodes share a version. The leader proposes the result as an agreement
(`_commands.state.agreement`).

A node that stays silent is left out, so it cannot hold up the others. If it returns with a program
that cannot run the new entries, it fetches a snapshot.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated, Final, NamedTuple, TypeAlias

from msgspec import Meta, Struct, field

from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.agreement import Lacking, Meaning
from pyraft_fast._commands.upgrades import MachineOffer, NodeOffers
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._serialization import convert
from pyraft_fast._server.link.memory_status import MemoryStatus

# These notes share a channel with those of `digests`. Release 0.1 ignores version 2.
PROGRAM_NOTE: Final = 3
NOTE_VERSION: Final = 2

Offers: TypeAlias = Mapping[str, tuple[Meaning, ...]]
Commands: TypeAlias = Mapping[str, Meaning | Lacking]


class Program(NamedTuple):
    """A node's capabilities: its agreement level and its program's write commands.

    `shift_ms` is how far its wall clock is ahead of the log's, or None if unknown.
    `memory` says how full it is, and `machines` which classes it has for its typed machines.
    """

    level: int
    offers: Offers
    shift_ms: int | None = None
    memory: MemoryStatus = MemoryStatus()
    machines: NodeOffers = MappingProxyType({})


LEGACY: Final = Program(1, {})  # a node whose release does not announce its program


class _Class(Struct, array_like=True):
    """One class of a machine in a note."""

    version: int
    code: int
    is_usable: bool


class _Body(Struct, array_like=True):
    """A note after its kind and version. Older releases send fewer fields, and newer ones more."""

    level: int
    shift_ms: int | None
    offers: dict[str, Annotated[list[tuple[int, int, bool]], Meta(min_length=1)]]
    is_full: bool = False
    permille: int = 0
    machines: dict[str, tuple[_Class, ...]] = field(default_factory=dict)
    reaches: tuple[int, ...] = ()


def encode(program: Program) -> bytes:
    """A program as a note for other nodes."""
    offers = {
        name: [list(meaning[:3]) for meaning in offer] for name, offer in program.offers.items()
    }
    machines = {
        name: [[version, *offer] for version, offer in known.items()]
        for name, known in program.machines.items()
    }
    reaches = [meaning.reach for offer in program.offers.values() for meaning in offer]
    fields = [program.level, program.shift_ms, offers, *program.memory, machines, reaches]
    return packb([PROGRAM_NOTE, NOTE_VERSION, *fields])


def decode(note: bytes) -> Program | None:
    """The program in a note; None for a note about something else. Raises ProtocolError."""
    fields = unpackb(note)
    if not isinstance(fields, list) or fields[:2] != [PROGRAM_NOTE, NOTE_VERSION]:
        return None
    body = convert(fields[2:], _Body, "a note about a program")
    reaches = iter(body.reaches)
    offers = {
        name: tuple(Meaning(*fields, next(reaches, 0)) for fields in offer)
        for name, offer in body.offers.items()
    }
    machines = {
        name: {offer.version: MachineOffer(offer.code, offer.is_usable) for offer in known}
        for name, known in body.machines.items()
    }
    return Program(
        body.level, offers, body.shift_ms, MemoryStatus(body.is_full, body.permille), machines
    )


def can(offer: tuple[Meaning, ...], wanted: Meaning) -> bool:
    """Whether a node that offers this can run that version."""
    return any(meaning.is_same(wanted) for meaning in offer)


def common(offers: Mapping[str, tuple[Meaning, ...]], first: str) -> Meaning | Lacking:
    """The newest version of one command that all nodes can run, or the nodes that are in the way.

    `offers` is by node; if versions have the same number, node `first` breaks the tie.
    """
    order = sorted(offers, key=lambda nid: (nid != first, nid))
    known = [meaning for nid in order for meaning in offers[nid]]
    for candidate in sorted(known, key=lambda meaning: -meaning.version):
        if all(can(offer, candidate) for offer in offers.values()):
            return candidate
    # No version suits all nodes. Name those that lack the most widespread one.
    most = max(known, key=lambda one: sum(can(offer, one) for offer in offers.values()))
    return tuple(sorted(nid for nid, offer in offers.items() if not can(offer, most)))


def fitting(program: Program, stored: Mapping[str, int], level: int) -> Program:
    """A program as a level knows it, without the versions that must not touch a machine's state.

    `stored` has the version of the state for each command of a machine, or 0 if there is no state.
    Below level 3 a newer version fits too, since its first write migrates.
    """

    def fits(name: str, version: int) -> bool:
        if name not in stored or level < rules.MACHINE_CATALOG:
            return version >= stored.get(name, 0)
        if level >= rules.COMPUTED_WRITES:
            return False  # one node runs it, so there is nothing to agree on
        offer = program.machines.get(name.partition(".")[0], {}).get(version)
        return offer is not None and offer.is_usable and stored[name] in (0, version)

    offers = {
        name: tuple(meaning.at(level) for meaning in offer if fits(name, meaning.version))
        for name, offer in program.offers.items()
    }
    return program._replace(offers={name: offer for name, offer in offers.items() if offer})


def agree(
    now: Commands, programs: Mapping[str, Program], silent: Lacking, me: str
) -> dict[str, Meaning | Lacking]:
    """The next agreement's commands, given the current ones and the active nodes' programs.

    No new command or version is allowed until the `silent` nodes have reported.
    """
    names = {name for program in programs.values() for name in program.offers}
    found: dict[str, Meaning | Lacking] = {}
    for name in sorted(names | now.keys()):
        meaning = now.get(name)
        if name not in names:
            if silent and meaning is not None:
                found[name] = meaning
            continue  # no program has it any more
        offers = {nid: program.offers.get(name, ()) for nid, program in programs.items()}
        best = common(offers, me)
        is_kept = isinstance(meaning, Meaning) and all(
            can(offer, meaning) for offer in offers.values()
        )
        if isinstance(meaning, Meaning) and isinstance(best, Meaning) and is_kept:
            is_settled = best.is_same(meaning) and bool(meaning.reach) >= bool(best.reach)
            found[name] = meaning if silent or is_settled else best
        elif isinstance(best, Meaning) and silent:
            if meaning is not None:
                found[name] = silent
        else:
            found[name] = best
    return found
