"""Reads one definition from top to bottom, tracking what is known about its names.

It finds three kinds of mistake: using something that a rule forbids, changing something outside the
machine's state, and depending on the order of a set. Any program code that the definition uses is
collected in `Analyzer.uses`, to be read next.
"""

from __future__ import annotations

import ast
import collections
import dataclasses
import inspect
import itertools
import sys
from collections import abc
from types import FunctionType, ModuleType
from typing import Any, Final, TypeVar, get_args

from pyraft_fast.machines.purity import order
from pyraft_fast.machines.purity.lookup import Lookup, UsedCode, text_of
from pyraft_fast.machines.purity.rules import HASH, ORDER, OUTSIDE, ROUNDING, TIES, Ban
from pyraft_fast.machines.purity.sources import (
    Function,
    changed_by,
    home_of,
    names_in,
    source_of,
    tree_of,
)
from pyraft_fast.machines.purity.values import (
    UNKNOWN,
    AbstractValue,
    annotated,
    arithmetic,
    container,
    either,
    hints_of,
    is_data,
    known,
)

SEQUENCES: Final = {sorted, list, tuple, iter, reversed, filter}  # yield their argument's items
LOGGING: Final = {
    "debug", "info", "warning", "error", "exception", "critical", "log_debug", "log_info",
    "log_warn", "log_error",
}  # fmt: skip
# Methods that Python calls implicitly.
CALLED: Final = {"__init__", "__post_init__", "__call__", "__enter__", "__exit__"}


