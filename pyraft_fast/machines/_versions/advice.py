"""Warnings and advice about a release. Nothing here decides what is stored or refused.

Some releases are safe for the data, but probably not what their author meant: a `migrate` that can
never run, or a field that is gone while its data stay. A node logs `warnings` about those.
`with_remedy` adds the fix to a refusal that `plan` or `result_checks` has decided on.
"""

from __future__ import annotations

from collections.abc import Iterator

from pyraft_fast._base.serialization import packb
from pyraft_fast.machines._versions.annotation_advice import RENAMED
from pyraft_fast.machines._versions.compatibility import call_losses, is_timers
from pyraft_fast.machines._versions.labels import REDECLARE
from pyraft_fast.machines._versions.lineage import Lineage
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.schema import TABLE, Type


def unclaimed(machine: str) -> str:
    """The warning about a stored machine that the program lacks."""
    return (
        f"this node holds the state of a machine {machine!r}, which this program does not have; "
        f"if its class was renamed, keep the name, as in class New(Machine, name={machine!r})"
    )


def warnings(lineage: Lineage) -> Iterator[str]:
    """The differences between a machine's state and its classes that a node should log."""
    name, newest = lineage.name, lineage.newest
    yield from _undeclared(lineage)
    if newest.version == 1 and "migrate" in vars(newest.shape.kind):
        yield (
            f"{name}.migrate never runs, because its class has version 1; give it a higher one, or "
            "fill a new machine from the `migrate` of another"
        )
    if lineage.next and newest.repeats_migrate:
        yield (
            f"{name} inherits `migrate` through a mixin, so it runs again for version "
            f"{newest.version}; if it must not, override it"
        )
    if lineage.next and lineage.version not in lineage.releases:
        yield (
            f"{name} has version {lineage.version}, whose class this program lacks. Make sure that "
            f"version {lineage.next.version} still has all of its converters and its `migrate`"
        )

    yield from stopped_timers(lineage)
    yield from misread_calls(lineage)
    if lineage.next:
        yield from unconverted(lineage.next)
    for field in _overruled_defaults(lineage):
        yield (
            f"{name}.{field} keeps the default that it has had so far; to give it the new one, "
            "assign it in a write or in `migrate`"
        )


def _overruled_defaults(lineage: Lineage) -> list[str]:
    """The single values that were never set, and whose recorded default overrules the class's.

    If `limit: int = 10` becomes 20, the catalog keeps the 10, so that all nodes read the same.
    `shape.defaults` then has the 20, and `fields.defaults` the 10. Both are encoded.
    """
    release = lineage.releases.get(lineage.entry.version)
    if release is None or lineage.conflict:
        return []
    fields = release.machine._fields
    return [
        name
        for name, stored in release.shape.defaults.items()
        if name not in fields.data
        and packb(stored) != packb(fields.defaults[name])
        # Different bytes may decode to equal values, as when a record has gained a field. With
        # a generated default we cannot compare them, since each decoding may differ.
        and not fields.forms[name].has_generated
        and fields.forms[name].fetch(stored) != fields.forms[name].fetch(fields.defaults[name])
    ]


def _left_behind(lineage: Lineage) -> list[str]:
    """The top-level fields that were removed with their data kept, and are not declared again."""
    # A path with a "." names a field of a record, as in "orders[].note".
    whole_fields = [path for path in lineage.entry.removed if "." not in path]
    return [field for field in whole_fields if field not in lineage.newest.schema]


def _undeclared(lineage: Lineage) -> Iterator[str]:
    version = lineage.version
    if version < lineage.newest.version:  # a migration has yet to deal with them
        return
    for field in _left_behind(lineage):
        yield (
            f"{lineage.name}.{field} is no longer declared, and its data stay; if no later release "
            f"needs them, give the class version={version + 1} and drops=[{field!r}] to delete "
            f"them, with since={version} and the present class in earlier=[...]. "
            f"Version {version + 1} must not repeat the converters, `migrate` or `drops` of "
            f"version {version}, which have run already"
        )


def stopped_timers(lineage: Lineage) -> Iterator[str]:
    """Warnings about the timers in removed fields.

    A class that removes a field with waiting timers is normally refused, but a rollback is not.
    """
    for field in _left_behind(lineage):
        if is_timers(lineage.entry.removed[field]):
            yield (
                f"the timers in {lineage.name}.{field} do not run while no release declares that "
                "field; those that are overdue by then will run at once"
            )


def misread_calls(lineage: Lineage) -> Iterator[str]:
    """Warn about commands that have renumbered an enum, but still accept the old callers.

    A command accepts them if its `since` covers the stored version. We check the newest class,
    which this program's callers use. Without a pending migration there is nothing to warn of:
    within one version, `conflicts` refuses such a change.
    """
    if lineage.next is None:
        return
    for change in call_losses(lineage.newest, lineage.entry):
        yield (
            f"{lineage.name}.{change}, so the other release's callers would get another member. "
            "Keep the numbers, or take `since` off that command"
        )


def unconverted(release: Release) -> Iterator[str]:
    """Warnings about fields without a converter that hold the same class as a converted one."""
    shape, forms = release.shape, release.shape.value_forms
    # `classes` lists the record classes in a type, with the outermost first. If `Order.price` now
    # means cents in `orders`, it probably does so in `archive` too.
    converted = {
        form.classes[0]: field
        for field, form in forms.items()
        if field in shape.converters and form.classes
    }
    for field in sorted(forms.keys() - release.migrated):
        for cls in forms[field].classes:
            if cls in converted:
                yield (
                    f"{shape.kind.machine_name}.{field} has no converter, but holds {cls.__name__} "
                    f"like {converted[cls]}; if its meaning has changed, write a "
                    f"@converts({shape.attribute(field)!r}) too"
                )


def with_remedy(loss: str, release: Release, field: str, stored: Type) -> str:
    """Return `loss` together with the change to the program that would avoid it.

    `stored` is the field's stored type. Some losses come with advice from `evolution`, which we
    recognise by its words, and only add to.
    """
    attribute = release.shape.attribute(field)
    # RENAMED begins the advice to declare a rename. If `minutes` has become `seconds`, that alone
    # would turn 2 minutes into 2 seconds. So we suggest a converter first.
    if field in release.schema and RENAMED in loss:
        convert = f"If its unit or meaning has changed, write a @converts({attribute!r})."
        return loss.replace(RENAMED, f"{convert} {RENAMED}")
    if "Stored(missing=" in loss:
        return f"{loss}, or compute it with a @converts({attribute!r})"
    # These already say what to do: add an annotation, or declare an enum member again.
    if "Stored(" in loss or REDECLARE in loss:
        return loss

    if field not in release.schema:
        dropping = f"delete all of it with drops=[{field!r}]"
        return f"{loss}; declare it again, carry it over with @converts, or {dropping}"
    is_table = field in release.tables
    has_other_keys = is_table and loss.startswith(f"{field}.keys()")
    if is_table != (TABLE in stored) or has_other_keys:  # a converter changes only values
        remedy = (
            f"keep {field} as it was, fill a field with another name from it in `migrate`, and "
            f"delete the old one with drops=[{field!r}]"
        )
        if is_table:
            remedy += ". If its items expire, copy that too, with `seconds_left` and `expire`"
        return f"{loss}; {remedy}"

    how = f"call self.{attribute}.clear()" if is_table else f"set self.{attribute}"
    return (
        f"{loss}; keep the data with a @converts({attribute!r}) that returns the new type. To "
        f"discard all of {attribute} instead, {how} in `migrate`"
    )
