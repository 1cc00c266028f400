"""Converts the values that msgspec alone would not bring back unchanged.

msgspec moves a datetime to UTC, runs `__post_init__` again, drops the fields of a subclass, writes
a set in hash order and has no unions of dataclasses. A `Codec` is a tree that follows a type:
`lower` turns a value into something msgspec encodes faithfully, and `lift` turns decoded data back.
The layout is msgspec's own wherever it has one, so either side reads what the other wrote.
"""

from __future__ import annotations

import contextlib
import copy
import operator
import types
import typing
from collections import abc
from collections.abc import Iterator
from datetime import datetime, timezone
from decimal import Decimal
from enum import Enum, auto
from functools import reduce
from typing import Annotated, Any, Final, get_args, get_origin, get_type_hints
from zoneinfo import ZoneInfo

import msgspec
from msgspec import ValidationError
from msgspec import inspect as kinds

from pyraft_fast.machines import records

TAG: Final = "@type"  # names the class of a value in a union of dataclasses
UNCHANGED: Final = frozenset({str, int, bool, bytes, type(None)})
COLLECTIONS: Final = {
    list: list, set: set, frozenset: frozenset, tuple: tuple, abc.Collection: list,
    abc.Sequence: list, abc.MutableSequence: list, abc.Set: set, abc.MutableSet: set,
}  # fmt: skip
SEQUENCES: Final = (list, tuple, set, frozenset)


class Use(Enum):
    """Why a value is converted."""

    STORE = auto()  # into the state; `lift` then checks types strictly
    FETCH = auto()  # out of the state, or out of an answer
    ANSWER = auto()
    ARGUMENT = auto()  # of a Python caller, whose `__post_init__` has run already
    TEXT = auto()  # an argument of a Redis client
    KEY = auto()  # equal values get the same spelling


class Codec:
    """One type. Values that do not fit pass through `lower`, and `lift` refuses them."""

    is_mutable = False

    def children(self) -> abc.Iterable[Codec]:
        """The types directly inside."""
        return ()

    def walk(self, seen: set[Codec]) -> Iterator[Codec]:
        """This type and all types inside it, each once."""
        if self not in seen:
            seen.add(self)
            yield self
            for child in self.children():
                yield from child.walk(seen)

    def lower(self, value: Any, use: Use) -> Any:
        """Data for msgspec. Raises TypeError for a value that would not come back."""
        raise NotImplementedError

    def lift(self, data: Any, use: Use) -> Any:
        """The value in decoded data. Raises ValidationError."""
        raise NotImplementedError

    def received(self, data: Any) -> Any:
        """Restore the bytes in an answer that came over a connection, where they are text."""
        raise NotImplementedError


class Scalar(Codec):
    """A type without parts, a union of such types, or Any."""

    def __init__(self, hint: Any) -> None:
        self.hint = hint
        info = kinds.type_info(hint)
        self.infos = [getattr(one, "type", one) for one in getattr(info, "types", [info])]
        for one in self.infos:
            if isinstance(one, kinds.CustomType | kinds.ExtType | kinds.RawType):
                raise TypeError(
                    f"a {getattr(one, 'cls', type(one)).__name__} cannot be stored or sent: use "
                    "numbers, strings, dates, enums, dataclasses, and lists and dicts of these"
                )
        self.is_mutable = self.allows(kinds.AnyType, kinds.ByteArrayType)
        self._has_zones = self.allows(kinds.DateTimeType)
        self._has_bytes = self.allows(kinds.BytesType) and not self.allows(kinds.StrType)

    def allows(self, *wanted: type) -> bool:
        """Whether one of the alternatives is of these kinds."""
        return any(isinstance(one, wanted) for one in self.infos)

    def lower(self, value: Any, use: Use) -> Any:
        if type(value) in UNCHANGED:
            is_float = use is Use.KEY and self.hint is float and type(value) is int
            return float(value) if is_float else value
        if isinstance(value, datetime):
            return _lower_datetime(value, use) if self._has_zones else value
        if isinstance(value, Decimal):
            return _lower_decimal(value, use)
        if isinstance(value, float):
            return value + 0.0 if use is Use.KEY else value  # -0.0 becomes 0.0
        if isinstance(value, SEQUENCES):
            return _lower_items(self, value, use)
        if isinstance(value, abc.Mapping):
            return {key: self.lower(item, use) for key, item in value.items()}
        return value

    def lift(self, data: Any, use: Use) -> Any:
        if type(data) is self.hint and not self.is_mutable:
            return data
        if self._has_zones and use in (Use.STORE, Use.FETCH) and str(data).endswith("]"):
            clock, _, zone = str(data)[:-1].partition("[")
            key, _, fold = zone.partition(" ")
            return datetime.fromisoformat(clock).replace(tzinfo=ZoneInfo(key), fold=int(fold))
        return msgspec.convert(data, self.hint, strict=use is Use.STORE)

    def received(self, data: Any) -> Any:
        is_bytes = self._has_bytes and isinstance(data, str)
        return data.encode("utf-8", "surrogateescape") if is_bytes else data


