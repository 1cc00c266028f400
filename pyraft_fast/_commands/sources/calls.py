"""Finds the program's functions that run when a command runs, by following its calls.

`dependencies` collects all source that *may* matter, since a fingerprint must not miss an edit. A
program is refused for what is found here, so this search errs the other way. It follows a call only
if the source shows where that leads:

    fee(order), rates.fee(order)        a function, in any module of the program
    Order(item)                         `__new__`, `__init__` and `__post_init__`
    self.fee(), SHOP.fee(), node.fee()  a method or property, if the object's class can be seen
    STEPS[name](order)                  each function in a table
    sorted(orders, key=fee)             a function that a built-in calls at once

A program's own logger is not entered, so that it is as free as a library's.

It knows nothing of handlers or of mistakes: give `Reached` any functions, and examine its `nodes`.
"""

import ast
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Final

from pyraft_fast._commands.sources.modules import FUNCTIONS, Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

FUNCTIONS_MAX: Final = 500  # followed from one command
ALIASES_MAX: Final = 8  # assignments such as `now = time.time` that are followed in a row
CONSTRUCTORS: Final = ("__new__", "__init__", "__post_init__", "model_post_init")
CALLABLES: Final = (*FUNCTIONS, ast.Lambda)
LOGGING_METHODS: Final = frozenset(
    {
        "critical", "debug", "error", "exception", "info", "log", "log_debug", "log_error",
        "log_info", "log_warn", "warn", "warning",
    }
)  # fmt: skip
# An expression stands for the program's function or class, or the name of a library's.
type Meaning = Place | str


class Reached:
    """The code that a call of one of `functions` runs. `owners` are the classes of their `self`.

    `nodes` has its statements and expressions, and `calls` the calls of each function and class.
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
        self._first_owners = [*owners]

        for owner in self._first_owners:
            for kind in self._lineage(owner):
                for member in self.entries.intersection(ast.iter_child_nodes(kind[1])):
                    self._owners.setdefault(member, []).append(owner)
        while self._waiting and len(self.functions) < FUNCTIONS_MAX:
            module, function = self._waiting.popleft()
            if function not in self.functions:
                self.functions.add(function)
                for node in _body_of(function):
                    self.nodes.append((module, node))
                    self._follow(module, node)

    def _follow(self, module: SourceModule, node: ast.AST) -> None:
        match node:
            case ast.Call(callee, arguments, keywords) if not is_logging(module.parents[node]):
                self._enter(self.meanings(module, callee), (module, node))
                called = [keyword.value for keyword in keywords if keyword.arg == "key"]
                if isinstance(callee, ast.Name) and callee.id in ("map", "filter"):
                    called += arguments[:1]
                for function in called:
                    self._enter(self.meanings(module, function), (module, function))
            case ast.Attribute(ctx=ast.Load()):
                found = [one for one in self.meanings(module, node) if _is_property(one)]
                self._enter(found, (module, node))

    def _enter(self, meanings: Iterable[Meaning], call: Place) -> None:
        for meaning in meanings:
            if isinstance(meaning, str):
                continue
            self.calls.setdefault(meaning[1], []).append(call)
            if isinstance(meaning[1], ast.ClassDef):
                for name in CONSTRUCTORS:
                    self._enter(self._members(meaning, name), call)
            else:
                self._waiting.append(meaning)

    def meanings(self, module: SourceModule, node: ast.AST, depth: int = 0) -> list[Meaning]:
        """The functions and classes that an expression may stand for."""
        if depth > ALIASES_MAX:
            return []
        if isinstance(node, ast.Lambda):
            return [(module, node)]
        if isinstance(node, ast.Subscript):
            tables = self.values(module, node.value)
            entries = [(holder, one) for holder, table in tables for one in _entries_of(table)]
            return [found for entry in entries for found in self.meanings(*entry, depth + 1)]

        found: list[Meaning] = []
        for target in self._names.resolve(module, node):
            if isinstance(target, str):
                found.append(target)
            elif isinstance(target, Variable):
                kinds = (*FUNCTIONS, ast.ClassDef)
                found += [(target.module, one) for one in target.bindings if isinstance(one, kinds)]
        for value in self.values(module, node):
            found += self.meanings(*value, depth + 1)
        if isinstance(node, ast.Attribute) and not found:
            for kind in self._classes_of(module, node.value, depth + 1):
                found += self._members(kind, node.attr)
            if isinstance(node.value, ast.Name) and node.value.id == "node":
                members = self._names.node_members(node.attr)
                found += [member for member in members if isinstance(member[1], FUNCTIONS)]
        return found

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
                for kind in self._own_classes(module, node):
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

    def default_factories(
        self, module: SourceModule, call: ast.Call
    ) -> Iterator[tuple[Place, ast.expr]]:
        """The fields such as `id: UUID = field(default_factory=uuid4)` that a call leaves out.

        Each comes with its factory.
        """
        given = {keyword.arg for keyword in call.keywords}
        if None in given or any(isinstance(one, ast.Starred) for one in call.args):
            return
        for meaning in self.meanings(module, call.func):
            if isinstance(meaning, str) or not isinstance(meaning[1], ast.ClassDef):
                continue
            fields = [member for member in meaning[1].body if isinstance(member, ast.AnnAssign)]
            for field in fields[len(call.args) :]:
                if ast.unparse(field.target) in given:
                    continue
                for keyword in getattr(field.value, "keywords", ()):
                    if keyword.arg in ("default_factory", "factory"):
                        yield (meaning[0], field), keyword.value

    def is_owner(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression is the `self` of the functions with which the search began."""
        is_self = isinstance(node, ast.Name) and node.id in ("self", "cls")
        return is_self and any(one in self._first_owners for one in self._own_classes(module, node))

    def _classes_of(self, module: SourceModule, node: ast.AST, depth: int) -> list[Place]:
        """The program's classes that an expression stands for, or of which it is an instance."""
        if depth > ALIASES_MAX:
            return []
        match node:
            case ast.Name("self" | "cls"):
                return self._own_classes(module, node)
            case ast.Call(callee):
                node = callee
            case _ if values := self.values(module, node):
                return self._classes_of(*values[0], depth + 1)
        found = [one for one in self.meanings(module, node, depth) if not isinstance(one, str)]
        return [one for one in found if isinstance(one[1], ast.ClassDef)]

    def _own_classes(self, module: SourceModule, node: ast.AST) -> list[Place]:
        """The class of `self` in the method around a node."""
        for method, kind in pairwise(module.scopes(node)):
            if isinstance(kind, ast.ClassDef):
                return self._owners.get(method) or [(module, kind)]
        return []

    def _members(self, kind: Place, name: str) -> list[Meaning]:
        """The method that a class has or inherits under this name."""
        for module, base in self._lineage(kind):
            for member in module.bindings.get((base, name), ()):
                if not isinstance(member, FUNCTIONS):
                    return []
                if kind not in self._owners.setdefault(member, []):
                    self._owners[member].append(kind)
                return [(module, member)]
        return []

    def _lineage(self, kind: Place) -> Iterator[Place]:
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


def _is_property(meaning: Meaning) -> bool:
    decorators = () if isinstance(meaning, str) else getattr(meaning[1], "decorator_list", ())
    return any(getattr(decorator, "id", "") == "property" for decorator in decorators)
