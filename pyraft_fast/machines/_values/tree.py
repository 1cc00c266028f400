"""Builds the graph of codecs for an annotation.

    annotation --hints--> codecs --places--> the stored schema, paths and release checks

Each class gets one codec, so a class that contains itself makes a cycle. An alias that contains
itself gets a `Backlink`. pydantic is asked only for what has no parts that we know, such as a URL,
or for a class that nothing but the program's own serializer can write.
"""

from __future__ import annotations

import contextlib
import io
import operator
import typing
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from enum import EnumMeta
from functools import partial, reduce
from typing import Annotated, Any, Final, get_args, get_origin

import msgspec

from pyraft_fast.machines._values import (
    constraints,
    hooks,
    models,
    notices,
    pydantic_internals,
    records,
    stored,
)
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
from pyraft_fast.machines._values.foreign import Custom, Foreign, foreign_or_none
from pyraft_fast.machines._values.hints import (
    UNIONS,
    Resolved,
    Scope,
    is_same_type,
    resolve,
    scope_of,
    without_metadata,
)
from pyraft_fast.machines._values.members import Members
from pyraft_fast.machines._values.model_codecs import Model, ModelChoice, PydanticCodec
from pyraft_fast.machines._values.rare_codecs import (
    UNION,
    Backlink,
    Counts,
    DefaultMap,
    Deque,
    Tagged,
    respelled,
)
from pyraft_fast.machines._values.records import COLLECTIONS, MAPPINGS
from pyraft_fast.machines._values.revised import ITERABLES, Object, Revised

REGEX_ENGINE: Final = "rust-regex"  # pydantic's default


