# cython: binding=False, wraparound=False
"""A `Codec` is a tree that follows a type, with one class for each kind of type.

It has two passes. `lower` checks a value and turns it into data that msgspec encodes faithfully.
`lift` turns decoded data back, fills in defaults, and notes what the data lack or have in excess.
The state, arguments and answers differ only in the `Purpose` of the pass.

The layout is msgspec's own wherever it has one. `tree` builds codecs, and `rare_codecs` has the
kinds that need not be compiled.
"""

from __future__ import annotations

import copy
import re
from collections import abc, deque
from collections.abc import Callable, Iterator
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec import UNSET, ValidationError
from msgspec import inspect as kinds

from pyraft_fast._native._records import values_in_order
from pyraft_fast.machines._values import leaves, models, notices, records
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.plain import (
    decode,
    descend,
    encode,
    from_json,
    plain,
    rank,
    to_json,
)
from pyraft_fast.machines._values.purpose import (
    ANSWER,
    CALL,
    CONVERTED_CALL,
    ENCODE,
    KEY,
    RETURN,
    STORE,
    STORE_LIMITED,
    Purpose,
)

__all__ = ["ANSWER", "CALL", "CONVERTED_CALL", "ENCODE", "STORE", "STORE_LIMITED", "Purpose"]

TAG: Final = "@type"  # names the class of a value in a union of dataclasses
GIVEN: Final = "@given"  # lists the fields that the caller has set in a pydantic model
DECIMAL_NAN: Final = "Decimal('NaN') is refused, because comparing it raises an error"
MERGED: Final = "differ only in a field that this release lacks or does not compare"
UTC: Final = timezone.utc
SEQUENCES: Final = (list, tuple, set, frozenset)
BUFFERS: Final = (bytearray, memoryview)
LISTED: Final = (*SEQUENCES, TableKeys, TableValues)  # as in `return self.orders.values()`
CLASSES: Final = {
    kinds.NoneType: type(None), kinds.BoolType: bool, kinds.IntType: int, kinds.FloatType: float,
    kinds.StrType: str, kinds.BytesType: bytes, kinds.DateTimeType: datetime, kinds.DateType: date,
    kinds.TimeType: time, kinds.TimeDeltaType: timedelta, kinds.DecimalType: Decimal,
    kinds.UUIDType: UUID,
}  # fmt: skip
DECIMAL: Final = re.compile(r"-?([0-9]+(\.[0-9]+)?(E[+-][0-9]{1,9})?|Infinity)")  # as `str` has it
# Where None is the key "null", these strings get one more backslash.
NULL_LIKE: Final = re.compile(r"\\*null")


def inside(error: Exception, step: str) -> ValidationError:
    """An error with one more step at the start of its path, in msgspec's notation."""
    text, _, path = str(error).partition(" - at `$")
    return ValidationError(f"{text} - at `${step}{path or '`'}")


def unexpected(name: str, data: Any) -> ValidationError:
    """The error for data of another kind."""
    return ValidationError(f"Expected `{name}`, got `{type(data).__name__}`")


class Codec:
    """One type."""

    def __init__(self) -> None:
        self.bare: Any = self  # without its constraints
        self.is_mutable = False
        self.is_foreign = False  # msgspec does not know the type

    def children(self) -> abc.Iterable[Codec]:
        """The bare types directly inside."""
        return ()

    def walk(self, seen: set[Codec]) -> Iterator[Codec]:
        """This type and all types inside it, each once."""
        return iter(_reachable(self, seen, []))

    def lower(self, value: Any, purpose: Purpose) -> Any:
        """Data for msgspec. Raises ValidationError or TypeError if they would not come back."""
        raise NotImplementedError

    def lift(self, data: Any, purpose: Purpose) -> Any:
        """The value in decoded data. Raises ValidationError."""
        raise NotImplementedError

    def fits(self, value: Any) -> bool:
        """Whether a value is certainly just what `lift` would make of its data."""
        return False

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        """A value of another class, such as a dict for a dataclass, counts as what it reads as."""
        if purpose.is_strict:
            return self.lower(self.lift(decode(encode(value)), STORE), purpose)
        return plain(value) if purpose.is_local else value


def _reachable(codec: Codec, seen: set[Codec], found: list[Codec]) -> list[Codec]:
    if codec not in seen:
        seen.add(codec)
        found.append(codec)
        for child in codec.children():
            _reachable(child, seen, found)
    return found


