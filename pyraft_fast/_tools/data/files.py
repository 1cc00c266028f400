"""Imports RDB files, AOFs and backups. Nothing is sent until the whole input has been checked.

An import cannot be undone, and a file's checksum is at its end. So we read an RDB file or a backup
once to check it, and again to send its keys. An AOF is replayed in memory first (`scratch`). If the
cluster has keys already, one more pass compares them.

A file has a `name` for messages, and a `path` to read, which differs if it had to be unpacked.
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Any, BinaryIO, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.acl.users import STORE as USERS
from pyraft_fast._commands.data.dump import rdb_entries
from pyraft_fast._commands.data.once import ANSWERS, HASHES, SESSIONS
from pyraft_fast._native._rdb import crc64
from pyraft_fast._rdb.files import CHECK_BYTES, HEAD_BYTES, NAMES, Entry, Key, RdbLibrary, read_file
from pyraft_fast._rdb.payload import dump_libraries
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._server.groups.backups import refuse_part
from pyraft_fast._storage import snapshot
from pyraft_fast._storage.inputs import TOP_BYTES, open_at_start, read_top, starts_as_text, unpacked
from pyraft_fast._store import codes, repairs
from pyraft_fast._store.agreement import read_agreement
from pyraft_fast._store.script_limits import STOPPED
from pyraft_fast._store.words import raw
from pyraft_fast._tools.data import aof
from pyraft_fast._tools.data.comparison import Incoming
from pyraft_fast._tools.data.scratch import Scratch
from pyraft_fast._tools.data.target import ImportTarget
from pyraft_fast.errors import BadPayload, DamagedFile, StorageError

UNCHECKED: Final = bytes(CHECK_BYTES)  # written with `rdbchecksum no`
CHECKED_VERSION: Final = b"REDIS0005"  # Redis 2.6 added the checksum
AOF_BASE: Final = b"\xfa\x08aof-base\xc0\x01"  # the auxiliary field aof-base = 1
HARMLESS_TAIL: Final = re.compile(rb"([0-9a-f]{40})?\s*")  # `redis-cli --rdb -` adds an end marker
# A backup's stores for recognizing retried writes, for repairs and for stopped scripts. They are of
# no use in another cluster, so we leave them out without telling the operator.
BOOKKEEPING: Final = (SESSIONS, ANSWERS, HASHES, repairs.RECORD, repairs.SUSPENDED, STOPPED)
Show = Callable[[str, int, int], None]
Warn = Callable[[str], None]
Read = Callable[[str], Iterable[Entry]]  # makes a pass over the input, under the name of a step


def copy_file(name: str, target: ImportTarget, show: Show, warn: Warn) -> None:
    """Import a file or folder, reporting progress to `show(step, done, total)`.

    Raises StorageError, before anything is written, if the input is unreadable or damaged.
    """
    try:
        parts = aof.find_parts(name)
        with ExitStack() as stack:
            files = {str(path): stack.enter_context(unpacked(str(path))) for path in parts.paths}
            first, path = next(iter(files.items()))
            top = read_top(path)
            if parts.is_aof or starts_as_text(top, aof.STARTS):
                _copy_aof(files, target, show, warn)
            elif top.startswith(NAMES):  # "REDIS" or "VALKEY"
                _copy_rdb(first, path, target, show, warn)
            elif snapshot.MAGIC.encode() in top:
                _copy_backup(path, target, show)
            else:
                what = "not an RDB file, an AOF or a backup" if top else "empty"
                raise DamagedFile(f"{first} is {what}")
    except OSError as error:
        raise StorageError(f"cannot read {name}: {error.strerror}") from None

    # The base of an AOF is a valid file by itself, but lacks all writes since the last rewrite.
    if len(files) == 1 and (AOF_BASE in top or (parts.is_aof and ".base." in first)):
        reason = f"{first} is only the base of an AOF; import its whole folder to get later writes"
        target.refuse(0, "(increments)", reason)


def _check(read: Read, databases: set[int], libraries: list[str], target: ImportTarget) -> None:
    """Raise RaftException if the cluster lacks a database, or has values that must stay."""
    target.check_databases(databases)
    used = {database for database in databases if target.may_conflict(database)}
    conflicts = _conflicts(read("comparing"), used, target) if used else ()
    target.refuse_conflicts(conflicts, [*map(raw, libraries)])


def _conflicts(entries: Iterable[Entry], used: set[int], target: ImportTarget) -> Iterator[str]:
    keys = (key for key in entries if isinstance(key, Key) and not key.trouble)
    for database, some in groupby(keys, attrgetter("database")):
        if database in used:
            incoming = (Incoming(key.name, key.end_ms or 0, key.value) for key in some)
            yield from target.conflicts(database, incoming)


def _send(entries: Iterable[Entry], target: ImportTarget) -> None:
    libraries = []
    for entry in entries:
        if isinstance(entry, RdbLibrary):
            libraries.append(raw(entry.code))
        elif entry.trouble:
            target.refuse(entry.database, entry.name, entry.trouble)
        else:
            target.put(entry.database, entry.name, entry.end_ms or 0, entry.value)
    if libraries:
        target.put_functions(dump_libraries(libraries))
    target.flush()


def _counted(items: Iterable[Any], total: int, step: str, show: Show) -> Iterator[Any]:
    for done, item in enumerate(items):
        show(step, done, total)
        yield item


def _copy_rdb(name: str, path: str, target: ImportTarget, show: Show, warn: Warn) -> None:
    with open_at_start(path) as file:
        read = partial(_read_rdb, name, file, show)
        databases, libraries = set(), []
        for entry in read("checking"):
            if isinstance(entry, Key):
                databases.add(entry.database)
            else:
                libraries.append(entry.code)
        tail = file.read(TOP_BYTES)
        if tail.startswith(aof.STARTS):  # it was the preamble of an AOF
            _copy_aof({name: path}, target, show, warn)
        elif HARMLESS_TAIL.fullmatch(tail):
            _check(read, databases, libraries, target)
            _send(read("writing"), target)
        else:
            raise DamagedFile(f"{name} is damaged: unknown data follow the end of the RDB")


def _read_rdb(name: str, file: BinaryIO, show: Show, step: str) -> Iterator[Entry]:
    """Yield all entries, then verify the checksum and leave `file` positioned after it."""
    size = file.seek(0, os.SEEK_END)
    file.seek(0)
    reader = RdbReader(b"", file.read)
    try:
        for entry in read_file(reader):
            show(step, reader.place, size)
            yield entry
    except BadPayload as error:
        raise DamagedFile(f"{name} cannot be read at offset {reader.place}: {error}") from None
    _verify_checksum(name, file, reader.place)


def _verify_checksum(name: str, file: BinaryIO, end: int) -> None:
    """Raise DamagedFile if an RDB's checksum, at offset `end`, does not match the bytes before."""
    file.seek(0)
    head = file.read(HEAD_BYTES)
    check = crc64(head)
    while piece := file.read(min(MIB, end - file.tell())):
        check = crc64(piece, check)
    accepted = (UNCHECKED, check.to_bytes(CHECK_BYTES, "little"))
    # Versions have a fixed width, so they compare as bytes. "VALKEY" sorts after all of Redis'.
    if head >= CHECKED_VERSION and file.read(CHECK_BYTES) not in accepted:
        raise DamagedFile(f"{name} is damaged or truncated: its checksum is wrong")


