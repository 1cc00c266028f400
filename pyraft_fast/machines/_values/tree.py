"""Builds the codec of an annotation."""

from __future__ import annotations

import contextlib
import operator
import types
import typing
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable
from functools import partial, reduce
from typing import Annotated, Any, get_args, get_origin

import msgspec

from pyraft_fast.machines._values import constraints, models, records, stored
from pyraft_fast.machines._values.codecs import (
    TAG,
    Anything,
    Checked,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.constraints import Check
from pyraft_fast.machines._values.foreign import Foreign
from pyraft_fast.machines._values.model_codecs import Model, ModelChoice, PydanticCodec
from pyraft_fast.machines._values.rare_codecs import Counts, DefaultMap, Deque, Tagged
from pyraft_fast.machines._values.records import COLLECTIONS, MAPPINGS, underlying


class TreeBuilder:
    """Builds one tree. Its methods raise TypeError for a type that cannot be stored, and
    ValueError for a `Stored` that makes no sense.

    Without `has_checks` it ignores constraints. With `is_argument`, they include validators.
    """

    def __init__(self, has_checks: bool, is_argument: bool) -> None:
        self._has_checks, self._is_argument = has_checks, is_argument
        self._records: dict[Any, Codec] = {}
        self.has_limits = self.has_validators = False  # anywhere in the tree

    def build(self, hint: Any) -> Codec:
        """The codec of an annotation."""
        hint = underlying(hint)
        origin, args = get_origin(hint) or hint, get_args(hint)
        if origin is Annotated:
            return self._annotated(args[0], args[1:], args[1:])
        if origin in (typing.Union, types.UnionType):
            return self._union([arg for arg in args if arg is not msgspec.UnsetType])
        if origin is tuple and args and args[-1] is not Ellipsis:
            return TupleCodec([*map(self.build, args)])
        if origin in COLLECTIONS or origin is Counter:
            item = self.build(args[0] if args else Any)
            special = {deque: Deque, Counter: Counts}.get(origin)
            return ItemsCodec(COLLECTIONS[origin], item) if special is None else special(item)
        if origin in MAPPINGS:
            mapping = DefaultMap if origin is defaultdict else MapCodec
            return mapping(*map(self.build, args or (Any, Any)))
        if models.is_record(origin):
            return self._record(hint, origin)
        if models.is_custom(origin):
            return self._custom(hint, models.standard_type(origin))
        return Anything(Any) if hint is Any else _or_foreign(hint, partial(Scalar, hint))

    def _checked(self, codec: Codec, check: Check | None) -> Codec:
        if check is None or not self._has_checks:
            return codec
        self.has_limits = True
        return Checked(codec, check)

    def _annotated(
        self, hint: Any, metadata: Iterable[Any], limits: Iterable[Any],
        default: Any = msgspec.UNSET,
    ) -> Codec:  # fmt: skip
        """The metadata may also tell pydantic how to write a class that nobody knows."""
        if stored.among([*metadata])[1]:
            raise stored.misplaced()
        make = partial(self.build, hint)
        codec = _or_foreign(constraints.annotate(hint, metadata), make) if metadata else make()
        if not self._has_checks:
            return codec
        self.has_validators |= self._is_argument and constraints.has_validator(limits)
        return self._checked(codec, constraints.check_of(hint, limits, self._is_argument, default))

    def _custom(self, hint: Any, standard: Any) -> Codec:
        if standard is None:
            return Foreign(hint)
        codec = Scalar(standard)
        codec.is_foreign = True
        if not (self._is_argument and self._has_checks):
            return codec
        self.has_validators = True
        return self._checked(codec, partial(models.called, models.adapter(hint).validate_python))

    def _record(self, hint: Any, cls: Any) -> Codec:
        had_checks = self._has_checks
        self._has_checks &= not (self._is_argument and models.is_validated(cls))  # it checks itself
        key, make = (hint, self._has_checks), partial(self._new_record, hint, cls)
        try:
            if key not in self._records:
                # A model's serializers may write a field whose class nobody knows.
                may_write = models.is_model(cls) and models.has_serializers(cls)
                self._records[key] = _or_foreign(hint, make) if may_write else make()
            return self._checked(self._records[key], constraints.attrs_check(cls))
        finally:
            self._has_checks = had_checks

    def _new_record(self, hint: Any, cls: Any) -> Codec:
        is_model, config = models.is_model(cls), getattr(cls, "__struct_config__", None)
        kind = Model if is_model else PydanticCodec if models.is_validated(cls) else RecordCodec
        codec = self._records[hint, self._has_checks] = kind(cls, records.rebuilder(cls))
        codec.is_array = issubclass(cls, tuple) or bool(config and config.array_like)
        codec.tag = {config.tag_field: config.tag} if config and config.tag is not None else {}
        codec.is_mutable, codec.is_foreign = not records.is_frozen(cls), is_model
        codec.has_extras = is_model and not models.has_only_fields(cls)
        codec.post_init, codec.shows_itself = records.post_init_of(cls), records.hides_fields(cls)
        hints, infos, fields = records.hints_of(hint), models.fields_of(cls), []
        for field in records.slots_of(cls):
            name, info = field.name, infos.get(field.name)
            if info is None:
                own, how = stored.split(records.underlying(hints[name]))
                inner = self.build(own if how else hints[name])
            else:  # pydantic keeps the `Annotated` of a field apart, and does not check a default
                metadata, how = stored.among(info.metadata)
                limits = () if constraints.is_converted(cls, name, info) else metadata
                inner = self._annotated(info.annotation, metadata, limits, info.default)
            fields.append((field.stored_as(how), inner))
        if len({field.stored_name for field, _ in fields}) < len(fields):
            raise ValueError(f"two fields of {cls.__name__} are stored under the same name")
        codec.set_fields(fields)
        codec.is_recursive = any(codec in child.walk(set()) for child in codec.children())
        return codec

    def _union(self, given: list[Any]) -> Codec:
        hints, hows = zip(*map(stored.split, given), strict=True)
        members = [*map(self.build, hints)]
        names = {
            member.bare: how.name for member, how in zip(members, hows, strict=True) if how
        }  # fmt: skip
        try:
            union = _merged([member.bare for member in members], names)
            tags = getattr(union, "tags", {})
            if any(tags.get(member) != {TAG: name} for member, name in names.items()):
                raise stored.misplaced()
        except TypeError:
            named: dict[str, Codec] = {}
            for hint, member in zip(hints, members, strict=True):
                bare = get_args(hint)[0] if get_origin(hint) is Annotated else hint
                name = names.get(member.bare) or getattr(
                    get_origin(bare) or bare, "__name__", "type"
                )
                while name in named:  # as in `list[UUID] | list[str]`
                    name += "+"
                named |= {} if hint is type(None) else {name: member.bare}
            union = Tagged(named, type(None) in hints)
        return self._checked(union, constraints.union_check([*hints], map(_checks, members)))


def _checks(codec: Codec) -> list[Check]:
    return [*_checks(codec.inner), codec.check] if isinstance(codec, Checked) else []


def _or_foreign(hint: Any, make: Callable[[], Codec]) -> Codec:
    """Leave a type to pydantic if `make` refuses it. If both do, our error is raised."""
    try:
        return make()
    except TypeError:
        with contextlib.suppress(TypeError):
            return Foreign(hint)
        raise


def _merged(given: list[Codec], names: dict[Codec, Any]) -> Codec:
    """One codec for the alternatives of a union. Raises TypeError if they look alike."""
    flat: list[Any] = [member for codec in given for member in getattr(codec, "members", [codec])]
    scalars = [member for member in flat if isinstance(member, Scalar)]
    members: list[Codec] = [member for member in flat if member not in scalars]
    hints = [scalar.hint for scalar in scalars]
    if Any in hints:
        return Anything(Any)
    foreign = [member for member in flat if isinstance(member, Foreign)]
    if foreign:
        others = len([hint for hint in hints if hint is not type(None)]) - 1
        if others or (members and not foreign[0].is_text):
            raise TypeError("pydantic's data cannot be told from the other alternatives")
        members.append(Foreign(foreign[0].cls, len(hints) > 1 or foreign[0].is_optional))
    elif hints:
        members.append(Scalar(reduce(operator.or_, hints)))
        members[-1].is_foreign = any(scalar.is_foreign for scalar in scalars)
    if len(members) == 1:
        return members[0]
    union: Choice = Choice(members, names)
    are_models = len(union.maps) > 1 and all(isinstance(codec, Model) for codec in union.maps)
    return ModelChoice(members, names) if are_models else union