class Checked(Codec):
    """A type with constraints. For an argument, `check` may return another value."""

    def __init__(self, inner: Codec, check: Callable[[Any], Any]) -> None:
        Codec.__init__(self)
        self.bare, self.inner, self.check = inner.bare, inner, check

    def lower(self, value: Any, purpose: Purpose) -> Any:
        data = self.inner.lower(value, purpose)
        if purpose.has_limits:
            self.check(value)
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        value = self.inner.lift(data, purpose)
        return self.check(value) if purpose.has_limits else value


class Scalar(Codec):
    """A type without parts, or a union of such types. msgspec converts between their forms."""

    def __init__(self, hint: Any) -> None:
        Codec.__init__(self)
        self.hint = hint
        info = kinds.type_info(hint)
        self.infos = [getattr(part, "type", part) for part in getattr(info, "types", [info])]
        self._members: dict[Any, Any] = {}  # of enums and literals, by their data
        classes: set[Any] = set()
        for part in self.infos:
            if isinstance(part, kinds.CustomType | kinds.ExtType | kinds.RawType):
                raise TypeError(
                    f"a {getattr(part, 'cls', type(part)).__name__} cannot be stored or sent: use "
                    "numbers, strings, dates, enums, dataclasses, or types that pydantic can write "
                    "and read, and lists and dicts of these"
                )
            if isinstance(part, kinds.EnumType):
                classes.add(part.cls)
                self._members.update({member.value: member for member in part.cls})
            elif isinstance(part, kinds.LiteralType):
                self._members.update(zip(part.values, part.values, strict=True))
            elif type(part) in CLASSES:
                classes.add(CLASSES[type(part)])
        self._classes = frozenset(classes)
        self._first = next(iter([kind for kind in (str, int, bytes) if kind in classes]), None)
        self.is_mutable = self.allows(kinds.AnyType, kinds.ByteArrayType)
        self.hides_bools = self.allows(kinds.AnyType) or (
            bool in classes and len(classes - {type(None)}) + len(self._members) > 1
        )  # in which 1 cannot stand for True
        self._decode = msgspec.msgpack.Decoder(hint, strict=False).decode
        self._decode_strictly = msgspec.msgpack.Decoder(hint).decode

    def allows(self, *wanted: type) -> bool:
        """Whether one of the alternatives is of these kinds."""
        return any([isinstance(info, wanted) for info in self.infos])  # noqa: C419

    def lower(self, value: Any, purpose: Purpose) -> Any:
        kind, data = type(value), value
        if kind is self._first:
            return value
        is_own = kind in self._classes
        if is_own and purpose.is_local:
            return value
        if kind is float or (kind is int and self.hint is float):
            data, is_own = value + 0.0 if purpose.is_key else value, float in self._classes
            if purpose.is_key and int in self._classes and data.is_integer():  # 1.0 equals 1
                return int(data)
        elif isinstance(value, datetime):
            if value.tzinfo is not None and value.tzinfo is not UTC and datetime in self._classes:
                data = leaves.lower_datetime(value, purpose.has_zones, purpose.is_key)
                is_own = False  # its zone must be one that can be looked up
            elif value.fold and value.tzinfo is None and purpose.has_folds and is_own:
                data = value.isoformat(leaves.FOLDED)
        elif isinstance(value, Decimal):
            if value.is_nan() and not purpose.is_answer:
                raise TypeError(DECIMAL_NAN)
            data = leaves.without_zeros(value) if purpose.is_key else value
        elif kind is str or kind is int:
            is_own = is_own or value in self._members
            if kind is str and not is_own and purpose.is_call and bytes in self._classes:
                return value.encode("utf-8", "surrogateescape")  # or it would pass for base64
        elif kind in BUFFERS and bytes in self._classes:
            return bytes(value)  # or it would arrive as base64
        elif kind is time:
            leaves.check_time(value)
        elif (
            not is_own and isinstance(value, Enum) and (purpose.is_strict or not purpose.is_stored)
        ):
            data = leaves.own_member(value, self._classes)
        if purpose.is_strict and not is_own:
            back = self.lift(decode(encode(data)), purpose)
            if type(back) is Decimal and back.is_nan():  # from a float or a text
                raise TypeError(DECIMAL_NAN)
            if type(back) is str and not isinstance(value, str):
                notices.warn_as_text(kind.__name__)
        return plain(data) if purpose.is_local else data

    def fits(self, value: Any) -> bool:
        kind = type(value)
        is_own = kind is self._first or kind in self._classes
        is_own = is_own or (kind is str and type(self._members.get(value)) is str)
        return is_own and not self.is_foreign

    def lift(self, data: Any, purpose: Purpose) -> Any:
        kind = type(data)
        if kind is self._first or kind in self._classes:
            return data
        if (kind is str or kind is int) and data in self._members:
            return self._members[data]
        if kind is str:
            if datetime in self._classes:
                if purpose.has_zones and data.endswith("]"):
                    return leaves.lift_zoned(data)
                if data[10:11] == leaves.FOLDED and not purpose.is_text:
                    return leaves.lift_folded(self._decode(encode(data)))
            if purpose.is_answer and bytes in self._classes:  # it came over a connection
                return data.encode("utf-8", "surrogateescape")
            if Decimal in self._classes and not purpose.is_text:
                # In `Decimal | float`, msgspec would make a float of "19.90". But a connection
                # turns an `int` into text too.
                is_int = not purpose.is_stored and int in self._classes
                if DECIMAL.fullmatch(data) and not (is_int and data.lstrip("-").isdigit()):
                    return Decimal(data)
        if purpose.is_stored:
            value = (self._decode_strictly if purpose.is_strict else self._decode)(encode(data))
            if purpose.takes_notes and isinstance(value, Enum) and value.value != data:
                purpose.has_fallback = True  # from its `_missing_`
            return value
        return msgspec.convert(data, self.hint, strict=False)


