"""Finds the definitions in a module's source, and the variables that its functions change."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterator
from functools import lru_cache
from importlib.util import resolve_name
from types import CodeType, FunctionType
from typing import Any, Final, NamedTuple, TypeAlias

from pyraft_fast._commands.fingerprint import first_line, is_program, module_tree, package

Function: TypeAlias = "ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda"

BODIES: Final = ("body", "orelse", "finalbody", "handlers", "cases")  # AST fields with statements
CHANGING_METHODS: Final = {
    "append", "extend", "insert", "pop", "remove", "clear", "add", "discard", "update",
    "setdefault", "popitem", "sort", "reverse", "appendleft", "popleft",
}  # fmt: skip


class ModuleSource(NamedTuple):
    """The definitions of one module."""

    functions: dict[tuple[int, str], Function]  # by line and name
    classes: dict[str, ast.ClassDef]  # by full name
    values: dict[str, ast.expr]  # the initial values of its variables
    imports: dict[str, tuple[str, str]]  # local name -> (module, original name)


@lru_cache(maxsize=256)
def source_of(module: str) -> ModuleSource:
    """Index the source of an imported module."""
    source = ModuleSource({}, {}, {}, {})
    tree = module_tree(module)
    if tree is None:
        return source
    for node in tree.body:
        if isinstance(node, ast.ImportFrom):
            home = home_of(node, vars(sys.modules[module]))
            source.imports.update((one.asname or one.name, (home, one.name)) for one in node.names)
        elif isinstance(node, ast.Assign | ast.AnnAssign) and node.value is not None:
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            names = [one.id for one in targets if isinstance(one, ast.Name)]
            source.values.update(dict.fromkeys(names, node.value))
    _collect(tree, "", source)
    return source


def is_own(module: str, home: str) -> bool:
    """Whether a module belongs to the program in package `home`, and not to a library.

    Libraries may come from outside the environment: the system's, the user's, or `uv run --with`.
    """
    is_installed = "-packages/" in str(getattr(sys.modules.get(module), "__file__", ""))
    return is_program(module, home) and (package(module) == home or not is_installed)


def home_of(node: ast.ImportFrom, names: dict[str, Any]) -> str:
    """The absolute module name in a `from` import. `names` are the importer's globals."""
    return resolve_name("." * node.level + (node.module or ""), str(names.get("__package__") or ""))


def _collect(node: ast.AST, path: str, source: ModuleSource) -> None:
    """Find the definitions below a statement."""
    for part in BODIES:
        for child in getattr(node, part, ()):
            inner = path
            if isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef):
                source.functions[first_line(child), child.name] = child
                inner = f"{path}{child.name}.<locals>."
            elif isinstance(child, ast.ClassDef):
                source.classes[path + child.name] = child
                inner = f"{path}{child.name}."
            _collect(child, inner, source)


def tree_of(function: FunctionType) -> Function | None:
    """The definition of a function."""
    module, code = str(function.__globals__.get("__name__")), function.__code__
    if module not in sys.modules:
        return None
    if code.co_name != "<lambda>":
        return source_of(module).functions.get((code.co_firstlineno, code.co_name))
    nodes = ast.walk(module_tree(module) or ast.Pass())
    lambdas = (node for node in nodes if isinstance(node, ast.Lambda))
    return next((node for node in lambdas if node.lineno == code.co_firstlineno), None)


def names_in(code: CodeType) -> frozenset[str]:
    """The local names of a function and of the functions nested in it."""
    inner = [names_in(one) for one in code.co_consts if isinstance(one, CodeType)]
    return frozenset((*code.co_varnames, *code.co_cellvars)).union(*inner)


@lru_cache(maxsize=256)
def changes_in(module: str) -> dict[str, int]:
    """The variables that a module's functions change, each with a line number.

    Functions marked `pure` do not count: for example, a decorator that fills a table on import.
    """
    found: dict[str, int] = {}
    waiting: list[ast.AST] = [module_tree(module) or ast.Pass()]
    while waiting:
        node = waiting.pop()
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            marks = [ast.unparse(one).partition("(")[0] for one in node.decorator_list]
            if "pure" not in marks:
                found.update(_changes(node))
        else:
            waiting += [child for part in BODIES for child in getattr(node, part, ())]
    return found


def _changes(function: ast.AST) -> Iterator[tuple[str, int]]:
    """The module variables that a function changes by name."""
    own: set[str] = set()
    shared: set[str] = set()
    changed: list[ast.Name] = []
    for node in ast.walk(function):
        held: ast.AST | None = None
        if isinstance(node, ast.arg):
            own.add(node.arg)
        elif isinstance(node, ast.Global):
            shared.update(node.names)
        elif isinstance(node, ast.Call):
            held = changed_by(node)
        elif not isinstance(getattr(node, "ctx", None), ast.Store | ast.Del):
            continue
        elif isinstance(node, ast.Name):
            own.add(node.id)
            held = node
        else:
            held = node
        while isinstance(held, ast.Attribute | ast.Subscript):
            held = held.value
        if isinstance(held, ast.Name):
            changed.append(held)
    return ((one.id, one.lineno) for one in changed if one.id in shared or one.id not in own)


def changed_by(call: ast.Call) -> ast.expr | None:
    """The container that a call mutates, judging by the method's name."""
    if isinstance(call.func, ast.Attribute) and call.func.attr in CHANGING_METHODS:
        return call.func.value
    return None
