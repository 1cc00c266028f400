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
from collections import Counter, abc, defaultdict, deque
from collections.abc import Callable, Iterator
from datetime import datetime, timezone
from decimal import Decimal
from enum import Enum, auto
from functools import partial, reduce
from typing import Annotated, Any, Final, get_args, get_origin
from zoneinfo import ZoneInfo

import msgspec
from msgspec import ValidationError
from msgspec import inspect as kinds

from pyraft_fast.machines._values import models, records
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues

TAG: Final = "@type"  # names the class of a value in a union of dataclasses
GIVEN: Final = "@given"  # lists the fields that the caller has set in a pydantic model
MAXLEN: Final = "@maxlen"  # in the first element of a deque that has one
UNCHANGED: Final = frozenset({str, int, bool, bytes, type(None)})
COLLECTIONS: Final = {
    list: list, set: set, frozenset: frozenset, tuple: tuple, abc.Collection: list,
    abc.Sequence: list, abc.MutableSequence: list, abc.Set: set, abc.MutableSet: set,
    deque: deque,
}  # fmt: skip
MAPPINGS: Final = (dict, abc.Mapping, abc.MutableMapping, defaultdict, Counter)
SEQUENCES: Final = (list, tuple, set, frozenset)
LISTED: Final = (*SEQUENCES, TableKeys, TableValues)  # as in `return self.orders.values()`


class Purpose(Enum):
    """Why a value is converted."""

    STORE = auto()  # into the state; `lift` then checks types strictly
    FETCH = auto()  # out of the state, or out of an answer
    ANSWER = auto()
    ARGUMENT = auto()  # of a Python caller, whose `__post_init__` has run already
    TEXT = auto()  # an argument of a Redis client
    KEY = auto()  # equal values get the same spelling
    # TEXT and ARGUMENT before the log, where the validators of pydantic's dataclasses run as well.
    NEW_TEXT = auto()
    NEW_ARGUMENT = auto()
    # These replace ARGUMENT and ANSWER in `lower` from level 5 on.
    CALL = auto()  # of a Python caller, with the names of time zones
    RETURN = auto()  # to a Python caller, with the names of time zones
    SHOW = auto()  # to a Redis client, which sees a model as pydantic writes it


TEXTS: Final = (Purpose.TEXT, Purpose.NEW_TEXT)
ARGUMENTS: Final = (*TEXTS, Purpose.ARGUMENT, Purpose.NEW_ARGUMENT)
CALLS: Final = (Purpose.ARGUMENT, Purpose.CALL)
ANSWERS: Final = (Purpose.ANSWER, Purpose.RETURN, Purpose.SHOW)
WRITES_ZONES: Final = (Purpose.STORE, Purpose.CALL, Purpose.RETURN)
READS_ZONES: Final = (Purpose.STORE, Purpose.FETCH, Purpose.NEW_ARGUMENT)


