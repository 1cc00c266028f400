"""The part of a machine that a reader follows with `of`: a dict, or a selection of an index."""

import contextlib
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._feed.feed import Feed, StateCopy
from pyraft_fast.machines._feed.frozen import LazyItems
from pyraft_fast.machines._feed.topics import Topic
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._state.tables import StoredDict


class Selection:
    """The items that a subscript selects from an index.

    In the function that `of` takes, it stands in for the index, whose queries need a command.
    """

    def __init__(self, feed: Feed, index: Index[Any]) -> None:
        self._feed = feed
        self._index = index
        self._table: StoredDict = index._binding.indexer.table
        self.attribute = self._table.attribute

    def __getitem__(self, fields: Any) -> Selection:
        return Selection(self._feed, self._index[fields])

    def topic(self, machine: Machine) -> Topic:
        """Return the topic that has the changes of these items. Run this as a read."""
        index = self._index
        index.keys(limit=0)  # raises for a subscript of the wrong type
        layout = index._binding.entries.layout
        return self._feed.topic_of_selection(self._table, layout, index._subscript)

    def whole(self, machine: Machine) -> StateCopy:
        """Capture the items as they are now. Run this as a read."""
        table = self._table
        whole = self._feed.empty_copy(self.topic(machine))
        # An expired item counts until the log removes it, since a write may still renew it.
        names = self._index._query(None, None).committed_names()
        # A reader's loop keeps this until its next change, so the values stay encoded.
        stored = {table.read_key(name): table.committed_value(name) for name in names}
        whole.values = {self.attribute: LazyItems(table, stored)}
        return whole


def part_of(feed: Feed, machine: Machine, select: Callable[[Any], Any]) -> StoredDict | Selection:
    """Find out what a function such as `lambda shop: shop.orders` selects. Raises ConfigError."""
    parts = {**vars(machine)}
    tables = {name: part for name, part in parts.items() if isinstance(part, StoredDict)}
    # Only commands may use a dict, so its name stands in for it.
    choices: dict[str, Any] = {name: name for name in tables}
    choices |= {name: Selection(feed, one) for name, one in parts.items() if isinstance(one, Index)}

    with contextlib.suppress(AttributeError, KeyError, TypeError):
        choice = select(SimpleNamespace(**choices))
        return choice if isinstance(choice, Selection) else tables[choice]
    raise ConfigError(
        "`of` must select a dict of the machine, or an index with a subscript for its first "
        f"fields, and call no method of those. The machine has {', '.join(choices) or 'none'}"
    )
