"""Writes imported keys to the cluster, and keeps a list of those that failed.

Most keys become one RESTORE with an absolute deadline. That is idempotent, so it can go in a
pipelined batch, part of which a leader change may repeat. A large collection would block the nodes,
so it is built in `pieces` under a temporary name, its *staging key*, and then renamed.

Without `--replace`, an import changes only the keys that it has written itself. `refuse_conflicts`
stops it before its first write, because an old file would also bring deleted keys back. A key that
a client creates after that check is kept, and listed.

The time that RESTORE takes depends on how many strings and numbers a value has. The counts named
`words` measure that: a hash of three fields has six, as many as it would add to an HSET.

The type RECORD is unrelated to the log's records. It marks a value such as {"price": 250} that a
handler has stored. Redis' format would turn the 250 into text, so such a value has a payload format
of its own.
"""

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from itertools import batched, count, islice
from typing import Any, Final

from pyraft_fast._base.limits import COMMAND_BYTES_MAX, KIB, MIB
from pyraft_fast._base.refusals import is_missing_key, is_missing_library, is_stale_stream_id
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.records import RECORD, dump_record
from pyraft_fast._native._routing import slot_of
from pyraft_fast._output.progress import size_of
from pyraft_fast._rdb.payload import (
    dump_libraries,
    dump_value,
    is_newer,
    restore_libraries,
)
from pyraft_fast._rdb.values import STRING, Value
from pyraft_fast._rdb.writer import FORMS
from pyraft_fast._tools.data.comparison import (
    Found,
    Incoming,
    compare,
    decoded,
    differing_libraries,
)
from pyraft_fast._tools.data.pieces import (
    STAGING_MS,
    counting_command,
    length_of,
    lifetimes_of,
    pieces_of,
    words_in,
)
from pyraft_fast.client._base import OneCluster
from pyraft_fast.client._batches import Batches
from pyraft_fast.errors import BusyKey, CommandError, NoPerm, OutOfMemory, RaftException

BATCH_BYTES: Final = MIB
BATCH_COMMANDS: Final = 1000
SMALL_BYTES: Final = KIB  # payloads up to this size are forwarded without being decoded
WHOLE_BYTES_MAX: Final = 4 * MIB  # larger collections are sent in pieces
PAYLOAD_BYTES_MAX: Final = COMMAND_BYTES_MAX - 64 * KIB  # leaves room for the other arguments
FUNCTIONS: Final = "(functions)"  # stands in for a key in the list of refusals
STAGING_SUFFIX: Final = ":pyraft-fast-import"
BUILD_ATTEMPTS: Final = 3
SCAN_COUNT: Final = 1000
COMPARED_KEYS: Final = 100  # in one batch, all of whose values are in memory twice
CONFLICTS_SHOWN: Final = 3


