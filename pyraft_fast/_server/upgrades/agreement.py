"""The rules by which nodes agree on their program's commands. This module does no I/O.

A command is usable if all nodes share a version of it. For example, with the versions that three
nodes offer for one handler, preferred version first:

    node a   node b   node c    the agreement holds
    2, 1     1        1         version 1
    2, 1     2, 1     2         version 2
    2        1        1         ("a",), so the command is refused

A tuple of node ids such as ("a",) is a `Lacking`. It names the nodes that lack a version, or that
may lack it because they are still awaited (`silent`).

Fingerprints
------------
A handler without a stated version counts as version 1, and has up to five fingerprints. They are
separate checksums by separate algorithms, and 0 means unknown. Logs hold them, so an algorithm can
never be corrected. A later level adds one that notices more edits instead:

    field          from level   an edit that it notices, and that those above it miss
    code           any          the body of the handler, or of a helper that it calls
    reach          4            the expression of a computed constant: `FEE = int(environ["FEE"])`
    source         9            `RATES["us"] = 7` somewhere else, if the handler reads `RATES`
    named_source   10           `Trial.fee` and `Standard.fee` swap their bodies
    full_source    10           the property `fee`, if the handler says `case Order(fee=fee)`

`a.is_same(b)` requires equal version numbers. Unless either version is stated, it also compares one
fingerprint: the last in this table that both have. So it is not transitive. Two offers that differ
only in `source` both match a version that was agreed at level 8, but do not match each other.

A version also has a `layout`, which `is_same` ignores. It says
which arguments are data keys, so that a sharded cluster can route the command.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated, Any, NamedTuple

from msgspec import Meta, Struct

from pyraft_fast._base.serialization import convert
from pyraft_fast._commands.upgrades import MachineOffer, NodeOffers
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._server.link.memory_status import MemoryStatus
from pyraft_fast._store.agreement import Agreement, HandlerVersion, KeyLayout, Lacking

# A note begins with its kind and the version of its format. Kinds must be unique among all notes
# between serving processes; `digests`, for example, has 0 to 2 and 6.

type Offers = Mapping[str, tuple[HandlerVersion, ...]]
type Commands = Mapping[str, HandlerVersion | Lacking]


class Program(NamedTuple):
    """A node's capabilities: its agreement level and its program's write commands.

    `shift_ms` is how far its wall clock is ahead of the log's, or None if unknown.
    `memory` says how full it is, and `machines` which classes it has for its typed machines.
    `unheard` are the members whose programs it does not know, and which should reply at once.
    `started_ms` is when it started, by its own clock, or 0 if unknown. It shows a restart.
    `processor` is its kind of processor, such as "x86_64".
    `saved_level` is the level that it is ready to rise to, or 0; see `rise`.
    """

    level: int
    offers: Offers
    shift_ms: int | None = None
    memory: MemoryStatus = MemoryStatus()
    machines: NodeOffers = MappingProxyType({})
    unheard: tuple[str, ...] = ()
    started_ms: int = 0
    processor: str = ""
    saved_level: int = 0


class _Class(Struct, array_like=True):
    """One class of a machine in a note."""

    version: int
    code: int  # a checksum of its schema and its migration
    is_usable: bool  # it fits the stored state
    interface: int = 0  # a checksum of its commands' schemas


class _Body(Struct, array_like=True):
    """A note after its kind and version. Newer releases may send more fields."""

    level: int
    shift_ms: int | None
    # By command: (version, code, stated) for each version.
    offers: dict[str, Annotated[list[tuple[int, int, bool]], Meta(min_length=1)]]
    is_full: bool  # the node refuses writes that may need more memory
    permille: int  # its memory use in thousandths of its limit, if it may evict keys
    machines: dict[str, tuple[_Class, ...]]
    reaches: tuple[int, ...]
    unheard: tuple[str, ...] = ()
    layouts: tuple[tuple[int, int, int, int, int] | None, ...] = ()
    sources: tuple[int, ...] = ()
    named_sources: tuple[int, ...] = ()
    started_ms: int = 0
    processor: str = ""
    saved_level: int = 0


def encode(program: Program) -> bytes:
    """Encode an announcement as a note, with the fields of `_Body`.

    The first three fields of a version are in `offers`. Each further one travels at the end of the
    note, as a list with one value for each version.
    """
    offers = {
        name: [
            [handler_version.version, handler_version.code, handler_version.stated]
            for handler_version in offer
        ]
        for name, offer in program.offers.items()
    }
    machines = {
        name: [[version, *offer] for version, offer in known.items()]
        for name, known in program.machines.items()
    }
    versions = [handler_version for offer in program.offers.values() for handler_version in offer]
    reaches = [handler_version.reach for handler_version in versions]
    fields = [program.level, program.shift_ms, offers, *program.memory, machines, reaches]
    optional: list[Any] = [
        [*program.unheard],
        [[*handler_version.layout] or None for handler_version in versions],
        [handler_version.source for handler_version in versions],
        [handler_version.named_source for handler_version in versions],
    ]

    # A list of zeros means the same as an empty one, and a note's size is limited.
    optional = [values if any(values) else [] for values in optional]
    last = [program.started_ms, program.processor, program.saved_level]
    return packb([*NoteKind.PROGRAM, *fields, *optional, *last])


def decode(note: bytes) -> Program:
    """The program in a note about one. Raises ProtocolError."""
    body = convert(unpackb(note)[2:], _Body, "a note about a program")

    # These lists have one value for each offered version, in order; see `encode`. A list may be
    # empty, and 0 stands for an unknown fingerprint.
    reaches, sources, named = iter(body.reaches), iter(body.sources), iter(body.named_sources)
    layouts = (layout or () for layout in body.layouts)
    offers = {
        name: tuple(
            HandlerVersion(
                *fields, next(reaches, 0), next(layouts, ()), next(sources, 0), next(named, 0)
            )
            for fields in offer
        )
        for name, offer in body.offers.items()
    }
    machines = {
        name: {one.version: MachineOffer(one.code, one.is_usable, one.interface) for one in known}
        for name, known in body.machines.items()
    }
    memory = MemoryStatus(body.is_full, body.permille)
    return Program(
        body.level,
        offers,
        body.shift_ms,
        memory,
        machines,
        body.unheard,
        body.started_ms,
        body.processor,
        body.saved_level,
    )


def without_names(offers: Offers) -> dict[str, tuple[HandlerVersion, ...]]:
    """Drop `named_source` from the offers, to make room in a note."""
    return {name: tuple(map(HandlerVersion.without_names, offer)) for name, offer in offers.items()}


def without_sources(offers: Offers) -> dict[str, tuple[HandlerVersion, ...]]:
    """Drop `source` and `named_source` from the offers, to make room in a note."""
    return {
        name: tuple(map(HandlerVersion.without_source, offer)) for name, offer in offers.items()
    }


def can(offer: tuple[HandlerVersion, ...], wanted: HandlerVersion) -> bool:
    """Whether one of the versions in a node's `offer` matches `wanted`."""
    return any(handler_version.is_same(wanted) for handler_version in offer)


