"""Computes a fingerprint of everything that one command reaches in its program's source.

It follows the names in the command: functions, classes, constants and type aliases, also imported
ones. Types are not inferred, so attributes are matched by name. If any code that was reached says
`.fee`, every class that was reached contributes its member `fee`. Machines are matched more
narrowly, so that `self.orders.get(id)` does not reach a command called `get`. A command of a
machine therefore depends on the fields and helper methods that it mentions, and on no others.

It leaves out comments, docstrings, layout, the order of definitions and the names of modules. A
constant counts by its source text, so `FEE = int(environ["FEE"])` is the same on every node. Like
anything else that this misses, a different value shows in the command's outcome.

Logs and older releases have these numbers, so they must never change. From agreement level 9 on,
handlers are compared by `sources` instead.
"""

import ast
import sys
import zlib
from collections.abc import Callable, Hashable, Iterator, Mapping
from copy import deepcopy
from functools import lru_cache
from importlib.util import resolve_name
from types import FunctionType, ModuleType
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.fingerprint import (
    DEFINITIONS_MAX,
    bare,
    definitions,
    first_line,
    is_instance,
    is_program,
    module_tree,
    package,
    serialized,
    tree_of,
    unwrapped,
)

DECORATORS_MAX: Final = 50  # around one command
IMPORTS_MAX: Final = 5  # re-exports followed to find a constant
# A method with another decorator, such as a validator, may run without being named.
CALLED_BY_NAME: Final = frozenset({"cached_property", "classmethod", "property", "staticmethod"})
FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)


class Scope(NamedTuple):
    """Where the names in a piece of source are looked up."""

    module: str
    cells: Mapping[str, Any] = {}  # the variables of enclosing functions
    is_record: bool = False  # the source is in a class that is not a machine


def reach_of(function: Callable[..., object], machine: type | None = None) -> int:
    """Return a positive fingerprint of a command, or 0 if its source is unavailable.

    `machine` is the class of a machine's command.
    """
    function = bare(function)
    functions = unwrapped(function)
    if not functions or tree_of(functions[0]) is None:
        functions = _decorated(function)
    if not functions:
        return 0
    reach = Reach(package((machine or functions[0]).__module__), machine)
    for wrapped in functions:
        reach.add_definition(wrapped)
    owner = getattr(function, "__self__", None if isinstance(function, FunctionType) else function)
    reach.add_value(machine or type(owner))
    reach.finish()
    return sum(reach.checksums) % (2**32 - 1) + 1


def logic_of(function: Callable[..., object], machine: type) -> int:
    """Return a checksum of the functions and constants that a function reaches, or 0 for none.

    Unlike `reach_of`, it leaves out the fields of classes, which may change for other reasons.
    """
    reach = LogicReach(package(machine.__module__), machine)
    for wrapped in unwrapped(bare(function)):
        reach.add_definition(wrapped)
    reach.add_value(machine)
    reach.finish()
    return sum(reach.checksums) % 2**32


def _decorated(function: Any) -> list[FunctionType | type]:
    """The program's functions in a stack of decorators, innermost first, if all have their source.

    `functools.wraps` gives a wrapper the module of the function inside, where its source is not.
    """
    found: list[FunctionType | type] = []
    home = package(getattr(function, "__module__", None))
    for _ in range(DECORATORS_MAX):
        function = getattr(function, "__func__", function)
        if type(function) is FunctionType:
            defined = FunctionType(
                function.__code__, function.__globals__, closure=function.__closure__
            )
            if is_program(defined.__module__, home):
                found.insert(0, defined)
        function = getattr(function, "__wrapped__", None)
        if function is None:
            break
    return found if all(map(tree_of, found)) else []


