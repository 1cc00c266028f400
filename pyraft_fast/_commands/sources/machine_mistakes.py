"""Finds the mistakes in a machine's commands that no check at run time could see.

    id = next(COUNTER)                  a counter outside the fields, which a restart resets
    order.owner = current_user.get()    a context variable, of which a command sees the default
    order.owner = LOCAL.user            the same for a value of the caller's thread
    self.timers.after(5)                a timer without its write

One node runs a machine's write, so it may use the clock, caches and metrics. A counter is a mistake
only if a write stores or returns its value.

A default factory counts as code of the write that leaves its field out. If the source does not show
which fields are left out, as for an argument or in `Order.model_validate(data)`, all may be.
"""

import ast
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.sources.caller_state import CallerState
from pyraft_fast._commands.sources.calls import ALIASES_MAX, CALLABLES, Meaning, Reached, is_spread
from pyraft_fast._commands.sources.counters import Counters
from pyraft_fast._commands.sources.determinism import Mistake, described
from pyraft_fast._commands.sources.fields import default_methods, factories_in, fields_left_to
from pyraft_fast._commands.sources.handlers import code_of, names_for
from pyraft_fast._commands.sources.lasting import LastingObjects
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
THREAD: Final = Mistake(
    "reads a value of its thread, which is not the caller's",
    "Let the caller pass the value as an argument",
)
NO_TIMER: Final = Mistake(
    "sets no timer", "Call a write on the result, as in self.timers.after(5).release(id)"
)
# These get a record's class, and make no record.
INSPECTING: Final = ("cast", "fields", "isinstance", "issubclass")
FACTORIES_MAX: Final = 4  # in a row, since a factory may make a record of its own class
ALL_LEFT_OUT: Final = ast.Call(ast.Name("record"), [], [])


class MachineCode(NamedTuple):
    """The parts of a machine's class that the search needs."""

    kind: type
    writes: list[Callable[..., object]]
    reads: list[Callable[..., object]]
    constants: Mapping[str, object]  # the attributes of the class that are no fields
    timers: Collection[str]  # the attributes that are timers
    # The classes of the records in the arguments of writes, and in those of reads
    written: Collection[type] = ()
    asked: Collection[type] = ()
    # For the class of each record in the state, those of the records inside it
    inner_classes: Mapping[type, Collection[type]] = frozendict()


def mistakes_in_commands(code: MachineCode) -> tuple[str, ...]:
    """Describe each mistake of a machine's commands, with its file, its line and the remedy."""
    names = names_for(code.kind).full
    # A class that `type()` has made has no source, but its bases may have.
    owners = next(filter(None, (code_of(names, base)[1] for base in code.kind.__mro__)), ())

    def mistakes(
        commands: list[Callable[..., object]], given: Collection[type]
    ) -> Iterator[tuple[Mistake, Place]]:
        functions = [place for command in commands for place in code_of(names, command)[0]]
        search = _Search(names, code, Reached(names, functions, owners))
        yield from search.mistakes()
        for kind in given:
            yield from search.mistakes_of_class(kind)

    # A read stores nothing, so it may answer with a count of its own calls.
    of_reads = (found for found in mistakes(code.reads, code.asked) if found[0] is not COUNTER)
    return described([*mistakes(code.writes, code.written), *of_reads])


def unreliable_values(names: Names, reached: Reached) -> Iterator[tuple[Mistake, Place]]:
    """The counters and the callers' values on which the result of any function depends."""
    return _Search(names, MachineCode(object, [], [], {}, ()), reached).mistakes()


