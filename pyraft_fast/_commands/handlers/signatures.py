"""`@write_handler` and `@read_handler`, which make a table entry from a function's signature.

The decorators only add to the function's declaration. So other handlers can still call it, and our
other decorators can stand above or below them. Its entry has an *adapter*, which takes
`(node, words)`.
"""

import inspect
import zlib
from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from enum import Enum, EnumType, Flag
from functools import partial
from inspect import Parameter
from types import NoneType, SimpleNamespace
from typing import (
    Annotated,
    Any,
    Final,
    NewType,
    TypeAliasType,
    Union,
    cast,
    get_args,
    get_origin,
    get_type_hints,
)

from pyraft_fast._commands.declarations import (
    AdapterDeclaration,
    HandlerDeclaration,
    declare,
    declared,
)
from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.handlers.arguments import Argument, TypedCall
from pyraft_fast._commands.reach import reach_of
from pyraft_fast._commands.syntax import NO_KEYS, UNLIMITED, Keys, entry_limits
from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast._store.words import Words

KEY_MARK: Final = "the name of a key"
Key = Annotated[str, KEY_MARK]
"""A `str` that names a key. Permissions and groups go by a handler's keys."""

type Function = Callable[..., Any]
KINDS: Final = (str, bytes, bool, int, float, Decimal)
POSITIONAL: Final = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


def write_handler[HandlerT: Callable[..., Any]](function: HandlerT) -> HandlerT:
    """Make a command of a function that changes data. It runs on every node.

    Its first parameter is the node. The others are the command's arguments, each a `Key`, `str`,
    `bytes`, `bool`, `int`, `float`, `Decimal` or enum, or an alias of one. They may have defaults,
    and end with `*args`. Clients send an enum's value, and 1, 0, `true` or `false` for a `bool`.

    It should return plain data. A `Decimal`, date or `UUID` reaches clients as text, and other web
    workers get it that way too. `True` and `False` are sent as OK and 0. In RESP3, those inside
    a list or dict are booleans. `with_booleans` makes them booleans everywhere.
    """
    declare(function, replace(declared(function), is_typed=True, is_write=True))
    return function


def read_handler[HandlerT: Callable[..., Any]](function: HandlerT) -> HandlerT:
    """Like `write_handler`, for a function that only reads. It runs on the node that is asked.

    It may change the lists and dicts of `node.data` to prepare its answer. Nobody else sees that,
    and it is undone afterwards. The function runs a second time, with copies, if it calls a command
    on a key that it has changed, or if an encoder such as msgspec refuses a long Redis list.
    """
    declare(function, replace(declared(function), is_typed=True, is_write=False))
    return function


def entry_of(function: Function) -> list[Any]:
    """The table entry of a decorated function, for the arguments of all its versions."""
    adapter = adapted(function)
    own = declared(adapter)
    earlier = () if own.stated is None else own.stated.earlier.values()
    versions = [found for one in (adapter, *earlier) if (found := declared(one).adapter)]
    words_min = min(version.words_min for version in versions)
    words_max = max(version.words_max for version in versions)
    return [adapter, "we" if own.is_write else "r", *entry_limits(words_min, words_max)]


def adapted(function: Function) -> Function:
    """The adapter of a decorated function. Any other is returned as it is. Raises TypeError."""
    own = declared(function)
    if not own.is_typed:
        return function
    whole = _with_inner_layers(function)
    # These two are part of what nodes agree on, unless the author has stated a version.
    has_moved = bool(whole.in_callers_database) != bool(own.in_callers_database)
    if own.stated is None and (has_moved or whole.stated is not None):
        return _adapter(function, whole, former=_adapter(function, own))
    return _adapter(function, whole)


