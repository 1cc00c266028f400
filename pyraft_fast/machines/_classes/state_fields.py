"""Works out from a class's annotations how each of its fields is stored.

    orders: dict[str, Order]    a table, with a form for its keys and one for its values
    sold: int = 0               a single value, with a form, an encoded default and a descriptor
    timers: Timers              a table of timers, with a hidden write that runs them

A field has an `attribute` in its class, and a `name` under which it is stored. They differ after a
renaming, as in `total: Annotated[int, Stored(name="sold")]`. `where` names a field for errors.
"""

import dataclasses
import inspect
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from contextlib import suppress
from functools import partial
from typing import Annotated, Any, Final, get_args, get_origin

import msgspec
from msgspec.inspect import AnyType

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Command, Machine
from pyraft_fast.machines._classes.timer_table import firing
from pyraft_fast.machines._classes.timers import Timer, Timers
from pyraft_fast.machines._classes.type_hints import field_form, form_of_part, resolved_field
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._state.aliased_tables import AliasedTable
from pyraft_fast.machines._state.attributes import ImplicitField
from pyraft_fast.machines._state.containers import CounterTable, DefaultTable, PausedTtlTable
from pyraft_fast.machines._state.fields import Field
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.annotations.constraints import check_of
from pyraft_fast.machines._values.annotations.hints import Resolved
from pyraft_fast.machines._values.building.tree import PlainDataBuilder
from pyraft_fast.machines._values.class_changes.places import spellings_of
from pyraft_fast.machines._values.codecs import Choice, ItemsCodec, MapCodec
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.special_codecs.rare_codecs import factory_of
from pyraft_fast.machines._values.stored import split
from pyraft_fast.machines._values.table import Leases, Table
from pyraft_fast.machines._values.traits.keys import KeyTraits
from pyraft_fast.machines._values.value_type import ValueType

DICTS: Final = (dict, Table, Leases, MutableMapping, Mapping, defaultdict, Counter)
NO_DEFAULT: Final = inspect.Parameter.empty  # a field has no default, not even None
# The hidden single value that holds the state's version, in a machine that states one.
VERSION: Final = "@version"


