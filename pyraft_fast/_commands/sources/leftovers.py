"""Finds the values that a write handler takes over from earlier calls, outside the data.

    CARTS[user] = node.data[user]           *kept*: after this write it is no longer the stored one
    node.jobs = node.data["jobs"] = []      *shared*: the same, but it never came from the data
    Ids.last += 1                           a *counter*, which a restart resets

None of these is a mistake in itself, since metrics and logs do the same. It becomes one if a write
changes a kept or shared object, or if a kept value or a counter matters to it (`flow`). A place
that each call fills anew before it looks there holds nothing from earlier calls.

The search uses these terms of its neighbours:

    Place      a piece of syntax, with its module
    Path       the way to an object that outlasts the call: a root, such as the global `CARTS`, and
               steps, such as `[user]`. Its `source` is the place at which the code goes that way
    Reached    all code that one handler can run
    Aliases    says which paths an expression may stand for
    Names      says what a name refers to, anywhere in the program
    Flow       says whether a value *matters*, that is, can affect the data or the answer
"""

import ast
import re
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from pyraft_fast._commands.sources.aliases import (
    ANY_ITEM,
    DATA,
    Aliases,
    Path,
    is_cached,
    item,
    statements_before,
)
from pyraft_fast._commands.sources.calls import Reached
from pyraft_fast._commands.sources.changes import CHANGING_METHODS
from pyraft_fast._commands.sources.flow import Flow
from pyraft_fast._commands.sources.modules import Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

METHODS: Final = CHANGING_METHODS | {"extendleft", "popitem", "popleft", "rotate"}
# These change their first argument.
FUNCTIONS: Final = ("heapify", "heappop", "heappush", "heapreplace", "insort", "shuffle")
USES_DATA: Final = re.compile(r"(?i)node\.data\b")  # other modules need not be parsed


class Kept(NamedTuple):
    """The statement at `place` leaves an object of the data at `path`."""

    path: Path
    place: Place
    is_fetched: bool  # it is itself from the data, so even reading it is a mistake