class Analyzer(Lookup):
    """Reads a function, a class or the value of a variable."""

    sorts: tuple[ast.Call, ...] = ()  # the function's calls of `.sort()`
    is_message = False  # inside a log line or an exception, whose text is never stored

    # The order of sets

    def report_order(self, node: ast.expr) -> None:
        """Report that a set is iterated where its order matters."""
        text = text_of(node)
        rule = ORDER if text.endswith("...") else ORDER._replace(instead=f"use sorted({text})")
        self.report("depends on the order of", node, rule)

    def check_order(self, items: AbstractValue, rule: Ban = ORDER, is_certain: bool = True) -> None:
        """Report a sequence that got its order from a set."""
        if items.order_from is None:
            return
        node, source = items.order_from
        if source.item().is_a(*order.SAME_HASH):  # no seed: equal Pythons agree on the order
            why = "the order of a set of numbers may change with the Python version"
            rule, is_certain = rule._replace(why=why), False
        verb = "depends on the order of" if is_certain else "may depend on the order of"
        self.report(verb, node, rule, is_certain=is_certain)

    def check_text(self, node: ast.expr, value: AbstractValue) -> None:
        """Report a value that is turned into text and contains a set."""
        found = order.set_inside(value.kind)
        if found is not None and not self.is_message:
            rule = ORDER._replace(instead="format sorted(...) of the set")
            self.check_order(AbstractValue(order_from=(node, found)), rule)

    def check_stored(self, node: ast.expr, value: AbstractValue, declared: AbstractValue) -> None:
        """Report a set that is put where a list is declared: it would be stored in its order."""
        if declared.is_a(list, tuple):
            self.check_order(_items_of(node, value))

    # Definitions

    def read(self, use: UsedCode) -> None:
        """Read a function, a class or a variable."""
        if isinstance(use.code, tuple):
            module, name = use.code
            self.value(source_of(module).values[name])
        elif isinstance(use.code, type):
            self.read_class(use.code, use.given)
        else:
            self.read_function(use.code, use.given)

    def read_class(self, kind: type, given: dict[str, AbstractValue]) -> None:
        """Read what runs when a class is used: field defaults and implicitly called methods."""
        tree = source_of(self.module).classes.get(kind.__qualname__)
        for node in () if tree is None else tree.body:
            if isinstance(node, ast.AnnAssign) and node.value is not None:
                self.value(node.value)
            elif isinstance(node, ast.FunctionDef) and node.name in CALLED:
                self.uses.append(UsedCode(vars(kind).get(node.name), given, self.trail))

    def read_function(self, function: FunctionType, given: dict[str, AbstractValue]) -> None:
        """Read a function's defaults and body."""
        tree = tree_of(function)
        if tree is None:
            return
        for node in [*tree.args.defaults, *filter(None, tree.args.kw_defaults)]:
            self.value(node)
        hints = hints_of(function)
        for name, one in inspect.signature(function, follow_wrapped=False).parameters.items():
            default = known(one.default)  # all calls share it
            is_one = one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)
            hint = hints.get(name) if is_one else None
            self.names[name] = default if default.is_lasting else annotated(hint)
        self.names.update(given)
        self.own = names_in(function.__code__)
        self.cells = cells_of(function)
        calls = [node for node in ast.walk(tree) if isinstance(node, ast.Call)]
        self.sorts = tuple(one for one in calls if getattr(one.func, "attr", "") == "sort")
        self.body(tree)

    def body(self, tree: Function) -> None:
        """Read a function's statements."""
        for node in tree.body if isinstance(tree.body, list) else [tree.body]:
            self.statement(node)

    def inner(self, tree: Function) -> None:
        """Read a nested function or lambda."""
        for node in [*getattr(tree, "decorator_list", ()), *tree.args.defaults]:
            self.value(node)
        kept = self.names
        parameters = [node for node in ast.walk(tree.args) if isinstance(node, ast.arg)]
        self.names = {**kept, **{one.arg: self.annotation(one.annotation) for one in parameters}}
        self.body(tree)
        self.names = kept

    def annotation(self, node: ast.expr | None) -> AbstractValue:
        """A value of the type that an annotation inside a function names."""
        if not isinstance(node, ast.Subscript):
            return UNKNOWN if node is None else self.value(node).instance
        parts = node.slice.elts if isinstance(node.slice, ast.Tuple) else [node.slice]
        outer = self.value(node.value).instance
        return outer if outer is UNKNOWN else container(outer.origin, *map(self.annotation, parts))

    # Statements

    def statement(self, node: ast.AST) -> None:
        """Read a statement, or a part of one."""
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                self.inner(node)
            case ast.ClassDef() | ast.Global() | ast.Nonlocal():
                pass
            case ast.Assign():
                self.assign(node)
            case ast.Raise() | ast.Assert():
                was_message, self.is_message = self.is_message, True
                for part in ast.iter_child_nodes(node):
                    self.statement(part)
                self.is_message = was_message
            case ast.AnnAssign():
                value = UNKNOWN if node.value is None else self.value(node.value)
                declared = self.annotation(node.annotation)
                self.store(node.target, value if value.is_set and not declared.is_set else declared)
            case ast.AugAssign():
                if self.value(node.value).is_set and isinstance(node.op, ast.Add):
                    self.report_order(node.value)
                value = self.names.get(ast.unparse(node.target), UNKNOWN)
                if value.is_lasting:
                    self.report("changes", node.target, OUTSIDE)
                self.store(node.target, value)
            case ast.For() | ast.AsyncFor():
                self.store(node.target, self.iterate(node.iter).item())
                for child in [*node.body, *node.orelse]:
                    self.statement(child)
            case ast.Import() | ast.ImportFrom():
                self.take_in(node)
            case ast.Name() | ast.Attribute() | ast.Subscript() | ast.Tuple() | ast.List() if (
                not isinstance(node.ctx, ast.Load)
            ):
                self.store(node, UNKNOWN)
            case ast.expr():
                self.value(node)
            case _:
                for part in ast.iter_child_nodes(node):
                    self.statement(part)

    def assign(self, node: ast.Assign) -> None:
        """Read an assignment. `names = list(a_set)` is fine if the function sorts `names`."""
        first = node.targets[0]
        sorts = [one for one in self.sorts if ast.unparse(one.func) == f"{ast.unparse(first)}.sort"]
        value = self.value(node.value, free=bool(sorts))
        if sorts and all(order.can_tie(one, value.item()) for one in sorts):
            self.check_order(value, TIES)
        value = dataclasses.replace(value, order_from=None)
        if value.is_set and isinstance(first, ast.Tuple | ast.List) and len(first.elts) > 1:
            self.report_order(node.value)
        for target in node.targets:
            self.store(target, value)
            if value.is_set and isinstance(target, ast.Attribute | ast.Subscript):
                self.check_stored(node.value, value, self.value(target))

    def take_in(self, node: ast.Import | ast.ImportFrom) -> None:
        """Bind a function's local imports. Modules that are not loaded yet get a placeholder."""
        for one in node.names:
            if isinstance(node, ast.Import):
                path = one.name if one.asname else one.name.partition(".")[0]
                found = sys.modules.get(path)
            else:
                home = home_of(node, self.known)
                path = f"{home}.{one.name}"
                found = getattr(sys.modules.get(home), one.name, None)
            name = one.asname or one.name.partition(".")[0]
            self.names[name] = known(ModuleType(path) if found is None else found)

    def store(self, target: ast.AST, value: AbstractValue) -> None:
        """Bind an assignment target, and report it if it outlives the write."""
        match target:
            case ast.Name() if self.own is not None and target.id not in self.own:
                self.report("sets the variable", target, OUTSIDE)
            case ast.Name():
                self.names[target.id] = value
            case ast.Tuple() | ast.List():
                parts = get_args(value.kind) if value.is_a(tuple) else ()
                is_each = len(parts) == len(target.elts) and Ellipsis not in parts
                for place, one in enumerate(target.elts):
                    self.store(one, annotated(parts[place]) if is_each else value.item())
            case ast.Starred():
                self.store(target.value, UNKNOWN)
            case ast.Attribute() | ast.Subscript():
                if isinstance(target, ast.Subscript):
                    self.value(target.slice)
                self.changed = target.value
                if self.value(target.value).is_known:
                    self.report("changes", target, OUTSIDE)

    # Expressions

    def value(self, node: ast.AST, free: bool = False) -> AbstractValue:
        """Read an expression and return what is known about its value.

        With `free`, iterating over a set is not reported: the caller either ignores the order or
        checks the result's `order_from` itself.
        """
        match node:
            case ast.Constant():
                return AbstractValue(type(node.value))
            case ast.Name():
                return self.name(node)
            case ast.Attribute():
                return self.member(node, self.value(node.value))
            case ast.Call():
                return self.call(node, free)
            case ast.Subscript():
                base = self.value(node.value)
                self.value(node.slice)
                is_same = isinstance(base.held, type) or isinstance(node.slice, ast.Slice)
                return base if is_same else base.item(is_key=True)
            case ast.NamedExpr():
                value = self.value(node.value, free)
                self.store(node.target, value)
                return value
            case ast.Starred() | ast.YieldFrom():
                items = self.iterate(node.value, free)
                return AbstractValue(items.item().kind, order_from=items.order_from)
            case ast.FormattedValue():
                self.check_text(node.value, self.value(node.value))
                self.value(node.format_spec or ast.Constant(""))
                return AbstractValue(str)
            case ast.Lambda():
                self.inner(node)
                return UNKNOWN
            case ast.ListComp() | ast.GeneratorExp() | ast.SetComp() | ast.DictComp():
                return self.comprehension(node, free)
            case _:
                return self.composed(node, free)

    def composed(self, node: ast.AST, free: bool) -> AbstractValue:
        """Read a container literal or an operator."""
        match node:
            case ast.Set() | ast.List() | ast.Tuple():
                items = [self.value(one, free or isinstance(node, ast.Set)) for one in node.elts]
                if isinstance(node, ast.Set):
                    return container(set, *items[:1])
                has_more = any(isinstance(one, ast.Starred) for one in node.elts)
                if isinstance(node, ast.Tuple) and not has_more:
                    return container(tuple, *items)
                return _ordered_like(container(list, *items[:1]), items)
            case ast.Dict() if node.keys and all(node.keys):
                keys = [self.value(one) for one in filter(None, node.keys)]
                values = [self.value(one) for one in node.values]
                is_uniform = len({one.origin for one in values}) == 1
                return container(dict, either(*keys), either(*values) if is_uniform else UNKNOWN)
            case ast.BinOp():
                left, right = self.value(node.left), self.value(node.right)
                if isinstance(node.op, ast.Mod) and left.is_a(str):
                    self.check_text(node.right, right)
                return arithmetic(left, node.op, right)
            case ast.UnaryOp():
                operand = self.value(node.operand)
                return AbstractValue(bool if isinstance(node.op, ast.Not) else operand.kind)
            case ast.BoolOp() | ast.IfExp():
                parts = node.values if isinstance(node, ast.BoolOp) else [node.body, node.orelse]
                if isinstance(node, ast.IfExp):
                    self.value(node.test)
                return either(*(self.value(part, free) for part in parts))
            case _:
                for child in ast.iter_child_nodes(node):
                    self.statement(child)
                return AbstractValue(bool) if isinstance(node, ast.Compare) else UNKNOWN

    def iterate(self, node: ast.expr, free: bool = False) -> AbstractValue:
        """Read an expression that is iterated, and return its items as a list."""
        value = self.value(node, free)
        if not free and value.is_set:
            self.report_order(node)
        if isinstance(value.held, abc.Iterator):
            self.report("changes", node, OUTSIDE)
        return _items_of(node, value) if free else container(list, value.item())

    def comprehension(
        self, node: ast.ListComp | ast.GeneratorExp | ast.SetComp | ast.DictComp, free: bool
    ) -> AbstractValue:
        """Read a comprehension in its own scope."""
        kept = self.names
        self.names = dict(kept)
        kind = {ast.SetComp: set, ast.DictComp: dict}.get(type(node), list)
        sources = []
        for part in node.generators:
            sources.append(self.iterate(part.iter, free or kind is set))
            self.store(part.target, sources[-1].item())
            for condition in part.ifs:
                self.value(condition)
        parts = [node.key, node.value] if isinstance(node, ast.DictComp) else [node.elt]
        values = [self.value(part) for part in parts]
        self.names = kept
        result = _ordered_like(container(kind, *values), sources)
        conditions = [one for part in node.generators for one in part.ifs]
        if any(map(order.is_stateful, [*parts, *conditions])):
            self.check_order(result)
        return container(set, *values) if kind is set else result

    def call(self, node: ast.Call, free: bool) -> AbstractValue:
        """Read a call."""
        base = UNKNOWN
        method = ""
        if isinstance(node.func, ast.Attribute):
            method = node.func.attr
            self.changed = changed = changed_by(node)
            base = self.value(node.func.value)
            if changed is not None and base.is_lasting:
                self.report("changes", changed, OUTSIDE)
            target = self.member(node.func, base, node)
        elif isinstance(node.func, ast.Name):
            target = self.name(node.func, node)
        else:
            target = self.value(node.func)
        function = None if is_data(target.held) else target.held
        was_message = self.is_message
        self.is_message |= method in LOGGING
        values = [self.argument(one, function, base, method, free) for one in node.args]
        named = {one.arg: self.value(one.value) for one in node.keywords}
        self.check_arguments(node, function, values, named)
        self.is_message = was_message
        if isinstance(function, FunctionType):
            self.hand_over(node, target, values, named)
        if function is hash and not any(one.is_a(*order.SAME_HASH) for one in values):
            self.report("uses", node, HASH)
        if method == "pop" and base.is_set:
            text = ast.unparse(node.func).removesuffix(".pop")
            self.report("uses", node, ORDER._replace(instead=f"remove min({text})"))
        if method == "from_iterable" and base.held is itertools.chain and values:
            items = _items_of(node.args[0], values[0].item())
            if not free:
                self.check_order(items)
            return items
        result = base.result(method)
        if result.kind is object and method in ("get", "pop", "setdefault") and len(values) == 2:
            return values[1] if values[1].is_set else UNKNOWN
        return self.result(node, function, values) if result is UNKNOWN else result

    def argument(
        self, node: ast.expr, function: Any, base: AbstractValue, method: str, free: bool
    ) -> AbstractValue:
        """Read a positional argument. `base` and `method` are set for a call of a method."""
        if function in order.COMPARES or function in order.ADDS_UP:
            return self.value(node, free=True)  # see `check_arguments`
        if function in order.IGNORES_ORDER or base.is_set:
            return self.value(node, free=True)
        if function in order.KEEPS_ORDER:
            return self.iterate(node, free)
        if function in order.SHOWS_ORDER or method in order.METHODS_SHOWING_ORDER:
            return self.iterate(node)
        value = self.value(node)
        if function is collections.Counter or (method == "update" and base.is_a(abc.Mapping)):
            # The keys get the order of the set. A counter is often used only to look them up.
            is_counter = function is collections.Counter or base.is_a(collections.Counter)
            self.check_order(_items_of(node, value), is_certain=not is_counter)
        return value

    def check_arguments(
        self,
        node: ast.Call,
        function: Any,
        values: list[AbstractValue],
        named: dict[Any, AbstractValue],
    ) -> None:
        """Report calls that let the order of a set show through ties, rounding or text."""
        placed = list(zip(node.args, values, strict=True))
        keywords = {one.arg: (one.value, named[one.arg]) for one in node.keywords}
        if function in order.COMPARES and placed:
            is_direct = function in (min, max) and len(placed) > 1  # max(a_set, other, key=len)
            items = _ordered_like(UNKNOWN, values) if is_direct else _items_of(*placed[-1])
            if order.can_tie(node, items.item()):
                self.check_order(items, TIES)
        elif function in order.ADDS_UP and placed:
            items = _items_of(*placed[0])
            if any(one.is_a(list, tuple) for one in (items.item(), *values[1:])):
                self.check_order(items)
            elif not items.item().is_a(*order.EXACT):
                self.check_order(items, ROUNDING, items.item().is_a(float, complex))
        elif function in order.FORMATS and not keywords.keys() & {"default", "order", "cls"}:
            for argument in (*placed, *keywords.values()):
                self.check_text(*argument)
        elif function in order.FORMATS and named.get("default", UNKNOWN).held in (list, str):
            for argument in placed:
                self.check_text(*argument)
        elif isinstance(function, type):
            hints = hints_of(function)
            for name, argument in (*zip(hints, placed, strict=False), *keywords.items()):
                self.check_stored(*argument, annotated(hints.get(str(name))))

    def hand_over(
        self,
        node: ast.Call,
        target: AbstractValue,
        values: list[AbstractValue],
        named: dict[Any, AbstractValue],
    ) -> None:
        """Reread a function that is passed sets or shared objects it does not declare."""
        code, hints = target.held.__code__, hints_of(target.held)
        names = code.co_varnames[target.owner is not None : code.co_argcount]
        given = {
            name: value
            for name, value in {**dict(zip(names, values, strict=False)), **named}.items()
            if value.is_lasting or (value.is_set and not annotated(hints.get(name)).is_set)
        }
        if given:
            self.follow(node.func, target, given)

    def result(self, node: ast.Call, function: Any, values: list[AbstractValue]) -> AbstractValue:
        """Infer what a call returns."""
        first = values[0] if values else UNKNOWN
        if function is type and len(values) == 1:
            return known(first.origin)
        if function is super and "__class__" in self.cells:
            return AbstractValue(self.cells["__class__"].__mro__[1])
        if function is getattr and len(values) > 1 and isinstance(node.args[1], ast.Constant):
            name = ast.Attribute(node.args[0], str(node.args[1].value), ast.Load())
            return self.member(ast.copy_location(name, node), first)
        if function is map and values and isinstance(node.args[0], ast.Name | ast.Attribute):
            mapped = self.value(node.args[0]).held
            item = UNKNOWN if is_data(mapped) else self.result(node, mapped, [])
            return _ordered_like(container(list, item), values)
        if function in SEQUENCES or function in order.KEEPS_ORDER:
            item = values[-1].item() if values and function is not map else UNKNOWN
            return _ordered_like(container(list, item), [] if function is sorted else values)
        if function in (set, frozenset):
            return container(function, first.item())
        if function in (len, ord) or (function is round and len(values) == 1):
            return AbstractValue(int)
        if function in (abs, round):
            return AbstractValue(first.kind)
        if function is collections.defaultdict:
            return container(dict, UNKNOWN, first.instance)
        if isinstance(function, type):
            return AbstractValue(function)
        if not isinstance(function, FunctionType):
            return UNKNOWN
        hint = hints_of(function).get("return")
        if isinstance(hint, TypeVar):
            return first.instance  # self.other(Stock) is a Stock
        if hint is None and self.is_own(function.__module__) and _returns_set(function):
            return AbstractValue(set)
        return annotated(hint)


def _items_of(node: ast.expr, value: AbstractValue) -> AbstractValue:
    """The items of a value as a list, which remembers if a set ordered it."""
    order_from = (node, value) if value.is_set else value.order_from
    return AbstractValue(container(list, value.item()).kind, order_from=order_from)


def _ordered_like(value: AbstractValue, sources: list[AbstractValue]) -> AbstractValue:
    """A sequence that inherits its order from `sources`."""
    order_from = next((one.order_from for one in sources if one.order_from), None)
    return dataclasses.replace(value, order_from=order_from)


def cells_of(function: FunctionType) -> dict[str, Any]:
    """A function's closure variables and their values."""
    found = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        try:
            found[name] = cell.cell_contents
        except ValueError:  # not filled yet
            continue
    return found


def _returns_set(function: FunctionType) -> bool:
    """Whether a function without a return annotation visibly returns a set."""
    nodes = ast.walk(tree_of(function) or ast.Pass())
    returned = [node.value for node in nodes if isinstance(node, ast.Return)]
    return any(
        isinstance(one, ast.Set | ast.SetComp)
        or (isinstance(one, ast.Call) and ast.unparse(one.func) in ("set", "frozenset"))
        for one in returned
    )
