"""The verdicts that compare a class's migration with those that the data have been through.

Each converter, `migrate` and `drops` must run exactly once. One that is added or edited after the
switch would never run, and one that is copied into the next version would run twice. And a class
that goes back to earlier code must undo the migrations since then.
"""

from collections.abc import Iterator

from pyraft_fast.machines._versions.catalog.history import ConverterStep, Steps
from pyraft_fast.machines._versions.comparing.verdicts import Verdict, accepting, refused
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.schema import alternatives_by_path, field_of_path


def compare(transition: Transition, is_final: bool) -> Iterator[Verdict]:
    """Yield a verdict for each step that would run never or twice, or that is not undone."""
    stored = transition.lineage.releases.get(transition.old_version)
    if stored is not None:
        yield from _never_run(transition, stored)
    if transition.is_migration:
        yield from _run_twice(transition, stored, is_final)
        yield from _former_types(transition, is_final)
    if transition.is_migration and stored is not None:
        yield from _step_back(transition, stored, is_final)


def _never_run(transition: Transition, stored: Release) -> Iterator[Verdict]:
    """Refuse the class of the data's version for steps that differ from those that have run."""
    entry, own, machine = transition.old_entry, stored.steps, transition.lineage.name
    if entry.history is None or not transition.will_serve or transition.accepts(own.line, stored):
        return
    done = entry.history.steps_to(own.version)
    if done is None and not entry.has_options:  # release 0.12 does not record that none has run
        return
    done = done or Steps(own.version)

    def late(path: str, step: str) -> Verdict:
        return refused(
            path,
            f"{machine} has version {own.version} already, so {step} would never run. Move it to "
            f"a new class with version={own.version + 1}, since={own.version} and the running "
            f"class in earlier=[...]. If these data do not need it, {accepting(own.line)}",
        )

    def is_edited(name: str, code: int, recorded: int) -> bool:
        pairs = (code, recorded), (own.logic[name], done.logic.get(name, 0))
        differs = any(ours and theirs and ours != theirs for ours, theirs in pairs)  # 0 is unknown
        return differs and own.version > 1 and not transition.may_be_running(stored)

    for field, converter in own.converters.items():
        ran = done.converters.get(field)
        if ran is None and transition.has_data(converter.source):
            yield late(field, f"its converter {converter.name}")
        elif ran and transition.has_data(field) and is_edited(field, converter.code, ran.code):
            yield late(field, f"the edit of its converter {converter.name}")
    for field in own.drops:
        if field not in done.drops and transition.has_data(field):
            yield late(field, f"its drops=[{field!r}]")
    if own.migrate is not None and any(map(transition.holds, entry.schema)):
        if done.migrate is None:
            yield late("", "its `migrate`")
        elif is_edited("", own.migrate, done.migrate):
            yield late("", "the edit of its `migrate`")


def _run_twice(transition: Transition, stored: Release | None, is_final: bool) -> Iterator[Verdict]:
    """Refuse the steps that the class has copied or inherited from an earlier version."""
    release, past = transition.release, transition.past
    own = release.steps

    def again(path: str, step: str, steps: Steps, remedy: str) -> Verdict:
        return refused(
            path,
            f"{step} of {transition.lineage.name} has run for version {steps.version}, and would "
            "change the data a second time. If you have only copied it, delete it; otherwise "
            + remedy,
        )

    for field, converter in own.converters.items():
        last = next((one for one in reversed(past) if converter.source in one.converters), None)
        if last is None or not transition.holds(converter.source):
            continue
        if _is_same(converter, last.converters[converter.source]):
            yield again(field, f"the converter {converter.name}", last, "rename it")
        elif stored is not None and _takes_older_class(release, field, stored):
            remedy = f"let it take the class of version {stored.version}"
            yield again(field, f"a converter like {converter.name}", last, remedy)

    if past and past[-1].version == transition.old_version:
        for field in filter(transition.holds, sorted({*own.drops} & {*past[-1].drops})):
            yield again(field, f"drops=[{field!r}]", past[-1], "clear that field in `migrate`")

    last = next((one for one in reversed(past) if one.migrate is not None), None)
    is_repeated = last is not None and own.migrate and own.migrate == last.migrate
    if last and is_repeated and is_final and any(map(transition.written_names, release.schema)):
        remedy = f"write one that acts only `if version == {transition.old_version}`"
        yield again("", "the `migrate`", last, remedy)


def _is_same(converter: ConverterStep, other: ConverterStep) -> bool:
    return (converter.name, converter.code) == (other.name, other.code)