class Codec:
    """One type. Values that do not fit pass through `lower`, and `lift` refuses them."""

    is_mutable = False
    is_foreign = False  # msgspec does not know the type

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

    def lower(self, value: Any, use: Purpose) -> Any:
        """Data for msgspec. Raises TypeError for a value that would not come back."""
        raise NotImplementedError

    def lift(self, data: Any, use: Purpose) -> Any:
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
        self.infos = [getattr(part, "type", part) for part in getattr(info, "types", [info])]
        for part in self.infos:
            if isinstance(part, kinds.CustomType | kinds.ExtType | kinds.RawType):
                raise TypeError(
                    f"a {getattr(part, 'cls', type(part)).__name__} cannot be stored or sent: use "
                    "numbers, strings, dates, enums, dataclasses, or types that pydantic can write "
                    "and read, and lists and dicts of these"
                )
        self.is_mutable = self.allows(kinds.AnyType, kinds.ByteArrayType)
        self._has_zones = self.allows(kinds.DateTimeType)
        self._has_bytes = self.allows(kinds.BytesType) and not self.allows(kinds.StrType)

    def allows(self, *wanted: type) -> bool:
        """Whether one of the alternatives is of these kinds."""
        return any(isinstance(info, wanted) for info in self.infos)

    def lower(self, value: Any, use: Purpose) -> Any:
        if type(value) in UNCHANGED:
            is_float = use is Purpose.KEY and self.hint is float and type(value) is int
            return float(value) if is_float else value
        if isinstance(value, datetime):
            return _lower_datetime(value, use) if self._has_zones else value
        if isinstance(value, Decimal):
            return _lower_decimal(value, use)
        if isinstance(value, float):
            return value + 0.0 if use is Purpose.KEY else value  # -0.0 becomes 0.0
        if isinstance(value, LISTED):
            return _lower_items(self, value, use)
        if isinstance(value, abc.Mapping):
            return {key: self.lower(item, use) for key, item in value.items()}
        if use is Purpose.SHOW and models.has_own_output(type(value)):
            return models.output_of(value)
        return value

    def lift(self, data: Any, use: Purpose) -> Any:
        if type(data) is self.hint and not self.is_mutable:
            return data
        if self._has_zones and use in READS_ZONES and str(data).endswith("]"):
            return _lift_datetime(str(data))
        return msgspec.convert(data, self.hint, strict=use is Purpose.STORE)

    def received(self, data: Any) -> Any:
        is_bytes = self._has_bytes and isinstance(data, str)
        return data.encode("utf-8", "surrogateescape") if is_bytes else data


class Foreign(Scalar):
    """A type that only pydantic knows, such as `Path`. It is stored as pydantic's JSON data."""

    is_foreign = True

    def __init__(self, cls: Any, is_optional: bool = False) -> None:
        super().__init__(str | None if is_optional else str)
        self.cls = cls
        self.is_optional = is_optional
        self._adapter = models.adapter(cls)
        # Most classes with a schema of their own are strings, and catalogs record them as such.
        self.is_text = models.is_custom(cls) and cls.__name__ != "Json"
        if not self.is_text:
            self.infos[0] = kinds.CustomType(cls)
        has_hash = cls.__hash__ not in (None, object.__hash__)
        self.is_mutable = not (has_hash and isinstance(cls, type)) or cls.__name__ == "Json"

    def lower(self, value: Any, use: Purpose) -> Any:
        if (value is None and self.is_optional) or (type(value) is str and self.is_text):
            return value
        if hasattr(value, "get_secret_value"):  # pydantic would write asterisks
            return value.get_secret_value()
        try:
            data = self._adapter.dump_python(
                value, mode="json", by_alias=True, round_trip=use is not Purpose.SHOW,
                warnings=False,
            )  # fmt: skip
        except ValueError as error:
            raise TypeError(str(error)) from None
        if use is Purpose.STORE and not (self.is_text and type(data) is str):
            back = self.lift(data, use)
            is_comparable = any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
            if is_comparable and back != value and back == back:  # NaN equals nothing
                raise TypeError(f"{value!r:.100} would come back as {back!r:.100}")
        return data

    def lift(self, data: Any, use: Purpose) -> Any:
        if data is None and self.is_optional:
            return None
        with contextlib.suppress(Exception):  # a validator may raise anything for the wrong form
            return self._adapter.validate_python(data)
        if type(data) is str and data.startswith(("[", "{")):  # as it comes over a connection
            return models.called(self._adapter.validate_json, data)
        return models.validated(self._adapter, data)


def _lift_datetime(text: str) -> datetime:
    clock, _, zone = text[:-1].partition("[")
    key, _, fold = zone.partition(" ")
    try:
        return datetime.fromisoformat(clock).replace(tzinfo=ZoneInfo(key), fold=int(fold))
    except (ValueError, LookupError, OSError):
        raise ValidationError(f"{text!r:.100} is not a time in a known time zone") from None


