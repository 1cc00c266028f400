"""Connects a declared `Index` to one node's table, and catches queries that would mislead.

`by_owner["ann"]` makes a new `Index` object for each subscript. They all share one `IndexBinding`,
which has the entries.
"""

from typing import Any

from pyraft_fast.machines._indexes.entries import Entries, Layout, count_equal, fields_of_bound
from pyraft_fast.machines._indexes.indexer import Indexer
from pyraft_fast.machines._indexes.layers import TOP
from pyraft_fast.machines._state.tables import StoredDict


class IndexBinding:
    """One index on one node.

    The indexes of a table share their `Indexer`, so that a changed item is decoded only once.
    """

    def __init__(
        self,
        table: StoredDict,
        fields: tuple[str, ...],
        unique: bool,
        sums: tuple[str, ...],
        name: str,
    ) -> None:
        # All versions of a class share the list `watchers`, but each needs its own indexer.
        known = [
            watcher
            for watcher in table.watchers
            if isinstance(watcher, Indexer) and watcher.table is table
        ]
        self.indexer = known[0] if known else Indexer(table)
        self.entries = Entries(Layout(table.form, fields, table.key_form), unique, name)
        self.summed = {
            field: Entries(Layout(table.form, fields, table.key_form, field), False, name)
            for field in sums
        }
        for entries in (self.entries, *self.summed.values()):
            self.indexer.add(entries)
        # An index by keys that have no order has no columns. It still takes one subscript, so that
        # the query can explain the problem.
        self.field_count = len(self.entries.layout.queried) or 1
        self.has_text_order = self.entries.layout.has_text_order

    @property
    def has_old_query_rules(self) -> bool:
        """Whether every node runs this write, and some may lack our checks for misleading queries.

        We must then skip those checks too, or the nodes' states would diverge.
        """
        return self.indexer.has_old_query_rules()

    def fields_for_get(self) -> int:
        """Return the length of the longest tuple for which `Index.get` runs a query.

        A write that every node runs may select from an index by key only from level 8 on. Below,
        such a query raises TypeError, but `get((1, 2))` must give None, as on nodes with an earlier
        release. Returning 1 makes `get` stop before the query.
        """
        if self.entries.layout.is_by_key and not self.indexer.has_key_ranges():
            return 1
        return self.field_count

    def refuses_mistakes(self) -> bool:
        """Whether the running command's level lets it fail for a likely mistake."""
        return bool(self.indexer.table.transaction.refuses_mistakes())

    def range_of(self, bounds: tuple[Any, ...], low: Any, high: Any) -> tuple[Any, Any]:
        """Raise TypeError for positional `bounds`, since `values("acme", 7)` reads like a lookup.

        In a log entry of an earlier level they are the two ends of a range, which this returns.
        """
        name = self.entries.name
        is_lone = len(bounds) == 1 and high is None
        if self.indexer.table.transaction.refuses_unsafe_arguments():
            raise TypeError(
                f"a query of {name} takes no positional values. To select by the first fields, "
                f"write {name}[value].values() or {name}[value, other].values(); for a range, "
                f"{name}.values(low=first, high=last)"
            )
        # A handler may have stored these two texts.
        if low is not None or len(bounds) + (high is not None) > 2:
            raise TypeError(f"a range of {name} has two bounds, `low` and `high`")
        if is_lone and self.refuses_mistakes():
            raise TypeError(
                f"a query of {name} takes no lone positional value. To select by a value, write "
                f"{name}[value].values(); for a range, {name}.values(low=first)"
            )
        return bounds if len(bounds) == 2 else (bounds[0], high)

    def check_range(self, low: Any, high: Any, selected_fields: int) -> None:
        """Raise TypeError for a range of numbers or addresses that are sorted by their text.

        For other such types, like paths, the order of the text may be just what is meant. The
        query says so by a bound that is itself text.
        """
        # The order does not matter for fields that the subscript or two equal bounds fix.
        equal_fields = count_equal(low, high)
        columns = self.entries.layout.columns[selected_fields + equal_fields :]
        for bound in (low, high):
            for column, value in zip(columns, fields_of_bound(bound)[equal_fields:], strict=False):
                if not column.is_sorted_as_text:
                    continue
                problem = (
                    f"{self.entries.name} sorts {'.'.join(column.path) or 'its values'} as text, "
                    "in which 10 comes before 9. Index a property of a record that returns an int, "
                    "a float or a str in the order that you need"
                )
                if column.misorders(value) and not self.has_old_query_rules:
                    raise TypeError(f"this range would miss items, because {problem}")
                if not isinstance(value, str) and self.refuses_mistakes():
                    raise TypeError(f"{problem}. If you mean that order, pass the bound as a str")

    def unique_prefixes(self, name: str, stored: Any) -> list[bytes]:
        """The sort keys that a stored value may share with no other, if the index is unique."""
        prefixes = self.indexer.entries_of_stored(self.entries, name, stored, b"")
        return [prefix for prefix in prefixes if not prefix.startswith(TOP)]  # any may have None
