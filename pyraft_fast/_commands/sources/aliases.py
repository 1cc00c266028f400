"""Says which long-lived objects an expression may stand for, or be a part of.

    jobs = node.data["jobs"]      `jobs` is in the data
    cart = CARTS.get(user)        `cart` is an item of a global
    self.count                    an attribute of a lasting object, if the handler is its method

Each answer is a `Path`: a root that outlasts the call, and the steps from there. An object that the
call has made itself, such as `list(jobs)`, has no path.
"""

import ast
from collections.abc import Hashable, Iterator
from typing import Final, NamedTuple

from pyraft_fast._commands.sources.calls import (
    CALLABLES,
    CONSTRUCTORS,
    Reached,
    default_of,
    is_super,
)
from pyraft_fast._commands.sources.modules import FUNCTIONS, Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

NODE: Final = "node"  # the root that stands for the `RaftNode`
DATA: Final = ".data"
ANY_ITEM: Final = "?"  # begins a step whose key the source does not show, as in "?user"
DEPTH_MAX: Final = 40  # expressions that are followed in a row
STEPS_MAX: Final = 6
CACHES: Final = ("cache", "cached_property", "lru_cache")


class Path(NamedTuple):
    """The way to an object. `Shop.carts["ann"]` has the steps ".carts" and "'ann'".

    The root is NODE, a variable, a cached function, or a class, which also stands for its lasting
    instances. `source` is the expression that has taken the object, or its holder, from the root.
    """

    root: Hashable
    steps: tuple[str, ...] = ()
    source: Place | None = None

    @property
    def is_data(self) -> bool:
        """Whether this is `node.data`, or something in it."""
        return self.root == NODE and self.steps[:1] == (DATA,)

    @property
    def is_stored(self) -> bool:
        """Whether this is something in `node.data`."""
        return self.is_data and len(self.steps) > 1

    def then(self, step: str, place: Place) -> Path:
        """The path of an item or attribute, which the expression at `place` takes."""
        return Path(self.root, (*self.steps, step), self.source or place)

    def may_contain(self, other: Path) -> bool:
        """Whether `other` may be this object, or a part of it."""
        is_longer = self.root == other.root and len(self.steps) <= len(other.steps)
        return is_longer and all(map(_may_be_equal, self.steps, other.steps))

    def may_be(self, other: Path) -> bool:
        return len(self.steps) == len(other.steps) and self.may_contain(other)


