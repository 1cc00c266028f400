"""Keeps the fields that another release has stored, and that this one does not know.

Release 2 adds `note` to `Order`, and release 1 still runs on the leader, or is deployed again. When
it ships an order, the note must stay. So a write remembers such fields for each object that it
fetches. An object that it stores gets those of the first of these that exists:

1. the same object, even if that had none;
2. for a whole item, the one that it replaces, as the columns of a row outlast an UPDATE, unless
   the write never fetched that one, and has plainly copied another;
3. an object of its class with equal known fields, which the value no longer has, as after a copy.
   If there are several, it must be part of the original of the record around it, or be of the same
   item, or share its very strings while the next one with other unknown fields does not. An item
   that stays in its dict is not taken for the original of one with only flags and small numbers;
4. an equal object that the value still has, if the two share their very strings.

Its position in a list counts for nothing. If Ann leaves, Bob must not inherit her `is_admin`.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterator
from contextlib import suppress
from enum import Enum
from functools import cache
from operator import is_
from typing import Any, Final, NamedTuple

from msgspec import ValidationError

from pyraft_fast._loggers import get_logger
from pyraft_fast.machines._values.codecs import (
    ENCODE,
    GIVEN,
    TAG,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.rare_codecs import Tagged
from pyraft_fast.machines._values.value_type import ValueType

logger = get_logger(__name__)

SMALL_MAX: Final = 100


class Record(NamedTuple):
    """An object with fields inside a value. `path` leads to it, as in ".lines[]"."""

    path: str
    codec: RecordCodec
    data: Any
    value: Any
    parent: Any = None  # the record that contains it

    @property
    def unknown(self) -> dict[Any, Any]:
        """What its data have besides its fields."""
        known = [*self.codec.tag, *(field.stored_name for field, _ in self.codec.fields)]
        if self.codec.is_array:  # such as a NamedTuple
            return dict(enumerate(self.data[len(known) :], len(known)))
        if getattr(self.value, "__pydantic_extra__", None) is not None:
            return {}
        return {name: item for name, item in self.data.items() if name not in (*known, TAG, GIVEN)}

    @property
    def contents(self) -> tuple[Any, bytes]:
        """The same for records whose class and known fields are equal."""
        return self.codec.cls, encode(self.codec.lower(self.value, ENCODE))

    @property
    def texts(self) -> Iterator[str]:
        """The strings in its known fields."""
        return (it for it in _leaves(self.codec.lower(self.value, ENCODE)) if type(it) is str)

    @property
    def is_commonplace(self) -> bool:
        """Whether its known fields could well be equal by chance."""
        return all(map(_is_commonplace, _leaves(self.codec.lower(self.value, ENCODE))))

    def is_dropped(self, name: str, paths: set[str]) -> bool:
        """Whether one of these paths names its field. In a recursive class, any depth counts."""
        if self.codec.is_recursive:
            starts = (path.rpartition(".") for path in paths)
            return any(last == name and self.path.startswith(start) for start, _, last in starts)
        return f"{self.path}.{name}" in paths

    def is_original_of(self, other: Record) -> bool:
        """Like `may_be_copied_to`, with a string as evidence.

        It must be one that no other fetch gives, unlike a single character or the tag in a union.
        """
        if not any(map(is_, self.texts, other.texts)) or not self.may_be_copied_to(other):
            return False
        again = other._replace(value=other.codec.lift(decode(other.contents[1]), ENCODE))
        texts = zip(self.texts, other.texts, again.texts, strict=False)
        return any(ours is theirs and ours is not fresh for ours, theirs, fresh in texts)

    def may_be_copied_to(self, other: Record) -> bool:
        """A copy has the very same strings. So a new `Plan("free")` is no copy of Ann's."""
        texts = [one.texts for one in (self, self, other)]
        # `lower` makes some strings anew each time, such as that of a path.
        return all(
            ours is theirs or ours is not again for ours, again, theirs in zip(*texts, strict=False)
        )


def _leaves(data: Any) -> Iterator[Any]:
    if isinstance(data, dict | list | tuple):
        for part in data.values() if isinstance(data, dict) else data:
            yield from _leaves(part)
    else:
        yield data


def _is_commonplace(leaf: Any) -> bool:
    is_small = isinstance(leaf, int) and abs(leaf) <= SMALL_MAX
    return is_small or not leaf or isinstance(leaf, Enum)


