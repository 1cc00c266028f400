"""The facts about a class that the catalog records: its schema, labels, defaults and calls.

A class has two descriptions, which are the same for most programs. The *legacy* one is that of
pyraft-fast 0.8, which sees less of some types: to it, `Iterable[Order]` is just "custom". The
catalog uses that one below level 9, where such nodes may still read it. An entry says which kind it
has, and is compared with that kind alone, or an unchanged class would seem changed.
"""

from collections.abc import Container
from functools import cached_property

from pyraft_fast._commands.reach import logic_of
from pyraft_fast._output.redaction import SECRET_NAME
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._classes.timer_table import writes_with_secrets
from pyraft_fast.machines._values.class_changes.places import homes_in, places_in, spellings_of
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.traits.contents import holds_secret, is_secret
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.catalog.history import CommandSchema, Display, Mark
from pyraft_fast.machines._versions.releases.command_schemas import command_schema, given_places
from pyraft_fast.machines._versions.releases.first_defaults import constant_defaults
from pyraft_fast.machines._versions.releases.options import TAG_FIRST, options_in
from pyraft_fast.machines._versions.schemas.labels import Labels, labels, labels_of
from pyraft_fast.machines._versions.schemas.losses import KEYS
from pyraft_fast.machines._versions.schemas.schema import (
    Schema,
    field_of_path,
    plain_strings_in,
    schema_of,
    stored_type,
)


