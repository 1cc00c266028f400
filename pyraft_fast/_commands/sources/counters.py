"""Recognizes the iterators that count, and that outlast a command.

    IDS = count(1)                                  next(IDS)
    new_id = count(1).__next__                      new_id()
    id: int = field(default_factory=partial(next, iter(range(1, 10**9))))
    NAMES = (f"order-{n}" for n in count(1))        next(NAMES)

An iterator counts if it is made from `count` or `range`, or by a generator function that adds to a
variable. Others, such as `cycle(SERVERS)`, may well begin again.
"""

import ast

from pyraft_fast._commands.sources.calls import ALIASES_MAX, Reached
from pyraft_fast._commands.sources.lasting import LastingObjects
from pyraft_fast._commands.sources.modules import SourceModule


class Counters:
    """Examines the calls in some reached code."""

    def __init__(self, reached: Reached, lasting: LastingObjects) -> None:
        self._reached = reached
        self._lasting = lasting

    def is_drawn_by(self, module: SourceModule, callee: ast.AST, arguments: list[ast.expr]) -> bool:
        """Whether a call takes the next value of a counter."""
        holder, origin = self._lasting.origin(module, callee)
        match origin:
            case ast.Name("next") if arguments:
                return self._is_counter(module, arguments[0])
            case ast.Attribute(iterator, "__next__"):
                return self._is_counter(holder, iterator)
            case ast.Call(function, [inner, *given]):
                is_partial = "functools.partial" in self._reached.meanings(holder, function)
                return is_partial and self.is_drawn_by(holder, inner, given)
        return False

    def _is_counter(self, module: SourceModule, node: ast.AST) -> bool:
        if self._lasting.is_instance(module, node, ["itertools.count"]):
            return True
        module, origin = self._lasting.origin(module, node)
        if not isinstance(origin, ast.Subscript):
            return self._lasting.is_made_before(module, origin) and self._counts(module, origin, 0)

        # `IDS[tenant]`, after `IDS = defaultdict(count)`
        module, table = self._lasting.origin(module, origin.value)
        meanings = (self._reached.meanings(module, part) for part in ast.walk(table))
        has_counters = any("itertools.count" in found for found in meanings)
        return has_counters and self._lasting.is_made_before(module, table)

    def _counts(self, module: SourceModule, node: ast.AST, depth: int) -> bool:
        """Whether an expression makes an iterator that counts."""
        if depth >= ALIASES_MAX:
            return False
        module, node = self._lasting.origin(module, node)
        match node:
            case ast.GeneratorExp(_, [first, *_]):
                return self._counts(module, first.iter, depth + 1)
            case ast.Call(ast.Name("range")):
                return True
            case ast.Call(ast.Name("enumerate" | "iter" | "map" | "zip"), arguments):
                return any(self._counts(module, one, depth + 1) for one in arguments)
            case ast.Call(callee):
                for meaning in self._reached.meanings(module, callee):
                    if meaning == "itertools.count":
                        return True
                    if not isinstance(meaning, str) and self._yields_count(*meaning, depth):
                        return True
        return False

    def _yields_count(self, module: SourceModule, function: ast.AST, depth: int) -> bool:
        """Whether a function returns a counter, or yields a variable that goes up."""
        counting: set[str] = set()
        yielded: set[str] = set()
        for node in ast.walk(function):
            match node:
                case ast.Return(ast.expr() as value) | ast.YieldFrom(value):
                    if self._counts(module, value, depth + 1):
                        return True
                case ast.AugAssign(ast.Name(name), ast.Add() | ast.Sub()):
                    counting.add(name)
                case ast.Assign([ast.Name(name)], ast.BinOp(ast.Name(left))) if name == left:
                    counting.add(name)
                case ast.For(ast.Name(name), items) if self._counts(module, items, depth + 1):
                    counting.add(name)
                case ast.Yield():
                    yielded.update(one.id for one in ast.walk(node) if isinstance(one, ast.Name))
        return not counting.isdisjoint(yielded)
