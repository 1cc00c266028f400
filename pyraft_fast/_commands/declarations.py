"""A function's *declaration*: what decorators such as `@idle` and `@version` have said about it.

A declaration belongs to a function, which has no name or limits until it is put into a handler
table. `handlers.specs` then builds a spec from the declaration and the table's entry.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from types import FunctionType
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from pyraft_fast._commands.syntax import Keys
from pyraft_fast._native import _keyspace
from pyraft_fast._store.words import Handler

GiveBack = Callable[[Any, Any], list[list[Any]]]


class Source(IntEnum):
    """The origin of a command's code. The numbers are those that digests use."""

    BUILT_IN = _keyspace.BUILT_IN
    HANDLER = _keyspace.HANDLER
    MACHINE = _keyspace.MACHINE


class DeclaredVersion(NamedTuple):
    """The version of a handler, and the functions of earlier ones."""

    number: int
    earlier: Mapping[int, Callable[[Any, Any], Any]]


class AdapterDeclaration(NamedTuple):
    """Describes a function that calls a typed handler with its words; see `handlers.signatures`."""

    adapts: Callable[..., Any]  # the typed handler, whose signature gives the next four
    words_min: int
    words_max: int
    keys: Keys
    syntax: str
    # The same handler without the decorators below its program's own, which release 0.10
    # overlooked. It runs the entries of that release.
    former: Handler | None


class MethodDeclaration(NamedTuple):
    """Describes a function that stands for a machine's method; see `machines._command`."""

    machine: str
    is_internal: bool
    is_repair: bool
    prepare: Callable[[list[Any]], None] | None
    # These three serve logs in which every node ran each write.
    level: int  # the lowest at which nodes could run the machine, which is 5 if it has timers
    former_codes: Callable[[], list[tuple[int, int]]]  # its `codes` on other Pythons
    applied: Handler | None


@dataclass(frozen=True, eq=False, slots=True)
class HandlerDeclaration:
    """All that is declared about one function."""

    # A program's decorators set these.
    is_typed: bool = False  # it takes its arguments one by one
    is_write: bool = False  # it is a `@write_handler`
    in_callers_database: bool | None = None  # None if it has not said; see `handlers.databases`
    stated: DeclaredVersion | None = None  # see `versions`
    grows: bool | Handler = True
    noop: Handler | None = None
    may_wait: bool = False
    give_back: GiveBack | None = None

    # Only functions of our own have these.
    source: Source = Source.HANDLER
    built_in: str = ""  # the built-in command whose handler it is
    adapter: AdapterDeclaration | None = None
    method: MethodDeclaration | None = None
    codes: Callable[[], tuple[int, int]] | None = None  # in place of `fingerprint` and `reach_of`


UNDECLARED: Final = HandlerDeclaration()
STAND_IN: Final = HandlerDeclaration(source=Source.BUILT_IN)  # it refuses in a handler's place

# A plain function keeps its declaration in this attribute. The declaration may refer to a node that
# refers to the function, and as a value of a weak dict it would keep that node alive for ever.
_ATTRIBUTE: Final = "_pyraft_fast_declared"
# Other callables, such as compiled functions, may take no attributes.
_DECLARED: Final[WeakKeyDictionary[Callable[..., Any], HandlerDeclaration]] = WeakKeyDictionary()


def declare(function: Callable[..., object], declaration: HandlerDeclaration) -> None:
    """Give a function its declaration. Wrappers do not inherit it.

    Raises TypeError if the function is unhashable or does not support weak references.
    """
    if isinstance(function, FunctionType):
        setattr(function, _ATTRIBUTE, (function, declaration))
    else:
        _DECLARED[function] = declaration


def declared(function: Callable[..., object]) -> HandlerDeclaration:
    """Return what was declared about a function or bound method."""
    function = getattr(function, "__func__", function)
    if isinstance(function, FunctionType):
        owner, declaration = vars(function).get(_ATTRIBUTE, (None, UNDECLARED))
        return declaration if owner is function else UNDECLARED  # `functools.wraps` copies it
    try:
        return _DECLARED.get(function, UNDECLARED)
    except TypeError:  # nothing can have been declared
        return UNDECLARED


def as_written(function: Callable[..., object]) -> Callable[..., Any]:
    """The typed handler behind an adapter. Any other function is returned as it is."""
    adapter = declared(function).adapter
    return function if adapter is None else adapter.adapts
