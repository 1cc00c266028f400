"""Moves a large or busy key as a series of edits: its value in pieces, and then each write to it.

A slot's keys are copied while clients use them. Most are simply copied again when they change. A
large or busy key would never be done that way, so it is *followed*: its value is sent once, and
then every write to it. At any time, the target's copy plus the queued edits is the current value.

                  follow                         touch
    ordinary key ────────► followed, as copy 1 ─────────► ordinary key ───► followed, as copy 2 ...

`touch` gives a copy up, as when the key is deleted or a write cannot be packed as an edit. Say that
a list has 40 pieces, and is replaced when 10 have been sent. The other 30 are still queued, and
must not be added to the new list. So each queued item names its `_Copy`, and is dropped if that is
not the key's any more.

An edit is a packed list that starts with its verb:

    add key database code value        a piece of the value, or all of it
    run key database now wall words    a command from `_commands.effects`, with the source's clocks
    expire key database deadline
    part bytes, ..., join              an edit that is too large for one log entry

Only the node that drives the move records edits, so a failure to do that must never change the
write's outcome.

A followed key gets its deadline only once the slots are frozen. Otherwise its copy could
expire while the write that extends its lifetime is still on the way.

The fields of a hash travel with their deadlines, and may well expire too early in the copy. So a
write to such a hash is not repeated. The fields that it names are sent as they are afterwards.
"""

import contextlib
import sys
from collections import deque
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import partial
from itertools import islice
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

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


class CopyPhase(Enum):
    """How far the move has come. It passes through these in order."""

    COPYING = auto()  # all keys, and then once those that have changed meanwhile
    CATCHING_UP = auto()  # the keys that are copied now have changed repeatedly, so they are busy
    FROZEN = auto()  # no more writes will come, so deadlines may be sent


class _Copy:
    """Stands for one attempt to build a followed key at the target. Only its identity matters."""


class _Edit(NamedTuple):
    """A queued edit that is packed already."""

    key: Hashable
    copy: object
    packed: bytes


class _Value(NamedTuple):
    """A queued value, whose `add` edits are packed only when they are taken."""

    key: Hashable
    copy: object
    pieces: Iterator[bytes]


class EditQueue:
    """The edits that have yet to be sent, in order. `followed` has the `_Copy` of each key."""

    def __init__(self, followed: Mapping[Any, object]) -> None:
        self._followed = followed
        self._items: deque[_Edit | _Value] = deque()
        self._parts: deque[bytes] = deque()  # the rest of a divided edit, which goes before those
        self._value_count = 0  # among the items
        self.edit_bytes = 0  # of the other items
        self.added_count = self.taken_count = 0  # of the items that have entered and left

    @property
    def is_empty(self) -> bool:
        return not (self._items or self._parts)

    @property
    def is_copying(self) -> bool:
        """Whether a value is partly sent. Further keys wait, so that few copies are in memory."""
        return bool(self._value_count or self._parts)

    def add_edit(self, key: Hashable, edit: list[Any]) -> None:
        """Queue an edit of a followed key. Raises CommandError if it cannot be packed."""
        packed = packb(edit)
        self._items.append(_Edit(key, self._followed[key], packed))
        self.added_count += 1
        self.edit_bytes += len(packed)

    def add_value(self, key: Hashable, pieces: Iterator[bytes]) -> None:
        self._items.append(_Value(key, self._followed[key], pieces))
        self.added_count += 1
        self._value_count += 1

    def take(self, count_max: int, bytes_max: int) -> list[bytes]:
        """Remove one log entry's worth of edits. Raises CommandError."""
        edits: list[bytes] = []
        size = 0
        while not self.is_empty and len(edits) < count_max and size < bytes_max:
            edit: bytes | None
            if self._parts:
                edit, weight = self._parts.popleft(), 1
            elif isinstance(item := self._items[0], _Edit):
                edit, weight = self._take_edit(item), 1
            else:
                edit, weight = self._take_piece(item), PIECE_WEIGHT
            if edit is not None:
                edits.append(edit)
                size += weight * len(edit)
        return edits

    def _take_edit(self, item: _Edit) -> bytes | None:
        self._remove_first()
        self.edit_bytes -= len(item.packed)
        return self._whole_or_divided(item.packed) if self._is_wanted(item) else None

    def _take_piece(self, item: _Value) -> bytes | None:
        """Pack the next piece of a value, which stays first in the queue until none is left."""
        try:
            piece = next(item.pieces, None) if self._is_wanted(item) else None
        except CommandError as error:
            raise unmovable(item.key, error) from None
        if piece is not None:
            return self._whole_or_divided(piece)
        self._remove_first()
        self._value_count -= 1
        return None

    def _is_wanted(self, item: _Edit | _Value) -> bool:
        return self._followed.get(item.key) is item.copy

    def _remove_first(self) -> None:
        self._items.popleft()
        self.taken_count += 1

    def _whole_or_divided(self, edit: bytes) -> bytes | None:
        """Return `edit` if it fits into a log entry. Otherwise queue its parts, and a `join`."""
        if len(edit) <= 2 * PIECE_BYTES:
            return edit
        starts = range(0, len(edit), PIECE_BYTES)
        self._parts += (packb(["part", edit[at : at + PIECE_BYTES]]) for at in starts)
        self._parts.append(packb(["join"]))
        return None


