"""How built-in commands behaved at agreement levels 1 to 4, so that old logs replay as they ran.

Where a command's effect has changed, it leaves that step to `store.behaviour`. For example, LREM
parses its count with `removal_count`. The base class has today's steps. `Store.agree` takes one of
`OLD_BEHAVIOURS` instead while the log is at its level.

Each class inherits from the next newer one, and overrides what that release changed. They keep
their bugs on purpose: changing a method here would change the data that an old log rebuilds.
"""

import sys
from collections.abc import Callable, Hashable
from functools import partial
from typing import Any, Final

from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.payload import refuse_newer, restore_libraries
from pyraft_fast._rdb.values import Value
from pyraft_fast._store.behaviour import Behaviour
from pyraft_fast._store.scans import HASHES
from pyraft_fast._store.words import integer
from pyraft_fast.errors import CommandError

VERSIONS: Final = 1 << 31  # data versions that fit into a cursor of level 1


def _is_logged(store: Any) -> bool:
    """Whether the running command is in the log. Other reads get the newest behaviour."""
    return not store.allows(store.level + 1)


class Level4(Behaviour):
    """As in release 0.4."""

    has_plain_lists = False  # handlers get Redis' lists as deques
    computes_writes = False  # every node runs a machine's write

    def matches_max(self, store: Any, sought: int, size: int) -> int:
        """LPOS does not limit its RANK plus COUNT to the list's length."""
        return sought if _is_logged(store) else super().matches_max(store, sought, size)

    def too_long(self, store: Any, first: int, second: int) -> CommandError:
        """LCS has Redis' text, which a script may have stored."""
        text = "Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
        return CommandError(text) if _is_logged(store) else super().too_long(store, first, second)


class Level3(Level4):
    """As in release 0.3."""

    records_outcomes = False  # the results of handlers and scripts are not recorded
    watches_writes = False  # a write that changes nothing may leave a WATCH intact
    tracks_activity = False  # a stream's consumers do not record when they last got an entry

    def deadline(self, ms: int, is_date: bool) -> int:
        """A time before 1970 is not raised to 0, so its sign names the wrong clock."""
        return -ms if is_date else ms

    def knows_option(self, store: Any, name: str) -> bool:
        """SET lacks IFEQ and IFNE, and in the log HSCAN lacks NOVALUES."""
        return name == "NOVALUES" and not _is_logged(store)

    def removal_count(self, word: object) -> int:
        """LREM also takes -2**63."""
        return integer(word)

    def value_in(self, payload: bytes, shift_ms: int, is_legacy: bool) -> Value:
        """RESTORE refuses a hash whose fields expire."""
        value = super().value_in(payload, shift_ms, is_legacy)
        if isinstance(value[1], ExpiringFields):
            raise CommandError(
                "Bad data format: it has fields with deadlines, which are not supported"
            )
        return value

    def libraries_in(self, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
        """FUNCTION RESTORE makes no exception for an empty payload."""
        return restore_libraries(payload, accepts_newer)


class Level2(Level3):
    """As in release 0.2."""

    digests_bytes = False  # digests take a string's characters, and not its UTF-8

    def sparse(self, registers: bytearray) -> bytes | None:
        """Every HyperLogLog is dense."""
        return None

    def value_in(self, payload: bytes, shift_ms: int, is_legacy: bool) -> Value:
        """RESTORE refuses the payloads of newer Redis versions."""
        refuse_newer(payload)
        return super().value_in(payload, shift_ms, is_legacy)

    def libraries_in(self, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
        """So does FUNCTION RESTORE."""
        return restore_libraries(payload, accepts_newer=False)


class Level1(Level2):
    """As in release 0.1."""

    due_max = sys.maxsize  # an entry removes all expired keys
    digests_updates = False  # digests miss what built-in commands change in place
    guards_handlers = False  # the values that handlers store are not checked

    def deadline(self, ms: int, is_date: bool) -> int:
        return ms  # there is only one clock

    def check_database(self, number: Hashable) -> None:
        """There is only database 0."""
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
