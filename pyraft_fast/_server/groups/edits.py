"""Moves a large or busy key as a series of edits: its value in pieces, and then each write to it.

An edit is a packed list that starts with its verb:

    add key database code value        a piece of the value, or all of it
    run key database now wall words    a command from `_commands.effects`, with the source's clocks
    expire key database deadline
    part bytes, ..., join              an edit that is too large for one log entry

A write that cannot be packed as an edit has its keys copied again. Only the node that drives the
move records edits, so a failure to do that must never change the write's outcome.

A key that moves in this way gets its deadline only once the slots are frozen. Otherwise its copy
could expire while the write that extends its lifetime is still on the way.

The fields of a hash travel with their deadlines, and may well expire too early in the copy. So a
write to such a hash is not repeated. The fields that it names are sent as they are afterwards.
"""

import contextlib
import sys
from collections import deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial
from itertools import islice
from types import SimpleNamespace
from typing import Any, Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.effects import effects_of
from pyraft_fast._commands.spec import SPECS, CommandSpec
from pyraft_fast._native._entry import packb, packb_within, unpackb
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._server.groups.keys import keys_of
from pyraft_fast._server.groups.router import DirtyKeys
from pyraft_fast._server.groups.state import ENTRY, KEY, STORE
from pyraft_fast._store.codes import (
    STREAM,
    freeze,
    shift_clock,
    shifted,
    thaw,
    with_raw_texts,
)
from pyraft_fast._store.copies import FIXED
from pyraft_fast._store.store import Store
from pyraft_fast._store.stream_codes import freeze_head
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    Stream,
)
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, RaftException

COLLECTIONS: Final = frozenset(
    {dict, ExpiringHash, LongList, RedisList, RedisSet, SortedSet, Stream}
)
PIECE_BYTES = 256 * KIB
PIECE_WEIGHT: Final = 8  # a byte of a piece takes longer to apply than others


def plain_key(key: Hashable) -> object:
    """Programs may use tuples as keys, which msgpack would turn into lists."""
    return key if type(key) is str else list(freeze(key))


def key_of(plain: Any) -> object:
    """The inverse of `plain_key`."""
    return plain if type(plain) is str else thaw(*plain)


# The source


def unmovable(key: Hashable, error: Exception) -> CommandError:
    """The error for a value that a handler has left in a form which no snapshot can hold either."""
    return CommandError(f"key {key!r:.100} cannot be copied, so repair or delete it: {error}")


