"""The state that all steps of building one graph share, and their fallback to pydantic.

A codec depends on more than its annotation. A quoted name is looked up in the module of the class
around it, for example. `AnnotationContext` holds such surroundings, and `within` changes them for
one descent.
"""

import contextlib
import re
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from pyraft_fast.machines._values.annotations.constraints import Check
from pyraft_fast.machines._values.annotations.hints import (
    Resolved,
    Scope,
    bind,
    extra_items_of,
    resolve,
)
from pyraft_fast.machines._values.codecs import Anything, Checked, Codec, RecordCodec
from pyraft_fast.machines._values.records import class_behaviour, hooks, record_fields
from pyraft_fast.machines._values.special_codecs.model_codecs import Model
from pyraft_fast.machines._values.special_codecs.opaque import Opaque, opaque_or_none
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.special_codecs.rare_codecs import Backlink
from pyraft_fast.machines._values.special_codecs.tagged import UNION, Tagged, respelled
from pyraft_fast.machines._values.special_codecs.two_formats import Object, TwoFormats


class OpenAnnotation(NamedTuple):
    """An annotation whose codec is being built, and the links inside it that await that codec."""

    resolved: Resolved
    links: list[Backlink]


class AnnotationContext(NamedTuple):
    """The surroundings of the current annotation. Both stacks begin with their outermost entry."""

    scope: Scope  # where quoted names are looked up
    has_checks: bool  # without this, limits and validators are ignored
    outer_classes: tuple[Any, ...] = ()  # of the records around it
    annotations: tuple[OpenAnnotation, ...] = ()  # only those inside the nearest record
    self_type: Any = None  # the annotation of the nearest record, which `Self` stands for
    is_in_two_formats: bool = False  # inside a container such as `Iterable`
    is_hashed: bool = False  # in a key or a set's element, with only tuples in between


