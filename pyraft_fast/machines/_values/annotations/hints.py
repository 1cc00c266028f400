"""Resolves annotations: quoted names, aliases, type variables, and qualifiers such as `Final`.

The type decides the stored bytes, so `resolve` must give the same result in every release.

Release 0.11 takes some type variables for `Any`: those with a default or constraints, in the bases
of a TypedDict, and in a generic pydantic model. Without `fills_all`, these functions do the same.
"""

import operator
import sys
import types
from annotationlib import Format, get_annotations
from collections import ChainMap, Counter, abc, defaultdict, deque
from collections.abc import Collection, Iterator
from typing import (
    Annotated,
    Any,
    Final,
    ForwardRef,
    Literal,
    NamedTuple,
    Never,
    NoExtraItems,
    NoReturn,
    TypeVar,
    TypeVarTuple,
    Union,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

from pyraft_fast.machines._values.data.times import real_class
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import open_variables_of

# The classes, functions and aliases in whose modules a name is looked up, nearest first.
type Scope = tuple[Any, ...]
QUALIFIERS: Final = ("Final", "Required", "NotRequired", "ReadOnly")
COMPARED_DEPTH_MAX: Final = 24  # two aliases that contain themselves could be compared forever
# For each annotation of a collection, the class as which its values come back.
COLLECTIONS: Final = {
    list: list, set: set, frozenset: frozenset, tuple: tuple, abc.Collection: list,
    abc.Sequence: list, abc.MutableSequence: list, abc.Set: set, abc.MutableSet: set,
    deque: deque,
}  # fmt: skip
# The annotations that are stored as dicts. `OrderedDict` has two formats, and its own codec.
MAPPINGS: Final = (dict, abc.Mapping, abc.MutableMapping, defaultdict, Counter)


class Resolved(NamedTuple):
    """An annotation that is resolved at its outermost level, and the scope of the names inside it.

    The flags say whether a quoted name, or an alias with arguments, has led to it. Release 0.8 may
    store such types differently, so the builder needs to know.
    """

    hint: Any
    scope: Scope
    was_text: bool = False
    was_generic_alias: bool = False


def resolve(hint: Any, scope: Scope = (), fills_all: bool = True) -> Resolved:
    """Follow an annotation to the type that it stands for. An undefined name stays as it is."""
    origin = get_origin(hint) or hint
    if isinstance(hint, str | ForwardRef):
        named = _evaluated(hint, scope)
        if not isinstance(named, str | ForwardRef):
            return resolve(named, scope, fills_all)._replace(was_text=True)
    elif is_alias(origin):
        return _expanded(origin, get_args(hint), (origin, *scope), fills_all)
    elif (inner := unwrapped(hint, fills_all)) is not hint:
        return resolve(inner, scope, fills_all)
    # In a user's test, freezegun may have replaced `datetime` and `date`. We need the real classes.
    return Resolved(real_class(hint), scope)


def underlying(hint: Any) -> Any:
    """The type that a type variable, a NewType, an alias or a qualifier stands for."""
    return resolve(hint).hint


def is_alias(hint: Any) -> bool:
    """Whether this comes from a `type` statement, or from its backport."""
    return type(hint).__name__ == "TypeAliasType"


def unwrapped(hint: Any, fills_all: bool) -> Any:
    """The type inside a type variable, a NewType or a qualifier. Others are returned unchanged."""
    if isinstance(hint, TypeVar):
        if fills_all and hint.has_default():
            return hint.__default__
        if fills_all and hint.__constraints__:
            return Union[hint.__constraints__]  # noqa: UP007 - `|` refuses quoted names
        return hint.__bound__ or Any
    if hasattr(hint, "__supertype__"):
        return hint.__supertype__
    if getattr(get_origin(hint), "_name", "") in QUALIFIERS:
        return get_args(hint)[0]
    return hint


def without_metadata(hint: Any) -> Any:
    """The type inside an `Annotated`. Others are returned unchanged."""
    return get_args(hint)[0] if get_origin(hint) is Annotated else hint


def _expanded(alias: Any, args: tuple[Any, ...], scope: Scope, fills_all: bool) -> Resolved:
    """Resolve an alias with its arguments. With `type Row[T] = list[T]`, `Row[int]` is a list."""
    if alias.__name__ == "JsonValue":  # pydantic's, which is plain data
        return Resolved(Any, scope)
    value = alias.__value__
    if not args:
        return resolve(value, scope, fills_all)

    if isinstance(value, str):
        value = _evaluated(value, scope)
    variables = alias.__type_params__
    if variables and all(isinstance(variable, TypeVar) for variable in variables):
        given = dict(zip(variables, args, strict=False))
        for variable in variables[len(args) :]:
            if variable.has_default():
                given[variable] = _substitute(variable.__default__, given, fills_all)
        value = _substitute(value, given, fills_all)
    else:  # only Python knows how to spread the arguments over a `*Ts`
        value = value[args]
    return resolve(value, scope, fills_all)._replace(was_generic_alias=True)


def _evaluated(text: str | ForwardRef, scope: Scope) -> Any:
    """Look up a quoted annotation in a scope. Returns it unchanged if that fails."""
    # Each owner offers its type parameters and itself, then its module, then its nested classes.
    names: ChainMap[str, Any] = ChainMap()
    for owner in scope:
        own = [*getattr(owner, "__type_params__", ())]

        # A class or alias may refer to itself, and is not in its module if it was defined locally.
        # A function is no type, so a method called `date` must not hide that class.
        if not isinstance(owner, types.FunctionType):
            own.append(owner)
        names.maps.append({getattr(thing, "__name__", ""): thing for thing in own})
        names.maps.append(getattr(sys.modules.get(owner.__module__), "__dict__", {}))
        if isinstance(owner, type):
            names.maps.append(
                {name: it for name, it in vars(owner).items() if isinstance(it, type)}
            )

    # `get_type_hints` does the evaluation, and takes any object that has annotations.
    holder: Any = types.SimpleNamespace(__annotations__={"it": text})
    try:
        return get_type_hints(holder, {}, dict(names), include_extras=True)["it"]
    except NameError, AttributeError, SyntaxError, TypeError:
        return text


def annotated_names(cls: type) -> Collection[str]:
    """The attributes that a class itself annotates, even with names that only type checkers see."""
    return get_annotations(cls, format=Format.FORWARDREF).keys()


def scope_of(cls: type, attribute: str) -> Scope:
    """The scope of an attribute's annotation, which a base class in another module may declare."""
    bases = [base for base in cls.__mro__ if attribute in annotated_names(base)]
    return *bases[:1], cls


def is_same_type(one: Resolved, other: Resolved, depth: int = 0) -> bool:
    """Whether two annotations stand for the same type, and are stored in the same way.

    The builder asks this to notice that an alias contains itself, as in
    `Json = int | list["Json"]`. Quotes make no difference, except directly around an alternative of
    a union.
    """
    if one.hint == other.hint:
        return True

    origin, other_origin = get_origin(one.hint), get_origin(other.hint)
    args, other_args = get_args(one.hint), get_args(other.hint)
    if origin in (None, Literal) or len(args) != len(other_args) or depth == COMPARED_DEPTH_MAX:
        return False
    if origin is not other_origin:
        return False

    # Release 0.8 could not see through the quotes in `int | "Order"`, and so stored each value with
    # a tag, unlike for `int | Order`. We must keep both formats.
    if origin is Union and [*map(_is_quoted, args)] != [*map(_is_quoted, other_args)]:
        return False
    if origin is Annotated:
        if repr(args[1:]) != repr(other_args[1:]):  # a `Field` equals only itself
            return False
        args = args[:1]

    return all(
        is_same_type(resolve(arg, one.scope), resolve(other_arg, other.scope), depth + 1)
        for arg, other_arg in zip(args, other_args, strict=False)
    )


def _is_quoted(hint: Any) -> bool:
    return isinstance(without_metadata(hint), str | ForwardRef)


def bind(hint: Any, owner: Any, name: str, fills_all: bool = True) -> Any:
    """The type of attribute `name` in `owner`, with the type variables that `owner` fills in.

    With `class Prices(Store[Decimal])`, the `dict[str, T]` of Store becomes `dict[str, Decimal]`.
    """
    bindings = dict(_bindings_of(owner, fills_all))
    cls = get_origin(owner) or owner
    if fills_all and is_typeddict(cls):
        return _substitute(hint, bindings.get(_declaring_base(cls, name), {}), fills_all)

    # The first class with that name may only assign a default, while a base has the annotation and
    # its variables. So we go through all of them.
    for base in cls.__mro__:
        if name in vars(base) or name in annotated_names(base):
            hint = _substitute(hint, bindings.get(base, {}), fills_all)
    return hint


def typed_dict_bases(cls: Any) -> list[Any]:
    """The direct bases of a TypedDict. Its `__mro__` lacks them, since it copies their keys."""
    bases = (get_origin(base) or base for base in getattr(cls, "__orig_bases__", ()))
    return [*filter(is_typeddict, bases)]


def _declaring_base(cls: Any, key: str) -> Any:
    """The TypedDict from which `cls` has the annotation of a key, which may be `cls` itself."""
    own = get_annotations(cls, format=Format.FORWARDREF).get(key)
    for base in typed_dict_bases(cls):
        if get_annotations(base, format=Format.FORWARDREF).get(key) == own:
            return _declaring_base(base, key)
    return cls


def extra_items_of(hint: Any) -> Any:
    """The type of a TypedDict's undeclared keys, or None if it does not allow any."""
    for cls, given in _bindings_of(hint, fills_all=True):
        declared = getattr(cls, "__extra_items__", NoExtraItems)
        if getattr(cls, "__closed__", None) or declared in (Never, NoReturn):
            return None
        if declared is not NoExtraItems:
            return _substitute(types.NoneType if declared is None else declared, given, True)
    return None


def _bindings_of(owner: Any, fills_all: bool) -> Iterator[tuple[Any, dict[Any, Any]]]:
    """Yield a class and each of its bases, with the types that its variables stand for."""
    cls = get_origin(owner) or owner
    variables, args = getattr(cls, "__parameters__", ()), get_args(owner)
    given = _matched(variables, args) if fills_all else dict(zip(variables, args, strict=False))
    yield cls, given
    for base in vars(cls).get("__orig_bases__", getattr(cls, "__bases__", ())):
        # `Generic[T]` and `Protocol[T]` only declare variables, and cannot be given types for them.
        if getattr(base, "__module__", "") != "typing":
            yield from _bindings_of(_substitute(base, given, fills_all), fills_all)


def _matched(variables: tuple[Any, ...], args: tuple[Any, ...]) -> dict[Any, Any]:
    """Pair a class's variables with its arguments. A `*Ts` gets a tuple of those left over."""
    if not args:
        return {}
    given: dict[Any, Any] = {}
    rest = [*args]
    for at, variable in enumerate(variables):
        if isinstance(variable, TypeVarTuple):
            count = len(rest) - len(variables[at + 1 :])
            given[variable], rest = tuple(rest[:count]), rest[count:]
        elif rest:
            # In `class Pair[A, B = list[A]]`, Python passes the default with its `A` unfilled.
            arg = rest.pop(0)
            given[variable] = _substitute(arg, given, True) if arg is variable.__default__ else arg
    return given


def _substitute(hint: Any, given: dict[Any, Any], fills_all: bool) -> Any:
    """Replace the type variables in an annotation with the types in `given`."""
    if isinstance(hint, TypeVar):
        return given.get(hint, hint)
    if given and fills_all:
        hint = _with_filled_models(hint, given)
    variables = getattr(hint, "__parameters__", ()) if given and get_origin(hint) else ()
    args: list[Any] = []
    for variable in variables:
        arg = given.get(variable, variable)
        args += arg if isinstance(variable, TypeVarTuple) and type(arg) is tuple else [arg]
    return hint[tuple(args)] if variables else hint


def _with_filled_models(hint: Any, given: dict[Any, Any]) -> Any:
    """Fill in the variables of pydantic's `Event[T]`, which Python takes for an ordinary class."""
    if variables := open_variables_of(hint):
        return hint[tuple(given.get(variable, variable) for variable in variables)]
    args = get_args(hint)
    filled = tuple(_with_filled_models(arg, given) for arg in args)
    if all(map(operator.is_, args, filled)):
        return hint
    return get_origin(hint)[filled if len(filled) > 1 else filled[0]]
