"""Builds the `CommandRunner` that parses a call's arguments and runs one version of a method.

`CommandRunner` is compiled, and on the path of every call. So all that can be decided in advance is
decided here, above all how little work each argument needs. A write's arguments were validated on
its caller's node (`_preparation`), and need only be decoded. A read's must be validated too.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._store.words import Words
from pyraft_fast.machines._classes.machine import NothingYet
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._execution.missing_defaults import MissingDefaultCheck
from pyraft_fast.machines._execution.runner import CommandRunner
from pyraft_fast.machines._values.arguments import OtherClasses
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.admission import admit
from pyraft_fast.machines._versions.serving.lineage import Lineage
from pyraft_fast.machines._waiting import waiting


def make_runner(
    lineage: Lineage,
    release: Release,
    method: Method,
    executor: MachineExecutor,
    others: OtherClasses,
) -> CommandRunner:
    """Return the object that runs `method`, which belongs to the class of `release`."""
    transaction = lineage.transaction
    unparsed_classes = [_unparsed_class(method, parameter) for parameter in method.parameters]
    parsers = [parser_of(method, parameter, others) for parameter in method.parameters]
    variadic_parser = None if method.more is None else parser_of(method, method.more, others)

    def block_caller(words: Words, nothing: NothingYet) -> Wait:
        return waiting(lineage, runner, executor, words, nothing, method.is_write)

    runner: CommandRunner = CommandRunner(
        transaction,
        release.machine,
        method.name,
        method.positional,
        unparsed_classes,
        parsers,
        variadic_parser,
        method.answer,
        block_caller,
        method.waits,
        partial(admit, lineage, release, method),
    )

    # This program's own callers use the newest class, and send this name. A read may answer them
    # with that class's objects, which is faster than plain data.
    if release is lineage.newest:
        runner.pinned_name = method.pinned
    if method.is_write and release.version > 1:  # no migration leads to version 1
        runner.default_check = _missing_default_check(method)
    return runner


def _unparsed_class(method: Method, parameter: Parameter) -> Any:
    """Return the class, such as `int`, whose instances can skip the parser, or None.

    A form `is_simple` if its values need no decoding. An *intake* validates an argument, and fills
    in its generated defaults. A parameter has one only if decoding is not enough for it.
    """
    needs_validation = not method.is_write and parameter.intake is not None
    return parameter.form.kind if parameter.form.is_simple and not needs_validation else None


def parser_of(method: Method, parameter: Parameter, others: OtherClasses) -> Callable[..., Any]:
    """Return the function that decodes a parameter's words. A read's validates them too."""
    reader, intake = parameter.reader, parameter.intake
    if method.is_write:
        return reader.for_write(others) if parameter.form.has_records else reader.read
    if parameter.form.has_records:
        return reader.for_read(others, has_limits=intake is not None)
    return reader.read if intake is None else intake.accept


def _missing_default_check(method: Method) -> MissingDefaultCheck | None:
    """Build the check for missing generated defaults, or return None if no argument has any.

    A migration may add such a field to an argument's record after the call was prepared. The leader
    can simply make up its value. But where every node runs the call, as in an old log, their values
    would differ, so the check refuses it there.
    """
    forms = [parameter.form for parameter in method.parameters]
    more = method.more.form if method.more else None
    is_needed = any(form.has_generated for form in (*forms, more) if form)
    return MissingDefaultCheck(forms, more) if is_needed else None
