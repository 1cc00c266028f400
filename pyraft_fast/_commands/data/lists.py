"""List commands. They work on a RedisList, or on a plain `list` that a handler stored.

Removing the last element removes the key. The first push or pop turns a plain list into a
RedisList, which is fast at both ends. A list that grows long becomes a LongList, which uses less
memory.

Neither happens to a list that the running handler holds, or its variable would go stale:

    jobs = node.data["jobs"]
    node.call("lpop", "jobs")    # must shorten `jobs` itself

So every command here also works on a plain list, at the cost that Python has for the same change.

In a handler or script, the journal hears of each change through the list's own methods. So a list
must keep the type `Any` here, or mypyc would change it directly.
"""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands import effects
from pyraft_fast._commands.data import costs, quick_reads
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import of_first, of_last, of_moved, of_ranks
from pyraft_fast._native._elements import places_of
from pyraft_fast._native._keyspace import PackedList, StoredList
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Key, Store
from pyraft_fast._store.types import LongList, RedisList
from pyraft_fast._store.words import (
    Words,
    arity_error,
    count_of,
    integer,
    option,
    positive,
    raw,
    syntax_error,
    text,
)
from pyraft_fast.errors import CommandError, WrongType
from pyraft_fast.protocol.replies import NIL_ARRAY, NilArray

COMMANDS: Final = Commands("list")

Pop = Callable[[Any, int], list[Any]]  # pop(value, count) returns the removed elements

_pop: Final[Any] = RedisList.pop_tail
# mypyc looks an imported name up at each use.
_REDIS_LIST: Final[type] = RedisList
_LONG_LIST: Final[type] = LongList
_PACKED_LIST: Final[type] = PackedList
_STORED_LIST: Final[type] = StoredList


def _is_plain(value: Any) -> bool:
    kind = type(value)
    return kind is _STORED_LIST or kind is list


def _list(value: Any) -> Any:
    """`value` as a list, or None. Raises WrongType."""
    kind = type(value)
    if value is None or kind is _PACKED_LIST or kind is _REDIS_LIST or kind is _LONG_LIST:
        return value
    if isinstance(value, (RedisList, list)):
        return value
    raise WrongType


def _quick(store: Store, key: Key, value: Any) -> Any:
    """The fetched value of a write. A plain list becomes a RedisList, unless a handler holds it."""
    is_deque = type(value) is _REDIS_LIST or type(value) is _LONG_LIST
    if is_deque or value is None:
        return value
    if _is_plain(value) and not store.tracker.holds(value):
        value = RedisList(value)
        store.data.keep(key, value)
        return value
    return _list(value)


def _length_after_push(store: Store, key: Key, value: Any) -> int:
    """Return a list's length, and pack its middle if it has become long."""
    length = len(value)
    is_long = type(value) is _REDIS_LIST and length >= thresholds.long_list_min
    if is_long and not store.tracker.holds(value) and not store.journal.is_held(value):
        store.data.reshape(key, LongList(value))
    return length


def _editable(store: Store, key: Key) -> Any:
    """The list that is about to lose elements, or a view of it. None if the key is missing."""
    return _quick(store, key, store.edit(key))


def _made(store: Store, words: Words) -> Any:
    """The list that is about to get the words, or a view of it. A missing key is created."""
    key = words[1]
    value = _quick(store, key, store.edit(key, words, _REDIS_LIST))
    if value is None:
        value = RedisList()
        store.data.create(key, value)
    return value


def _first(value: Any) -> Any:
    """Remove and return the first element."""
    return value.pop(0) if _is_plain(value) else value.popleft()


def pop_left(value: Any, count: int) -> list[object]:
    """Remove and return up to `count` elements from the front."""
    if not _is_plain(value):
        return [value.popleft() for _ in range(min(count, len(value)))]
    elements: list[object] = value[:count]
    del value[:count]
    return elements


def pop_right(value: Any, count: int) -> list[object]:
    """Remove and return up to `count` elements from the end, the last one first."""
    return [_last(value) for _ in range(min(count, len(value)))]


def pop_first(
    store: Store, keys: Words, kind: tuple[type, ...], pop: Pop, count: int
) -> list[Any] | None:
    """Pop up to `count` elements from the first nonempty list or sorted set, as `kind` says.

    Returns its key and the elements, or None if all are empty.
    """
    for key in keys:
        value = store.find_for_write(key)
        if value is None:
            continue
        if not isinstance(value, kind):
            raise WrongType
        if _is_plain(value):
            value = _quick(store, key, value)
        if value:
            found = pop(value, count)
            if not value:
                store.delete(key)
            return [key, found]
    return None


