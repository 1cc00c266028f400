"""Finds the program's functions that run when a command runs, by following its calls.

`dependencies` collects all source that *may* matter, since a fingerprint must not miss an edit. A
program is refused for what is found here, so this search errs the other way. It follows a call only
if the source shows where that leads:

    fee(order), rates.fee(order)        a function, in any module of the program
    Order(item)                         `__new__`, `__init__` and `__post_init__`
    self.fee(), SHOP.fee(), node.fee()  a method or property, if the object's class can be seen
    super().fee(), partial(fee, 3)()    the function behind it
    make_fee(3)(), Fee(3)()             the closure that it returns, or the class's `__call__`
    STEPS[name](), STEPS.get(name)()    each function in a table
    sorted(orders, key=fee)             a function that a library calls at once
    retry(lambda: fee(order))           a function that is passed to one of the program's

It knows nothing of handlers or of mistakes: give `Reached` any functions, and examine its `nodes`.
"""

import ast
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import pairwise, starmap
from typing import Final

from pyraft_fast._commands.sources.fields import fields_left_to
from pyraft_fast._commands.sources.modules import FUNCTIONS, Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

FUNCTIONS_MAX: Final = 500  # followed from one command
ALIASES_MAX: Final = 8  # assignments such as `now = time.time` that are followed in a row
CONSTRUCTORS: Final = ("__new__", "__init__", "__post_init__", "model_post_init")
CALLABLES: Final = (*FUNCTIONS, ast.Lambda)
# These call their first argument. So does any function that gets a `key`.
CALLING: Final = ("defaultdict", "dropwhile", "filter", "map", "reduce", "starmap", "takewhile")
LOGGING_METHODS: Final = frozenset(
    {
        "critical", "debug", "error", "exception", "info", "log", "log_debug", "log_error",
        "log_info", "log_warn", "success", "trace", "warn", "warning",
    }
)  # fmt: skip
# An expression stands for the program's function or class, or the name of a library's.
type Meaning = Place | str


