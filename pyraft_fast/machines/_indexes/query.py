"""One query of an index: its range, and the entries in it as the running command sees them.

For an index over owner and price, `by_owner["ann"].values(low=10, high=20)` reads the range

    from     sort_key("ann") + sort_key(10)
    up to    sort_key("ann") + sort_key(20) + TOP

TOP is greater than whatever follows in an entry, which makes `high` inclusive. A `Query` lives for
one call, so the layers that its constructor picks are up to date.

The *subscript*, here "ann", fixes the first fields, and the *bounds* limit the next ones.
"""

import sys
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._native._index import (
    SUMMAND_DIGITS_MAX,
    SortedEntries,
    Total,
    comparable,
    entry_end,
    name_in,
    sort_key,
)
from pyraft_fast.errors import CommandError, InvalidCursor
from pyraft_fast.machines._indexes.bookmarks import NO_BOOKMARK, split_cursor, with_bookmark
from pyraft_fast.machines._indexes.entries import (
    count_equal,
    fields_of_bound,
    read_cursor,
    write_cursor,
)
from pyraft_fast.machines._indexes.layers import (
    TOP,
    UNMARKED,
    WITH_NONE,
    EntrySet,
    rest_of,
    take,
)
from pyraft_fast.machines._indexes.own_changes import OwnChanges, OwnLayer
from pyraft_fast.machines._values.data.standard_values import standard

if TYPE_CHECKING:
    from pyraft_fast.machines._indexes.columns import Summand
    from pyraft_fast.machines._indexes.entries import Entries
    from pyraft_fast.machines._indexes.indexer import Indexer

# One page passes at most this many items to `where`, or `limit` items if that is more.
SCAN_ITEMS_MAX: Final = 1000
FILTERED_ENTRIES_MIN: Final = 16  # taken at a time, after some were filtered out


