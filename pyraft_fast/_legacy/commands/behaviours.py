"""The steps of commands at levels 1 to 4. Each class says how its level differs from the next."""

from __future__ import annotations

import sys
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.state.behaviour import Behaviour
from pyraft_fast._commands.state.scans import HASHES
from pyraft_fast._commands.words import integer
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.payload import refuse_newer, restore_libraries
from pyraft_fast._rdb.values import Value
from pyraft_fast.errors import CommandError

VERSIONS: Final = 1 << 31  # data versions that fit into a cursor of level 1


def _is_logged(store: Any) -> bool:
    """Whether the running command is in the log. Other reads get the newest behaviour."""
    return not store.allows(store.level + 1)


class Level4(Behaviour):
    """As in release 0.4."""

    has_plain_lists = computes_writes = False

    def matches_max(self, store: Any, sought: int, size: int) -> int:
        return sought if _is_logged(store) else super().matches_max(store, sought, size)

    def too_long(self, store: Any, first: int, second: int) -> CommandError:
        text = "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
        return CommandError(text) if _is_logged(store) else super().too_long(store, first, second)


class Level3(Level4):
    """As in release 0.3."""

    records_outcomes = watches_writes = tracks_activity = False

    def deadline(self, ms: int, is_date: bool) -> int:
        return -ms if is_date else ms

    def knows_option(self, store: Any, name: str) -> bool:
        return name == "NOVALUES" and not _is_logged(store)

    def removal_count(self, word: object) -> int:
        return integer(word)

    def value_in(self, payload: bytes, shift_ms: int) -> Value:
        value = super().value_in(payload, shift_ms)
        if isinstance(value[1], ExpiringFields):
            raise CommandError(
                "Bad data format: it has fields with deadlines, which are not supported"
            )
        return value

    def libraries_in(self, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
        return restore_libraries(payload, accepts_newer)


class Level2(Level3):
    """As in release 0.2."""

    digests_bytes = False

    def sparse(self, registers: bytearray) -> bytes | None:
        return None

    def value_in(self, payload: bytes, shift_ms: int) -> Value:
        refuse_newer(payload)
        return super().value_in(payload, shift_ms)

    def libraries_in(self, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
        return restore_libraries(payload, accepts_newer=False)


class Level1(Level2):
    """As in release 0.1."""

    due_max = sys.maxsize
    digests_updates = guards_handlers = False

    def deadline(self, ms: int, is_date: bool) -> int:
        return ms  # there is only one clock

    def check_database(self, number: Hashable) -> None:
        if number:
            raise CommandError(f"database {number} is not in use yet: SELECT tells what is missing")

    def scan_step(self, store: Any, step: Callable[..., Any]) -> Callable[..., Any]:
        return partial(_versioned_step, store)


def _versioned_step(
    store: Any, order: Any, source: Any, is_read: bool, cursor: int, count: int
) -> Any:
    """The upper bits of a cursor hold the version of the data when the scan began."""
    version, start = divmod(cursor, HASHES)
    version = version or store.version % VERSIONS or 1
    page = order.page(source, start, count) if is_read else (start, ())
    if page is None or (is_read and page[0] == 0):
        return page
    return version * HASHES + page[0], page[1]


OLD_BEHAVIOURS: Final[dict[int, Behaviour]] = {1: Level1(), 2: Level2(), 3: Level3(), 4: Level4()}