def _lower_datetime(value: datetime, use: Purpose) -> Any:
    zone = value.tzinfo
    if zone is None or zone is timezone.utc:
        return value
    if use in WRITES_ZONES and isinstance(zone, ZoneInfo) and zone.key:
        return f"{value.replace(tzinfo=None).isoformat()}[{zone.key} {value.fold}]"
    offset = value.utcoffset()
    # RFC 3339 has whole minutes.
    if use is Purpose.KEY or not offset or offset.total_seconds() % 60:
        return value.astimezone(timezone.utc)
    return msgspec.to_builtins(value)


def _lower_decimal(value: Decimal, use: Purpose) -> Decimal:
    if value.is_nan() and use not in ANSWERS:
        raise TypeError("Decimal('NaN') is refused, because comparing it raises an error")
    sign, digits, exponent = value.as_tuple()
    if use is not Purpose.KEY or not isinstance(exponent, int):
        return value
    kept = tuple(bytes(digits).rstrip(b"\0"))  # `normalize` would round to 28 digits
    return Decimal((sign, kept, exponent + len(digits) - len(kept))) if kept else Decimal(0)


def _lower_items(item: Codec, value: Any, use: Purpose) -> Any:
    items = [item.lower(element, use) for element in value]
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


class ItemsCodec(Codec):
    """A list, a set, or a tuple of any length."""

    def __init__(self, cls: type, item: Codec) -> None:
        self.cls = cls
        self.item = item
        self.is_mutable = cls in (list, set, deque)

    def children(self) -> abc.Iterable[Codec]:
        return (self.item,)

    def elements(self, data: Any) -> Any:
        """The part of decoded data that stands for the items."""
        return data

    def lower(self, value: Any, use: Purpose) -> Any:
        return _lower_items(self.item, value, use) if isinstance(value, LISTED) else value

    def lift(self, data: Any, use: Purpose) -> Any:
        _expect(data, SEQUENCES, "array")
        return self.cls([self.item.lift(element, use) for element in data])

    def received(self, data: Any) -> Any:
        return tuple(map(self.item.received, data))


class Deque(ItemsCodec):
    """A deque. Answers leave out its `maxlen`."""

    is_foreign = True

    def elements(self, data: Any) -> Any:
        return data[1:] if data and type(data[0]) is dict and MAXLEN in data[0] else data

    def lower(self, value: Any, use: Purpose) -> Any:
        if not isinstance(value, deque):
            return super().lower(value, use)
        is_bounded = value.maxlen is not None and use not in ANSWERS
        return [{MAXLEN: value.maxlen}] * is_bounded + _lower_items(self.item, value, use)

    def lift(self, data: Any, use: Purpose) -> Any:
        _expect(data, SEQUENCES, "array")
        items = self.elements(data)
        maxlen = None if items is data else msgspec.convert(data[0][MAXLEN], int)
        return deque([self.item.lift(item, use) for item in items], maxlen)


class TupleCodec(Codec):
    """A tuple with a type for each position."""

    def __init__(self, items: list[Codec]) -> None:
        self.items = items

    def children(self) -> abc.Iterable[Codec]:
        return self.items

    def lower(self, value: Any, use: Purpose) -> Any:
        if not isinstance(value, tuple | list) or len(value) != len(self.items):
            return value
        return tuple(
            item.lower(element, use) for item, element in zip(self.items, value, strict=True)
        )

    def lift(self, data: Any, use: Purpose) -> Any:
        _expect(data, SEQUENCES, "array")
        if len(data) != len(self.items):
            raise ValidationError(f"Expected `array` of length {len(self.items)}")
        return tuple(
            item.lift(element, use) for item, element in zip(self.items, data, strict=True)
        )

    def received(self, data: Any) -> Any:
        return tuple(item.received(element) for item, element in zip(self.items, data, strict=True))


