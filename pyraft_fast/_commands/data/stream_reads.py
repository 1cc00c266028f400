"""XREAD and XREADGROUP: return the entries after an id, or wait for new ones."""

import sys
from collections.abc import Hashable
from typing import Any, Final

from pyraft_fast._commands import effects
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data.stream_groups import consumer_of, group_of, no_group, note_attempt
from pyraft_fast._commands.data.stream_ids import read_id
from pyraft_fast._commands.data.streams import shown, stream
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.reply_size import element
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._native._streams import shown_id
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import ByKey, Stream
from pyraft_fast._store.types.streams import ID_MAX, ConsumerGroup, Entry
from pyraft_fast._store.words import Words, integer, option, syntax_error
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import NIL_ARRAY, NilArray

COMMANDS: Final = Commands("stream")

_NEW: Final = ID_MAX  # `>`: entries that the group has not read yet
_SAMPLES: Final = 4  # entries sampled to estimate the size of a reply
_WOKEN_MAX: Final = 1000  # waiting clients that one change to a stream can wake
_SEEN_MS: Final = 10_000  # a consumer that finds nothing is recorded as seen only this often


class StreamRead:
    """The parsed arguments. `group` is the group's name, or None for XREAD."""

    __slots__ = ("consumer", "group", "ids", "is_pending", "keys", "most", "seconds")

    def __init__(self) -> None:
        self.keys: Words = ()
        self.ids: Words = ()
        self.most = sys.maxsize  # entries per stream
        self.seconds: float | None = None  # the timeout; 0 waits forever, None does not wait
        self.group: Any = None
        self.consumer: Any = None
        self.is_pending = True  # entries stay pending until acknowledged; NOACK clears this


def _next(name: str, at: int) -> int:
    """The index of the next option. Arguments are skipped, since they may look like options."""
    return at + (3 if name == "GROUP" else 2 if name == "COUNT" or name == "BLOCK" else 1)


def _place(wanted: str, words: Words) -> int:
    """The index of an option, or `len(words)` if it is absent."""
    at, name = 1, ""
    while at < len(words) and name != "STREAMS":
        name = option(words[at])
        if name == wanted:
            return at
        at = _next(name, at)
    return len(words)


def _blocks(words: Words) -> bool:
    """Whether a caller may have to wait."""
    return _place("BLOCK", words) < len(words)


def _asked(store: Store, words: Words, is_group: bool) -> StreamRead:
    asked, at, size = StreamRead(), 1, len(words)
    while True:
        if at == size:
            raise syntax_error()
        word, more = option(words[at]), size - 1 - at
        if word == "STREAMS" and more:
            break
        if word == "COUNT" and more:
            asked.most = max(integer(words[at + 1]), 0) or sys.maxsize
        elif word == "BLOCK" and more:
            asked.seconds = _seconds(words[at + 1])
        elif word == "GROUP" and more > 1:
            _for_groups(word, is_group)
            asked.group, asked.consumer = words[at + 1], words[at + 2]
        elif word == "NOACK":
            _for_groups(word, is_group)
            asked.is_pending = False
        else:
            raise syntax_error()
        at = _next(word, at)

    if (size - at) % 2 == 0:
        name, sign = "XREAD", "$"
        if store.allows(rules.NEWER_ERRORS):
            name, sign = ("'xreadgroup'", ">") if is_group else ("'xread'", "$")
        raise CommandError(
            f"Unbalanced {name} list of streams: for each stream key an ID or '{sign}' must be "
            "specified."
        )
    if is_group and asked.group is None:
        raise CommandError("Missing GROUP option for XREADGROUP")

    middle = (at + 1 + size) // 2
    asked.keys, asked.ids = words[at + 1 : middle], words[middle:]
    return asked


def _seconds(word: object) -> float:
    ms = integer(word, "timeout is not an integer or out of range")
    if ms < 0:
        raise CommandError("timeout is negative")
    return ms / 1000