def _lower_datetime(value: datetime, use: Use) -> Any:
    zone = value.tzinfo
    if zone is None or zone is timezone.utc:
        return value
    if use is Use.STORE and isinstance(zone, ZoneInfo) and zone.key:
        return f"{value.replace(tzinfo=None).isoformat()}[{zone.key} {value.fold}]"
    offset = value.utcoffset()
    if use is Use.KEY or not offset or offset.total_seconds() % 60:  # RFC 3339 has whole minutes
        return value.astimezone(timezone.utc)
    return msgspec.to_builtins(value)


def _lower_decimal(value: Decimal, use: Use) -> Decimal:
    if value.is_nan() and use is not Use.ANSWER:
        raise TypeError("Decimal('NaN') is refused, because comparing it raises an error")
    sign, digits, exponent = value.as_tuple()
    if use is not Use.KEY or not isinstance(exponent, int):
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))  # `normalize` would round to 28 digits
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)


def _lower_items(item: Codec, value: Any, use: Use) -> Any:
    items = [item.lower(one, use) for one in value]
    if isinstance(value, set | frozenset):
        items.sort(key=_rank)
    return tuple(items) if isinstance(value, tuple) else items


def _rank(data: Any) -> tuple[str, Any]:
    """A total order for lowered data, which is the natural order where there is one."""
    if isinstance(data, Enum):
        return _rank(data.value)
    if isinstance(data, list | tuple | dict):
        return "parts", [*map(_rank, data.items() if isinstance(data, dict) else data)]
    if isinstance(data, int | float | Decimal) and data == data:
        return "number", data
    return type(data).__name__, data if isinstance(data, bytes) else str(data)


def _expect(data: Any, wanted: Any, name: str) -> None:
    if not isinstance(data, wanted):
        raise ValidationError(f"Expected `{name}`, got `{type(data).__name__}`")


class Items(Codec):
    """A list, a set, or a tuple of any length."""

    def __init__(self, cls: type, item: Codec) -> None:
        self.cls = cls
        self.item = item
        self.is_mutable = cls in (list, set)

    def children(self) -> abc.Iterable[Codec]:
        return (self.item,)

    def lower(self, value: Any, use: Use) -> Any:
        return _lower_items(self.item, value, use) if isinstance(value, SEQUENCES) else value

    def lift(self, data: Any, use: Use) -> Any:
        _expect(data, SEQUENCES, "array")
        return self.cls([self.item.lift(one, use) for one in data])

    def received(self, data: Any) -> Any:
        return tuple(map(self.item.received, data))


class Row(Codec):
    """A tuple with a type for each position."""

    def __init__(self, items: list[Codec]) -> None:
        self.items = items

    def children(self) -> abc.Iterable[Codec]:
        return self.items

    def lower(self, value: Any, use: Use) -> Any:
        if not isinstance(value, tuple | list) or len(value) != len(self.items):
            return value
        return tuple(item.lower(one, use) for item, one in zip(self.items, value, strict=True))

    def lift(self, data: Any, use: Use) -> Any:
        _expect(data, SEQUENCES, "array")
        if len(data) != len(self.items):
            raise ValidationError(f"Expected `array` of length {len(self.items)}")
        return tuple(item.lift(one, use) for item, one in zip(self.items, data, strict=True))

    def received(self, data: Any) -> Any:
        return tuple(item.received(one) for item, one in zip(self.items, data, strict=True))