class MapCodec(Codec):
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

    def lower(self, value: Any, use: Purpose) -> Any:
        if not isinstance(value, abc.Mapping):
            return value
        return {
            self._lower_key(key, use): self.item.lower(item, use) for key, item in value.items()
        }

    def _lower_key(self, key: Any, use: Purpose) -> Any:
        data = self.key.lower(key, use)
        try:
            hash(data)
        except TypeError:
            return msgspec.json.encode(data).decode()
        if use in CALLS and (data is None or isinstance(data, float | bool | tuple)):
            # The log has no such keys. As text, 1.5 would change if the type is `float | str`.
            text = repr(data) if isinstance(data, float) else msgspec.json.encode(data).decode()
            with contextlib.suppress(ValidationError):
                if self._lift_key(text, Purpose.FETCH) == key:
                    return text
        return data

    def lift(self, data: Any, use: Purpose) -> Any:
        _expect(data, dict, "object")
        return {self._lift_key(key, use): self.item.lift(item, use) for key, item in data.items()}

    def _lift_key(self, key: Any, use: Purpose) -> Any:
        return self.key.lift(msgspec.json.decode(key) if self._is_json(key) else key, use)

    def _is_json(self, key: Any) -> bool:
        return not isinstance(self.key, Scalar) and type(key) is str and key.startswith(("[", "{"))

    def received(self, data: Any) -> Any:
        keys = [key if self._is_json(key) else self.key.received(key) for key in data]
        return dict(zip(keys, map(self.item.received, data.values()), strict=True))


class Counts(MapCodec):
    """A Counter."""

    is_foreign = True

    def lift(self, data: Any, use: Purpose) -> Any:
        return Counter(super().lift(data, use))


class DefaultMap(MapCodec):
    """A defaultdict. Its factory is not stored, so it must be the one that its type implies."""

    is_foreign = True

    def __init__(self, key: Codec, item: Codec) -> None:
        super().__init__(key, item)
        self.factory = factory_of(item)

    def lower(self, value: Any, use: Purpose) -> Any:
        factory = getattr(value, "default_factory", None) or self.factory
        if use is Purpose.STORE and factory is not self.factory and factory() != self.factory():
            raise TypeError(
                f"this defaultdict would come back with {self.factory()!r} for missing keys: use "
                "a dict and `setdefault`"
            )
        return super().lower(value, use)

    def lift(self, data: Any, use: Purpose) -> Any:
        return defaultdict(self.factory, super().lift(data, use))


def factory_of(codec: Codec) -> Callable[[], Any]:
    """The factory of a type's empty value, such as 0 or []. Raises TypeError if there is none."""
    if isinstance(codec, ItemsCodec):
        return codec.cls
    if isinstance(codec, DefaultMap):
        return partial(defaultdict, codec.factory)
    if isinstance(codec, MapCodec):
        return Counter if isinstance(codec, Counts) else dict
    cls: Any = getattr(codec, "cls", None) or getattr(codec, "hint", None)
    cls = get_args(cls)[0] if get_origin(cls) is Annotated else cls
    if cls in records.CONSTANT_FACTORIES or (
        records.is_record(cls)
        and not any(slot.is_required or slot.is_generated for slot in records.slots_of(cls))
    ):
        return cls  # type: ignore[no-any-return]
    raise TypeError("the values of this defaultdict have no empty value: use a dict")


