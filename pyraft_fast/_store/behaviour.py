"""The current form of those steps of built-in commands that early releases did differently.

A node must replay an old log exactly as its release did, bugs included. To keep that code out of
the commands, they call `store.behaviour` for each such step. For an old level, that is a subclass
from `_legacy.store.behaviours`. The methods here are trivial, and ignore some arguments, because
they exist to be overridden.

The store holds this object, rather than the dispatch table, because a program's handler may call a
built-in command's function directly.
"""

from collections.abc import Callable, Hashable
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._hll import encode_sparse
from pyraft_fast._rdb.payload import is_empty, restore_libraries, restore_value
from pyraft_fast._rdb.values import Value
from pyraft_fast._store.words import count_of
from pyraft_fast.errors import CommandError


class Behaviour:
    """The behaviour at current levels. It has no state; `Store.agree` chooses it by the level."""

    # Each comment says what True means. An old level sets the flags that it lacks to False.
    digests_bytes = True  # a str is digested by its UTF-8 bytes
    digests_updates = True  # digests cover the changes that built-in commands make in place
    records_outcomes = True  # every run of a handler or script is digested
    has_plain_lists = True  # programs get a short list as a `list`, not as a deque
    # The values that plain handlers store are checked (`value_check`), and the commands that they
    # request return copies of stored data.
    guards_handlers = True
    watches_writes = True  # any write of a key ends its watches, and nothing else does
    computes_writes = True  # one node runs a machine's write, and the log carries its changes
    tracks_activity = True  # a stream's consumer records when it last got an entry

    @property
    def due_max(self) -> int:
        """How many expired keys one log entry removes."""
        return thresholds.expired_keys_max

    def deadline(self, ms: int, is_date: bool) -> int:
        """Encode a time as a deadline, which is negative if it is by the wall clock (`is_date`).

        Since the sign is taken, a time before 1970 becomes 0, which has passed as well.
        """
        if ms < 0:
            return 0
        return -ms if is_date else ms

    def check_database(self, number: Hashable) -> None:
        """Raise CommandError if a command may not write to this database."""

    def knows_option(self, store: Any, name: str) -> bool:
        """Whether SET or HSCAN takes this option."""
        return True

    def removal_count(self, word: object) -> int:
        """Parse the count of LREM. Raises CommandError."""
        return count_of(word)

    def matches_max(self, store: Any, sought: int, size: int) -> int:
        """How many matches LPOS looks for in a list of `size` elements.

        `sought` comes from RANK plus COUNT. It is capped because that sum may not fit into 64 bits.
        """
        return min(sought, size)

    def too_long(self, store: Any, first: int, second: int) -> CommandError:
        """The error of LCS for strings of these lengths."""
        return CommandError(
            f"strings of {first:,} and {second:,} bytes would take too long to compare: "
            "compare shorter parts, or fetch them and compare them in the client"
        )

    def sparse(self, registers: bytearray) -> bytes | None:
        """The sparse encoding of a HyperLogLog, or None if it must be dense."""
        return encode_sparse(registers)

    def value_in(self, payload: bytes, shift_ms: int, is_legacy: bool) -> Value:
        """Decode the payload of RESTORE. Raises BadPayload or CommandError.

        `shift_ms` is the store's, for converting the payload's times to the log's clock.
        """
        return restore_value(payload, shift_ms, is_legacy)

    def libraries_in(self, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
        """Decode the payload of FUNCTION RESTORE. Raises CommandError.

        Returns each library's source. Without `accepts_newer`, the newer versions of Redis' RDB
        format are refused, as they were up to level 2.
        """
        return [] if is_empty(payload) else restore_libraries(payload, accepts_newer)

    def scan_step(self, store: Any, step: Callable[..., Any]) -> Callable[..., Any]:
        """The function that takes a scan from one cursor to the next.

        `step` is the current one, from `scans`. An old level has another format of cursors.
        """
        return step
