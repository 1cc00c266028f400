"""Follows a value through a command's code, to tell whether it can affect the data or the answer.

    started = time.time()                             it cannot: it is only logged
    log.info("took %.3f s", time.time() - started)

A value *matters* unless all that is made of it ends in output, such as logging or metrics. We
follow it through variables, attributes of `self`, and the parameters and results of functions.
"""

import ast
from typing import Final

from pyraft_fast._commands.fingerprint import package
from pyraft_fast._commands.sources.calls import CALLABLES, CONSTRUCTORS, Reached, is_logging
from pyraft_fast._commands.sources.changes import chain_from
from pyraft_fast._commands.sources.modules import Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names

# These are output, on whatever object they are called.
OUTPUT_METHODS: Final = (
    "add_event",
    "observe",
    "print",
    "record",
    "set_attribute",
    "timing",
    "write",
)
# The functions of other libraries are taken for output if their result is not used.
CHANGING_LIBRARIES: Final = ("bisect", "heapq", "operator")


class Flow:
    """Answers questions about the values in some reached code."""

    def __init__(self, names: Names, reached: Reached) -> None:
        self._names = names
        self._reached = reached
        self._nodes = {node for _, node in reached.nodes}

    def matters(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether the value of an expression may reach the data or the answer."""
        waiting, seen = [(module, node)], {node}
        while waiting:
            following = self._next(*waiting.pop())
            if following is None:
                return True
            waiting += [one for one in following if one[1] in self._nodes and one[1] not in seen]
            seen.update(place[1] for place in following)
        return False

    def _next(self, module: SourceModule, node: ast.AST) -> list[Place] | None:
        """The expressions that get a value next. Returns None if it matters right here."""
        parent = module.parents[node]
        match parent:
            case ast.Expr():
                return []
            case ast.Call(callee) if node is not callee:
                return self._after_argument(module, parent, node)
            case ast.Return() | ast.Yield() | ast.Lambda():
                function = next(module.scopes(node))
                is_answer = function in self._reached.entries
                return None if is_answer else self._reached.calls.get(function, [])
            case ast.Assign(targets):
                return self._after_assignment(module, targets)
            case ast.AnnAssign(target) | ast.AugAssign(target):
                return self._after_assignment(module, [target])
            case ast.NamedExpr(target):
                uses = self._after_assignment(module, [target])
                return None if uses is None else [*uses, (module, parent)]
            case ast.If(_, body, others):
                return [] if all(self._only_reports(module, one) for one in body + others) else None
            case ast.stmt():
                return None
        return [(module, parent)]

    def _after_argument(
        self, module: SourceModule, call: ast.Call, argument: ast.AST
    ) -> list[Place] | None:
        statement = module.parents[call]
        own = [one for one in self._reached.meanings(module, call.func) if not isinstance(one, str)]
        if own and all(isinstance(one[1], CALLABLES) for one in own) and not is_logging(statement):
            uses: list[Place] = []
            for holder, function in own:
                name = parameter_for(holder, function, call, argument)
                if name is None:
                    return None
                uses += self._names.uses(Variable(holder, function, name))
            return uses

        if self._is_output(module, statement):
            return []
        if isinstance(statement, ast.Expr):  # it is called for its effect, so it keeps the value
            return self._reads_of(module, call.func)
        return None if _is_on_node(call) else [(module, call)]

    def _after_assignment(
        self, module: SourceModule, targets: list[ast.expr]
    ) -> list[Place] | None:
        uses: list[Place] = []
        for target in targets:
            match target:
                case ast.Name():
                    uses += self._names.uses(module.variable(target))
                case ast.Attribute(ast.Name("self" | "node"), name):
                    # A new object whose class never reads the attribute is a record to store.
                    is_new = getattr(next(module.scopes(target)), "name", "") in CONSTRUCTORS
                    if is_new and not any(map(_is_read, module.mentions[name])):
                        return None
                    uses += self._attribute_reads(name)
                case _ if (reads := self._reads_of(module, target)) is not None:
                    uses += reads
                case _:
                    return None
        return uses

    def _reads_of(self, module: SourceModule, target: ast.AST) -> list[Place] | None:
        """Find the reads of the object that `target` changes, such as a dict of statistics.

        Returns None unless that object is surely the program's own, and no part of the data.
        """
        root = root_of(target)
        if self._is_global(module, root):
            targets = self._names.resolve(module, root)
            variables = [one for one in targets if isinstance(one, Variable)]
            reads = [use for variable in variables for use in self._names.uses(variable)]
            if not variables:
                return None
        else:
            attribute = module.parents.get(root)
            values = self._reached.values(module, attribute) if attribute else []
            is_own = any(isinstance(value, (ast.List, ast.Dict, ast.Call)) for _, value in values)
            if not (is_own and isinstance(attribute, ast.Attribute)):
                return None
            reads = self._attribute_reads(attribute.attr)
        return [place for place in reads if _is_read(chain_from(*place)[-1])]

    def _attribute_reads(self, name: str) -> list[Place]:
        return [
            (module, node)
            for module, node in self._reached.nodes
            if isinstance(node, ast.Attribute) and node.attr == name and _is_read(node)
        ]

    def _is_output(self, module: SourceModule, statement: ast.AST) -> bool:
        """Whether a statement only reports something to the world outside the node."""
        match statement:
            case ast.Expr(ast.Call(ast.Attribute(_, name) | ast.Name(name) as callee)):
                meanings = self._reached.meanings(module, callee)
                if libraries := [one for one in meanings if isinstance(one, str)]:
                    return not any(package(one) in CHANGING_LIBRARIES for one in libraries)
                return is_logging(statement) or name in OUTPUT_METHODS
        return False

    def _only_reports(self, module: SourceModule, statement: ast.AST) -> bool:
        """Whether a statement is output, or counts something in a global object."""
        match statement:
            case ast.Expr(ast.Call(ast.Attribute(target))) | ast.AugAssign(target):
                found = self._names.resolve(module, root_of(target))
                if any(isinstance(one, Variable) for one in found):
                    return self._is_global(module, root_of(target)) or self._is_output(
                        module, statement
                    )
        return self._is_output(module, statement)

    def _is_global(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether a name stands for a global object or a module, other than the node."""
        targets = self._names.resolve(module, node)
        return bool(targets) and all(
            not isinstance(one, Variable)
            or (one.scope is one.module.tree and not self._names.is_node(one))
            for one in targets
        )

    def is_unused_default(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression only stands in for a parameter that every call passes.

        An example is `now = now or time.time()` in a function that other code uses too.
        """
        function = next(module.scopes(node))
        tests: list[ast.AST] = []
        for outer in module.ancestors(node):
            match module.parents.get(outer):
                case ast.If(test) | ast.IfExp(test) | ast.BoolOp(ast.Or(), [test, *_]):
                    tests += ast.walk(test) if test is not outer else ()
        names = {test.id for test in tests if isinstance(test, ast.Name)}
        calls = [call for _, call in self._reached.calls.get(function, ())]
        return function not in self._reached.entries and any(
            all(_passes(module, function, call, name) for call in calls)
            for name in names & _optional_parameters(function)
        )


def parameter_for(
    module: SourceModule, function: ast.AST, call: ast.Call, argument: ast.AST
) -> str | None:
    """The name of the parameter that gets an argument, or None if the source does not tell."""
    if not isinstance(function, CALLABLES):
        return None
    declared = function.args
    names = [one.arg for one in declared.posonlyargs + declared.args]
    if isinstance(argument, ast.keyword):
        is_named = argument.arg in names + [one.arg for one in declared.kwonlyargs]
        return argument.arg if is_named else getattr(declared.kwarg, "arg", None)

    if any(isinstance(one, ast.Starred) for one in call.args):
        return None
    is_bound = isinstance(module.parents[function], ast.ClassDef) and names[:1] in (
        ["self"],
        ["cls"],
    )
    position = is_bound + [one is argument for one in call.args].index(True)
    return names[position] if position < len(names) else getattr(declared.vararg, "arg", None)


def _passes(module: SourceModule, function: ast.AST, call: ast.AST, name: str) -> bool:
    if not isinstance(call, ast.Call):
        return False
    arguments = [*call.args, *call.keywords]
    return any(parameter_for(module, function, call, one) == name for one in arguments)


def _optional_parameters(function: ast.AST) -> set[str]:
    if not isinstance(function, CALLABLES):
        return set()
    declared = function.args
    positional = (declared.posonlyargs + declared.args)[::-1][: len(declared.defaults)]
    return {one.arg for one in positional + declared.kwonlyargs}


def root_of(node: ast.AST) -> ast.AST:
    """The name with which an expression such as `a.b(c)[d]` begins."""
    while isinstance(node, (ast.Attribute, ast.Subscript, ast.Call)):
        node = node.func if isinstance(node, ast.Call) else node.value
    return node


def _is_read(node: ast.AST) -> bool:
    return not isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del))


def _is_on_node(call: ast.Call) -> bool:
    return isinstance(call.func, ast.Attribute) and getattr(root_of(call), "id", "") == "node"