class EditRecorder(DirtyKeys):
    """Records the writes to followed keys as edits, and only the names of all other keys.

    For a followed key, the target's copy plus the queued edits is the current value.
    """

    def __init__(self) -> None:
        super().__init__()
        self.meets_busy_keys = False  # the keys that are copied now have changed more than once
        self.queued_bytes = 0
        self.queued = self.taken = 0  # counts of the items that have entered and left the queue
        self._is_frozen = False
        self._copies = 0  # items in the queue that yield the pieces of a value
        # An item counts only while its key is followed under the same mark.
        self._queue: deque[tuple[Any, object, bytes | Iterator[bytes]]] = deque()
        self._parts: deque[bytes] = deque()  # of the edit that is being sent

    @property
    def has_edits(self) -> bool:
        """Whether anything is queued."""
        return bool(self._queue or self._parts)

    @property
    def is_copying(self) -> bool:
        """Whether a value is partly sent. Further keys wait, so that few copies are in memory."""
        return bool(self._copies or self._parts)

    def follow(self, key: Hashable, stores: list[Store]) -> None:
        """Queue a key's values in these stores, and from here on every write to it."""
        self.followed[key] = object()
        for store in stores:
            if dict.__contains__(store.data, key):  # to a task, `in` hides expired keys
                head = ["add", plain_key(key), store.number]
                self._append(key, _pieces(head, dict.__getitem__(store.data, key)))
                self._copies += 1
                if self._is_frozen:
                    self._add_deadline(key, store)

    def record(self, store: Store, name: str, words: Words, keys: list[Any], result: Any) -> None:
        if self.followed.keys().isdisjoint(keys):
            super().record(store, name, words, keys, result)
            return
        try:
            self._add_write(store, name, words, keys, result)
        except Exception:  # LMOVE, for example, may have moved a number of more than 64 bits
            super().record(store, name, words, keys, result)

    def _add_write(
        self, store: Store, name: str, words: Words, keys: list[Any], result: Any
    ) -> None:
        for key in keys:
            kind = store.data.kind(key)
            is_gone = key not in store.data or not store.check_ttl(key)
            if key not in self.followed or is_gone:
                self.touch(key)
            elif _goes_by_fields(SPECS[name], kind):
                self._add_fields(store, key, words[2:])
                return

        for key, command in effects_of(SPECS[name], words, keys_of(name, words), result):
            command = decode_raw(command)
            if key not in keys:
                continue
            if command is None or not FIXED.issuperset(map(type, command)):
                self.touch(key)
            elif store.data.kind(key) is ExpiringHash:
                self.touch(key)  # it has failed here, but its copy may have expired
            elif key in self.followed:
                edit = ["run", plain_key(key), store.number, store.now_ms, store.wall_ms, command]
                self._append(key, packb(edit))

    def _add_fields(self, store: Store, key: Hashable, words: Words) -> None:
        """Queue the present state of the fields that these words may name."""
        value, names = store.data.live(key), [word for word in words if type(word) in FIXED]
        self.expired(key, store.number, [name for name in names if name not in value])
        found = {name: value[name] for name in names if name in value}
        if found and key in self.followed:
            if type(value) is ExpiringHash:
                found = _hash_of([(f, text, value.deadline(f)) for f, text in found.items()])
            self._append(key, packb(["add", plain_key(key), store.number, *freeze(found)]))

    def expired(self, key: Hashable, database: int | str, fields: Sequence[object] | None) -> None:
        is_plain = fields is not None and FIXED.issuperset(map(type, fields))
        if not (is_plain and key in self.followed):
            self.touch(key)
        elif fields:  # at time 0 no other field is due
            edit = ["run", plain_key(key), database, 0, 0, ["hdel", key, *fields]]
            try:
                self._append(key, packb(edit))
            except CommandError:
                self.touch(key)

    def round_ended(self) -> None:
        self.meets_busy_keys = True

    def freeze(self, stores: list[Store]) -> None:
        """No more writes will come, so queue the deadlines of followed keys."""
        self._is_frozen, self.meets_busy_keys = True, False
        for store in stores:
            for key in self.followed if store.deadlines else ():
                self._add_deadline(key, store)

    def _add_deadline(self, key: Hashable, store: Store) -> None:
        if (deadline := store.deadlines.get(key)) is not None:
            self._append(key, packb(["expire", plain_key(key), store.number, deadline]))

    def _append(self, key: Hashable, item: bytes | Iterator[bytes]) -> None:
        self._queue.append((key, self.followed[key], item))
        self.queued += 1
        self.queued_bytes += len(item) if isinstance(item, bytes) else 0

    def take(self, count_max: int, bytes_max: int) -> list[bytes]:
        """Remove one log entry's worth of edits from the queue. Raises CommandError."""
        edits: list[bytes] = []
        size = 0
        while self.has_edits and len(edits) < count_max and size < bytes_max:
            weight = 1 if self._parts or isinstance(self._queue[0][2], bytes) else PIECE_WEIGHT
            if (edit := self._next()) is not None:
                edits.append(edit)
                size += weight * len(edit)
        return edits

    def _next(self) -> bytes | None:
        if self._parts:
            part = self._parts.popleft()
            return packb(["part", part] if part else ["join"])

        key, mark, item = self._queue[0]
        edit = None
        if self.followed.get(key) is mark:
            try:
                edit = item if isinstance(item, bytes) else next(item, None)
            except CommandError as error:
                raise unmovable(key, error) from None

        # The pieces of a value stay at the head of the queue until the last has been taken.
        if edit is None or edit is item:
            self._queue.popleft()
            self.taken += 1
            if isinstance(item, bytes):
                self.queued_bytes -= len(item)
            else:
                self._copies -= 1

        if edit is None or len(edit) <= 2 * PIECE_BYTES:
            return edit
        self._parts += (edit[at : at + PIECE_BYTES] for at in range(0, len(edit), PIECE_BYTES))
        self._parts.append(b"")  # becomes the `join`
        return None


def _goes_by_fields(spec: CommandSpec, kind: type | None) -> bool:
    return spec.group == "hash" and (kind is ExpiringHash or (kind is dict and not spec.repeatable))


def _pieces(head: list[Any], value: Any) -> Iterator[bytes]:
    """Take a shallow copy now, which is quick, and return an iterator that packs it bit by bit."""
    kind = type(value)
    if kind not in COLLECTIONS:
        return iter([_pack_whole([*head, *freeze(value)])])

    if kind is Stream:
        first = _pack_whole([*head, STREAM, freeze_head(value)])
        return _packed(head, iter(value.entries.copy().blocks), _stream_of, first)
    if kind is SortedSet:
        ranks = value.entries.copy()
        starts = range(0, len(ranks), thresholds.move_piece_elements)
        pairs = (
            pair
            for at in starts
            for pair in ranks.pairs(at, min(at + thresholds.move_piece_elements, len(ranks)), False)
        )
        return _packed(head, pairs, SortedSet)
    if kind is dict:
        return _packed(head, iter(value.copy().items()), dict)
    if kind is ExpiringHash:
        deadlines = value.field_deadlines.copy()
        items = value.copy().items()
        fields = ((f, text, deadlines.peek(f)) for f, text in items)
        return _packed(head, fields, _hash_of)
    if kind is RedisSet:
        return _packed(head, iter(value.items.copy()), RedisSet)
    return _packed(head, iter(value.copy()), RedisList)