class RecordCodec(Codec):
    """A class with named fields; see `_records`."""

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
        hints = records.hints_of(hint)
        infos = models.fields_of(cls)
        self.fields = [
            (field, _field_codec(hints[field.name], infos.get(field.name), known))
            for field in records.slots_of(cls)
        ]

    def children(self) -> abc.Iterable[Codec]:
        return [codec for _, codec in self.fields]

    def lower(self, value: Any, use: Purpose) -> Any:
        if type(value) is not (dict if self._is_dict else self.cls):
            if use not in ANSWERS and self.cls in type(value).__mro__:
                name, base = type(value).__name__, self.cls.__name__
                raise TypeError(f"{name} would come back as {base}: declare `{base} | {name}`")
            return value
        data = dict(self.tag)
        get: Any = dict.get if self._is_dict else getattr
        for field, codec in self.fields:
            item = get(value, field.name, msgspec.UNSET)
            if item is not msgspec.UNSET:
                data[field.stored_name] = codec.lower(item, use)
        return tuple(data.values()) if self.is_array else data

    def by_name(self, data: Any) -> dict[str, Any]:
        """The fields in decoded data, by their stored names."""
        if not self.is_array:
            _expect(data, dict, "object")
            return data  # type: ignore[no-any-return]
        _expect(data, SEQUENCES, "array")
        names = [*self.tag, *(field.stored_name for field, _ in self.fields)]
        return dict(zip(names, data, strict=False))

    def lift(self, data: Any, use: Purpose) -> Any:
        made = self._rebuild(self._lift_fields(data, use))
        if self.post_init and use in ARGUMENTS:  # it may refuse the argument
            self.post_init(made if use in TEXTS else copy.deepcopy(made))
        return made

    def _lift_fields(self, data: Any, use: Purpose) -> dict[str, Any]:
        data, fields = self.by_name(data), {}
        for field, codec in self.fields:
            if field.stored_name in data:
                try:
                    fields[field.name] = codec.lift(data[field.stored_name], use)
                except ValidationError as error:
                    raise ValidationError(f"{self.cls.__name__}.{field.name}: {error}") from None
            elif field.is_required:
                raise ValidationError(f"Object missing required field `{field.stored_name}`")
            elif field.default is not None:
                fields[field.name] = field.default()
        return fields

    def received(self, data: Any) -> Any:
        data = dict(self.by_name(data))
        for field, codec in self.fields:
            if field.stored_name in data:
                data[field.stored_name] = codec.received(data[field.stored_name])
        return tuple(data.values()) if self.is_array else data


class PydanticCodec(RecordCodec):
    """A pydantic dataclass.

    pydantic reads what a Redis client has written. A Python caller's value has been through the
    validators, so they run on a copy: they may refuse it, but do not double a price twice.
    """

    def lower(self, value: Any, use: Purpose) -> Any:
        if use is Purpose.SHOW and models.has_own_output(type(value)):
            return models.output_of(value)
        return self._lower_fields(value, use)

    def _lower_fields(self, value: Any, use: Purpose) -> Any:
        return super().lower(value, use)

    def lift(self, data: Any, use: Purpose) -> Any:
        if use not in (Purpose.NEW_TEXT, Purpose.NEW_ARGUMENT):
            return super().lift(data, use)
        names = {field.name for field, _ in self.fields}
        if use is Purpose.NEW_TEXT or not names <= self.by_name(data).keys():
            return self._validated(data)
        fields = self._lift_fields(data, use)
        made = self._rebuild(fields)
        models.check(made, fields)
        return made

    def _validated(self, data: Any) -> Any:
        if isinstance(data, dict):
            data = {name: item for name, item in data.items() if name != TAG}
        return models.validated(self.cls.__pydantic_validator__, data)


