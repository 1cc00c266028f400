"""Recognizes source that changes an object in place, such as `STEPS["add"] = add`.

A handler that reads `STEPS` depends on more than `STEPS = {}`. It also depends on every statement
that fills the dict, although it names none of them. `dependencies` finds the variable's uses, and
asks three questions here:

    may_change        does this use change the object?       STEPS.update(more)
    other_names       which variables are the same object?   steps = STEPS
    indirect_writes   is it written through another name?    eu = RATES["eu"]; eu["books"] = 7

We do not know types, so the answers go by the form of the source.
"""

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.sources.modules import FUNCTIONS, Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

# The methods that we take to change a library's object. If any method did, a handler that calls
# `logger.info` would depend on all other code that uses this logger.
CHANGING_METHODS: Final = frozenset(
    {
        "add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "register",
        "remove", "reverse", "setdefault", "sort", "update",
    }
)  # fmt: skip
# These return parts of a container without copying them, so a write to the result changes it.
LOOKUP_METHODS: Final = frozenset({"get", "items", "setdefault", "values"})
# Most modules only call a function or class `f`, and we save parsing those. A module that may
# change it has this pattern after the name: `f.rate`, `f =`, `f as g` or `setattr(f, "rate", 3)`.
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
    """Whether an expression is used only to write: `a` in `a[k] = v`, `del a.b` or `a.add(v)`.

    This is false for `v = a.pop()`, which also uses the result.
    """
    whole = chain_from(module, node)[-1]
    if isinstance(whole, ast.Call) and isinstance(module.parents[whole], ast.Expr):
        return _has_changing_method(module, node)
    return isinstance(getattr(whole, "ctx", None), (ast.Store, ast.Del))


def _has_changing_method(module: SourceModule, node: ast.AST) -> bool:
    return any(
        getattr(link, "attr", "") in CHANGING_METHODS for link in chain_from(module, node)[1:]
    )


def own_attributes(module: SourceModule, kind: ast.AST) -> Iterator[tuple[str, Place]]:
    """Yield (attribute, statement) for each write such as `self.fee = 3` in the class `kind`."""
    for node in ast.walk(kind):
        match node:
            case ast.Attribute(ast.Name("self" | "cls"), name) if is_written(module, node):
                yield name, (module, module.statement(node))


def may_change(names: Names, variable: Variable, module: SourceModule, use: ast.AST) -> bool:
    """Whether this use of a variable may change its object.

    The comments call the variable `x`. An object of one of the program's own classes may change in
    any of its methods. For other objects, we go by CHANGING_METHODS.
    """
    chain = chain_from(module, use)

    # `x().add(1)` changes the result, and not `x`. But `@x("add")` may register a function in `x`.
    if len(chain) > 1 and isinstance(chain[1], ast.Call):
        return is_decorator(module, use) and _is_own_object(names, variable)
    if is_written(module, use):
        return True
    if is_decorator(module, use):  # `@x.register` or `@x`
        return len(chain) > 1 or _is_own_object(names, variable)
    if isinstance(module.parents[chain[-1]], ast.Expr):  # `x.load(3)`, called for its effect
        is_class = any(isinstance(binding, ast.ClassDef) for binding in variable.bindings)
        return is_class or _is_own_object(names, variable)

    call = receiving_call(module, use)
    if call is not None and getattr(call.func, "id", "") == "setattr" and call.args[:1] == [use]:
        return True
    if all(isinstance(value, (ast.Constant, ast.Tuple)) for value in _values(variable)):
        return False  # it is immutable, or has no assignment at all
    if call is None:
        return _has_changing_method(module, use)  # `last = x.pop()`

    # `fill(x)` or `@register(x)` counts if that function belongs to the program.
    is_own = any(isinstance(target, Variable) for target in names.resolve(module, call.func))
    return is_own and (isinstance(module.parents[call], ast.Expr) or is_decorator(module, call))


def other_names(uses: list[Place]) -> Iterator[Variable]:
    """Yield the variables that are assigned the very same object: `rates` in `rates = RATES`.

    The caller treats them like the original variable. `indirect_writes` finds looser aliases too,
    but counts only their plain writes.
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
    `rates()["us"] = {}`, if that function returns `RATES`. A function with `@cache` returns the
    same object each time, so a write to its result counts as a change to the function.
    """
    aliases = [variable] if _is_cached(variable) else []
    for module, use in uses:
        aliases += _aliases(module, chain_from(module, use))
    aliases = list(dict.fromkeys(aliases))

    # The list grows while we loop, because an alias can have aliases of its own.
    for alias in aliases:
        is_getter = any(isinstance(binding, FUNCTIONS) for binding in alias.bindings)
        for module, use in names.uses(alias):
            chain = chain_from(module, use)
            # The alias must be followed by something, as in `eu["books"] = 7`, to change the
            # object.
            if len(chain) > 1 and is_written(module, use):
                yield module, use
                continue
            if is_getter:
                chain = chain[1:]  # the object is `rates()`, and not `rates`
            if chain:
                aliases += [one for one in _aliases(module, chain) if one not in aliases]


def _is_cached(variable: Variable) -> bool:
    functions = [binding for binding in variable.bindings if isinstance(binding, FUNCTIONS)]
    return any("cache" in ast.unparse(one) for found in functions for one in found.decorator_list)


def _aliases(module: SourceModule, chain: list[ast.AST]) -> list[Variable]:
    """Return the variables that receive the value of a chain such as `RATES["eu"]`.

    They are the targets of an assignment or a loop, or the function that returns the value. We
    assume that any call outside LOOKUP_METHODS makes a new object.
    """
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
    """Return the right-hand sides of the assignments to a variable."""
    statements = map(variable.module.statement, variable.bindings)
    return [value for statement in statements if (value := getattr(statement, "value", None))]


def _is_own_object(names: Names, variable: Variable) -> bool:
    """Whether the variable holds an instance of one of the program's classes."""
    calls = [value for value in _values(variable) if isinstance(value, ast.Call)]
    classes = [kind for call in calls for kind in names.lineage(variable.module, call.func)]
    return any(not isinstance(kind, str) for kind in classes)