def _for_groups(word: str, is_group: bool) -> None:
    if not is_group:
        raise CommandError(
            f"The {word} option is only supported by XREADGROUP. You called XREAD instead."
        )


_KEYS: Final = Keys(behind=lambda words: _place("STREAMS", words))


# XREAD


def _last_id(store: Store, value: Stream | None, word: Any) -> int:
    """The id after which XREAD reads. `$` means the current last id, and `+` the last entry."""
    if word == "+" and store.allows(rules.LAST_ENTRY):
        return int(value.entries.last()[0]) - 1 if value is not None and len(value) else 0
    if word == "$":
        return 0 if value is None else value.last_id
    if word == ">":
        raise CommandError(
            "The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
            "<consumer> option."
        )
    return read_id(word)


@COMMANDS.read(
    "XREAD [COUNT count] [BLOCK milliseconds] STREAMS key ... id ...",
    "5.0.0",
    "Returns the entries after an id, or waits for new ones.",
    keys=_KEYS,
    waits_if=_blocks,
)
def do_xread(context: Context, words: Words) -> ByKey | NilArray | Wait:
    asked = _asked(context.store, words, False)
    values, ids = [], []
    for key, word in zip(asked.keys, asked.ids, strict=True):
        values.append(stream(context.store.find(key)))
        ids.append(_last_id(context.store, values[-1], word))
    found = ByKey()
    for key, value, last_id in zip(asked.keys, values, ids, strict=True):
        entries = [] if value is None else value.behind(last_id, asked.most, keeps_raw=True)
        if entries:
            found.append([key, list(map(shown, entries))])
    if found:
        return found
    if asked.seconds is None:
        return NIL_ARRAY
    last_ids: dict[Any, int] = {}
    for key, last_id in zip(asked.keys, ids, strict=True):
        last_ids[key] = min(last_id, last_ids.get(key, last_id))

    def room(key: Hashable, value: object) -> int:
        return value.entries.count_after(last_ids[key], 1) if type(value) is Stream else 0

    pinned = [shown_id(ids[at]) if word == "$" else word for at, word in enumerate(asked.ids)]
    again = [*words[: -len(ids)], *pinned]
    return Wait(asked.keys, asked.seconds or None, NIL_ARRAY, room=room, words=again)


# XREADGROUP


def _from_id(store: Store, word: Any) -> int:
    """The id after which to read the consumer's pending entries, or _NEW."""
    if word == ">":
        return _NEW
    if word == "$" or (word == "+" and store.allows(rules.NEWER_ERRORS)):
        raise CommandError(
            f"The {word} ID is meaningless in the context of XREADGROUP: you want to read the "
            "history of this consumer by specifying a proper ID, or use the > ID to get new "
            f"messages. The {word} ID would just return an empty result set."
        )
    return read_id(word)


def _groups(store: Store, asked: StreamRead) -> list[tuple[Hashable, Stream, ConsumerGroup, int]]:
    """Each key with its stream, the group, and the id to read from. Raises CommandError."""
    found = []
    for at in range(len(asked.keys)):
        key = asked.keys[at]
        value = stream(store.find(key))
        group = group_of(value, asked.group)
        if value is None or group is None:
            raise no_group(key, asked.group, " in XREADGROUP with GROUP option")
        found.append((key, value, group, _from_id(store, asked.ids[at])))
    return found


