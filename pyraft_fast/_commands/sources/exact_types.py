"""Finds the tests of a stored container's exact type, as in `type(node.data["jobs"]) is list`.

A handler gets a large container as a subclass (`ext/checks/_keyspace_tracked.pxi`). So such a test
would hold for a list of 64 jobs, and silently fail for one of 65.
"""

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.sources.aliases import Aliases
from pyraft_fast._commands.sources.calls import Reached
from pyraft_fast._commands.sources.modules import Place

CONTAINERS: Final = ("dict", "list")


def exact_type_tests(reached: Reached, aliases: Aliases) -> Iterator[Place]:
    """Yield the comparisons of a stored value's type with `dict` or `list`."""
    for module, node in reached.nodes:
        if not isinstance(node, ast.Compare):
            continue
        sides = [node.left, *node.comparators]
        if not any(map(_names_container, sides)):
            continue
        values = filter(None, map(_value_of_type, sides))
        if any(path.is_stored for value in values for path in aliases.paths(module, value)):
            yield module, node


def _value_of_type(node: ast.expr) -> ast.expr | None:
    """The `a` in `type(a)` or `a.__class__`."""
    match node:
        case ast.Call(ast.Name("type"), [value]) | ast.Attribute(value, "__class__"):
            return value
    return None


def _names_container(node: ast.expr) -> bool:
    match node:
        case ast.Name(name):
            return name in CONTAINERS
        case ast.Tuple(kinds) | ast.List(kinds) | ast.Set(kinds):
            return any(map(_names_container, kinds))
    return isinstance(_value_of_type(node), (ast.Dict, ast.List))
