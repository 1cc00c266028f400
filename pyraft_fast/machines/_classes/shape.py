"""Inspects a machine's class, once, to find its state and its commands.

`shape_of(Shop)` returns a `Shape`, from which nodes and clients learn all that they need about the
class. It has three parts:

- The fields, which `StateFields` collects from the annotations.
- A `Method` for each command, with its types and the versions whose callers it serves.
- A `FieldMigration` for each `@converts`.

Much of the code looks for mistakes that would lose data later, such as a list without an
annotation, which no other node would see. Inspection also changes the class: each field that is not
a dict becomes a `Field` descriptor, which reads the stored value.

Start reading at `_inspect`, which calls the other sections in turn.

Each annotation is read twice: as a bare `hint`, such as `int`, and as `annotated` or `full`, such
as `Annotated[int, Gt(0)]`. `bind` fills in the type variables of a generic base class. A
`ValueType` takes the bound hint, a text for errors (`where`), the hint as it was declared, and the
bound full annotation. Its `scope` says where to look up quoted names.

A *fingerprint* is a checksum of a function's or class's source, or 0 if that is not available.
"""

from __future__ import annotations

import dataclasses
import inspect
import re
import threading
import zlib
from collections import ChainMap, Counter, defaultdict, deque
from collections.abc import Callable, Collection, Iterator, Mapping, MutableMapping
from contextlib import suppress
from functools import partial
from itertools import pairwise
from types import FunctionType
from typing import Annotated, Any, ClassVar, Final, NamedTuple, get_args, get_origin, get_type_hints

import msgspec

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.reach import reach_of
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import (
    Command,
    Converter,
    Machine,
    check_class,
    check_names,
    with_fresh_defaults,
)
from pyraft_fast.machines._classes.timers import Timer, Timers, TimerTable, firing
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._state.attributes import ImplicitField, implicit_fields
from pyraft_fast.machines._state.containers import CounterTable, DefaultTable, PausedTtlTable
from pyraft_fast.machines._state.tables import Field, StoredDict
from pyraft_fast.machines._values.arguments import ArgumentIntake, intake_of, reading
from pyraft_fast.machines._values.codecs import ItemsCodec, MapCodec
from pyraft_fast.machines._values.constraints import check_of
from pyraft_fast.machines._values.fingerprinted import fingerprinted
from pyraft_fast.machines._values.foreign import Custom
from pyraft_fast.machines._values.hints import bind, scope_of
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.models import is_record
from pyraft_fast.machines._values.places import spellings_of
from pyraft_fast.machines._values.rare_codecs import factory_of
from pyraft_fast.machines._values.records import is_frozen
from pyraft_fast.machines._values.stored import split
from pyraft_fast.machines._values.table import Leases, Table
from pyraft_fast.machines._values.value_type import ValueType

logger = get_logger(__name__)

DICTS: Final = (dict, Table, Leases, MutableMapping, Mapping, defaultdict, Counter)
NO_DEFAULT: Final = inspect.Parameter.empty  # a field has no default, not even None
# The field with the state's version, in a machine that states one.
VERSION: Final = "@version"
# `_inspect` changes the class, so only one thread may run it. It also inspects earlier versions, so
# the lock is reentrant.
_INSPECTING: Final = threading.RLock()


class Parameter(NamedTuple):
    """A parameter of a command."""

    name: str
    form: ValueType
    read: Callable[..., Any]  # turns a word into its value
    is_needed: bool  # it has no default
    intake: ArgumentIntake | None  # validates and completes arguments, if the type needs that