class Model(PydanticCodec):
    """A pydantic model. It is stored and answered by the names of its fields, not their aliases."""

    is_foreign = True

    def __init__(self, hint: Any, known: dict[Any, Codec]) -> None:
        super().__init__(hint, known)
        self._generic = self.cls.__pydantic_generic_metadata__["origin"]
        self._extras = Scalar(Any)

    def _lower_fields(self, value: Any, use: Purpose) -> Any:
        if type(value) is not self.cls and type(value) is not self._generic:
            return super()._lower_fields(value, use)
        given = vars(value)
        data = {
            field.name: codec.lower(given[field.name], use)
            for field, codec in self.fields
            if field.name in given
        }
        if value.model_extra:
            data.update(self._extras.lower(value.model_extra, use))
        if use in CALLS:
            data[GIVEN] = sorted(value.model_fields_set)
        return data

    def lift(self, data: Any, use: Purpose) -> Any:
        if use in ARGUMENTS and not (isinstance(data, dict) and GIVEN in data):
            return self._validated(data)
        fields = self._lift_fields(data, Purpose.NEW_ARGUMENT if use in ARGUMENTS else use)
        made = self._rebuild(fields)
        if made.model_extra is not None:
            names = {*fields, TAG, GIVEN}
            made.model_extra.update({key: item for key, item in data.items() if key not in names})
        if GIVEN in data:
            made.model_fields_set.clear()
            made.model_fields_set.update(msgspec.convert(data[GIVEN], list[str]))
        if use in ARGUMENTS:
            models.check(made, {**fields, **(made.model_extra or {})})
        if self.cls.__pydantic_post_init__:  # it sets private attributes, which are not stored
            derived = made.model_copy(deep=True)
            with contextlib.suppress(Exception):  # it checks new values, not stored ones
                derived.model_post_init(None)
            object.__setattr__(made, "__pydantic_private__", derived.__pydantic_private__)
        return made


class Choice(Codec):
    """A union in which some alternatives have parts. Several dataclasses get a tag."""

    def __init__(self, members: list[Codec]) -> None:
        self.members = members
        self._classes = {
            member.cls: member for member in members if isinstance(member, RecordCodec)
        }
        self._scalars = [member for member in members if isinstance(member, Scalar)]
        self._arrays = [
            member
            for member in members
            if isinstance(member, ItemsCodec | TupleCodec) or getattr(member, "is_array", False)
        ]
        self._maps = [member for member in members if member not in self._scalars + self._arrays]
        self.tags: dict[Codec, dict[str, Any]] = {}
        for alike in (self._arrays, self._maps):
            for member in alike if len(alike) > 1 else ():
                if not isinstance(member, RecordCodec) or (
                    not member.tag and (member.is_array or issubclass(member.cls, dict))
                ):
                    raise TypeError("the alternatives look alike once they are stored")
                tag = member.tag or {TAG: member.cls.__name__}
                if tag in self.tags.values():
                    raise TypeError("two alternatives have the same name")
                self.tags[member] = tag
        self._validator: Any = None  # picks one of several models for JSON without a tag

    def children(self) -> abc.Iterable[Codec]:
        return self.members

    def lower(self, value: Any, use: Purpose) -> Any:
        for cls in type(value).__mro__:
            record = self._classes.get(cls)
            if record is not None:
                data, tag = record.lower(value, use), self.tags.get(record, {})
                if TAG not in tag or not (data is value or isinstance(data, dict)):
                    return data
                return {**tag, **(msgspec.to_builtins(data) if data is value else data)}
        if self.tags and records.is_record(type(value)):
            raise TypeError(f"{type(value).__name__} is not a member of the declared union")
        is_untagged = use in CALLS and self._needs_validator(value)
        return value if is_untagged else self.member(value).lower(value, use)

    def _needs_validator(self, data: Any) -> bool:
        if len(self._maps) < 2 or type(data) is not dict or TAG in data:
            return False
        return all(isinstance(codec, Model) for codec in self._maps)

    def member(self, data: Any) -> Codec:
        """The alternative that a value or its data belong to. Raises ValidationError."""
        alike: list[Any] = self._scalars
        if isinstance(data, (*LISTED, abc.Mapping, deque)):
            alike = self._maps if isinstance(data, abc.Mapping) else self._arrays
        if len(alike) < 2:
            return (alike or self.members)[0]
        for member in alike:
            if self.tags[member].items() <= member.by_name(data).items():
                return member  # type: ignore[no-any-return]
        tags = " or ".join(
            msgspec.json.encode(self.tags[member]).decode()[1:-1] for member in alike
        )
        raise ValidationError(f"the object must name its class with {tags}")

    def lift(self, data: Any, use: Purpose) -> Any:
        if use in ARGUMENTS and self._needs_validator(data):
            if self._validator is None:
                classes = [codec.cls for codec in self._maps if isinstance(codec, Model)]
                self._validator = models.adapter(reduce(operator.or_, classes))
            return models.validated(self._validator, data)
        return self.member(data).lift(data, use)

    def received(self, data: Any) -> Any:
        return self.member(data).received(data)