class EditRecorder(DirtyKeys):
    """Turns the writes to followed keys into edits.

    Of all other keys it records only the names, as its base class does. `touch` is from there: it
    has a key copied anew, and removes it from `followed`.
    """

    def __init__(self) -> None:
        super().__init__()
        self.phase = CopyPhase.COPYING
        self.queue = EditQueue(self.followed)

    def follow(self, key: Hashable, stores: list[Store]) -> None:
        """Queue a key's values in these stores, and from here on every write to it."""
        self.followed[key] = _Copy()
        for store in stores:
            if dict.__contains__(store.data, key):  # to a task, `in` hides expired keys
                head = ["add", plain_key(key), store.number]
                self.queue.add_value(key, _pieces(head, dict.__getitem__(store.data, key)))
                if self.phase is CopyPhase.FROZEN:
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
                self.queue.add_edit(key, edit)

    def _add_fields(self, store: Store, key: Hashable, words: Words) -> None:
        """Queue the present state of the fields that these words may name."""
        value, names = store.data.live(key), [word for word in words if type(word) in FIXED]
        self.expired(key, store.number, [name for name in names if name not in value])
        found = {name: value[name] for name in names if name in value}
        if found and key in self.followed:
            if type(value) is ExpiringHash:
                found = _hash_of([(f, text, value.deadline(f)) for f, text in found.items()])
            self.queue.add_edit(key, ["add", plain_key(key), store.number, *freeze(found)])

    def expired(self, key: Hashable, database: int | str, fields: Sequence[object] | None) -> None:
        is_plain = fields is not None and FIXED.issuperset(map(type, fields))
        if not (is_plain and key in self.followed):
            self.touch(key)
        elif fields:  # at time 0 no other field is due
            edit = ["run", plain_key(key), database, 0, 0, ["hdel", key, *fields]]
            try:
                self.queue.add_edit(key, edit)
            except CommandError:
                self.touch(key)

    def round_ended(self) -> None:
        """Call whenever all keys that had changed before have been copied again."""
        self.phase = CopyPhase.CATCHING_UP

    def freeze(self, stores: list[Store]) -> None:
        """No more writes will come, so queue the deadlines of followed keys."""
        self.phase = CopyPhase.FROZEN
        for store in stores:
            for key in self.followed if store.deadlines else ():
                self._add_deadline(key, store)

    def _add_deadline(self, key: Hashable, store: Store) -> None:
        if (deadline := store.deadlines.get(key)) is not None:
            self.queue.add_edit(key, ["expire", plain_key(key), store.number, deadline])


def _goes_by_fields(spec: CommandSpec, kind: type | None) -> bool:
    """Whether a write to a value of this kind is sent as the fields that it leaves behind."""
    return spec.docs.group == "hash" and (
        kind is ExpiringHash or (kind is dict and not spec.grouping.repeatable)
    )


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