class Method(NamedTuple):
    """One command of a machine; `more` is its `*args` parameter."""

    name: str  # as clients call it, in lower case
    # The function as its class defines it.
    function: Callable[..., Any]
    is_write: bool
    waits: bool  # it may call `self.wait`
    grows: bool  # it may need more memory, and so is refused at the memory limit
    parameters: tuple[Parameter, ...]
    more: Parameter | None
    answer: ValueType
    signature: inspect.Signature
    since: int  # the first version of the machine in which it has this meaning
    keywords: tuple[str, ...]  # its last parameters, which Python callers must name
    is_internal: bool  # only the node's own program may call it
    skipped: tuple[range, ...]  # exceptions to `since`; see `_skipped` and `_unless_renumbered`
    is_idle: bool  # its author says that most calls change nothing

    def serves(self, version: int) -> bool:
        """Whether the command means the same in `version`, which must not be a later one."""
        return self.since <= version and not any(version in gap for gap in self.skipped)

    @property
    def forms(self) -> list[ValueType]:
        """The types of its parameters."""
        return [parameter.form for parameter in (*self.parameters, self.more) if parameter]

    @property
    def pinned(self) -> str:
        """The name with the first version that has this meaning, as in "orders.add@2".

        A node refuses a call by that name if its command has another meaning.
        """
        first = self.since
        while not self.serves(first):
            first += 1
        return f"{self.name}@{first}"

    @property
    def numbers(self) -> dict[str, set[int]]:
        """The integer values of the enum members in its arguments and answer, by member name.

        Several enums may have a member of one name. The set is empty if none is an integer.
        """
        numbers: dict[str, set[int]] = defaultdict(set)
        for cls in {cls for form in (*self.forms, self.answer) for cls in form.traits.enums}:
            for name, member in cls.__members__.items():
                numbers[name] |= {member.value} if isinstance(member.value, int) else set()
        return numbers

    @property
    def least(self) -> int:
        """The minimum number of arguments."""
        parameters = self.parameters
        count = len(parameters)
        while count and not parameters[count - 1].is_needed:
            count -= 1
        return count

    @property
    def most(self) -> int:
        """The maximum number of arguments, or 0 with `*args`, as in the handler table.

        A method without parameters has 0 too. Only `more` tells the two cases apart.
        """
        return 0 if self.more is not None else len(self.parameters)

    @property
    def help(self) -> str:
        """The text for COMMAND DOCS: the syntax and the first line of the docstring."""
        names = [parameter.name for parameter in self.parameters]
        words = [*names[: self.least], *(f"[{name}]" for name in names[self.least :])]
        words += [] if self.more is None else [f"[{self.more.name} ...]"]
        first = (self.function.__doc__ or "").strip().partition("\n")[0]
        line = " ".join([self.name.upper(), *words])
        return f"`{line}`: {first or 'A command of this program.'}"

    @property
    def positional(self) -> Callable[..., Any]:
        """The function, with all parameters in the order of a command's words."""
        function = with_fresh_defaults(self.function)
        keywords = self.keywords
        count = 1 + len(self.parameters) - len(keywords)  # the 1 is for `self`

        def call(*args: Any) -> Any:
            return function(*args[:count], **dict(zip(keywords, args[count:], strict=False)))

        return call if keywords else function

    def with_forms(self, replace: Callable[[ValueType], ValueType]) -> Method:
        """The same command, whose arguments and answer are written with other codecs."""
        parameters = tuple(one._replace(form=replace(one.form)) for one in self.parameters)
        more = self.more and self.more._replace(form=replace(self.more.form))
        return self._replace(parameters=parameters, more=more, answer=replace(self.answer))

    def words(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], is_stored: bool = False
    ) -> list[Any]:
        """A call from Python as the words of a command. Raises TypeError as the method would.

        The words end with the last argument that is given, since an older node may lack the later
        parameters. With `is_stored`, which is for timers, a call that skips a parameter or passes a
        keyword-only one gets all remaining defaults too. Any other timer stores no defaults, and
        gets those of the release that runs it.
        """
        # Binding is slow, so we skip it for a call that has a valid number of positional arguments.
        if kwargs or self.keywords or not self.least <= len(args) <= (self.most or len(args)):
            bound = self.signature.bind(*args, **kwargs)
            args = bound.args
            if bound.kwargs:  # an earlier parameter was left out, or some are keyword-only
                names = list(self.signature.parameters)
                last_given = max(map(names.index, bound.kwargs))
                bound.apply_defaults()
                args = (*bound.args, *bound.kwargs.values())
                if not is_stored:
                    args = args[: last_given + 1]

        forms = [parameter.form for parameter in self.parameters]
        if self.more is not None:
            forms += [self.more.form] * (len(args) - len(forms))
        return [self.name, *(form.word(arg) for form, arg in zip(forms, args, strict=False))]


class FieldMigration(NamedTuple):
    """The converter of one field. It takes the values of the field `source`, of the type `old`."""

    source: str
    old: ValueType
    function: Callable[[Any], Any]
    # The function is annotated to return a record. If it turns a value into None, the migration
    # takes that for a forgotten `return`, and fails.
    returns_record: bool

    # The names of the fields in the new type's records. It is empty here, and `_versions` sets it.
    # Old data may already have such a field although `old` does not declare it, because another
    # release has written it. The conversion must not lose that field.
    kept: frozenset[str] = frozenset()