def _wait(asked: StreamRead) -> NilArray | Wait:
    if asked.seconds is None:
        return NIL_ARRAY
    name = asked.group

    def room(key: Hashable, value: Any) -> int:
        group = group_of(value, name) if type(value) is Stream else None
        if group is None:
            return sys.maxsize  # wake everyone, to report that the group is gone
        new: int = value.entries.count_after(group.last_id, _WOKEN_MAX)
        return -(-new // asked.most)  # each client takes up to COUNT entries

    return Wait(asked.keys, asked.seconds or None, NIL_ARRAY, takes=True, room=room, share=name)


def _nothing_new(context: Context, words: Words) -> object:
    """Answer without the log if there are no new entries, and the consumer was seen recently."""
    asked, store = _asked(context.store, words, True), context.store
    for _, value, group, from_id in _groups(store, asked):
        if from_id != _NEW or value.entries.count_after(group.last_id, 1):
            return NotImplemented
        known = group.consumers.get(asked.consumer)
        is_recent = known is not None and store.now_ms - known.seen_ms < _SEEN_MS
        if not is_recent and store.level >= rules.IDLE_CONSUMERS:
            return NotImplemented
    return _wait(asked)


def _estimate(context: Context, words: Words) -> int:
    """Estimate the size of the reply in bytes, from the next few entries.

    A request for only a few entries counts as 0, like those for single elements (`reply_size`).
    """
    if len(words) > 6 and option(words[4]) == "COUNT" and len(str(words[5])) == 1:
        return 0
    try:
        asked = _asked(context.store, words, True)
    except CommandError:
        return 0
    total = 0
    for key in asked.keys:
        value: Any = context.store.get_raw(key)
        group = value.groups.get(asked.group) if type(value) is Stream else None
        if group is None:
            continue
        samples = value.behind(group.last_id, min(asked.most, _SAMPLES), keeps_raw=True)
        if samples:
            weight = sum(element(word) for entry in samples for word in entry[1:])
            total += weight * min(asked.most, len(value)) // len(samples)
    return total


@COMMANDS.write(
    "XREADGROUP GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key ... "
    "id ...",
    "5.0.0",
    "Returns new entries for a consumer of a group, or waits for some.",
    keys=_KEYS,
    level=2,
    noop=_nothing_new,
    estimate_reply=_estimate,
    grows=False,
    access="R",
    effects=effects.group_read,
    waits_if=_blocks,
    events=events.new_consumers,
)
def do_xreadgroup(context: Context, words: Words) -> ByKey | NilArray | Wait:
    asked, store = _asked(context.store, words, True), context.store
    found = ByKey()
    for key, value, group, from_id in _groups(store, asked):
        store.tracker.check_update(key)
        store.journal.save(value)
        if value.saved is not None:
            value.saved.add_group(group)
        if from_id != _NEW:
            found.append([key, _history(store, value, group, from_id, asked)])
            continue
        entries = value.behind(group.last_id, asked.most, keeps_raw=True)
        if entries:
            _deliver(store, value, group, entries, asked)
            found.append([key, [shown(entry) for entry in entries]])
        else:
            note_attempt(value, group, asked.consumer, store)
    return found or _wait(asked)


def _deliver(
    store: Store, value: Stream, group: ConsumerGroup, entries: list[Entry], asked: StreamRead
) -> None:
    now_ms = store.now_ms
    is_active = asked.is_pending or store.level < rules.IDLE_CONSUMERS
    consumer = consumer_of(value, group, asked.consumer, store, is_active)
    value.read_up_to(group, entries, store.level >= rules.TRIMMED_LAG)
    value.record_change(consumer.name, group.last_id)
    if asked.is_pending:
        for entry in entries:
            group.deliver(entry[0], consumer, now_ms, 1)


def _history(
    store: Store, value: Stream, group: ConsumerGroup, from_id: int, asked: StreamRead
) -> list[object]:
    """Redeliver a consumer's pending entries. Deleted entries come back as nil."""
    consumer = consumer_of(value, group, asked.consumer, store, is_active=False)
    found: list[Any] = []
    for entry_id in consumer.pending.between(from_id + 1, None, asked.most):
        entry = value.entry(entry_id, keeps_raw=True)
        if entry is None:
            found.append([shown_id(entry_id), NIL_ARRAY])
            continue
        found.append(shown(entry))
        group.deliver(entry_id, consumer, store.now_ms, group.deliveries[entry_id].count + 1)
        value.record_change(consumer.name, entry_id)
    return found
