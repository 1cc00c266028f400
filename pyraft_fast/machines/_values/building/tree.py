"""Chooses the codec for each annotation in a type, and builds those of containers and scalars.

`build` first resolves aliases and quoted names, and notices an alias that contains itself. `_build`
then decides by the outermost type, such as the `list` in `list[Order]`.
"""

import typing
from collections import Counter, OrderedDict, defaultdict, deque
from enum import EnumMeta
from functools import partial
from typing import Annotated, Any, Union, get_args, get_origin

from pyraft_fast.machines._values.annotations import known_types
from pyraft_fast.machines._values.annotations.hints import (
    COLLECTIONS,
    MAPPINGS,
    Resolved,
    is_same_type,
)
from pyraft_fast.machines._values.building.annotated import build_annotated
from pyraft_fast.machines._values.building.builder import Builder, OpenAnnotation, unchecked
from pyraft_fast.machines._values.building.record_types import build_record, build_self
from pyraft_fast.machines._values.building.unions import build_union
from pyraft_fast.machines._values.codecs import (
    Anything,
    Checked,
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.pydantic_classes import models, validation
from pyraft_fast.machines._values.special_codecs.members import Members
from pyraft_fast.machines._values.special_codecs.opaque import Opaque, opaque_or_none
from pyraft_fast.machines._values.special_codecs.rare_codecs import (
    Backlink,
    CheckedDeque,
    CheckedSet,
    Counts,
    DefaultMap,
    FrozenMap,
    UntypedSet,
)
from pyraft_fast.machines._values.special_codecs.tagged import Tagged
from pyraft_fast.machines._values.special_codecs.two_formats import ITERABLES


class TreeBuilder(Builder):
    """Builds one graph. `_legacy` overrides the public methods, to act like an earlier release."""

    def build(self, hint: Any) -> Codec:
        """The codec of an annotation."""
        resolved = self.resolve(hint)

        # An alias that contains itself, as in `Json = int | list["Json"]`, gets a link to its outer
        # codec, or we would descend forever.
        #
        # There is one exception. If a field is declared as `list["Json"]`, the first type to repeat
        # is that list, as an alternative of the union. A link has no target yet, so the union could
        # not tell what its data look like, and would use pairs such as ["int", 7]. But release 0.8
        # has stored a bare 7, which must stay readable after the upgrade. So an alternative that is
        # written out, which `resolve` returns unchanged, is built once more. The union then sees a
        # list, and the link stands for that list's elements.
        may_link = resolved.hint is not hint or not self._is_alternative()
        if may_link and (link := self.link_to(resolved)):
            return link

        # Links from further in are collected, and get their target once this codec exists.
        links: list[Backlink] = []
        enclosing = (*self.context.annotations, OpenAnnotation(resolved, links))
        with self.within(scope=resolved.scope, annotations=enclosing):
            if resolved.was_text:  # release 0.8 passes a quoted name to pydantic, unresolved
                codec = self.or_opaque_on_any_error(hint, partial(self._build, resolved.hint))
            else:
                codec = self._build(resolved.hint)

        for link in links:
            link.target = codec
        return codec

    def _is_alternative(self) -> bool:
        """Whether the next annotation stands directly in a union."""
        for outer, _ in reversed(self.context.annotations):
            origin = get_origin(outer.hint)
            if origin is not Annotated:
                return origin is Union
        return False

    def link_to(self, resolved: Resolved) -> Backlink | None:
        """A link to the same type further out, if there is one.

        Its `distance` counts the annotations out to that type. Schemas describe the link by it.
        """
        for distance, (outer, links) in enumerate(reversed(self.context.annotations), 1):
            if is_same_type(outer, resolved):
                self.differs_at_level_8 = True
                link = Backlink(distance)
                links.append(link)
                return link
        return None

    def _build(self, hint: Any) -> Codec:
        """Choose the codec of a resolved annotation by its outermost type."""
        origin = get_origin(hint) or hint
        args = get_args(hint)
        if origin is Annotated:
            return build_annotated(self, args[0], metadata=args[1:], limits=args[1:])
        if origin is Union:
            return build_union(self, args)
        if origin is tuple and args and args[-1] is not Ellipsis:
            return self.fixed_tuple(args)
        if origin is Counter:
            return Counts(self.build_key(args[0] if args else Any))
        if origin in COLLECTIONS:
            cls = COLLECTIONS[origin]
            with self.within(is_hashed=cls in (set, frozenset) or self.context.is_hashed):
                return self.collection(cls, self.build(args[0] if args else Any))
        if origin in MAPPINGS:
            mapping = DefaultMap if origin is defaultdict else MapCodec
            key, *items = args or (Any, Any)
            return mapping(self.build_key(key), *map(self.build, items))
        if getattr(hint, "_name", "") == "Self" and self.context.self_type is not None:
            return build_self(self)
        if models.is_record(origin):
            return build_record(self, hint, origin)
        if models.is_custom(origin):
            return self._pydantic_class(hint, models.standard_type(origin))
        if hint is Any:
            return self.anything()
        return self.build_other(hint)

    # Containers

    def fixed_tuple(self, args: tuple[Any, ...]) -> Codec:
        """The codec of a tuple with a type for each position."""
        if any(getattr(arg, "__unpacked__", False) for arg in args):
            raise TypeError("a tuple cannot have a starred part: nest that, or use a dataclass")
        return TupleCodec([*map(self.build, args)])

    def collection(self, cls: type, item: Codec) -> Codec:
        """The codec of a list, a deque, a set, or a tuple of any length."""
        # Two cases have checks that release 0.8 lacks. A bounded deque is stored as `[{"@maxlen":
        # 3}, ...]`, so an unbounded one must not begin with such a dict. And the elements of a set
        # with `Any` must come back hashable.
        if cls is deque:
            self.differs_at_level_8 = True
            return CheckedDeque(item)
        if cls in (set, frozenset) and Anything in map(type, item.bare.walk(set())):
            self.differs_at_level_8 = True
            return UntypedSet(cls, item)
        if cls in (set, frozenset) and any(inner.is_mutable for inner in item.bare.walk(set())):
            return CheckedSet(cls, item)
        return ItemsCodec(cls, item)

    def build_key(self, hint: Any) -> Codec:
        """Return the codec of a dict's keys.

        A key such as a record is stored as JSON text. So in `str | Point`, we refuse a string that
        would be mistaken for a point.
        """
        with self.within(is_hashed=True):
            codec = self.build(hint)
        # Only a union can mix strings with such keys. In a `Tagged` one, each string is inside a
        # pair, where it cannot be mistaken.
        if not isinstance(codec.bare, Choice) or isinstance(codec.bare, Tagged):
            return codec

        # Release 0.8 lacks this check. So does 0.6, whose legacy check is therefore `unchecked`.
        self.differs_at_level_8 = True
        return Checked(codec, _check_mixed_key, unchecked)

    # Scalars, and the types that pydantic stores or has stored

    def build_other(self, hint: Any) -> Codec:
        """The codec of a scalar, of a type with two formats, or else of an opaque type."""
        origin = get_origin(hint) or hint
        if origin is frozendict:
            self.differs_at_level_11 = True
            key, item = get_args(hint) or (Any, Any)
            with self.within(is_hashed=False):
                return FrozenMap(self.build_key(key), self.build(item))
        if origin in known_types.SYNONYMS:
            self.differs_at_level_11 = True
            return self.build(known_types.SYNONYMS[origin])
        known_types.check_standard(origin)
        return self.scalar_or_two_formats(hint)

    def scalar_or_two_formats(self, hint: Any) -> Codec:
        """Like `build_other`, for the types that release 0.11 treats as we do."""
        origin = get_origin(hint) or hint
        if origin in (*ITERABLES, OrderedDict, object):
            return self.or_opaque_on_any_error(
                hint, partial(self._container_in_two_formats, hint, origin)
            )
        return self.or_opaque(hint, partial(self._scalar, hint, origin))

    def _scalar(self, hint: Any, origin: Any) -> Codec:
        """A scalar, or else an enum or a `Literal` whose values msgspec refuses."""
        try:
            return self.scalar(hint)
        except TypeError:
            if origin is not typing.Literal and not isinstance(hint, EnumMeta):
                raise
        self.differs_at_level_8 = True
        return Members(hint)

    def scalar(self, hint: Any) -> Codec:
        """The codec of a listed scalar. Raises TypeError for any other type."""
        codec = Scalar(hint)
        known_types.check_scalars(hint, codec.infos)
        return codec

    def _container_in_two_formats(self, hint: Any, origin: Any) -> Codec:
        """The codec of an `Iterable`, a `Generator`, an `OrderedDict` or `object`.

        It reads both our `exact` format and pydantic's, which release 0.8 stores.
        `is_in_two_formats` lets the unions inside have a file as an alternative, as 0.8 does.
        """
        args = get_args(hint) or (Any, Any)
        exact: Codec
        with self.within(is_in_two_formats=True):
            if origin is OrderedDict:
                exact = MapCodec(self.build_key(args[0]), *map(self.build, args[1:]))
            elif origin is object:
                exact = self.anything()
            else:
                exact = ItemsCodec(list, self.build(args[0]))
        # pydantic takes some of the type variables that we have filled in for `Any`.
        json_codec = None if self.fills_more else opaque_or_none(hint)
        return self.two_formats(hint, exact, json_codec)

    def _pydantic_class(self, hint: Any, standard: Any) -> Codec:
        """The codec of a class with its own pydantic schema.

        Some only validate a `standard` type, as `EmailStr` does `str`, and are stored as that.
        """
        if standard is None:
            return Opaque(hint)
        codec = Scalar(standard)
        codec.is_unknown_to_msgspec = True  # msgspec knows `standard`, but not the declared class
        # Only arguments go through validators, since a validator need not accept its own result.
        # `has_checks` is off inside an argument's model, for example, which pydantic checks whole.
        if not (self.is_argument and self.context.has_checks):
            return codec
        self.has_validators = True
        return self.checked(
            codec, partial(validation.run_validator, models.adapter(hint).validate_python)
        )


class PlainDataBuilder(TreeBuilder):
    """Builds a graph in which `Any` holds data that other codecs have lowered, and not values."""

    def anything(self) -> Codec:
        return Anything()


class UnfilledBuilder(PlainDataBuilder):
    """Builds a graph with `Any` for the type variables that release 0.11 does not fill in."""

    fills_all = False


def _check_mixed_key(key: Any) -> Any:
    if isinstance(key, str) and key.startswith(("[", "{")):
        raise TypeError(f"the key {key!r:.100} would be read as JSON: use only str as keys")
    return key
