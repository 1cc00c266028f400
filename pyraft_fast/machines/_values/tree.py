"""Builds the graph of codecs for an annotation.

A *codec* turns the values of one type into plain data and back, and holds the codecs of its parts.
Storing, the stored schema and the checks between releases all follow this graph. For
`list[Order | None]`, where an `Order` has the field `count: Annotated[int, Gt(0)]`, it is

    ItemsCodec -> Choice -> RecordCodec(Order) -> Checked -> Scalar(int)
                         -> Scalar(None)

`TreeBuilder.build` resolves aliases and quoted names, and descends by the kind of type:

- A *record* is a class with named fields, such as a dataclass or a pydantic model. Each gets one
  codec, so a record that contains itself makes a cycle. An alias that does so gets a `Backlink`.
- A *union* is a `Choice` if the data show which alternative they are. Otherwise, as for
  `UUID | str`, it is `Tagged`, which stores the alternative's name with each value.
- *Limits* such as `Gt(0)` wrap a codec in `Checked`. `codec.bare` is the codec without them.
- A *foreign* type, such as a URL, has no parts that we know. pydantic writes and reads it.

The choice of a codec decides the stored bytes, and old data must stay readable. That explains the
cases that name a release. Release 0.8 left more types to pydantic, such as `Iterable`, so these get
a `Revised` codec, which reads pydantic's format and ours. Until a cluster reaches level 9, it must
also write as that release does. `_legacy.machines.former_codecs` builds a second graph for that, if
we set `is_revised`. So we set it wherever 0.8 chooses another codec, or checks less.

Do not confuse the two kinds of tags. In a `Choice`, records that look alike carry their class's
name in an extra field, TAG. Only where that is not enough do we use `Tagged`, whose data are pairs
of a name and a value. Below, a union that "needs tags" means the latter.

`Foreign(hint, place)` raises TypeError if pydantic is not installed or cannot handle the type, and
`foreign_or_none` returns None instead. `models.is_validated` holds for pydantic's models and
dataclasses. `stored.split` takes the `Stored(...)` out of an annotation, and returns both.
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
    CheckedDeque,
    Counts,
    DefaultMap,
    Tagged,
    UntypedSet,
    respelled,
)
from pyraft_fast.machines._values.records import COLLECTIONS, MAPPINGS
from pyraft_fast.machines._values.revised import ITERABLES, Object, Revised

REGEX_ENGINE: Final = "rust-regex"  # pydantic's default


class TreeBuilder:
    """Builds one graph. Call `build` once, and then read the public attributes.

    It raises TypeError for a type that neither we nor pydantic can store. ValueError stands for a
    declaration that makes no sense, which pydantic must not take over.

    Without `has_checks`, limits are ignored. With `is_argument`, they include validators. `place`
    names the annotation in warnings, and quoted names are looked up in `scope`.

    The builder for release 0.8 overrides the two codec classes and the other public methods.
    """

    model_codec = Model
    tagged_codec = Tagged

    def __init__(
        self, has_checks: bool, is_argument: bool, place: notices.Place, scope: Scope
    ) -> None:
        self.has_limits = False  # anywhere in the graph
        self.has_validators = False
        self.is_revised = False  # release 0.8 may have other codecs, so a second graph is needed
        self._is_argument = is_argument
        self._records: dict[tuple[Any, bool], Codec] = {}  # by annotation and `_has_checks`
        self._self_users: set[Codec] = set()  # the records that have a `Self`

        # The surroundings of the current annotation. Each step down restores what it has changed.
        self._scope = scope
        self._place = place
        self._has_checks = has_checks
        self._owners: list[Any] = []  # the classes of the records around it
        self._enclosing: Any = None  # the annotation of the innermost one, which `Self` stands for
        self._revised_depth = 0  # how many `Revised` containers are around it
        # The annotations around it, up to the nearest record, with the links to each.
        self._open: list[tuple[Resolved, list[Backlink]]] = []

    def build(self, hint: Any) -> Codec:
        """The codec of an annotation."""
        resolved = self.resolve(hint)

        # An alias that contains itself, as in `Json = int | list["Json"]`, gets a link to its outer
        # codec, or we would descend forever.
        #
        # There is one exception. If a field is declared as `list["Json"]`, the first type to repeat
        # is that list, as an alternative of the union. A link there would force the union to use
        # tags, but release 0.8 stores it without them. So an alternative that is written out, which
        # `resolve` returns unchanged, is built once more. The link then comes one step further in.
        may_link = resolved.hint is not hint or not self._is_alternative()
        if may_link and (link := self.link_to(resolved)):
            return link

        # Links from further in are collected, and get their target once this codec exists.
        links: list[Backlink] = []
        outer, self._scope = self._scope, resolved.scope
        self._open.append((resolved, links))
        try:
            if resolved.was_text:  # release 0.8 accepts any quoted name
                codec = self._or_foreign_on_any_error(hint, partial(self._build, resolved.hint))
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
        for outer, _ in reversed(self._open):
            origin = get_origin(outer.hint)
            if origin is not Annotated:
                return origin in UNIONS
        return False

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
        """Choose the codec of a resolved annotation by its kind."""
        origin = get_origin(hint) or hint
        args = get_args(hint)
        if origin is Annotated:
            return self._annotated(args[0], metadata=args[1:], limits=args[1:])
        if origin in UNIONS:
            return self._union([*filter(self._may_occur, args)])
        if origin is tuple and args and args[-1] is not Ellipsis:
            return TupleCodec([*map(self.build, args)])
        if origin is Counter:
            return Counts(self.build_key(args[0] if args else Any))
        if origin in COLLECTIONS:
            return self.collection(COLLECTIONS[origin], self.build(args[0] if args else Any))
        if origin in MAPPINGS:
            mapping = DefaultMap if origin is defaultdict else MapCodec
            key, *items = args or (Any, Any)
            return mapping(self.build_key(key), *map(self.build, items))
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
        """Whether an alternative of a union needs a codec.

        msgspec's UNSET needs none, since it only marks an absent field. Nor does a file inside a
        `Revised` container. Release 0.8 accepts the type `Iterable[str | IO[bytes]]`, and refuses
        only an actual file, so a program with that type must still start.
        """
        cls = get_origin(alternative) or alternative
        is_file = isinstance(cls, type) and issubclass(cls, (typing.IO, io.IOBase))
        return cls is not msgspec.UnsetType and not (is_file and self._revised_depth)

    # Containers

    def collection(self, cls: type, item: Codec) -> Codec:
        """The codec of a list, a deque, a set, or a tuple of any length."""
        # Two cases have checks that release 0.8 lacks. A deque's first element must not look like
        # its stored `maxlen`, and the elements of a set with `Any` must come back hashable.
        if cls is deque:
            self.is_revised = True
            return CheckedDeque(item)
        if cls in (set, frozenset) and Anything in map(type, item.bare.walk(set())):
            self.is_revised = True
            return UntypedSet(cls, item)
        return ItemsCodec(cls, item)

    def build_key(self, hint: Any) -> Codec:
        """Return the codec of a dict's keys.

        A key with parts is stored as JSON text. So in `str | Point`, we refuse a string that would
        be mistaken for a point.
        """
        codec = self.build(hint)
        # A tagged key is always a pair, so it cannot be mistaken. Legacy rules have no such check.
        if not isinstance(codec.bare, Choice) or isinstance(codec.bare, Tagged):
            return codec
        self.is_revised = True
        return Checked(codec, _check_mixed_key, _unchecked)

    # Leaves, and the types that pydantic stores or has stored

    def build_other(self, hint: Any) -> Codec:
        """The codec of a leaf, or of a type that release 0.8 took for one."""
        origin = get_origin(hint) or hint
        if origin in (*ITERABLES, OrderedDict, object):
            return self._or_foreign_on_any_error(
                hint, partial(self._revised_container, hint, origin)
            )
        return self._or_foreign(hint, partial(self._leaf, hint, origin))

    def _leaf(self, hint: Any, origin: Any) -> Codec:
        """A scalar, or else an enum or a `Literal` whose values msgspec refuses."""
        try:
            return Scalar(hint)
        except TypeError:
            if origin is not typing.Literal and not isinstance(hint, EnumMeta):
                raise
        self.is_revised = True
        return Members(hint, self._place)

    def _revised_container(self, hint: Any, origin: Any) -> Codec:
        """The codec of an `Iterable`, a `Generator`, an `OrderedDict` or `object`."""
        args = get_args(hint) or (Any, Any)
        own: Codec
        self._revised_depth += 1
        try:
            if origin is OrderedDict:
                own = MapCodec(self.build_key(args[0]), *map(self.build, args[1:]))
            elif origin is object:
                own = Anything()
            else:
                own = ItemsCodec(list, self.build(args[0]))
        finally:
            self._revised_depth -= 1
        return self.revised(hint, own, foreign_or_none(hint, self._place))

    def revised(self, hint: Any, own: Codec, former: Foreign | None) -> Codec:
        """The codec of a type whose data may also have pydantic's form."""
        self.is_revised = True
        kind = Object if hint is object else Revised
        return kind(hint, self._place, own, former)

    def _or_foreign_on_any_error(self, hint: Any, make: Callable[[], Codec]) -> Codec:
        """Like `_or_foreign`, for a type that release 0.8 left to pydantic as a whole.

        A program that ran on that release must still start, so every kind of refusal falls back.
        """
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

        # Release 0.6 does not know `Self`, so for a type that contains a record with `Self`, it
        # took the fallback above. Stored data may therefore have pydantic's format, and we must
        # read both. Parts that are foreign or revised already take care of that themselves.
        if self._self_users and not self._self_users.isdisjoint(_parts_outside_leaves(codec.bare)):
            with contextlib.suppress(TypeError):
                return self.revised(hint, codec, Foreign(hint, self._place))
        return codec

    def _custom(self, hint: Any, standard: Any) -> Codec:
        """The codec of a class with its own pydantic schema.

        Some only validate a `standard` type, as `EmailStr` does `str`, and are stored as that.
        """
        if standard is None:
            return Foreign(hint, self._place)
        codec = Scalar(standard)
        codec.is_foreign = True
        # Only arguments go through validators, since a validator need not accept its own result.
        if not (self._is_argument and self._has_checks):
            return codec
        self.has_validators = True
        return self._checked(
            codec, partial(models.run_validator, models.adapter(hint).validate_python)
        )

    # Limits

    def _checked(self, codec: Codec, check: Check | None, legacy: Check | None = None) -> Codec:
        """Wrap a codec in its check, if any. Pass `legacy` if legacy rules need another check.

        The check runs only under a purpose with `has_limits`. So a stored value still loads after
        the program has tightened its limits.
        """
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
        """The codec of `Annotated[hint, *metadata]`, with a check of the `limits` among those.

        The metadata may also tell pydantic how to write a class that we refuse. A pydantic field's
        `default` is exempt from the limits, since pydantic does not normally validate defaults.
        """
        _, storage = stored.split_metadata([*metadata])
        # `Stored` belongs on a record's field or a union's alternative. Those have taken it out
        # before they get here, so this one stands where it would have no effect.
        if storage:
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
        # An argument needs no legacy check, which `Checked` runs only on values that are stored.
        if check is None or self._is_argument:
            return self._checked(codec, check)

        if any(map(models.is_validated, self._owners)) and constraints.converts(limits):
            # pydantic checks the limits before its validator changes the value. We see only the
            # result, which may rightly break them. None would drop the legacy check too.
            check = _unchecked
        # The legacy check judges all limits with Python's operators, and never asks pydantic.
        return self._checked(codec, check, check_with(None))

    def _regex_engine(self, limits: Iterable[Any]) -> str | None:
        """The engine for pydantic's patterns, or None if the limits are not pydantic's.

        With an engine, `check_of` lets pydantic judge the limits, except msgspec's. With None, it
        uses Python's operators. The nearest pydantic class around the annotation decides.
        """
        for cls in reversed(self._owners):
            if models.is_validated(cls):
                config = pydantic_internals.config_of(cls)
                return str(config.get("regex_engine", REGEX_ENGINE))
        return REGEX_ENGINE if any(map(models.is_pydantic, limits)) else None

    # Records

    def rebuilder(self, cls: Any) -> Callable[[dict[str, Any]], Any] | None:
        """The function that makes a record from its fields."""
        # Release 0.8 runs a hook on copies of the fields, whereas we run it on the real ones.
        self.is_revised |= records.has_hook(cls)
        return hooks.rebuilder(cls)

    def _own_record(self) -> Codec:
        """The codec of `Self`."""
        codec = self.build(self._enclosing)
        self._self_users.add(codec.bare)
        return codec

    def _record(self, hint: Any, cls: Any) -> Codec:
        """The codec of a record, built on first use. For the hint `Page[int]`, `cls` is `Page`."""
        if models.is_base_model(cls):
            raise ValueError(
                "BaseModel has no fields, so a model in its place would come back empty: declare "
                "the model's own class, or a union of such classes"
            )

        had_checks, enclosing = self._has_checks, self._enclosing
        self._enclosing = hint
        if self._is_argument and models.is_validated(cls):
            self._has_checks = False  # pydantic checks all that is inside it
        # A class may occur both inside such a model and outside, and then needs two codecs.
        key = (hint, self._has_checks)
        make = partial(self._new_record, hint, cls)
        self._owners.append(cls)
        try:
            if key not in self._records:
                # A model's serializers may write a field whose class we refuse.
                may_write = models.is_model(cls) and models.has_serializers(cls)
                self._records[key] = self._or_foreign(hint, make) if may_write else make()
            # Rebuilding a record skips the validators of attrs, so they run as its limits.
            return self._checked(self._records[key], constraints.attrs_check(cls))
        finally:
            self._has_checks, self._enclosing = had_checks, enclosing
            self._owners.pop()

    def _new_record(self, hint: Any, cls: Any) -> Codec:
        """Build a record's codec. It is registered first, because its fields may refer to it."""
        codec = self._without_fields(cls)
        self._records[hint, self._has_checks] = codec
        try:
            self._add_fields(codec, hint, cls)
        except TypeError as error:
            self.abandon(codec, error)
            raise
        return codec

    def abandon(self, codec: RecordCodec, error: TypeError) -> None:
        """Keep a codec whose fields could not be built from storing empty records.

        If pydantic takes over this use of the class, later uses still find that codec. It has to
        stay in the graph, because existing schemas describe it.
        """
        codec.unstorable_reason = f"this {codec.cls.__name__} would lose its fields, since {error}"

    def _add_fields(self, codec: RecordCodec, hint: Any, cls: Any) -> None:
        hints = records.hints_of(hint)
        infos = models.fields_of(cls)
        fields = []
        for field in records.list_fields(cls):
            with self._in_field(cls, field.name):
                if field.name in infos:
                    inner, storage = self._pydantic_field(cls, field.name, infos[field.name])
                else:
                    inner, storage = self._plain_field(hints[field.name])
            fields.append((field.stored_as(storage), inner))

        if len({field.stored_name for field, _ in fields}) < len(fields):
            raise ValueError(f"two fields of {cls.__name__} are stored under the same name")
        codec.set_fields(fields)
        codec.is_recursive = any(codec in child.walk(set()) for child in codec.children())

    def _without_fields(self, cls: Any) -> RecordCodec:
        """Create a record's codec, with the settings that follow from its class alone."""
        is_model = models.is_model(cls)
        kind = RecordCodec
        if models.is_validated(cls):
            pydantic_internals.check_pydantic()
            kind = self.model_codec if is_model else PydanticCodec
        codec = kind(cls, self.rebuilder(cls))

        config = getattr(cls, "__struct_config__", None)  # of a msgspec `Struct`
        # `has_extras` says that a model needs more than its fields, such as private attributes.
        # With `has_custom_output`, the class decides which of its fields Redis clients see.
        codec.is_array = issubclass(cls, tuple) or bool(config and config.array_like)
        codec.tag = {config.tag_field: config.tag} if config and config.tag is not None else {}
        codec.is_mutable = not records.is_frozen(cls)
        codec.is_foreign = is_model
        codec.has_extras = is_model and not models.has_only_fields(cls)
        codec.post_init = records.post_init_of(cls)
        codec.has_custom_output = records.has_custom_output(cls)
        return codec

    def _plain_field(self, hint: Any) -> tuple[Codec, stored.Stored | None]:
        """A field's codec, and the `Stored` with which the program may have renamed or added it."""
        rest, storage = stored.split(self.resolve(hint).hint)
        # Without a `Stored`, pass the hint unresolved, so that `build` sees its quotes and the
        # scope of its alias.
        return self.build(rest if storage else hint), storage

    def _pydantic_field(self, cls: Any, name: str, info: Any) -> tuple[Codec, stored.Stored | None]:
        """Like `_plain_field`, for a `FieldInfo`, in which pydantic has split the `Annotated`."""
        metadata, storage = stored.split_metadata(info.metadata)
        # A validator's result need not meet the limits of its input, so a field with a validator
        # gets none, even under legacy rules. The similar test in `_annotated` also covers inner
        # annotations, but cannot see a `@field_validator`, and keeps the legacy check.
        limits = () if constraints.is_converted(cls, name, info) else metadata
        return self._annotated(info.annotation, metadata, limits, info.default), storage

    @contextlib.contextmanager
    def _in_field(self, cls: type, name: str) -> Iterator[None]:
        """Enter a record's field, for warnings and for looking up names."""
        outer = self._place, self._scope, self._open
        self._place = notices.place_of(cls, name)
        self._scope = *scope_of(cls, name), *self._scope
        self._open = []  # a cycle through a record ends at `_records`, and needs no link
        try:
            yield
        finally:
            self._place, self._scope, self._open = outer

    # Unions

    def _union(self, alternatives: list[Any]) -> Codec:
        """The codec of a union: merged if its alternatives can be told apart, or else tagged."""
        if not alternatives:
            raise ValueError("no alternative of this union can be stored")

        hints = []
        members = []
        names: dict[Codec, Any] = {}  # the tags that the program has chosen with `Stored`
        for hint, storage in map(stored.split, alternatives):
            member = self.build(hint)
            hints.append(hint)
            members.append(member)
            if storage:
                names[member.bare] = storage.name

        try:
            self._check_mergeable(hints, members)
            union = _merged([member.bare for member in members], names)

            # A name from `Stored` is a mistake unless it has become its alternative's tag.
            # `misplaced` is a ValueError, so it is not caught below.
            tags = getattr(union, "tags", {})
            if any(tags.get(member) != {TAG: name} for member, name in names.items()):
                raise stored.misplaced()
        except TypeError:
            union = self._tagged(hints, members, names)

        # The union holds its alternatives without their limits, so it checks those itself.
        check = constraints.union_check(hints, [_checks(one, is_legacy=False) for one in members])
        legacy = constraints.union_check(hints, [_checks(one, is_legacy=True) for one in members])
        return self._checked(union, check, legacy)

    def _check_mergeable(self, hints: list[Any], members: list[Codec]) -> None:
        """Raise TypeError if a union needs tags, whatever its alternatives look like."""
        if any(isinstance(member.bare, Backlink) for member in members):
            raise TypeError("an alternative is not built yet")

        # Release 0.8 could not see through a quoted alternative, as in `int | "Order"`, and so used
        # tags. It needed none for `"Order" | None`, or for a union with `Any`.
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
            while name in alternatives:  # `list[UUID] | list[str]` gets "list" and "list+"
                name += "+"
            alternatives[name] = member.bare

        # Arguments and answers keep this Python's names (`sent_as`), since their reader may run
        # release 0.8.
        tags = self.stored_tags([*alternatives])
        return self.tagged_codec(
            dict(zip(tags, alternatives.values(), strict=True)),
            is_optional=type(None) in hints,
            sent_as=dict(zip(tags, alternatives, strict=True)),
        )

    def stored_tags(self, names: list[str]) -> list[str]:
        """The tags of a union's alternatives, given the names that this Python has for them.

        An inner union is called "UnionType" before Python 3.14, and "Union" from then on. All nodes
        must store the same tag, so we use "Union", unless another alternative has that name.
        """
        # Even with the same tags, release 0.8 may choose another alternative for a value.
        self.is_revised = True
        return names if UNION in names else [*map(respelled, names)]


