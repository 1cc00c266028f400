"""Finds and reads the source of one module, and indexes the names in it.

Python's syntax trees have no links to parents, and do not say which variable a name refers to.
`SourceModule` adds both, by Python's rules for scopes. Each index is built on first use, because
most modules of a large program never need to be parsed.

A handler may import a module only when it runs, so one node may have imported it and another not.
Both must get the same fingerprint, so `path_of` and `load` find source without importing it.
"""

import ast
import re
import sys
from collections.abc import Iterator
from functools import cached_property, lru_cache
from importlib.machinery import ModuleSpec
from importlib.util import decode_source, find_spec
from pathlib import Path
from pkgutil import get_importer
from typing import Final, NamedTuple

from pyraft_fast._commands.fingerprint import file_of, parse_source, read_source

MODULES_MAX: Final = 10_000  # in the cache of sources
# Matches `from a.b`, or `import (...)` over several lines, whose comments may contain ")", or
# `import a, b` with any continuation lines. A false match only costs the time to parse a module.
IMPORT: Final = re.compile(r"from +[\w.]+|import *\((?:#.*|[^)])*|import (?:\\\n|.)*")
FUNCTIONS: Final = (ast.FunctionDef, ast.AsyncFunctionDef)
DEFINITIONS: Final = (*FUNCTIONS, ast.ClassDef)
COMPREHENSIONS: Final = (ast.ListComp, ast.SetComp, ast.DictComp, ast.GeneratorExp)


class Variable(NamedTuple):
    """A name in a module, class, function or comprehension."""

    module: SourceModule
    scope: ast.AST
    name: str

    @property
    def bindings(self) -> list[ast.AST]:
        """The definitions, targets, parameters and imports that give it a value."""
        return self.module.bindings.get((self.scope, self.name), [])

    @property
    def imports(self) -> list[ast.alias]:
        return [node for node in self.bindings if isinstance(node, ast.alias)]