class Map(Codec):
    """A dict. Keys that are records or sets become JSON text."""

    is_mutable = True

    def __init__(self, key: Codec, item: Codec) -> None:
        self.key = key
        self.item = item
        # msgspec cannot read such keys from JSON, where all keys are strings.
        is_plain = isinstance(key, Scalar) and not key.allows(kinds.BoolType, kinds.NoneType)
        self.has_json_keys = not is_plain

    def children(self) -> abc.Iterable[Codec]:
        return self.key, self.item

    def lower(self, value: Any, use: Use) -> Any:
        if not isinstance(value, abc.Mapping):
            return value
        return {self._lower_key(key, use): self.item.lower(one, use) for key, one in value.items()}

    def _lower_key(self, key: Any, use: Use) -> Any:
        data = self.key.lower(key, use)
        try:
            hash(data)
        except TypeError:
            return msgspec.json.encode(data).decode()
        if use is Use.ARGUMENT and (data is None or isinstance(data, float | bool | tuple)):
            # The log has no such keys. As text, 1.5 would change if the type is `float | str`.
            text = repr(data) if isinstance(data, float) else msgspec.json.encode(data).decode()
            with contextlib.suppress(ValidationError):
                if self._lift_key(text, Use.FETCH) == key:
                    return text
        return data

    def lift(self, data: Any, use: Use) -> Any:
        _expect(data, dict, "object")
        return {self._lift_key(key, use): self.item.lift(one, use) for key, one in data.items()}

    def _lift_key(self, key: Any, use: Use) -> Any:
        return self.key.lift(msgspec.json.decode(key) if self._is_json(key) else key, use)

    def _is_json(self, key: Any) -> bool:
        return not isinstance(self.key, Scalar) and type(key) is str and key.startswith(("[", "{"))

    def received(self, data: Any) -> Any:
        keys = [key if self._is_json(key) else self.key.received(key) for key in data]
        return dict(zip(keys, map(self.item.received, data.values()), strict=True))


class Record(Codec):
    """A class with named fields; see `records`."""

    def __init__(self, hint: Any, known: dict[Any, Codec]) -> None:
        known[hint] = self  # first, since a field may have this type
        cls = self.cls = get_origin(hint) or hint
        config = getattr(cls, "__struct_config__", None)
        self.is_array = issubclass(cls, tuple) or bool(config and config.array_like)
        self.tag = {config.tag_field: config.tag} if config and config.tag is not None else {}
        self.is_mutable = not records.is_frozen(cls)
        self.post_init = records.post_init_of(cls)
        self._is_dict = issubclass(cls, dict)
        self._rebuild = records.rebuilder(cls)
        hints = get_type_hints(cls, include_extras=True)
        self.fields = [
            (slot, codec_of(records.bind(hints.get(slot.name, Any), hint, slot.name), known))
            for slot in records.slots_of(cls)
        ]

    def children(self) -> abc.Iterable[Codec]:
        return [codec for _, codec in self.fields]

    def lower(self, value: Any, use: Use) -> Any:
        if type(value) is not (dict if self._is_dict else self.cls):
            if use is not Use.ANSWER and self.cls in type(value).__mro__:
                name, base = type(value).__name__, self.cls.__name__
                raise TypeError(f"{name} would come back as {base}: declare `{base} | {name}`")
            return value
        data = dict(self.tag)
        get: Any = dict.get if self._is_dict else getattr
        for slot, codec in self.fields:
            item = get(value, slot.name, msgspec.UNSET)
            if item is not msgspec.UNSET:
                data[slot.stored_name] = codec.lower(item, use)
        return tuple(data.values()) if self.is_array else data

    def by_name(self, data: Any) -> dict[str, Any]:
        """The fields in decoded data, by their stored names."""
        if not self.is_array:
            _expect(data, dict, "object")
            return data  # type: ignore[no-any-return]
        _expect(data, SEQUENCES, "array")
        names = [*self.tag, *(slot.stored_name for slot, _ in self.fields)]
        return dict(zip(names, data, strict=False))

    def lift(self, data: Any, use: Use) -> Any:
        data, fields = self.by_name(data), {}
        for slot, codec in self.fields:
            if slot.stored_name in data:
                try:
                    fields[slot.name] = codec.lift(data[slot.stored_name], use)
                except ValidationError as error:
                    raise ValidationError(f"{self.cls.__name__}.{slot.name}: {error}") from None
            elif slot.is_required:
                raise ValidationError(f"Object missing required field `{slot.stored_name}`")
            elif slot.default is not None:
                fields[slot.name] = slot.default()
        made = self._rebuild(fields)
        if self.post_init and use in (Use.TEXT, Use.ARGUMENT):  # it may refuse the argument
            self.post_init(made if use is Use.TEXT else copy.deepcopy(made))
        return made

    def received(self, data: Any) -> Any:
        data = dict(self.by_name(data))
        for slot, codec in self.fields:
            if slot.stored_name in data:
                data[slot.stored_name] = codec.received(data[slot.stored_name])
        return tuple(data.values()) if self.is_array else data


