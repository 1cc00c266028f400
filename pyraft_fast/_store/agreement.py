"""The cluster's agreement on what commands mean. It is part of the replicated state.

Different releases apply the same log, during a rolling upgrade and after a restart. So the log has
agreement entries, which define the commands that follow them:

    level      what our own commands do to the data: level N came with release 0.N.
               `rules` lists what each one changed
    commands   for each of the program's write commands, the version in force or who lacks it
    shift_ms   how far the wall clock is ahead of the log's clock; see `_server.cluster.clocks`

For example, all nodes run version 1 of `price`, and node 1 restarts with only version 2. The leader
proposes to refuse `price` because of node 1. Once all nodes have version 2, it proposes that
version. A `price` logged between the two proposals has no effect on any node.

New clusters start at the highest level. A cluster below LEVEL_MIN takes no writes, and rises to it
by itself. From there it moves up when all members of all groups know the next level. Until then,
nodes can be downgraded. Level 1 has no agreement: each node runs the handlers in its own table.

This module has only the agreement's types and encoding. `_server.upgrades` negotiates it.
"""

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast.errors import ProtocolError

LEVEL: Final = 13  # the highest level that this release supports
LEVEL_MIN: Final = 12  # lower levels are replayed, but take no new writes

UNFINISHED_UPGRADE: Final = "the cluster's upgrade is not finished; see `pyraft-fast status`"

# These are the command names of agreement entries. A release that does not know a name logs it, so
# each is worded as advice: "no handler 'this needs a newer release: agree'".
AGREE: Final = "this needs a newer release: agree"
# Releases from 0.5 on would accept an agreement with a level that they do not know. So a new level
# comes with one of these entries, at which an older release stops.
NEEDS_RELEASE: Final = {
    6: "this cluster needs release 0.6 or later",
    7: "this cluster needs release 0.7 or later",
    8: "this cluster needs release 0.8 or later",
    9: "this cluster needs release 0.9 or later",
    10: "this cluster needs release 0.10 or later",
    11: "this cluster needs release 0.11 or later",
    12: "this cluster needs release 0.12 or later",
    13: "this cluster needs release 0.13 or later",
}
AGREEMENT_ENTRIES: Final = (AGREE, *NEEDS_RELEASE.values())

MACHINES: Final = "@machines"  # the store with the version and schema of each typed machine
_PINNED: Final = re.compile(r"([\w-]+\.\w+)@[1-9][0-9]{0,17}(/text)?")  # see `_commands.pins`
# Which words of a command are keys (`_commands.handlers.key_layouts`).
type KeyLayout = tuple[int, ...]
LAYOUT_LENGTH: Final = 5  # the length of a `KeyLayout` that is not empty
FINGERPRINT_LIMIT: Final = 2**32  # every fingerprint is below this


class HandlerVersion(NamedTuple):
    """Identifies one version of a program's write handler.

    If `stated` is true, the program declared `version`, and we trust it. Otherwise the version is
    1, and handlers are compared by a *fingerprint*, which is a hash of their code. There are five
    kinds, and we use the newest that both sides have. 0 means unknown.

        code           the handler, and the functions, classes and literal constants that it uses
        reach          from level 4 on; also covers computed constants, by their source text
        source         from level 9 on; also covers code that changes the objects that it uses
        named_source   from level 10 on; also notices if two definitions swap their bodies
        full_source    after release 0.11; also follows lazy imports and class patterns

    `full_source` has no field of its own in the log, and travels in the upper half of `code`.

    `layout` is recorded from level 8 on, and plays no part in comparisons.
    """

    version: int
    code: int
    stated: bool
    reach: int = 0
    layout: KeyLayout = ()
    source: int = 0
    named_source: int = 0

    @property
    def full_source(self) -> int:
        return self.code // FINGERPRINT_LIMIT if self.named_source else 0

    def with_full_source(self, full_source: int) -> HandlerVersion:
        return self._replace(code=full_source * FINGERPRINT_LIMIT + self.code % FINGERPRINT_LIMIT)

    def without_names(self) -> HandlerVersion:
        """This version with only the fingerprints that level 9 has."""
        return self.with_full_source(0)._replace(named_source=0)

    def without_source(self) -> HandlerVersion:
        """This version as levels below 9 record it, without the two newest fingerprints."""
        return self._replace(source=0, named_source=0)

    def known_fields(self) -> list[Any]:
        """The fields that release 0.9 knows, or those of 0.8 if there is no `source`.

        `repairs` stores this list as text, to refuse a faulty handler until its code changes.
        Another form of the list would look like such a change.
        """
        fields = [self.version, self.code, self.stated, self.reach, self.layout]
        return [*fields, self.source] if self.source else fields

    def is_same(self, other: HandlerVersion) -> bool:
        """Whether both count as one version. If either number is stated, the code may differ."""
        if self.version != other.version:
            return False
        return self.stated or other.stated or self.has_code_of(other)

    def has_code_of(self, other: HandlerVersion) -> bool:
        """Whether the fingerprints are the same, or unknown."""
        if self.full_source and other.full_source:
            return self.full_source == other.full_source
        if self.named_source and other.named_source:
            return self.named_source == other.named_source
        if self.source and other.source:
            return self.source == other.source
        if self.reach and other.reach:
            return self.reach == other.reach
        if self.code and other.code:
            return self.code % FINGERPRINT_LIMIT == other.code % FINGERPRINT_LIMIT
        return True


