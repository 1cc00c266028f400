"""Copies a running Redis into a cluster, in rounds.

Each round reads every key of the source. It sends the keys whose deadline or DUMP checksum has
changed since the previous round, and removes those that have disappeared.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from pyraft_fast.errors import CommandError, ReplyError
from pyraft_fast.limits import MIB
from pyraft_fast.moving.deadlines import GONE, Deadlines
from pyraft_fast.moving.source import Source
from pyraft_fast.moving.target import Target
from pyraft_fast.rdb.payload import CHECK_BYTES, FOOTER_BYTES, seal

SCAN_COUNT: Final = 1000
ASKED_MAX: Final = 500  # keys per pipeline
ASKED_BYTES: Final = 4 * MIB  # the target size of a pipeline's replies
RESENT_BYTES_MAX: Final = 4096  # larger values are not sent again just for a new deadline


class Count(NamedTuple):
    """The totals of one round."""

    keys: int
    sent: int
    removed: int


class Seen:
    """The checksums and deadlines of one database's keys, as last sent."""

    __slots__ = ("checks", "ends")

    def __init__(self) -> None:
        self.checks: dict[str, int] = {}
        self.ends: dict[str, int] = {}  # epoch milliseconds on the source's clock

    def take(self, key: str) -> tuple[int | None, int]:
        """Remove and return a key's checksum and deadline, or (None, 0) if it is unknown."""
        return self.checks.pop(key, None), self.ends.pop(key, 0) if self.ends else 0

    def note(self, key: str, check: int, end_ms: int) -> None:
        """Record a key. `end_ms` is 0 if it has no deadline."""
        self.checks[key] = check
        if end_ms:
            self.ends[key] = end_ms


class Copier:
    """Runs the rounds, and reports progress to `looked(done, total)`.

    It keeps about 200 bytes per key from one round to the next.
    """

    def __init__(self, source: Source, target: Target, looked: Callable[[int, int], None]) -> None:
        self._source = source
        self._deadlines = Deadlines(source)
        self._target = target
        self._looked = looked
        self._seen: dict[int, Seen] = {}  # by database
        self._selected = 0
        self._functions = b""
        self._asked = ASKED_MAX // 10
        self._sent = 0

    def round(self) -> Count:
        """Copy the source's current state. Raises RaftException."""
        databases = self._databases()
        self._target.check_databases(databases)
        total, done, removed = sum(databases.values()), 0, 0
        self._sent = 0
        for database in sorted({*databases, *self._seen}):
            if database != self._selected:  # Redis Cluster has one database and rejects SELECT
                self._source.ask("SELECT", database)
                self._selected = database
            before, now = self._seen.get(database, Seen()), Seen()
            for keys in self._keys():
                fresh = [key for key in keys if key not in now.checks]  # SCAN can repeat keys
                while fresh:
                    some, fresh = fresh[: self._asked], fresh[self._asked :]
                    self._copy(database, some, before, now)
                    done += len(some)
                    self._looked(done, total)
            for key in before.checks:  # not seen in this round
                self._target.send(database, ["DEL", key])
                removed += 1
            self._seen[database] = now
        self._copy_functions()
        self._target.flush()
        return Count(done, self._sent, removed)

    def remove_others(self) -> int:
        """Remove the cluster's keys that the source did not have in the last round.

        Raises CommandError if the source was empty, which is usually a mistake.
        """
        if not any(seen.checks for seen in self._seen.values()):
            raise CommandError(f"{self._source.place} has no keys, so none are removed here")
        removed = 0
        for database, seen in self._seen.items():
            others = []
            for client in self._target.each_group(database):
                cursor = None
                while cursor != "0":
                    cursor, keys = client.command("SCAN", cursor or 0, "COUNT", SCAN_COUNT)
                    others += [key for key in keys if key not in seen.checks]
            for key in others:
                self._target.send(database, ["DEL", key])
            removed += len(others)
        self._target.flush()
        return removed

    def _databases(self) -> dict[int, int]:
        """Return the key count of each database to copy."""
        found = {}
        for line in self._source.ask("INFO", "keyspace").decode().splitlines():
            name, _, facts = line.partition(":keys=")
            if facts and name.startswith("db"):
                found[int(name[2:])] = int(facts.partition(",")[0])
        only = self._source.database
        return found if only is None else {only: found.get(only, 0)}

    def _keys(self) -> Iterator[list[str]]:
        cursor = b"0"
        while True:
            cursor, keys = self._source.ask("SCAN", cursor, "COUNT", SCAN_COUNT)
            yield list(dict.fromkeys(_text(key) for key in keys))
            if cursor == b"0":
                return

    def _copy(self, database: int, keys: list[str], before: Seen, now: Seen) -> None:
        """Send the keys that have changed, and record all that still exist."""
        ends = self._deadlines.read(keys)
        payloads = list(self._source.ask_all([["DUMP", key] for key in keys]))
        target, nbytes = self._target, 0
        for key, end_ms, payload in zip(keys, ends, payloads, strict=True):
            old, old_end_ms = before.take(key)
            if isinstance(payload, ReplyError) or isinstance(end_ms, ReplyError):
                error = payload if isinstance(payload, ReplyError) else end_ms
                target.refuse(database, key, f"the source answers {error}")
                continue
            if payload is None or end_ms == GONE:  # deleted or expired since SCAN
                if old is not None:
                    before.note(key, old, 0)
                continue
            nbytes += len(payload)
            check = int.from_bytes(payload[-CHECK_BYTES:], "little")
            now.note(key, check, end_ms)
            has_value = old == check and (database, key) not in target.refusals
            if has_value and end_ms == old_end_ms:
                continue
            self._sent += 1
            is_renewable = has_value and len(payload) > RESENT_BYTES_MAX
            if not (is_renewable and target.renew(database, key, end_ms)):
                target.put_payload(database, key, end_ms, payload)
        fits = ASKED_BYTES * len(keys) // max(nbytes, 1)  # if the next keys are of similar size
        self._asked = max(1, min(ASKED_MAX, 2 * self._asked, fits))

    def _copy_functions(self) -> None:
        """Copy the function libraries, if the source has any (Redis 7 and later)."""
        (payload,) = self._source.ask_all([["FUNCTION", "DUMP"]])
        if isinstance(payload, bytes) and len(payload) > FOOTER_BYTES:
            if payload != self._functions:
                self._target.put_functions(seal([payload[:-FOOTER_BYTES]]))  # as version 10
            self._functions = payload


def _text(data: Any) -> str:
    return str(data, "utf-8", "surrogateescape")
