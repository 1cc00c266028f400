"""Follows a value through a machine's commands, whose data are the fields of `self`."""

import ast
from collections.abc import Collection

from pyraft_fast._commands.sources.calls import CONSTRUCTORS, Reached
from pyraft_fast._commands.sources.flow import Flow, root_of
from pyraft_fast._commands.sources.modules import Place, SourceModule
from pyraft_fast._commands.sources.names import Names


class MachineFlow(Flow):
    """A value matters if it is stored or returned, or with `follows_tests`, if it decides a branch.

    `constants` are the attributes of the machine's class that are no fields.
    """

    def __init__(
        self, names: Names, reached: Reached, constants: Collection[str], follows_tests: bool
    ) -> None:
        super().__init__(names, reached)
        self._constants = constants
        self._follows_tests = follows_tests

    def _next(self, module: SourceModule, node: ast.AST) -> list[Place] | None:
        match module.parents[node]:
            case ast.Raise() | ast.withitem():  # such as the text of an error, or a trace's span
                return []
            case ast.If(test) | ast.IfExp(test) | ast.While(test) | ast.Assert(test):
                if test is node and not self._follows_tests:
                    return []
        return super()._next(module, node)

    def _after_assignment(
        self, module: SourceModule, targets: list[ast.expr]
    ) -> list[Place] | None:
        if any(self._is_state(module, target) for target in targets):
            return None
        uses = super()._after_assignment(module, targets)
        if uses is None:
            return None
        return [*uses, *(call for one in targets for call in self._records_with(module, one))]

    def _records_with(self, module: SourceModule, target: ast.expr) -> list[Place]:
        """The calls whose record gets a value, if this is `self.id` in its `__post_init__`."""
        method = next(module.scopes(target))
        match target:
            case ast.Attribute(ast.Name("self"), name):
                is_field = (module.parents.get(method), name) in module.bindings
                if is_field and getattr(method, "name", "") in CONSTRUCTORS:
                    return self._reached.calls.get(method, [])
        return []

    def _reads_of(self, module: SourceModule, target: ast.AST) -> list[Place] | None:
        root = root_of(target)
        if self._reached.is_owner(module, root):
            name = getattr(module.parents[root], "attr", "")
            return self._attribute_reads(name) if name in self._constants else None
        if isinstance(root, ast.Name) and self._is_new_object(module, root):
            return self._names.uses(module.variable(root))
        return super()._reads_of(module, target)

    def _is_state(self, module: SourceModule, target: ast.AST) -> bool:
        is_own = self._reached.is_owner(module, root_of(target))
        return is_own and self._reads_of(module, target) is None

    def _is_new_object(self, module: SourceModule, name: ast.Name) -> bool:
        """Whether a local variable holds something like `{}` or `Order()`, and no stored value."""
        variable = module.variable(name)
        if variable.scope not in self._reached.functions:
            return False
        if any(isinstance(module.parents[one], ast.withitem) for one in variable.bindings):
            return True
        return any(
            isinstance(value, (ast.Dict, ast.List, ast.Call))
            and getattr(root_of(value), "id", "") != "self"
            for _, value in self._reached.values(module, name)
        )
