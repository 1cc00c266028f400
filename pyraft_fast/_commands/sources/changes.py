"""Recognizes source that changes an object in place, such as `STEPS["add"] = add`."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.sources.modules import FUNCTIONS, Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

# Other methods of libraries do not count, or all code that shares a logger would be one handler.
CHANGING_METHODS: Final = frozenset(
    {
        "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "register",
        "remove", "reverse", "setdefault", "sort", "update",
    }
)  # fmt: skip
LOOKUP_METHODS: Final = frozenset({"get", "items", "setdefault", "values"})  # they copy nothing
# The text after the name of a function or class in a module that may change it. Most only call it.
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
    call = receiving_call(module, use)
    if call is not None and getattr(call.func, "id", "") == "setattr" and call.args[:1] == [use]:
        return True
    if all(isinstance(value, (ast.Constant, ast.Tuple)) for value in _values(variable)):
        return False
    if call is None:
        return _has_changing_method(module, use)
    is_own = any(isinstance(target, Variable) for target in names.resolve(module, call.func))
    return is_own and (isinstance(module.parents[call], ast.Expr) or is_decorator(module, call))


def other_names(uses: list[Place]) -> Iterator[Variable]:
    """The variables that are assigned the very same object, as `rates` is in `rates = RATES`.

    All that `may_change` them counts. `indirect_writes` follows more ways, but only to writes.
    """
    for module, use in uses:
        parent = module.parents[use]
        if isinstance(parent, ast.Assign) and parent.value is use:
            for target in parent.targets:
                if isinstance(target, ast.Name):
                    yield module.variable(target)


def indirect_writes(names: Names, variable: Variable, uses: list[Place]) -> Iterator[Place]:
    """The names through which a variable's object, or a part of it, is written elsewhere.

    For `RATES`, that is `eu` in `eu = RATES["eu"]; eu["books"] = 7`. It is also `rates` in
    `rates()["us"] = {}`, if that function returns `RATES`. A cached function holds its own result.
    """
    aliases = [variable] if _is_cached(variable) else []
    for module, use in uses:
        aliases += _aliases(module, chain_from(module, use))
    aliases = list(dict.fromkeys(aliases))
    for alias in aliases:  # it grows
        is_getter = any(isinstance(binding, FUNCTIONS) for binding in alias.bindings)
        for module, use in names.uses(alias):
            chain = chain_from(module, use)
            if len(chain) > 1 and is_written(module, use):
                yield module, use
            elif chain := chain[1:] if is_getter else chain:
                aliases += [one for one in _aliases(module, chain) if one not in aliases]


def _is_cached(variable: Variable) -> bool:
    functions = [binding for binding in variable.bindings if isinstance(binding, FUNCTIONS)]
    return any("cache" in ast.unparse(one) for found in functions for one in found.decorator_list)


def _aliases(module: SourceModule, chain: list[ast.AST]) -> list[Variable]:
    """The variables that get a chain's object or a part of it, or the function that returns it."""
    calls = [link for link in chain[1:] if isinstance(link, ast.Call)]
    if any(getattr(call.func, "attr", "") not in LOOKUP_METHODS for call in calls):
        return []
    match module.parents[chain[-1]]:
        case ast.Assign(targets, value) if value is chain[-1]:
            return _bound_by(module, targets)
        case ast.AnnAssign(target, value=source) | ast.For(target, source) if source is chain[-1]:
            return _bound_by(module, [target])
        case ast.Return() if isinstance(function := next(module.scopes(chain[-1])), FUNCTIONS):
            return [module.defined_by(function)]
    return []


def _bound_by(module: SourceModule, targets: list[ast.expr]) -> list[Variable]:
    found = [node for target in targets for node in ast.walk(target) if isinstance(node, ast.Name)]
    return [module.variable(node) for node in found if isinstance(node.ctx, ast.Store)]


def _values(variable: Variable) -> list[ast.AST]:
    statements = map(variable.module.statement, variable.bindings)
    return [value for statement in statements if (value := getattr(statement, "value", None))]


def _is_own_object(names: Names, variable: Variable) -> bool:
    """Whether the variable holds an instance of one of the program's classes."""
    calls = [value for value in _values(variable) if isinstance(value, ast.Call)]
    classes = [kind for call in calls for kind in names.lineage(variable.module, call.func)]
    return any(not isinstance(kind, str) for kind in classes)