def _hash_of(fields: list[Any]) -> ExpiringHash:
    return ExpiringHash.of_flat([part for field in fields for part in field])


def _stream_of(blocks: list[Any]) -> Stream:
    piece = Stream()
    for block in blocks:
        piece.entries.append_block(block)
    return piece


def _packed(
    head: Sequence[object],
    items: Iterator[object],
    make: Callable[[Any], Any],
    first: bytes | None = None,
) -> Iterator[bytes]:
    """Pack a collection's items in pieces of about PIECE_BYTES.

    The sizes of the items are not known, so each piece is sized after the one before. That can be
    far off: 2,000 names may be followed by 2,000 pictures. A piece that overflows is packed again,
    beginning with a single item.
    """
    yield first or packb([*head, *freeze(make([]))])
    count = 1
    waiting: list[object] = []
    while True:
        waiting += islice(items, max(0, count - len(waiting)))
        if not waiting:
            return
        piece = [*head, *freeze(make(waiting[:count]))]
        edit = _pack_whole(piece) if count == 1 else packb_within(piece, 2 * PIECE_BYTES)
        if edit is None:
            count = 1
            continue

        del waiting[:count]
        count = max(
            1, min(8 * count, thresholds.move_piece_elements, count * PIECE_BYTES // len(edit))
        )
        yield edit


def _pack_whole(edit: list[Any]) -> bytes:
    """Pack an edit that cannot be divided. It may exceed a log entry, since it travels in parts."""
    packed = packb_within(edit, sys.maxsize)
    if packed is None:
        raise CommandError("one of its elements has more than 2 GiB")
    return packed


# The target


def put_edits(main: Store, edits: list[bytes], ahead_ms: int) -> None:
    """Apply edits from a group whose clock is `ahead_ms` behind ours. Raises CommandError."""
    databases = main.databases
    for edit in edits:
        verb, *rest = unpackb(edit)
        if verb == "part":
            databases.change(STORE, ENTRY, partial(_keep_part, rest[0]))
        elif verb == "join":
            put_edits(main, [b"".join(take_parts(main))], ahead_ms)
        else:
            plain, number, *arguments = rest
            if number >= databases.count:
                raise CommandError(f"the target has only {databases.count} databases")
            change = partial(_VERBS[verb], key_of(plain), ahead_ms, *arguments)
            databases.change(number, ENTRY, change)


def _keep_part(part: bytes, store: Store) -> None:
    store.put(f"part {len(store.data)}", part)


def take_parts(main: Store) -> list[bytes]:
    """Remove and return the parts that have arrived. They are stored beside the group's state."""

    def take(store: Store) -> list[bytes]:
        parts = [store.data.get_unpacked(name) for name in names]
        for name in names:
            store.delete(name)
        return parts

    stored = main.databases.enter(STORE).data
    names = [f"part {at + 1}" for at in range(len(stored) - (KEY in stored))]
    return main.databases.change(STORE, ENTRY, take) if names else []


def _add(key: Hashable, ahead_ms: int, code: int, plain: object, store: Store) -> None:
    shift_clock(code, plain, ahead_ms)
    if store.data.takes_raw(key):
        plain = with_raw_texts(code, plain)
    if key not in store.data:
        store.load_item(key, code, plain, None)
        return

    value, piece = store.get_for_update(key), thaw(code, plain)
    if type(piece) is ExpiringHash:  # `value` is None if all that has arrived has expired
        value = value if type(value) is ExpiringHash else ExpiringHash(value or ())
        value.persist(piece)
        value.add_flat(piece.flat())
        store.load_thawed(key, value, None)
    elif type(value) is Stream:
        for block in piece.entries.blocks:
            value.entries.append_block(block)
    elif type(value) is SortedSet:
        for member, score in piece.items():
            value.add(member, score)
    elif isinstance(value, RedisList):
        value.extend(piece)
        if type(value) is RedisList and len(value) >= thresholds.long_list_min:
            store.data.keep(key, LongList(value))
    else:
        value.update(piece)


def _run(
    key: Hashable, ahead_ms: int, now_ms: int, wall_ms: int, words: Words, store: Store
) -> None:
    # The write runs at the time that it had at the source, however long its edit was queued.
    clocks = store.now_ms, store.shift_ms
    store.now_ms, store.shift_ms = now_ms + ahead_ms, wall_ms - now_ms - ahead_ms
    try:
        with contextlib.suppress(RaftException):  # it has failed in the same way at the source
            SPECS[words[0]].function(SimpleNamespace(store=store), words)
    finally:
        store.now_ms, store.shift_ms = clocks


def _expire(key: Hashable, ahead_ms: int, deadline: int, store: Store) -> None:
    store.set_deadline(key, shifted(deadline, ahead_ms) or 0)


_VERBS: Final[dict[str, Callable[..., None]]] = {"add": _add, "expire": _expire, "run": _run}