class StateFields:
    """Collects the annotated fields of a class. Raises ConfigError."""

    def __init__(self, machine_class: type[Machine]) -> None:
        self._class = machine_class

        # By attribute.
        self.stored_names: dict[str, str] = {}
        self.descriptors: dict[str, Field | AliasedTable] = {}  # those to install in the class

        # By stored name.
        self.renamed: dict[str, str] = {}  # the attributes with a `Stored(name=...)`
        self.tables: dict[str, tuple[ValueType, ValueType]] = {}  # the forms of keys and values
        self.table_classes: dict[str, Callable[..., StoredDict]] = {}
        self.timer_writes: dict[str, Command[Any, Any, Any]] = {}
        self.single_values: dict[str, ValueType] = {}
        self.defaults: dict[str, Any] = {}  # encoded
        self.constants: set[str] = set()  # the `Final` fields, which follow their class's value
        # The single values of release 0.11, in their order. They include each aliased dict.
        self.former_values: dict[str, ValueType] = {}
        self.empties: set[str] = set()  # the collections that declare no default
        self.mistakes: list[str] = []  # declarations that would have no effect

        if machine_class.machine_version:
            form = ValueType(int, machine_class.__name__)
            self.single_values[VERSION] = self.former_values[VERSION] = form

    def add(self, attribute: str, hint: Any, annotated: Any) -> None:
        """Add a field. `hint` is its bare type, and `annotated` its type with the metadata."""
        annotated, stored = split(annotated)  # takes out the `Stored(...)`, if there is one
        where = f"{self._class.__name__}.{attribute}"
        default = _default(self._class, attribute)
        if _is_field_specifier(default):
            raise ConfigError(
                f"{where}: a machine is no dataclass or model, so it takes no field(...). Leave "
                "that out, since lists, sets and dicts begin empty, or write the default itself"
            )

        name = (stored and stored.name) or attribute
        if name in self.stored_names.values():
            raise ConfigError(f"{where}: another field is stored as {name!r}")
        self.stored_names[attribute] = name
        if stored and stored.name:
            self.renamed[name] = attribute
        # `Stored(missing=...)` gives the value for a state that lacks the field, as a default does.
        if stored is not None and stored.missing is not msgspec.UNSET:
            default = stored.missing

        resolved = resolved_field(self._class, attribute, annotated)
        origin = get_origin(resolved.hint) or resolved.hint
        if origin is Index:
            raise ConfigError(f'{where}: say what it orders, as in = Index("seats", "price")')
        if origin is Timers:
            if default is not NO_DEFAULT:
                raise ConfigError(f"{where}: timers need no default; set them in a write")
            timers = ValueType(Timer, where, new_builder=PlainDataBuilder)
            self.tables[name] = ValueType(str, where), timers
            self.timer_writes[name] = Command(
                firing(attribute), is_write=True, waits=False, is_internal=True
            )
        elif (get_origin(hint) or hint) in DICTS:
            if default is not NO_DEFAULT and default:
                raise ConfigError(f"{where}: a dict begins empty; fill it in a command")
            keys, values = _table_forms(self._class, attribute, hint, annotated)
            self.tables[name] = keys, values
            self.table_classes[name] = _table_class(where, origin, default, values)
            self.mistakes += _ignored_declarations(where, annotated, origin, default, keys)
        elif origin in (Table, Leases):
            self._add_aliased_table(name, where, annotated, resolved, default)
        else:
            form = field_form(self._class, attribute, hint, annotated, where)
            self.former_values[name] = form
            if origin in DICTS and _is_like_table(form):
                # One that cannot be a table, as with a default that has items, stays one value.
                with suppress(ConfigError):
                    self._add_aliased_table(name, where, annotated, resolved, default)
                    self.descriptors[attribute] = AliasedTable(name, attribute, default)
                    return
            self.single_values[name] = form
            self.descriptors[attribute] = Field(name, default)
            self._add_default(where, name, default)
            if Final in (hint, get_origin(hint)):
                self.constants.add(name)

    def _add_aliased_table(
        self, name: str, where: str, annotated: Any, resolved: Resolved, default: Any
    ) -> None:
        """Add a dict that is declared through an alias, a type variable or `Final`."""
        if default is not NO_DEFAULT and default:
            raise ConfigError(f"{where}: a dict begins empty; fill it in a command")
        key, value = _item_types(resolved.hint)
        keys = form_of_part(key, f"{where}, its keys", resolved.scope)
        values = form_of_part(value, where, resolved.scope)
        _check_keys(keys, where)
        origin = get_origin(resolved.hint) or resolved.hint
        for mistake in _ignored_declarations(where, annotated, origin, default, keys):
            raise ConfigError(mistake)
        self.table_classes[name] = _table_class(where, origin, default, values)
        self.tables[name] = keys, values

    def _add_default(self, where: str, name: str, default: Any) -> None:
        """Encode a field's default. A collection without one begins empty."""
        form = self.single_values[name]
        if default is NO_DEFAULT and isinstance(form.codec, ItemsCodec | MapCodec):
            self.empties.add(name)
            self.defaults[name] = form.keep(factory_of(form.codec)())
        elif default is not NO_DEFAULT:
            try:
                self.defaults[name] = form.keep(default)
            except (msgspec.ValidationError, TypeError) as error:
                raise ConfigError(
                    f"{where}: the default {default!r} does not fit {form.title}: "
                    f"{explained(error)}"
                ) from None

    def drop_record_field(self, path: str) -> bool:
        """Handle an entry of `drops`, which names data to delete. Raises ConfigError.

        For a field of a record, such as "tickets[].legacy", we tell the field's type and return
        True. "[]" stands for each item of a dict or list. For a whole field of the machine, such as
        "tickets", we return False, and leave it to the migration.
        """
        attribute = re.split(r"[.[]", path)[0]  # the machine's field: "tickets"
        name = self.stored_names.get(attribute, attribute)
        rest = path[len(attribute) :]
        if name in self.tables and rest.startswith("[]") and "." in rest:
            self._drop_inside(self.tables[name][1], f"{attribute}[]", rest[2:])
            if name in self.former_values:
                self._drop_inside(self.former_values[name], attribute, rest)
        elif name in self.single_values and "." in rest:
            self._drop_inside(self.single_values[name], attribute, rest)
        elif rest:
            raise ConfigError(
                f"{self._class.__name__} cannot drop {path!r}: name a removed field of the records "
                'in one of its fields, as in "tickets[].legacy"'
            )
        return bool(rest)

    def _drop_inside(self, form: ValueType, start: str, given: str) -> None:
        """Tell a type to delete the field at the path `given`. `start` is the path to that type."""
        spellings = spellings_of(form.codec, given)
        valid_paths = [path for path, is_valid in spellings.items() if is_valid]

        # A path that this type lacks is kept as given, since a converter's old type may have it.
        form.traits.dropped.update(valid_paths or [given])
        if spellings and not valid_paths:
            self.mistakes.append(
                f"{self._class.__name__} drops nothing at {start + given!r}; to drop that field at "
                f"every depth, write {start + min(spellings)!r}"
            )


