"""The rules by which nodes agree on the commands of their program. Values in, values out.

Every node tells the others what its program can: for each write command the versions it can run,
the preferred one first. A command may be used when there is a version that every node can run. The
leader proposes what follows from that; see `worker.data.agreement` for what it is.

A node that is silent for long does not count: it cannot hold up the others. If it comes back with
a program that cannot run what was agreed meanwhile, it gets its data from the others.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, NamedTuple, TypeAlias

from pyraft_fast._entry import packb, unpackb
from pyraft_fast.errors import ProtocolError
from pyraft_fast.serving.replica.fill import Fill
from pyraft_fast.worker.data.agreement import Lacking, Meaning, read_value
from pyraft_fast.worker.upgrading import Note, Offer

# A note between serving sides, beside those of `digests`; release 02851c3 passes over version 2.
PROGRAM_NOTE: Final = 3
NOTE_VERSION: Final = 2

Offers: TypeAlias = Mapping[str, tuple[Meaning, ...]]
Commands: TypeAlias = Mapping[str, Meaning | Lacking]


class Program(NamedTuple):
    """What a node can: the level of our own commands, and its program's write commands.

    `shift_ms` is how far its wall clock is ahead of the log's; None where it does not know.
    `memory` says how full it is, and `machines` which classes it has for its typed machines.
    """

    level: int
    offers: Offers
    shift_ms: int | None = None
    memory: Fill = Fill()
    machines: Note = MappingProxyType({})


LEGACY: Final = Program(1, {})  # a node of a release that tells nothing


def encode(program: Program) -> bytes:
    """A program as a note for other nodes."""
    offers = {name: [list(one) for one in offer] for name, offer in program.offers.items()}
    machines = {
        name: [[version, *offer] for version, offer in known.items()]
        for name, known in program.machines.items()
    }
    facts = [program.level, program.shift_ms, offers, *program.memory, machines]
    return bytes(packb([PROGRAM_NOTE, NOTE_VERSION, *facts]))


def decode(note: bytes) -> Program | None:
    """The program in a note; None for a note about something else. Raises ProtocolError."""
    fields = unpackb(note)
    if not isinstance(fields, list) or fields[:2] != [PROGRAM_NOTE, NOTE_VERSION]:
        return None
    try:
        _, _, level, shift_ms, offers, *fill = fields
        is_full, permille, *more = fill or Fill()
        machines = {
            str(name): {int(one): Offer(int(code), bool(fits)) for one, code, fits, *_ in known}
            for name, known in (more[0] if more else {}).items()
        }
        read: dict[str, tuple[Meaning, ...]] = {}
        for name, offer in offers.items():
            meanings = tuple(read_value(one) for one in offer)
            if not meanings or not all(isinstance(one, Meaning) for one in meanings):
                raise ValueError("an offer without versions")
            read[str(name)] = meanings  # type: ignore[assignment]
        shift_ms = None if shift_ms is None else int(shift_ms)
        return Program(int(level), read, shift_ms, Fill(bool(is_full), int(permille)), machines)
    except (TypeError, ValueError, AttributeError) as error:
        raise ProtocolError(f"a note about a program is malformed: {error}") from error


def can(offer: tuple[Meaning, ...], wanted: Meaning) -> bool:
    """Whether a node that offers this can run that version."""
    return any(one.is_same(wanted) for one in offer)


def common(offers: Mapping[str, tuple[Meaning, ...]], first: str) -> Meaning | Lacking:
    """The newest version of one command that all nodes can run, or the nodes that are in the way.

    `offers` is by node; of versions with the same number the one that node `first` prefers counts.
    """
    order = sorted(offers, key=lambda nid: (nid != first, nid))
    known = [one for nid in order for one in offers[nid]]
    for one in sorted(known, key=lambda meaning: -meaning.version):
        if all(can(offer, one) for offer in offers.values()):
            return one
    # Nothing suits all: those are in the way who cannot run what most can.
    most = max(known, key=lambda one: sum(can(offer, one) for offer in offers.values()))
    return tuple(sorted(nid for nid, offer in offers.items() if not can(offer, most)))


def fitting(program: Program, stored: Mapping[str, int], is_exact: bool) -> Program:
    """A program without the versions of machine commands that must not touch the state.

    `stored` has the version of the state for each command of a machine, or 0 if there is no state.
    Below level 3 (not `is_exact`) a newer version fits too, since its first write migrates.
    """

    def fits(name: str, version: int) -> bool:
        if name not in stored or not is_exact:
            return version >= stored.get(name, 0)
        offer = program.machines.get(name.partition(".")[0], {}).get(version)
        return offer is not None and offer.is_usable and stored[name] in (0, version)

    offers = {
        name: tuple(one for one in offer if fits(name, one.version))
        for name, offer in program.offers.items()
    }
    return program._replace(offers={name: offer for name, offer in offers.items() if offer})


def agree(
    now: Commands, programs: Mapping[str, Program], unheard: Lacking, me: str
) -> dict[str, Meaning | Lacking]:
    """What to agree on, given what was agreed until now and the programs of the nodes that count.

    `unheard` nodes may still say something: nothing new becomes possible before that.
    """
    names = {name for program in programs.values() for name in program.offers}
    found: dict[str, Meaning | Lacking] = {}
    for name in sorted(names | now.keys()):
        said = now.get(name)
        if name not in names:
            if unheard and said is not None:
                found[name] = said
            continue  # no program has it any more
        offers = {nid: program.offers.get(name, ()) for nid, program in programs.items()}
        best = common(offers, me)
        is_kept = isinstance(said, Meaning) and all(can(offer, said) for offer in offers.values())
        if isinstance(said, Meaning) and isinstance(best, Meaning) and is_kept:
            found[name] = said if unheard or best.is_same(said) else best
        elif isinstance(best, Meaning) and unheard:
            if said is not None:
                found[name] = unheard
        else:
            found[name] = best
    return found