class Shape(NamedTuple):
    """A machine's state and commands. Fields have the names under which they are stored."""

    kind: type[Machine]
    # The types of each table's keys and values.
    tables: Mapping[str, tuple[ValueType, ValueType]]
    fields: dict[str, ValueType]
    defaults: dict[str, Any]  # as they are stored
    methods: Mapping[str, Method]  # by the name in the class
    indexes: Mapping[str, Index[Any]]
    steps: Mapping[str, FieldMigration]  # by the field that they fill
    table_classes: Mapping[str, Callable[..., StoredDict]]  # the constructor of each table's view
    # The collections that declare no default, and so begin empty. At early agreement levels they
    # begin without a value, so `_legacy` must tell them from those with a default.
    empties: frozenset[str]
    # The fields without an annotation, such as `count = 0`. Their types are not in the catalog.
    implicit: dict[str, ValueType]
    timers: Mapping[str, Method]  # the hidden writes that run timers, by field
    known_codes: dict[str, tuple[int, int]]  # the cache of `codes`, by command

    # `Annotated[int, Stored(name="old")]` lets a renamed attribute keep its stored name. This maps
    # each such stored name to its attribute.
    stated: dict[str, str]

    # The stored names of the whole fields that a migration deletes. Dropped fields of records are
    # in their form's `traits.dropped` instead.
    drops: list[str]

    def attribute(self, field: str) -> str:
        """A field's name in the class."""
        return self.stated.get(field, field)

    @property
    def value_forms(self) -> dict[str, ValueType]:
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
        parts = [
            (f"{machine_name}.{name}", "")
            for name, (_, table) in self.tables.items()
            if table.kind is bytes
        ]
        return parts + [
            (machine_name, name) for name, field in self.fields.items() if field.kind is bytes
        ]

    def codes(self, method: Method) -> tuple[int, int]:
        """Return a command's `code`, and a fingerprint of all source that the command reaches.

        Old logs name the code that wrote them by these checksums. They take milliseconds to
        compute, so they are cached.
        """
        if method.name not in self.known_codes:
            self.known_codes[method.name] = self.code(method), reach_of(method.function, self.kind)
        return self.known_codes[method.name]

    def code(self, method: Method) -> int:
        """Return a checksum of a command's code and the state's types, or 0 without source.

        Old logs contain these checksums, so the formula must not change.
        """
        total = fingerprint(method.function)
        # `declared` is the type as it is written, before `bind` has filled in its type variables.
        forms = [form.declared for form in self.forms]
        classes = dict.fromkeys(cls for form in forms for cls in fingerprinted(form))
        types = [repr(form.kind) for form in forms] + [*map(repr, self.indexes.values())]
        for cls in classes:
            total += fingerprint(cls)
        # Fold the sum into 32 bits, avoiding 0, which means that the source is not available.
        return (total + zlib.crc32(" ".join(types).encode())) % (2**32 - 1) + 1 if total else 0


def shape_of(kind: type[Machine]) -> Shape:
    """The shape of a machine's class. Raises ConfigError if the class is invalid."""
    # We look only in the class itself, since a subclass must not inherit its base's shape.
    known = getattr(kind, "__dict__", {}).get("_shape")
    if known is None:
        check_class(kind)
        with _INSPECTING:
            known = kind.__dict__.get("_shape") or _inspect(kind)
            kind._shape = known
    return known


def _inspect(kind: type[Machine]) -> Shape:
    """Check a class, install the descriptors of its fields, and return its shape."""
    indexes = dict(inspect.getmembers(kind, lambda value: isinstance(value, Index)))
    base = get_type_hints(Machine)
    hints = {name: hint for name, hint in _hints(kind, kind.__name__).items() if name not in base}
    check_names(kind, hints)
    _warn_of_missing_version(kind)
    _check_synchronous(kind.migrate, f"{kind.__name__}.migrate")

    state = StateFields(kind)
    annotated = _hints(kind, kind.__name__, has_extras=True)
    for name, hint in hints.items():
        if not (get_origin(hint) is ClassVar or hint is ClassVar or name in indexes):
            state.add(name, hint, annotated[name])
    _check_unannotated(kind, {*hints})  # a ClassVar says that it is a constant

    methods = _methods(kind)
    # A table of timers needs the commands that it may call, which are known only now.
    state.table_classes.update(dict.fromkeys(state.timers, partial(TimerTable, methods=methods)))

    # An index names its table by the attribute, and not by the stored name.
    tables = {state.stated.get(name, name): forms for name, forms in state.tables.items()}
    for name, index in indexes.items():
        index.check(f"{kind.__name__}.{name}", tables)

    # `drop` registers the dropped fields of records with their types. Whole fields remain here.
    drops = [name for name in kind.machine_drops if not state.drop(name)]
    steps = _steps(kind, state.names, drops)
    for step, advice in _repeated_steps(kind, state.names.values()):
        logger.warning(
            "%s is also in the version before, so it changes the data a second time. If you have "
            "only copied it, delete it before you deploy; otherwise %s",
            step,
            advice,
        )

    # A class attribute without an annotation, such as `count = 0`, becomes a field too if its value
    # is immutable and can be stored. The set has the names that are already taken.
    implicit = implicit_fields(kind, {*hints, *base, *state.names.values(), "_shape"})
    # All checks have passed, so the class can get its descriptors.
    for name, place in (*state.places.items(), *implicit.items()):
        setattr(kind, name, place)
    return Shape(
        kind=kind,
        tables=state.tables,
        fields=state.fields,
        defaults=state.defaults,
        methods=methods,
        indexes=indexes,
        steps=steps,
        table_classes=state.table_classes,
        empties=frozenset(state.empties),
        implicit={name: field.form for name, field in implicit.items()},
        timers=state.timers,
        known_codes={},
        stated=state.stated,
        drops=drops,
    )