class Leftovers:
    """Examines the reached code of one handler."""

    def __init__(self, names: Names, reached: Reached, flow: Flow) -> None:
        self._names = names
        self._reached = reached
        self._flow = flow
        self._aliases = flow.aliases
        # Every expression that reads a lasting object outside the data, such as `CARTS[user]`.
        self._reads = [
            (path, (module, node))
            for module, node in reached.nodes
            if isinstance(node, ast.expr) and not _is_target(node)
            for path in self._aliases.paths(module, node)
            if path.source and not path.is_data
        ]

    def kept(self) -> Iterator[Place]:
        """The statements that keep an object of the data, which this handler then uses."""
        # The objects that this handler changes in place, such as `cart` in `cart.append(item)`.
        changes = [
            path
            for module, node in self._reached.nodes
            if (changed := _changed_by(node))
            for path in self._aliases.paths(module, changed)
        ]
        used = [*changes, *(path for path, _ in self._reads)]
        for path, place, is_fetched in self._all_kept(used):
            if not self._is_programs(path):
                continue
            # Changing the object is always a mistake. Reading it is one if it came from the data,
            # as in `return len(CARTS[user])`, because that copy may be out of date.
            reads = self._reads_that_matter(path) if is_fetched else ()
            changed_parts = filter(path.may_contain, changes)
            if any(map(self._is_left_over, changed_parts)) or any(map(self._is_left_over, reads)):
                yield place

    def _all_kept(self, used: list[Path]) -> Iterator[Kept]:
        """Another handler may keep the object, and so may the code that runs before the start."""
        used = [path for path in used if path.source and not path.is_data]
        if not used:
            return
        yield from _Keeping(self._names, self._reached, self._aliases).among(self._reached.nodes)

        # Look at the program's other code too. A module can only fill `CARTS` if it has that word.
        words = {word for path in used if (word := _name_of(path))}
        modules = dict.fromkeys([module for module, _ in self._reached.nodes])
        for module in modules | dict.fromkeys(_data_users(self._names)):
            if module in modules or any(word in module.text for word in words):
                for kept in _kept_in(self._names, module):
                    if next(module.scopes(kept.place[1])) not in self._reached.functions:
                        yield kept

        # A function with `@cache` that returns `node.data[key]` keeps that object as well.
        for module, node in self._reached.nodes:
            cache = next(module.scopes(node))
            if is_cached(cache) and self._fetches(module, node):
                yield Kept(Path(cache), (module, module.statement(node)), is_fetched=True)

    def _fetches(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression takes something from the data that no argument has brought.

        In `def cart(user): return node.data[user]`, it does. In `def total(cart): return
        sum(cart)`, the caller has fetched the object.
        """
        for path in self._aliases.paths(module, node):
            if path.is_data and path.source:
                calls = self._reached.calls.get(next(path.source[0].scopes(path.source[1])), ())
                if not path.is_stored or (module, node) in calls:
                    return True
        return False

    def counters(self) -> Iterator[Place]:
        """The statements that count in a lasting object, if the count matters."""
        for module, node in self._reached.nodes:
            if not (_is_target(node) and isinstance(node, (ast.Attribute, ast.Subscript))):
                continue
            for path in self._aliases.paths(module, node):
                is_counter = self._is_programs(path) and self._counts(path, module, node)
                if is_counter and self._is_left_over(path) and any(self._reads_that_matter(path)):
                    yield module, module.statement(node)

    def _is_programs(self, path: Path) -> bool:
        """Whether a place is surely outside the data and the node's own parts.

        After `self.values = values`, it is not sure for `self.values[key]`.
        """
        if is_cached(path.root):
            return True
        if path.source is None or DATA in path.steps:  # `node.data[key]`, or `self.node.data[key]`
            return False
        if isinstance(path.root, Variable):
            # In `def make(values): def handler(): values[key] = 1`, someone may pass `node.data`.
            is_given = any(isinstance(binding, ast.arg) for binding in path.root.bindings)
            return not (is_given and path.steps) or path.root.scope in self._reached.functions
        if len(path.steps) <= 1:  # an attribute itself, as in `self.count`
            return True

        # `self.carts[user]` is the program's if some statement is like `self.carts = {}`.
        name = path.steps[0][1:]
        statements = [statement for _, statement in self._names.node_members(name)]
        if isinstance(path.root, ast.ClassDef):
            statements = [one for one in ast.walk(path.root) if _assigns(one, name)]
        made = (ast.Call, ast.Dict, ast.List)
        return any(isinstance(getattr(one, "value", None), made) for one in statements)

    def _counts(self, path: Path, module: SourceModule, target: ast.AST) -> bool:
        """Whether an assignment is like `a.n += 1` or `a.n = a.n + 1`, perhaps in two steps."""
        statement = module.parents[target]
        if not isinstance(statement, ast.Assign):
            return isinstance(statement, ast.AugAssign)
        values = self._reached.values(module, statement.value)
        for holder, value in values or [(module, statement.value)]:
            if isinstance(value, ast.BinOp):
                sides = (self._aliases.paths(holder, side) for side in (value.left, value.right))
                return any(_is_same(path, one) for side in sides for one in side)
        return False

    def _reads_that_matter(self, path: Path) -> Iterator[Path]:
        for read, place in self._reads:
            if path.may_be(read) and self._flow.matters(*place):
                yield read

    def _is_left_over(self, path: Path) -> bool:
        """Whether an earlier call may have put the object there."""
        return path.source is not None and not self._is_renewed(path, path.source, set())

    def _is_renewed(self, path: Path, place: Place, seen: set[ast.AST]) -> bool:
        """Whether every way to a place leads past a statement that fills or empties `path`.

        That statement may be earlier in the same function, or before each call of the function.
        """
        module, node = place
        if any(self._renews(path, module, one, set()) for one in statements_before(module, node)):
            return True
        function = next(one for one in module.scopes(node) if not hasattr(one, "generators"))
        if function in seen:
            return True
        seen.add(function)
        calls = self._reached.calls.get(function, [])
        return bool(calls) and all(self._is_renewed(path, call, seen) for call in calls)

    def _renews(self, path: Path, module: SourceModule, step: ast.AST, seen: set[ast.AST]) -> bool:
        """Whether a step is like `CARTS[user] = []` or `CARTS.clear()`, or a call that does so."""
        targets: list[ast.expr] = []
        match step:
            case ast.Assign(assigned):
                targets = [one for one in assigned if not self._counts(path, module, one)]
            case ast.AnnAssign(target, value=ast.expr()):
                targets = [target]
            case ast.Expr(ast.Call(ast.Attribute(holder, "clear"))):
                # That does not help if it empties the kept object itself.
                holders = self._aliases.paths(module, holder)
                return any(one.may_contain(path) and not one.may_be(path) for one in holders)
            case ast.Expr(ast.Call(ast.Attribute(holder, "cache_clear"))):
                meanings = self._reached.meanings(module, holder)
                return any(meaning[1] is path.root for meaning in meanings)
        filled = (one for target in targets for one in self._aliases.paths(module, target))
        if any(one.source and one.may_contain(path) for one in filled):
            return True

        call = getattr(step, "value", None)
        if not isinstance(call, ast.Call) or call in seen:
            return False
        seen.add(call)
        return any(
            self._renews(path, meaning[0], inner, seen)
            for meaning in self._reached.meanings(module, call.func)
            if not isinstance(meaning, str) and isinstance(meaning[1], ast.FunctionDef)
            for inner in meaning[1].body
        )


class _Keeping:
    """Finds the statements that put an object of the data into a lasting place."""

    def __init__(self, names: Names, reached: Reached, aliases: Aliases) -> None:
        self._names = names
        self._reached = reached
        self._aliases = aliases

    def among(self, places: Iterable[Place]) -> Iterator[Kept]:
        for module, node in places:
            targets, value = self._assignment(module, node)
            if value is None or not targets:
                continue
            is_fetched = self._is_stored(module, value)  # `CARTS[user] = node.data[user]`
            if not (is_fetched or self._holds_stored(module, value)):
                if not any(path.is_stored for path in targets):
                    continue
                # This is like `node.data["jobs"] = jobs`, so find the other holders of `jobs`.
                names = [one for one in getattr(node, "targets", ()) if isinstance(one, ast.Name)]
                others = [path for one in (value, *names) for path in self._holders(module, one)]
                targets = [*targets, *others]
            for path in targets:
                if path.source and not path.is_data:
                    yield Kept(path, (module, module.statement(node)), is_fetched)

    def _assignment(
        self, module: SourceModule, node: ast.AST
    ) -> tuple[list[Path], ast.expr | None]:
        """The places into which a statement or call puts a value, and that value."""
        aliases = self._aliases
        match node:
            case ast.Assign(targets, value):
                return [path for one in targets for path in aliases.paths(module, one)], value
            case ast.AnnAssign(target, value=ast.expr() as value):
                return aliases.paths(module, target), value
            case ast.Call(ast.Attribute(holder, "add" | "append" | "appendleft"), [value]):
                return aliases.parts(module, holder, ANY_ITEM), value
            case ast.Call(ast.Attribute(holder, "setdefault"), [key, value]):
                return aliases.parts(module, holder, item(key)), value
            case ast.Call(ast.Name("setattr"), [holder, ast.Constant(str(name)), value]):
                return aliases.parts(module, holder, f".{name}"), value
        return [], None

    def _is_stored(self, module: SourceModule, value: ast.AST) -> bool:
        return any(path.is_stored for path in self._aliases.paths(module, value))

    def _holds_stored(self, module: SourceModule, value: ast.AST) -> bool:
        """Whether this is like `Cart(node.data[user])`, for one of the program's classes."""
        if not (isinstance(value, ast.Call) and self._reached.classes_of(module, value)):
            return False
        arguments = [*value.args, *(keyword.value for keyword in value.keywords)]
        return any(self._is_stored(module, argument) for argument in arguments)

    def _holders(self, module: SourceModule, value: ast.AST) -> Iterator[Path]:
        """Yield the other places of a value, such as that of `cart` after `CARTS[user] = cart`."""
        yield from self._aliases.paths(module, value)
        if isinstance(value, ast.Name):
            variable = module.variable(value)
            for binding in variable.bindings:  # `cart = CARTS[user] = []`
                yield from self._assignment(module, module.parents[binding])[0]
            for holder, use in self._names.uses(variable):
                targets, assigned = self._assignment(holder, holder.parents[use])
                yield from targets if assigned is use else ()


@lru_cache(maxsize=256)
def _kept_in(names: Names, module: SourceModule) -> list[Kept]:
    """Find the values that any of a module's code keeps. All handlers share the result."""
    if ".data" not in module.text:
        return []
    nothing = Reached(names, [], [])
    keeping = _Keeping(names, nothing, Aliases(names, nothing))
    return [*keeping.among((module, node) for node in module.parents)]


@lru_cache(maxsize=4)
def _data_users(names: Names) -> list[SourceModule]:
    return [module for module in names.imported if USES_DATA.search(module.text)]


def _name_of(path: Path) -> str:
    """A word that a module must have in order to put something at this path."""
    if isinstance(path.root, Variable):
        return path.root.name
    return path.steps[0][1:] if path.steps else ""


def _changed_by(node: ast.AST) -> ast.expr | None:
    """The expression whose object this node changes in place."""
    match node:
        case ast.Attribute(holder) | ast.Subscript(holder) if _is_target(node):
            return holder
        case ast.AugAssign(target, _, ast.List() | ast.ListComp() | ast.Dict()):
            return target
        case ast.Call(ast.Attribute(_, name) | ast.Name(name), [first, *_]) if name in FUNCTIONS:
            return first
        case ast.Call(ast.Attribute(holder, name)) if name in METHODS:
            return holder
    return None


def _assigns(node: ast.AST, name: str) -> bool:
    """Whether this is a statement such as `self.name = {}` or `name: dict = {}`."""
    targets = [node.target] if isinstance(node, ast.AnnAssign) else getattr(node, "targets", ())
    return any(getattr(one, "attr", getattr(one, "id", "")) == name for one in targets)


def _is_target(node: ast.AST) -> bool:
    return isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del))


def _is_same(first: Path, second: Path) -> bool:
    return (first.root, first.steps) == (second.root, second.steps)