class UnknownFields:
    """The fields of another release in the values that one write has fetched.

    A `place` is a store's title and an item's name, or None for an argument.
    """

    def __init__(self) -> None:
        self.losses: dict[str, int] = defaultdict(int)  # by the path of the field
        self.clear()

    def clear(self) -> None:
        """The write has ended."""
        self.by_place: dict[Any, list[Record]] = {}
        self.unfetched: set[Any] = set()  # the places that the write has only assigned to
        self._by_object: dict[int, Record] = {}
        self._by_contents: dict[Any, list[Record]] = defaultdict(list)
        # The removed items whose unknown fields no other has got, by class and object.
        self._removed: dict[Any, OrderedDict[int, tuple[Any, Record]]] = defaultdict(OrderedDict)
        self._places: dict[int, Any] = {}  # of the items with unknown fields that stay, by object
        self._as_fetched: list[tuple[Record, Any]] = []  # with contents that may have changed since
        self._storing: list[Record] = []  # the objects of the value in `restore`
        self._twins: Counter[Any] = Counter()  # the same by parent and contents, once needed

    def note(self, place: Any, form: ValueType, data: Any, value: Any) -> None:
        """Remember the objects in a value that was just made from these decoded data."""
        records = [*records_in(form.codec, data, value)]
        if place is not None:
            self.by_place[place] = records
            if records and not records[0].path and records[0].unknown:
                self._places[id(value)] = place
        for record in records:
            self._by_object[id(record.value)] = record
            self._by_contents[contents := record.contents].append(record)
            self._as_fetched.append((record, contents))

    def note_removal(self, place: Any) -> None:
        """`done[id] = replace(todo.pop(id), ...)` looks like a new item, so it is only logged."""
        for record in self.by_place.get(place, [])[:1]:
            if self._places.pop(id(record.value), None):
                self._removed[record.codec.cls][id(record.value)] = place, record

    def _alike(self, record: Record) -> list[Record]:
        """The objects with its contents. Its original may have been changed before the copy."""
        if (wanted := record.contents) not in self._by_contents:
            pending, self._as_fetched = self._as_fetched, []
            for one, fetched in pending:
                with suppress(ValidationError, TypeError, ValueError, OverflowError):  # not valid
                    if (contents := one.contents) != fetched:
                        self._by_contents[contents].append(one)
        return self._by_contents.get(wanted, [])

    def note_plain(self, form: ValueType, value: Any) -> None:
        """Remember the objects of a value that had no unknown fields, and may have changed."""
        with suppress(ValidationError, TypeError, ValueError, OverflowError):  # not valid yet
            self.note(None, form, decode(form.keep(value)), value)

    def restore(self, place: Any, form: ValueType, data: Any, value: Any) -> Any:
        """Add unknown fields to the decoded data of a value that replaces the one at `place`."""
        records, before = [*records_in(form.codec, data, value)], self.by_place.get(place, [])
        taken, new = {id(record.value) for record in records}, set()
        sources: dict[int, Record | None] = {}
        self._storing, self._twins = records, Counter()
        for record in records:
            source = sources[id(record)] = self._by_object.get(id(record.value)) or self._source(
                record, sources.get(id(record.parent)), before, taken, place in self.unfetched
            )
            removed = self._removed[record.codec.cls]
            if source is None:
                new.add(record.path)
                if removed and not record.path:
                    self._count_losses(*removed.popitem(last=False)[1])
                continue
            removed.pop(id(source.value), None)
            taken.add(id(source.value))
            for name, item in source.unknown.items():
                if isinstance(record.data, list):
                    record.data.extend([item] * (name == len(record.data)))
                elif not record.is_dropped(name, form.traits.dropped):
                    record.data.setdefault(name, item)
        for record in before if new else ():
            if record.path in new and id(record.value) not in taken:
                self._count_losses(place, record)
        return data

    def _source(
        self, record: Record, parent: Record | None, before: list[Record], taken: set[int],
        is_unfetched: bool,
    ) -> Record | None:  # fmt: skip
        """The object whose unknown fields a new one gets.

        `parent` is the source of the record that contains it. `before` are those of the same place.
        """
        is_item = before and not (record.path or before[0].path)
        alike = self._alike(record)
        if is_item and before[0].codec.cls is record.codec.cls:
            is_copy = is_unfetched and len(alike) == 1 and alike[0].is_original_of(record)
            return alike[0] if is_copy else before[0]
        free, own = [one for one in alike if id(one.value) not in taken], {*map(id, before)}
        near = [one for one in free if parent is not None and one.parent is parent]
        if near := near or [one for one in free if id(one) in own]:
            if not self._has_lost_twin(record, near, alike):
                return near[0]
            free = near
        if not free:  # as after `parcels.append(copy(parcels[0]))`
            free = [one for one in alike if one.unknown and one.is_original_of(record)]
        copied = next((one for one in free if one.may_be_copied_to(record)), None)
        rival = copied and next((one for one in free if one.data != copied.data), None)
        if copied is None or (rival and rival.may_be_copied_to(record)):
            return None
        place = self._places.get(id(copied.value))
        if place and record.is_commonplace:
            _warn_unsure(record.codec.cls.__name__, place[0])
            return None
        return copied

    def _has_lost_twin(self, record: Record, near: list[Record], alike: list[Record]) -> bool:
        """Whether one of several equal records is gone, so that their order tells nothing."""
        if all(one.data == near[0].data for one in near):
            return False
        self._twins = self._twins or Counter((id(it.parent), it.contents) for it in self._storing)
        fetched = sum(one.parent is near[0].parent for one in alike)
        return self._twins[id(record.parent), record.contents] < fetched

    def _count_losses(self, place: Any, record: Record) -> None:
        for name in record.unknown:
            path = f"{place[0]}{record.path}.{name}"
            count = self.losses[path] = self.losses[path] + 1
            if count & (count - 1) == 0:
                logger.warning(
                    "a write has replaced a %s in %s[%r], and has lost the field %r, which this "
                    "release does not know (%d so far); to keep it, change the object in place",
                    record.codec.cls.__name__, *place, name, count,
                )  # fmt: skip

    def restored(self, place: Any, form: ValueType, stored: bytes, value: Any) -> bytes:
        """Like `restore`, for a value that was just encoded as `stored`."""
        data = self.restore(place, form, decode(stored), value)
        return stored if data == decode(stored) else encode(data)


