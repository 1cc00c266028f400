"""Finds the tests of a stored list's exact type, as in `type(node.data["jobs"]) is list`.

A stored list is an instance of a subclass, whose methods record its changes. So such a test would
silently fail.
"""

import ast
from collections.abc import Iterator

from pyraft_fast._commands.sources.aliases import Aliases
from pyraft_fast._commands.sources.calls import Reached
from pyraft_fast._commands.sources.modules import Place


def exact_type_tests(reached: Reached, aliases: Aliases) -> Iterator[Place]:
    """Yield the comparisons of a stored value's type with `list`."""
    for module, node in reached.nodes:
        if not isinstance(node, ast.Compare):
            continue
        sides = [node.left, *node.comparators]
        if not any(map(_names_list, sides)):
            continue
        values = filter(None, map(_value_of_type, sides))
        if any(path.is_stored for value in values for path in aliases.paths(module, value)):
            yield module, node


def _value_of_type(node: ast.expr) -> ast.expr | None:
    """The `a` in `type(a)`."""
    match node:
        case ast.Call(ast.Name("type"), [value]):
            return value
    return None


def _names_list(node: ast.expr) -> bool:
    match node:
        case ast.Name(name):
            return name == "list"
        case ast.Tuple(kinds) | ast.List(kinds) | ast.Set(kinds):
            return any(map(_names_list, kinds))
    return isinstance(_value_of_type(node), ast.List)
