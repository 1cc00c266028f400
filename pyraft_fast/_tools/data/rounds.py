"""Copies a running Redis into a cluster, in rounds.

An application can keep writing to its Redis while `import --follow` repeats the rounds. A round
that begins after the last write leaves the cluster with the same data.

Each round reads every key of the source. It sends the keys whose deadline or DUMP checksum has
changed since the previous round, and removes those that have disappeared. The last round also
reads the cluster's keys, and sends those again that something else has changed or evicted.

A key is removed only if the source answers EXISTS with 0. SCAN alone proves nothing: a master of a
Redis Cluster lists only its own keys, and answers MOVED or ASK for the others.
"""

import contextlib
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple, cast

from pyraft_fast._base.limits import MIB
from pyraft_fast._rdb.payload import (
    CHECK_BYTES,
    FOOTER_BYTES,
    dump_libraries,
    restore_libraries,
    seal,
)
from pyraft_fast._tools.data.comparison import Found, Incoming, compare, libraries_by_name
from pyraft_fast._tools.data.deadlines import GONE, Deadlines
from pyraft_fast._tools.data.source import ImportSource
from pyraft_fast._tools.data.target import FUNCTIONS, SCAN_COUNT, STAGING_SUFFIX, ImportTarget
from pyraft_fast.errors import CommandError, Moved, ReplyError

PIPELINE_KEYS_MAX: Final = 500  # keys per pipeline
PIPELINE_BYTES: Final = 4 * MIB  # the target size of a pipeline's replies
# If only the deadline of a larger value has changed, we send just that. It takes a round trip of
# its own, so small values are simply sent again with the next batch.
RESENT_BYTES_MAX: Final = 4096


class RoundTotals(NamedTuple):
    """The totals of one round."""

    keys: int
    sent: int
    removed: int


class UncopiedKeys(NamedTuple):
    """The cluster's keys that a round did not copy."""

    absent: list[tuple[int, str]]  # the database and name of each key that the source lacks
    unknown: int  # how many belong to other masters, or are hidden from the source's user


class SentKeys:
    """The checksums and deadlines of one database's keys, as last sent."""

    __slots__ = ("checksums", "deadlines")

    def __init__(self) -> None:
        self.checksums: dict[str, int] = {}
        self.deadlines: dict[str, int] = {}  # epoch milliseconds on the source's clock

    def take(self, key: str) -> tuple[int | None, int]:
        """Remove and return a key's checksum and deadline, or (None, 0) if it is unknown."""
        return self.checksums.pop(key, None), self.deadlines.pop(key, 0) if self.deadlines else 0

    def record(self, key: str, checksum: int, end_ms: int) -> None:
        """Record a key. `end_ms` is 0 if it has no deadline."""
        self.checksums[key] = checksum
        if end_ms:
            self.deadlines[key] = end_ms