def _warn_of_missing_version(kind: type[Machine]) -> None:
    """Warn if a subclass of a versioned machine states no version, since none is inherited."""
    if kind.machine_version:
        return
    for parent in kind.__mro__[1:]:
        stated = vars(parent)
        if stated.get("machine_name") == kind.machine_name and stated["machine_version"] > 1:
            logger.warning(
                "%s states no version, so it takes the data of version 1 without the migration of "
                "%s; repeat version= and earlier=",
                kind.__name__,
                parent.__name__,
            )


# Fields


class StateFields:
    """Collects the annotated fields of a class, as `Shape` describes them. Raises ConfigError."""

    def __init__(self, kind: type[Machine]) -> None:
        self._kind = kind
        self.names: dict[str, str] = {}  # each attribute's stored name
        self.stated: dict[str, str] = {}  # the reverse, only for those with `Stored(name=...)`
        self.tables: dict[str, tuple[ValueType, ValueType]] = {}
        self.fields = {VERSION: ValueType(int, kind.__name__)} if kind.machine_version else {}
        self.defaults: dict[str, Any] = {}
        self.places: dict[str, Field] = {}  # the descriptors to install in the class, by attribute
        self.table_classes: dict[str, Callable[..., StoredDict]] = {}
        self.empties: set[str] = set()
        self.timers: dict[str, Method] = {}

    def add(self, attribute: str, hint: Any, annotated: Any) -> None:
        """Add a field. `annotated` is its type with the metadata."""
        kind = self._kind
        origin = get_origin(hint)
        # `stored` is the annotation's `Stored(...)`, or None.
        (annotated, stored) = split(annotated)
        where = f"{kind.__name__}.{attribute}"
        default = _default(kind, attribute)
        if _is_field_specifier(default):
            raise ConfigError(
                f"{where}: a machine is no dataclass or model, so it takes no field(...). Leave "
                "that out, since lists, sets and dicts begin empty, or write the default itself"
            )

        name = (stored and stored.name) or attribute
        if name in self.names.values():
            raise ConfigError(f"{where}: another field is stored as {name!r}")
        self.names[attribute] = name
        if stored and stored.name:
            self.stated[name] = attribute
        # `Stored(missing=...)` gives the value for a state that lacks the field, as a default does.
        if stored is not None and stored.missing is not msgspec.UNSET:
            default = stored.missing

        if Index in (hint, origin):
            raise ConfigError(f'{where}: say what it orders, as in = Index("seats", "price")')
        if Timers in (hint, origin):
            # Timers are a table, with a hidden write of the same name that runs them. That write
            # has neither `waits` nor `grows`, whatever the options of the timer's command are.
            if default is not NO_DEFAULT:
                raise ConfigError(f"{where}: timers need no default; set them in a write")
            self.tables[name] = ValueType(str, where), ValueType(Timer, where)
            fire = Command(firing(attribute), is_write=True, waits=False, is_internal=True)
            self.timers[name] = _method(kind, name, fire)
        elif hint in DICTS or origin in DICTS:
            if default is not NO_DEFAULT and default:
                raise ConfigError(f"{where}: a dict begins empty; fill it in a command")
            _, values = self.tables[name] = _table(kind, attribute, hint, annotated)
            self.table_classes[name] = _table_class(where, origin or hint, default, values)
        else:
            full = bind(annotated, kind, attribute)
            self.fields[name] = ValueType(
                bind(hint, kind, attribute), where, hint, full, scope=scope_of(kind, attribute)
            )
            self.places[attribute] = Field(name, default)
            self._add_default(where, name, default)

    def _add_default(self, where: str, name: str, default: Any) -> None:
        """Encode a field's default. A collection without one begins empty."""
        form = self.fields[name]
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

    def drop(self, path: str) -> bool:
        """Handle an entry of `drops`, which names data to delete. Raises ConfigError.

        For a field of a record, such as "tickets[].legacy", we tell the field's type and return
        True. "[]" stands for each item of a dict or list. For a whole field of the machine, such as
        "tickets", we return False, and leave it to the migration.
        """
        first = re.split(r"[.[]", path)[0]  # the machine's field: "tickets"
        name = self.names.get(first, first)
        rest = path[len(first) :]
        if name in self.tables and rest.startswith("[]") and "." in rest:
            self._drop_inside(self.tables[name][1], f"{first}[]", rest[2:])
        elif name in self.fields and "." in rest:
            self._drop_inside(self.fields[name], first, rest)
        elif rest:
            raise ConfigError(
                f"{self._kind.__name__} cannot drop {path!r}: name a removed field of the records "
                'in one of its fields, as in "tickets[].legacy"'
            )
        return bool(rest)

    def _drop_inside(self, form: ValueType, start: str, given: str) -> None:
        """Tell a type to delete the field at the path `given`. `start` is the path to that type."""
        # The program may abbreviate a path, as with ".at.x" for ".at[0].x". `spellings_of` finds
        # the full paths that it may mean, and says of each whether `given` is a *proper*, or valid,
        # way to name it. It is not if it enters a class from inside that class. For comments whose
        # replies are comments, ".replies[].spam" must be written as ".spam".
        spellings = spellings_of(form.codec, given)
        proper = [path for path, is_proper in spellings.items() if is_proper]

        # A path that this type lacks is kept as given, since a converter's old type may have it.
        form.traits.dropped.update(proper or [given])
        if spellings and not proper:
            logger.warning(
                "%s drops nothing at %r; to drop that field at every depth, write %r",
                self._kind.__name__,
                start + given,
                start + min(spellings),
            )