def _last(value: Any) -> Any:
    """Remove and return the last element."""
    return _pop(value) if type(value) is _REDIS_LIST else value.pop()


@COMMANDS.write(
    "LPUSH key element ...",
    "1.0.0",
    "Prepends elements to a list.",
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.always("lpush"),
    values=slice(2, None),
)
def do_lpush(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    value = _made(store, words)
    if type(value) is LongList and len(words) == 3:
        return value.push_first(words[2])
    if _is_plain(value):
        value[:0] = reversed(words[2:])
    elif len(words) == 3:
        value.appendleft(words[2])
    else:
        value.extendleft(words[2:])
    return _length_after_push(store, key, value)


@COMMANDS.write(
    "RPUSH key element ...",
    "1.0.0",
    "Appends elements to a list.",
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.always("rpush"),
    values=slice(2, None),
)
def do_rpush(context: Context, words: Words) -> int:
    store = context.store
    key = words[1]
    value = _made(store, words)
    if type(value) is LongList and len(words) == 3:
        return value.push_last(words[2])
    if len(words) == 3:
        value.append(words[2])
    else:
        value.extend(words[2:])
    return _length_after_push(store, key, value)


@COMMANDS.write(
    "LPUSHX key element ...",
    "2.2.0",
    "Prepends to a list if it exists.",
    needs_key=True,
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.if_counted("lpush"),
    values=slice(2, None),
)
def do_lpushx(context: Context, words: Words) -> int:
    return 0 if _editable(context.store, words[1]) is None else do_lpush(context, words)


@COMMANDS.write(
    "RPUSHX key element ...",
    "2.2.0",
    "Appends to a list if it exists.",
    needs_key=True,
    fast=True,
    key_flags="RW insert",
    repeatable=True,
    events=events.if_counted("rpush"),
    values=slice(2, None),
)
def do_rpushx(context: Context, words: Words) -> int:
    return 0 if _editable(context.store, words[1]) is None else do_rpush(context, words)


@COMMANDS.write(
    "LPOP key [count]",
    "1.0.0",
    "Removes elements from the front.",
    words_max=3,
    needs_key=True,
    estimate_reply=of_first,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_returned("lpop"),
)
def do_lpop(context: Context, words: Words) -> object:
    store = context.store
    key = words[1]
    if len(words) > 2:
        return _pop_many(store, words, left=True)
    value = _editable(store, key)
    if not value:  # it is empty if a handler removed the last element itself
        return None
    element = _first(value)
    if not value:
        store.delete(key)
    return element


@COMMANDS.write(
    "RPOP key [count]",
    "1.0.0",
    "Removes elements from the end.",
    words_max=3,
    needs_key=True,
    estimate_reply=of_last,
    grows=False,
    access="RW",
    fast=True,
    key_flags="RW delete",
    repeatable=True,
    events=events.if_returned("rpop"),
)
def do_rpop(context: Context, words: Words) -> object:
    store = context.store
    key = words[1]
    if len(words) > 2:
        return _pop_many(store, words, left=False)
    value = _editable(store, key)
    if not value:
        return None
    element = _last(value)
    if not value:
        store.delete(key)
    return element


def _pop_many(store: Store, words: Words, left: bool) -> list[object] | NilArray:
    if len(words) > 3:
        raise arity_error(str(words[0]).lower())
    count = positive(words[2])
    value = _editable(store, words[1])
    if not value:
        return NIL_ARRAY
    elements = pop_left(value, count) if left else pop_right(value, count)
    if not value:
        store.delete(words[1])
    return elements


def clip(start: int, end: int, size: int) -> tuple[int, int]:
    """Turn Redis' inclusive, possibly negative range into (start, stop); empty if start >= stop."""
    if start < 0:
        start += size
        if start < 0:
            start = 0
    if end < 0:
        end += size
    end += 1
    return start, end if end < size else size


@COMMANDS.read(
    "LRANGE key start stop",
    "1.0.0",
    "Returns a range of a list.",
    quick_if=quick_reads.has_few_ranks,
    estimate_reply=of_ranks,
)
def do_lrange(context: Context, words: Words) -> list[object]:
    start, end = integer(words[2]), integer(words[3])
    value = context.store.peek(words[1])
    if value is None:
        return []
    start, stop = clip(start, end, len(_list(value)))
    if start >= stop:
        return []
    elements: list[object] = value[start:stop] if _is_plain(value) else value.between(start, stop)
    return elements


@COMMANDS.read(
    "LINDEX key index",
    "1.0.0",
    "Returns an element by its index.",
    quick_if=quick_reads.always,
    estimate_reply=of_moved,
    complexity=LINEAR,
)
def do_lindex(context: Context, words: Words) -> object:
    value = _list(context.store.peek(words[1]))
    if value is None:
        return None
    index = integer(words[2])
    size = len(value)
    return value[index] if -size <= index < size else None


@COMMANDS.read("LLEN key", "1.0.0", "Counts the elements of a list.", access="", fast=True)
def do_llen(context: Context, words: Words) -> int:
    value = _list(context.store.peek(words[1]))
    return 0 if value is None else len(value)


@COMMANDS.write(
    "LSET key index element",
    "1.0.0",
    "Sets an element by its index.",
    complexity=LINEAR,
    repeatable=True,
    events=events.always("lset"),
    values=slice(3, 4),
)
def do_lset(context: Context, words: Words) -> bool:
    value = _list(context.store.edit(words[1], words))
    if value is None:
        raise CommandError("no such key")
    index = integer(words[2])
    if not -len(value) <= index < len(value):
        raise CommandError("index out of range")
    value[index] = words[3]
    context.store.touch(words[1])
    return True


def _places(
    store: Store, value: Any, wanted: Any, most: int, scan_max: int, backwards: bool
) -> list[int]:
    """Find an element by the text that a client sees, be it stored as a str, bytes or a number."""
    as_bytes = _bytes_of(wanted) if store.level >= rules.MATCHED_BYTES else None
    if as_bytes is not None and type(wanted) is bytes:
        wanted = text(as_bytes)
    if type(value) is LongList:
        return value.places(wanted, most, scan_max, backwards, as_bytes)
    return places_of(value, wanted, most, scan_max, backwards, as_bytes)


def _bytes_of(element: Any) -> bytes | None:
    if isinstance(element, bytes):
        return element
    try:
        return raw(str(element)) if isinstance(element, (str, RawText)) else None
    except UnicodeEncodeError:
        return None


@COMMANDS.write(
    "LREM key count element",
    "1.0.0",
    "Removes matching elements.",
    needs_key=True,
    grows=False,
    key_flags="RW delete",
    complexity=LINEAR,
    price=costs.search,
    repeatable=True,
    events=events.if_counted("lrem"),
    values=slice(3, 4),
)
def do_lrem(context: Context, words: Words) -> int:
    context.store.data.adapt(words[1], words)  # two texts of the same form compare faster
    store, key, element = context.store, words[1], words[3]
    count = store.behaviour.removal_count(words[2])
    value = _list(store.find_for_write(key))
    if value is None:
        return 0

    size = len(value)
    places = _places(store, value, element, abs(count) or size, size, count < 0)
    if (
        sum(min(place, size - place) for place in places)
        <= thresholds.lrem_moves_per_element_max * size
    ):
        for place in sorted(places, reverse=True):
            del value[place]
        if not value:
            store.delete(key)
    else:
        gone = set(places)
        _replace(store, key, value, [item for at, item in enumerate(value) if at not in gone])
    return len(places)


def _replace(store: Store, key: Key, value: Any, items: list[Any]) -> None:
    """Replace a list's elements in place, and remove the key if none are left."""
    value.clear()
    value.extend(items)
    if not items:
        store.delete(key)


def _trims_nothing(context: Context, words: Words) -> object:
    """Answer an LTRIM that keeps all elements, unless a watch or a subscriber would notice it."""
    store, key = context.store, words[1]
    start, end = integer(words[2]), integer(words[3])
    if key in store.watched or store.changes.events.is_enabled:
        return NotImplemented
    value = store.peek(key)
    if type(value) not in (_PACKED_LIST, _REDIS_LIST, _LONG_LIST):  # a plain list is converted
        return NotImplemented
    size = len(value)
    start, stop = clip(start, end, size)
    return True if start == 0 and stop == size > 0 else NotImplemented


@COMMANDS.write(
    "LTRIM key start stop",
    "1.0.0",
    "Keeps a range of a list.",
    needs_key=True,
    noop=_trims_nothing,
    grows=False,
    key_flags="RW delete",
    repeatable=True,
    events=events.always("ltrim"),
)
def do_ltrim(context: Context, words: Words) -> bool:
    store = context.store
    key = words[1]
    start, end = integer(words[2]), integer(words[3])
    value = _editable(store, key)
    if value is None:
        return True

    store.touch(key)
    size = len(value)
    start, stop = clip(start, end, size)
    if start >= stop:
        if store.tracker.holds(value):  # the handler's variable must show the trim too
            value.clear()
        store.delete(key)
        return True

    # The changes to a handler's list are digested, and so must not depend on its form.
    if _is_plain(value) or store.journal.is_held(value):
        del value[stop:], value[:start]
    elif type(value) is LongList or type(value) is PackedList:
        value.keep(start, stop)
    elif stop - start > size // 2:
        for _ in range(start):
            value.popleft()
        for _ in range(size - stop):
            _last(value)
    else:
        _replace(store, key, value, value.between(start, stop))
    return True


@COMMANDS.write(
    "LINSERT key <BEFORE|AFTER> pivot element",
    "2.2.0",
    "Inserts beside an element.",
    needs_key=True,
    key_flags="RW insert",
    complexity=LINEAR,
    price=costs.search,
    repeatable=True,
    events=events.if_counted("linsert"),
    values=slice(3, 5),
)
def do_linsert(context: Context, words: Words) -> int:
    where = option(words[2])
    if where not in ("BEFORE", "AFTER"):
        raise syntax_error()
    context.store.data.adapt(words[1], words)
    value = _list(context.store.find_for_write(words[1]))
    if value is None:
        return 0
    for place in _places(context.store, value, words[3], 1, len(value), False):
        value.insert(place + (where == "AFTER"), words[4])
        return len(value)
    return -1


@COMMANDS.write(
    "LMOVE source destination <LEFT|RIGHT> <LEFT|RIGHT>",
    "6.2.0",
    "Moves an element.",
    needs_key=True,
    estimate_reply=of_moved,
    access="RW W",
    key_flags="RW delete, RW insert",
    effects=effects.moved_element,
    events=events.moved_element,
)
def do_lmove(context: Context, words: Words) -> object:
    return _move(context.store, words[1], words[2], _is_left(words[3]), _is_left(words[4]))


def _is_left(word: object) -> bool:
    end = option(word)
    if end not in ("LEFT", "RIGHT"):
        raise syntax_error()
    return end == "LEFT"


@COMMANDS.write(
    "RPOPLPUSH source destination",
    "1.2.0",
    "Moves the last element to the front of another list.",
    needs_key=True,
    estimate_reply=of_moved,
    access="RW W",
    key_flags="RW delete, RW insert",
    effects=effects.moved_element,
    events=events.moved_element,
)
def do_rpoplpush(context: Context, words: Words) -> object:
    return _move(context.store, words[1], words[2], from_left=False, to_left=True)


def _move(store: Store, source: Key, target: Key, from_left: bool, to_left: bool) -> object:
    takes_raw = store.data.takes_raw(target)
    giver = _quick(store, source, store.find_for_write(source))  # no views: the keys may be equal
    if not giver:
        return None
    taker = _quick(store, target, store.find_for_write(target))

    store.touch(source)  # rotating a list may leave it equal
    if taker is None:
        taker = RedisList()
        store.data.create(target, taker)
    if store.journal.has_handler:
        giver = store.journal.note_move(store.data, source)
        taker = store.journal.note_move(store.data, target)

    element = _first(giver) if from_left else _last(giver)
    if not takes_raw and type(element) is RawText:
        element = str(element)
    if not to_left:
        taker.append(element)
    elif _is_plain(taker):
        taker.insert(0, element)
    else:
        taker.appendleft(element)

    if type(element) is not str:
        store.tracker.stored.follow_element(source, target)
    if not giver:
        store.delete(source)
    return element


@COMMANDS.read(
    "LPOS key element [RANK rank] [COUNT count] [MAXLEN len]",
    "6.0.6",
    "Finds an element.",
    complexity=LINEAR,
    price=costs.position,
    values=slice(2, 3),
)
def do_lpos(context: Context, words: Words) -> int | list[int] | None:
    rank, count, most = _lpos_options(words)
    context.store.data.adapt(words[1], words)
    value = _list(context.store.find(words[1]))
    if value is None:
        return None if count is None else []
    size, skipped = len(value), abs(rank) - 1
    sought = skipped + (count or size) if count is not None else skipped + 1
    sought = context.store.behaviour.matches_max(context.store, sought, size)
    places = _places(context.store, value, words[2], sought, most or size, rank < 0)[skipped:]
    if count is None:
        return places[0] if places else None
    return places


def _lpos_options(words: Words) -> tuple[int, int | None, int]:
    rank, count, most = 1, None, 0
    for at in range(3, len(words), 2):
        name = option(words[at])
        if at + 1 >= len(words) or name not in ("RANK", "COUNT", "MAXLEN"):
            raise syntax_error()
        if name == "RANK":
            rank = count_of(words[at + 1])
            if rank == 0:
                raise CommandError(
                    "RANK can't be zero: use 1 to start from the first match, 2 from the second "
                    "... or use negative to start from the end of the list"
                )
        elif name == "COUNT":
            count = positive(words[at + 1], "COUNT can't be negative")
        else:
            most = positive(words[at + 1], "MAXLEN can't be negative")
    return rank, count, most
