"""Turns a syntax tree into a sequence of words that is the same on every version of Python.

Fingerprints are checksums of these words. The source text would not do, since comments and layout
must not count. Nor would `ast.dump`, whose output changes between versions of Python.

A node is spelled as its type, its fields and a closing dot. So `fee` becomes:

    'Name' 'id' 'fee' '.'

Logs hold the fingerprints, so these words must never change.
"""

import ast
from collections.abc import Callable, Iterator
from typing import Final

# These do not affect what code does: whether a name is read or assigned, which its place shows
# anyway, a string's `u` prefix, a return annotation, and comments for type checkers.
IGNORED_FIELDS: Final = frozenset({"ctx", "kind", "returns", "type_comment", "type_ignores"})


def spell(tree: object, rewrite: Callable[[ast.AST], object] = lambda node: node) -> Iterator[str]:
    """The words for a node, or for a list of nodes and constants. Docstrings have none.

    `rewrite` gets each node, and returns what to spell in its place.
    """
    waiting = [tree]  # a stack, so parts are pushed in reverse order
    while waiting:
        part = waiting.pop()
        if isinstance(part, ast.AST):
            part = None if _is_docstring(part) else rewrite(part)
        if isinstance(part, ast.AST):
            waiting += [".", _fields(part), type(part).__name__]
        elif isinstance(part, list):
            waiting += reversed(part)
        elif part is not None:
            # `repr` would depend on this Python's Unicode tables, whereas `ascii` does not.
            # Python limits the number of an int's decimal digits, but not of its hexadecimal ones.
            yield hex(part) if type(part) is int else ascii(part)


def _is_docstring(node: ast.AST) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)


def _fields(node: ast.AST) -> list[object]:
    """Return the names and values of a node's fields, in a fixed order.

    Empty fields are left out. That hides the fields which newer Pythons add, such as `type_params`,
    since they are empty in any source that older ones can run.
    """
    if isinstance(node, ast.Constant):
        return [node.value]
    if isinstance(node, ast.JoinedStr):
        return _pieces(node)
    if isinstance(node, ast.FormattedValue):
        return [node.value, node.conversion, _pieces(node.format_spec)]
    found: list[object] = []
    for name, value in sorted(ast.iter_fields(node)):
        if value and name not in IGNORED_FIELDS:
            found.append(name)
            # None has no word, but its position in a list matters, as in the keys of `{**a, b: c}`.
            found += [item or "" for item in value] if isinstance(value, list) else [value]
    return found


def _pieces(node: ast.AST | None) -> list[object]:
    """An f-string, character by character, because Pythons split its text at different places."""
    if isinstance(node, ast.JoinedStr):
        return [_pieces(value) for value in node.values]
    return [*str(node.value)] if isinstance(node, ast.Constant) else [node]
