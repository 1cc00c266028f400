"""Copies a file into a cluster: one of Redis or Valkey, or a backup.

It is checked to its last byte before anything is sent.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from typing import BinaryIO, Final

from pyraft_fast._rdb import crc64
from pyraft_fast.errors import BadPayload, CommandError, DamagedFile, StorageError
from pyraft_fast.limits import MIB
from pyraft_fast.moving.target import Target
from pyraft_fast.rdb.files import CHECK_BYTES, HEAD_BYTES, NAMES, Entry, Library, read_file
from pyraft_fast.rdb.payload import dump_libraries, dump_value
from pyraft_fast.rdb.reader import Reader
from pyraft_fast.storage import snapshot
from pyraft_fast.worker.acl.users import STORE as USERS
from pyraft_fast.worker.commands.dumping import value_of
from pyraft_fast.worker.commands.once import ANSWERS, SESSIONS
from pyraft_fast.worker.data import codes
from pyraft_fast.worker.data.agreement import read_agreement
from pyraft_fast.worker.words import raw

UNCHECKED: Final = bytes(CHECK_BYTES)
FIRST_VERSION: Final = b"REDIS0001"
CHECKED_VERSION: Final = b"REDIS0005"  # of Redis 2.6, whose files are the first with a checksum
TOP_BYTES: Final = 4096
Looked = Callable[[int, int], None]


def copy_file(path: str, target: Target, looked: Looked) -> None:
    """Take over all that is in a file; `looked(done, total)` is told of each step.

    Raises StorageError for a file that cannot be read or is damaged, and says where.
    """
    try:
        with open(path, "rb") as file:
            top = file.read(TOP_BYTES)
            is_backup = snapshot.MAGIC.encode() in top and not top.startswith(NAMES)
            file.seek(0)
            if not is_backup:
                _copy_rdb(path, file, target, looked)
    except OSError as error:
        raise StorageError(f"cannot read {path}: {error.strerror}") from None
    if is_backup:
        _copy_backup(path, target, looked)
    target.flush()


def _copy_rdb(path: str, file: BinaryIO, target: Target, looked: Looked) -> None:
    size = os.fstat(file.fileno()).st_size
    if not _has_right_checksum(path, file, size):
        for _ in _entries(path, file):
            continue
    libraries = []
    for entry, place in _entries(path, file):
        if isinstance(entry, Library):
            libraries.append(raw(entry.code))
        elif entry.trouble:
            target.refuse(entry.database, entry.name, entry.trouble)
        else:
            end_ms = entry.end_ms or 0
            target.put(entry.database, entry.name, end_ms, dump_value(entry.value), True)
        looked(place, size)
    if libraries:
        target.put_functions(dump_libraries(libraries))


def _entries(path: str, file: BinaryIO) -> Iterator[tuple[Entry, int]]:
    """All that is in a file, and how far it was read then."""
    file.seek(0)
    reader = Reader(b"", file.read)
    try:
        for entry in read_file(reader):
            yield entry, reader.place
    except BadPayload as error:
        raise DamagedFile(f"{path} cannot be read at offset {reader.place}: {error}") from None


def _has_right_checksum(path: str, file: BinaryIO, size: int) -> bool:
    """Whether it has a checksum; raises DamagedFile for a wrong one."""
    if FIRST_VERSION <= file.read(HEAD_BYTES) < CHECKED_VERSION:
        return False
    file.seek(0)
    check, left = 0, size - CHECK_BYTES
    while left > 0 and (piece := file.read(min(MIB, left))):
        check = crc64(piece, check)
        left -= len(piece)
    said = file.read(CHECK_BYTES)
    if said != UNCHECKED and check.to_bytes(CHECK_BYTES, "little") != said:
        raise DamagedFile(
            f"{path} is damaged, cut short, or no file of Redis: its checksum is wrong"
        )
    return said != UNCHECKED


def _copy_backup(path: str, target: Target, looked: Looked) -> None:
    """What clients can reach; the state of machines comes with `restore` alone."""
    meta = snapshot.verify_snapshot(path)
    shift_ms = read_agreement(meta.agreement).shift_ms if meta.agreement else 0
    database: int | str = 0
    libraries = []
    for done, item in enumerate(snapshot.read_items(path)):
        if item.code == codes.DATABASE:
            database = item.key
        elif item.code == codes.SCRIPT:
            target.client(0).command("SCRIPT", "LOAD", item.value)
        elif item.code == codes.LIBRARY:
            libraries.append(raw(item.value[0]))
        elif isinstance(database, str):
            if database not in (SESSIONS, ANSWERS):  # which are those of the other cluster
                what = "users come" if database == USERS else "the state of machines comes"
                target.refuse(0, f"({database})", f"{what} with `restore` alone")
        elif item.code not in (codes.WATCH, codes.ABSENT):
            key, deadline = str(item.key), item.deadline_ms or 0
            end_ms = deadline + shift_ms if deadline > 0 else -deadline
            try:
                payload = dump_value(value_of(item.code, item.value), shift_ms)
            except CommandError as error:
                target.refuse(database, key, str(error))
            else:
                target.put(database, key, end_ms, payload, True)
        looked(done, meta.keys)
    if libraries:
        target.put_functions(dump_libraries(libraries))
