"""Warns about a write handler that finds some of its code only while it runs.

A fingerprint follows the names in the source, so it misses such code. After a change there, two
versions would run side by side until their outcomes are compared. The check is a guess.
"""

from __future__ import annotations

import ast
import sys
from collections.abc import Callable
from importlib.machinery import PathFinder
from itertools import islice
from types import FunctionType, ModuleType
from typing import Any, Final

from pyraft_fast._commands.fingerprint import LIBRARY_FOLDERS, package
from pyraft_fast._commands.reach import Reach, follow
from pyraft_fast._commands.spec import declared
from pyraft_fast._loggers import get_logger

logger = get_logger(__name__)

ITEMS_MAX: Final = 100  # of a global dict or list, which may hold data instead of functions


def warn_of_dynamic_code(name: str, function: Callable[..., object]) -> None:
    """Log the first place at which the handler `name` uses code that its fingerprint lacks."""
    reach = follow(declared(function).adapts or function)
    if reach is None:
        return
    for tree, scope in reach.sources:
        names = getattr(sys.modules.get(scope.module), "__dict__", {})
        for node in ast.walk(tree):
            if _is_dynamic(node, names, reach):
                logger.warning(
                    "handler %r finds code through `%s`, so a rollout will not notice changes to "
                    "that code, and the nodes' data may differ. Import at the top of the module, "
                    "and list functions in a literal, as in STEPS = {'add': add}",
                    name,
                    ast.unparse(node),
                )
                return


def _is_dynamic(node: ast.AST, names: dict[str, Any], reach: Reach) -> bool:
    match node:
        case ast.Import():
            return any(_is_own(alias.name, reach) for alias in node.names)
        case ast.ImportFrom():
            return node.level > 0 or _is_own(node.module or "", reach)
        case ast.Call(ast.Name("globals")):
            return True
        case ast.Call(ast.Name("getattr"), [_, ast.Constant(), *_]):
            return False
        case ast.Call(ast.Name("getattr"), [holder, *_]):
            module = names.get(ast.unparse(holder))
            if type(module) is ModuleType:
                return reach.is_own(module.__name__)
            return reach.lacks_methods()
        case ast.Name(name):
            return _is_registry(names.get(name), reach)
    return False


def _is_own(module: str, reach: Reach) -> bool:
    """Whether a module belongs to the program. Importing it here could have side effects."""
    if package(module) in sys.modules:
        return reach.is_own(package(module))
    spec = PathFinder.find_spec(package(module))
    return bool(spec and spec.origin and not spec.origin.startswith(LIBRARY_FOLDERS))


def _is_registry(value: Any, reach: Reach) -> bool:
    """Whether a dict or list holds functions of the program that no reached code names."""
    if not issubclass(type(value), (dict, list)):
        return False
    items = list(islice(dict.values(value) if isinstance(value, dict) else value, ITEMS_MAX))
    return any(type(item) is FunctionType and reach.lacks(item) for item in items)