@cache
def _warn_unsure(kind: str, title: str) -> None:
    logger.warning(
        "a write has stored a %s that equals an item of %s; if it is a copy, it lacks the fields "
        "that this release does not know", kind, title,
    )  # fmt: skip


def records_in(
    codec: Codec, data: Any, value: Any, path: str = "", parent: Record | None = None
) -> Iterator[Record]:
    """Walk decoded data and their value side by side, and yield each object with fields."""
    inner: Any = ()
    if isinstance(codec, Tagged):  # only the data are a pair of name and value
        if isinstance(pair := codec.member(data), TupleCodec):
            inner = [("[1]", pair.items[1], data[1], value)]
    elif isinstance(codec, Choice):
        inner = [("", codec.member(data), data, value)]
    elif isinstance(codec, RecordCodec):
        if not isinstance(data, list | tuple if codec.is_array else dict):  # pydantic has read it
            return
        yield (parent := Record(path, codec, data, value, parent))
        fields, get = codec.by_name(data), dict.get if isinstance(value, dict) else getattr
        inner = [
            (
                f".{field.stored_name}",
                child,
                fields[field.stored_name],
                get(value, field.name, None),
            )
            for field, child in codec.fields
            if field.stored_name in fields
        ]
    elif isinstance(codec, MapCodec):
        pairs = zip(data.values(), value.values(), strict=False)
        inner = (("[]", codec.item, *pair) for pair in pairs)
    elif isinstance(codec, TupleCodec):
        steps = [f"[{at}]" for at in range(len(data))]
        inner = zip(steps, codec.items, data, value, strict=False)
    elif isinstance(codec, ItemsCodec):
        data = codec.elements(data)
        if isinstance(value, (set, frozenset)):  # stored in another order
            members = {item: item for item in value}
            copies = decode(encode(data))  # `lift` may reuse its data
            value = [members.get(codec.item.lift(item, ENCODE)) for item in copies]
        inner = (("[]", codec.item, *pair) for pair in zip(data, value, strict=False))
    for step, child, part, item in inner:
        if isinstance(part, (dict, list)) and item is not None:
            yield from records_in(child, part, item, path + step, parent)