class ImportTarget:
    """Collects keys and sends them in batches. `options` are passed to `Client`."""

    def __init__(self, members: str, options: dict[str, Any], replaces: bool = False) -> None:
        self._members = members
        self._replaces = replaces
        self._options = options
        self._cluster = OneCluster()
        self._clients: dict[int, Batches] = {}
        self._waiting: list[list[Any]] = []
        self._waiting_bytes = self._waiting_words = 0
        self._database = 0  # the database of the queued commands
        self.refusals: dict[tuple[int, str], str] = {}  # reasons, by database and key
        self.foreign: set[tuple[int, str]] = set()  # refused because the cluster has its own value
        self.taken = 0  # how many keys were written

    def __enter__(self) -> ImportTarget:
        return self

    def __exit__(self, *_: object) -> None:
        for client in self._clients.values():
            client.close()

    def client(self, database: int) -> Batches:
        """Return a client for a database. It connects, and can fail, at its first command."""
        client = self._clients.get(database)
        if client is None:
            client = self._clients[database] = self._connect(database=database)
        return client

    def _connect(self, **options: Any) -> Batches:
        return self._cluster.bind(Batches(self._members, **options, **self._options))

    def each_group(self, database: int) -> Iterator[Batches]:
        """Yield a client for each group, for commands that have no key."""
        groups = self.client(database).groups()
        if not groups:
            yield self.client(database)
        for group in groups:
            with self._connect(database=database, group=group) as client:
                yield client

    def scan(self, database: int) -> Iterator[list[str]]:
        for client in self.each_group(database):
            cursor = None
            while cursor != "0":
                cursor, keys = client.command("SCAN", cursor or 0, "COUNT", SCAN_COUNT)
                yield keys

    def check_databases(self, databases: Iterable[int]) -> None:
        """Raise RaftException unless the cluster is reachable and has all these databases."""
        highest = max(databases, default=0)
        try:
            self.client(highest).batch([["PING"]])
        except CommandError as error:
            raise CommandError(f"cannot import into database {highest}: {error}") from None

    def may_conflict(self, database: int) -> bool:
        """Whether a database has keys that the import must not replace."""
        return not self._replaces and any(self.scan(database))

    def conflicts(self, database: int, keys: Iterable[Incoming]) -> Iterator[str]:
        """Yield the names of the keys for which the cluster has another value or deadline."""
        for some in batched(keys, COMPARED_KEYS, strict=False):
            for incoming, found in zip(some, compare(self.client(database), some), strict=True):
                if found is Found.DIFFERENT:
                    yield incoming.key

    def refuse_conflicts(self, conflicts: Iterable[str], libraries: Sequence[bytes]) -> None:
        """Raise CommandError if there are `conflicts`, or other libraries of the same names."""
        shown = [f"{key!r:.60}" for key in islice(conflicts, CONFLICTS_SHOWN)]
        if not self._replaces:
            shown += [f"library {name}" for name in differing_libraries(self.client(0), libraries)]
        if shown:
            raise CommandError(
                "nothing was imported, because the cluster has other values than the source, as "
                f"for {', '.join(shown[:CONFLICTS_SHOWN])}. To overwrite them, add --replace"
            )

    def put(self, database: int, key: str, end_ms: int, value: Value, is_own: bool = False) -> None:
        """Queue a key. `end_ms` is its deadline in epoch milliseconds, or 0 for none.

        `is_own` says that this import has written the key before.
        """
        words = words_in(value)
        is_indivisible = not counting_command(value)  # it is no collection
        if is_indivisible or words <= thresholds.imported_words_max:
            payload = dump_record(value[1]) if value[0] == RECORD else dump_value(value)
            if is_indivisible or len(payload) <= WHOLE_BYTES_MAX:
                self._restore(database, key, end_ms, payload, words, is_own)
                return
        self._put_in_pieces(database, key, end_ms, value, is_own)

    def put_payload(
        self, database: int, key: str, end_ms: int, payload: bytes, is_own: bool = False
    ) -> None:
        """Like `put`, for a reply of DUMP.

        Strings and small values are passed on as they are. Others are decoded, because they may
        need splitting, or may have a type that RESTORE refuses without naming it.
        """
        is_string = payload[0] == FORMS[STRING]  # the first byte is the RDB type
        if (is_string or len(payload) <= SMALL_BYTES) and not is_newer(payload):
            # Without decoding, we assume a word for every two bytes. This only sizes the batch.
            estimated_words = 1 if is_string else len(payload) // 2
            self._restore(database, key, end_ms, payload, estimated_words, is_own)
        else:
            try:
                value = decoded(payload)
            except CommandError as error:
                self.refuse(database, key, str(error))
            else:
                self.put(database, key, end_ms, value, is_own)

    def _restore(
        self, database: int, key: str, end_ms: int, payload: bytes, words: int, is_own: bool
    ) -> None:
        if len(payload) + len(key) > PAYLOAD_BYTES_MAX:
            self.refuse(database, key, f"a value of {size_of(len(payload))} is too large")
            return
        options = ["REPLACE"] if is_own or self._replaces else []
        self.send(database, ["RESTORE", key, end_ms, payload, *options, "ABSTTL"])
        self._waiting_bytes += len(payload)
        self._waiting_words += words

    def renew(self, database: int, key: str, end_ms: int) -> bool:
        """Change a key's deadline. Returns False if that failed, say because the key expired."""
        command = ["PEXPIREAT", key, end_ms] if end_ms else ["PERSIST", key]
        return self.client(database).batch([command]) == [1]

    def send(self, database: int, command: list[Any]) -> None:
        """Queue an idempotent command whose first argument is a key.

        A leader change may reorder a batch, so call `flush` between two commands for the same key.
        """
        is_full = (
            len(self._waiting) >= BATCH_COMMANDS
            or self._waiting_bytes >= BATCH_BYTES
            or self._waiting_words >= thresholds.imported_words_max
        )
        if is_full or database != self._database:
            self.flush()
        self._database = database
        self._waiting.append(command)

    def flush(self) -> None:
        """Send the queued commands. Raises RaftException if no member accepts them."""
        waiting, self._waiting = self._waiting, []
        self._waiting_bytes = self._waiting_words = 0
        if not waiting:
            return

        answers = self.client(self._database).batch(waiting)
        existing = []
        for command, answer in zip(waiting, answers, strict=True):
            if isinstance(answer, BusyKey):
                existing.append(Incoming(*command[1:4]))
            elif isinstance(answer, RaftException):
                self.refuse(self._database, command[1], str(answer))
            else:
                self._record_success(self._database, command[1], command[0] != "DEL")
        self._settle(self._database, existing)

    def _settle(self, database: int, existing: list[Incoming]) -> None:
        """Record the keys that were there already, perhaps from our own first attempt."""
        different = set(self.conflicts(database, existing))
        for key, _, _ in existing:
            if key in different:
                self.foreign.add((database, key))
                self.refuse(database, key, "the cluster has another value; --replace overwrites it")
            else:
                self._record_success(database, key)

    def refuse(self, database: int, key: str, reason: str) -> None:
        self.refusals[database, key] = reason

    def _record_success(self, database: int, key: str, is_set: bool = True) -> None:
        """Record that the cluster has accepted a key's new value, or its deletion."""
        self.taken += is_set
        if self.refusals:  # it may have been refused in an earlier round
            self.refusals.pop((database, key), None)
            self.foreign.discard((database, key))

    def put_functions(self, payload: bytes) -> None:
        """Load function libraries, keeping those with other names."""
        try:
            self.client(0).command("FUNCTION", "RESTORE", payload, "REPLACE")
        except CommandError as error:
            self.refuse(0, FUNCTIONS, str(error))

            # One bad library fails the whole command, so try each by itself.
            with contextlib.suppress(CommandError):
                codes = restore_libraries(payload, accepts_newer=True)
                if len(codes) > 1:
                    for code in codes:
                        self.put_functions(dump_libraries([code]))

    def remove_library(self, name: str) -> None:
        try:
            self.client(0).command("FUNCTION", "DELETE", name)
        except CommandError as error:
            if not is_missing_library(error):
                self.refuse(0, FUNCTIONS, str(error))

    def _put_in_pieces(
        self, database: int, key: str, end_ms: int, value: Value, is_own: bool
    ) -> None:
        """Build a value under a staging key and rename it, so that readers never see half of it."""
        self.flush()
        client, staging = self.client(database), key + STAGING_SUFFIX
        if client.groups():  # RENAME needs both keys in one slot
            names = (f"{key}{STAGING_SUFFIX}:{number}" for number in count())
            staging = next(name for name in names if slot_of(name) == slot_of(key))

        # A deadline in the past, of the key or of all its fields, removes the staging key at once.
        may_be_gone = bool(end_ms)
        replaces, is_taken = is_own or self._replaces, False
        try:
            if not any(_build(client, staging, value) for _ in range(BUILD_ATTEMPTS)):
                raise CommandError("the cluster did not keep all of its elements")

            # This replaces the provisional deadline that `_build` has set.
            client.command(*(("PEXPIREAT", staging, end_ms) if end_ms else ("PERSIST", staging)))

            # Give the fields of a hash their own deadlines. One that has passed removes its field,
            # so this must follow `_build`, which checks the number of fields.
            for commands in lifetimes_of(staging, value):
                may_be_gone = True
                for reply in client.batch(commands):
                    if isinstance(reply, RaftException):
                        raise reply
            try:
                is_taken = client.command("RENAME" if replaces else "RENAMENX", staging, key) == 0
            except CommandError as error:
                if not may_be_gone or not is_missing_key(error):
                    raise
                if replaces:
                    client.command("DEL", key)  # the deadline has already passed
        except (CommandError, NoPerm, OutOfMemory) as error:
            client.batch([["DEL", staging]])
            self.refuse(database, key, str(error))
        else:
            if is_taken:
                client.command("DEL", staging)
                self._settle(database, [Incoming(key, end_ms, value)])
            else:
                self._record_success(database, key)


def _build(client: Batches, key: str, value: Value) -> bool:
    """Send a value in pieces, and return whether all its elements arrived.

    A single command runs exactly once, but a leader change can repeat or reorder part of a batch.
    Only streams use batches here, and XADD rejects an id that is not above the last one. So a
    repeat does no harm, and a reordering leaves the stream too short.
    """
    client.command("DEL", key)
    for number, commands in enumerate(pieces_of(key, value)):
        if len(commands) == 1:
            client.command(*commands[0])
        else:
            for reply in client.batch(commands):
                if isinstance(reply, RaftException) and not is_stale_stream_id(reply):
                    raise reply

        # The key exists now. Let it expire in case this import is interrupted.
        if number == 0:
            client.command("PEXPIRE", key, STAGING_MS)
    return bool(client.command(counting_command(value), key) == length_of(value))