class Choice(Codec):
    """A union in which some alternatives have parts. Several dataclasses get a tag."""

    def __init__(self, members: list[Codec]) -> None:
        self.members = members
        self._classes = {one.cls: one for one in members if isinstance(one, Record)}
        self._scalars = [one for one in members if isinstance(one, Scalar)]
        self._arrays = [
            one
            for one in members
            if isinstance(one, Items | Row) or getattr(one, "is_array", False)
        ]
        self._maps = [one for one in members if one not in self._scalars + self._arrays]
        self.tags: dict[Codec, dict[str, Any]] = {}
        for alike in (self._arrays, self._maps):
            for one in alike if len(alike) > 1 else ():
                if not isinstance(one, Record) or (
                    not one.tag and (one.is_array or issubclass(one.cls, dict))
                ):
                    raise TypeError(
                        "the alternatives of this union look alike once they are stored: wrap "
                        "each in a dataclass"
                    )
                tag = one.tag or {TAG: one.cls.__name__}
                if tag in self.tags.values():
                    raise TypeError(f"two classes of this union are called {one.cls.__name__}")
                self.tags[one] = tag

    def children(self) -> abc.Iterable[Codec]:
        return self.members

    def lower(self, value: Any, use: Use) -> Any:
        for cls in type(value).__mro__:
            record = self._classes.get(cls)
            if record is not None:
                data, tag = record.lower(value, use), self.tags.get(record, {})
                if TAG not in tag:
                    return data
                return {**tag, **(msgspec.to_builtins(data) if data is value else data)}
        if self.tags and records.is_record(type(value)):
            raise TypeError(f"{type(value).__name__} is not a member of the declared union")
        return self._member(value).lower(value, use)

    def _member(self, data: Any) -> Codec:
        alike: list[Any] = self._scalars
        if isinstance(data, (*SEQUENCES, abc.Mapping)):
            alike = self._arrays if isinstance(data, SEQUENCES) else self._maps
        if len(alike) < 2:
            return (alike or self.members)[0]
        for one in alike:
            if self.tags[one].items() <= one.by_name(data).items():
                return one  # type: ignore[no-any-return]
        tags = " or ".join(msgspec.json.encode(self.tags[one]).decode()[1:-1] for one in alike)
        raise ValidationError(f"the object must name its class with {tags}")

    def lift(self, data: Any, use: Use) -> Any:
        return self._member(data).lift(data, use)

    def received(self, data: Any) -> Any:
        return self._member(data).received(data)


def codec_of(hint: Any, known: dict[Any, Codec]) -> Codec:
    """The codec of an annotation; `known` collects those of classes. Raises TypeError."""
    origin, args = get_origin(hint) or hint, get_args(hint)
    if isinstance(hint, typing.TypeVar):
        return codec_of(hint.__bound__ or Any, known)
    if hasattr(hint, "__supertype__"):  # a NewType
        return codec_of(hint.__supertype__, known)
    if type(origin).__name__ == "TypeAliasType":
        return codec_of(origin.__value__[args] if args else origin.__value__, known)
    if origin is Annotated:
        inner = codec_of(args[0], known)
        return Scalar(hint) if isinstance(inner, Scalar) else inner
    if args and getattr(origin, "_name", "") in ("Final", "Required", "NotRequired", "ReadOnly"):
        return codec_of(args[0], known)
    if origin in (typing.Union, types.UnionType):
        return _union([codec_of(one, known) for one in args if one is not msgspec.UnsetType])
    if origin is tuple and args and args[-1] is not Ellipsis:
        return Row([codec_of(one, known) for one in args])
    if origin in COLLECTIONS:
        return Items(COLLECTIONS[origin], codec_of(args[0] if args else Any, known))
    if origin in (dict, abc.Mapping, abc.MutableMapping):
        return Map(*(codec_of(one, known) for one in args or (Any, Any)))
    if records.is_record(origin):
        return known.get(hint) or Record(hint, known)
    return Scalar(hint)


def _union(given: list[Codec]) -> Codec:
    flat = [one for codec in given for one in getattr(codec, "members", [codec])]
    hints = [one.hint for one in flat if isinstance(one, Scalar)]
    members: list[Codec] = [one for one in flat if not isinstance(one, Scalar)]
    if Any in hints:
        return Scalar(Any)
    if hints:
        members.append(Scalar(reduce(operator.or_, hints)))
    return Choice(members) if len(members) > 1 else members[0]