def _parts_outside_leaves(codec: Codec) -> Iterator[Codec]:
    """The codecs that one consists of, without foreign and revised ones and their insides."""
    return codec.walk({part for part in codec.walk(set()) if isinstance(part, Custom)})


def _check_mixed_key(key: Any) -> Any:
    if isinstance(key, str) and key.startswith(("[", "{")):
        raise TypeError(f"the key {key!r:.100} would be read as JSON: use only str as keys")
    return key


def _checks(codec: Codec, is_legacy: bool) -> list[Check]:
    """The checks that are wrapped around a codec, innermost first."""
    if not isinstance(codec, Checked):
        return []
    return [*_checks(codec.inner, is_legacy), codec.legacy_check if is_legacy else codec.check]


def _unchecked(value: Any) -> Any:
    return value


def _merged(given: list[Codec], names: dict[Codec, Any]) -> Codec:
    """One codec for the alternatives of a union. Raises TypeError if they look alike.

    Inner unions are flattened, and all scalars become one, which msgspec tells apart. A foreign
    type counts as a scalar whose data we do not know, so None is the only other one it allows.
    """
    flat: list[Any] = [member for codec in given for member in getattr(codec, "members", [codec])]
    # `Custom` derives from `Scalar`, so foreign types are among these, with `str` in their `hint`.
    scalars = [member for member in flat if isinstance(member, Scalar)]
    members: list[Codec] = [member for member in flat if member not in scalars]
    hints = [scalar.hint for scalar in scalars]
    if Any in hints:  # it covers all other alternatives
        return scalars[hints.index(Any)]

    foreign = [member for member in flat if isinstance(member, Custom)]
    if foreign:
        scalar_count = sum(hint is not type(None) for hint in hints)
        # A foreign type that is written as a string can still be told from arrays and maps.
        if scalar_count > 1 or (members and not foreign[0].is_text):
            raise TypeError("pydantic's data cannot be told from the other alternatives")
        # After that test, a second hint can only be None.
        members.append(foreign[0].or_none() if len(hints) > 1 else foreign[0])
    elif hints:
        members.append(Scalar(reduce(operator.or_, hints)))
        members[-1].is_foreign = any(scalar.is_foreign for scalar in scalars)

    if len(members) == 1:
        return members[0]
    union: Choice = Choice(members, names)
    # `maps` are the alternatives whose data are dicts. If all are models, `ModelChoice` lets
    # pydantic pick one for an argument that has no tag.
    are_models = len(union.maps) > 1 and all(isinstance(codec, Model) for codec in union.maps)
    return ModelChoice(members, names) if are_models else union
