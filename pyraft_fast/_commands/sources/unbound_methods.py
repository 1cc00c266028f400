"""Finds the methods that change a list and are taken from its class, as in `list.append(jobs, 1)`.

They bypass the subclass that records a stored list's changes, so a failed write or a read would not
be undone. The source seldom shows which list such a method gets, so every use counts.
"""

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.sources.aliases import Aliases
from pyraft_fast._commands.sources.calls import Reached, default_of
from pyraft_fast._commands.sources.modules import Place
from pyraft_fast._commands.sources.names import Names

CLASSES: Final = ("builtins.list", "collections.deque")
METHODS: Final = frozenset(
    {
        "__delitem__", "__iadd__", "__imul__", "__init__", "__setitem__", "append", "appendleft",
        "clear", "extend", "extendleft", "insert", "pop", "popleft", "remove", "reverse", "rotate",
        "sort",
    }
)  # fmt: skip


def unbound_methods(names: Names, reached: Reached, aliases: Aliases) -> Iterator[Place]:
    """Yield the expressions such as `list.append` that the reached code uses."""
    for module, node in _with_values(reached):
        if not (isinstance(node, ast.Attribute) and node.attr in METHODS):
            continue
        targets = names.resolve(module, node.value)
        match node.value:
            case ast.Name("list" | "deque") if not targets:  # built in, or from `import *`
                yield module, node
            case ast.Attribute(value, "__class__"):  # a stored list gives `list` for that
                if any(path.is_stored for path in aliases.paths(module, value)):
                    yield module, node
            case _ if any(target in CLASSES for target in targets):
                yield module, node


def _with_values(reached: Reached) -> list[Place]:
    """The reached nodes and those that their names stand for, as after `push = list.append`."""
    places = [*reached.nodes]
    seen = {node for _, node in places}
    for module, node in places:  # the list grows while we loop
        values = reached.values(module, node)
        if isinstance(node, ast.Name) and (
            default := default_of(module.variable(node).scope, node.id)
        ):
            values = [(module, default)]
        for holder, value in values:
            if value not in seen:
                seen.update(parts := [*ast.walk(value)])
                places += [(holder, part) for part in parts]
    return places
