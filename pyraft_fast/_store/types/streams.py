"""A stream: entries ordered by id, and the consumer groups that read them.

An id is a single int, milliseconds * 2 ** 64 + sequence number. An entry is a tuple of its id
followed by alternating fields and values.

Entries are stored in blocks of the same size as in Redis, because trimming with `~` removes whole
blocks. Block boundaries are therefore part of the state, and the same on every node. This module
decides where a block ends, and `_native._streams` stores the blocks.
"""

import sys
from typing import Any, Final

from pyraft_fast._native._keyspace import digest, mix
from pyraft_fast._native._streams import StreamEntries
from pyraft_fast._rdb.streams import BLOCK_BYTES, BLOCK_ENTRIES, ENTRY_BYTES, WORD_BYTES
from pyraft_fast._store.types.blocks import Blocks

SEQUENCE_BITS: Final = 64
SEQUENCE_MAX: Final = 2**64 - 1
ID_MAX: Final = 2**128 - 1
ID_END: Final = 2**128
UNKNOWN: Final = -1  # in place of the number of entries that a group has read
SHOWN_MAX: Final = 8  # digests include only the start of an entry, up to this index

Entry = tuple[Any, ...]


class Consumer:
    """A member of a group. `pending` holds the ids that it has not acknowledged."""

    __slots__ = ("active_ms", "name", "pending", "seen_ms")

    def __init__(self, name: str, seen_ms: int, active_ms: int = 0) -> None:
        self.name = name
        self.seen_ms = seen_ms  # like all times here, by the log's clock
        self.active_ms = active_ms  # when it last got an entry; 0 if unknown
        self.pending = Blocks()


class Delivery:
    """An entry that a consumer was given and has not acknowledged."""

    __slots__ = ("consumer", "count", "time_ms")

    def __init__(self, consumer: Consumer, time_ms: int, count: int) -> None:
        self.consumer = consumer
        self.time_ms = time_ms
        self.count = count


class ConsumerGroup:
    """A consumer group, which distributes the entries after `last_id` among its consumers."""

    __slots__ = ("consumers", "deliveries", "last_id", "pending", "read", "replaced")

    def __init__(self, last_id: int, read: int) -> None:
        self.last_id = last_id
        self.read = read  # the number of entries ever added up to `last_id`, or UNKNOWN
        self.consumers: dict[str, Consumer] = {}
        self.deliveries: dict[int, Delivery] = {}
        self.pending = Blocks()  # the keys of `deliveries`, sorted
        # For an undo: the first old state of each delivery that has changed, or None for a new one.
        self.replaced: dict[int, Delivery | None] | None = None

    def _save(self, replaced: dict[int, Delivery | None], entry_id: int) -> None:
        if entry_id not in replaced:
            known = self.deliveries.get(entry_id)
            replaced[entry_id] = (
                None if known is None else Delivery(known.consumer, known.time_ms, known.count)
            )

    def deliver(self, entry_id: int, consumer: Consumer, time_ms: int, count: int) -> None:
        """Make an entry pending for this consumer, taking it from any previous one."""
        if self.replaced is not None:
            self._save(self.replaced, entry_id)
        known = self.deliveries.get(entry_id)
        if known is None:
            self.deliveries[entry_id] = Delivery(consumer, time_ms, count)
            self.pending.add(entry_id)
            consumer.pending.add(entry_id)
            return
        if known.consumer is not consumer:
            known.consumer.pending.discard(entry_id)
            consumer.pending.add(entry_id)
            known.consumer = consumer
        known.time_ms, known.count = time_ms, count

    def settle(self, entry_id: int) -> bool:
        """Remove an entry from the pending list, and return whether it was pending."""
        if self.replaced is not None:
            self._save(self.replaced, entry_id)
        known = self.deliveries.pop(entry_id, None)
        if known is None:
            return False
        self.pending.discard(entry_id)
        known.consumer.pending.discard(entry_id)
        return True

    def remove(self, consumer: Consumer) -> int:
        """Remove a consumer and its pending entries, and return how many it had."""
        ids = consumer.pending.between(0)
        for entry_id in ids:
            if self.replaced is not None:
                self._save(self.replaced, entry_id)
            del self.deliveries[entry_id]
            self.pending.discard(entry_id)
        del self.consumers[consumer.name]
        return len(ids)

    def begin_undo(self) -> tuple[Any, ...]:
        """Return what `restore` needs. It follows the deliveries until `end_undo`."""
        self.replaced = {}
        consumers = [(one, one.seen_ms, one.active_ms) for one in self.consumers.values()]
        return self.last_id, self.read, consumers, self.replaced

    def end_undo(self) -> None:
        self.replaced = None

    def restore(self, saved: tuple[Any, ...]) -> None:
        """Go back to the state at `begin_undo`."""
        self.last_id, self.read, consumers, replaced = saved
        self.consumers = {}
        for consumer, seen_ms, active_ms in consumers:
            consumer.seen_ms, consumer.active_ms = seen_ms, active_ms
            self.consumers[consumer.name] = consumer
        for entry_id, old in replaced.items():
            self.settle(entry_id)
            if old is not None:
                old.consumer.pending.discard(entry_id)  # `remove` leaves a consumer's own ids
                self.deliver(entry_id, old.consumer, old.time_ms, old.count)

    def copy(self) -> ConsumerGroup:
        """A copy."""
        twin = ConsumerGroup(self.last_id, self.read)
        for name, original in self.consumers.items():
            twin.consumers[name] = Consumer(name, original.seen_ms, original.active_ms)
        for entry_id in self.pending.between(0):
            known = self.deliveries[entry_id]
            consumer = twin.consumers[known.consumer.name]
            twin.deliver(entry_id, consumer, known.time_ms, known.count)
        return twin


