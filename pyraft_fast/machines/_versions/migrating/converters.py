"""Runs a program's `@converts` function on one stored value, and checks what it returns.

The result replaces the old value for good. So beyond its type, we check for mistakes that give a
valid value with the wrong content:

- a forgotten `return`;
- an enum member that was carried over by its number, which now means another member;
- a stored field that the converter has never seen, and so has lost;
- a timer whose arguments its write would misread.

The checks compare values as plain lists and dicts, since the old and new classes differ.
"""

import traceback
from collections.abc import Callable, Iterator, Mapping, Set
from copy import deepcopy
from decimal import Context, localcontext
from enum import Enum
from functools import cache, partial, wraps
from itertools import product
from typing import Any

from pyraft_fast._commands.running_loop import with_loop
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._output.redaction import without_message
from pyraft_fast._store.computed import Interrupted
from pyraft_fast._store.rules import QUIET_CONVERTERS
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.field_migrations import FieldMigration
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.machines._values.class_changes.walk import records_in
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.data.enum_translation import members_of
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.comparing.compatibility import timer_losses
from pyraft_fast.machines._versions.planning.plan import ReleasePlan
from pyraft_fast.machines._versions.planning.transition import Transition


def converted(
    converter: FieldMigration, form: ValueType, stored: Any, store_name: str, name: str
) -> Any:
    """Convert the stored value of the item `name`, and encode it as `form`. Raises CommandError."""
    try:
        notes = noting()
        new = form.keep(
            converter.function(converter.old.fetch(stored, notes)), None, has_limits=True
        )
        if notes.has_unknown and converter.checked_path:
            _check_kept(converter, form.traits.dropped, stored, new)
        return new
    except MemoryError, Interrupted:
        raise
    except BaseException as error:  # SystemExit too
        what = f"{converter.function.__name__} cannot convert {store_name}[{name!r}]"
        has_secrets = converter.old.traits.has_secrets and entry_allows(QUIET_CONVERTERS)
        if has_secrets and not _is_from_check(error):
            raise CommandError(f"{what}: {without_message(error)}") from None
        raise CommandError(f"{what}: {type(error).__name__}: {explained(error)}") from error


def _is_from_check(error: BaseException) -> bool:
    """Whether this module has raised an error, which then gives advice and quotes no secret."""
    *_, (frame, _) = traceback.walk_tb(error.__traceback__)
    return frame.f_globals is globals() and frame.f_code is not converted.__code__


def _check_kept(converter: FieldMigration, drops: Set[str], stored: bytes, new: Any) -> None:
    """Raise TypeError if the converter has lost a stored field that `drops` does not name.

    An `Order` may have a `note` from a newer caller, or from a release that only some nodes have
    had. The catalog knows of neither, and a converter that takes the old `Order` never sees it.
    """
    before = decode(stored)
    unseen = {}
    for record in records_in(converter.old.codec, before, converter.old.fetch(stored)):
        # `undeclared_at` gives the unknown fields that `drops` names, which may be lost.
        names = record.unknown.keys() - record.undeclared_at(drops)
        unseen[id(record.data)] = {name: f"{record.path}.{name}" for name in names}
    lost = {*_changed_fields(before, decode(new) if type(new) is bytes else new, unseen)}
    if lost:
        path = converter.checked_path + min(lost)
        name = path.rpartition(".")[2]
        raise TypeError(
            f"another release has stored {name!r}, which its parameter's type lacks; "
            f"declare it there with a default and pass it on, or delete it with drops=[{path!r}]"
        )


def _changed_fields(
    before: Any, after: Any, paths: Mapping[int, Mapping[Any, str]]
) -> Iterator[str]:
    """Yield those of `paths` whose fields differ or are gone in `after`.

    `paths` has the fields to compare, by the `id` of their record's data in `before` and by name.
    Records are paired by key or position, so a field also counts as gone if its record has moved.
    """
    later = _children_of(after)
    for key, child in _children_of(before).items():
        if key not in paths.get(id(before), ()):
            yield from _changed_fields(child, later.get(key), paths)
        elif repr(child) != repr(later.get(key)):  # NaN equals nothing
            yield paths[id(before)][key]


def _children_of(data: Any) -> dict[Any, Any]:
    if isinstance(data, list):
        return dict(enumerate(data))
    return data if isinstance(data, dict) else {}


def _checking_enums(converter: FieldMigration, form: ValueType) -> Callable[[Any], Any]:
    """Wrap a converter so that it fails if it has translated an enum's member by its value.

    BOOKED was 1, which may be HELD now. Both `State(old.value)` and pydantic then pick HELD. We
    raise if BOOKED still exists but is missing from the result, which has a member with its old
    value. If no enum of the same name was renumbered, the function is returned without this check.
    """

    def convert(old: Any) -> Any:
        before = {*_members_in(converter.old.root.lower(old, ENCODE))}
        new = converter.function(old)
        after = {*_members_in(form.root.lower(new, ENCODE))}

        old_members = [kind[name] for kind, name in before]
        for cls, name in after:
            for was in old_members:
                # `cls[...].name` resolves a name that has become an alias of another member.
                is_lost = was.name in cls.__members__ and (cls, cls[was.name].name) not in after
                if is_lost and was.value == cls[name].value:
                    raise TypeError(
                        f"{was!r} has become {cls[name]!r}; write {cls.__name__}[member.name]"
                    )
        return new

    return (
        wraps(converter.function)(convert)
        if _renumbers(converter.old, form)
        else converter.function
    )


