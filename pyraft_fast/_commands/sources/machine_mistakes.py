"""Finds the mistakes in a machine's commands that no check at run time could see.

    id = next(COUNTER)                  a counter outside the fields, which a restart resets
    order.owner = current_user.get()    a context variable, of which a command sees the default
    self.timers.after(5)                a timer without its write

One node runs a machine's write, so it may use the clock, caches and metrics. A counter is a mistake
only if a write stores or returns its value.
"""

import ast
import itertools
import sys
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from contextvars import ContextVar
from typing import Final, NamedTuple

from pyraft_fast._commands.sources.calls import ALIASES_MAX, CALLABLES, Reached
from pyraft_fast._commands.sources.determinism import Mistake, described
from pyraft_fast._commands.sources.handlers import code_of, names_for
from pyraft_fast._commands.sources.machine_flow import MachineFlow
from pyraft_fast._commands.sources.modules import Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

COUNTER: Final = Mistake(
    "uses a counter that a restart or another leader begins again",
    "Count in a field of the machine, as in self.last_id += 1. If ids are stored already, give "
    "that field a default above all of them",
)
CONTEXT: Final = Mistake(
    "reads a context variable, and would get its default instead of the caller's value",
    "Let the caller pass the value as an argument",
)
NO_TIMER: Final = Mistake(
    "sets no timer", "Call a write on the result, as in self.timers.after(5).release(id)"
)
# The classes of libraries whose objects we look for
CLASSES: Final = {"itertools.count": itertools.count, "contextvars.ContextVar": ContextVar}


class MachineCode(NamedTuple):
    """The parts of a machine's class that the search needs."""

    kind: type
    writes: list[Callable[..., object]]
    reads: list[Callable[..., object]]
    constants: Mapping[str, object]  # the attributes of the class that are no fields
    timers: Collection[str]  # the attributes that are timers


def mistakes_in_commands(code: MachineCode) -> tuple[str, ...]:
    """Describe each mistake of a machine's commands, with its file, its line and the remedy."""
    names = names_for(code.kind).full
    # A class that `type()` has made has no source, but its bases may have.
    owners = next(filter(None, (code_of(names, base)[1] for base in code.kind.__mro__)), ())

    def mistakes(commands: list[Callable[..., object]]) -> Iterator[tuple[Mistake, Place]]:
        functions = [place for command in commands for place in code_of(names, command)[0]]
        return _Search(names, code, functions, owners).mistakes()

    # A read stores nothing, so it may answer with a count of its own calls.
    of_reads = (found for found in mistakes(code.reads) if found[0] is not COUNTER)
    return described([*mistakes(code.writes), *of_reads])