class Aliases:
    """Finds the paths of expressions, in the reached code and outside it."""

    def __init__(self, names: Names, reached: Reached) -> None:
        self._names = names
        self._reached = reached
        self._known: dict[ast.AST, list[Path]] = {}
        self._depth = 0

    def paths(self, module: SourceModule, node: ast.AST) -> list[Path]:
        """The paths of an expression, or of an assignment's target."""
        if node not in self._known and self._depth < DEPTH_MAX:
            self._known[node] = []  # ends a cycle, such as that of a recursive function
            self._depth += 1
            found = dict.fromkeys(self._find(module, node))
            self._depth -= 1
            # A variable that holds the node or `node.data` is only another name for it.
            whole = [one for one in found if one.root == NODE and one.steps in ((), (DATA,))]
            self._known[node] = whole or [one for one in found if len(one.steps) <= STEPS_MAX]
        return self._known.get(node, [])

    def parts(self, module: SourceModule, holder: ast.AST, step: str) -> list[Path]:
        """The paths of an item or attribute of `holder`."""
        place = module, module.parents[holder]
        return [path.then(step, place) for path in self.paths(module, holder)]

    def _find(self, module: SourceModule, node: ast.AST) -> Iterator[Path]:
        for target in self._names.resolve(module, node):
            if isinstance(target, Variable):
                yield from self._of_variable(target, (module, node))
        match node:
            case ast.Attribute():
                yield from self._of_attribute(module, node)
            case ast.Subscript(holder, key) if not isinstance(key, ast.Slice):
                yield from self.parts(module, holder, item(key))
            case ast.Call(ast.Attribute(holder, "get" | "pop" | "setdefault"), [key, *_]):
                yield from self.parts(module, holder, item(key))
            case ast.Call(ast.Name("getattr"), [holder, ast.Constant(str(name)), *_]):
                yield from self.parts(module, holder, f".{name}")
            case ast.Call(ast.Name("type"), [ast.Name("self")]):
                yield from self._of_own_class(module, node)
            case ast.NamedExpr(_, value):
                yield from self.paths(module, value)
            case ast.BoolOp(_, values):
                yield from (path for value in values for path in self.paths(module, value))
            case ast.IfExp(_, first, second):
                yield from self.paths(module, first) + self.paths(module, second)
        if isinstance(node, ast.Call):
            for meaning in self._reached.meanings(module, node.func):
                if not isinstance(meaning, str):
                    yield from self._of_result(meaning, (module, node))

    def _of_attribute(self, module: SourceModule, node: ast.Attribute) -> Iterator[Path]:
        yield from self.parts(module, node.value, f".{node.attr}")
        if getattr(node.value, "id", "") == "self":
            if node.attr == "node":
                yield Path(NODE)
            if node.attr == "__class__":
                yield from self._of_own_class(module, node)
            elif self._reached.is_class_attribute(module, node):
                for path in self._of_own_class(module, node):
                    yield path.then(f".{node.attr}", (module, node))
            for value in self._reached.values(module, node):  # as after `self.data = node.data`
                found = self.paths(*value)
                yield from (path for path in found if path.root == NODE and not path.is_stored)
        for getter in self._reached.getters(module, node):
            yield from self._of_result(getter, (module, node))

    def _of_result(self, function: Place, call: Place) -> Iterator[Path]:
        module, definition = function
        if is_cached(definition):
            # A method's cache belongs to its object, which may be gone when the call ends.
            owner = _receiver(call[1]) if _is_method(module, definition) else None
            if owner is None or self.paths(call[0], owner):
                yield Path(definition, (), call)
                return
        for value in results_of(module, definition):
            yield from self.paths(module, value)

    def _of_own_class(self, module: SourceModule, node: ast.AST) -> Iterator[Path]:
        for kind in self._reached.own_classes(module, node):
            yield from self._of_class(kind)

    def _of_class(self, kind: Place) -> Iterator[Path]:
        if self._names.makes_node(*kind):
            yield Path(NODE)
        else:
            yield from (Path(base) for _, base in self._reached.lineage(kind))

    def _of_variable(self, variable: Variable, use: Place) -> Iterator[Path]:
        module, scope, name = variable
        is_reached = scope in self._reached.functions
        is_given = scope in self._reached.entries or not is_reached  # we cannot see its callers
        if is_given and self._is_node(variable):
            yield Path(NODE)
            return
        if name == "cls" or (name == "self" and is_given):
            yield from self._of_own_class(*use)
            return

        is_outer = not is_reached and (scope is module.tree or isinstance(scope, CALLABLES))
        if is_outer:
            yield Path(variable, (), use)
        for binding in _bindings_at(variable, use):
            if isinstance(binding, ast.ClassDef):
                yield from self._of_class((module, binding))
            elif isinstance(binding, ast.arg):
                yield from self._of_parameter(variable, use)
            else:
                for path in self._of_binding(module, binding):
                    # A global that holds a stored value has kept it, and is no part of the data.
                    is_kept = path.is_stored and is_outer and scope not in _scopes_of(use)[:1]
                    yield from () if is_kept else [path]
        if is_outer:
            for holder, value in self._reached.values(*use):
                for kind in self._reached.classes_of(holder, value):  # `SHOP = Shop()`
                    yield from self._of_class(kind)

    def _is_node(self, variable: Variable) -> bool:
        if variable.name == "node" or self._names.is_node(variable):
            return True
        # A handler may call its first parameter anything.
        module, scope, name = variable
        if scope not in self._reached.entries or not isinstance(scope, CALLABLES):
            return False
        first = [one.arg for one in scope.args.args if one.arg != "self"][:1]
        users = (module.parents[use] for _, use in self._names.uses(variable))
        return first == [name] and any(getattr(user, "attr", "") == "data" for user in users)

    def _of_binding(self, module: SourceModule, binding: ast.AST) -> list[Path]:
        parent = module.parents[binding]
        match parent:
            case ast.Assign(value=value) | ast.NamedExpr(value=value):
                return self.paths(module, value)
            case ast.AnnAssign(value=ast.expr() as value):
                return self.paths(module, value)
            case ast.For(iter=items) | ast.comprehension(iter=items):
                if isinstance(items, ast.Call) and getattr(items.func, "attr", "") == "values":
                    items = _receiver(items) or items
                return self.parts(module, items, ANY_ITEM)
            case ast.Tuple([_, second]) if second is binding:
                match getattr(module.parents[parent], "iter", None):
                    case ast.Call(ast.Attribute(holder, "items")):
                        return self.parts(module, holder, ANY_ITEM)
        return []

    def _of_parameter(self, variable: Variable, use: Place) -> list[Path]:
        """Return the paths that the calls pass, or none if only some pass lasting objects."""
        module, function, name = variable
        if isinstance(default_of(function, name), (ast.Dict, ast.List)):  # all calls share it
            return [Path(variable, (), use)]

        calls = self._reached.calls.get(function, [])
        if function not in self._reached.functions and isinstance(function, FUNCTIONS):
            uses = self._names.uses(module.defined_by(function))
            calls = [(holder, holder.parents[one]) for holder, one in uses]
        passed = []
        for holder, call in calls:
            if name != "self":
                argument = self._reached.argument_for(variable, holder, call)
            elif is_super(argument := _receiver(call)):
                continue
            elif getattr(function, "name", "") in CONSTRUCTORS:
                argument = None
            if function not in holder.ancestors(call):  # a recursive call adds nothing
                passed.append([] if argument is None else self.paths(holder, argument))
        roots = [{path.root for path in paths} for paths in passed]
        return [path for paths in passed for path in paths if all(path.root in of for of in roots)]


