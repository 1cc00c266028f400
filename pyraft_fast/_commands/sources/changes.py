"""Recognizes source that changes an object in place, such as `STEPS["add"] = add`."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.sources.modules import Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

# Other methods of libraries do not count, or all code that shares a logger would be one handler.
CHANGING_METHODS: Final = frozenset(
    {
        "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "register",
        "remove", "reverse", "setdefault", "sort", "update",
    }
)  # fmt: skip
# What follows the name of a function or class in a module that may change it. Most only call it.
AFTER_DEFINITION: Final = r"\.|\s*=| as |, ['\"]"


def chain_from(module: SourceModule, node: ast.AST) -> list[ast.AST]:
    """The expressions that begin with a node: for `a`, perhaps `a`, `a.b` and `a.b(c)`."""
    chain = [node]
    while True:
        match parent := module.parents.get(chain[-1]):
            case ast.Attribute(first) | ast.Subscript(first) | ast.Call(first) if (
                first is chain[-1]
            ):
                chain.append(parent)
            case _:
                return chain


def is_decorator(module: SourceModule, node: ast.AST) -> bool:
    """Whether a decorator begins with this expression."""
    whole = chain_from(module, node)[-1]
    return whole in getattr(module.parents[whole], "decorator_list", ())


def receiving_call(module: SourceModule, node: ast.AST) -> ast.Call | None:
    """The call that has this expression as an argument."""
    parent = module.parents[node]
    if isinstance(parent, ast.keyword):
        parent = module.parents[parent]
    return parent if isinstance(parent, ast.Call) and parent.func is not node else None


def is_written(module: SourceModule, node: ast.AST) -> bool:
    """Whether a statement changes what an expression stands for, and takes nothing from it."""
    whole = chain_from(module, node)[-1]
    if isinstance(whole, ast.Call) and isinstance(module.parents[whole], ast.Expr):
        return _has_changing_method(module, node)
    return isinstance(getattr(whole, "ctx", None), (ast.Store, ast.Del))


def _has_changing_method(module: SourceModule, node: ast.AST) -> bool:
    return any(
        getattr(link, "attr", "") in CHANGING_METHODS for link in chain_from(module, node)[1:]
    )


def own_attributes(module: SourceModule, kind: ast.AST) -> Iterator[tuple[str, Place]]:
    """The statements with which a class changes its objects, by attribute."""
    for node in ast.walk(kind):
        match node:
            case ast.Attribute(ast.Name("self" | "cls"), name) if is_written(module, node):
                yield name, (module, module.statement(node))


def may_change(names: Names, variable: Variable, module: SourceModule, use: ast.AST) -> bool:
    """Whether this use of a variable may change its object."""
    chain = chain_from(module, use)
    if len(chain) > 1 and isinstance(chain[1], ast.Call):  # the rest concerns the result
        return is_decorator(module, use) and _is_own_object(names, variable)
    if is_written(module, use):
        return True
    if is_decorator(module, use):
        return len(chain) > 1 or _is_own_object(names, variable)
    if isinstance(module.parents[chain[-1]], ast.Expr):  # as in `settings.load(3)`
        is_class = any(isinstance(binding, ast.ClassDef) for binding in variable.bindings)
        return is_class or _is_own_object(names, variable)
    if all(isinstance(value, (ast.Constant, ast.Tuple)) for value in _values(variable)):
        return False
    if (call := receiving_call(module, use)) is None:
        return _has_changing_method(module, use)
    is_own = any(isinstance(target, Variable) for target in names.resolve(module, call.func))
    is_for_effect = isinstance(module.parents[call], ast.Expr) or is_decorator(module, call)
    return is_for_effect and (is_own or getattr(call.func, "id", "") == "setattr")


def _values(variable: Variable) -> list[ast.AST]:
    statements = map(variable.module.statement, variable.bindings)
    return [value for statement in statements if (value := getattr(statement, "value", None))]


def _is_own_object(names: Names, variable: Variable) -> bool:
    """Whether the variable holds an instance of one of the program's classes."""
    calls = [value for value in _values(variable) if isinstance(value, ast.Call)]
    classes = [kind for call in calls for kind in names.lineage(variable.module, call.func)]
    return any(not isinstance(kind, str) for kind in classes)