class Anything(Scalar):
    """Any. It holds plain data."""

    def lower(self, value: Any, purpose: Purpose) -> Any:
        data = self.lower_part(value, purpose)
        if purpose.is_strict and type(value) is not str:
            decode(encode(data))  # a dataclass as a key could not be read
        return plain(data) if purpose.is_local else data

    def lower_part(self, value: Any, purpose: Purpose) -> Any:
        """The value, with its sets in order."""
        kind = type(value)
        if kind is str or kind is int or kind is bool or value is None:
            return value
        if isinstance(value, LISTED) or isinstance(value, abc.Mapping):  # noqa: SIM101
            return descend(self.lower_parts, value, purpose)
        if kind in BUFFERS:
            return bytes(value)
        if isinstance(value, float | Decimal):
            return Scalar.lower(self, value, KEY if purpose.is_key else _lenient(purpose))
        if purpose.is_shown and models.has_own_output(kind):
            return models.output_of(value)
        return value

    def lower_parts(self, value: Any, purpose: Purpose) -> Any:
        """The same for a container."""
        if isinstance(value, LISTED):
            return _like(value, [self.lower_part(item, purpose) for item in value])
        return {key: self.lower_part(item, purpose) for key, item in value.items()}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return data


def _lenient(purpose: Purpose) -> Purpose:
    return ANSWER if purpose.is_answer else ENCODE


def _like(value: Any, items: list[Any]) -> Any:
    """Lowered items as a tuple if the value is one, and in order if it is a set."""
    if isinstance(value, (set, frozenset)):
        items.sort(key=rank)
    return tuple(items) if isinstance(value, tuple) else items


class ItemsCodec(Codec):
    """A list, a set, or a tuple of any length."""

    def __init__(self, cls: Any, item: Codec) -> None:
        Codec.__init__(self)
        self.cls, self.item, self._item = cls, item.bare, item
        self.is_mutable = cls in (list, set, deque)

    def children(self) -> abc.Iterable[Codec]:
        return (self.item,)

    def elements(self, data: Any) -> Any:
        """The part of decoded data that stands for the items."""
        return data

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if type(value) is not list and not isinstance(value, (*LISTED, deque)):
            return self.lower_other(value, purpose)
        items: list[Any] = []
        try:
            for item in value:
                items.append(self._item.lower(item, purpose))
        except ValidationError as error:
            raise inside(error, f"[{len(items)}]") from None
        return _like(value, items)

    def fits(self, value: Any) -> bool:
        if type(value) is not self.cls or self.is_foreign:
            return False
        for item in value:  # noqa: SIM110  # a generator is slow when compiled
            if not self._item.fits(item):
                return False
        return True

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if type(data) is not list and not isinstance(data, SEQUENCES):
            raise unexpected("array", data)
        items: list[Any] = []
        try:
            for item in data:
                items.append(self._item.lift(item, purpose))
        except ValidationError as error:
            raise inside(error, f"[{len(items)}]") from None
        made = items if self.cls is list else self.cls(items)
        if len(made) < len(items) and purpose.is_stored and not isinstance(self.item, Scalar):
            is_merged = len({*map(encode, data)}) > len(made) and not purpose.is_strict
            if is_merged or purpose.has_unknown:
                raise ValidationError(f"elements of a set {MERGED}")
        return made