def _with_inner_layers(function: Function) -> HandlerDeclaration:
    """What was declared about a function, also below decorators that use `functools.wraps`."""
    whole = declared(function)

    def add(layer: Function) -> bool:
        nonlocal whole
        inner = declared(layer)
        if inner.built_in or inner.method:  # a command of its own, which this one only calls
            return True
        whole = _merged(whole, inner)
        return False

    add(inspect.unwrap(function, stop=add))
    return whole


def _merged(outer: HandlerDeclaration, inner: HandlerDeclaration) -> HandlerDeclaration:
    """Take from the inner layer whatever the outer one leaves open."""
    database = outer.in_callers_database
    return replace(
        outer,
        in_callers_database=inner.in_callers_database if database is None else database,
        stated=outer.stated or inner.stated,
        grows=outer.grows and inner.grows,
        noop=outer.noop or inner.noop,
        may_wait=outer.may_wait or inner.may_wait,
        give_back=outer.give_back or inner.give_back,
    )


def _adapter(
    function: Function, own: HandlerDeclaration, former: Function | None = None
) -> Function:
    signature = HandlerSignature(function)
    run = TypedCall(function, signature.fixed, signature.more, signature.least).run

    def adapter(node: Any, words: Words) -> object:
        return run(node, words)

    adapter.__name__ = function.__name__
    adapter.__doc__ = function.__doc__
    described = AdapterDeclaration(
        adapts=function,
        words_min=1 + signature.least,
        words_max=1 + len(signature.fixed) if signature.more is None else UNLIMITED,
        keys=signature.keys(),
        syntax=" ".join(signature.syntax),
        former=former,
    )
    codes = partial(_codes, function, signature.checksum())
    declare(adapter, replace(own, is_typed=False, adapter=described, codes=codes))
    return adapter


def taking_words(function: Function) -> Function:
    """Like `adapted`, for an earlier version or an `idle` check, which may lack its decorator."""
    if inspect.isfunction(function) and not declared(function).is_typed:
        annotations = [parameter.annotation for parameter in _parameters_of(function)[1:2]]
        if annotations and annotations[0] in (Key, "Key", "raft.Key"):
            raise TypeError(
                f"{function.__name__} does not take (node, words), so it needs "
                "@raft.write_handler or @raft.read_handler too"
            )
    return adapted(function)


def _codes(function: Function, checksum: int) -> tuple[int, int]:
    """The fingerprints of a function, with what its source may not show: types and defaults."""
    code, reach = fingerprint(function), reach_of(function)
    if not reach:
        return code, reach
    return (code + checksum) % (2**32 - 1) + 1, (reach + checksum) % (2**32 - 1) + 1


def _parameters_of(function: Function) -> list[Parameter]:
    return list(signature_of(function).parameters.values())


def _plain_type(hint: Any) -> Any:
    """The type behind aliases and NewTypes, without `| None`."""
    if isinstance(hint, TypeAliasType):
        return _plain_type(hint.__value__)
    if isinstance(hint, NewType):
        return _plain_type(hint.__supertype__)
    if isinstance(alias := get_origin(hint), TypeAliasType):  # as in `Maybe[int]`
        given = dict(zip(alias.__type_params__, get_args(hint), strict=False))
        value = alias.__value__
        args = tuple(given.get(one, one) for one in getattr(value, "__parameters__", ()))
        return _plain_type(value[args] if args else given.get(value, value))
    if get_origin(hint) is Union:
        choices = [choice for choice in get_args(hint) if choice is not NoneType]
        return _plain_type(choices[0]) if len(choices) == 1 else hint
    return hint


def _is_plain_enum(hint: Any) -> bool:
    """Whether a type is an enum whose members all have a word of their own."""
    if not isinstance(hint, EnumType) or issubclass(hint, Flag):
        return False
    return {type(member.value) for member in cast(Any, hint)} in ({str}, {int})


def _title_of(kind: type) -> str:
    """A type's text in the checksum. An enum's has its members, since they decide the arguments."""
    if issubclass(kind, Enum):
        return repr({name: member.value for name, member in kind.__members__.items()})
    return kind.__name__


