"""Converts a stream to and from its plain form: the nested lists that a snapshot holds (`codes`).

    stream      [state, [group, ...], block, block, ...]
    state       [last id, deleted id, added, free_entries, free_bytes, trail], as in `Stream`
    block       for each entry: id, number of words, the words
    group       [name, last id, entries read, consumers, pending] and perhaps `active`
    consumers   for each consumer: name, time last seen
    pending     for each entry: id, its consumer's index, delivery time, delivery count
    active      for each consumer: when it last got an entry, or 0; left out if all are 0

The lists with "for each" are flat. In memory an id is one integer of 128 bits. That is too long for
msgpack, so here it takes two places: milliseconds and sequence number.

In `state`, "deleted id" is the highest that XDEL has removed, and `added` counts all entries ever
added. The two `free_` numbers are the room left in the last block. `trail` is a running hash of the
changes, for digests. Here a group is a consumer group, and an entry's words are its fields and
values.
"""

from collections.abc import Generator
from itertools import chain
from typing import Any, Final

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._streams import EntryBlock
from pyraft_fast._store.types.streams import (
    SEQUENCE_BITS,
    SEQUENCE_MAX,
    Consumer,
    ConsumerGroup,
    Stream,
)

STEP_PENDING: Final = 512  # pending entries to load between pauses


def _split_id(entry_id: int) -> tuple[int, int]:
    return entry_id >> SEQUENCE_BITS, entry_id & SEQUENCE_MAX


def _join_id(ms: int, sequence: int) -> int:
    return ms << SEQUENCE_BITS | sequence


def freeze_stream(value: Stream) -> list[Any]:
    """The plain form of a stream."""
    return [*freeze_head(value), *map(_freeze_block, value.entries.blocks)]


def freeze_head(value: Stream) -> list[Any]:
    """The plain form without the entries: `[state, groups]`."""
    ids = chain(_split_id(value.last_id), _split_id(value.deleted_id))
    state = [*ids, value.added, value.free_entries, value.free_bytes, value.trail]
    groups = [_freeze_group(name, group) for name, group in value.groups.items()]
    return [state, groups]


def _freeze_block(block: EntryBlock) -> list[Any]:
    flat: list[Any] = []
    for entry_id, *words in block.entries():
        flat += (entry_id >> SEQUENCE_BITS, entry_id & SEQUENCE_MAX, len(words), *words)
    return flat


def _freeze_group(name: str, group: ConsumerGroup) -> list[object]:
    places = {consumer: place for place, consumer in enumerate(group.consumers)}
    pending: list[int] = []
    for entry_id in group.pending.between(0):
        known = group.deliveries[entry_id]
        place = places[known.consumer.name]
        pending += (*_split_id(entry_id), place, known.time_ms, known.count)

    consumers = [
        part for consumer in group.consumers.values() for part in (consumer.name, consumer.seen_ms)
    ]
    plain: list[object] = [name, *_split_id(group.last_id), group.read, consumers, pending]

    active = [consumer.active_ms for consumer in group.consumers.values()]
    if any(active):
        plain.append(active)
    return plain


def shift_times(plain: list[Any], ms: int) -> None:
    """Add `ms` to the groups' times, in place, for a cluster with a different log clock."""
    for _, _, _, _, consumers, pending, *rest in plain[1]:
        for active in rest:
            # 0 means that the consumer has never got an entry, and must stay 0.
            active[:] = [time_ms and time_ms + ms for time_ms in active]
        # The time is the second of a consumer's two items, and the fourth of a pending entry's
        # five.
        for times, first, step in ((consumers, 1, 2), (pending, 3, 5)):
            times[first::step] = [time_ms + ms for time_ms in times[first::step]]


def thaw_stream(plain: Any) -> Generator[None, None, Stream]:
    """Build a stream from its plain form, yielding now and then so that other work can run.

    Each element may still be msgpack bytes. Blocks are kept in that form, so need no decoding.
    Raises TypeError, ValueError or IndexError if the form is malformed.
    """
    value = Stream()
    state, groups = (unpackb(part) if type(part) is bytes else part for part in plain[:2])
    ms, sequence, deleted_ms, deleted_sequence = state[:4]
    value.last_id, value.deleted_id = _join_id(ms, sequence), _join_id(deleted_ms, deleted_sequence)
    value.added, value.free_entries, value.free_bytes, value.trail = state[4:]

    for block in plain[2:]:
        value.entries.append_block(EntryBlock(block if type(block) is bytes else packb(block)))
        yield

    for name, ms, sequence, read, consumers, pending, *rest in groups:
        group = value.groups[name] = ConsumerGroup(_join_id(ms, sequence), read)
        yield from _thaw_group(group, consumers, pending)
        for active in rest:
            for consumer, time_ms in zip(group.consumers.values(), active, strict=True):
                consumer.active_ms = time_ms
    return value


def _thaw_group(group: ConsumerGroup, names: list[Any], pending: list[int]) -> Generator[None]:
    consumers = [Consumer(names[at], names[at + 1]) for at in range(0, len(names), 2)]
    group.consumers = {consumer.name: consumer for consumer in consumers}
    for at in range(0, len(pending), 5):
        ms, sequence, place, time_ms, count = pending[at : at + 5]
        group.deliver(_join_id(ms, sequence), consumers[place], time_ms, count)
        if at % (5 * STEP_PENDING) == 0:
            yield


def at_once[ThawedT](steps: Generator[None, None, ThawedT]) -> ThawedT:
    """Run a generator to its end, and return its result."""
    while True:
        try:
            next(steps)
        except StopIteration as done:
            found: ThawedT = done.value
            return found