class Reach:
    """The definitions that one command of the program in package `home` reaches."""

    def __init__(self, home: str, machine: type | None) -> None:
        self._home = home
        self._machine_bases = () if machine is None else machine.__mro__  # including plain mixins
        self.checksums: set[int] = set()
        self._seen: set[Any] = set()
        self._waiting: list[tuple[str, ast.AST, Scope]] = []
        self._attributes: set[tuple[str, bool]] = set()  # (name, whether of a record)
        self._members: list[tuple[str, ast.AST, Scope]] = []  # they count once they are named

    def finish(self) -> None:
        """Follow all names, and collect the checksums of what they lead to."""
        while self._waiting and len(self.checksums) < DEFINITIONS_MAX:
            waiting, self._waiting = self._waiting, []
            for name, tree, scope in waiting:
                text = f"{name} {serialized(Resolver(self, scope, tree).visit(deepcopy(tree)))}"
                self.checksums.add(zlib.crc32(text.encode("utf-8", "surrogatepass")))
            members, self._members = self._members, []
            for member in members:
                is_named = (member[0], member[2].is_record) in self._attributes
                (self._waiting if is_named else self._members).append(member)

    def add_attribute(self, name: str, may_be_machine: bool) -> None:
        """Reached code uses an attribute of this name."""
        self._attributes |= {(name, True), (name, not may_be_machine)}

    def add_name(self, module: str, name: str) -> None:
        """Reached code uses a global name of a module.

        A variable counts by what the source assigns to it, since its value may differ from node to
        node. The node itself does not count, because its id and address may stand there.
        """
        value = bare(getattr(sys.modules.get(module), "__dict__", {}).get(name))
        expressions = self._assigned(module, name, IMPORTS_MAX)
        if not expressions:
            self.add_value(value, name)
        elif package(type(value).__module__) != "pyraft_fast" and self._is_new((module, name)):
            self._waiting += [(name, tree, scope) for tree, scope in expressions]

    def _assigned(self, module: str, name: str, imports_left: int) -> list[tuple[ast.AST, Scope]]:
        """The expressions that are assigned to a global name, where the program defines it."""
        if not imports_left or not self.is_own(module):
            return []
        assigned, imported = _globals_of(module)
        found = [(tree, Scope(module)) for tree in assigned.get(name, ())]
        sources = imported.get(name) or [(source, name) for source, _ in imported.get("*", ())]
        for source, original in () if found else reversed(sources):
            found = found or self._assigned(source, original, imports_left - 1)
        return found

    def add_value(self, value: Any, name: str = "") -> None:
        """Reached code uses an object, which counts if it is a function or class of the program."""
        if type(value).__name__ == "_lru_cache_wrapper":
            value = value.__wrapped__
        found = unwrapped(value) if type(value) is FunctionType else []
        for base in value.__mro__ if issubclass(type(value), type) else found:
            if self.is_own(base.__module__):
                self.add_definition(base, "" if isinstance(base, type) else name)

    def add_definition(self, value: FunctionType | type, name: str = "") -> None:
        """Count a function under the name by which it is called, or the members of a class."""
        if not self._is_new((value, name)):
            return
        if isinstance(value, type):
            self._add_class(value)
        elif (tree := tree_of(value)) is not None:
            self._waiting.append((name, tree, Scope(value.__module__, _cells_of(value))))

    def _add_class(self, kind: type) -> None:
        tree = _class_tree(kind)
        if tree is None:
            return
        # The fields of a machine are stored separately. Those of any other class form one value.
        is_machine = hasattr(kind, "machine_name") or kind in self._machine_bases
        scope = Scope(kind.__module__, is_record=not is_machine)
        whole: list[Any] = [base.slice for base in tree.bases if isinstance(base, ast.Subscript)]
        if not is_machine:
            whole += [*tree.bases, *tree.keywords, *tree.decorator_list]
        for node in tree.body:
            names = [*_targets(node)]
            if isinstance(node, FUNCTIONS):
                is_implicit = node.name.startswith("__") and node.name.endswith("__")
                is_implicit |= not is_machine and any(
                    ast.unparse(decorator).rpartition(".")[2] not in CALLED_BY_NAME
                    for decorator in node.decorator_list
                )
                (self._waiting if is_implicit else self._members).append((node.name, node, scope))
            elif is_machine:
                self._members += [(name, node, scope) for name in names]
            elif names:
                whole.append(node)
        if whole:
            self._waiting.append(("", ast.Tuple(whole, ast.Load()), scope))

    def is_own(self, module: str) -> bool:
        """Whether a module belongs to the program."""
        return is_program(module, self._home)

    def _is_new(self, key: Hashable) -> bool:
        is_new = key not in self._seen
        self._seen.add(key)
        return is_new