class SavedStream:
    """The journal's record of a stream. Its size depends on the groups that commands use."""

    __slots__ = ("by_name", "groups", "mark", "numbers")

    def __init__(
        self, mark: list[Any], numbers: tuple[int, ...], by_name: dict[str, ConsumerGroup]
    ) -> None:
        self.mark = mark
        self.numbers = numbers
        self.by_name = by_name
        self.groups: list[tuple[ConsumerGroup, tuple[Any, ...]]] = []

    def add_group(self, group: ConsumerGroup) -> None:
        """Call this before a command changes one of the stream's groups."""
        if group.replaced is None:
            self.groups.append((group, group.begin_undo()))


class Stream:
    """Entries by id, and groups by name."""

    __slots__ = (
        "added",
        "deleted_id",
        "entries",
        "free_bytes",
        "free_entries",
        "groups",
        "last_id",
        "saved",
        "trail",
    )  # fmt: skip

    def __init__(self) -> None:
        self.entries = StreamEntries()
        self.free_entries = self.free_bytes = 0  # the space left in the last block
        self.last_id = 0  # the last id assigned, even if its entry is gone
        self.added = 0  # the number of entries ever added
        self.deleted_id = 0  # the highest id deleted; trimming does not count
        self.groups: dict[str, ConsumerGroup] = {}
        self.trail = 0  # a running hash of changes that the length and ends do not reveal
        self.saved: SavedStream | None = None  # while a handler or script may change it

    def __len__(self) -> int:
        return self.entries.size

    @property
    def first_id(self) -> int:
        """The id of the first entry, or 0 if the stream is empty."""
        return self.entries.first_id()

    @property
    def items(self) -> list[Any]:
        """A short summary for digests, which differs after every change."""
        entries = self.entries
        ends = [*entries.first()[1:SHOWN_MAX], *entries.last()[1:SHOWN_MAX]] if entries.size else []
        ids = [self.first_id, self.last_id, self.deleted_id]
        halves = [half for entry_id in ids for half in divmod(entry_id, 2**SEQUENCE_BITS)]
        return [self.entries.size, self.added, self.trail, *halves, *ends]

    def record_change(self, what: str, entry_id: int = 0) -> None:
        """Make a change to a group, or in the middle of the stream, visible to digests."""
        self.trail = mix(self.trail ^ (entry_id & SEQUENCE_MAX), digest(what))

    def add(self, entry_id: int, words: list[Any]) -> None:
        """Append an entry, whose id must be higher than `last_id`."""
        nbytes = ENTRY_BYTES + WORD_BYTES * len(words)
        for word in words:
            nbytes += len(word)
        starts_block = self.free_entries <= 0 or self.free_bytes <= nbytes
        self.entries.append(entry_id, words, starts_block)

        if starts_block:
            self.free_entries, self.free_bytes = BLOCK_ENTRIES, BLOCK_BYTES
        self.free_entries -= 1
        self.free_bytes -= nbytes
        self.last_id = entry_id
        self.added += 1

    def delete(self, entry_id: int) -> bool:
        """Remove an entry, and return whether it existed."""
        block_number = self.entries.remove(entry_id)
        if block_number < 0:
            return False
        if block_number == len(self.entries.blocks):  # the last block is gone; the others are full
            self.free_entries = 0
        self.deleted_id = max(self.deleted_id, entry_id)
        self.record_change("delete", entry_id)
        return True

    def trim(self, length: int | None, least_id: int, whole: bool, limit: int) -> int:
        """Remove the oldest entries as `StreamEntries.trim` does, and return their number."""
        removed = self.entries.trim(length, least_id, whole, limit)
        if removed and not self.entries.size:
            self.free_entries = 0
        return removed

    def entry(self, entry_id: int, keeps_raw: bool = False) -> Entry | None:
        """The entry with this id, or None. Only built-in commands may ask for raw texts."""
        found = self.entries.between(entry_id, entry_id + 1, 1, keeps_raw)
        return found[0] if found else None

    def behind(
        self, entry_id: int, count: int = sys.maxsize, keeps_raw: bool = False
    ) -> list[Entry]:
        """The first `count` entries with a higher id."""
        return self.entries.between(entry_id + 1, ID_END, count, keeps_raw)

    # The progress of groups

    def has_gap_behind(self, entry_id: int) -> bool:
        """Whether an entry at or after this id may have been deleted, making counts unreliable."""
        deleted_id = self.deleted_id
        if not deleted_id or deleted_id < entry_id or not self.entries.size:
            return False
        return deleted_id >= self.first_id

    def count_up_to(self, entry_id: int) -> int:
        """The number of entries ever added up to an id, or UNKNOWN if that cannot be determined."""
        if not self.added:
            return 0
        if entry_id == self.last_id or (not self.entries.size and entry_id < self.last_id):
            return self.added
        first_id = self.first_id
        if entry_id <= first_id and (not self.deleted_id or self.deleted_id < first_id):
            return self.added - self.entries.size + (entry_id == first_id)
        return UNKNOWN

    def lag(self, group: ConsumerGroup, sees_trims: bool) -> int | None:
        """The number of entries that a group has yet to read, or None if that is unknown.

        Without `sees_trims`, entries count even if they were trimmed before the group read them.
        """
        read, size = group.read, self.entries.size
        if not self.added:
            return 0
        if sees_trims and (not size or max(group.last_id, self.deleted_id) < self.first_id):
            return size
        if read == UNKNOWN or self.has_gap_behind(group.last_id):
            read = self.count_up_to(group.last_id)
        return None if read == UNKNOWN else self.added - read

    def read_up_to(self, group: ConsumerGroup, entries: list[Entry], sees_trims: bool) -> None:
        """Record that a group has received these entries, which follow its `last_id`."""
        for at, entry in enumerate(entries):
            start = group.last_id if sees_trims else entry[0]
            if group.read != UNKNOWN and start >= self.first_id and not self.has_gap_behind(start):
                group.read += len(entries) - at  # no gap follows, so the rest can be counted
                break
            group.read, group.last_id = self.count_up_to(entry[0]), entry[0]
        group.last_id = entries[-1][0]

    # For the journal

    def begin_undo(self) -> bool:
        """Begin to keep what `restore` needs. Returns False if that has begun already."""
        if self.saved is not None:
            return False
        space = self.free_entries, self.free_bytes
        numbers = *space, self.last_id, self.added, self.deleted_id, self.trail
        self.saved = SavedStream(self.entries.mark(), numbers, self.groups.copy())
        return True

    def end_undo(self) -> SavedStream | None:
        """Stop, and return the argument for `restore`."""
        saved, self.saved = self.saved, None
        self.entries.unmark()
        if saved is not None:
            for group, _ in saved.groups:
                group.end_undo()
        return saved

    def restore(self, saved: SavedStream) -> None:
        """Go back to the state at `begin_undo`."""
        self.entries.rewind(saved.mark)
        self.free_entries, self.free_bytes = saved.numbers[:2]
        self.last_id, self.added, self.deleted_id, self.trail = saved.numbers[2:]
        self.groups = saved.by_name
        for group, state in saved.groups:
            group.restore(state)

    def copy(self) -> Stream:
        """A copy, with its groups."""
        twin = Stream()
        twin.entries = self.entries.copy()
        twin.free_entries, twin.free_bytes = self.free_entries, self.free_bytes
        twin.last_id, twin.added, twin.deleted_id = self.last_id, self.added, self.deleted_id
        twin.groups = {name: group.copy() for name, group in self.groups.items()}
        twin.trail = self.trail
        return twin

    def __repr__(self) -> str:
        return f"Stream({self.behind(-1, BLOCK_ENTRIES)!r:.1000}, groups={list(self.groups)!r})"