class Tagged(Choice):
    """A union whose alternatives look alike once they are stored, such as `UUID | str`.

    A value becomes a pair like ("UUID", "0b1c..."). Redis clients use only its second half.
    """

    is_foreign = True

    def __init__(self, hints: list[Any], known: dict[Any, Codec]) -> None:
        self._pairs: dict[str, TupleCodec] = {}
        for hint in (hint for hint in hints if hint is not type(None)):
            bare = get_args(hint)[0] if get_origin(hint) is Annotated else hint
            name = getattr(get_origin(bare) or bare, "__name__", "type")
            while name in self._pairs:  # as in `list[UUID] | list[str]`
                name += "+"
            self._pairs[name] = TupleCodec([Scalar(str), codec_of(hint, known)])
        self.members = [*self._pairs.values(), *[Scalar(type(None))] * (type(None) in hints)]
        self.tags = {pair: {TAG: name} for name, pair in self._pairs.items()}

    def lower(self, value: Any, use: Purpose) -> Any:
        if value is None:
            return None
        fitting = {}
        for name, pair in self._pairs.items():
            with contextlib.suppress(TypeError, ValueError, ValidationError):
                stored = msgspec.msgpack.encode(pair.items[1].lower(value, Purpose.STORE))
                back = pair.items[1].lift(msgspec.msgpack.decode(stored), Purpose.STORE)
                fitting[name] = type(back) is not type(value), back != value
        if not fitting:
            raise TypeError(f"expected {' | '.join(self._pairs)}, got {type(value).__name__}")
        name = min(fitting, key=fitting.__getitem__)
        data = self._pairs[name].items[1].lower(value, use)
        return data if use is Purpose.SHOW else (name, data)

    def member(self, data: Any) -> Codec:
        is_pair = isinstance(data, list | tuple) and len(data) == 2 and type(data[0]) is str
        return self._pairs.get(data[0] if is_pair else "", self.members[-1])

    def lift(self, data: Any, use: Purpose) -> Any:
        if data is None:
            return self.members[-1].lift(data, use)
        if use not in TEXTS:
            with contextlib.suppress(ValidationError):
                pair = self.member(data).lift(data, use)
                if pair[0] in self._pairs:
                    return pair[1]
        found = []
        for other in self._pairs.values() if use is not Purpose.STORE else ():
            with contextlib.suppress(ValidationError):
                found.append(other.items[1].lift(data, use))
        if not found:
            raise ValidationError(f"Expected `{' | '.join(self._pairs)}`")
        # Text from a Redis client is the first alternative that fits. A Python string stays one.
        return data if use not in TEXTS and type(data) in map(type, found) else found[0]


def underlying(hint: Any) -> Any:
    """The type that a type variable, a NewType, an alias or a qualifier stands for."""
    origin, args = get_origin(hint) or hint, get_args(hint)
    if isinstance(hint, typing.TypeVar):
        return underlying(hint.__bound__ or Any)
    if hasattr(hint, "__supertype__"):  # a NewType
        return underlying(hint.__supertype__)
    if type(origin).__name__ == "TypeAliasType":
        if origin.__name__ == "JsonValue":  # pydantic's, which contains itself
            return Any
        return underlying(origin.__value__[args] if args else origin.__value__)
    if args and getattr(origin, "_name", "") in ("Final", "Required", "NotRequired", "ReadOnly"):
        return underlying(args[0])
    return hint