class TreeBuilder:
    """Builds one tree. Its methods raise TypeError for a type that cannot be stored, and
    ValueError for a declaration that makes no sense, which pydantic must not take over.

    Without `has_checks` it ignores constraints. With `is_argument`, they include validators.
    `_legacy` overrides the public methods to build the codecs of release 0.8.
    """

    model_codec = Model
    tagged_codec = Tagged

    def __init__(
        self, has_checks: bool, is_argument: bool, place: notices.Place, scope: Scope
    ) -> None:
        self._scope = scope
        self._place = place  # of the type that is being built
        self._has_checks, self._is_argument = has_checks, is_argument
        self._records: dict[Any, Codec] = {}
        self._owners: list[Any] = []  # the records around the type that is being built
        self._enclosing: Any = None  # the annotation of the innermost one, which `Self` stands for
        self._containers = 0  # around it, of those that have two forms
        self._self_users: set[Codec] = set()  # the records that have a `Self`
        self.has_limits = self.has_validators = False  # anywhere in the tree
        self.is_revised = False  # release 0.8 may have other codecs for it
        # The annotations around the current one, up to the nearest record, with the links to each.
        self._open: list[tuple[Resolved, list[Backlink]]] = []

    def build(self, hint: Any) -> Codec:
        """The codec of an annotation."""
        resolved = self.resolve(hint)
        # A link gives a union tags. Release 0.8 has stored `int | list["Json"]` without them.
        may_link = resolved.hint is not hint or not self._is_alternative()
        if may_link and (link := self.link_to(resolved)):
            return link
        links: list[Backlink] = []
        outer, self._scope = self._scope, resolved.scope
        self._open.append((resolved, links))
        try:
            if resolved.was_text:  # release 0.8 starts with any quoted name
                codec = self._unless_refused(hint, partial(self._build, resolved.hint))
            else:
                codec = self._build(resolved.hint)
        finally:
            self._open.pop()
            self._scope = outer
        for link in links:
            link.target = codec
        return codec

    def _is_alternative(self) -> bool:
        """Whether the next annotation stands directly in a union."""
        origins = (get_origin(outer.hint) for outer, _ in reversed(self._open))
        return next((origin for origin in origins if origin is not Annotated), None) in UNIONS

    def resolve(self, hint: Any) -> Resolved:
        """The type that an annotation stands for here."""
        resolved = resolve(hint, self._scope)
        self.is_revised |= resolved.was_text or resolved.was_generic_alias
        return resolved

    def link_to(self, resolved: Resolved) -> Backlink | None:
        """A link to the same type further out, if there is one."""
        for distance, (outer, links) in enumerate(reversed(self._open), 1):
            if is_same_type(outer, resolved):
                self.is_revised = True
                link = Backlink(distance)
                links.append(link)
                return link
        return None

    def _build(self, hint: Any) -> Codec:
        origin, args = get_origin(hint) or hint, get_args(hint)
        if origin is Annotated:
            return self._annotated(args[0], args[1:], args[1:])
        if origin in UNIONS:
            return self._union([*filter(self._may_occur, args)])
        if origin is tuple and args and args[-1] is not Ellipsis:
            return TupleCodec([*map(self.build, args)])
        if origin in COLLECTIONS or origin is Counter:
            return _collection(origin, self.build(args[0] if args else Any))
        if origin in MAPPINGS:
            mapping = DefaultMap if origin is defaultdict else MapCodec
            return mapping(*map(self.build, args or (Any, Any)))
        if getattr(hint, "_name", "") == "Self" and self._enclosing is not None:
            return self._own_record()
        if models.is_record(origin):
            return self._record(hint, origin)
        if models.is_custom(origin):
            return self._custom(hint, models.standard_type(origin))
        if hint is Any:
            return Anything()
        return self.build_other(hint)

    def _may_occur(self, alternative: Any) -> bool:
        """In an `Iterable`, release 0.8 starts with `str | IO[bytes]`, and refuses only a file."""
        cls = get_origin(alternative) or alternative
        is_file = isinstance(cls, type) and issubclass(cls, (typing.IO, io.IOBase))
        return cls is not msgspec.UnsetType and not (is_file and self._containers)

    def build_other(self, hint: Any) -> Codec:
        """The codec of a leaf, or of a type that release 0.8 took for one."""
        origin = get_origin(hint) or hint
        if origin in (*ITERABLES, OrderedDict, object):
            return self._unless_refused(hint, partial(self._container, hint, origin))
        return self._or_foreign(hint, partial(self._leaf, hint, origin))

    def _leaf(self, hint: Any, origin: Any) -> Codec:
        try:
            return Scalar(hint)
        except TypeError:
            if origin is not typing.Literal and not isinstance(hint, EnumMeta):
                raise
        self.is_revised = True
        return Members(hint, self._place)

    def _container(self, hint: Any, origin: Any) -> Codec:
        args = get_args(hint) or (Any, Any)
        own: Codec
        self._containers += 1
        try:
            if origin is OrderedDict:
                own = MapCodec(*map(self.build, args))
            else:
                own = Anything() if origin is object else ItemsCodec(list, self.build(args[0]))
        finally:
            self._containers -= 1
        return self.revised(hint, own, foreign_or_none(hint, self._place))

    def revised(self, hint: Any, own: Codec, former: Foreign | None) -> Codec:
        """The codec of a type whose data may also have pydantic's form."""
        self.is_revised = True
        return (Object if hint is object else Revised)(hint, self._place, own, former)

    def rebuilder(self, cls: Any) -> Callable[[dict[str, Any]], Any] | None:
        """The function that makes a record from its fields."""
        self.is_revised |= records.has_hook(cls)
        return hooks.rebuilder(cls)

    def _unless_refused(self, hint: Any, make: Callable[[], Codec]) -> Codec:
        """Our codec for a type that used to be pydantic's, which may take what we refuse."""
        known = dict(self._records)
        try:
            return make()
        except (TypeError, NameError, ValueError):
            self._records = known  # without those that are half built
            if (foreign := foreign_or_none(hint, self._place)) is None:
                raise
            return foreign

    def _or_foreign(self, hint: Any, make: Callable[[], Codec]) -> Codec:
        """Leave a type to pydantic if `make` refuses it. If both do, our error is raised."""
        try:
            codec = make()
        except TypeError:
            with contextlib.suppress(TypeError):
                return Foreign(hint, self._place)
            raise
        # Release 0.6 does not know `Self`. If it left a type to pydantic for that reason,
        # the stored data may have pydantic's form.
        if self._self_users and not self._self_users.isdisjoint(_parts_outside_leaves(codec.bare)):
            with contextlib.suppress(TypeError):
                return self.revised(hint, codec, Foreign(hint, self._place))
        return codec

    def _own_record(self) -> Codec:
        """The codec of `Self`."""
        codec = self.build(self._enclosing)
        self._self_users.add(codec.bare)
        return codec

    def _checked(self, codec: Codec, check: Check | None, legacy: Check | None = None) -> Codec:
        """A codec with its check, and with the one from below level 7 if that differs."""
        if check is None or not self._has_checks:
            return codec
        self.has_limits = True
        return Checked(codec, check, legacy or check)

    def _annotated(
        self,
        hint: Any,
        metadata: Iterable[Any],
        limits: Iterable[Any],
        default: Any = msgspec.UNSET,
    ) -> Codec:
        """The metadata may also tell pydantic how to write a class that nobody knows."""
        if stored.among([*metadata])[1]:
            raise stored.misplaced()
        make = partial(self.build, hint)
        if metadata:
            codec = self._or_foreign(constraints.annotate(hint, metadata), make)
        else:
            codec = make()
        if not self._has_checks:
            return codec
        self.has_validators |= self._is_argument and constraints.has_validator(limits)
        check_with = partial(constraints.check_of, hint, limits, self._is_argument, default)
        check = check_with(self._regex_engine(limits))
        if check is None or self._is_argument:
            return self._checked(codec, check)
        if any(map(models.is_validated, self._owners)) and constraints.converts(limits):
            check = _unchecked
        return self._checked(codec, check, check_with(None))

    def _regex_engine(self, limits: Iterable[Any]) -> str | None:
        """The engine for pydantic's patterns, or None if the limits are not pydantic's."""
        for cls in reversed(self._owners):
            if models.is_validated(cls):
                config = pydantic_internals.config_of(cls)
                return str(config.get("regex_engine", REGEX_ENGINE))
        return REGEX_ENGINE if any(map(models.is_pydantic, limits)) else None

    def _custom(self, hint: Any, standard: Any) -> Codec:
        if standard is None:
            return Foreign(hint, self._place)
        codec = Scalar(standard)
        codec.is_foreign = True
        if not (self._is_argument and self._has_checks):
            return codec
        self.has_validators = True
        return self._checked(codec, partial(models.called, models.adapter(hint).validate_python))

    def _record(self, hint: Any, cls: Any) -> Codec:
        if models.is_base_model(cls):
            raise ValueError(
                "BaseModel has no fields, so a model in its place would come back empty: declare "
                "the model's own class, or a union of such classes"
            )
        had_checks, enclosing = self._has_checks, self._enclosing
        self._enclosing = hint
        self._has_checks &= not (self._is_argument and models.is_validated(cls))  # it checks itself
        key, make = (hint, self._has_checks), partial(self._new_record, hint, cls)
        self._owners.append(cls)
        try:
            if key not in self._records:
                # A model's serializers may write a field whose class nobody knows.
                may_write = models.is_model(cls) and models.has_serializers(cls)
                self._records[key] = self._or_foreign(hint, make) if may_write else make()
            return self._checked(self._records[key], constraints.attrs_check(cls))
        finally:
            self._has_checks, self._enclosing = had_checks, enclosing
            self._owners.pop()

    def _new_record(self, hint: Any, cls: Any) -> Codec:
        if models.is_validated(cls):
            pydantic_internals.check_pydantic()
        is_model, config = models.is_model(cls), getattr(cls, "__struct_config__", None)
        kind = (
            self.model_codec
            if is_model
            else PydanticCodec
            if models.is_validated(cls)
            else RecordCodec
        )
        codec = self._records[hint, self._has_checks] = kind(cls, self.rebuilder(cls))
        codec.is_array = issubclass(cls, tuple) or bool(config and config.array_like)
        codec.tag = {config.tag_field: config.tag} if config and config.tag is not None else {}
        codec.is_mutable, codec.is_foreign = not records.is_frozen(cls), is_model
        codec.has_extras = is_model and not models.has_only_fields(cls)
        codec.post_init, codec.shows_itself = records.post_init_of(cls), records.hides_fields(cls)
        hints, infos, fields = records.hints_of(hint), models.fields_of(cls), []
        for field in records.slots_of(cls):
            name, info = field.name, infos.get(field.name)
            with self._in_field(cls, name):
                if info is None:
                    own, how = stored.split(self.resolve(hints[name]).hint)
                    inner = self.build(own if how else hints[name])
                else:  # pydantic keeps a field's `Annotated` apart, and does not check a default
                    metadata, how = stored.among(info.metadata)
                    limits = () if constraints.is_converted(cls, name, info) else metadata
                    inner = self._annotated(info.annotation, metadata, limits, info.default)
            fields.append((field.stored_as(how), inner))
        if len({field.stored_name for field, _ in fields}) < len(fields):
            raise ValueError(f"two fields of {cls.__name__} are stored under the same name")
        codec.set_fields(fields)
        codec.is_recursive = any(codec in child.walk(set()) for child in codec.children())
        return codec

    @contextlib.contextmanager
    def _in_field(self, cls: type, name: str) -> Iterator[None]:
        """Build the type of a record's field meanwhile."""
        outer = self._place, self._scope, self._open
        self._place = notices.place_of(cls, name)
        self._scope = *scope_of(cls, name), *self._scope
        self._open = []
        try:
            yield
        finally:
            self._place, self._scope, self._open = outer

    def _union(self, given: list[Any]) -> Codec:
        hints, hows = zip(*map(stored.split, given), strict=True)
        members = [*map(self.build, hints)]
        names = {member.bare: how.name for member, how in zip(members, hows, strict=True) if how}
        try:
            self._check_mergeable([*hints], members)
            union = _merged([member.bare for member in members], names)
            tags = getattr(union, "tags", {})
            if any(tags.get(member) != {TAG: name} for member, name in names.items()):
                raise stored.misplaced()
        except TypeError:
            union = self._tagged([*hints], members, names)
        check = constraints.union_check([*hints], [_checks(member, False) for member in members])
        legacy = constraints.union_check([*hints], [_checks(member, True) for member in members])
        return self._checked(union, check, legacy)

    def _check_mergeable(self, hints: list[Any], members: list[Codec]) -> None:
        """Raise TypeError if a union needs tags, whatever its alternatives look like."""
        if any(isinstance(member.bare, Backlink) for member in members):
            raise TypeError("an alternative is not built yet")
        others = [without_metadata(hint) for hint in hints if hint is not type(None)]
        if (
            len(others) > 1
            and Any not in others
            and any(self.resolve(hint).was_text for hint in others)
        ):
            raise TypeError("release 0.8 has stored the other alternatives with tags")

    def _tagged(self, hints: list[Any], members: list[Codec], names: dict[Codec, Any]) -> Codec:
        """The codec of a union whose alternatives look alike."""
        alternatives: dict[str, Codec] = {}
        for hint, member in zip(hints, members, strict=True):
            if hint is type(None):
                continue
            bare = without_metadata(hint)
            name = names.get(member.bare) or getattr(get_origin(bare) or bare, "__name__", "type")
            while name in alternatives:  # as in `list[UUID] | list[str]`; see `schema.labels`
                name += "+"
            alternatives[name] = member.bare
        tags = self.stored_tags([*alternatives])
        return self.tagged_codec(
            dict(zip(tags, alternatives.values(), strict=True)),
            type(None) in hints,
            dict(zip(tags, alternatives, strict=True)),
        )

    def stored_tags(self, names: list[str]) -> list[str]:
        """The tags of a union's alternatives, given the names that this Python has for them."""
        self.is_revised = True
        return names if UNION in names else [*map(respelled, names)]