def _table(
    kind: type[Machine], name: str, hint: Any, annotated: Any
) -> tuple[ValueType, ValueType]:
    """The types of the keys and values of a dict."""
    where = f"{kind.__name__}.{name}"
    if get_origin(annotated) is Annotated:
        annotated, *metadata = get_args(annotated)
        # Items are stored one by one, so nothing checks a constraint like `MaxLen` on the dict.
        if check_of(dict, metadata, is_argument=False):
            logger.warning("%s: only constraints on its keys and values are checked", where)

    def form_of(bare: Any, full: Any, place: str) -> ValueType:
        return ValueType(
            bind(bare, kind, name), place, bare, bind(full, kind, name), scope=scope_of(kind, name)
        )

    # A bare `dict` counts as `dict[str, Any]`, and the values of a `Counter` are integers.
    implied_value = int if Counter in (hint, get_origin(hint)) else Any
    bare_types = [*(get_args(hint) or [str]), implied_value]
    full_types = [*(get_args(annotated) or [str]), implied_value]
    keys = form_of(bare_types[0], full_types[0], f"{where}, its keys")
    values = form_of(bare_types[1], full_types[1], where)

    # A *foreign* type is one that msgspec does not know. It can be a key only if it has no parts
    # (its codec is `Custom`) and is immutable, like `Path`.
    if keys.traits.is_foreign and not (isinstance(keys.codec, Custom) and keys.is_frozen):
        raise ConfigError(f"{where}: {keys.title} can be a value, but not a key")
    # `traits.stated` lists the key's fields with a `Stored(name=...)`. An item is found by the text
    # of its key, which includes the names of those fields. With other names, a lookup would miss
    # the stored item.
    if keys.traits.stated:
        raise ConfigError(f"{where}: the fields of a key cannot be renamed without a migration")

    # Keys are compared by their stored text, so a handwritten `__eq__` has no effect. A generated
    # one has a file name like "<string>", or no Python code at all.
    for cls in keys.classes:
        code = getattr(cls.__eq__, "__code__", None)
        is_generated = getattr(code, "co_filename", "<").startswith("<")
        if not is_generated:
            logger.warning("%s compares keys by fields, and ignores %s.__eq__", where, cls.__name__)
    return keys, values


def _table_class(
    where: str, origin: Any, default: Any, values: ValueType
) -> Callable[..., StoredDict]:
    """Return the constructor of the view for a dict, as its annotation `origin` asks."""
    if isinstance(default, dict) and type(default) not in (dict, origin):
        given = type(default).__name__
        is_offered = type(default) in DICTS
        advice = f"declare it as {given}[...]" if is_offered else "leave it out"
        logger.warning(
            "%s acts as its annotation says, and ignores the %s: %s", where, given, advice
        )

    if origin is not defaultdict:
        # `Leases` is a table whose items do not age while the cluster is down.
        return {Counter: CounterTable, Leases: PausedTtlTable}.get(origin, StoredDict)
    try:
        factory = getattr(default, "default_factory", None) or factory_of(values.codec)
    except TypeError:
        raise ConfigError(
            f"{where}: say what a missing key has, as in = defaultdict(lambda: ...)"
        ) from None
    return partial(DefaultTable, factory=factory)


# Migrations


