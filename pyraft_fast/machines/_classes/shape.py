"""Inspects a machine's class, once, to find its state and its commands.

`shape_of(Shop)` returns a `Shape`, from which nodes and clients learn all that they need about the
class. Inspection also changes the class: each field that is not a dict becomes a descriptor, which
reads the stored value.
"""

import inspect
import threading
import zlib
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, ClassVar, Final, NamedTuple, get_origin, get_type_hints

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.reach import reach_of
from pyraft_fast.machines._classes.commands import describe_command, describe_commands
from pyraft_fast.machines._classes.field_migrations import FieldMigration, field_migrations
from pyraft_fast.machines._classes.machine import Machine, check_class, check_names
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.mistakes import (
    attribute_mistakes,
    check_synchronous,
    version_mistakes,
)
from pyraft_fast.machines._classes.state_fields import StateFields
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._classes.type_hints import hints_of
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._state.attributes import implicit_fields
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.fingerprinted import fingerprinted
from pyraft_fast.machines._values.value_type import ValueType

# `_inspect` changes the class, so only one thread may run it. It also inspects earlier versions, so
# the lock is reentrant.
_INSPECTING: Final = threading.RLock()


class Shape(NamedTuple):
    """A machine's state and commands. Fields have the names under which they are stored."""

    kind: type[Machine]  # the class
    # The types of each table's keys and values.
    tables: Mapping[str, tuple[ValueType, ValueType]]
    fields: dict[str, ValueType]  # the single values
    defaults: dict[str, Any]  # as they are stored
    methods: Mapping[str, Method]  # by the name in the class
    indexes: Mapping[str, Index[Any]]
    converters: Mapping[str, FieldMigration]  # by the field that they fill
    table_classes: Mapping[str, Callable[..., StoredDict]]  # the constructor of each table's view
    # The collections that declare no default, and so begin empty. At early agreement levels they
    # begin without a value, so `_legacy` must tell them from those with a default.
    empties: frozenset[str]
    # The fields without an annotation, such as `count = 0`.
    implicit: dict[str, ValueType]
    timers: Mapping[str, Method]  # the hidden writes that run timers, by field
    known_codes: dict[str, tuple[int, int]]  # the cache of `codes`, by command

    # `Annotated[int, Stored(name="old")]` lets a renamed attribute keep its stored name. This maps
    # each such stored name to its attribute.
    stated: dict[str, str]

    # The stored names of the whole fields that a migration deletes. Dropped fields of records are
    # in their form's `traits.dropped` instead.
    drops: list[str]

    # The reasons for which no node may serve the class. Tools can still read its data.
    mistakes: list[str]

    # The `Final` fields. Until one is assigned, it has the value in the class, and no recorded one.
    constants: frozenset[str]
    # The single values of release 0.11. They are the `fields`, and the tables behind an alias.
    former_fields: dict[str, ValueType]

    def attribute(self, field: str) -> str:
        """A field's name in the class."""
        return self.stated.get(field, field)

    @property
    def value_types(self) -> dict[str, ValueType]:
        """The type of each field, or of its items."""
        return self.fields | {name: values for name, (_, values) in self.tables.items()}

    @property
    def version(self) -> int:
        """A class that states no version has version 1."""
        return self.kind.machine_version or 1

    @property
    def forms(self) -> list[ValueType]:
        """The types in the state."""
        return [form for pair in self.tables.values() for form in pair] + [*self.fields.values()]

    @property
    def plain_bytes(self) -> list[tuple[str, str]]:
        """The places whose type is `bytes`, which tools must not decode as msgpack.

        A table is listed as (store name, ""), and a single field as (machine name, field name).
        """
        machine_name = self.kind.machine_name
        places = []
        for name, (_, values) in self.tables.items():
            if values.kind is bytes:
                places.append((f"{machine_name}.{name}", ""))
        for name, form in self.fields.items():
            if form.kind is bytes:
                places.append((machine_name, name))
        return places

    # The remaining methods serve old logs, in which every node ran each write. Such a log has
    # checksums of the source that wrote it, which tell whether a program can replay it.

    def codes(self, method: Method) -> tuple[int, int]:
        """Return a command's `code`, and a checksum of all source that the command reaches.

        They take milliseconds to compute, so they are cached.
        """
        if method.name not in self.known_codes:
            self.known_codes[method.name] = self.code(method), reach_of(method.function, self.kind)
        return self.known_codes[method.name]

    def code(self, method: Method) -> int:
        """Return a checksum of a command's code and the state's types.

        It is 0 if neither the command nor any class in the state has its source available.

        Old logs contain these checksums, so the formula must not change.
        """
        return self.codes_with(method, [[*map(repr, self.declared_types)]])[0]

    @property
    def declared_types(self) -> list[Any]:
        """The types in the state as they are written, with their type variables."""
        return [form.declared.kind for form in self.forms]

    def codes_with(self, method: Method, spellings: list[list[str]]) -> list[int]:
        """Return a command's `code` for each list of texts that may stand for `declared_types`."""
        classes = {cls for form in self.forms for cls in fingerprinted(form.declared)}
        total = fingerprint(method.function) + sum(map(fingerprint, classes))
        indexes = [*map(repr, self.indexes.values())]
        checksums = [zlib.crc32(" ".join(types + indexes).encode()) for types in spellings]
        # Fold the sum into 32 bits, avoiding 0, which means that the source is not available.
        return [(total + checksum) % (2**32 - 1) + 1 if total else 0 for checksum in checksums]