def _parts_outside_leaves(codec: Codec) -> Iterator[Codec]:
    return codec.walk({part for part in codec.walk(set()) if isinstance(part, Custom)})


def _collection(origin: Any, item: Codec) -> Codec:
    if origin is deque:
        return Deque(item)
    if origin is Counter:
        return Counts(item)
    return ItemsCodec(COLLECTIONS[origin], item)


def _checks(codec: Codec, is_legacy: bool) -> list[Check]:
    if not isinstance(codec, Checked):
        return []
    return [*_checks(codec.inner, is_legacy), codec.legacy_check if is_legacy else codec.check]


def _unchecked(value: Any) -> Any:
    return value


def _merged(given: list[Codec], names: dict[Codec, Any]) -> Codec:
    """One codec for the alternatives of a union. Raises TypeError if they look alike."""
    flat: list[Any] = [member for codec in given for member in getattr(codec, "members", [codec])]
    scalars = [member for member in flat if isinstance(member, Scalar)]
    members: list[Codec] = [member for member in flat if member not in scalars]
    hints = [scalar.hint for scalar in scalars]
    if Any in hints:
        return scalars[hints.index(Any)]
    foreign = [member for member in flat if isinstance(member, Custom)]
    if foreign:
        others = len([hint for hint in hints if hint is not type(None)]) - 1
        if others or (members and not foreign[0].is_text):
            raise TypeError("pydantic's data cannot be told from the other alternatives")
        members.append(foreign[0].or_none() if len(hints) > 1 else foreign[0])
    elif hints:
        members.append(Scalar(reduce(operator.or_, hints)))
        members[-1].is_foreign = any(scalar.is_foreign for scalar in scalars)
    if len(members) == 1:
        return members[0]
    union: Choice = Choice(members, names)
    are_models = len(union.maps) > 1 and all(isinstance(codec, Model) for codec in union.maps)
    return ModelChoice(members, names) if are_models else union
