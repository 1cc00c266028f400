"""Decides whether a node may serve its machines, whose mistakes would lose or change data.

A class with such a mistake still has a shape, so tools can read its data and replay its log. Only
the newest version of a machine is examined, since stored data may need the earlier ones unchanged.
"""

import inspect
from collections.abc import Iterable
from typing import Final

from pyraft_fast._commands.sources.machine_mistakes import MachineCode, mistakes_in_commands
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Shape, shape_of

SHOWN_MAX: Final = 10  # mistakes in one message


def refusal_of_machines(kinds: Iterable[type[Machine]]) -> str:
    """Why these machines must not be served, or "" if they may. Raises ConfigError."""
    lines = []
    for kind in kinds:
        shape = shape_of(kind)
        lines += shape.mistakes
        lines += [f"{kind.__name__} {text}" for text in mistakes_in_commands(_code_of(shape))]
    return "\n".join(lines[:SHOWN_MAX])


def _code_of(shape: Shape) -> MachineCode:
    kind, methods = shape.kind, shape.methods.values()
    fields = {*map(shape.attribute, shape.value_types), *shape.implicit, *shape.indexes}
    attributes = {name: inspect.getattr_static(kind, name) for name in {*dir(kind)} - fields}
    return MachineCode(
        kind,
        writes=[kind.migrate, *(method.function for method in methods if method.is_write)],
        reads=[method.function for method in methods if not method.is_write],
        # Methods and properties are descriptors.
        constants={
            name: one for name, one in attributes.items() if not hasattr(type(one), "__get__")
        },
        timers=[*map(shape.attribute, shape.timers)],
    )