class _Search:
    def __init__(self, names: Names, code: MachineCode, reached: Reached, depth: int = 0) -> None:
        self._depth = depth  # of the default factories that lead to these functions
        self._names = names
        self._code = code
        self._reached = reached
        self._objects = LastingObjects(names, reached, code.constants)
        self._counters = Counters(reached, self._objects)
        self._caller = CallerState(names, reached, self._objects)
        # A count may decide when to flush a cache, but the current user must decide nothing.
        self._counts = MachineFlow(names, reached, code.constants, follows_tests=False)
        self._contexts = MachineFlow(names, reached, code.constants, follows_tests=True)

    def mistakes(self) -> Iterator[tuple[Mistake, Place]]:
        for module, node in self._reached.nodes:
            match node:
                case ast.Expr(value) if self._is_bare_timer(module, value):
                    yield NO_TIMER, (module, node)
                case ast.AugAssign() | ast.Assign() if self._counts_for_data(module, node):
                    yield COUNTER, (module, node)
                case ast.expr():
                    for mistake, place in self._mistakes_of_value(module, node):
                        flow = self._counts if mistake is COUNTER else self._contexts
                        if flow.matters(module, node) and not flow.is_unused_default(module, node):
                            yield mistake, place

    def _is_bare_timer(self, module: SourceModule, value: ast.expr) -> bool:
        """Whether this is `self.timers.after(5)`, or that and a write's name without its call."""
        match value.value if isinstance(value, ast.Attribute) else value:
            case ast.Call(ast.Attribute(ast.Attribute(holder, name), "after" | "at")):
                return name in self._code.timers and self._reached.is_owner(module, holder)
        return False

    def _mistakes_of_value(
        self, module: SourceModule, node: ast.expr
    ) -> Iterator[tuple[Mistake, Place]]:
        if self._caller.reads_thread(module, node):
            yield THREAD, (module, node)
        if isinstance(node, ast.Call):
            if mistake := self._mistake_of_call(module, node.func, node.args):
                yield mistake, (module, node)
            yield from self._mistakes_of_records(module, node)

    def _mistake_of_call(
        self, module: SourceModule, callee: ast.AST, arguments: list[ast.expr]
    ) -> Mistake | None:
        if self._counters.is_drawn_by(module, callee, arguments):
            return COUNTER
        return CONTEXT if self._caller.reads_context(module, callee) else None

    # Default factories

    def _mistakes_of_records(
        self, module: SourceModule, call: ast.Call
    ) -> Iterator[tuple[Mistake, Place]]:
        """The mistakes in the factories that a call may run."""
        yield from self._mistakes_of_factories(self._reached.fields_left_out(module, call))
        if is_spread(call) or getattr(call.func, "id", "") == "cls":
            named = ast.Call(call.func, [] if is_spread(call) else call.args, call.keywords)
            for kind in self._reached.classes_of(module, call.func):
                lineage = [*self._reached.lineage(kind)]
                yield from self._mistakes_of_factories(fields_left_to(lineage, named))
        yield from self._mistakes_of_conversion(module, call)

    def _mistakes_of_conversion(
        self, module: SourceModule, call: ast.Call
    ) -> Iterator[tuple[Mistake, Place]]:
        # A library builds the record in `Order.model_validate(data)` or `convert(data, Order)`.
        name = getattr(call.func, "attr", getattr(call.func, "id", ""))
        given = [*call.args, *(keyword.value for keyword in call.keywords)]
        if isinstance(call.func, ast.Attribute) and name.startswith("model_"):
            given = [call.func.value]
        for argument in () if name in INSPECTING else given:
            for kind in self._classes(module, argument):
                for inner in self._code.inner_classes.get(kind, [kind]):
                    yield from self.mistakes_of_class(inner)

        # pydantic also builds the inner records of `Cart(lines=[{"sku": sku}])`.
        if is_spread(call) or any(isinstance(part, ast.Dict) for part in ast.walk(call)):
            for kind in self._classes(module, call.func):
                for inner in self._code.inner_classes.get(kind, ()):
                    if inner is not kind and hasattr(kind, "model_validate"):
                        yield from self.mistakes_of_class(inner)

    def _classes(self, module: SourceModule, node: ast.AST) -> list[type]:
        objects: list[Any] = self._objects.objects(module, node)
        return [one for one in objects if issubclass(type(one), type)]

    def mistakes_of_class(self, kind: type) -> Iterator[tuple[Mistake, Place]]:
        """The mistakes in all the factories of a record's class."""
        for place in code_of(self._names, kind)[1]:
            lineage = [*self._reached.lineage(place)]
            yield from self._mistakes_of_factories(fields_left_to(lineage, ALL_LEFT_OUT))

    def _mistakes_of_factories(self, fields: Iterable[Place]) -> Iterator[tuple[Mistake, Place]]:
        for field in fields:
            meanings: list[Meaning] = [*default_methods(field)]
            for module, declaration in self._declarations(field):
                for factory in factories_in(declaration):
                    if mistake := self._mistake_of_call(module, factory, []):
                        yield mistake, field
                    meanings += self._reached.meanings(module, factory)
            if self._depth >= FACTORIES_MAX:
                continue
            for meaning in meanings:
                if not isinstance(meaning, str) and isinstance(meaning[1], CALLABLES):
                    reached = Reached(self._names, [meaning], [])
                    search = _Search(self._names, self._code, reached, self._depth + 1)
                    yield from ((mistake, field) for mistake, _ in search.mistakes())

    def _declarations(self, field: Place) -> Iterator[Place]:
        """A field, with the alias in `id: AutoId` or the helper in `id: int = auto_id()`."""
        yield field
        module, node = field
        match node:
            case ast.AnnAssign(_, annotation, value):
                yield from self._reached.values(module, annotation)
                if isinstance(value, ast.Call):
                    for helper in self._reached.meanings(module, value.func):
                        if not isinstance(helper, str) and isinstance(helper[1], CALLABLES):
                            yield helper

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
        if self._depth and method in self._reached.entries:  # `default_factory=IDS.take`
            return True
        for module, call in self._reached.calls.get(method, ()):
            match call:
                case ast.Call(ast.Name() as holder) if getattr(method, "name", "") == "__call__":
                    if self._lasting(module, holder) is not None:
                        return True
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
        objects = self._objects.objects(module, node)
        is_named = any(one is base for one in objects for base in self._code.kind.__mro__)
        return is_named or self._reached.is_owner(module, node)