class LogicReach(Reach):
    """Counts only those parts of a class that are methods, and are called by name."""

    def _add_class(self, kind: type) -> None:
        if (tree := _class_tree(kind)) is not None:
            scope = Scope(kind.__module__, is_record=kind not in self._machine_bases)
            methods = (node for node in tree.body if isinstance(node, FUNCTIONS))
            self._members += [(node.name, node, scope) for node in methods]


class Resolver(ast.NodeTransformer):
    """Reports the names in a definition, and removes the names of the program's modules from it."""

    def __init__(self, reach: Reach, scope: Scope, tree: ast.AST) -> None:
        self._reach = reach
        self._scope = scope
        self._globals: Mapping[str, Any] = getattr(sys.modules.get(scope.module), "__dict__", {})
        self._locals = _locals_of(tree)
        self._machines = set() if scope.is_record else _machines_in(tree)

    def _module_of(self, node: ast.AST) -> str:
        """The program's module that an expression such as `shop.models` stands for, or ""."""
        value = self._value_of(node)
        if is_instance(value, ModuleType) and self._reach.is_own(value.__name__):
            return value.__name__
        return ""

    def _value_of(self, node: ast.AST) -> object:
        if isinstance(node, ast.Attribute):
            holder = self._value_of(node.value)
            return vars(holder).get(node.attr) if is_instance(holder, ModuleType) else None
        if isinstance(node, ast.Name) and node.id not in self._locals:
            return self._scope.cells.get(node.id, self._globals.get(node.id))
        return None

    def visit_Name(self, node: ast.Name) -> ast.AST:
        if node.id in self._scope.cells:
            self._reach.add_value(self._scope.cells[node.id], node.id)
        elif node.id not in self._locals:
            self._reach.add_name(self._scope.module, node.id)
        return node

    def visit_Attribute(self, node: ast.Attribute) -> ast.AST:
        module = self._module_of(node.value)
        if module:
            self._reach.add_name(module, node.attr)
            return ast.Name(node.attr, node.ctx)
        holder = node.value
        may_be_machine = _gives_machine(holder) or (
            isinstance(holder, ast.Name)
            and (holder.id in self._machines or holder.id not in self._locals)
        )
        self._reach.add_attribute(node.attr, may_be_machine)
        return self.generic_visit(node)

    def visit_arg(self, node: ast.arg) -> ast.AST:
        node.annotation = node.annotation and _unquoted(node.annotation)
        return self.generic_visit(node)

    def visit_AnnAssign(self, node: ast.AnnAssign) -> ast.AST:
        node.annotation = _unquoted(node.annotation)
        return self.generic_visit(node)

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.AST:
        node.decorator_list, node.returns = [], None  # neither is serialized
        return self.generic_visit(node)


def _unquoted(annotation: ast.expr) -> ast.expr:
    """An annotation, with the types that are written as strings parsed."""
    if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
        try:
            return ast.parse(annotation.value, mode="eval").body
        except SyntaxError, ValueError:
            return annotation
    if isinstance(annotation, ast.Subscript) and "Literal" not in ast.unparse(annotation.value):
        annotation.slice = _unquoted(annotation.slice)
    elif isinstance(annotation, ast.Tuple):
        annotation.elts = [*map(_unquoted, annotation.elts)]
    return annotation


