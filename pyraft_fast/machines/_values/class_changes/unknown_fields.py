"""Keeps the fields that another release has stored, and that this one does not know.

Release 2 adds `note` to `Order`, and is rolled back. When release 1 ships an order, the note must
stay, like a column under an ORM. So a record that a write stores gets the unknown fields of:

1. the same object, if the write has fetched it, even if it had none;
2. otherwise, for a whole item, the item that it replaces, even if that had none. Both must have the
   same class, and the write must not have removed the key in between;
3. otherwise, the fetched record that it equals, unless it equals several that disagree on them.

Only the first is certain. So we warn if a write has met unknown fields in a class, and stores a new
record of it. Positions count for nothing: if Ann leaves a list, Bob must not get her `is_admin`.

The reverse case is an argument from an older caller, which lacks one of our fields. It may be a
changed copy of a stored record, so its default must not overwrite a value of that field.

The codecs call `lifted` and `lowered` for each record of an item. Nothing is put into the program's
objects, or `Order(**vars(order))` would fail.
"""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from msgspec import ValidationError

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.machines._values.class_changes.walk import Record, records_in
from pyraft_fast.machines._values.codecs import GIVEN, Codec, RecordCodec
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import (
    CONTENTS,
    ENCODE,
    KEEP_LIMITED,
    LEGACY_STORE_LIMITED,
)
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records.record_fields import RecordField
from pyraft_fast.machines._values.value_type import ValueType

logger = get_logger(__name__)

type Place = tuple[str, str]  # an item's table, such as "shop.orders", and its stored key
type FieldName = str | int  # a position, in a record that is stored like a tuple
type Fields = dict[FieldName, Any]
type Original = tuple[RecordCodec, Any, Fields]  # a fetched record with its unknown fields
NOT_STORABLE: Final = (ValidationError, TypeError, ValueError, OverflowError)
ABSENT: Final = b""  # in place of the encoded value of a field that a record lacks
# The three fates of an unknown field in a new record, as the warning words them.
LOST: Final = "is missing from it"
FROM_KEY: Final = "comes from the item that it replaces"
FROM_EQUAL: Final = "comes from an equal record"


class Notice(NamedTuple):
    """A warning about one unknown field of a new record, which was stored in `store_name`."""

    store_name: str
    class_name: str
    field: FieldName
    outcome: str


class Item(NamedTuple):
    """An item that a write has fetched."""

    value_type: ValueType
    stored: bytes
    value: Any


def with_declared_only(
    value_type: ValueType, data: Any, value: Any, is_declared: Callable[[type, FieldName], bool]
) -> Any:
    """Return a copy of an argument's data with only those unknown fields that a class declares.

    A key that its class ignores, such as a visitor's `"is_admin": true`, must not wait in the
    state for a release that adds this field. The result is None if no unknown field is left.
    """
    data = decode(encode(data))
    has_unknown = False
    for record in [*records_in(value_type.codec, data, value)]:
        undeclared = [name for name in record.unknown if not is_declared(record.codec.cls, name)]
        for name in reversed(undeclared):  # an array must lose its last positions first
            del record.data[name]
        has_unknown |= bool(record.unknown)
    return data if has_unknown else None


def lacking_fields(record: Record) -> list[tuple[RecordField, Codec]]:
    """Return the fields of a Python caller's record that its class seems not to have.

    Senders fill in their own defaults, except in raw input for pydantic, and except for a model's
    None that stands for "not given". They list the optional keys that a TypedDict leaves out.
    """
    codec = record.codec
    is_instance = GIVEN in record.data or not models.is_validated(codec.cls)
    if record.value is None or not is_instance:
        return []
    if type(record.value) is dict and entry_allows(WHOLE_VALUES):
        omitted = record.data.get(GIVEN, ())
        return [pair for pair in record.lacking if pair[0].stored_name not in omitted]
    return [
        (field, inner)
        for field, inner in record.lacking
        if field.has_default and not (codec.may_omit and _field_of(record.value, field) is None)
    ]


