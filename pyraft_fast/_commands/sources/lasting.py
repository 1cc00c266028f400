"""Traces an expression back to an object that the program has made before any command ran."""

import ast
import sys
from collections.abc import Collection, Mapping

from pyraft_fast._commands.sources.calls import ALIASES_MAX, Reached, default_of
from pyraft_fast._commands.sources.modules import Place, SourceModule, Variable
from pyraft_fast._commands.sources.names import Names


class LastingObjects:
    """`constants` are the attributes of the class whose methods the search began with."""

    def __init__(self, names: Names, reached: Reached, constants: Mapping[str, object]) -> None:
        self._names = names
        self._reached = reached
        self._constants = constants

    def origin(self, module: SourceModule, node: ast.AST) -> Place:
        """Follow variables, attributes of classes and parameters to the expression behind them."""
        for _ in range(ALIASES_MAX):
            values = self._reached.values(module, node) or self._declared(module, node)
            if not values:
                break
            module, node = values[0]
        return module, node

    def _declared(self, module: SourceModule, node: ast.AST) -> list[Place]:
        match node:
            case ast.Name():
                return self._arguments_for(module.variable(node))
            case ast.Attribute(holder, name):  # `Order.ids`, `self.ids` or `type(self).ids`
                match holder:
                    case ast.Call(ast.Name("type"), [inner]) | ast.Attribute(inner, "__class__"):
                        holder = inner
                kinds = self._reached.classes_of(module, holder)
                return [
                    (home, value)
                    for kind in kinds
                    for home, base in self._reached.lineage(kind)
                    for binding in home.bindings.get((base, name), ())
                    if (value := getattr(home.parents[binding], "value", None))
                ]
        return []

    def _arguments_for(self, variable: Variable) -> list[Place]:
        """The value of a parameter that all calls pass alike, or leave to its default."""
        if [type(binding) for binding in variable.bindings] != [ast.arg] or variable.name == "self":
            return []
        default = default_of(variable.scope, variable.name)
        found: dict[str, Place] = {}
        for module, call in self._reached.calls.get(variable.scope, ()):
            if (argument := self._reached.argument_for(variable, module, call)) is not None:
                found[ast.unparse(argument)] = module, argument
        if not found and default is not None:  # `lambda ids=count(): next(ids)`
            return [(variable.module, default)]
        return [*found.values()] if len(found) == 1 else []

    def is_made_before(self, module: SourceModule, origin: ast.AST) -> bool:
        """Whether an `origin` is evaluated outside the reached code, or is kept in a global."""
        if next(module.scopes(origin)) not in self._reached.functions:
            return True
        targets = getattr(module.parents[origin], "targets", ())
        names = (one for one in targets if isinstance(one, ast.Name))
        return any(module.variable(name).scope is module.tree for name in names)

    def objects(self, module: SourceModule, node: ast.AST) -> list[object]:
        """The objects that a global or a constant holds now. A library may have made them."""
        objects = [_object_of(target) for target in self._names.resolve(module, node)]
        if isinstance(node, ast.Attribute):
            kinds = self.objects(module, node.value)
            objects += [vars(kind).get(node.attr) for kind in kinds if issubclass(type(kind), type)]
            if self._reached.is_owner(module, node.value):
                objects.append(self._constants.get(node.attr))
        return objects

    def is_instance(self, module: SourceModule, node: ast.AST, classes: Collection[str]) -> bool:
        """Whether an expression is a lasting object of one of these classes of libraries."""
        holder, origin = self.origin(module, node)
        for one in (*self.objects(module, node), *self.objects(holder, origin)):
            if any(f"{kind.__module__}.{kind.__name__}" in classes for kind in type(one).__mro__):
                return True
        match origin:
            case ast.Call(callee) if self.is_made_before(holder, origin):
                bases = self._names.lineage(holder, callee)
            case ast.Name("self"):
                kinds = self._reached.own_classes(holder, origin)
                bases = [base for kind in kinds for base in self._names.lineage(*kind)]
            case _:
                return False
        return any(base in classes for base in bases)


def _object_of(target: Variable | SourceModule | str) -> object:
    """The value of a global variable, or None. Looking at it runs none of the program's code."""
    if isinstance(target, str):
        module, _, name = target.rpartition(".")
    elif isinstance(target, Variable) and target.scope is target.module.tree:
        module, name = target.module.name, target.name
    else:
        return None
    # An ordinary look at a lazy module would import it.
    found = sys.modules.get(module)
    return (
        object.__getattribute__(found, "__dict__").get(name) if type(found) is type(sys) else None
    )