def _converters(kind: type[Machine]) -> Iterator[tuple[str, Converter]]:
    """Yield the converters that belong to a class's own version, with their names.

    In `class V3(V2)`, the converters of V2 and of its bases have run already, and must not run
    again. Those of a mixin do count. A mixin is a base with another name and no version.
    """
    version = kind.machine_version
    earlier = set[type]()
    for base in kind.__mro__[1:]:
        stated = getattr(base, "machine_version", version)
        # A base is an earlier version if it states another one. A base that states none counts as
        # version 1 if it has our name, and otherwise as a mixin.
        if stated != version and (stated or getattr(base, "machine_name", "") == kind.machine_name):
            earlier.update(base.__mro__)
    # A first version has nothing to convert, so it ignores inherited converters. We still yield
    # those in its own body, so that `_steps` refuses them.
    own = [cls for cls in kind.__mro__ if cls not in earlier] if version > 1 else [kind]

    for name, member in ChainMap(*map(dict, map(vars, own))).items():
        # A bare `@converts` takes the function for the field's name, and so leaves its decorator, a
        # `partial`, in the class.
        if isinstance(member, partial) and member.func is Converter:
            raise ConfigError(f'{kind.__name__}.{name} names no field, as in @converts("seats")')
        if isinstance(member, staticmethod | classmethod | FunctionType):
            member = inspect.unwrap(member)  # type: ignore[arg-type]  # a decorator above ours
        if isinstance(member, Converter):
            # A migration's plan reports the converters in `unclaimed` as never running. One under
            # another decorator is still in that set, since its `__set_name__` was not called.
            Converter.unclaimed.discard(member)
            yield name, member


def _steps(
    kind: type[Machine], fields: dict[str, str], drops: list[str]
) -> dict[str, FieldMigration]:
    """Check a class's converters, and return them by the stored name of the field that they fill.

    `fields` has the stored name of each attribute.
    """
    steps: dict[str, FieldMigration] = {}
    used = [*drops]
    for name, member in _converters(kind):
        where = f"{kind.__name__}.{name}"
        hints = _hints(member.function, where)
        parameters = [*inspect.signature(member.function).parameters]
        if kind.machine_version < 2:
            raise ConfigError(f"{where}: a class that converts data needs version=2 or higher")
        if member.field not in fields or name in fields:
            raise ConfigError(f"{where} must convert a field, and have a name that no field has")
        if len(parameters) != 1 or parameters[0] not in hints:
            raise ConfigError(f"{where} must take only the old value, as in (old: OldType)")

        field = fields[member.field]
        # `converts` sets `source` to the attribute's name if none is given. The old values are then
        # under the field's stored name. Any other `source` is taken as a stored name.
        source = field if member.source == member.field else member.source
        old = _hint_with_stored(member.function, parameters[0], hints[parameters[0]], where)
        steps[field] = FieldMigration(
            source,
            ValueType(old, where, scope=(member.function,)),
            member.function,
            is_record(hints.get("return")),
        )
        # This is a set, so that a converter that keeps its field's name counts only once.
        used += {field, source}

    for name in used:
        if used.count(name) > 1:
            raise ConfigError(f"{kind.__name__} converts or drops {name!r} more than once")
    return steps


def _repeated_steps(kind: type[Machine], fields: Collection[str]) -> Iterator[tuple[str, str]]:
    """The steps of a migration that the version before has too, and how to keep each on purpose.

    A new version often starts as a copy of the last one's file, with its migration still in it.
    """

    def traits(converter: Converter) -> tuple[Any, ...]:
        function = converter.function
        return (
            converter.field,
            function.__name__,
            fingerprint(function),
            str(function.__annotations__),
        )

    # Version 1 has no migration that could have been copied.
    for earlier in (cls for cls in kind.machine_earlier if getattr(cls, "machine_version", 0) > 1):
        before = [traits(converter) for _, converter in _converters(earlier)]
        for name, converter in _converters(kind):
            if traits(converter) in before:
                yield f"{kind.__name__}.{name}", "rename it"
        code = fingerprint(kind.migrate) if "migrate" in vars(kind) else 0
        if code and code == fingerprint(earlier.migrate):
            yield f"{kind.__name__}.migrate", "let it act only `if version == ...`"
        # Dropping a name again does harm only if it is still a field, and so may have new data.
        for name in sorted({*kind.machine_drops} & {*earlier.machine_drops} & {*fields}):
            yield f"drops=[{name!r}] of {kind.__name__}", "clear that field in `migrate`"


# Annotations and attributes


def _hint_with_stored(function: Any, name: str, hint: Any, where: str) -> Any:
    """Return `hint`, or the full annotation of `name` if that has a `Stored`.

    Constraints do not apply to answers or to old values, so the bare `hint` usually suffices. But a
    `Stored(name=...)` sets the name by which the data identify a class in a union.
    """
    annotated = _hints(function, where, has_extras=True).get(name)
    return annotated if "Stored(" in repr(annotated) else hint