def codec_of(hint: Any, known: dict[Any, Codec]) -> Codec:
    """The codec of an annotation; `known` collects those of classes. Raises TypeError."""
    hint = underlying(hint)
    origin, args = get_origin(hint) or hint, get_args(hint)
    if origin is Annotated:  # it may tell pydantic how to write a class that nobody knows
        inner = _or_foreign(hint, partial(codec_of, args[0], known))
        return Scalar(hint) if isinstance(inner, Scalar) and not inner.is_foreign else inner
    if origin in (typing.Union, types.UnionType):
        hints = [arg for arg in args if arg is not msgspec.UnsetType]
        members = [codec_of(hint, known) for hint in hints]
        with contextlib.suppress(TypeError):
            return _union(members)
        return Tagged(hints, known)
    if origin is tuple and args and args[-1] is not Ellipsis:
        return TupleCodec([codec_of(arg, known) for arg in args])
    if origin in COLLECTIONS:
        items = Deque if origin is deque else ItemsCodec
        return items(COLLECTIONS[origin], codec_of(args[0] if args else Any, known))
    if origin is Counter:
        return Counts(codec_of(args[0] if args else Any, known), Scalar(int))
    if origin in MAPPINGS:
        mapping = DefaultMap if origin is defaultdict else MapCodec
        return mapping(*(codec_of(arg, known) for arg in args or (Any, Any)))
    if records.is_record(origin):
        return known.get(hint) or _record_codec(hint, origin, known)
    if models.is_custom(origin):
        standard = models.standard_type(origin)
        codec = Scalar(standard) if standard else Foreign(hint)
        codec.is_foreign = True
        return codec
    return _or_foreign(hint, partial(Scalar, hint))


def _or_foreign(hint: Any, make: Callable[[], Codec]) -> Codec:
    """Leave a type to pydantic if `make` refuses it. If both do, our error is raised."""
    try:
        return make()
    except TypeError:
        with contextlib.suppress(TypeError):
            return Foreign(hint)
        raise


def _record_codec(hint: Any, cls: Any, known: dict[Any, Codec]) -> Codec:
    if not models.is_model(cls):
        return (PydanticCodec if models.is_validated(cls) else RecordCodec)(hint, known)
    if models.has_serializers(cls):  # they may write a field whose class nobody knows
        known[hint] = _or_foreign(hint, partial(Model, hint, known))
    return known.get(hint) or Model(hint, known)


def _field_codec(hint: Any, info: Any, known: dict[Any, Codec]) -> Codec:
    """pydantic keeps the `Annotated` of a field apart from its type."""
    make, metadata = partial(codec_of, hint, known), getattr(info, "metadata", None)
    parts = (hint, *(metadata or ()))
    return _or_foreign(Annotated[parts], make) if metadata else make()


def _union(given: list[Codec]) -> Codec:
    flat = [member for codec in given for member in getattr(codec, "members", [codec])]
    hints = [member.hint for member in flat if isinstance(member, Scalar)]
    members: list[Codec] = [member for member in flat if not isinstance(member, Scalar)]
    if Any in hints:
        return Scalar(Any)
    foreign = [member for member in flat if isinstance(member, Foreign)]
    if foreign:
        others = len([hint for hint in hints if hint is not type(None)]) - 1
        if others or (members and not foreign[0].is_text):
            raise TypeError("pydantic's data cannot be told from the other alternatives")
        members.append(Foreign(foreign[0].cls, len(hints) > 1 or foreign[0].is_optional))
    elif hints:
        members.append(Scalar(reduce(operator.or_, hints)))
        members[-1].is_foreign = any(
            member.is_foreign for member in flat if isinstance(member, Scalar)
        )
    return Choice(members) if len(members) > 1 else members[0]
