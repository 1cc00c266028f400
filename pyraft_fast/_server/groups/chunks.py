"""Keys and RAFT.ONCE sessions on their way to another group.

A key travels with its values in all databases, in the form that snapshots use. It replaces whatever
the target has under that name, so a key without values is a deletion. The values of large and busy
keys follow such a deletion as `edits`.
"""

from collections import defaultdict
from collections.abc import Hashable, Sequence
from functools import partial
from itertools import zip_longest
from typing import Any, Final

from msgspec import Struct, field

from pyraft_fast._base.limits import KIB, MOVED_KEY_BYTES_MAX
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.once import ANSWERS, HASHES, SESSIONS
from pyraft_fast._native._entry import packb, packb_within, unpackb
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._server.groups.edits import (
    COLLECTIONS,
    CopyPhase,
    EditRecorder,
    key_of,
    plain_key,
    put_edits,
    unmovable,
)
from pyraft_fast._server.groups.router import DirtyKeys
from pyraft_fast._server.groups.state import ENTRY
from pyraft_fast._store.codes import freeze, shift_clock, shifted, with_raw_texts
from pyraft_fast._store.rules import GROUPED_HANDLERS, HASHED_REPEATS
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import SortedSet, Stream
from pyraft_fast.errors import CommandError

CHUNK_ITEMS = 1000  # which take a few milliseconds to pack or to apply
CHUNK_BYTES: Final = 256 * KIB
SMALL_BYTES = 1 * KIB  # a key up to this size is simply copied again when it changes
BUSY_KEYS_MAX: Final = 2000  # that are followed though not large; each may need a deadline later


class Chunk(Struct):
    """One log entry's worth of packed items."""

    keys: list[bytes] = field(default_factory=list)
    sessions: list[bytes] = field(default_factory=list)
    edits: list[bytes] = field(default_factory=list)  # applied after the keys
    command_hashes: list[int] = field(default_factory=list)  # of `sessions`, unless 0.7 sent them


def take_chunk(store: Store, waiting: DirtyKeys, touched: DirtyKeys) -> Chunk:
    """Remove some names from `waiting` and pack their current values. Raises CommandError.

    `touched` records the writes. If it is an `EditRecorder`, the chunk also gets some of its edits.
    """
    chunk, size = Chunk(), 0
    stores = [database for database in store.databases.selectable() if database.data.stored_count()]
    editor = touched if isinstance(touched, EditRecorder) else None
    for names, items, pack in (
        (waiting.keys, chunk.keys, partial(_take_key, stores, touched)),
        (waiting.sessions, chunk.sessions, partial(_take_session, store, chunk)),
    ):
        while names and len(items) < CHUNK_ITEMS and size < CHUNK_BYTES:
            if editor is not None and editor.queue.is_copying:
                break
            item = pack(names.popitem()[0])
            items.append(item)
            size += len(item)
    if editor is not None:
        chunk.edits = editor.queue.take(CHUNK_ITEMS, CHUNK_BYTES)
    return chunk


def _take_key(stores: list[Store], touched: DirtyKeys, key: Hashable) -> bytes:
    # The value that we pack now contains all writes so far, so its queued edits must not be sent.
    touched.keys.pop(key, None)
    touched.followed.pop(key, None)
    try:
        if isinstance(touched, EditRecorder):
            return _pack_or_follow(stores, touched, key)
        packed = packb_within(_item_of(stores, key), MOVED_KEY_BYTES_MAX)
    except CommandError as error:
        raise unmovable(key, error) from None
    if packed is None:
        raise CommandError(
            f"key {key!r:.100} has more than {MOVED_KEY_BYTES_MAX:,} bytes; larger values move "
            "once both groups have the same level"
        )
    return packed


def _pack_or_follow(stores: list[Store], editor: EditRecorder, key: Hashable) -> bytes:
    """Pack a key if it fits into a chunk. Otherwise pack its deletion, and queue its pieces."""
    packed = None
    if not any(_looks_long(dict.get(store.data, key)) for store in stores):
        packed = packb_within(_item_of(stores, key), CHUNK_BYTES)
    if packed is None:
        editor.follow(key, stores)
        return packb([plain_key(key)])

    is_busy = editor.phase is CopyPhase.CATCHING_UP and len(packed) > SMALL_BYTES
    if not is_busy or len(editor.followed) >= BUSY_KEYS_MAX:
        return packed
    editor.follow(key, [])
    return packb(_item_of(stores, key, has_deadlines=False))


