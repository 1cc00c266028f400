"""Resolves the names in a program and decides whether a write may use them.

The program is already imported when its writes are checked, so names resolve to real objects.
"""

from __future__ import annotations

import ast
import builtins
import enum
import functools
import inspect
import logging
import sys
from types import FunctionType, MethodType, ModuleType
from typing import Any, ClassVar, Final, NamedTuple, get_origin

from pyraft_fast._commands.fingerprint import file_of
from pyraft_fast.machines.machine import Command
from pyraft_fast.machines.purity.rules import FUNCTIONS, OUTSIDE, Ban, name_of, rule_of
from pyraft_fast.machines.purity.sources import changes_in, is_own, source_of
from pyraft_fast.machines.purity.values import (
    CONTAINERS,
    UNKNOWN,
    AbstractValue,
    annotated,
    hints_of,
    is_data,
    known,
)

IMPORTS_MAX: Final = 20  # re-exports followed to find a name's module
TEXT_CHARACTERS_MAX: Final = 50  # of an expression quoted in a message
CONSTANTS: Final = (int, float, complex, str, bytes, tuple, type(None), enum.Enum)


class Finding(NamedTuple):
    """A problem in a write: what it does, where, why that matters and what to do instead."""

    text: str
    is_certain: bool  # if not, the program gets a warning and starts


class UsedCode(NamedTuple):
    """Program code that a write uses: a function, a class, or a variable as (module, name).

    `given` holds what we know about a function's arguments beyond their annotations.
    """

    code: Any
    given: dict[str, AbstractValue]
    trail: tuple[str, ...]  # the calls that led here

    @property
    def key(self) -> Any:
        """Equal for uses that need to be read only once."""
        given = [(name, str(one.kind), one.is_known) for name, one in self.given.items()]
        return self.code, tuple(given)