class SourceModule:
    """A module of the program, whether it is imported or not. It is parsed on first use."""

    def __init__(self, name: str, path: str, package: str, text: str) -> None:
        self.name = name
        self.path = path
        self.package = package  # where relative imports start
        self.text = text

    @cached_property
    def import_words(self) -> set[str]:
        """The words in whatever looks like an import. Finding them takes no parsing."""
        return set(re.findall(r"\w+", " ".join(IMPORT.findall(self.text))))

    @cached_property
    def tree(self) -> ast.Module:
        """The syntax tree, which is empty if the text cannot be parsed."""
        try:
            return parse_source(self.text)
        except SyntaxError, ValueError, RecursionError:
            return ast.Module([], [])

    @cached_property
    def parents(self) -> dict[ast.AST, ast.AST]:
        """The parent of every node, in the order of the source."""
        parents = {}
        waiting: list[tuple[ast.AST, ast.AST]] = [(top, self.tree) for top in self.tree.body[::-1]]
        while waiting:
            node, parent = waiting.pop()
            parents[node] = parent
            waiting += [(child, node) for child in ast.iter_child_nodes(node)][::-1]
        return parents

    @cached_property
    def mentions(self) -> dict[str, list[ast.AST]]:
        """The expressions that read each name, or use an attribute of that name.

        After `from rates import FEE as F`, a use of `F` is listed under both `F` and `FEE`.
        """
        originals = {node.asname: node.name for node in self.parents if isinstance(node, ast.alias)}
        found: dict[str, list[ast.AST]] = {}
        for node in self.parents:
            if isinstance(node, ast.Attribute):
                found.setdefault(node.attr, []).append(node)
            elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load):
                for name in {node.id, originals.get(node.id, node.id)}:
                    found.setdefault(name, []).append(node)
        return found

    @cached_property
    def bindings(self) -> dict[tuple[ast.AST, str], list[ast.AST]]:
        """The nodes that give each variable a value, by scope and name."""
        found: dict[tuple[ast.AST, str], list[ast.AST]] = {}
        for node in self.parents:
            if name := _bound_name(node):
                found.setdefault((next(self.scopes(node)), name), []).append(node)

        for node in self.parents:
            if not isinstance(node, (ast.Global, ast.Nonlocal)):
                continue
            # The bindings of these names belong to a scope further out.
            inner, *outer = self.scopes(node)
            for name in node.names:
                owner: ast.AST = self.tree
                if isinstance(node, ast.Nonlocal):
                    owner = next((scope for scope in outer if (scope, name) in found), owner)
                if moved := found.pop((inner, name), None):
                    found.setdefault((owner, name), []).extend(moved)
        return found

    def ancestors(self, node: ast.AST) -> Iterator[ast.AST]:
        """A node and all that contain it, innermost first."""
        yield node
        while node in self.parents:
            node = self.parents[node]
            yield node

    def scopes(self, node: ast.AST) -> Iterator[ast.AST]:
        """Yield the scopes around a node, from the innermost to the module.

        As in Python, a function's defaults and decorators belong to the scope around it, and so
        does the first iterable of a comprehension.
        """
        for child in self.ancestors(node):
            parent = self.parents.get(child)
            is_parameter = isinstance(node, ast.arg) and child is self.parents[node]
            if isinstance(parent, (*DEFINITIONS, ast.Lambda)):
                # Only parameters and the body are inside. A lambda's body is one expression.
                if is_parameter or isinstance(child, ast.stmt) or child is parent.body:
                    yield parent
            elif isinstance(parent, COMPREHENSIONS):
                outside = parent.generators[0].iter
                if outside not in self.ancestors(node):
                    yield parent
        yield self.tree

    def variable(self, node: ast.Name) -> Variable:
        """The variable that a name stands for."""
        for depth, scope in enumerate(self.scopes(node)):
            bindings = self.bindings.get((scope, node.id), [])
            if not bindings:
                continue
            # Methods do not see the names of their class, and `FEE = FEE` there reads a global.
            is_hidden = depth or self.statement(bindings[0]) is self.statement(node)
            if not (isinstance(scope, ast.ClassDef) and is_hidden):
                return Variable(self, scope, node.id)
        return Variable(self, self.tree, node.id)

    def defined_by(self, node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> Variable:
        """The variable that holds a function or class."""
        return Variable(self, next(self.scopes(node)), node.name)

    def statement(self, node: ast.AST) -> ast.stmt:
        """The innermost statement around a node."""
        return next(outer for outer in self.ancestors(node) if isinstance(outer, ast.stmt))

    def imported_from(self, node: ast.ImportFrom) -> str:
        """The full name of the module in `from ... import`."""
        # `node.level` counts the leading dots. One means this package, and each further one its
        # parent.
        parts = [self.package.rsplit(".", node.level - 1)[0]] if node.level else []
        return ".".join(filter(None, [*parts, node.module]))


type Place = tuple[SourceModule, ast.AST]


def _bound_name(node: ast.AST) -> str | None:
    """Return the name to which this node gives a value, if any."""
    if isinstance(node, ast.Name):
        return None if isinstance(node.ctx, ast.Load) else node.id
    if isinstance(node, ast.arg):
        return node.arg
    if isinstance(node, ast.alias):
        return node.asname or node.name.partition(".")[0]
    if isinstance(node, ast.MatchMapping):
        return node.rest
    if isinstance(node, (*DEFINITIONS, ast.ExceptHandler, ast.MatchAs, ast.MatchStar)):
        return node.name
    return None


def path_of(name: str) -> str:
    """The file of a module, the folder of a namespace package, or "". Nothing is imported."""
    if path := file_of(name):
        return path
    spec = _find_spec(name)
    if spec is not None and spec.has_location:
        return str(spec.origin)
    return next(iter(folders_of(name)), "")


def _find_spec(name: str) -> ModuleSpec | None:
    parent = name.rpartition(".")[0]
    if not parent:
        try:
            return find_spec(name)
        except ImportError, ValueError:
            return None
    finders = map(get_importer, folders_of(parent))  # `find_spec` would import the parent
    specs = [spec for finder in finders if finder and (spec := finder.find_spec(name))]
    # As in an import, a real module wins over a namespace package, which has no loader.
    return max(specs, key=lambda spec: spec.loader is not None, default=None)


def folders_of(package: str) -> list[str]:
    """The folders with the modules of a package."""
    if package in sys.modules:
        return list(getattr(sys.modules[package], "__dict__", {}).get("__path__", ()))
    spec = _find_spec(package)
    return [] if spec is None else list(spec.submodule_search_locations or ())


def load(name: str, path: str) -> SourceModule:
    """Return a module's source, which is empty if it cannot be read.

    The result is cached, since a deployment may replace the file while the old code still runs.
    """
    return _load(name, path, sys.modules.get(name))


@lru_cache(maxsize=MODULES_MAX)
def _load(name: str, path: str, imported: object) -> SourceModule:
    """Read a module. `imported` is its module object, or None if it has not been imported."""
    package = name if Path(path).stem == "__init__" else name.rpartition(".")[0]
    try:
        if Path(path).is_file():
            text = decode_source(Path(path).read_bytes())
        else:
            text = read_source(sys.modules[name])  # in a zip file
    except OSError, KeyError, TypeError, SyntaxError, ValueError:
        text = ""
    return SourceModule(name, path, getattr(imported, "__package__", None) or package, text)
