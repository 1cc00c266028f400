"""Follows a value through a command's code, to tell whether it can affect the data or the answer.

    started = time.time()                             it cannot: it is only logged
    log.info("took %.3f s", time.time() - started)

A value *matters* unless all that is made of it ends in output, such as logging or metrics. We
follow it through variables, attributes of `self`, and the parameters and results of functions.

A program's own logger is as free as a library's, except that it must not *store* the value.
"""

import ast
from collections.abc import Iterator
from typing import Final

from pyraft_fast._commands.fingerprint import package
from pyraft_fast._commands.sources.aliases import NODE, Aliases
from pyraft_fast._commands.sources.calls import (
    CALLABLES,
    CONSTRUCTORS,
    Reached,
    is_logging,
    parameter_for,
)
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
COMPUTING: Final = ("abs", "float", "format", "int", "len", "max", "min", "repr", "round", "str")
STORING_METHODS: Final = ("call", "request", "set_ttl")  # of the node


class Flow:
    """Answers questions about the values in some reached code."""

    def __init__(self, names: Names, reached: Reached) -> None:
        self._names = names
        self._reached = reached
        self._nodes = {node for _, node in reached.nodes}
        self.aliases = Aliases(names, reached)

    def matters(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether the value of an expression may reach the data or the answer."""
        ends = self._ends(module, node)
        return any(not self.is_in_logger(*end) or self._stores(*end) for end in ends)

    def is_stored(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether the source shows that the value of an expression goes into the data."""
        return any(self._stores(*end) for end in self._ends(module, node))

    def is_in_logger(self, module: SourceModule, node: ast.AST) -> bool:
        functions = (one for one in module.scopes(node) if one in self._reached.functions)
        return next(functions, None) in self._reached.loggers

    def _ends(self, module: SourceModule, node: ast.AST) -> Iterator[Place]:
        """The expressions with a value from which we cannot follow it further."""
        waiting, seen = [(module, node)], {node}
        while waiting:
            following = self._next(*(current := waiting.pop()))
            if following is None:
                yield current
                continue
            waiting += [one for one in following if one[1] in self._nodes and one[1] not in seen]
            seen.update(place[1] for place in following)

    def _stores(self, module: SourceModule, node: ast.AST) -> bool:
        """Whether an expression is assigned to the data, or passed to them or to a command."""
        match module.parents[node]:
            case ast.Call(ast.Attribute(holder, name)) if name in STORING_METHODS:
                return any(path.root == NODE for path in self.aliases.paths(module, holder))
            case ast.Call(callee, arguments):  # `jobs.append(x)`, or `heappush(jobs, x)`
                holders = [getattr(callee, "value", callee), *arguments[:1]]
            case ast.Assign(targets):
                holders = targets
            case ast.AnnAssign(target) | ast.AugAssign(target):
                holders = [target]
            case _:
                return False
        return any(self._is_data(module, one) for one in holders if one is not node)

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
            case ast.withitem(_, target):
                # We do not follow `__enter__` and `__exit__`, in which an own class may store it.
                if self._reached.classes_of(module, node):
                    return None
                return self._after_assignment(module, [target] if target else [])
            case ast.If():
                return self._after_test(module, _decided_by(module, parent))
            case ast.stmt():
                return None
        return [(module, parent)]

    def _after_test(self, module: SourceModule, branches: list[ast.stmt]) -> list[Place] | None:
        """A test affects what its branches assign, as in `if took > self.longest`."""
        targets: list[ast.expr] = []
        waiting = [*branches]
        for statement in waiting:  # the list grows while we loop
            if self._only_reports(module, statement):
                continue
            match statement:
                case ast.Assign(assigned, value) if self._only_computes(module, value):
                    targets += assigned
                case ast.AugAssign(target, _, value) if self._only_computes(module, value):
                    targets.append(target)
                case ast.If(test, body, others) if self._only_computes(module, test):
                    waiting += body + others
                case _:
                    return None
        return self._after_assignment(module, targets)

    def _only_computes(self, module: SourceModule, value: ast.expr) -> bool:
        """Whether an expression calls nothing that could change the data."""
        callees = (part.func for part in ast.walk(value) if isinstance(part, ast.Call))
        return all(
            getattr(callee, "id", "") in COMPUTING and not self._names.resolve(module, callee)
            for callee in callees
        )

    def _after_argument(
        self, module: SourceModule, call: ast.Call, argument: ast.AST
    ) -> list[Place] | None:
        statement = module.parents[call]
        own = [one for one in self._reached.meanings(module, call.func) if not isinstance(one, str)]
        if own and all(isinstance(one[1], CALLABLES) for one in own):
            uses: list[Place] = []
            whole = self._reached.whole_call(module, call)
            for holder, function in own:
                name = parameter_for(holder, function, whole, argument)
                if name is None:
                    return [] if is_logging(statement) else None
                uses += self._names.uses(Variable(holder, function, name))
            return uses

        if self._is_output(module, statement):
            return []
        if isinstance(statement, ast.Expr):  # it is called for its effect, so it keeps the value
            is_stored = self._stores(module, argument)
            return None if is_stored else self._reads_of(module, call.func)
        return None if _is_on_node(call) else [(module, call)]

    def _after_assignment(
        self, module: SourceModule, targets: list[ast.expr]
    ) -> list[Place] | None:
        uses: list[Place] = []
        for target in targets:
            match target:
                case ast.Attribute() | ast.Subscript() if self._is_data(module, target):
                    return None
                case ast.Name():
                    uses += self._names.uses(module.variable(target))
                case ast.Attribute(ast.Name("self" | "cls" | "node"), name):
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
        if self._is_data(module, getattr(target, "value", target)):
            return None
        if isinstance(root, ast.Name) and self._is_new_container(module, root, target):
            reads = self._names.uses(module.variable(root))
        elif self._is_global(module, root):
            targets = self._names.resolve(module, root)
            variables = [one for one in targets if isinstance(one, Variable)]
            reads = [use for variable in variables for use in self._names.uses(variable)]
            if not variables:
                return None
        else:
            attribute = module.parents.get(root)
            values = self._reached.values(module, attribute) if attribute else []
            if getattr(root, "id", "") == "node" and isinstance(attribute, ast.Attribute):
                members = self._names.node_members(attribute.attr)
                values = [(holder, getattr(one, "value", one)) for holder, one in members]
            is_own = any(isinstance(value, (ast.List, ast.Dict, ast.Call)) for _, value in values)
            if not (is_own and isinstance(attribute, ast.Attribute)):
                return None
            reads = self._attribute_reads(attribute.attr)
        return [place for place in reads if _is_read(chain_from(*place)[-1])]

    def _is_data(self, module: SourceModule, node: ast.AST) -> bool:
        return any(path.is_data for path in self.aliases.paths(module, node))

    def _is_new_container(self, module: SourceModule, name: ast.Name, target: ast.AST) -> bool:
        """Whether `target` is an item or method of a local variable that holds a new object.

        Examples are `order = {}`, `**fields`, and the span that a library's tracer returns.
        """
        variable = module.variable(name)
        if variable.scope not in self._reached.functions or module.parents[name] is not target:
            return False
        match [module.parents[binding] for binding in variable.bindings]:
            case [ast.Assign([_], ast.Dict() | ast.List())]:
                return True
            case [ast.arguments(kwarg=ast.arg(arg))]:
                return arg == name.id
            case [ast.Assign([_], ast.Call() as call) | ast.withitem(ast.Call() as call)]:
                return self._is_made_by_library(module, call)
        return False

    def _is_made_by_library(self, module: SourceModule, call: ast.Call) -> bool:
        """Whether a call is like `tracer.start_span(name)`, and gets nothing from the node."""
        given = [*call.args, *(keyword.value for keyword in call.keywords)]
        if any(path.root == NODE for one in given for path in self.aliases.paths(module, one)):
            return False
        meanings = self._reached.meanings(module, call.func)
        is_own = any(not isinstance(one, str) for one in meanings)
        is_kept = bool(self.aliases.paths(module, call))  # as with `CARTS.get(user)`
        return not (is_own or is_kept) and self._is_global(module, root_of(call))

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
        calls = [
            self._reached.whole_call(holder, call) if isinstance(call, ast.Call) else call
            for holder, call in self._reached.calls.get(function, ())
        ]
        return function not in self._reached.entries and any(
            all(_passes(module, function, call, name) for call in calls)
            for name in names & _optional_parameters(function)
        )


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


def _decided_by(module: SourceModule, test: ast.If) -> list[ast.stmt]:
    """The statements that an `if` runs or skips. A bare `return` skips the rest of the function."""
    match test, module.parents[test]:
        case ast.If(_, [*first, ast.Return(None)], []), ast.FunctionDef(body=body):
            return first + body[body.index(test) + 1 :]
    return test.body + test.orelse


def _is_read(node: ast.AST) -> bool:
    return not isinstance(getattr(node, "ctx", None), (ast.Store, ast.Del))


def _is_on_node(call: ast.Call) -> bool:
    return isinstance(call.func, ast.Attribute) and getattr(root_of(call), "id", "") == "node"