def shape_of(machine_class: type[Machine]) -> Shape:
    """The shape of a machine's class. Raises ConfigError if the class is invalid."""
    # We look only in the class itself, since a subclass must not inherit its base's shape.
    known = getattr(machine_class, "__dict__", {}).get("_shape")
    if known is None:
        check_class(machine_class)
        with _INSPECTING:
            known = machine_class.__dict__.get("_shape") or _inspect(machine_class)
            machine_class._shape = known
    return known


def _inspect(machine_class: type[Machine]) -> Shape:
    """Check a class, install the descriptors of its fields, and return its shape."""
    class_name = machine_class.__name__
    indexes = dict(inspect.getmembers(machine_class, lambda value: isinstance(value, Index)))
    base_hints = get_type_hints(Machine)
    all_hints = hints_of(machine_class, class_name)
    hints = {name: hint for name, hint in all_hints.items() if name not in base_hints}
    check_names(machine_class, hints)
    check_synchronous(machine_class.migrate, f"{class_name}.migrate")

    state = StateFields(machine_class)
    annotated = hints_of(machine_class, class_name, has_extras=True)
    for name, hint in hints.items():
        is_constant = get_origin(hint) is ClassVar or hint is ClassVar
        if not is_constant and name not in indexes:
            state.add(name, hint, annotated[name])
    mistakes = [
        *attribute_mistakes(machine_class, {*hints}),
        *version_mistakes(machine_class),
    ]

    methods = describe_commands(machine_class, _methods_of)
    timers = {}
    for name, hidden_write in state.timer_writes.items():
        timers[name] = describe_command(machine_class, name, hidden_write, _methods_of)
        state.table_classes[name] = partial(TimerTable, methods=methods)

    # An index names its table by the attribute, and not by the stored name.
    tables = {state.renamed.get(name, name): forms for name, forms in state.tables.items()}
    for name, index in indexes.items():
        mistakes += index.check(f"{class_name}.{name}", tables)

    # A record's dropped field is deleted by the record's form, and a whole field by the migration.
    drops = [path for path in machine_class.machine_drops if not state.drop_record_field(path)]
    migrations = field_migrations(machine_class, state.stored_names, drops)

    taken_names = {*hints, *base_hints, *state.stored_names.values(), "_shape"}
    implicit = implicit_fields(machine_class, taken_names)

    # All checks have passed, so the class can get its descriptors.
    for name, descriptor in (*state.descriptors.items(), *implicit.items()):
        setattr(machine_class, name, descriptor)
    return Shape(
        kind=machine_class,
        tables=state.tables,
        fields=state.single_values,
        defaults=state.defaults,
        methods=methods,
        indexes=indexes,
        converters=migrations,
        table_classes=state.table_classes,
        empties=frozenset(state.empties),
        implicit={name: field.form for name, field in implicit.items()},
        timers=timers,
        known_codes={},
        stated=state.renamed,
        drops=drops,
        mistakes=mistakes + state.mistakes,
        constants=frozenset(state.constants),
        former_fields=state.former_values,
    )


def _methods_of(machine_class: type[Machine]) -> Mapping[str, Method]:
    return shape_of(machine_class).methods
