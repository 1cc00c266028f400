"""The facts that a tool needs beside the schema, to show a machine's data without its class."""

from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._classes.timer_table import writes_with_secrets
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.places import places_in
from pyraft_fast.machines._values.traits.contents import is_secret
from pyraft_fast.machines._versions.history import Display, Mark


def display_of(shape: Shape) -> Display:
    """Describe a class for the catalog."""
    roots = [(name, "", form) for name, form in (shape.fields | shape.implicit).items()]
    for name, (keys, values) in shape.tables.items():
        roots += [(name, ".keys()", keys), (name, "[]", values)]

    marks: dict[str, dict[str, Mark]] = {}
    orders = {"": [*shape.tables, *shape.fields]}
    for name, start, form in roots:
        for path, codec, is_outermost in places_in(form.codec):
            # The alternatives of a union may share a path. If one is secret, all are masked.
            if is_secret(codec):
                marks.setdefault(name, {})[start + path] = Mark.SECRET
            elif isinstance(codec, RecordCodec) and is_outermost:
                if mark := _mark_of(codec):
                    marks.setdefault(name, {}).setdefault(start + path, mark)
                if not codec.is_array:
                    orders[name + start + path] = [field.stored_name for field, _ in codec.fields]
    return Display(
        attributes=dict(shape.stated),
        constants=sorted(shape.constants),
        marks=marks,
        orders=orders,
        secret_writes=sorted(writes_with_secrets(shape.methods)) if shape.timers else [],
    )


def _mark_of(record: RecordCodec) -> Mark | None:
    if record.takes_any_field:
        return Mark.OPEN
    return Mark.TAG_FIRST if record.is_array and record.tag else None