class _Search:
    def __init__(
        self,
        names: Names,
        code: MachineCode,
        functions: list[Place],
        owners: Iterable[Place],
        depth: int = 0,
    ) -> None:
        self._depth = depth  # of the default factories that lead to these functions
        self._names = names
        self._code = code
        self._reached = Reached(names, functions, owners)
        # A count may decide when to flush a cache, but the current user must decide nothing.
        self._counts = MachineFlow(names, self._reached, code.constants, follows_tests=False)
        self._contexts = MachineFlow(names, self._reached, code.constants, follows_tests=True)

    def mistakes(self) -> Iterator[tuple[Mistake, Place]]:
        for module, node in self._reached.nodes:
            match node:
                case ast.Expr(value) if self._is_bare_timer(module, value):
                    yield NO_TIMER, (module, node)
                case ast.AugAssign() | ast.Assign() if self._counts_for_data(module, node):
                    yield COUNTER, (module, node)
                case ast.Call():
                    for mistake, place in self._mistakes_of_call(module, node):
                        flow = self._contexts if mistake is CONTEXT else self._counts
                        if flow.matters(module, node) and not flow.is_unused_default(module, node):
                            yield mistake, place

    def _is_bare_timer(self, module: SourceModule, value: ast.expr) -> bool:
        """Whether this is `self.timers.after(5)`, or that and a write's name without its call."""
        match value.value if isinstance(value, ast.Attribute) else value:
            case ast.Call(ast.Attribute(ast.Attribute(holder, name), "after" | "at")):
                return name in self._code.timers and self._reached.is_owner(module, holder)
        return False

    # Objects of libraries

    def _mistakes_of_call(
        self, module: SourceModule, call: ast.Call
    ) -> Iterator[tuple[Mistake, Place]]:
        match call:
            case ast.Call(ast.Name("next"), [counter, *_]):
                mistake = self._mistake_of_method(module, counter, "__next__")
            case ast.Call(ast.Attribute(holder, name)):
                mistake = self._mistake_of_method(module, holder, name)
            case _:
                mistake = None
        if mistake:
            yield mistake, (module, call)
        for field, factory in self._reached.default_factories(module, call):
            for mistake in self._mistakes_of_factory(field[0], factory):
                yield mistake, field

    def _mistakes_of_factory(self, module: SourceModule, factory: ast.AST) -> Iterator[Mistake]:
        if isinstance(factory, ast.Attribute):  # `default_factory=current_user.get`
            yield from filter(None, [self._mistake_of_method(module, factory.value, factory.attr)])
        if self._depth >= ALIASES_MAX:  # a factory may make a record of its own class
            return
        for meaning in self._reached.meanings(module, factory):
            if not isinstance(meaning, str) and isinstance(meaning[1], CALLABLES):
                search = _Search(self._names, self._code, [meaning], [], self._depth + 1)
                yield from (mistake for mistake, _ in search.mistakes())

    def _mistake_of_method(
        self, module: SourceModule, holder: ast.AST, method: str
    ) -> Mistake | None:
        if method == "__next__" and self._holds(module, holder, "itertools.count"):
            return COUNTER
        if method == "get" and self._holds(module, holder, "contextvars.ContextVar"):
            # A command sees the values that it has set itself.
            setter = f"{ast.unparse(holder)}.set"
            calls = (node for _, node in self._reached.nodes if isinstance(node, ast.Call))
            return None if any(ast.unparse(call.func) == setter for call in calls) else CONTEXT
        return None

    def _holds(self, module: SourceModule, node: ast.AST, class_name: str) -> bool:
        """Whether an expression stands for an object of this class that outlasts the command.

        We look at the object itself if we can, since a library may have made it.
        """
        objects = [_object_of(target) for target in self._names.resolve(module, node)]
        if isinstance(node, ast.Attribute) and self._is_machine(module, node.value):
            objects.append(self._code.constants.get(node.attr))
        is_seen = any(type(one) is CLASSES[class_name] for one in objects)
        return is_seen or self._reached.lasting_class(module, node) == class_name

    # Variables that count

    def _counts_for_data(self, module: SourceModule, statement: ast.AugAssign | ast.Assign) -> bool:
        """Whether a statement adds to a lasting variable, whose value a write stores or returns."""
        for target in (
            statement.targets if isinstance(statement, ast.Assign) else [statement.target]
        ):
            variable = self._lasting(module, target)
            if variable is None or not self._adds_to(variable, module, statement):
                continue
            reads, is_reset = [], False
            for holder, node in self._reached.nodes:
                if isinstance(node, ast.expr) and self._lasting(holder, node) == variable:
                    if isinstance(getattr(node, "ctx", ast.Load()), ast.Load):
                        reads.append((holder, node))
                    elif not self._adds_to(variable, holder, holder.statement(node)):
                        is_reset = True  # it may be a sum that each command begins anew
            if not is_reset and any(self._counts.matters(*read) for read in reads):
                return True
        return False

    def _adds_to(
        self, variable: Hashable, module: SourceModule, node: ast.AST, depth: int = 0
    ) -> bool:
        """Whether this is like `n += 1` or `n = n + 1`, perhaps by way of a local variable."""
        match node:
            case ast.AugAssign(_, ast.Add() | ast.Sub()):
                return True
            case ast.Assign(_, value):
                return self._adds_to(variable, module, value, depth)
            case ast.BinOp(left, ast.Add() | ast.Sub(), right):
                return variable in (self._lasting(module, left), self._lasting(module, right))
        values = self._reached.values(module, node) if depth < ALIASES_MAX else []
        return any(self._adds_to(variable, *value, depth + 1) for value in values)

    def _lasting(self, module: SourceModule, node: ast.AST) -> Hashable | None:
        """Identify a variable, attribute or item that outlasts the command, and is no field."""
        for target in self._names.resolve(module, node):
            if isinstance(target, Variable) and self._is_outer(target.module, target.scope):
                return target
        match node:
            case ast.Attribute(holder, name) if self._is_machine(module, holder):
                return name if name in self._code.constants else None
            case ast.Attribute(ast.Name("self" | "cls") as holder, name):
                method = next(module.scopes(node))
                is_lasting = holder.id == "cls" or self._has_lasting_self(method, 0)
                return (module.parents.get(method), name) if is_lasting else None
            case ast.Attribute(holder, name):
                part = name
            case ast.Subscript(holder, key) | ast.Call(ast.Attribute(holder, "get"), [key, *_]):
                part = f"[{ast.unparse(key)}]"
            case _:
                return None
        whole = self._lasting(module, holder)
        return None if whole is None else (whole, part)

    def _is_outer(self, module: SourceModule, scope: ast.AST) -> bool:
        """Whether a scope is a module, or a function that has made the command's function."""
        is_factory = isinstance(scope, CALLABLES) and scope not in self._reached.functions
        return scope is module.tree or is_factory

    def _has_lasting_self(self, method: ast.AST, depth: int) -> bool:
        """Whether a method is called on a lasting object, as in `IDS.take()`."""
        if depth >= ALIASES_MAX:
            return False
        for module, call in self._reached.calls.get(method, ()):
            match call:
                case ast.Call(ast.Attribute(ast.Name("self"))):
                    caller = next(module.scopes(call))
                    if caller is not method and self._has_lasting_self(caller, depth + 1):
                        return True
                case ast.Call(ast.Attribute(holder)) if self._reached.values(module, holder):
                    if self._lasting(module, holder) is not None:
                        return True
        return False

    def _is_machine(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression is the machine or its class: `self`, `type(self)` or `Shop`."""
        match node:
            case ast.Call(ast.Name("type"), [inner]) | ast.Attribute(inner, "__class__"):
                node = inner
        objects = map(_object_of, self._names.resolve(module, node))
        is_named = any(one is base for one in objects for base in self._code.kind.__mro__)
        return is_named or self._reached.is_owner(module, node)


def _object_of(target: Variable | SourceModule | str) -> object:
    """The value of a global variable, or None. Looking at it runs none of the program's code."""
    if isinstance(target, str):
        module, _, name = target.rpartition(".")
    elif isinstance(target, Variable) and target.scope is target.module.tree:
        module, name = target.module.name, target.name
    else:
        return None
    # An ordinary look at a lazy module would import it.
    found = sys.modules.get(module)
    return (
        object.__getattribute__(found, "__dict__").get(name) if type(found) is type(sys) else None
    )