class TupleCodec(Codec):
    """A tuple with a type for each position."""

    def __init__(self, items: list[Codec]) -> None:
        Codec.__init__(self)
        self.items, self._items = [item.bare for item in items], items

    def children(self) -> abc.Iterable[Codec]:
        return self.items

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if not isinstance(value, (tuple, list)) or len(value) != len(self._items):
            return self.lower_other(value, purpose)
        return self._each(value, purpose, True)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if not isinstance(data, (tuple, list)):
            raise unexpected("array", data)
        if len(data) != len(self._items):
            raise ValidationError(f"Expected `array` of length {len(self._items)}")
        return self._each(data, purpose, False)

    def fits(self, value: Any) -> bool:
        if type(value) is not tuple or len(value) != len(self._items):
            return False
        for at, codec in enumerate(self._items):  # noqa: SIM110
            if not codec.fits(value[at]):
                return False
        return True

    def _each(self, parts: Any, purpose: Purpose, lowers: bool) -> Any:
        items: list[Any] = []
        try:
            for codec in self._items:
                part = parts[len(items)]
                items.append(codec.lower(part, purpose) if lowers else codec.lift(part, purpose))
        except ValidationError as error:
            raise inside(error, f"[{len(items)}]") from None
        return tuple(items)


class MapCodec(Codec):
    """A dict. Keys that are records or sets become JSON text."""

    def __init__(self, key: Codec, item: Codec) -> None:
        Codec.__init__(self)
        self.key, self.item, self._key, self._item = key.bare, item.bare, key, item
        self.is_mutable = True
        self._has_parts = not isinstance(self.key, Scalar)
        self._escapes_null = mistakes_none(self.key)

    def children(self) -> abc.Iterable[Codec]:
        return self.key, self.item

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if type(value) is not dict and not isinstance(value, abc.Mapping):
            return self.lower_other(value, purpose)
        data, may_merge = {}, False
        try:
            for key, item in value.items():
                data[self._lower_key(key, purpose)] = self._item.lower(item, purpose)
                may_merge = may_merge or (purpose.is_strict and not self._key.fits(key))
        except ValidationError as error:
            raise inside(error, "[...]") from None
        if may_merge:
            self.check_keys(value, purpose)
        return data

    def check_keys(self, value: Any, purpose: Purpose) -> None:
        """Raise TypeError for keys that would come back as one, such as a date and its text."""
        seen: dict[Any, Any] = {}
        for key in value:
            (stored,) = decode(encode({self._lower_key(key, purpose): None}))
            if (other := seen.setdefault(self._lift_key(stored, ENCODE), key)) is not key:
                raise TypeError(f"the keys {other!r:.100} and {key!r:.100} would come back as one")

    def fits(self, value: Any) -> bool:
        if type(value) is not dict or self.is_foreign or self._has_parts:
            return False
        for key, item in value.items():  # noqa: SIM110
            if not (self._key.fits(key) and self._item.fits(item)):
                return False
        return True

    def _lower_key(self, key: Any, purpose: Purpose) -> Any:
        data = self._key.lower(key, RETURN if purpose.is_local and self._has_parts else purpose)
        if self._escapes_null and purpose.is_call:
            return escape_null(data)
        if type(data) is str:
            return data
        try:
            hash(data)
        except TypeError:
            return to_json(data)
        if purpose.is_call and (data is None or isinstance(data, (float, bool, tuple))):
            # The log has no such keys. As text, 1.5 would change if the type is `float | str`.
            text = repr(data) if isinstance(data, float) else to_json(data)
            try:
                return text if self._lift_key(text, CALL) == key else data
            except ValidationError:
                return data
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if not isinstance(data, dict):
            raise unexpected("object", data)
        made = {}
        try:
            for key, item in data.items():
                made[self._lift_key(key, purpose)] = self._item.lift(item, purpose)
        except ValidationError as error:
            raise inside(error, "[...]") from None
        if self._has_parts and len(made) < len(data) and purpose.is_stored:
            raise ValidationError(f"keys of a dict {MERGED}")
        return made

    def _lift_key(self, key: Any, purpose: Purpose) -> Any:
        if type(key) is str and self._has_parts and key.startswith(("[", "{")):
            is_data = purpose.is_stored or purpose.is_answer  # but JSON has other forms of leaves
            return self._key.lift(from_json(key), CALL if is_data else purpose)
        if type(key) is str and self._escapes_null and purpose.is_call:
            key = unescape_null(key)
        return self._key.lift(key, purpose)