class Copier:
    """Runs the rounds, and reports progress to `on_progress(done, total)`.

    It keeps about 200 bytes per key from one round to the next.
    """

    def __init__(
        self, source: ImportSource, target: ImportTarget, on_progress: Callable[[int, int], None]
    ) -> None:
        self._source = source
        self._deadlines = Deadlines(source)
        self._target = target
        self._on_progress = on_progress
        self._seen: dict[int, SentKeys] = {}  # by database
        self._selected = 0  # the database that the source's connection is in
        self._functions = b""  # the source's last reply to FUNCTION DUMP
        self._libraries: set[str] = set()  # the names of the libraries in it
        self._pipeline_keys = PIPELINE_KEYS_MAX // 10  # start small, since values may be large
        self._sent = 0

    def check(self) -> None:
        """Raise RaftException if the first round would replace values that must stay."""
        databases = self._databases()
        self._target.check_databases(databases)
        (payload,) = self._source.ask_all([["FUNCTION", "DUMP"]])
        libraries = []
        if isinstance(payload, bytes):
            with contextlib.suppress(CommandError):  # the round lists it
                libraries = _libraries_in(payload)
        self._target.refuse_conflicts(self._conflicts(databases), libraries)

    def _conflicts(self, databases: Iterable[int]) -> Iterator[str]:
        for database in filter(self._target.may_conflict, databases):
            self._select(database)
            for keys in self._keys():
                # Reading only the keys that both sides have keeps this quick.
                counts = self._target.client(database).batch([["EXISTS", key] for key in keys])
                shared = [key for key, count in zip(keys, counts, strict=True) if count != 0]
                for some in self._pipelines(shared):
                    incoming = [
                        Incoming(key, end_ms, payload)
                        for key, end_ms, payload in self._read(some)
                        if isinstance(payload, bytes) and isinstance(end_ms, int) and end_ms != GONE
                    ]
                    yield from self._target.conflicts(database, incoming)

    def round(self, is_last: bool = False) -> RoundTotals:
        """Copy the source's current state. Raises RaftException."""
        databases = self._databases()
        self._target.check_databases(databases)
        total, done, removed = sum(databases.values()), 0, 0
        self._sent = 0
        for database in sorted({*databases, *self._seen}):
            self._select(database)

            # Each key that we find moves from `before` to `now`. Those left over may be deleted.
            before, now = self._seen.get(database, SentKeys()), SentKeys()
            for keys in self._keys():
                fresh = [key for key in keys if key not in now.checksums]  # SCAN can repeat keys
                for some in self._pipelines(fresh):
                    unchanged = self._copy(database, some, before, now)
                    if is_last:
                        self._repair(database, unchanged)
                    done += len(some)
                    self._on_progress(done, total)
            removed += self._remove_vanished(database, before, now)
            self._seen[database] = now
            self._refuse_hidden(database, now)

        self._copy_functions()
        self._target.flush()
        return RoundTotals(done, self._sent, removed)

    def _select(self, database: int) -> None:
        if database != self._selected:  # Redis Cluster has one database and rejects SELECT
            self._source.ask("SELECT", database)
            self._selected = database

    def _remove_vanished(self, database: int, before: SentKeys, now: SentKeys) -> int:
        """Delete the keys left in `before` that the source no longer has, and return how many.

        A key that has moved to another master stays in the cluster, and we stop tracking it.
        """
        removed = 0
        for key, answer in self._exist(list(before.checksums)):
            if answer == 0 and (database, key) in self._target.foreign:
                continue
            if answer == 0:
                self._target.send(database, ["DEL", key])
                removed += 1
            elif not _is_elsewhere(answer):
                # The key exists, or the source cannot say. Keep it, and ask again next round.
                now.record(key, before.checksums[key], before.deadlines.get(key, 0))
                if isinstance(answer, ReplyError):
                    self._target.refuse(database, key, f"the source answers {answer}")
        return removed

    def _refuse_hidden(self, database: int, seen: SentKeys) -> None:
        """List the keys in which a handler has stored None. Only DBSIZE and KEYS find those."""
        source = self._source
        if not source.is_pyraft_fast() or source.ask("DBSIZE") <= len(seen.checksums):
            return
        unseen = [key for key in map(_text, source.ask("KEYS", "*")) if key not in seen.checksums]
        if absent := {key for key, count in self._exist(unseen) if count == 0}:
            # Ask again, since a key may simply have been deleted in between.
            for key in absent.intersection(map(_text, source.ask("KEYS", "*"))):
                self._target.refuse(database, key, "it holds None; import a backup instead")

    def _exist(self, keys: list[str]) -> Iterator[tuple[str, Any]]:
        """Yield each key with the source's answer to EXISTS, which may be an error."""
        for begin in range(0, len(keys), PIPELINE_KEYS_MAX):
            some = keys[begin : begin + PIPELINE_KEYS_MAX]
            answers = self._source.ask_all([["EXISTS", key] for key in some])
            yield from zip(some, answers, strict=True)

    def find_others(self) -> UncopiedKeys:
        """Find the cluster's keys that the source does not have. Call it after a round.

        Raises CommandError if the source was empty, which is usually a mistake.
        """
        if not any(seen.checksums for seen in self._seen.values()):
            raise CommandError(f"{self._source.place} has no keys, so none are removed here")
        absent: list[tuple[int, str]] = []
        unknown = 0
        for database, seen in self._seen.items():
            self._select(database)
            for keys in self._target.scan(database):
                # Another import may be building a large value under a temporary name with
                # STAGING_SUFFIX. We leave such a key alone, since it is renamed or expires.
                unseen = [k for k in keys if k not in seen.checksums and STAGING_SUFFIX not in k]
                for key, answer in self._exist(unseen):
                    if answer == 0:
                        absent.append((database, key))
                    unknown += isinstance(answer, ReplyError)
        return UncopiedKeys(list(dict.fromkeys(absent)), unknown)

    def _databases(self) -> dict[int, int]:
        """Return the key count of each database to copy."""
        found = {}
        for line in self._source.ask("INFO", "keyspace").decode().splitlines():
            name, _, fields = line.partition(":keys=")
            if fields and name.startswith("db"):
                found[int(name[2:])] = int(fields.partition(",")[0])
        only = self._source.database
        return found if only is None else {only: found.get(only, 0)}

    def _keys(self) -> Iterator[list[str]]:
        cursor = b"0"
        while True:
            cursor, keys = self._source.ask("SCAN", cursor, "COUNT", SCAN_COUNT)
            if keys:
                yield list(dict.fromkeys(_text(key) for key in keys))
            if cursor == b"0":
                return

    def _pipelines(self, keys: list[str]) -> Iterator[list[str]]:
        while keys:
            some, keys = keys[: self._pipeline_keys], keys[self._pipeline_keys :]
            yield some

    def _read(self, keys: list[str]) -> Iterable[tuple[str, Any, Any]]:
        """Return each key with its deadline and its reply to DUMP. Both may be errors."""
        deadlines = self._deadlines.read(keys)
        payloads = self._source.ask_all([["DUMP", key] for key in keys])

        # Size the next pipeline for values like these. It at most doubles, since they may differ.
        nbytes = sum(len(payload) for payload in payloads if isinstance(payload, bytes))
        fits = PIPELINE_BYTES * len(keys) // max(nbytes, 1)
        self._pipeline_keys = max(1, min(PIPELINE_KEYS_MAX, 2 * self._pipeline_keys, fits))
        return zip(keys, deadlines, payloads, strict=True)

    def _copy(
        self, database: int, keys: list[str], before: SentKeys, now: SentKeys
    ) -> list[Incoming]:
        """Send the keys that have changed, and return the values that were not sent.

        Record all keys that still exist.
        """
        target, unchanged = self._target, []
        for key, end_ms, payload in self._read(keys):
            if isinstance(payload, ReplyError) or isinstance(end_ms, ReplyError):
                # A key that we have copied stays in `before`, so that `_remove_vanished` keeps
                # track of it. Otherwise we would miss its deletion in a later round.
                error = payload if isinstance(payload, ReplyError) else end_ms
                target.refuse(database, key, f"the source answers {error}")
                continue

            old_checksum, old_end_ms = before.take(key)
            if payload is None or end_ms == GONE:  # deleted or expired since SCAN
                if old_checksum is not None:
                    # Put it back, so that `_remove_vanished` deletes our copy.
                    before.record(key, old_checksum, 0)
                continue

            # A payload of DUMP ends with a checksum of the value.
            checksum = int.from_bytes(payload[-CHECK_BYTES:], "little")
            now.record(key, checksum, end_ms)
            # We record a key before the cluster has answered. If it was refused, the cluster may
            # lack the value in spite of an equal checksum, so we send it again.
            has_value = old_checksum == checksum and (database, key) not in target.refusals
            if has_value and end_ms == old_end_ms:
                unchanged.append(Incoming(key, end_ms, payload))
                continue

            self._sent += 1
            is_renewable = has_value and len(payload) > RESENT_BYTES_MAX
            if is_renewable and target.renew(database, key, end_ms):
                unchanged.append(Incoming(key, end_ms, payload))
            else:
                is_own = old_checksum is not None and (database, key) not in target.foreign
                target.put_payload(database, key, end_ms, payload, is_own)
        return unchanged

    def _repair(self, database: int, keys: list[Incoming]) -> None:
        """Send those of the copied keys again that the cluster no longer has as they were sent."""
        found = compare(self._target.client(database), keys)
        for (key, end_ms, payload), state in zip(keys, found, strict=True):
            if state is not Found.SAME:
                self._sent += 1
                self._target.put_payload(database, key, end_ms, cast(bytes, payload), is_own=True)

    def _copy_functions(self) -> None:
        """Copy the function libraries (Redis 7 and later), and remove those that have gone."""
        (payload,) = self._source.ask_all([["FUNCTION", "DUMP"]])
        if isinstance(payload, ReplyError) and self._has_libraries():
            self._target.refuse(0, FUNCTIONS, f"the source answers {payload}")
        if not isinstance(payload, bytes) or payload == self._functions:
            return
        self._functions = payload

        try:
            codes = _libraries_in(payload)
        except CommandError as error:
            self._target.refuse(0, FUNCTIONS, str(error))
            return
        names = set(libraries_by_name(codes))
        # Deletions come first, since a function may have moved to another library.
        for name in sorted(self._libraries - names):
            self._target.remove_library(name)
        self._libraries = names
        if codes:
            self._target.put_functions(dump_libraries(codes))

    def _has_libraries(self) -> bool:
        """Whether the source has function libraries. INFO tells even if FUNCTION DUMP is denied."""
        info = self._source.ask("INFO", "memory")
        return re.search(rb"number_of_libraries:[1-9]", info) is not None


def _libraries_in(payload: bytes) -> list[bytes]:
    """The source code of the libraries in a reply of FUNCTION DUMP. Raises CommandError."""
    # The footer's RDB version may be too new, so `seal` replaces it with that of Redis 7.0.
    body = payload[:-FOOTER_BYTES]
    return restore_libraries(seal([body])) if body else []


def _is_elsewhere(answer: Any) -> bool:
    """Whether the source says that another master of its cluster has the key's slot."""
    return isinstance(answer, ReplyError) and answer.code == Moved.code


def _text(data: Any) -> str:
    return str(data, "utf-8", "surrogateescape")
