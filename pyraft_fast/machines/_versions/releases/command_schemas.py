"""Describes the parameters and answers of commands, and compares them as `evolution` does fields.

Arguments travel by position. So if `pay(cents, tip)` becomes `pay(cents, fee, tip)`, the tip of an
older client or of a waiting timer arrives as a fee. And if `euros` becomes `cents`, only the author
knows whether an old 9 is still right.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.pydantic_classes.models import is_validated
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.catalog.history import CommandSchema
from pyraft_fast.machines._versions.schemas.annotation_advice import (
    declaration_apart,
    is_stated_new,
    last_name,
    stated_in,
)
from pyraft_fast.machines._versions.schemas.evolution import Evolution
from pyraft_fast.machines._versions.schemas.labels import Labels, labels, numbered, relabelings
from pyraft_fast.machines._versions.schemas.losses import Cause, Loss
from pyraft_fast.machines._versions.schemas.schema import (
    Type,
    alternatives_by_path,
    declared_paths,
    describe,
)

NUMBERS: Final = {"int", "float"}
TIMES: Final = {"datetime", "timedelta"}  # which take a number for seconds
WITH_GIVEN: Final = ": argument {} with its given fields"  # this text is stored


def command_schema(method: Method) -> CommandSchema:
    """Describe a command."""
    parameters = [(one.name, describe(one.form.codec)) for one in method.parameters]
    if method.more is not None:
        parameters.append((f"*{method.more.name}", describe(method.more.form.codec)))
    answer = method.answer.codec
    return CommandSchema(
        parameters, method.least, describe(answer), numbered(labels(answer, ": its answer"))
    )


def argument_paths(commands: Mapping[str, Any]) -> set[str]:
    """The paths of the fields in the arguments of these schemas, such as "add 2.note"."""
    types = {
        f"{name} {at}": described
        for name, schema in commands.items()
        for at, (_, described) in enumerate(schema.parameters, 1)
    }
    return {*declared_paths(types)} - types.keys()


def count_losses(command: str, old: CommandSchema, new: CommandSchema) -> Iterator[Loss]:
    """Yield a loss if some calls for `old` have too few arguments for `new`, or too many."""
    is_variadic = any(name.startswith("*") for name, _ in new.parameters)
    takes_fewer = len(new.parameters) < len(old.parameters) and not is_variadic
    if new.required_count > old.required_count or takes_fewer:
        yield Loss(Cause.RESHAPED, command, f"{command} takes another number of arguments")


def argument_losses(
    command: str, old: CommandSchema, new: CommandSchema, method: Method
) -> Iterator[Loss]:
    """Yield how `method`, whose schema is `new`, would refuse or misread arguments for `old`."""
    positions = {name: at for at, (name, _) in enumerate(new.parameters)}
    declared = filter(None, (*method.parameters, method.more))
    pairs = zip(old.parameters, new.parameters, declared, strict=False)
    for at, ((old_name, before), (name, after), parameter) in enumerate(pairs):
        if positions.get(old_name, at) != at:
            problem = f"{command} takes {old_name} at another position"
            yield Loss(Cause.REINTERPRETED, command, problem, "put new parameters last")
        elif old_name.lstrip("*") not in (parameter.name, parameter.former_name):
            line = f'{name}: Annotated[..., Stored(name="{old_name.lstrip("*")}")]'
            problem = f"{command} takes {name} in place of {old_name}"
            yield Loss(Cause.RENAMED, command, problem, f"If it means the same, declare `{line}`")
        problem = f"{command} takes another type for {name}"
        yield from _type_losses(problem, name, before, after, parameter.form)


def untyped_records(
    command: str, old: CommandSchema, new: CommandSchema, old_places: Labels, new_places: Labels
) -> Iterator[Loss]:
    """Yield a loss for each argument that one class sends with GIVEN, and one takes as a dict.

    The dict would get that as a key. The places are the command's options, with `given_places`.
    """
    pairs = zip(old.parameters, new.parameters, strict=False)
    for at, ((_, before), (name, after)) in enumerate(pairs, 1):
        place = WITH_GIVEN.format(at)
        if (place in old_places and _takes_as_dict(after, before)) or (
            place in new_places and _takes_as_dict(before, after)
        ):
            problem = f"{command} changes {name} between a record and a dict"
            yield Loss(Cause.REINTERPRETED, command, problem)


def given_places(method: Method) -> Labels:
    """The arguments whose records may have GIVEN, which a schema does not show."""
    return {
        WITH_GIVEN.format(at): {}
        for at, form in enumerate(method.forms, 1)
        if any(map(_may_send_given, form.traits.records))
    }


def _may_send_given(codec: RecordCodec) -> bool:
    has_optional_keys = issubclass(codec.cls, dict) and not all(
        field.is_required for field, _ in codec.fields
    )
    return has_optional_keys or is_validated(codec.cls)


def _takes_as_dict(receiver: Type, sender: Type) -> bool:
    def record_paths(described: Type) -> set[str]:
        paths = alternatives_by_path("", described)
        return {path for path in paths if any(name.startswith("record") for name in paths[path])}

    taken = alternatives_by_path("", receiver)
    return any(
        ("dict" in taken[path] and sent == path) or ("Any" in taken[path] and sent.startswith(path))
        for sent in record_paths(sender) - record_paths(receiver)
        for path in taken
    )


def answer_losses(
    command: str, old: CommandSchema, new: CommandSchema, method: Method
) -> Iterator[Loss]:
    """Yield how a caller that expects the answer of `old` would refuse or misread that of `new`."""
    yield from relabelings(command, old.answer_labels, new.answer_labels, "sent")
    problem = f"{command} returns another type"
    yield from _type_losses(problem, "answer", old.answer, new.answer, method.answer)


def is_silent(loss: Loss) -> bool:
    """Whether a call would go wrong without an error."""
    return loss.cause in (Cause.RENAMED, Cause.REINTERPRETED)


def _type_losses(problem: str, where: str, old: Type, new: Type, form: ValueType) -> Iterator[Loss]:
    if old == new or "Any" in old or "Any" in new:  # Any says nothing about the values
        return
    declared = alternatives_by_path(where, new)
    for path, before in alternatives_by_path(where, old).items():
        after = {*declared.get(path, ())}
        if NUMBERS.intersection(before) and after & TIMES and not after & NUMBERS:
            yield Loss(Cause.REINTERPRETED, path, f"{problem}, and would read a number as seconds")

    stated = stated_in(form, where)
    evolution = Evolution(stated=stated)
    evolution.compare(where, old, new)
    unstated = {
        path: described
        for path, described in evolution.added.items()
        if not is_stated_new(path, stated)
    }
    if evolution.removed and unstated:
        gone, came = min(evolution.removed), min(unstated)
        advice = (
            f'If it was renamed, give it `Stored(name="{last_name(gone)}")`; if that is another '
            f"field, declare `{declaration_apart(came, unstated[came])}`"
        )
        yield Loss(Cause.RENAMED, gone, f"{problem}, with {came} in place of {gone}", advice)
    elif evolution.losses or any(one.cause is Cause.NO_MEMBER for one in evolution.doubts):
        is_moved = any(loss.cause is Cause.REINTERPRETED for loss in evolution.losses)
        yield Loss(Cause.REINTERPRETED if is_moved else Cause.RESHAPED, where, problem)