def mistakes_none(codec: Codec) -> bool:
    """Whether a type has None and texts, so that the name "null" could stand for either."""
    is_optional = isinstance(codec, Scalar) and codec.allows(kinds.NoneType)
    return is_optional and codec.bare.allows(kinds.StrType, kinds.CustomType)


def escape_null(data: Any) -> Any:
    """Give None the name "null", and the text "null" another."""
    if data is None:
        return "null"
    return "\\" + data if type(data) is str and NULL_LIKE.fullmatch(data) else data


def unescape_null(name: str) -> str | None:
    """The opposite of `escape_null`."""
    return None if name == "null" else name[1:] if NULL_LIKE.fullmatch(name) else name


class Slot:
    """A field of a record with its codec."""

    def __init__(self, field: Any, codec: Codec) -> None:
        self.field, self.codec = field, codec
        self.name, self.stored_name = field.name, field.stored_name
        self.shown_name = field.own_name or field.stored_name


class RecordCodec(Codec):
    """A class with named fields; see `records`. `rebuild` makes an instance from a dict of them."""

    def __init__(self, cls: Any, rebuild: Callable[[dict[str, Any]], Any] | None) -> None:
        Codec.__init__(self)
        self.cls, self._rebuild = cls, rebuild
        self._class: Any = dict if issubclass(cls, dict) else cls  # of the values
        self._is_model = models.is_model(cls)
        self._takes_any_field = self._is_model and cls.model_config.get("extra") == "allow"
        self.tag: dict[str, Any] = {}
        self.is_array = self.is_recursive = self.shows_itself = self.has_extras = False
        self.post_init: Any = None
        self.checks, self._is_open = records.checks_of(cls), records.takes_attributes(cls)
        self.set_fields([])

    def set_fields(self, fields: list[tuple[Any, Codec]]) -> None:
        """Give it its fields, which may refer to this very codec."""
        self.fields = [(field, codec.bare) for field, codec in fields]
        self._slots = [Slot(field, codec) for field, codec in fields]
        self._names = tuple([field.name for field, _ in fields])
        self._known = {TAG, GIVEN, *self.tag, *[field.stored_name for field, _ in fields]}
        self._blank = dict.fromkeys(self._names)
        self._is_renamed = [*self._blank] != [field.stored_name for field, _ in fields]
        self.stored_names = {one.own_name: one.stored_name for one, _ in fields if one.own_name}

    def children(self) -> abc.Iterable[Codec]:
        return [codec for _, codec in self.fields]

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if type(value) is not self._class or (purpose.is_shown and self.shows_itself):
            return self.lower_other(value, purpose)
        if self.is_recursive:
            return descend(self.lower_fields, value, purpose)
        return self._lower_fields(value, purpose)

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        if not purpose.is_answer and self.cls in type(value).__mro__:
            name, base = type(value).__name__, self.cls.__name__
            raise TypeError(f"{name} would come back as {base}: declare `{base} | {name}`")
        if self.is_array and purpose.is_strict and isinstance(value, (tuple, list)):
            extra = range(len(self.tag) + len(self._slots), len(value))
            notices.warn_undeclared(self.cls, {f"[{at}]" for at in extra})
        is_named = isinstance(value, dict) or models.is_record(type(value))
        if purpose.is_strict and is_named and not (self.is_array or isinstance(value, tuple)):
            value = self._lower_by_name(value, purpose)
        elif self.is_array and isinstance(value, tuple) and type(value) is not self.cls:
            value = self._lower_by_position(value, purpose)
        elif is_named and self.takes_stored_names(purpose):
            value = self._lower_to_stored_names(value, purpose)
        return Codec.lower_other(self, value, purpose)

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """Whether data for another Python process may have other names than the classes."""
        if self.is_array or purpose.is_shown or not (purpose.is_call or purpose.is_answer):
            return False
        return any(getattr(codec, "stored_names", None) for codec in self.walk(set()))

    def _lower_to_stored_names(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Only the sender can rename them. To the receiver, `fee` may be a removed field."""
        given = records.fields_in(value)
        given = self._with_stored_names(given if isinstance(value, dict) else self.tag | given)
        for slot in self._slots:
            if slot.stored_name in given:
                given[slot.stored_name] = slot.codec.lower(given[slot.stored_name], purpose)
        return given

    def _lower_by_position(self, value: Any, purpose: Purpose) -> tuple[Any, ...]:
        """The items of a tuple, or of another NamedTuple unless its fields are in another order."""
        for given, own in zip(getattr(value, "_fields", ()), self._names, strict=False):
            if given != own and (given in self._names or own in value._fields):
                raise TypeError(
                    f"this {type(value).__name__} has {given!r}, where the declared "
                    f"{self.cls.__name__} has {own!r}: make one of the declared class from it"
                )
        pairs = zip(() if self.tag else self._slots, value, strict=False)
        items = [slot.codec.lower(item, purpose) for slot, item in pairs]
        return (*items, *value[len(items) :])

    def _lower_by_name(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """The fields of a dict or of another class, such as an earlier version of this one."""
        given, lacking = records.fields_in(value), []
        unused = {*given} - {*self.tag, TAG}
        if hasattr(value, "__dict__") and not isinstance(value, dict):  # as after `old.due = 5`
            added = records.own_attributes(value) - given.keys()
            for slot in self._slots:
                if slot.name in added and slot.stored_name not in given:
                    given[slot.stored_name] = getattr(value, slot.name)
                    unused.add(slot.stored_name)
        for slot in self._slots:
            names = unused & {slot.stored_name, slot.shown_name}
            lacking += [] if names else [slot.name]
            unused -= names
            try:
                given |= {name: slot.codec.lower(given[name], purpose) for name in names}
            except ValidationError as error:
                raise inside(error, f".{slot.shown_name}") from None
        if unused and lacking and not self.has_extras:
            raise TypeError(
                f"this {type(value).__name__} has {min(unused, key=str)!r}, where the declared "
                f"{self.cls.__name__} has {lacking[0]!r}: make one of the declared class from it"
            )
        if unused and not self.has_extras:
            notices.warn_undeclared(self.cls, unused)
        return given

    def lower_fields(self, value: Any, purpose: Purpose) -> Any:
        """The same for a value that has the right class."""
        return self._lower_fields(value, purpose)

    def _lower_fields(self, value: Any, purpose: Purpose) -> Any:
        data, is_short, items = self.tag.copy(), False, self._items_of(value)
        for at, slot in enumerate(self._slots):
            if items[at] is UNSET:
                is_short = is_short or slot.field.is_required or slot.field.has_default
                continue
            if purpose.is_key and not slot.field.is_compared:
                continue
            name = slot.shown_name if purpose.is_shown else slot.stored_name
            try:
                data[name] = slot.codec.lower(items[at], purpose)
            except ValidationError as error:
                raise inside(error, f".{slot.shown_name}") from None
        if self.checks and purpose.is_strict:
            for check in self.checks:
                check(value)
        is_kept = purpose.is_strict or purpose.is_call
        if self._class is dict and is_kept and len(value) > len(data):
            notices.warn_undeclared(self.cls, value.keys() - self._blank.keys())
        elif self._is_open and is_kept and len(value.__dict__) > len(self._slots):
            notices.warn_undeclared(self.cls, records.own_attributes(value) - self._blank.keys())
        if self.has_extras or (self._is_model and purpose.is_call):
            self.lower_extras(value, data, purpose)
        if is_short and purpose.is_strict:  # what is stored must depend on no default
            return self.lower(self.lift(decode(encode(data)), STORE), purpose)
        if purpose.carrier is not None:
            purpose.carrier.lowered(self, value, data)
        return tuple(data.values()) if self.is_array else data

    def fits(self, value: Any) -> bool:
        if type(value) is not self._class or self.has_extras or self.is_recursive:
            return False
        if self._is_model and len(value.__pydantic_fields_set__) != len(self._slots):
            return False
        if self._class is dict and len(value) != len(self._slots):
            return False
        items = self._items_of(value)
        for at, slot in enumerate(self._slots):  # noqa: SIM110
            if not slot.codec.fits(items[at]):
                return False
        return True

    def _items_of(self, value: Any) -> list[Any]:
        """The values of an instance's fields, with UNSET for those that it lacks."""
        if not (self._is_model or self._class is dict):
            return [getattr(value, slot.name, UNSET) for slot in self._slots]
        given = value.__dict__ if self._is_model else value
        items = values_in_order(given, self._names)  # quicker than looking them up
        return [given.get(name, UNSET) for name in self._names] if items is None else items

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        """Add what a model has besides its fields."""

    def by_name(self, data: Any) -> dict[str, Any]:
        """The fields in decoded data, by their stored names."""
        if not self.is_array:
            if not isinstance(data, dict):
                raise unexpected("object", data)
            return data if type(data) is dict else dict(data)
        if not isinstance(data, SEQUENCES):
            raise unexpected("array", data)
        names = [*self.tag, *[field.stored_name for field, _ in self.fields]]
        return dict(zip(names, data, strict=False))

    def unknown_in(self, data: Any) -> dict[Any, Any]:
        """What decoded data have besides the fields, by name or by position."""
        if self.is_array:
            count = len(self.tag) + len(self._slots)
            return dict(enumerate(data[count:], count))
        if self._takes_any_field:
            return {}
        return {name: item for name, item in data.items() if name not in self._known}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.is_argument:
            return self.lift_argument(data, purpose)
        fields = self._lift_fields(data, purpose)
        made = fields if self._rebuild is None else self._rebuild(fields)
        if purpose.is_strict and self.post_init is not None:
            records.check_struct(made)
        if purpose.carrier is not None:
            # `_lift_fields` reuses only the data that have exactly the known fields.
            purpose.carrier.lifted(self, made, {} if fields is data else self.unknown_in(data))
        return self.lift_extras(made, data) if self.has_extras or purpose.is_call else made

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        """The same for an argument, which the class may refuse."""
        made, given = self.make(self.lift_fields(data, purpose)), self.by_name(data)
        if purpose.is_text:
            notices.warn_unconverted(self.cls)
        for name, tag in self.tag.items():
            if given.get(name, tag) != tag:
                raise ValidationError(f"Invalid value {given[name]!r:.100} - at `$.{name}`")
        if getattr(getattr(self.cls, "__struct_config__", None), "forbid_unknown_fields", False):
            known = {*self.tag, *self.stored_names, *[slot.stored_name for slot in self._slots]}
            for name in given.keys() - known:
                raise ValidationError(f"Object contains unknown field `{name}`")
        if self.post_init is not None:
            try:
                self.post_init(made if purpose.is_text else copy.deepcopy(made))
            except TypeError as error:
                raise ValidationError(str(error)) from None
        return made

    def lift_extras(self, made: Any, data: dict[str, Any]) -> Any:
        """Complete a model with what it has besides its fields."""
        return made

    def make(self, fields: dict[str, Any]) -> Any:
        """An instance that takes over these fields."""
        return fields if self._rebuild is None else self._rebuild(fields)

    def lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        """The values of the fields by their names."""
        return self._lift_fields(data, purpose)

    def _lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        given = data if type(data) is dict and not self.is_array else self.by_name(data)
        # Stored data were decoded for this pass alone, so a dict with the right keys is reused.
        may_keep = purpose.is_stored and not self._is_renamed
        if self.stored_names and (purpose.is_strict or purpose.is_text):
            given = self._with_stored_names(given, purpose.is_text)
        fields, items = given, values_in_order(given, self._names) if may_keep else None
        if items is None:
            fields = self._blank.copy()
            items = [given.get(slot.stored_name, UNSET) for slot in self._slots]
        known = len(self.tag)
        for at, slot in enumerate(self._slots):
            if items[at] is UNSET:
                _fill(fields, slot.field, purpose)
                continue
            try:
                value = slot.codec.lift(items[at], purpose)
            except ValidationError as error:
                raise inside(error, f".{slot.stored_name}") from None
            if value is not items[at] or fields is not given:
                fields[slot.name] = value
            known += 1
        if len(data) > known and purpose.takes_notes and not self._takes_any_field:
            purpose.has_unknown |= len(data) > known + (TAG in given) + (GIVEN in given)
        return fields

    def _with_stored_names(self, given: dict[str, Any], is_text: bool = False) -> dict[str, Any]:
        """JSON, and a dict in place of an instance, may have the class's own names."""
        taken = {slot.stored_name for slot in self._slots}
        if not (is_text or given.keys() & (self.stored_names.keys() - taken)):
            return given
        return {self.stored_names.get(name, name): item for name, item in given.items()}


def _fill(fields: dict[str, Any], field: Any, purpose: Purpose) -> None:
    if purpose.takes_notes:
        purpose.lacks_default |= field.has_default
        purpose.lacks_generated |= field.is_generated
    if field.is_required or (field.is_generated and purpose.is_probe):
        raise ValidationError(f"Object missing required field `{field.stored_name}`")
    if purpose.is_answer and field.has_default:
        notices.warn_lacking(field.name)
    if field.missing is not UNSET and not (purpose.is_text and field.default):
        fields[field.name] = copy.deepcopy(field.missing)
    elif field.default is None:
        del fields[field.name]
    else:
        fields[field.name] = field.default(fields)


class Choice(Codec):
    """A union in which some alternatives have parts. Several dataclasses get a tag.

    `names` has the tags that are not the names of their classes.
    """

    def __init__(self, members: list[Codec], names: dict[Codec, Any]) -> None:
        Codec.__init__(self)
        self.members = members
        self.tags: dict[Codec, dict[str, Any]] = {}
        self._classes: dict[type, Codec] = {}
        self._scalars: list[Any] = []
        self._arrays: list[Any] = []
        self.maps: list[Any] = []
        for member in members:
            if isinstance(member, RecordCodec):
                self._classes[member.cls] = member
            is_array = isinstance(member, RecordCodec) and member.is_array
            is_array = is_array or isinstance(member, ItemsCodec | TupleCodec)
            is_scalar = isinstance(member, Scalar)
            (self._scalars if is_scalar else self._arrays if is_array else self.maps).append(member)
        for alike in (self._arrays, self.maps):
            for member in alike if len(alike) > 1 else ():
                self._add_tag(member, names.get(member))

    def _add_tag(self, member: Any, name: str | None) -> None:
        if not isinstance(member, RecordCodec) or (
            not member.tag and (member.is_array or issubclass(member.cls, dict))
        ):
            raise TypeError("the alternatives look alike once they are stored")
        tag = member.tag or {TAG: name or member.cls.__name__}
        if tag in self.tags.values():
            raise TypeError("two alternatives have the same name")
        self.tags[member] = tag

    def children(self) -> abc.Iterable[Codec]:
        return self.members

    def lower(self, value: Any, purpose: Purpose) -> Any:
        for cls in type(value).__mro__:
            codec = self._classes.get(cls)
            if codec is not None:
                return self._tagged(codec, codec.lower(value, purpose), value)
        return self.lower_unlisted(value, purpose)

    def lower_unlisted(self, value: Any, purpose: Purpose) -> Any:
        """The same for a value that is none of the records."""
        if self.tags and models.is_record(type(value)):
            raise TypeError(f"{type(value).__name__} is not a member of the declared union")
        codec = self.member(value)
        return self._tagged(codec, codec.lower(value, purpose), None)

    def fits(self, value: Any) -> bool:
        for codec in () if self.is_foreign else self.members:  # noqa: SIM110
            if codec.fits(value):
                return True
        return False

    def _tagged(self, codec: Codec, data: Any, value: Any) -> Any:
        tag = self.tags.get(codec)
        if tag is None or TAG not in tag or not (data is value or isinstance(data, dict)):
            return data
        return {**tag, **(msgspec.to_builtins(data) if data is value else data)}

    def member(self, data: Any) -> Codec:
        """The alternative that a value or its data belong to. Raises ValidationError."""
        if data is None or type(data) is str or type(data) is int:
            alike = self._scalars
        elif type(data) is list or isinstance(data, (*LISTED, deque)):
            alike = self._arrays
        else:
            is_map = type(data) is dict or isinstance(data, abc.Mapping)
            alike = self.maps if is_map else self._scalars
        if len(alike) < 2:
            return (alike or self.members)[0]
        for member in alike:
            if self.tags[member].items() <= member.by_name(data).items():
                return member  # type: ignore[no-any-return]
        tags = " or ".join([to_json(self.tags[member])[1:-1] for member in alike])
        raise ValidationError(f"the object must name its class with {tags}")

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return self.member(data).lift(data, purpose)