def _copy_aof(files: dict[str, str], target: ImportTarget, show: Show, warn: Warn) -> None:
    """Replay an AOF and send its keys. `files` maps each part's name to its path, in order."""
    scratch = Scratch()
    for number, (name, path) in enumerate(files.items(), 1):
        # Each part begins in database 0, whatever the part before has selected.
        size, scratch.database = os.path.getsize(path), 0
        with open_at_start(path) as file:
            if read_top(path).startswith(NAMES):
                for entry in _read_rdb(name, file, show, "loading"):
                    scratch.load(entry)
            try:
                for words in aof.read_commands(file, name):
                    scratch.run(words)
                    show("replaying", file.tell(), size)
            except aof.Truncated as error:
                # A crash can cut off only the last file. Anywhere else, writes are missing.
                if number < len(files):
                    raise
                warn(f"{error}; it is ignored, as Redis would ignore it")

    def read(step: str) -> Iterator[Entry]:
        return _counted(scratch.entries(), scratch.store.databases.count_keys(), step, show)

    libraries = [library.code for library in scratch.store.libraries.known.values()]
    _check(read, set(scratch.databases()), libraries, target)
    _send(read("writing"), target)


def _copy_backup(path: str, target: ImportTarget, show: Show) -> None:
    """Import keys, scripts and functions. Only `restore` brings back users and machines."""
    meta = snapshot.verify_snapshot(path)
    # `rdb_entries` needs the shift to convert deadlines from the log's clock to the wall clock.
    shift_ms = read_agreement(meta.agreement).shift_ms if meta.agreement else 0

    # The first pass lists the stores and the Lua code. `refuse_part` raises if the file has only
    # one group's keys.
    stores: list[Any] = [0]
    scripts, libraries = [], []
    for item in refuse_part(path, snapshot.read_items(path)):
        if item.code == codes.DATABASE:
            stores.append(item.key)
        elif item.code == codes.SCRIPT:
            scripts.append(item.value)
        elif item.code == codes.LIBRARY:
            libraries.append(item.value[0])

    def read(step: str) -> Iterator[Entry]:
        items = _counted(snapshot.read_items(path), meta.keys, step, show)
        return rdb_entries(items, shift_ms, keeps_records=True)

    _check(read, {store for store in stores if isinstance(store, int)}, libraries, target)
    for store in stores:
        if isinstance(store, str) and store not in BOOKKEEPING:
            what = "users" if store == USERS else "the state of machines"
            target.refuse(0, f"({store})", f"only `restore` brings back {what}")

    for client in target.each_group(0):
        for script in scripts:
            client.command("SCRIPT", "LOAD", script)
    _send(read("writing"), target)