# In place of a version: the ids of the nodes that lack it, and so cause the command to be refused.
type Lacking = tuple[str, ...]


class Agreement(NamedTuple):
    """The agreement that log entry `index` established. The initial one has index 0."""

    level: int = 1
    commands: Mapping[str, HandlerVersion | Lacking] = {}
    shift_ms: int = 0
    index: int = 0  # type: ignore[assignment]  # in place of tuple.index, which nobody calls

    def encode(self) -> bytes:
        """The agreement as msgpack, for log entries and snapshots."""
        commands = {name: plain_value(value) for name, value in sorted(self.commands.items())}
        return packb([self.level, commands, self.shift_ms, self.index])


class GroupLevels(NamedTuple):
    """How far a group is on its way to the next level; see `_server.upgrades.rise`."""

    known: int = 0  # the highest level that all its members know
    saved: int = 0  # the highest for which they are all running and have saved a snapshot
    agreed: int = 0  # the level in force


def read_agreement(data: bytes) -> Agreement:
    """Decode the result of `encode`. Raises ProtocolError if it is malformed."""
    value = unpackb(data)
    try:
        level, commands, shift_ms, index = value
        read = {str(name): read_value(meaning) for name, meaning in commands.items()}
        return Agreement(int(level), read, int(shift_ms), int(index))
    except (TypeError, ValueError, AttributeError) as error:
        raise ProtocolError(f"an agreement is malformed: {error}") from error


def read_value(value: list[Any]) -> HandlerVersion | Lacking:
    """Decode one command's part of an agreement. Raises ValueError or TypeError.

    That part is either a list of node ids, or these fields, of which only three are required:

        version, code, stated, reach, the five numbers of the layout, source, named_source
    """
    if value and isinstance(value[0], str):
        return tuple(map(str, value))

    # A list of only three fields lacks `reach`, which is then 0 (unknown).
    version, code, stated, reach, *rest = value if len(value) > 3 else [*value, 0]
    # There are at most two sources, so five or more numbers must begin with a layout.
    layout = tuple(map(int, rest[:LAYOUT_LENGTH])) if len(rest) >= LAYOUT_LENGTH else ()
    sources = map(int, rest[len(layout) :])
    return HandlerVersion(int(version), int(code), bool(stated), int(reach), layout, *sources)


def plain_value(meaning: HandlerVersion | Lacking) -> list[int | str]:
    """The inverse of `read_value`."""
    if not isinstance(meaning, HandlerVersion):
        return [*meaning]
    return [*meaning[:4], *meaning.layout, meaning.source, meaning.named_source]


def unpinned(name: str) -> str:
    """Strip the version that a machine's caller expects: orders.add@2 becomes orders.add."""
    found = _PINNED.fullmatch(name) if "@" in name else None
    return name if found is None else found[1]


def key_of(worker: int, name: str) -> str:
    """A command's key in the agreement: "price" in the node's first handler table (`worker` 0).

    In a further table, it has that table's number in front: "2:price".
    """
    return f"{worker}:{name}" if worker else unpinned(name)