class Lookup:
    """The names in one module. `home` is the program's package; `found` collects the findings."""

    def __init__(
        self, module: str, home: str, trail: tuple[str, ...], found: dict[Any, Finding]
    ) -> None:
        self.module = module
        self.home = home
        self.trail = trail
        self.found = found
        self.uses: list[UsedCode] = []  # to be read next
        self.known = vars(sys.modules[module])
        depth = module.count(".") + 1 + ("__path__" in self.known)
        self.file = "/".join(file_of(module).split("/")[-depth:])
        self.cells: dict[str, Any] = {}  # closure variables of the current function
        self.own: frozenset[str] | None = None  # its local names; None outside a function
        self.names: dict[str, AbstractValue] = {}  # what we know about them so far
        self.changed: ast.AST | None = None  # an expression whose object is about to be changed

    def is_own(self, module: Any) -> bool:
        """Whether a module belongs to the program."""
        return isinstance(module, str) and is_own(module, self.home)

    def report(
        self, verb: str, what: ast.AST, rule: Ban, more: str = "", is_certain: bool = True
    ) -> None:
        """Record a finding, unless there already is one at the same position."""
        line, column = getattr(what, "lineno", 0), getattr(what, "col_offset", 0)
        through = f", through {', '.join(self.trail)}" if self.trail else ""
        place = f"{self.file}:{line}{through}"
        message = f"{verb} {text_of(what)}{more} ({place}): {rule.why}; {rule.instead}"
        self.found.setdefault((self.file, line, column, is_certain), Finding(message, is_certain))

    def name(self, node: ast.Name, call: ast.Call | None = None) -> AbstractValue:
        """Resolve a name. `call` is the call expression, if the name is being called."""
        name = node.id
        if name in self.names:
            return self.use(node, self.names[name], call)
        if self.own is not None and name in self.own:
            return UNKNOWN
        if name in self.cells:
            return self.use(node, known(self.cells[name]), call)
        if name in self.known:
            return self.of_module(node, self.known[name], self.module, name, call)
        found = getattr(builtins, name, None)
        return UNKNOWN if found is None else self.use(node, known(found), call)

    def member(
        self, node: ast.Attribute, base: AbstractValue, call: ast.Call | None = None
    ) -> AbstractValue:
        """Read `base.name`."""
        name, held = node.attr, base.held
        if isinstance(held, ModuleType):
            try:
                found = getattr(held, name)
            except Exception:  # a submodule that is not imported yet, or a lazy attribute
                found = ModuleType(f"{held.__name__}.{name}")
            return self.of_module(node, found, held.__name__, name, call)
        is_class = isinstance(held, type)
        if not is_class and name in _attributes_of(held):
            return self.use(node, known(_attributes_of(held)[name]), call)
        kind = held if is_class else base.origin
        hint = None if is_class else hints_of(kind).get(name)
        if hint is not None and get_origin(hint) is not ClassVar:
            return annotated(hint)
        found = inspect.getattr_static(kind, name, None)
        if isinstance(found, property | functools.cached_property):
            getter = found.fget if isinstance(found, property) else found.func
            self.use(node, known(getter, base), call)
            return annotated(hints_of(getter).get("return"))
        owner = None if is_class else base
        if isinstance(found, Command):
            found = found.method
        elif isinstance(found, staticmethod | classmethod):
            owner = known(kind) if isinstance(found, classmethod) else None
            found = found.__func__
        if found is None:
            return UNKNOWN
        if not is_class and is_data(found) and not isinstance(found, CONTAINERS):
            return AbstractValue(type(found))  # an instance may override it
        return self.use(node, known(found, owner), call)

    def of_module(
        self, node: ast.expr, found: Any, module: str, name: str, call: ast.Call | None
    ) -> AbstractValue:
        """Read a module attribute. Program variables must be constant and equal on all nodes."""
        value = self.use(node, known(found), call)
        for _ in range(IMPORTS_MAX):
            is_settled = not value.is_known  # already reported, or the node itself
            if is_settled or isinstance(found, logging.Logger) or not self.is_own(module):
                return value
            source = source_of(module)
            if name not in source.imports:
                break
            module, name = source.imports[name]
        if is_data(found) and name in changes_in(module) and node is not self.changed:
            why = f"line {changes_in(module)[name]} of {module} changes it on each node separately"
            self.report("reads", node, OUTSIDE._replace(why=why))
        elif name in source.values:
            self.uses.append(UsedCode((module, name), {}, (*self.trail, name)))
        return value

    def use(self, node: ast.expr, value: AbstractValue, call: ast.Call | None) -> AbstractValue:
        """Report an object that a rule forbids, and queue program code for reading."""
        held = value.held
        rule = self.rule_for(held, call) if value.is_known else None
        if rule is not None:
            self.report("uses", node, rule, "" if call is None else "()")
            return UNKNOWN
        if isinstance(held, type) and call is not None:
            trail = (*self.trail, ast.unparse(node))
            kinds = [one for one in held.__mro__ if self.is_own(one.__module__)]
            self.uses += [UsedCode(one, {"self": value.instance}, trail) for one in kinds]
        elif isinstance(held, FunctionType | MethodType | functools._lru_cache_wrapper):
            self.follow(node, value, {})
        return value

    def follow(
        self, node: ast.expr, function: AbstractValue, given: dict[str, AbstractValue]
    ) -> None:
        """Queue a function for reading."""
        if function.owner is not None:
            given = {"self": function.owner, "cls": function.owner, **given}
        self.uses.append(UsedCode(function.held, given, (*self.trail, ast.unparse(node))))

    def rule_for(self, held: Any, call: ast.Call | None) -> Ban | None:
        """The rule that forbids this use of an object, if any."""
        if isinstance(held, ModuleType):  # a placeholder for a missing import may be a function
            is_fine = call is None or held.__name__ in sys.modules
        elif isinstance(held, type):
            is_fine = call is None or issubclass(held, BaseException)
        else:
            is_fine = isinstance(held, CONSTANTS)
        kind = held if isinstance(held, (type, *FUNCTIONS)) else type(held)
        if is_fine or self.is_own(getattr(kind, "__module__", None)):
            return None
        rule = rule_of(name_of(held))
        if rule is None or not rule.fine_from or is_data(held):
            return rule
        if call is None or any(isinstance(one, ast.Starred) for one in call.args):
            return None
        return rule if len(call.args) + len(call.keywords) < rule.fine_from else None


def _attributes_of(held: Any) -> Any:
    """An instance's attributes, or an empty dict if they cannot be read."""
    try:
        return vars(held)
    except Exception:
        return {}


def text_of(node: ast.AST) -> str:
    """The source of an expression, shortened if it is long."""
    text = ast.unparse(node)
    return text if len(text) <= TEXT_CHARACTERS_MAX else f"{text[: TEXT_CHARACTERS_MAX - 3]}..."