class Reached:
    """The code that a call of one of `functions` runs. `owners` are the classes of their `self`.

    `nodes` has its statements and expressions, and `calls` the calls of each function and class.
    `loggers` are the functions that run only for statements such as `log.info(text)`.
    """

    def __init__(self, names: Names, functions: Iterable[Place], owners: Iterable[Place]) -> None:
        self._names = names
        self.nodes: list[Place] = []
        self.calls: dict[ast.AST, list[Place]] = {}
        self.entries = {node for _, node in functions}
        self.functions: set[ast.AST] = set()
        # The classes of the objects on which each method is called
        self._owners: dict[ast.AST, list[Place]] = {}
        self._waiting = deque(functions)
        self._passed: dict[Variable, list[Meaning]] = {}  # the functions that parameters get
        self._first_owners = [*owners]

        for owner in self._first_owners:
            for kind in self.lineage(owner):
                for member in self.entries.intersection(ast.iter_child_nodes(kind[1])):
                    self._owners.setdefault(member, []).append(owner)

        # A function may get a callback only after we have been through its body.
        passed_count = 0
        self._walk()
        while passed_count < (passed_count := sum(map(len, self._passed.values()))):
            for place in self.nodes:
                self._follow(*place)
            self._walk()
        self.loggers = self._find_loggers()

    def _walk(self) -> None:
        while self._waiting and len(self.functions) < FUNCTIONS_MAX:
            module, function = self._waiting.popleft()
            if function not in self.functions:
                self.functions.add(function)
                for node in _body_of(function):
                    self.nodes.append((module, node))
                    self._follow(module, node)

    def _find_loggers(self) -> set[ast.AST]:
        def is_needed(module: SourceModule, call: ast.AST) -> bool:
            caller = next(one for one in module.scopes(call) if one in self.functions)
            return caller not in loggers and not is_logging(module.parents[call])

        loggers = self.functions - self.entries
        while needed := {one for one in loggers if any(starmap(is_needed, self.calls[one]))}:
            loggers -= needed
        return loggers

    def _follow(self, module: SourceModule, node: ast.AST) -> None:
        match node:
            case ast.Call(callee, arguments, keywords):
                self._enter(self.meanings(module, callee), (module, node))
                called = [keyword.value for keyword in keywords if keyword.arg == "key"]
                if getattr(callee, "id", getattr(callee, "attr", "")) in CALLING:
                    is_method = isinstance(callee, ast.Attribute)
                    if not is_method or self._names.resolve(module, callee):
                        called += arguments[:1]
                for function in called:
                    self._enter(self.meanings(module, function), (module, function))
            case ast.Attribute(ctx=ast.Load()):
                self._enter(self.getters(module, node), (module, node))

    def _enter(self, meanings: Iterable[Meaning], call: Place) -> None:
        for meaning in meanings:
            if isinstance(meaning, str):
                continue
            if call not in self.calls.setdefault(meaning[1], []):
                self.calls[meaning[1]].append(call)
            if isinstance(meaning[1], ast.ClassDef):
                for name in CONSTRUCTORS:
                    self._enter(self._members(meaning, name), call)
            else:
                self._waiting.append(meaning)
                self._note_callbacks(meaning, call)

    def _note_callbacks(self, function: Place, call: Place) -> None:
        """Remember the functions that a call passes, or leaves to a parameter's default."""
        module, definition = function
        if not (isinstance(definition, CALLABLES) and isinstance(call[1], ast.Call)):
            return
        whole = self.whole_call(call[0], call[1])
        given = {
            parameter_for(module, definition, whole, one): _value_of(one)
            for one in (*whole.args, *whole.keywords)
        }
        declared = definition.args
        for name in (one.arg for one in declared.posonlyargs + declared.args + declared.kwonlyargs):
            found: list[Meaning] = []
            if given.get(name) in call[0].parents:
                found = self.meanings(call[0], given[name])
            elif not (name in given or is_spread(whole)):
                default = default_of(definition, name)
                found = self.meanings(module, default) if default else []
            known = self._passed.setdefault(Variable(module, definition, name), [])
            known += [one for one in found if one not in known]

    def whole_call(self, module: SourceModule, call: ast.Call) -> ast.Call:
        """A call with the arguments that a `partial` adds to it."""
        places = self.values(module, call.func) or [(module, call.func)]
        if inner := self._partial(*places[0]):
            return ast.Call(call.func, inner.args[1:] + call.args, inner.keywords + call.keywords)
        return call

    def _partial(self, module: SourceModule, node: ast.AST) -> ast.Call | None:
        if not (isinstance(node, ast.Call) and node.args):
            return None
        return node if "functools.partial" in self._names.resolve(module, node.func) else None

    def argument_for(
        self, parameter: Variable, module: SourceModule, call: ast.AST
    ) -> ast.AST | None:
        """The expression that a call has for a parameter, if any."""
        if isinstance(call, ast.Call):
            whole = self.whole_call(module, call)
            for one in (*call.args, *call.keywords):
                if parameter_for(parameter.module, parameter.scope, whole, one) == parameter.name:
                    return _value_of(one)
        return None

    def getters(self, module: SourceModule, node: ast.Attribute) -> list[Place]:
        """The properties that an attribute may stand for."""
        own = (one for one in self.meanings(module, node) if not isinstance(one, str))
        return [one for one in own if _is_property(one[1])]

    def meanings(self, module: SourceModule, node: ast.AST, depth: int = 0) -> list[Meaning]:
        """The functions and classes that an expression may stand for."""
        if depth > ALIASES_MAX:
            return []
        if isinstance(node, ast.Lambda):
            return [(module, node)]
        if inner := self._partial(module, node):
            return self.meanings(module, inner.args[0], depth + 1)
        if entries := self._table_entries(module, node):
            return [found for entry in entries for found in self.meanings(*entry, depth + 1)]

        if isinstance(node, ast.Call):
            return self._made_by(module, node, depth)

        found: list[Meaning] = []
        for target in self._names.resolve(module, node):
            if isinstance(target, str):
                found.append(target)
            elif isinstance(target, Variable):
                kinds = (*FUNCTIONS, ast.ClassDef)
                found += [(target.module, one) for one in target.bindings if isinstance(one, kinds)]
                found += self._passed.get(target, []) if len(target.bindings) == 1 else []
        for value in self.values(module, node):
            found += self.meanings(*value, depth + 1)
        if isinstance(node, ast.Attribute) and not found:
            if is_super(node.value):
                return self._inherited(module, node)
            for kind in self.classes_of(module, node.value, depth + 1):
                found += self._members(kind, node.attr)
            if isinstance(node.value, ast.Name) and node.value.id == "node":
                members = self._names.node_members(node.attr)
                found += [member for member in members if isinstance(member[1], FUNCTIONS)]
        return found

    def _made_by(self, module: SourceModule, call: ast.Call, depth: int) -> list[Meaning]:
        """The closure that a call such as `make_counter()` returns, or its object's `__call__`."""
        found: list[Meaning] = []
        for meaning in self.meanings(module, call.func, depth + 1):
            if isinstance(meaning, str):
                continue
            holder, maker = meaning
            if isinstance(maker, ast.ClassDef):
                found += self._members(meaning, "__call__")
                continue
            for node in _body_of(maker):
                match node:
                    case ast.Return(ast.Lambda() as inner):
                        found.append((holder, inner))
                    case ast.Return(ast.Name(name)):
                        bindings = holder.bindings.get((maker, name), ())
                        found += [(holder, one) for one in bindings if isinstance(one, FUNCTIONS)]
        return found

    def _table_entries(self, module: SourceModule, node: ast.AST) -> list[Place]:
        """The expressions in the dict or list from which an item or a loop's variable comes."""
        defaults: list[ast.expr] = []
        match node:
            case ast.Subscript(table):
                pass
            case ast.Call(ast.Attribute(table, "get"), [_, *defaults]):
                pass
            case ast.Name() if len(bindings := module.variable(node).bindings) == 1:
                loop = module.parents[bindings[0]]
                if not isinstance(loop, (ast.For, ast.comprehension)):
                    return []
                table = loop.iter
            case _:
                return []
        tables = self.values(module, table) or [(module, table)]
        if isinstance(node, ast.Name) and isinstance(tables[0][1], ast.Dict):
            return []  # the loop gets its keys
        entries = [(holder, one) for holder, found in tables for one in _entries_of(found)]
        return [*entries, *((module, one) for one in defaults)]

    def _inherited(self, module: SourceModule, node: ast.Attribute) -> list[Meaning]:
        """The methods that `super().name` may stand for."""
        around = next((one for one in module.scopes(node) if isinstance(one, ast.ClassDef)), None)
        kinds = self.own_classes(module, node)
        return [one for kind in kinds for one in self._members(kind, node.attr, after=around)]

    def fields_left_out(self, module: SourceModule, call: ast.Call) -> Iterator[Place]:
        """The fields such as `id: UUID = field(default_factory=uuid4)` that a call leaves out."""
        whole = self.whole_call(module, call)
        for meaning in () if is_spread(whole) else self.meanings(module, call.func):
            if not isinstance(meaning, str):
                yield from fields_left_to([*self.lineage(meaning)], whole)

    def is_class_attribute(self, module: SourceModule, node: ast.Attribute) -> bool:
        """Whether `self.name` is one such as `carts = {}` in the class, which all objects share."""
        kinds = [base for kind in self.own_classes(module, node) for base in self.lineage(kind)]
        return not any(_assignments(kind, node.attr) for kind in kinds) and any(
            isinstance(holder.parents[binding], ast.Assign)
            for holder, base in kinds
            for binding in holder.bindings.get((base, node.attr), ())
        )

    def values(self, module: SourceModule, node: ast.AST) -> list[Place]:
        """The expressions that are assigned to a variable, or to an attribute of `self`.

        If a variable has several, nothing tells which one counts, and none is returned.
        """
        bindings: list[Place] = []
        for target in self._names.resolve(module, node):
            if isinstance(target, Variable):
                bindings += [(target.module, binding) for binding in target.bindings]
        match node:
            case ast.Attribute(ast.Name("self"), name):
                for kind in self.own_classes(module, node):
                    bindings += _assignments(kind, name)
        if len(bindings) != 1:
            return []
        holder, binding = bindings[0]
        match holder.parents[binding]:
            case ast.Assign(value=value) | ast.AnnAssign(value=ast.expr() as value):
                return [(holder, value)]
        return []

    def lasting_class(self, module: SourceModule, node: ast.AST) -> str:
        """The library's class of an object that is made before the command runs, or ""."""
        for holder, value in self.values(module, node):
            is_lasting = next(holder.scopes(value)) not in self.functions
            if is_lasting and isinstance(value, ast.Call):
                meanings = self.meanings(holder, value.func)
                return next((one for one in meanings if isinstance(one, str)), "")
        return ""

    def is_owner(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression is the `self` of the functions with which the search began."""
        is_self = isinstance(node, ast.Name) and node.id in ("self", "cls")
        return is_self and any(one in self._first_owners for one in self.own_classes(module, node))

    def classes_of(self, module: SourceModule, node: ast.AST, depth: int = 0) -> list[Place]:
        """The program's classes that an expression stands for, or of which it is an instance."""
        if depth > ALIASES_MAX:
            return []
        match node:
            case ast.Name("self" | "cls"):
                return self.own_classes(module, node)
            case ast.Call(callee):
                node = callee
            case _ if values := self.values(module, node):
                return self.classes_of(*values[0], depth + 1)
        found = [one for one in self.meanings(module, node, depth) if not isinstance(one, str)]
        return [one for one in found if isinstance(one[1], ast.ClassDef)]

    def own_classes(self, module: SourceModule, node: ast.AST) -> list[Place]:
        """The class of `self` in the method around a node."""
        for method, kind in pairwise(module.scopes(node)):
            if isinstance(kind, ast.ClassDef):
                return self._owners.get(method) or [(module, kind)]
        return []

    def _members(self, kind: Place, name: str, after: ast.AST | None = None) -> list[Meaning]:
        """The method that a class has or inherits under this name, in the bases `after` one."""
        bases = self.lineage(kind)
        if after is not None:
            next((base for _, base in bases if base is after), None)
        for module, base in bases:
            for member in module.bindings.get((base, name), ()):
                if not isinstance(member, FUNCTIONS):
                    return []
                if kind not in self._owners.setdefault(member, []):
                    self._owners[member].append(kind)
                return [(module, member)]
        return []

    def lineage(self, kind: Place) -> Iterator[Place]:
        """A class and its bases in the program, with the first base before the second."""
        waiting, seen = [kind], set()
        while waiting:
            module, node = waiting.pop()
            if node not in seen and isinstance(node, ast.ClassDef):
                seen.add(node)
                yield module, node
                for base in reversed(node.bases):
                    found = self._names.lineage(module, base)[:1]
                    waiting += [one for one in found if not isinstance(one, str)]


def is_logging(statement: ast.AST) -> bool:
    """Whether this is a statement such as `log.info(text)`."""
    match statement:
        case ast.Expr(ast.Call(ast.Attribute(_, name))):
            return name in LOGGING_METHODS
    return False


def is_super(node: ast.AST | None) -> bool:
    """Whether this is `super()`."""
    return isinstance(node, ast.Call) and getattr(node.func, "id", "") == "super"


def default_of(function: ast.AST, name: str) -> ast.expr | None:
    """The default of a function's parameter."""
    if not isinstance(function, CALLABLES):
        return None
    declared = function.args
    positional = (declared.posonlyargs + declared.args)[::-1]
    pairs = [
        *zip(positional, declared.defaults[::-1], strict=False),
        *zip(declared.kwonlyargs, declared.kw_defaults, strict=True),
    ]
    return next((default for parameter, default in pairs if parameter.arg == name), None)


def parameter_for(
    module: SourceModule, function: ast.AST, call: ast.Call, argument: ast.AST
) -> str | None:
    """The name of the parameter that gets an argument, or None if the source does not tell."""
    if not isinstance(function, CALLABLES):
        return None
    declared = function.args
    names = [one.arg for one in declared.posonlyargs + declared.args]
    if isinstance(argument, ast.keyword):
        is_named = argument.arg in names + [one.arg for one in declared.kwonlyargs]
        return argument.arg if is_named else getattr(declared.kwarg, "arg", None)

    if any(isinstance(one, ast.Starred) for one in call.args):
        return None
    is_bound = isinstance(module.parents[function], ast.ClassDef) and names[:1] in (
        ["self"],
        ["cls"],
    )
    position = is_bound + [one is argument for one in call.args].index(True)
    return names[position] if position < len(names) else getattr(declared.vararg, "arg", None)


def _value_of(argument: ast.AST) -> ast.AST:
    return argument.value if isinstance(argument, ast.keyword) else argument


def is_spread(call: ast.Call) -> bool:
    """Whether a call has `*args` or `**kwargs`."""
    has_mapping = any(keyword.arg is None for keyword in call.keywords)
    return has_mapping or any(isinstance(one, ast.Starred) for one in call.args)


def _assignments(kind: Place, name: str) -> list[Place]:
    """The places in a class at which `self.name` is assigned."""
    module, definition = kind
    return [
        (module, use)
        for use in module.mentions.get(name, ())
        if isinstance(use, ast.Attribute)
        and isinstance(use.ctx, ast.Store)
        and getattr(use.value, "id", "") == "self"
        and definition in module.ancestors(use)
    ]


def _body_of(function: ast.AST) -> Iterator[ast.AST]:
    """The nodes of a function's body in their order, without those of inner definitions."""
    body = getattr(function, "body", [])
    waiting: list[ast.AST] = body[::-1] if isinstance(body, list) else [body]
    while waiting:
        node = waiting.pop()
        yield node
        if not isinstance(node, (*CALLABLES, ast.ClassDef)):
            waiting += list(ast.iter_child_nodes(node))[::-1]


def _entries_of(table: ast.AST) -> list[ast.expr]:
    if isinstance(table, ast.Dict):
        return table.values
    return table.elts if isinstance(table, (ast.List, ast.Tuple)) else []


def _is_property(function: ast.AST) -> bool:
    decorators = getattr(function, "decorator_list", ())
    names = (getattr(one, "id", getattr(one, "attr", "")) for one in decorators)
    return any(name in ("property", "cached_property") for name in names)