def item(key: ast.AST) -> str:
    """The step to the item with this key."""
    return repr(key.value) if isinstance(key, ast.Constant) else ANY_ITEM + ast.unparse(key)


def is_cached(function: object) -> bool:
    """Whether this is a function with a decorator such as `@functools.cache`."""
    for decorator in getattr(function, "decorator_list", ()):
        name = getattr(decorator, "func", decorator)
        if getattr(name, "attr", getattr(name, "id", "")) in CACHES:
            return True
    return False


def results_of(module: SourceModule, function: ast.AST) -> list[ast.expr]:
    """The expressions that a function returns."""
    if not isinstance(function, FUNCTIONS):
        return [function.body] if isinstance(function, ast.Lambda) else []
    returns = (node for node in ast.walk(function) if isinstance(node, ast.Return))
    return [one.value for one in returns if one.value and next(module.scopes(one)) is function]


def statements_before(module: SourceModule, node: ast.AST) -> Iterator[ast.stmt]:
    """The statements of its function that surely run before a node, beginning with the latest."""
    for child in module.ancestors(node):
        if isinstance(child, (*CALLABLES, ast.Module)):
            return
        for field in ("body", "orelse", "finalbody"):
            block = getattr(module.parents[child], field, None)
            if isinstance(child, ast.stmt) and isinstance(block, list) and child in block:
                yield from reversed(block[: block.index(child)])


def _bindings_at(variable: Variable, use: Place) -> list[ast.AST]:
    """The bindings whose value a use may see. `a = dict(a)` hides the earlier ones."""
    module, bindings = variable.module, variable.bindings
    is_updated = isinstance(use[0].parents[use[1]], ast.AugAssign)
    if isinstance(getattr(use[1], "ctx", None), ast.Store) and not is_updated:
        return []
    if len(bindings) == 1 or _scopes_of(use)[0] is not variable.scope:
        return bindings
    own = module.statement(use[1])
    earlier = [one for one in bindings if module.statement(one).lineno < own.lineno]
    earlier += [one for one in bindings if one not in earlier and isinstance(one, ast.arg)]
    for statement in statements_before(*use):
        for position, binding in enumerate(earlier):
            if module.parents[binding] is statement and not isinstance(statement, ast.AugAssign):
                return earlier[position:]
    return earlier


def _scopes_of(place: Place) -> list[ast.AST]:
    """The scopes around a node, other than comprehensions."""
    scopes = place[0].scopes(place[1])
    return [scope for scope in scopes if not hasattr(scope, "generators")]


def _receiver(node: ast.AST) -> ast.expr | None:
    """The `a` in `a.b` or `a.b()`."""
    node = node.func if isinstance(node, ast.Call) else node
    return node.value if isinstance(node, ast.Attribute) else None


def _is_method(module: SourceModule, function: ast.AST) -> bool:
    return isinstance(module.parents[function], ast.ClassDef)


def _may_be_equal(first: str, second: str) -> bool:
    if first.startswith(".") or second.startswith("."):
        return first == second
    return first == second or ANY_ITEM in (first[0], second[0])