def omit_lacking(value_type: ValueType, sent: Any, data: Any, value: Any) -> Any:
    """Return a copy of an argument's `data` without the fields that it was not `sent` with."""
    codec = value_type.codec
    lacking = {
        id(record.value): lacking_fields(record) for record in records_in(codec, sent, value)
    }
    data = decode(encode(data))
    for record in [*records_in(codec, data, value)]:
        for field, _ in lacking.get(id(record.value), ()):
            if record.codec.is_array:
                record.data.pop()
            else:
                record.data.pop(field.stored_name, None)
                if type(record.value) is dict and field.name not in record.value:
                    record.data[GIVEN].remove(field.stored_name)
    return data


def _field_of(record: Any, field: RecordField) -> Any:
    return record.get(field.name) if isinstance(record, dict) else getattr(record, field.name)


def _values_of(value_type: ValueType, stored: bytes, cls: type, name: str) -> Counter[bytes]:
    """Count the encoded values of one field, in all records of a class within a stored item."""
    records = records_in(value_type.codec, decode(stored), value_type.fetch(stored))
    found = (record.codec.by_name(record.data) for record in records if record.codec.cls is cls)
    return Counter(encode(entries[name]) if name in entries else ABSENT for entries in found)


class UnknownFields:
    """The unknown fields in the values that one write has fetched.

    The transaction decodes items with `fetch`, and encodes them with `keep`. Both use a purpose
    from `noting(self)`, which makes the codecs call this object for each record. After the write
    come `report` and `clear`. An *original* is a record that the write has fetched or received.
    """

    def __init__(self) -> None:
        self._encoding = ENCODE.noting(self)
        self._storing = KEEP_LIMITED.noting(self)
        self._storing_legacy = LEGACY_STORE_LIMITED.noting(self)
        self._counts: Counter[tuple[str, Notice]] = Counter()  # by command; it outlasts the write
        self.clear()

    def clear(self) -> None:
        """Forget the write that has ended."""
        self.items: dict[Place, Item] = {}
        self._originals: dict[int, Original] = {}  # by the id of the record
        self._names: dict[type, set[FieldName]] = {}  # of the unknown fields of each class
        # The defaults that older callers' records have got, by class and stored name.
        self._made_up: dict[tuple[type, str], set[bytes]] = {}
        self._notices: dict[Notice, str] = {}  # each with the first item that it concerns

        # The index for rule 3, with None where equal originals disagree. Filling it means encoding
        # them all, so they wait in the two lists until a new record needs it.
        self._by_contents: dict[tuple[type, bytes], Fields | None] = {}
        self._unindexed: list[Original] = []
        self._unindexed_items: list[Item] = []

        # The item that is being encoded, and the one whose key it takes.
        self._place: Place | None = None
        self._value: Any = None
        self._replaced: Item | None = None

    # Fetching

    def fetch(self, place: Place, value_type: ValueType, stored: bytes) -> Any:
        """Decode an item, and remember its records. Raises ValidationError."""
        item = Item(value_type, stored, value_type.fetch(stored, self._encoding))
        self.items[place] = item
        self._unindexed_items.append(item)
        return item.value

    def note(self, value_type: ValueType, data: Any, value: Any) -> None:
        """Remember the records of a value that was made from these data, such as an argument."""
        for record in records_in(value_type.codec, data, value):
            self.lifted(record.codec, record.value, record.unknown)

    def note_lacking(self, record: Record) -> None:
        """Remember the defaults of the fields that an older caller's record has come without."""
        for field, codec in lacking_fields(record):
            with suppress(*NOT_STORABLE):
                default = ABSENT
                if type(record.value) is not dict or field.name in record.value:
                    default = encode(codec.lower(_field_of(record.value, field), ENCODE))
                self._made_up.setdefault((record.codec.cls, field.stored_name), set()).add(default)

    def note_plain(self, value_type: ValueType, value: Any) -> None:
        """Remember the records of a value that was fetched before any unknown field was met.

        They have none, and under rule 1 they must not inherit those of another record.
        """
        with suppress(*NOT_STORABLE):  # the write may have left it invalid for the moment
            self.note(value_type, decode(encode(value_type.root.lower(value, ENCODE))), value)

    def lifted(self, codec: RecordCodec, record: Any, unknown: Fields) -> None:
        """Remember a decoded record. Holding on to it keeps its id from being reused."""
        original = self._originals[id(record)] = codec, record, unknown
        self._unindexed.append(original)
        if unknown:
            self._names.setdefault(codec.cls, set()).update(unknown)

    # Storing

    def keep(
        self,
        place: Place,
        value_type: ValueType,
        value: Any,
        before: Any,
        is_new: bool,
        is_legacy: bool = False,
    ) -> bytes:
        """Encode an item like `ValueType.keep`, and add the unknown fields of its records.

        Pass `is_new` if the write has removed the key before setting it, so that rule 2 is skipped.
        Otherwise the transaction must `fetch` the replaced item first, even if the write has not
        read it. `is_legacy` selects the checks and the format from below level 7.

        `before` has the item's stored bytes, if any. A value that still encodes to them is accepted
        even if it breaks the current limits, since the write may only have looked at it.
        """
        self._place, self._value = place, value
        self._replaced = None if is_new else self.items.get(place)
        strictly = self._storing_legacy if is_legacy else self._storing
        stored: bytes = value_type.encoded(value, before, strictly, self._encoding)
        if self._made_up:
            old = before if self._replaced is None else self._replaced.stored
            if type(old) is bytes and old != stored:
                self._refuse_overwriting(value_type, old, stored)
        return stored

    def _refuse_overwriting(self, value_type: ValueType, old: bytes, new: bytes) -> None:
        """Raise TypeError if an item trades a value for a default that the caller has not sent."""
        for (cls, name), defaults in self._made_up.items():
            if cls in value_type.traits.all_classes:
                had, has = (_values_of(value_type, stored, cls, name) for stored in (old, new))
                if (had - has).keys() - {ABSENT} and not defaults.isdisjoint(has - had):
                    raise TypeError(
                        f"the caller's {cls.__name__} lacks the field {name!r}, whose stored value "
                        "would be overwritten: upgrade the caller, or let it fetch the record and "
                        "change it in place"
                    )

    def restore(self, place: Place | None, value_type: ValueType, data: Any, value: Any) -> Any:
        """Add the unknown fields of the records in `value` to its `data`, and return `data`.

        This is for arguments that are encoded again, for the log or to be stored in a timer.
        They replace no item, so rule 2 does not apply. `place` only names an item in warnings.
        """
        self._place, self._replaced = place, None
        for record in [*records_in(value_type.codec, data, value)]:
            # For a dict, `by_name` returns the data themselves. For an array, it makes a new dict,
            # whose values we must copy back. Unknown positions come last in it.
            fields = record.codec.by_name(record.data)
            self.lowered(record.codec, record.value, fields)
            if record.codec.is_array:
                record.data[:] = fields.values()
        return data

    def lowered(self, codec: RecordCodec, record: Any, data: dict[Any, Any]) -> None:
        """Add a record's unknown fields to the data of its known ones.

        The codec calls this while it encodes, and `data` is changed in place. A record that is an
        original gets its own fields back, by rule 1. Any other is new, and falls under rule 2 or 3.
        """
        # Skip a class in which we have met no unknown fields. Those of a TypedDict may be listed
        # under its own class or under `dict`; see `_class_of`.
        if codec.cls not in self._names and self._class_of(codec) not in self._names:
            return
        original = self._originals.get(id(record))
        if original is None:
            unknown = self._inherited(codec, record)
        else:
            _, _, unknown = original
        for name, item in unknown.items():
            data.setdefault(name, item)

    def _inherited(self, codec: RecordCodec, record: Any) -> Fields:
        """Find unknown fields for a record that the write has made, and queue the warnings."""
        unknown, source = self._of_replaced(codec, record), FROM_KEY
        if unknown is None:
            unknown, source = self._of_equal(codec, record), FROM_EQUAL

        store_name, key = self._place or ("", "")
        # If the class itself is not listed, it is a TypedDict that `_class_of` counts as `dict`.
        for name in self._names.get(codec.cls) or self._names[dict]:
            outcome = source if name in unknown else LOST
            self._notices.setdefault(Notice(store_name, codec.cls.__name__, name, outcome), key)
        return unknown

    def _of_replaced(self, codec: RecordCodec, record: Any) -> Fields | None:
        """Apply rule 2, if the record is a whole item that replaces one of the same class.

        Otherwise the result is None.
        """
        replaced = self._replaced
        if replaced is None or id(replaced.value) not in self._originals:
            return None

        # Usually the whole item is `_value` itself. But if the write has assigned a dict, the codec
        # has made a new record from that, so we recognize it by having the item's codec. That
        # proves nothing for a class that contains itself, whose inner records have that codec too.
        is_outermost = codec is replaced.value_type.codec and not codec.is_recursive
        if record is not self._value and not is_outermost:
            return None

        replaced_codec, _, unknown = self._originals[id(replaced.value)]
        return unknown if replaced_codec.cls is codec.cls else None

    def _of_equal(self, codec: RecordCodec, record: Any) -> Fields:
        """Apply rule 3: return the unknown fields on which all equal originals agree."""
        if self._unindexed:
            self._index_originals()
        return self._by_contents.get(self._contents(codec, record)) or {}

    def _index_originals(self) -> None:
        """Index each original as it was fetched and as it is now; either may have been copied."""
        # The write may have changed the objects since, so we decode their stored bytes once more.
        as_fetched = UnknownFields()
        for value_type, stored, _ in self._unindexed_items:
            value_type.fetch(stored, as_fetched._encoding)
        for original in (*self._unindexed, *as_fetched._unindexed):
            with suppress(*NOT_STORABLE):
                self._index(*original)
        self._unindexed, self._unindexed_items = [], []

    def _index(self, codec: RecordCodec, record: Any, unknown: Fields) -> None:
        contents = self._contents(codec, record)
        rival = self._by_contents.setdefault(contents, unknown)
        if encode(rival) != encode(unknown):  # as bytes, since NaN equals nothing
            self._by_contents[contents] = None

    def _contents(self, codec: RecordCodec, record: Any) -> tuple[type, bytes]:
        """Return a key that is equal for records with the same class and known fields."""
        return self._class_of(codec), encode(codec.lower(record, CONTENTS))

    def _class_of(self, codec: RecordCodec) -> type:
        """Return the class by which a record is matched with originals.

        Inside a type that pydantic stores, we see a TypedDict only as `dict`. Once such a record
        has had unknown fields, all TypedDicts count as that one class.
        """
        return dict if dict in self._names and issubclass(codec.cls, dict) else codec.cls

    def report(self, command: str) -> None:
        """Log the warnings of a write that has succeeded, each on its 1st, 2nd, 4th ... time."""
        for notice, key in self._notices.items():
            self._counts[command, notice] += 1
            count = self._counts[command, notice]
            # Only a power of two has a single bit set.
            if count.bit_count() > 1:
                continue
            where = f"{notice.store_name}[{key!r:.100}]" if notice.store_name else "a timer"
            logger.warning(
                "%s has stored a new %s in %s. The field %r, which this release does not know, %s "
                "(%d so far). To keep a record's own fields, change it in place",
                command,
                notice.class_name,
                where,
                notice.field,
                notice.outcome,
                count,
            )
