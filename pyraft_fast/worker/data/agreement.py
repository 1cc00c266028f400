"""What the members of a cluster have agreed that commands mean: part of the replicated state.

A log is applied by nodes of different versions, while they are upgraded one by one and again after
a restart. So the log itself says what its commands mean, from each of these entries on:

    level      what our own commands do to the data: 1 is release 02851c3, 2 is release 147e794.
               A write command's record names the level that introduced it (`records`)
    commands   of the program's own write commands the version that counts, or who lacks it
    shift_ms   how far the wall clock is ahead of the log's clock; see `worker.clock`

An example: all nodes run `price` in version 1. Node 1 comes back with version 2 alone. The leader
proposes that `price` is refused, because of node 1. When all have version 2, it proposes that this
one counts. An entry between the two that still says `price` changes nothing, on every node alike.

Level 1 knows no agreement: there every node runs what its own table says.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple, TypeAlias

from pyraft_fast._entry import packb, unpackb
from pyraft_fast.errors import ProtocolError

LEVEL: Final = 3  # the newest that this release knows
# Entries that change the agreement come from this worker offset. No worker can have it, since
# port + 1 is for nodes among themselves; so clients cannot send them.
SYSTEM_OFFSET: Final = 1
# What release 02851c3 says when it meets one: "no handler 'this needs a newer release: agree'".
AGREE: Final = "this needs a newer release: agree"
MACHINES: Final = "@machines"  # the store with the version and schema of each typed machine
MACHINES_LEVEL: Final = 3  # the first level with that store, and with pinned names
_PINNED: Final = re.compile(r"([\w-]+\.\w+)@[1-9][0-9]{0,17}")


class Meaning(NamedTuple):
    """One version of a command: what it does, as far as programs can say.

    `stated`: the program names the version, and answers for it. Otherwise it is version 1, and
    `code` tells whether two of them are the same (0: nobody can tell).
    """

    version: int
    code: int
    stated: bool

    def is_same(self, other: Meaning) -> bool:
        """Whether both do the same to the data."""
        if self.version != other.version:
            return False
        return self.stated or other.stated or self.code == other.code or not self.code * other.code


Lacking: TypeAlias = tuple[str, ...]  # the nodes for which a command is refused


class Agreement(NamedTuple):
    """The agreement in force behind entry `index`, which brought it (0: none did)."""

    level: int = 1
    commands: Mapping[str, Meaning | Lacking] = {}
    shift_ms: int = 0
    index: int = 0  # type: ignore[assignment]  # in place of tuple.index, which nobody calls

    def encode(self) -> bytes:
        """For entries and snapshots."""
        commands = {name: list(value) for name, value in sorted(self.commands.items())}
        return bytes(packb([self.level, commands, self.shift_ms, self.index]))


def read_agreement(data: bytes) -> Agreement:
    """What `encode` wrote. Raises ProtocolError for anything else."""
    value = unpackb(data)
    try:
        level, commands, shift_ms, index = value
        read = {str(name): read_value(said) for name, said in commands.items()}
        return Agreement(int(level), read, int(shift_ms), int(index))
    except (TypeError, ValueError, AttributeError) as error:
        raise ProtocolError(f"an agreement is malformed: {error}") from error


def read_value(value: list[Any]) -> Meaning | Lacking:
    """Of a command. Raises ValueError or TypeError."""
    if value and isinstance(value[0], str):
        return tuple(map(str, value))
    version, code, stated = value
    return Meaning(int(version), int(code), bool(stated))


def unpinned(name: str) -> str:
    """Strip the version that a machine's caller expects: orders.add@2 becomes orders.add."""
    found = _PINNED.fullmatch(name) if "@" in name else None
    return name if found is None else found[1]


def key_of(offset: int, name: str) -> str:
    """Under which name the agreement has a command: those of extra workers have their offset."""
    return f"{offset}:{name}" if offset else unpinned(name)