def _looks_long(value: Any) -> bool:
    """Guess from its first item that a collection is not worth trying to pack at once."""
    if type(value) not in COLLECTIONS or not len(value):
        return False
    first: Sequence[object]
    if type(value) is Stream:
        first = value.entries.first()[1:]
    elif isinstance(value, dict):
        first = next(iter(value.items()))
    else:
        first = [next(iter(value.scores if type(value) is SortedSet else value))]
    item_bytes = sum(len(part) for part in first if isinstance(part, (str, RawText, bytes)))
    return len(value) > thresholds.moved_elements_max or len(value) * item_bytes > CHUNK_BYTES


def _item_of(stores: list[Store], key: Hashable, has_deadlines: bool = True) -> list[object]:
    item = [plain_key(key)]
    for store in stores:
        if dict.__contains__(store.data, key):  # to a task, `in` hides expired keys
            code, value = freeze(dict.__getitem__(store.data, key))  # a packed value stays packed
            deadline = store.deadlines.get(key) if has_deadlines else None
            item.append([store.number, code, value, deadline])
    return item


def _take_session(store: Store, chunk: Chunk, name: str) -> bytes:
    chunk.command_hashes.append(store.databases.enter(HASHES).data.get(name, 0))
    sessions, answers = store.databases.enter(SESSIONS), store.databases.enter(ANSWERS)
    number, deadline = sessions.data.get(name, 0), sessions.deadlines.get(name, 0)
    return packb([name, number, deadline, answers.data.get(name)])


def put_chunk(store: Store, chunk: Chunk, ahead_ms: int) -> None:
    """Apply a chunk from a group whose clock is `ahead_ms` behind ours. Raises RaftException."""
    names, by_database = [], defaultdict(list)
    for plain, *values in map(unpackb, chunk.keys):
        names.append(key_of(plain))
        for number, *value in values:
            by_database[number].append((names[-1], *value))

    databases = store.databases
    if max(by_database, default=0) >= databases.count:
        raise CommandError(f"the target has only {databases.count} databases")

    _delete(store, names)
    for number, items in by_database.items():
        databases.change(number, ENTRY, partial(_put_keys, items, ahead_ms))
    databases.change(SESSIONS, ENTRY, partial(_put_sessions, chunk, ahead_ms))
    put_edits(store, chunk.edits, ahead_ms)


def _put_keys(items: list[Any], ahead_ms: int, store: Store) -> None:
    for key, code, value, deadline in items:
        shift_clock(code, value, ahead_ms)
        store.load_item(key, code, with_raw_texts(code, value), shifted(deadline, ahead_ms))


def _put_sessions(chunk: Chunk, ahead_ms: int, sessions: Store) -> None:
    """A session has one write under way, so only its highest number in any group matters."""
    answers = sessions.databases.enter(ANSWERS).data
    hashes = sessions.databases.enter(HASHES).data
    for packed, command_hash in zip_longest(chunk.sessions, chunk.command_hashes):
        name, number, deadline, answer = unpackb(packed)
        if number > sessions.data.get(name, 0):
            sessions.data[name] = number
            sessions.set_deadline(name, max(deadline + ahead_ms, sessions.deadlines.get(name, 0)))
            answers.pop(name, None)
            if answer is not None:
                answers[name] = answer
            hashes.pop(name, None)
            if command_hash and sessions.level >= HASHED_REPEATS:
                hashes[name] = command_hash


def take_names(names: list[Any]) -> list[bytes]:
    """Remove one entry's worth of keys from a list, and pack them for `delete_names`."""
    packed: list[bytes] = []
    size = 0
    while names and len(packed) < CHUNK_ITEMS and size < CHUNK_BYTES:
        packed.append(packb(plain_key(names.pop())))
        size += len(packed[-1])
    return packed


def delete_names(store: Store, packed: list[bytes]) -> None:
    """Delete keys from all databases."""
    _delete(store, [key_of(unpackb(name)) for name in packed])


def _delete(main: Store, names: Sequence[Hashable]) -> None:
    def delete(found: list[Any], store: Store) -> None:
        for key in found:
            store.delete(key)

    for store in main.databases.selectable():
        found = [key for key in names if key in store.data]
        if store.deadlines and main.level >= GROUPED_HANDLERS:
            # A handler can leave a deadline without a key, which an arriving key must not inherit.
            found += [key for key in names if key in store.deadlines and key not in store.data]
        if found:
            main.databases.change(store.number, ENTRY, partial(delete, found))