def _is_field_specifier(default: Any) -> bool:
    """Whether this comes from the `field` of dataclasses or msgspec, or pydantic's `Field`."""
    is_pydantic = type(default).__module__ == "pydantic.fields"
    return is_pydantic or isinstance(default, (dataclasses.Field, type(msgspec.field())))


def _default(kind: type[Machine], name: str) -> Any:
    """A field's default, or NO_DEFAULT."""
    value = inspect.getattr_static(kind, name, NO_DEFAULT)
    # If a base class has been inspected already, a descriptor has taken the default's place.
    return value.default if isinstance(value, Field | ImplicitField) else value


def _hints(source: Any, where: str, has_extras: bool = False) -> dict[str, Any]:
    try:
        return get_type_hints(source, include_extras=has_extras)
    except NameError as error:
        raise ConfigError(
            f"{where}: {error}: a machine's types must be available in its module at run time"
        ) from None


def _check_unannotated(kind: type[Machine], known: set[str]) -> None:
    """Refuse class attributes that look like state and would differ from node to node."""
    for name, value in vars(kind).items():
        is_ours = name in known or name.startswith("__")
        if not is_ours and isinstance(value, list | dict | set | bytearray):
            raise ConfigError(
                f"{kind.__name__}.{name} would not be replicated; to make it part of the state, "
                f"annotate it, as in {name}: {type(value).__name__}[...]; a constant needs ClassVar"
            )
        cls = type(value)
        if not is_ours and (cls is deque or (is_record(cls) and not is_frozen(cls))):
            logger.warning(
                "changes to %s.%s would be lost: annotate it with its type to make it part of the "
                "state, or with ClassVar if it is a constant",
                kind.__name__,
                name,
            )
        if _wraps_command(name, value):
            logger.warning(
                "%s.%s is no command, because another decorator is above @write or @read; move it "
                "below",
                kind.__name__,
                name,
            )


def _wraps_command(name: str, value: Any) -> bool:
    """Whether an attribute is a decorator's wrapper around the command of the same name."""
    inner = [inspect.getattr_static(value, "__wrapped__", None)]
    if isinstance(value, FunctionType):
        for cell in value.__closure__ or ():
            with suppress(ValueError):  # the cell is empty
                inner.append(cell.cell_contents)
    return any(type(wrapped) is Command and wrapped.__name__ == name for wrapped in inner)


def _check_synchronous(function: Callable[..., Any], called: str) -> None:
    """Raise ConfigError for a coroutine or generator, whose body would run after the command."""
    tests = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
    if any(test(function) for test in tests):
        raise ConfigError(f"{called} must finish before it returns: make it a plain method")


# Commands


def _methods(kind: type[Machine]) -> dict[str, Method]:
    """Describe all commands of a class, by attribute. Raises ConfigError."""
    methods = {
        name: _method(kind, name, value)
        for name, value in inspect.getmembers(kind, lambda value: isinstance(value, Command))
    }
    if not methods:
        raise ConfigError(f"{kind.__name__} has no commands: mark methods with @write and @read")
    for name, other in pairwise(sorted(methods, key=str.lower)):
        # An alias such as `ADD = add` is allowed, since both names run the same function.
        if name.lower() == other.lower() and methods[name].function is not methods[other].function:
            raise ConfigError(f"{kind.__name__} has {name} and {other}, but commands ignore case")
    return methods