def _takes_older_class(release: Release, field: str, stored: Release) -> bool:
    """Whether a converter takes the record from which the `stored` class has converted already."""
    converter = release.shape.converters[field]
    before = stored.shape.converters.get(converter.source)
    taken = converter.old.classes[:1]
    if before is None or not taken:
        return False
    return before.old.classes[:1] == taken != stored.shape.value_types[converter.source].classes[:1]


def _is_converted(transition: Transition, field: str, is_final: bool) -> bool:
    """Whether a migration deals with all values of a field, or its `migrate` may yet do so."""
    if field in transition.migrated or not transition.holds(field):
        return True
    may_rewrite = transition.runs_migrate and field in transition.release.schema
    return may_rewrite and (not is_final or transition.is_rewritten(field))


def _former_types(transition: Transition, is_final: bool) -> Iterator[Verdict]:
    """Refuse a field that gets back the type which it had before a conversion, as after a revert.

    Cents can be read as floats, but the class with floats has meant euros.
    """
    release, schema = transition.release, transition.old_entry.schema
    latest = {path: steps for steps in transition.past for path in steps.former_types}
    for path, steps in latest.items():
        former = steps.former_types[path]
        field = field_of_path(path)
        stored = alternatives_by_path(field, schema.get(field, {})).get(path)
        declared = alternatives_by_path(field, release.schema.get(field, {})).get(path)
        if stored != former == declared and not _is_converted(transition, field, is_final):
            line = f"@converts({release.shape.attribute(field)!r})"
            yield refused(
                field,
                f"{path} is {' | '.join(former)} again, as before version {steps.version} "
                f"converted it. Convert it back with {line}, which may return its values as "
                "they are",
            )


def _step_back(transition: Transition, stored: Release, is_final: bool) -> Iterator[Verdict]:
    """A class that inherits from an older version must convert what was converted since then.

    class V2(V1, earlier=[V1])    turns euros into cents
    class V3(V1, earlier=[V2])    means euros, so it must turn them back
    class V4(V2, earlier=[V3])    means cents, but what it inherits does not run again
    """
    release, version = transition.release, transition.old_version
    base = _inherited_version(transition, stored)
    if base is None or base == version:
        return
    since = [steps for steps in transition.past if steps.version > base]
    # Neither the catalog nor the program may know the migration that led to the stored version.
    is_known = since or stored.shape.kind.machine_earlier
    if not (is_known or transition.converters or transition.runs_migrate):
        yield refused(
            "",
            f"this class inherits from version {base} of {transition.lineage.name}, but the data "
            f"have been migrated to version {version}. Convert them back with @converts, or give "
            "the class an empty `migrate` if they need no change",
        )

    converters = {name: one for steps in since for name, one in steps.converters.items()}
    # We cannot see what a `migrate` has changed. That of a step back may have undone any converter.
    migrating = [steps.version for steps in since if steps.migrate is not None]
    releases = transition.lineage.releases
    classes = [releases[at].shape.kind for at in migrating if at in releases]
    if base in releases and not all(issubclass(cls, releases[base].shape.kind) for cls in classes):
        converters |= releases[base].steps.converters

    for field in sorted(converters):
        if not _is_converted(transition, field, is_final):
            line = repr(release.shape.attribute(field))
            if field not in release.schema:  # it has been moved here
                line = f"{converters[field].source!r}, source={field!r}"
            yield refused(
                field,
                f"version {version} has converted {field} since the class that this one inherits "
                "from, whose converter does not run again; give this class its own "
                f"@converts({line})",
            )
    if migrating and not transition.runs_migrate:
        yield refused(
            "",
            f"a `migrate` has changed the data since version {base}, from which this class "
            "inherits. Give this class a `migrate` that changes them back, or an empty one if they "
            "need no change. To repeat an inherited one, call `super().migrate(version)` there",
        )


def _inherited_version(transition: Transition, stored: Release) -> int | None:
    """The latest version so far from which the new class inherits, if any.

    A base that it shares with the `stored` class counts only if the program lists it as a version.
    """
    listed = {one.shape.kind for one in transition.lineage.releases.values()}
    versions = [
        getattr(cls, "machine_version", 0) or 1
        for cls in transition.release.shape.kind.__mro__[1:]
        if getattr(cls, "machine_name", None) == transition.lineage.name
        and (cls in listed or cls not in stored.shape.kind.__mro__)
    ]
    return max((at for at in versions if at <= transition.old_version), default=None)