def _renumbers(old: ValueType, new: ValueType) -> bool:
    """Whether a member has another value in an enum of the same name."""
    return any(
        member.value != after.__members__.get(name, member).value
        for before, after in product(old.traits.enums, new.traits.enums)
        if before.__name__ == after.__name__
        for name, member in before.__members__.items()
    )


def _members_in(data: Any) -> Iterator[tuple[Any, str]]:
    """Yield the class and name of each enum member in the data. A `Flag` gives its single flags.

    A set of the members would not do, since those of different `IntEnum`s can be equal.
    """
    if isinstance(data, Enum):
        known = type(data).__members__
        yield from ((type(data), one.name) for one in members_of(data) if one.name in known)
    elif isinstance(data, dict | list | tuple):
        for child in data.items() if isinstance(data, dict) else data:
            yield from _members_in(child)


def checked_converter(plan: ReleasePlan, field: str) -> FieldMigration:
    """The converter of a field, with checks for the mistakes that would lose data in silence."""
    release = plan.transition.release
    converter = release.written_shape.converters[field]
    table = release.tables.get(field)
    decimals = release.machine._work.decimals
    # A timer's arguments have the types of the write that it calls, so it gets its own checks.
    if isinstance(table, TimerTable):
        function = _checking_timers(converter, table, plan)
    else:
        function = _checking_enums(converter, release.view_of(field).form_of(field))
        if shared := _shared_classes(plan.transition, field):
            function = _noting_changes(converter._replace(function=function), plan, field, shared)
        if converter.returns_record:
            function = _refusing_none(function)

    path = field if table is None else f"{field}[]"
    return converter._replace(function=like_a_command(decimals, function), checked_path=path)


def _shared_classes(transition: Transition, field: str) -> set[type]:
    """The classes in a converted field that an unconverted one, or a timer, may hold too."""
    elsewhere: set[type] = set()
    for lineage in transition.lineage.program.lineages.values():
        release = transition.release if lineage is transition.lineage else lineage.newest
        shape = release.shape
        forms = [form for name, form in shape.value_types.items() if name not in release.migrated]
        if shape.timers:
            forms += [form for method in shape.methods.values() for form in method.forms]
        elsewhere.update(cls for form in forms for cls in form.classes)
    own = transition.release.shape.value_types[field].classes
    return elsewhere.intersection(own) - transition.converted_classes.keys()


def _noting_changes(
    converter: FieldMigration, plan: ReleasePlan, field: str, classes: Set[type]
) -> Callable[[Any], Any]:
    """Wrap a converter so that the plan learns which of these inner `classes` it changes.

    A record may have moved within its item. So it counts as changed if one of its fields has a
    value that no field of that name had before.
    """
    form = plan.transition.release.shape.value_types[field]

    @wraps(converter.function)
    def convert(old: Any) -> Any:
        before = {(name, text) for _, name, text in _record_values(converter.old, old)}
        names = {name for name, _ in before}
        new = converter.function(old)
        for cls, name, text in _record_values(form, new):
            if cls in classes and name in names and (name, text) not in before:
                plan.transition.converted_classes.setdefault(cls, field)
        return new

    return convert


def _record_values(form: ValueType, value: Any) -> Iterator[tuple[type, str, bytes]]:
    """Yield the class, the stored name and the encoded value of all fields of all records."""
    stored = form.keep(value)
    for record in (
        records_in(form.codec, decode(stored), form.fetch(stored)) if form.classes else ()
    ):
        for name, data in record.codec.by_name(record.data).items():
            yield record.codec.cls, name, encode(data)


def _checking_timers(
    converter: FieldMigration, table: TimerTable, plan: ReleasePlan
) -> Callable[[Any], Any]:
    """Wrap a converter of timers so that it must return calls which their writes accept.

    If a write would misread old arguments, the converter must not pass its timers on untouched.
    """
    transition = plan.transition
    losses_of = cache(partial(timer_losses, transition.release, entry=transition.old_entry))

    @wraps(converter.function)
    def convert(old: Timer) -> Timer:
        before = deepcopy(old)  # the converter may change it in place
        new = converter.function(old)
        # By returning an equal copy, the program confirms that the arguments are right as they are.
        if new is old and new == before:
            for loss in losses_of(old.command):
                advice = "change its arguments, or return a copy if they are right"
                raise CommandError(f"{loss}; {advice}")
            plan.note_passed_on(old.command)
        checked = table.checked(new)
        if checked.command not in table.calls.writes:
            raise CommandError(f"this program has no write called {checked.command!r}")
        return checked

    return convert


def _refusing_none(function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap a converter so that it fails if it returns None for a value.

    A forgotten `return` would turn every item of a `dict[str, Seat | None]` into None.
    """

    @wraps(function)
    def run(old: Any) -> Any:
        if (new := function(old)) is None and old is not None:
            raise TypeError("it has returned None, which its annotation does not allow")
        return new

    return run


def like_a_command(decimals: Context, function: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap a function so that it runs like a command, without access to the event loop.

    It also gets its own decimal context, so that its `prec = 4` cannot round anybody else's
    numbers.
    """

    @wraps(function)
    def run(value: Any) -> Any:
        with localcontext(decimals):
            return with_loop(None, function, value)

    return run