class Query:
    """The entries whose first fields equal `subscript`, and whose next lie between two bounds."""

    def __init__(
        self, indexer: Indexer, index: Entries, low: Any, high: Any, subscript: tuple[Any, ...]
    ) -> None:
        self._indexer = indexer
        self._index = index
        self._table = indexer.table
        # Reading it back from the field gives the variable its C type.
        table = self._table
        table.note_full_scan()
        # `prepare` finishes the build. It also stops a migration if the table has more than
        # `scan_items_max` items, so it must run whenever that limit is set.
        if not self._indexer.is_ready or table.transaction.scan_items_max:
            indexer.prepare(index)

        self._own: OwnChanges | None = None
        self._layer: OwnLayer | None = None  # the same as `_source`, if the command has its own
        self._assigned: dict[str, Any] | None = None  # by name, if another dict replaces the table
        self._source: EntrySet = (
            index.sorted if table.overlay is None else indexer.with_in_flight(index)
        )
        self._set_range(low, high, subscript)
        if index.failures and table.transaction.refuses_mistakes():
            indexer.check_failures(index, self._first, self._end)
        if index.gaps:
            # Raise TryAgain if an unreadable item may be in the range. The last argument counts the
            # leading fields for which the query allows only one value.
            indexer.check_gaps(
                index, self._first, self._end, len(subscript) + count_equal(low, high)
            )

        # The command's own changes come on top: a whole new dict, or changes to single items. A
        # `held` value may have been changed in place. The same layer also hides expired items.
        assignments = table.transaction.assignments
        if assignments is not None and assignments.value_of(table) is not table:
            self._use_assigned(assignments.value_of(table))
        elif table.own_changes is not None or table.held or table.changes or table.has_expired():
            if table.own_changes is None:
                table.own_changes = OwnChanges(indexer)
            self._own = own = table.own_changes
            self._source = self._layer = own.layer_of(index, self._source)

        self._sequences = self._source.sequences()
        # Earlier levels find the items with a None only by a subscript, and none with a NaN.
        if self._sequences > 1 and not table.transaction.refuses_mistakes():
            self._sequences = WITH_NONE if subscript else UNMARKED

    # From bounds to a range of bytes

    def _set_range(self, low: Any, high: Any, subscript: tuple[Any, ...]) -> None:
        """Set `_first` and `_end`. Raises TypeError for a bound that does not fit its field."""
        first = self._prefix_of_bound(subscript, low)
        last = first if high is low else self._prefix_of_bound(subscript, high)
        if first is None or last is None:
            # A write that ignores bad bounds accepts the wrong type only if there is no subscript,
            # and the index is empty apart from entries with a None.
            if not self._ignores_bad_bounds() or subscript or self._source.count(b"", TOP):
                fields = self._index.layout.sorted_by
                raise TypeError(f"the bound of an index over {fields} has another type")
            first, last = first or b"", last or b""

        if self._table.has_str_keys and self._index.layout.is_by_key:
            # The key is the only column, so a subscript is both ends of the range.
            self._set_name_range(
                subscript or fields_of_bound(low), subscript or fields_of_bound(high)
            )
            return

        # `take` merges the sequences so that None sorts first, but "due until noon" must not
        # include "never due". So if only `high` has the next field, we start at the byte for that
        # field's kind, which comes after None and NaN.
        if last.startswith(first):
            first = last[: len(first) + 1]
        self._first = first
        self._end = last + TOP

    def _set_name_range(self, low: tuple[Any, ...], high: tuple[Any, ...]) -> None:
        """Set the range of an index by `str` keys, whose entries are names without a sort key."""
        if low == (None,):  # a subscript that equals no key
            self._first = self._end = b""
            return
        # With an empty sort key, `entry_end` gives the entry that an item of this name would have.
        self._first = entry_end(b"", standard(comparable(low[0]))) if low else b""
        # A zero byte gives the very next byte string, so "ann" is included and "anna" is not.
        behind = b"\0" if self._index.layout.summand is None else b"\1"  # a summand begins with 0
        self._end = entry_end(b"", standard(comparable(high[0]))) + behind if high else TOP

    def _prefix_of_bound(self, subscript: tuple[Any, ...], bound: Any) -> bytes | None:
        """The sort keys of a subscript, and of a bound for the next fields up to its first None.

        Raises TypeError if they have other types than the fields. Earlier levels get None then.
        """
        layout = self._index.layout
        columns = layout.queried
        kinds = layout.kinds
        prefix = b""
        values = subscript + (tuple(bound) if isinstance(bound, tuple) else (bound,))
        # `(None,)` means neither a subscript nor a bound, which every index by key allows.
        if layout.is_by_key and values != (None,):
            self._check_key_range()

        for at in range(len(values)):
            value = values[at]
            # In a subscript, None is a value to match. In a bound, it leaves the remaining fields
            # open. Only a bound can have values left over, as `Index` checks a subscript's length.
            if at == len(columns) or (value is None and at >= len(subscript)):
                if bound is not None:
                    self._refuse_unused(values, at)
                break
            if value != value:
                raise CommandError("NaN cannot be a bound of an index")
            column = columns[at]
            is_sortable = type(value) in column.sortable_classes
            if not is_sortable and isinstance(value, datetime) and value.tzinfo is None:
                self._check_zone(at)
            try:
                key = sort_key(value if is_sortable else self._standard(column.comparable(value)))
            except TypeError:
                self._refuse_type(at, type(value).__name__, column.kind_title)
                raise
            if key[0] != kinds[at] and value is not None:
                self._refuse_type(at, type(value).__name__, column.kind_title)
                return None
            prefix += key
        return prefix

    def _check_zone(self, at: int) -> None:
        """Raise TypeError for a time without a zone, if the first item's field has one.

        A field's type does not say which kind it holds. The bound would count as UTC, although
        `datetime.now()` gives the local time.
        """
        layout = self._index.layout
        for entry in self._source.between(b"", TOP, False, 1):
            name = name_in(entry)
            if layout.is_by_key:
                key = self._table.key_of(name)
                times = [key[at] if isinstance(key, tuple) else key]
            else:
                times = [*layout.columns[at].values_in(self._stored_part(name))]
            if any(getattr(time, "tzinfo", None) is not None for time in times):
                self._refuse_type(at, "datetime without a zone", "datetime with a zone")

    def _refuse_type(self, at: int, given: str, declared: str) -> None:
        """Raise TypeError for the value at a position, except at earlier levels."""
        if self._table.transaction.refuses_mistakes():
            field = ".".join(self._index.layout.queried[at].path) or self._index.layout.sorted_by
            raise TypeError(
                f"{self._index.name} got a value of type {given} for {field}, which it sorts as "
                f"{declared}"
            ) from None

    def _check_key_range(self) -> None:
        """Raise TypeError if this index by key can only be walked as a whole."""
        # A write that every node runs may select by key only at a level at which all nodes can.
        if not self._indexer.has_key_ranges():
            raise TypeError("an index by key takes no value or range; look the key up in its dict")
        if not self._index.layout.queried:
            raise TypeError(
                f"{self._index.name} takes no value or range, because {self._table.key_form.title} "
                "has no order. Use numbers, strings, dates or tuples of these as keys"
            )

    def _refuse_unused(self, values: tuple[Any, ...], used_count: int) -> None:
        """Raise TypeError for a value that cannot narrow the range."""
        unused = [value for value in values[used_count:] if value is not None]
        if not unused or self._ignores_bad_bounds():
            return
        name = self._index.name
        layout = self._index.layout
        fields = layout.sorted_by
        if used_count == len(layout.queried):
            raise TypeError(
                f"{name} is sorted only by {fields}, so it has no field to compare with "
                f"{unused[0]!r:.100}. Add that field to the index"
            )
        raise TypeError(
            f"{name} is sorted by {fields}, so a bound cannot have {unused[0]!r:.100} after None. "
            "Give the earlier fields too, or use an index without them"
        )

    def _ignores_bad_bounds(self) -> bool:
        """Whether every node runs this write, below level 8.

        Some nodes may then ignore a bound that they cannot apply. If we raised instead, the write
        would fail only here, and the states would diverge.
        """
        transaction = self._table.transaction
        return not transaction.rules.refuses_unusable_bounds and transaction.is_replicated_write()

    def _standard(self, bound: Any) -> Any:
        """Turn a number of numpy into Python's, unless the write must act as at an old level."""
        if self._indexer.has_old_query_rules():
            return bound
        return standard(bound)

    # Reading the range

    def _use_assigned(self, assigned: Any) -> None:
        """Index the dict that the command has assigned, as in `self.seats = {...}`.

        An ordinary dict reports no changes, so each query sorts all of its items again.
        """
        indexer = self._indexer
        entries = SortedEntries()
        self._assigned = {self._table.name_of(key): value for key, value in assigned.items()}
        for name, value in self._assigned.items():
            for entry in indexer.entries_of_object(self._index, name, value):
                entries.add(entry)
        self._source = entries

    def fetch(self, name: str) -> Any:
        """The value of an item."""
        return self._table.fetch(name) if self._assigned is None else self._assigned[name]

    def item(self, name: str) -> tuple[Any, Any]:
        """The key and the value of an item."""
        return self._table.key_of(name), self.fetch(name)

    def names(self, reverse: bool, limit: int | None, offset: int) -> list[str]:
        """The names of up to `limit` items that follow the first `offset`."""
        if limit is None:
            limit = sys.maxsize
        if limit < 0:
            raise ValueError(f"a limit cannot be negative, as {limit} is")
        if offset < 0:
            raise ValueError(f"an offset cannot be negative, as {offset} is")

        if offset:
            offset = min(offset, sys.maxsize)  # compiled code slices with C's integers
            entries = self._entries(reverse, min(limit + offset, sys.maxsize))[offset:]
        else:
            entries = self._entries(reverse, limit)
        return [name_in(entry) for entry in entries]

    def committed_names(self) -> list[str]:
        """The names of all committed items in the range, even of those that have expired."""
        source = self._index.sorted
        entries = take(source, self._first, self._end, False, sys.maxsize, source.sequences())
        return [name_in(entry) for entry in entries]

    def values(self, reverse: bool, limit: int | None, offset: int) -> list[Any]:
        """Like `names`, but return the items' values."""
        return [self.fetch(name) for name in self.names(reverse, limit, offset)]

    def keys(self, reverse: bool, limit: int | None, offset: int) -> list[Any]:
        """Like `names`, but return the items' keys."""
        return [self._table.key_of(name) for name in self.names(reverse, limit, offset)]

    def _entries(self, reverse: bool, limit: int) -> list[bytes]:
        """Return up to `limit` entries of the range, without those of removed or expired items.

        The command's `OwnLayer` may still show such items, so we filter them by name.
        """
        own = self._own
        layer = self._layer
        first = self._first
        end = self._end
        if own is None or layer is None or not (layer.removed or layer.has_expired):
            return take(self._source, first, end, reverse, limit, self._sequences)

        existing: list[bytes] = []
        wanted = limit
        while True:
            some = take(layer, first, end, reverse, wanted, self._sequences)
            existing += self._existing(some, own, layer)
            if len(some) < wanted or len(existing) >= limit:
                return existing[:limit]
            first, end = rest_of(first, end, reverse, some[-1])
            wanted = max(limit - len(existing), FILTERED_ENTRIES_MIN)

    def _existing(self, entries: list[bytes], own: OwnChanges, layer: OwnLayer) -> list[bytes]:
        """Filter out removed and expired items, and hide the removed ones from later queries."""
        table = self._table
        existing = []
        expired_count = 0
        removed = set()
        for entry in entries:
            name = name_in(entry)
            if name in layer.removed:
                removed.add(name)
            elif not layer.has_expired or table.exists(name):
                existing.append(entry)
            else:
                expired_count += 1

        for name in removed:
            own.hide_removed(self._index, layer, name)
        if expired_count:
            own.hide_expired(self._index, layer, expired_count)
        return existing

    def distinct(self, subscript: tuple[Any, ...], reverse: bool, limit: int | None) -> list[Any]:
        """Up to `limit` values of the field that follows the subscript. This uses up the range."""
        layout = self._index.layout
        at = len(subscript)
        if at >= len(layout.queried):
            raise TypeError(
                f"{self._index.name} is sorted only by {layout.sorted_by}, so no field is left "
                "whose values it could list"
            )
        if limit is not None and limit < 0:
            raise ValueError(f"a limit cannot be negative, as {limit} is")
        if layout.is_by_key and self._table.has_str_keys:  # its entries have no sort keys
            return self.keys(reverse, limit, 0)

        selected = self._prefix_of_bound(subscript, None) or b""
        values: list[Any] = []
        while len(values) != limit and (entries := self._entries(reverse, 1)):
            value, prefix = self._field_in(entries[0], selected, at)
            values.append(value)
            # Jump over the other entries with this value.
            if reverse:
                self._end = prefix
            else:
                self._first = prefix + TOP
        return values

    def _field_in(self, entry: bytes, selected: bytes, at: int) -> tuple[Any, bytes]:
        """Return an entry's field at a position, and the entry up to the end of that field.

        A sort key does not tell an enum from its value, or a time's zone, so we ask the item.
        """
        layout = self._index.layout
        column = layout.queried[at]
        name = name_in(entry)
        if layout.is_by_key:
            key = self._table.key_of(name)
            values = [key[at] if isinstance(key, tuple) else key]
        else:
            values = [*column.values_in(self._visible_part(name))]  # a list has several
        for value in values:
            if value is not ...:
                prefix = selected + sort_key(standard(column.comparable(value)))
                if entry.startswith(prefix):
                    return value, prefix
        raise CommandError(
            f"{self._index.name} has sorted {self._table.store_name}[{name!r:.100}] by another "
            "value than it has now. An indexed property must depend on its item alone"
        )

    def count(self) -> int:
        """How many entries there are."""
        if self._hide_gone():
            return self._count_unfiltered()
        return len(self._entries(False, sys.maxsize))

    def sum(self) -> int | Decimal:
        """The sum of the entries' summands. Raises CommandError if it cannot be exact."""
        summand: Any = self._index.layout.summand
        total = Total()
        if self._hide_gone():
            mark = b""
            for _ in range(self._sequences):
                self._source.add_up(mark + self._first, mark + self._end, total, 1)
                mark += TOP
        else:
            for entry in self._entries(False, sys.maxsize):
                total.add(entry)
        value = total.value(summand.is_decimal)
        if value is None:
            raise self._unsummable_error(summand)
        return value

    def _unsummable_error(self, summand: Summand) -> CommandError:
        total = Total()
        for entry in self._entries(False, sys.maxsize):
            total.add(entry)
            if total.value(summand.is_decimal) is None:
                break
        return CommandError(
            f"{self._index.name} cannot add up {summand.title} of {self._table.store_name}"
            f"[{name_in(entry)!r:.100}], which is no finite int or Decimal with at most "
            f"{SUMMAND_DIGITS_MAX} digits on either side of the point. Correct that item"
        )

    def _hide_gone(self) -> bool:
        """Hide the removed and expired items. Returns False if the caller must filter them."""
        own = self._own
        layer = self._layer
        if own is None or layer is None:
            return True
        if layer.removed:
            for name in list(layer.removed):
                own.hide_removed(self._index, layer, name)
            layer.removed = set()  # an emptied set keeps its capacity, and is slow to walk
        if layer.has_expired:
            # This clears `has_expired` only if hiding them costs less than filtering this range.
            own.hide_expired(self._index, layer, self._count_unfiltered())
        return not layer.has_expired

    def _count_unfiltered(self) -> int:
        count = self._source.count(self._first, self._end)
        mark = b""
        for _ in range(1, self._sequences):
            mark += TOP
            count += self._source.count(mark + self._first, mark + self._end)
        return count

    # Pages

    def page(
        self,
        get: Callable[[str], Any],
        after: str | None,
        limit: int,
        reverse: bool,
        where: Callable[[Any], object] | None,
    ) -> tuple[list[Any], str | None]:
        """Return the items that follow the cursor `after`, and the next cursor or None.

        `get` makes a result from an item's name. A cursor has the fields and the name of the last
        item that was returned, so it marks an exact position even among items with equal fields. If
        `where` has rejected items behind that one, it has a bookmark too; see `bookmarks`.
        """
        if limit < 1:
            raise CommandError(f"a page needs a limit of at least 1, not {limit}")
        transaction = self._table.transaction
        has_bookmarks = transaction.current_rules().has_bookmarks
        position, bookmark = after or "", NO_BOOKMARK
        if after:
            try:
                if has_bookmarks:
                    position, bookmark = split_cursor(after)
                if position:
                    self._start_after(read_cursor(position), reverse)
            except (TypeError, ValueError, ArithmeticError, RecursionError):  # fmt: skip
                raise InvalidCursor(f"{after!r:.100} is not a cursor of this index") from None

        scanned_max = limit if where is None else max(limit, SCAN_ITEMS_MAX)
        seed = transaction.databases.seed
        # One more entry shows if a page follows.
        entries = self._entries(reverse, min(bookmark.end + scanned_max + 1, sys.maxsize))
        start = bookmark.passed_in(entries, seed)
        end = min(start + scanned_max, len(entries))

        items = []
        returned = 0  # how many entries there are up to the last item of the page
        for at in range(start, end):
            name = name_in(entries[at])
            if where is None or where(self.fetch(name)):
                items.append(get(name))
                returned = at + 1
                if len(items) == limit:
                    end = returned
                    break
        if end == len(entries):
            return items, None

        if not has_bookmarks:
            returned = end
        if returned:
            position = self._cursor(entries[returned - 1], name_in(entries[returned - 1]))
        if returned == end:
            return items, position
        return items, with_bookmark(position, end - returned, entries[end - 1], seed)

    def _cursor(self, entry: bytes, name: str) -> str:
        """Return the cursor for an entry."""
        return write_cursor(self._index.layout.fields_in(entry, self._visible_part(name)), name)

    def _visible_part(self, name: str) -> Any:
        """An item's value as far as the indexes need it, and as the running command sees it.

        It must come from the layer that made the item's entries, or it would not match them.
        """
        is_own = self._layer is not None and self._layer.has_item(name)
        if is_own or self._assigned is not None:
            return self._indexer.reader.indexed_part_of_copy(self.fetch(name))
        return self._stored_part(name)

    def _stored_part(self, name: str) -> Any:
        """An item's indexed part before the running command, with the changes in flight."""
        overlay = self._table.overlay
        if overlay is not None and name in overlay.items:
            return self._indexer.part_of_stored(name, overlay.items[name])
        return self._indexer.committed_part(name)

    def _start_after(self, cursor: list[Any], reverse: bool) -> None:
        """Narrow the range to the entries that follow a cursor."""
        # Even with a None among the fields, the position has no leading TOP. `take` applies the
        # range to all sequences of entries, and merges them without that byte. `cursor_prefix`
        # gives the fields' sort keys, and `end_of` the rest of an entry, so the item need not exist
        # any more.
        *fields, name = cursor
        entry = self._index.layout.cursor_prefix(fields) + self._indexer.end_of(name)
        if reverse:
            self._end = min(self._end, entry)
        else:
            self._first = max(self._first, entry + b"\0")