def _method(kind: type[Machine], name: str, command: Command[Any, Any, Any]) -> Method:
    """Describe the command that is the attribute `name` of a class. Raises ConfigError."""
    called = f"{kind.machine_name}.{name.lower()}"
    _check_synchronous(command.method, called)
    signature = signature_of(command.method)
    hints = _hints(command.method, called)
    annotated = _hints(command.method, called, has_extras=True)
    scope = command.method, kind
    without_self = [*signature.parameters.values()][1:]

    parameters: list[Parameter] = []
    more = None
    for declared in without_self:
        if declared.name not in hints:
            raise ConfigError(
                f"{called}: annotate the type of {declared.name!r}, as in {declared.name}: str"
            )
        what = f"{called}: {declared.name}"
        hint = hints[declared.name]
        full = bind(annotated[declared.name], kind, name)
        form = ValueType(bind(hint, kind, name), what, hint, full, is_argument=True, scope=scope)
        intake = intake_of(form, what)
        parameter = Parameter(
            declared.name, form, reading(form, what), declared.default is declared.empty, intake
        )
        if declared.kind is declared.VAR_KEYWORD or more is not None:
            raise ConfigError(
                f"{what} has no fixed position among the words of a command: take a list or a "
                "dict in place of *args and **kwargs"
            )
        if declared.kind is declared.VAR_POSITIONAL:
            more = parameter
        else:
            parameters.append(parameter)

    keywords = [
        name
        for name, parameter in signature.parameters.items()
        if parameter.kind is parameter.KEYWORD_ONLY
    ]

    # Callers get a signature without `self`, whose annotations are types and not text.
    typed_parameters = [
        parameter.replace(annotation=annotated[parameter.name]) for parameter in without_self
    ]
    signature = signature.replace(
        parameters=typed_parameters,
        return_annotation=annotated.get("return", signature.return_annotation),
    )
    returned = _hint_with_stored(command.method, "return", hints.get("return", Any), called)
    answer = ValueType(bind(returned, kind, name), f"{called}, its answer", scope=scope)

    version = kind.machine_version or 1
    since = _since(kind, name, command)
    if type(since) is not int or not 1 <= since <= version:
        raise ConfigError(f"{called}: since must be a version from 1 to {version}, not {since!r}")

    method = Method(
        name=called,
        function=command.method,
        is_write=command.is_write,
        waits=command.waits,
        grows=command.grows,
        parameters=tuple(parameters),
        more=more,
        answer=answer,
        signature=signature,
        since=since,
        keywords=tuple(keywords),
        is_internal=command.is_internal,
        skipped=_skipped(kind, name),
        is_idle=command.is_idle,
    )
    return _unless_renumbered(kind, name, method) if since < version else method


def _since(kind: type[Machine], name: str, command: Command[Any, Any, Any]) -> int:
    """The command's own `since`, or else that of the nearest class that has the command.

    A base class does not vouch for a command that its subclass adds or overrides.
    """
    if command.since is not None:
        return command.since
    for cls in kind.__mro__:
        since: int | None = vars(cls).get("machine_since")
        if since is not None and inspect.getattr_static(cls, name, None) is command:
            return since
    return kind.machine_version or 1


def _unless_renumbered(kind: type[Machine], name: str, method: Method) -> Method:
    """Return the method without support for the versions that number its enums differently.

    Members are sent by value. If version 2 inserts VIOLA before CELLO, `auto()` renumbers them, and
    a CELLO from version 1 would arrive as a VIOLA. That breaks the promise of `since`, so we
    exclude the last such version and all before it, and warn.
    """
    numbers = method.numbers
    if not numbers:
        return method

    last = 0
    member = ""
    for cls in _all_earlier(kind):
        old = shape_of(cls).methods.get(name)
        version = cls.machine_version or 1
        if old is not None and last < version < kind.machine_version and method.serves(version):
            for other, sent in old.numbers.items():
                # Both versions have a member of this name, but with different numbers. They are
                # sets because several enums of one command may have such a member.
                if sent and numbers.get(other) and sent.isdisjoint(numbers[other]):
                    last = version
                    member = other
    if not last:
        return method

    logger.warning(
        "%s does not serve callers of version %d in spite of `since`, because %s has another "
        "number there",
        method.name,
        last,
        member,
    )
    return method._replace(skipped=(*method.skipped, range(method.since, last + 1)))


def _all_earlier(kind: type[Machine]) -> list[type[Machine]]:
    """Return the classes that a machine names as `earlier`, and those that they name in turn."""
    classes = [kind]
    for later in classes:  # the list grows during the loop
        # We skip a class that is no machine. `_versions.release` reports that mistake.
        earlier = (cls for cls in later.machine_earlier if hasattr(cls, "machine_version"))
        classes += [cls for cls in earlier if cls not in classes]
    return classes[1:]


def _skipped(kind: type[Machine], name: str) -> tuple[range, ...]:
    """Return the versions that an inherited command does not serve, in spite of its `since`.

    Take `class V4(V2, earlier=[V3])`, where V2 has a command with `since=1`. That promise was made
    before version 3, which may have changed the meaning. So version 3 is skipped, unless its own
    command serves version 2.
    """
    bases: Any = (cls for cls in kind.__mro__[1:] if issubclass(cls, Machine) and name in dir(cls))
    base = None if name in vars(kind) else next(bases, None)
    # Only a command that is inherited from a class of the same machine can have such a gap.
    if base is None or base.machine_name != kind.machine_name:
        return ()

    # `last` becomes the latest version that is known to have the base's meaning. The versions
    # between that and ours are skipped.
    last = base.machine_version or 1
    for cls in sorted(kind.machine_earlier, key=lambda cls: cls.machine_version):
        method = shape_of(cls).methods.get(name)
        if method and method.serves(last):
            last = max(last, cls.machine_version)
    # The base may have inherited the command too, with gaps of its own.
    return *_skipped(base, name), range(last + 1, kind.machine_version)
