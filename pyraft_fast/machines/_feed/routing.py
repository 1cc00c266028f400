"""Finds the selections of an index that a change concerns, whatever the number of readers.

A selection such as `by_customer["ann"]` is known by its *prefix*, the sort keys of its subscript.
We compute an item's prefixes before and after the change. If Ann's order passes to Bob, Bob's topic
gets the order, and Ann's a removal. No membership is kept, so a reader can resume on any node.
"""

from typing import Any
from weakref import WeakValueDictionary

import msgspec

from pyraft_fast._native._index import prefixes, sort_key
from pyraft_fast.machines._feed.topics import NEVER, BufferedChange, Place, Topic
from pyraft_fast.machines._indexes.cutting import cutter_for
from pyraft_fast.machines._indexes.entries import Layout
from pyraft_fast.machines._indexes.field_reader import FieldReader
from pyraft_fast.machines._indexes.layers import TOP
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.data.standard_values import standard


class Router:
    """The topics of one index, for subscripts of `field_count` fields. Serving thread only.

    Every selection with a buffered change has a topic, even without a reader. So a thousand readers
    can resume at once, and none has to search the changes of the others.
    """

    def __init__(self, table: StoredDict, layout: Layout, field_count: int) -> None:
        self._table = table
        self._layout = layout
        self._columns = layout.queried[:field_count]
        # Even without a subscript we need a field, which shows whether the index has an item.
        count = field_count or 1
        self._extractors = layout.extractors[:count]
        self._cutter = layout.cutter and cutter_for(table.form.codec, layout.columns[:count])
        self._reader = FieldReader(table, [layout])
        # A topic lives as long as a reader or the feed's buffer refers to it.
        self._topics: WeakValueDictionary[bytes, Topic] = WeakValueDictionary()
        self._unrouted: Place = NEVER  # the newest change whose selections are unknown

    def topic(self, subscript: tuple[Any, ...], missing: Place) -> Topic:
        """The topic of a selection. `missing` is the newest change that the feed may lack."""
        return self._topic(self._prefix_of(subscript), missing)

    def _topic(self, prefix: bytes, missing: Place) -> Topic:
        topic = self._topics.get(prefix)
        if topic is None:
            topic = self._topics[prefix] = Topic(max(missing, self._unrouted))
        return topic

    def route(self, change: BufferedChange, missing: Place) -> list[Topic]:
        """Add a change to the topics that it concerns, and return those that have got it.

        If we cannot tell them, all readers have to ask the index again.
        """
        # Another version of the class may give the same bytes another meaning.
        is_known = change.view is self._table and change.before is not ...
        old = self._prefixes(change.name, change.before) if is_known else None
        new = self._prefixes(change.name, change.stored) if is_known else None
        if old is None or new is None:
            self._unrouted = change.entry, change.place
            return self.restart(self._unrouted)

        topics = []
        for prefix in old | new:
            topic = self._topic(prefix, missing)
            topic.add(change if prefix in new else change._replace(stored=None))
            topics.append(topic)
        return topics

    def restart(self, missing: Place) -> list[Topic]:
        """Restart all topics, and return those whose readers must be woken."""
        self._unrouted = missing
        topics = [*self._topics.values()]
        for topic in topics:
            topic.restart(missing)
        return [topic for topic in topics if topic.waiting]

    def _prefixes(self, name: str, stored: Any) -> set[bytes] | None:
        """The selections that have an item, or None if only another release can read it."""
        if stored is None:
            return set()
        if self._layout.is_by_key:
            try:
                key = self._table.key_of(name)
                return {self._prefix_of(key if isinstance(key, tuple) else (key,))}
            except msgspec.ValidationError, TypeError, ValueError:
                return None

        if self._cutter is not None and (cut := self._cutter.entry(stored, b"")) is not None:
            keys = [cut]
        else:
            part = self._reader.read(stored)
            if self._reader.is_unreadable and self._layout.gap_of(part) is not None:
                return None
            keys = prefixes(self._extractors, self._layout.list_path, part)
        # TOP marks an entry that has a None or a NaN.
        return {key.lstrip(TOP) if self._columns else b"" for key in keys}

    def _prefix_of(self, fields: tuple[Any, ...]) -> bytes:
        pairs = zip(self._columns, fields, strict=False)
        return b"".join([sort_key(standard(column.comparable(value))) for column, value in pairs])