def common(
    offers: Mapping[str, tuple[HandlerVersion, ...]], first: str
) -> HandlerVersion | Lacking:
    """Return the newest version of a command that all nodes can run, or the nodes in the way.

    `offers` is by node id. Among versions with the same number, that of node `first` is preferred.
    """
    order = sorted(offers, key=lambda nid: (nid != first, nid))
    known = [handler_version for nid in order for handler_version in offers[nid]]

    # A stated version matches any code with its number. Suppose node 1 states version 1, and nodes
    # 2 and 3 have two different handlers that state none, and so count as version 1. Both would
    # match node 1's offer. So in that case only the fingerprints are candidates.
    unstated = {handler_version.version for handler_version in known if not handler_version.stated}
    known = [
        handler_version
        for handler_version in known
        if not (handler_version.stated and handler_version.version in unstated)
    ]

    for candidate in sorted(known, key=lambda handler_version: -handler_version.version):
        if all(can(offer, candidate) for offer in offers.values()):
            return candidate

    # No version suits all nodes. Name those that lack the most widespread one.
    most = max(known, key=lambda one: sum(can(offer, one) for offer in offers.values()))
    return tuple(sorted(nid for nid, offer in offers.items() if not can(offer, most)))


def next_agreement(
    current: Agreement, level: int, programs: Mapping[str, Program], silent: Lacking, me: str
) -> Agreement | None:
    """The agreement at `level` for the active nodes' programs, or None if that is `current`.

    It leaves out the writes of machines, because only one node runs them.

    `silent` are the members whose first announcement is still awaited, and `me` is this node.
    """
    machines = {name for program in programs.values() for name in program.machines}

    def handlers[T](commands: Mapping[str, T]) -> dict[str, T]:
        return {key: commands[key] for key in commands if key.rpartition(".")[0] not in machines}

    offers = {nid: handlers(program.offers) for nid, program in programs.items()}
    commands = agree(handlers(current.commands), offers, silent, me)
    for name, handler_version in commands.items():
        if isinstance(handler_version, HandlerVersion):
            layout = _next_layout(name, handler_version, offers)
            commands[name] = handler_version._replace(layout=layout)
    changed = current._replace(level=level, commands=commands)
    return None if changed == current else changed