def _is_required(parameter: Parameter) -> bool:
    return parameter.default is Parameter.empty


class HandlerSignature:
    """The arguments of a decorated function. Raises TypeError if no command could have them."""

    def __init__(self, function: Function) -> None:
        self._function = function
        self.fixed: list[Argument] = []
        self.more: Argument | None = None
        self.least = 0
        self.syntax: list[str] = []
        self._key_positions: list[int] = []
        self.parameters: list[tuple[str, bool, object]] = []  # type, whether a key, default
        parameters = _parameters_of(function)
        if not parameters or parameters[0].kind not in POSITIONAL:
            raise self._error("its first parameter must be the node")
        for position, parameter in enumerate(parameters[1:], 1):
            self._add(position, parameter)

    def _add(self, position: int, parameter: Parameter) -> None:
        name, default = parameter.name, parameter.default
        if parameter.kind not in (*POSITIONAL, Parameter.VAR_POSITIONAL):
            raise self._error(f"{name} is passed by keyword, but a command has only positions")
        kind, is_key = self._type_of(parameter)
        has_value = not (_is_required(parameter) or default is None)
        if has_value and (is_key or not isinstance(default, (*KINDS, kind))):
            raise self._error(f"{name} cannot have the default {default!r}; use None")
        if has_value and kind is str and not isinstance(default, str):
            raise self._error(f"{name} would be a str; write {name}: {type(default).__name__}")

        if is_key:
            self._key_positions.append(position)
        self.parameters.append((_title_of(kind), is_key, default if has_value else None))
        if parameter.kind is Parameter.VAR_POSITIONAL:
            self.more = Argument(name, kind)
            self.syntax.append(f"[{name} ...]")
            return
        self.fixed.append(Argument(name, kind))
        if _is_required(parameter):
            self.least += 1
            self.syntax.append(name)
        else:
            self.syntax.append(f"[{name}]")

    def _type_of(self, parameter: Parameter) -> tuple[type, bool]:
        """One of `KINDS` or an enum, and whether it is a key."""
        if parameter.annotation is Parameter.empty:
            if parameter.name == "words" and parameter.kind in POSITIONAL:
                raise self._error("it gets its arguments one by one, so name them, or write *words")
            return str, False

        holder = SimpleNamespace(__annotations__={"hint": parameter.annotation})
        names = getattr(inspect.unwrap(self._function), "__globals__", {})
        try:
            hint = _plain_type(get_type_hints(holder, names, include_extras=True)["hint"])
        except NameError as error:
            raise self._error(f"the type of {parameter.name} must be imported: {error}") from None

        if hint == Key:
            return str, True
        if hint not in KINDS and not _is_plain_enum(hint):
            raise self._error(
                f"{parameter.name} must be a raft.Key, str, bytes, bool, int, float or Decimal, "
                "or an enum of strings or integers; for other types, write a machine"
            )
        return hint, False

    def keys(self) -> Keys:
        """The keys as Redis describes them, which is what cluster clients understand."""
        positions = self._key_positions
        if not positions:
            return NO_KEYS
        first, last = positions[0], positions[-1]
        is_open = last > len(self.fixed)
        step = 1 if is_open or first == last else positions[1] - first
        if positions != list(range(first, last + 1, step)):
            raise self._error("its keys must be next to each other")

        if last <= self.least:
            return Keys(first, last, step)
        if not is_open and (last < len(self.fixed) or self.more is not None):
            raise self._error("an optional key must be its last parameter")
        return Keys(first, -1, step)

    def checksum(self) -> int:
        """Changes with any type or default."""
        texts = [f"{kind} {is_key} {default!r}" for kind, is_key, default in self.parameters]
        return zlib.crc32(ascii(texts).encode())

    def _error(self, problem: str) -> TypeError:
        return TypeError(f"handler {self._function.__name__}: {problem}")