class Description:
    """One description of a class. With `is_legacy`, its `shape` has the codecs of release 0.8."""

    def __init__(self, shape: Shape, is_legacy: bool) -> None:
        self.shape = shape
        self.is_legacy = is_legacy
        forms = shape.value_types
        # The fields whose values may lack a default, and those where it is a generated one.
        self.with_defaults = [name for name, form in forms.items() if form.traits.has_defaults]
        self.with_generated = [name for name, form in forms.items() if form.has_generated]

    def proper_paths(self, path: str, removed: Container[str]) -> list[str]:
        """Return the paths by which this class knows a removed field that was recorded as `path`.

        Usually that is `path` itself. But in a very large type, a record has only its shortest
        path, or home (`_values.class_changes.places`), which a release may change. If there are
        several candidates, we prefer those that are in `removed` already.

        For example, "shop.customer.phone" becomes "shop.boss.phone" if a new field `boss` has the
        same class as `customer`. `removed` has the paths of all removed fields.
        """
        field = field_of_path(path)
        form = self.shape.value_types.get(field)
        # A legacy description lists every path of a record, so its paths do not move.
        if form is None or self.is_legacy or path == field or not homes_in(form.codec):
            return [path]

        # `spellings_of` follows a path within one value, so we cut off "orders[]" or "revenue".
        start = field + "[]" * (field in self.shape.tables)
        found = [start + inner for inner in spellings_of(form.codec, path[len(start) :])]
        return [proper for proper in found if proper in removed] or found or [path]

    @cached_property
    def checksum(self) -> int:
        """Identifies the schema and labels, so that a rollback to this class can be recognised."""
        return catalog.checksum([self.schema, self.labels])

    @cached_property
    def schema(self) -> Schema:
        """The types that this class stores."""
        return schema_of(self.shape, self.is_legacy)

    @cached_property
    def unannotated(self) -> Schema:
        """The types of the fields like `count = 0`, which are stored once a write assigns them."""
        return {name: stored_type(form) for name, form in self.shape.implicit.items()}

    @cached_property
    def commands(self) -> dict[str, CommandSchema]:
        """The parameters and the answer of each command."""
        return {name: command_schema(method) for name, method in self.shape.methods.items()}

    @cached_property
    def display(self) -> Display:
        """The names and secrets by which tools show its data."""
        return display_of(self.shape)

    @cached_property
    def labels(self) -> dict[str, Labels]:
        """The stored values of enum members and the stored names of attributes, by field."""
        return labels_of(self.shape, self.is_legacy)

    @cached_property
    def options(self) -> dict[str, Labels]:
        """The options of its records by field, and the place of their tags by "command()"."""
        shape = self.shape
        found = {name: options_in(form.codec) for name, form in shape.fields.items()}
        for name, (keys, values) in shape.tables.items():
            found[name] = options_in(keys.codec, KEYS) | options_in(values.codec, "[]")
        for name, method in shape.methods.items():
            places = options_in(method.answer.codec, ": its answer")
            for at, form in enumerate(method.forms, 1):
                places |= options_in(form.codec, f": argument {at}")
            places |= given_places(method)
            found[catalog.call_key(name)] = {
                path: {TAG_FIRST: own[TAG_FIRST]} if TAG_FIRST in own else {}
                for path, own in places.items()
            }
        return {name: places for name, places in found.items() if places}

    @cached_property
    def unique(self) -> dict[str, str]:
        """A text for each unique index, which changes if other items may count as equal."""
        found = {}
        for name, index in self.shape.indexes.items():
            if index.unique and self.table_of(name):
                records = self.shape.value_types[self.table_of(name)].classes
                parts = [part for field in index.fields for part in field.split(".")]
                members = [getattr(cls, part, None) for cls in records for part in parts]
                getters = [one.fget for one in members if isinstance(one, property) and one.fget]
                codes = [logic_of(getter, self.shape.kind) for getter in getters]
                found[name] = f"{self.table_of(name)} {index.fields} {codes}"
        return found

    def table_of(self, index: str) -> str:
        """The stored name of an index's dict, or "" while release 0.11 has that as one value."""
        attribute = self.shape.indexes[index].table
        names = (name for name in self.shape.tables if self.shape.attribute(name) == attribute)
        return next(names, "")

    @cached_property
    def defaults(self) -> dict[str, dict[str, bytes]]:
        """The constant defaults of its records, by field and path."""
        forms = self.shape.value_types
        return {name: constant_defaults(forms[name]) for name in self.with_defaults}

    @cached_property
    def texts(self) -> dict[str, dict[str, bool]]:
        """For each string, by field and path: False if its type may rewrite it, like `HttpUrl`."""
        return {
            name: plain_strings_in(form.codec, self.is_legacy)
            for name, form in self.shape.value_types.items()
        }

    @cached_property
    def calls(self) -> dict[str, Labels]:
        """The positions and labels of the commands' parameters, by command.

        Arguments can outlive their release, in a waiting timer or at an older caller. So this
        covers the commands that take or return enums, and all writes of a machine with timers.
        """
        calls: dict[str, Labels] = {}
        for name, method in self.shape.methods.items():
            # `numbers` has a key for each member of the command's enums, even if its value is text.
            if method.numbers or (method.is_write and self.shape.timers):
                places = {
                    parameter.name: f"argument {at}"
                    for at, parameter in enumerate(method.parameters, 1)
                }
                # The empty path has the positions, so that swapped parameters are noticed. The
                # others are worded for messages, as in {": argument 1": {"PAID": "2"}}.
                calls[name] = {"": places}
                for at, form in enumerate(method.forms, 1):
                    calls[name] |= labels(
                        form.codec, f": argument {at}", self.is_legacy, is_argument=True
                    )
        return calls

    @cached_property
    def stores_secrets(self) -> bool:
        """Whether a field at any depth has a type like `SecretStr`, or a name like `password`."""
        forms = self.shape.value_types
        names = [*map(self.shape.attribute, forms)]
        for form in forms.values():
            names += [field.name for record in form.traits.records for field, _ in record.fields]
        has_secret_type = any(form.traits.has_secrets for form in self.shape.forms)
        return has_secret_type or any(map(SECRET_NAME.search, names))

    @cached_property
    def secrets(self) -> list[str]:
        """The secrets in the arguments of writes, which `pyraft-fast log` must hide.

        A parameter is named by its position, as in "desk.login 2", and a record's field by its
        name.
        """
        secrets = set()
        for method in (method for method in self.shape.methods.values() if method.is_write):
            for at, form in enumerate(method.forms, 1):
                if holds_secret(form.codec):
                    secrets.add(f"{method.name} {at}")
                for record in form.traits.records:
                    for field, inner in record.fields:
                        if holds_secret(inner):
                            secrets |= {field.name, field.stored_name}
                            if record.is_array:  # it is logged without the names of its fields
                                secrets.add(f"{method.name} {at}")
        return sorted(secrets)


# The facts that a tool needs beside the schema, to show a machine's data without its class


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
