"""The codecs of pydantic's classes, and of containers and unions that msgspec does not know."""

from __future__ import annotations

import contextlib
import operator
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable
from copy import deepcopy
from enum import Enum
from functools import cached_property, partial, reduce
from typing import Any, Final, get_args, get_origin

import msgspec
from msgspec import ValidationError
from msgspec import inspect as kinds

from pyraft_fast.machines._values import hooks, models, notices, records
from pyraft_fast.machines._values.codecs import (
    GIVEN,
    TAG,
    Anything,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.plain import decode, encode, plain
from pyraft_fast.machines._values.purpose import INNER_ARGUMENT, SHOW, STORE, Purpose

MAXLEN: Final = "@maxlen"  # in the first element of a deque that has one
EXTRAS: Final = Anything(Any)


class Foreign(Scalar):
    """A type that only pydantic knows, such as `Path`. It is stored as pydantic's JSON data."""

    def __init__(self, cls: Any, is_optional: bool = False) -> None:
        super().__init__(str | None if is_optional else str)
        self.cls, self.is_optional, self.is_foreign = cls, is_optional, True
        self._adapter = models.adapter(cls)
        # pydantic writes `Literal[Kind.SOLO]` as the member's value, but does not read that.
        self._literals = {repr(one.value): one for one in get_args(cls) if isinstance(one, Enum)}
        # Most classes with a schema of their own are strings, and catalogs record them as such.
        self.is_text = models.is_custom(cls) and cls.__name__ != "Json"
        if not self.is_text:
            self.infos[0] = kinds.CustomType(cls)
        self._is_iterable = (get_origin(cls) or cls) is Iterable
        has_hash = cls.__hash__ not in (None, object.__hash__)
        self.is_mutable = not (has_hash and isinstance(cls, type)) or cls.__name__ == "Json"

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and self.is_optional:
            return None
        if hasattr(value, "get_secret_value"):  # pydantic would write asterisks
            value = value.get_secret_value()
        elif not (type(value) is str and self.is_text):
            return self._dump(value, purpose)
        if purpose.is_strict:
            self.lift(value, purpose)
        return plain(value)

    def _dump(self, value: Any, purpose: Purpose) -> Any:
        try:
            data = self._adapter.dump_python(
                value, mode="json", by_alias=True, round_trip=not purpose.is_shown, warnings=False
            )
        except ValueError as error:
            raise TypeError(str(error)) from None
        is_text = self.is_text and type(data) is str
        if purpose.is_strict or (purpose.is_stored and not is_text):
            back = self.lift(data, purpose)
            is_comparable = any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
            if is_comparable and not is_text and back != value and back == back:  # not NaN
                raise TypeError(f"{value!r:.100} would come back as {back!r:.100}")
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        value = self._validated(data)
        if self._is_iterable and value is not None:  # a loop would use up pydantic's iterator
            return models.called(list, value)
        return value

    def _validated(self, data: Any) -> Any:
        if data is None and self.is_optional:
            return None
        if self._literals and repr(data) in self._literals:
            return self._literals[repr(data)]
        with contextlib.suppress(Exception):  # a validator may raise anything for the wrong form
            return self._adapter.validate_python(data)
        if type(data) is str and data.startswith(("[", "{")):  # as it comes over a connection
            return models.called(self._adapter.validate_json, data)
        return models.validated(self._adapter, data)


class Deque(ItemsCodec):
    """A deque. Answers to Redis clients leave out its `maxlen`."""

    def __init__(self, item: Codec) -> None:
        super().__init__(deque, item)
        self.is_foreign = True

    def elements(self, data: Any) -> Any:
        is_bounded = isinstance(data, list) and data and type(data[0]) is dict and MAXLEN in data[0]
        return data[1:] if is_bounded else data

    def lower(self, value: Any, purpose: Purpose) -> Any:
        items, maxlen = ItemsCodec.lower(self, value, purpose), getattr(value, "maxlen", None)
        is_bare = maxlen is None or (purpose.is_answer and not purpose.has_zones)
        return items if is_bare else [{MAXLEN: maxlen}, *items]

    def lift(self, data: Any, purpose: Purpose) -> Any:
        items = self.elements(data)
        made = ItemsCodec.lift(self, items, purpose)
        return made if items is data else deque(made, msgspec.convert(data[0][MAXLEN], int))


class Counts(MapCodec):
    """A Counter."""

    def __init__(self, key: Codec) -> None:
        super().__init__(key, Scalar(int))
        self.is_foreign = True

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return Counter(MapCodec.lift(self, data, purpose))


class DefaultMap(MapCodec):
    """A defaultdict. Its factory is not stored, so it must be the one that its type implies."""

    def __init__(self, key: Codec, item: Codec) -> None:
        super().__init__(key, item)
        self.factory, self.is_foreign = factory_of(self.item), True

    def lower(self, value: Any, purpose: Purpose) -> Any:
        factory = getattr(value, "default_factory", None) or self.factory
        if purpose.is_stored and factory is not self.factory and factory() != self.factory():
            raise TypeError(
                f"this defaultdict would come back with {self.factory()!r} for missing keys: use "
                "a dict and `setdefault`"
            )
        return MapCodec.lower(self, value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return defaultdict(self.factory, MapCodec.lift(self, data, purpose))


def factory_of(codec: Codec) -> Callable[[], Any]:
    """The factory of a type's empty value, such as 0 or []. Raises TypeError if there is none."""
    if isinstance(codec, ItemsCodec):
        return codec.cls  # type: ignore[no-any-return]
    if isinstance(codec, DefaultMap):
        return partial(defaultdict, codec.factory)
    if isinstance(codec, MapCodec):
        return Counter if isinstance(codec, Counts) else dict
    cls: Any = getattr(codec, "cls", None) or getattr(codec, "hint", None)
    if cls in records.CONSTANT_FACTORIES or (
        models.is_record(cls) and not any(slot.is_required for slot in records.slots_of(cls))
    ):
        return cls  # type: ignore[no-any-return]
    raise TypeError("the values of this defaultdict have no empty value: use a dict")


class PydanticCodec(RecordCodec):
    """A pydantic dataclass.

    pydantic reads what a Redis client has written. A Python caller's value has been through the
    validators, so they run on a copy: they may refuse it, but do not double a price twice.
    """

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        if purpose.is_shown and models.has_own_output(type(value)):
            return models.output_of(value)
        generic = getattr(self.cls, "__pydantic_generic_metadata__", {}).get("origin")
        if type(value) is generic:
            return self.lower_fields(value, purpose)
        return super().lower_other(value, purpose)

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        if not purpose.has_limits:
            return super().lift_argument(data, purpose)
        names = {one.stored_name for one, _ in self.fields if one.missing is msgspec.UNSET}
        is_instance = names <= self.by_name(data).keys() or self.takes_stored_names(purpose)
        if purpose.is_text or not is_instance:
            return self._validated(data)
        fields = purpose.lift_as(INNER_ARGUMENT, self.lift_fields, data)
        made = self.make(fields)
        models.check(made, fields)
        return made

    def _validated(self, data: Any) -> Any:
        if isinstance(data, dict):
            data = {name: item for name, item in data.items() if name != TAG}
            for field, codec in self.fields:
                if field.missing is not msgspec.UNSET and _is_needed(self.cls, field.name):
                    data.setdefault(field.name, plain(codec.lower(field.missing, SHOW)))
        return models.validated(self.cls.__pydantic_validator__, data)


def _is_needed(cls: Any, name: str) -> bool:
    return bool(models.fields_of(cls)[name].is_required())


class Model(PydanticCodec):
    """A pydantic model. It is stored and answered by the names of its fields, not their aliases."""

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """pydantic reads a dict that a caller has sent in place of a model."""
        return not purpose.is_call and super().takes_stored_names(purpose)

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        if value.model_extra:
            data.update(EXTRAS.lower(value.model_extra, purpose))
        if purpose.is_call:
            data[GIVEN] = sorted(self.stored_names.get(one, one) for one in value.model_fields_set)

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        if not (isinstance(data, dict) and GIVEN in data):
            return self._validated(data)
        made = self.lift_extras(
            self.make(purpose.lift_as(INNER_ARGUMENT, self.lift_fields, data)), data
        )
        models.check(made, {**vars(made), **(made.model_extra or {})})
        return made

    def lift_extras(self, made: Any, data: dict[str, Any]) -> Any:
        config, fields = self.cls.model_config, vars(made)
        if config.get("use_enum_values"):
            fields.update({name: models.without_enum(field) for name, field in fields.items()})
        if config.get("extra") == "allow":
            known = (*fields, *self.stored_names.values(), TAG, GIVEN)
            extras = {key: data[key] for key in data if key not in known}
            object.__setattr__(made, "__pydantic_extra__", extras)
        if GIVEN in data:
            made.model_fields_set.clear()
            own = {stored: name for name, stored in self.stored_names.items()}
            given = msgspec.convert(data[GIVEN], list[str])
            made.model_fields_set.update(own.get(name, name) for name in given)
        if self.cls.__pydantic_post_init__:  # it sets private attributes, which are not stored
            copies: dict[int, Any] = {}
            deepcopy(fields, copies)
            derived = deepcopy(made, dict(copies))
            try:
                derived.model_post_init(None)
            except Exception as error:  # it checks new values, not stored ones
                notices.warn_underived(self.cls, error)
            private = hooks.point_back(derived.__pydantic_private__, copies, self.cls.__module__)
            object.__setattr__(made, "__pydantic_private__", private)
        return made


class ModelChoice(Choice):
    """A union with several models. pydantic picks one for an argument that names none."""

    @cached_property
    def _validator(self) -> Any:
        return models.adapter(reduce(operator.or_, [codec.cls for codec in self.maps]))

    def lower_unlisted(self, value: Any, purpose: Purpose) -> Any:
        is_untagged = purpose.is_call and type(value) is dict and TAG not in value
        return value if is_untagged else Choice.lower_unlisted(self, value, purpose)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.is_argument and type(data) is dict and TAG not in data:
            return models.validated(self._validator, data)
        return Choice.lift(self, data, purpose)


class Tagged(Choice):
    """A union whose alternatives look alike once they are stored, such as `UUID | str`.

    A value becomes a pair like ("UUID", "0b1c..."). Redis clients use only its second half.
    """

    def __init__(self, alternatives: dict[str, Codec], is_optional: bool) -> None:
        super().__init__([], {})
        self._alternatives, self.is_foreign = alternatives, True
        self._pairs = {name: TupleCodec([Scalar(str), of]) for name, of in alternatives.items()}
        self.members = [*self._pairs.values(), *[Scalar(type(None))] * is_optional]
        self.tags = {pair: {TAG: name} for name, pair in self._pairs.items()}

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None:
            return self.members[-1].lower(None, purpose)
        if purpose.is_converted and type(value) is list:
            match value:
                case [str(name), data] if name in self._alternatives:
                    return name, self._alternatives[name].lower(data, purpose)
        fitting = {}
        # `str` comes last for other values, because trying it warns that they come back as text.
        last = "" if isinstance(value, str) else "str"
        for name, codec in sorted(self._alternatives.items(), key=lambda pair: pair[0] == last):
            with contextlib.suppress(TypeError, ValueError, ValidationError):
                back = codec.lift(decode(encode(codec.lower(value, STORE))), STORE)
                fitting[name] = type(back) is not type(value), back != value
                if not any(fitting[name]):
                    break
        if not fitting:
            raise TypeError(f"expected {' | '.join(self._pairs)}, got {type(value).__name__}")
        name = min(fitting, key=fitting.__getitem__)
        data = self._alternatives[name].lower(value, purpose)
        return data if purpose.is_shown else (name, data)

    def member(self, data: Any) -> Codec:
        is_pair = isinstance(data, list | tuple) and len(data) == 2 and type(data[0]) is str
        return self._pairs.get(data[0] if is_pair else "", self.members[-1])

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if data is None:
            return self.members[-1].lift(data, purpose)
        if not purpose.is_text:
            with contextlib.suppress(ValidationError):
                pair = self.member(data).lift(data, purpose)
                if pair[0] in self._pairs:
                    return pair[1]
        found = []
        for codec in () if purpose.is_strict else self._alternatives.values():
            with contextlib.suppress(ValidationError):
                found.append(codec.lift(data, purpose))
        if not found:
            raise ValidationError(f"Expected `{' | '.join(self._pairs)}`")
        # Text from a Redis client is the first alternative that fits. A Python string stays one.
        return data if not purpose.is_text and type(data) in map(type, found) else found[0]
