"""Decides whether a node may serve its machines, whose mistakes would lose or change data.

A class with such a mistake still has a shape, so tools can read its data and replay its log. Only
the newest version of a machine is examined, since stored data may need the earlier ones unchanged.
"""

import inspect
from collections.abc import Iterable, Iterator
from typing import Final

from pyraft_fast._commands.sources.indexed_properties import mistakes_in_property
from pyraft_fast._commands.sources.machine_mistakes import MachineCode, mistakes_in_commands
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Shape, shape_of
from pyraft_fast.machines._indexes.entries import Layout
from pyraft_fast.machines._values.value_type import ValueType

SHOWN_MAX: Final = 10  # mistakes in one message


def refusal_of_machines(kinds: Iterable[type[Machine]]) -> str:
    """Why these machines must not be served, or "" if they may. Raises ConfigError."""
    lines = []
    for kind in kinds:
        shape = shape_of(kind)
        lines += shape.mistakes
        lines += [f"{kind.__name__} {text}" for text in mistakes_in_commands(_code_of(shape))]
        lines += _mistakes_in_indexes(shape)
    return "\n".join(lines[:SHOWN_MAX])


def _mistakes_in_indexes(shape: Shape) -> Iterator[str]:
    forms = {shape.attribute(name): values for name, (_, values) in shape.tables.items()}
    for name, index in shape.indexes.items():
        form = forms[index.table]
        layouts = [Layout(form, index.fields, summed=field) for field in (None, *index.sums)]
        columns = [column for layout in layouts for column in layout.columns]
        for getter in dict.fromkeys(getter for column in columns for getter in column.getters):
            where = f"{shape.kind.__name__}.{name} uses the property {getter.__name__}, which"
            texts = mistakes_in_property(getter, _classes([form]))
            yield from (f"{where} {text}" for text in texts)


def _classes(forms: Iterable[ValueType]) -> list[type]:
    """The classes of the records in these types."""
    return [*dict.fromkeys(kind for form in forms for kind in form.traits.classes)]


def _code_of(shape: Shape) -> MachineCode:
    kind, methods = shape.kind, shape.methods.values()
    fields = {*map(shape.attribute, shape.value_types), *shape.implicit, *shape.indexes}
    attributes = {name: inspect.getattr_static(kind, name) for name in {*dir(kind)} - fields}
    classes = _classes(shape.forms)
    return MachineCode(
        kind,
        writes=[kind.migrate, *(method.function for method in methods if method.is_write)],
        reads=[method.function for method in methods if not method.is_write],
        # Methods and properties are descriptors.
        constants={
            name: one for name, one in attributes.items() if not hasattr(type(one), "__get__")
        },
        timers=[*map(shape.attribute, shape.timers)],
        written=_classes(form for one in methods if one.is_write for form in one.forms),
        asked=_classes(form for one in methods if not one.is_write for form in one.forms),
        inner_classes={form.kind: _classes([form]) for form in shape.forms if form.kind in classes},
    )