def _locals_of(tree: ast.AST) -> set[str]:
    """The names that a definition binds, and which therefore are not its module's."""
    found, shared = set[str](), set[str]()
    for node in ast.walk(tree):
        if isinstance(node, ast.arg):
            found.add(node.arg)
        elif isinstance(node, ast.Name) and not isinstance(node.ctx, ast.Load):
            found.add(node.id)
        elif isinstance(node, ast.Global):
            shared.update(node.names)
    return found - shared if isinstance(tree, (*FUNCTIONS, ast.Lambda)) else set()


def _gives_machine(node: ast.AST) -> bool:
    """Whether an expression is like `self.other(Bank)`, `super()` or `type(self)`."""
    called = ast.unparse(node.func) if isinstance(node, ast.Call) else ""
    return called.rpartition(".")[2] in ("other", "super", "type")


def _machines_in(tree: ast.AST) -> set[str]:
    """The local names that may hold a machine: `self`, or any parameter of a plain function."""
    found = {node.arg for node in ast.walk(tree) if isinstance(node, ast.arg)}
    found = found & {"self", "cls"} or found
    for node in ast.walk(tree):
        if isinstance(node, (ast.Assign, ast.AnnAssign)) and _gives_machine(node.value or node):
            found.update(_targets(node))
    return found


def _cells_of(function: FunctionType) -> dict[str, object]:
    cells = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        try:
            cells[name] = cell.cell_contents
        except ValueError:  # not assigned yet
            cells[name] = None
    return cells


def _targets(node: ast.AST) -> Iterator[str]:
    """The names that a statement defines."""
    if isinstance(node, ast.ClassDef):
        yield node.name
    elif isinstance(node, (ast.Assign, ast.AnnAssign, ast.AugAssign)):
        for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
            yield from (child.id for child in ast.walk(target) if isinstance(child, ast.Name))
    elif type(node).__name__ == "TypeAlias":
        yield node.name.id  # type: ignore[attr-defined]


@lru_cache(maxsize=256)
def _globals_of(module: str) -> tuple[dict[str, list[ast.AST]], dict[str, list[tuple[str, str]]]]:
    """The expressions assigned to each global name of a module, and the sources of its imports."""
    assigned: dict[str, list[ast.AST]] = {}
    imported: dict[str, list[tuple[str, str]]] = {}
    parent = getattr(sys.modules[module], "__package__", None) or ""
    for node in _statements(module_tree(module) or ast.Pass()):
        if isinstance(node, ast.ImportFrom) and node.level <= len(parent and parent.split(".")):
            source = resolve_name("." * node.level + (node.module or ""), parent)
            for alias in node.names:
                imported.setdefault(alias.asname or alias.name, []).append((source, alias.name))
        elif (value := getattr(node, "value", None)) is not None:
            for name in _targets(node):
                assigned.setdefault(name, []).append(value)
    return assigned, imported


def _statements(node: ast.AST) -> Iterator[ast.AST]:
    """The statements that run in a module's own scope, in all branches."""
    for child in ast.iter_child_nodes(node):
        if not isinstance(child, (*FUNCTIONS, ast.ClassDef, ast.expr)):
            yield child
            yield from _statements(child)


def _class_tree(kind: type) -> ast.ClassDef | None:
    """The definition of a class. Of several with its name, the one that has its methods."""
    trees = [
        node
        for node in definitions(module_tree(kind.__module__))
        if isinstance(node, ast.ClassDef) and node.name == kind.__name__
    ]
    functions = [getattr(member, "method", member) for member in vars(kind).values()]
    lines = {
        function.__code__.co_firstlineno
        for function in functions
        if isinstance(function, FunctionType)
    }
    for tree in trees:
        if any(isinstance(child, FUNCTIONS) and first_line(child) in lines for child in tree.body):
            return tree
    return trees[-1] if trees else None