class Builder:
    """The base of `TreeBuilder`. Call `build` with the whole annotation, and then read the results.

    `is_argument` says that it is a parameter's, so that validators run besides the limits.
    """

    model_codec = Model
    tagged_codec = Tagged
    fills_all = True  # see `hints`

    def __init__(self, scope: Scope, *, has_checks: bool, is_argument: bool) -> None:
        self.is_argument = is_argument
        self.context = AnnotationContext(scope, has_checks)
        self.record_codecs: dict[tuple[Any, bool], Codec] = {}  # by annotation and `has_checks`
        self.records_with_self: set[Codec] = set()

        # The results, each of which is true if it holds anywhere in the graph.
        self.has_limits = False
        self.has_validators = False
        self.differs_at_level_8 = False
        self.differs_at_level_11 = False
        self.fills_more = False  # a variable that release 0.11 takes for `Any` has a type

    def build(self, hint: Any) -> Codec:
        """Return the codec of an annotation."""
        raise NotImplementedError

    @contextlib.contextmanager
    def within(self, **changes: Any) -> Iterator[None]:
        """Change some fields of the context, until the block ends."""
        outer = self.context
        self.context = outer._replace(**changes)
        try:
            yield
        finally:
            self.context = outer

    def checked(self, codec: Codec, check: Check | None, legacy: Check | None = None) -> Codec:
        """Wrap a codec in its check, if any. Pass `legacy` if legacy rules need another check."""
        if check is None or not self.context.has_checks:
            return codec
        self.has_limits = True
        return Checked(codec, check, legacy or check)

    # Falling back to pydantic

    def or_opaque(self, hint: Any, make: Callable[[], Codec]) -> Codec:
        """Leave a type to pydantic if `make` refuses it. If both do, our error is raised."""
        try:
            codec = make()
        except TypeError:
            with contextlib.suppress(TypeError):
                return Opaque(hint)
            raise

        # Release 0.6 does not know `Self`, so for a type that contains a record with `Self`, it
        # took the fallback above. Stored data may therefore have pydantic's format, and we must
        # read both. Opaque types inside it, and those with two formats, take care of that
        # themselves.
        if self.records_with_self and not self.records_with_self.isdisjoint(
            _outside_pseudo_scalars(codec.bare)
        ):
            with contextlib.suppress(TypeError):
                return self.two_formats(hint, codec, Opaque(hint))
        return codec

    def or_opaque_on_any_error(self, hint: Any, make: Callable[[], Codec]) -> Codec:
        """Like `or_opaque`, for a type that release 0.8 left to pydantic as a whole.

        A program that ran on that release must still start, so every kind of refusal falls back,
        even if we now find a mistake inside the type.
        """
        known = dict(self.record_codecs)
        try:
            return make()
        except TypeError, NameError, ValueError:
            self.record_codecs = known  # without those that are half built
            if (opaque := opaque_or_none(hint)) is None:
                raise
            return opaque

    # `_legacy` overrides these methods and the two codec classes, to act like an earlier release.

    def resolve(self, hint: Any) -> Resolved:
        """The type that an annotation stands for here."""
        resolved = self._filled(partial(resolve, hint, self.context.scope))
        # Release 0.8 does not look up quoted names here, and fills in an alias's arguments in
        # another way, so it may choose another codec.
        self.differs_at_level_8 |= resolved.was_text or resolved.was_generic_alias
        return resolved

    def bind(self, hint: Any, owner: Any, name: str) -> Any:
        """The type of a generic class's attribute, with its variables filled in."""
        return self._filled(partial(bind, hint, owner, name))

    def field_hints(self, hint: Any) -> dict[str, Any]:
        """The types of a record's fields."""
        return self._filled(partial(record_fields.hints_of, hint))

    def _filled[R](self, find: Callable[[bool], R]) -> R:
        """Call a function of `hints`, and note whether release 0.11 gets another type from it."""
        found = find(self.fills_all)
        # We compare texts, since a quoted `Field(...)` is a new object at each evaluation.
        self.fills_more |= self.fills_all and _text_of(found) != _text_of(find(False))
        return found

    def extra_items(self, hint: Any) -> Any:
        """The type of a TypedDict's undeclared keys, or None."""
        declared = extra_items_of(hint)
        self.differs_at_level_11 |= declared is not None
        return declared

    def anything(self) -> Codec:
        """The codec of `Any`."""
        return Anything(is_exact=True, keeps_tuples=self.context.is_hashed)

    def two_formats(self, hint: Any, exact: Codec, json_codec: Opaque | None) -> Codec:
        """The codec of a type whose data may also have pydantic's format."""
        self.differs_at_level_8 = True
        codec_class = Object if hint is object else TwoFormats
        return codec_class(hint, exact, json_codec)

    def rebuilder(self, cls: Any) -> Callable[[dict[str, Any]], Any] | None:
        """The function that makes a record from its fields, or None for a TypedDict."""
        # Release 0.8 runs `__post_init__` on copies of the fields, whereas we run it on the real
        # ones.
        self.differs_at_level_8 |= class_behaviour.has_hook(cls)
        return hooks.rebuilder(cls)

    def abandon(self, codec: RecordCodec, error: TypeError) -> None:
        """Keep a codec whose fields could not be built from storing empty records.

        If pydantic takes over this use of the class, later uses still find that codec. It has to
        stay in the graph, because existing schemas describe it.
        """
        codec.unstorable_reason = f"this {codec.cls.__name__} would lose its fields, since {error}"

    def stored_tags(self, names: list[str]) -> list[str]:
        """The tags of a union's alternatives, given the names of their types.

        Stored data have "Union" in place of "UnionType", unless another alternative has that name.
        """
        # Even with the same tags, release 0.8 may choose another alternative for a value.
        self.differs_at_level_8 = True
        return names if UNION in names else [*map(respelled, names)]


def _text_of(found: Any) -> str:
    return re.sub(r" at 0x\w+", "", repr(found))


def unchecked(value: Any) -> Any:
    """The check that accepts every value."""
    return value


def _outside_pseudo_scalars(codec: Codec) -> Iterator[Codec]:
    """The codecs that one consists of, without pseudo-scalars and their insides."""
    return codec.walk({inner for inner in codec.walk(set()) if isinstance(inner, PseudoScalar)})