def _next_layout(
    name: str, handler_version: HandlerVersion, programs: Mapping[str, Offers]
) -> KeyLayout:
    """Choose the key layout for an agreed version.

    A version that has a layout keeps it until all active nodes state the same new one.
    """
    layouts = set()
    for program in programs.values():
        matching = [
            offered for offered in program.get(name, ()) if offered.is_same(handler_version)
        ]
        if matching:
            layouts.add(matching[0].layout)
    if len(layouts) > 1 and handler_version.layout:
        return handler_version.layout
    # If the nodes differ and none is agreed yet, `max` prefers any layout to the empty one.
    return max(layouts, default=handler_version.layout)


def _is_settled(
    handler_version: HandlerVersion,
    best: HandlerVersion,
    offers: Mapping[str, tuple[HandlerVersion, ...]],
) -> bool:
    """Whether the agreed `handler_version` can stay, rather than be replaced with `best`.

    All active nodes can run both. We replace the agreed version in three cases:

    1. `best` is another version.
    2. `best` has a kind of fingerprint that the agreed version lacks, as after a rise of the level.
       Without it, the agreed version would go on matching edits that only this fingerprint notices.
    3. Both have the same `source`, but no node has the agreed `reach` any more.
    """
    if not best.is_same(handler_version) or (best.reach and not handler_version.reach):
        return False
    # The remaining tests concern `source`, which may be unknown. A stated version is not
    # compared by it.
    if not best.source or handler_version.stated:
        return True
    if best.named_source and not handler_version.named_source:
        return False
    # A new version ends a suspension, so we add `full_source` only if it covers more source.
    if best.full_source not in (0, best.named_source) and not handler_version.full_source:
        return False

    # Case 3. `source` is the same on all versions of Python, but `reach` may change when Python is
    # upgraded. The agreed `reach` still has a use: a handler whose `source` has changed may replay
    # the log on probation if its `reach` has not (`Chooser.may_be_unchanged`). An outdated value
    # would rule that out. `without_source` makes `can` compare by `reach`.
    is_reach_current = any(
        can(offer, handler_version.without_source()) for offer in offers.values()
    )
    return bool(handler_version.source) and is_reach_current


def _is_from_level_8(handler_version: HandlerVersion) -> bool:
    """Whether a version is identified by `reach`, because it was agreed before level 9."""
    return bool(handler_version.reach) and not (handler_version.source or handler_version.stated)


def agree(
    now: Commands, programs: Mapping[str, Offers], silent: Lacking, me: str
) -> dict[str, HandlerVersion | Lacking]:
    """Return the next agreement's commands, given those of `now` and the active nodes' offers.

    No new command or version is allowed until the `silent` nodes have reported.
    """
    offered_names = {name for program in programs.values() for name in program}
    commands: dict[str, HandlerVersion | Lacking] = {}
    for name in sorted(offered_names | now.keys()):
        if name in offered_names:
            offers = {nid: program.get(name, ()) for nid, program in programs.items()}
            chosen = _next_version(now.get(name), offers, silent, me)
            if chosen is not None:
                commands[name] = chosen
        elif silent:  # one of them may still have it; otherwise it is dropped
            commands[name] = now[name]
    return commands


def _next_version(
    current: HandlerVersion | Lacking | None,
    offers: Mapping[str, tuple[HandlerVersion, ...]],
    silent: Lacking,
    me: str,
) -> HandlerVersion | Lacking | None:
    """Decide on one command, given its `offers` by node. None means that it is not listed."""
    best = common(offers, me)
    if isinstance(current, HandlerVersion) and all(
        can(offer, current) for offer in offers.values()
    ):
        if isinstance(best, HandlerVersion):
            if silent or _is_settled(current, best, offers):
                return current
            # As in `_is_settled`, a needless `full_source` must not end a suspension.
            is_needless = best.full_source == best.named_source and not current.full_source
            return best.with_full_source(0) if is_needless and best.is_same(current) else best
        if _is_from_level_8(current):
            # All nodes match the agreed `reach`, but differ in a newer fingerprint. The rise from
            # level 8 does not refuse such a command: it keeps its version until all nodes have the
            # same source. A version from level 9 gets no such exception. If nodes differ in its
            # `named_source`, level 10 refuses the command until they have the same code.
            return current

    if isinstance(best, HandlerVersion) and silent:
        # The active nodes could switch to `best`, but the silent ones may lack it. So a new command
        # stays unlisted, and a listed one is refused because of those nodes.
        return None if current is None else silent
    return best
