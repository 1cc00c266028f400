"""The steps of commands that a store can be told to take differently.

They hang on the store, not on the dispatch, because a program's handler may call a built-in one
directly. Changing a step changes what the log means, so it takes a new level.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.words import count_of
from pyraft_fast._native._hll import encode_sparse
from pyraft_fast._rdb.payload import is_empty, restore_libraries, restore_value
from pyraft_fast._rdb.values import Value
from pyraft_fast.errors import CommandError


class Behaviour:
    """Has no state. `Store.agree` chooses one for all databases."""

    digests_bytes = digests_updates = records_outcomes = has_plain_lists = True
    guards_handlers = True  # their values are checked, and their requests return copies
    watches_writes = True  # any write of a key ends its watches, and nothing else does
    computes_writes = True  # one node runs a machine's write, and the log carries its changes
    tracks_activity = True  # a stream's consumer records when it last got an entry

    @property
    def due_max(self) -> int:
        """How many expired keys one log entry removes."""
        return thresholds.expired_keys_max

    def deadline(self, ms: int, is_date: bool) -> int:
        """The deadline for a time. Its sign names the clock, so times before 1970 become 0."""
        return 0 if ms < 0 else -ms if is_date else ms

    def check_database(self, number: Hashable) -> None:
        """Raise CommandError if a command may not write to this database."""

    def knows_option(self, store: Any, name: str) -> bool:
        """Whether SET or HSCAN takes this option."""
        return True

    def removal_count(self, word: object) -> int:
        """Parse the count of LREM. Raises CommandError."""
        return count_of(word)

    def matches_max(self, store: Any, sought: int, size: int) -> int:
        """How many matches LPOS looks for. Its RANK and COUNT may add up to more than 64 bits."""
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

    def value_in(self, payload: bytes, shift_ms: int) -> Value:
        """Decode the payload of RESTORE. Raises BadPayload or CommandError."""
        return restore_value(payload, shift_ms)

    def libraries_in(self, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
        """Decode the payload of FUNCTION RESTORE. Raises CommandError."""
        return [] if is_empty(payload) else restore_libraries(payload, accepts_newer)

    def scan_step(self, store: Any, step: Callable[..., Any]) -> Callable[..., Any]:
        """The function that takes a scan from one cursor to the next."""
        return step