def _table_forms(
    machine_class: type[Machine], attribute: str, hint: Any, annotated: Any
) -> tuple[ValueType, ValueType]:
    """Return the forms of a dict's keys and values."""
    where = f"{machine_class.__name__}.{attribute}"
    if get_origin(annotated) is Annotated:
        annotated = get_args(annotated)[0]

    bare_types, annotated_types = _item_types(hint), _item_types(annotated)
    keys = field_form(
        machine_class, attribute, bare_types[0], annotated_types[0], f"{where}, its keys"
    )
    values = field_form(machine_class, attribute, bare_types[1], annotated_types[1], where)
    _check_keys(keys, where)
    return keys, values


def _item_types(hint: Any) -> list[Any]:
    """The types of a dict's keys and values."""
    # A bare `dict` counts as `dict[str, Any]`, and the values of a `Counter` are integers.
    implied_value = int if Counter in (hint, get_origin(hint)) else Any
    return [*(get_args(hint) or [str]), implied_value][:2]


def _is_like_table(form: ValueType) -> bool:
    """Whether a table could do all that a dict does which is stored as one value of this form.

    A table has no constraints as a whole, and cannot tell the key 7 from "7".
    """
    if not isinstance(form.root, MapCodec) or isinstance(form.root.key, Choice):
        return False
    keys = KeyTraits(form.root.key)
    return not (keys.has_mixed_scalars or AnyType in keys.scalar_types)


def _check_keys(keys: ValueType, where: str) -> None:
    """Raise ConfigError for a type whose text cannot identify an item."""
    # An opaque type can be a key only if it has no parts (its codec is `PseudoScalar`) and is
    # immutable, like `Path`.
    if keys.traits.is_unknown_to_msgspec and not (
        isinstance(keys.codec, PseudoScalar) and keys.is_frozen
    ):
        raise ConfigError(f"{where}: {keys.title} can be a value, but not a key")
    # `traits.stated` lists the key's fields with a `Stored(name=...)`. An item is found by the text
    # of its key, which includes the names of those fields. With other names, a lookup would miss
    # the stored item.
    if keys.traits.stated:
        raise ConfigError(f"{where}: the fields of a key cannot be renamed without a migration")


def _ignored_declarations(
    where: str, annotated: Any, origin: Any, default: Any, keys: ValueType
) -> Iterator[str]:
    """Describe the parts of a dict's declaration that a table cannot honour."""
    # Items are stored one by one, so nothing checks a constraint like `MaxLen` on the dict.
    metadata = [*get_args(annotated)[1:]] if get_origin(annotated) is Annotated else []
    if metadata and check_of(dict, metadata, is_argument=False):
        yield (
            f"{where}: only constraints on its keys and values are checked; check the dict as a "
            "whole in the writes that change it"
        )

    # Keys are compared by their stored text, so a handwritten `__eq__` has no effect. A generated
    # one has a file name like "<string>", or no Python code at all.
    for cls in keys.classes:
        code = getattr(cls.__eq__, "__code__", None)
        is_generated = getattr(code, "co_filename", "<").startswith("<")
        if not is_generated:
            yield (
                f"{where} compares keys by their fields, and would ignore {cls.__name__}.__eq__; "
                "remove that method, and give equal keys the same fields, as with .lower()"
            )

    if isinstance(default, dict) and type(default) not in (dict, origin):
        given = type(default).__name__
        advice = f"declare it as {given}[...]" if type(default) in DICTS else "leave it out"
        yield f"{where} acts as its annotation says, and would ignore the {given}: {advice}"


def _table_class(
    where: str, origin: Any, default: Any, values: ValueType
) -> Callable[..., StoredDict]:
    """Return the constructor of the view for a dict, as its annotation `origin` asks."""
    if origin is not defaultdict:
        return {Counter: CounterTable, Leases: PausedTtlTable}.get(origin, StoredDict)
    try:
        factory = getattr(default, "default_factory", None) or factory_of(values.codec)
    except TypeError:
        raise ConfigError(
            f"{where}: say what a missing key has, as in = defaultdict(lambda: ...)"
        ) from None
    return partial(DefaultTable, factory=factory)


def _is_field_specifier(default: Any) -> bool:
    """Whether this comes from the `field` of dataclasses or msgspec, or pydantic's `Field`."""
    is_pydantic = type(default).__module__ == "pydantic.fields"
    return is_pydantic or isinstance(default, (dataclasses.Field, type(msgspec.field())))


def _default(machine_class: type[Machine], name: str) -> Any:
    """A field's default, or NO_DEFAULT."""
    value = inspect.getattr_static(machine_class, name, NO_DEFAULT)
    # If a base class has been inspected already, a descriptor has taken the default's place.
    return value.default if isinstance(value, Field | ImplicitField | AliasedTable) else value
