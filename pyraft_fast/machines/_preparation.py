"""Checks and completes the arguments of a write on its caller's node, before it goes to the leader.

A write may run more than once, and must get the same arguments each time. So their validators run
here, once, and generated defaults are filled in. A parameter's *intake* does both.

During a rollout, a caller may have a newer class than the one in charge, and send more than that
knows. Such a call is not malformed, so it gets TryAgain, and will work after the migration.
"""

from collections.abc import Callable
from itertools import chain, repeat
from types import SimpleNamespace
from typing import Any

from pyraft_fast._commands.machine_call import PROGRAM, source_of
from pyraft_fast._commands.pins import is_typed, pinned_version
from pyraft_fast._commands.running_loop import with_loop
from pyraft_fast._store.words import Words
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._values.arguments import CallIntake, OtherClasses
from pyraft_fast.machines._versions.serving.admission import check_pin
from pyraft_fast.machines._versions.serving.lineage import Lineage


class Preparation:
    """Prepares the calls for one version of a write. `methods` has all its versions."""

    def __init__(
        self,
        lineage: Lineage,
        executor: MachineExecutor,
        methods: dict[int, Method],
        version: int,
        others: OtherClasses,
    ) -> None:
        self._lineage = lineage
        self._executor = executor
        self._methods = methods
        self._version = version
        self._is_earlier = version < max(methods)

        method = self._method = methods[version]
        intakes = [parameter.intake for parameter in method.parameters]
        # `method.more` is the parameter `*args`, if the write has one.
        self._intake = CallIntake(intakes, method.more.intake if method.more else None, others)
        # The executor's guard supervises reads, and takes any object with these two attributes.
        self._as_read = SimpleNamespace(name=method.name, read=self._prepare)

    def hook(self) -> Callable[[list[Any]], None] | None:
        """Return the cheapest function that prepares a call, or None if no call needs that.

        The function replaces the arguments in the call's words, or raises to refuse it.
        """
        # Any call may fail a check, or bring an earlier version more than it knows. Otherwise a
        # call needs work only if it lacks a generated default, or names a time zone.
        if self._intake.has_checks or self._is_earlier:
            return self._prepare_safely
        return self._prepare_if_needed if self._intake.has_intakes else None

    def _prepare_if_needed(self, words: list[Any]) -> None:
        if self._intake.is_needed(words):
            self._prepare_safely(words)

    def _prepare_safely(self, words: list[Any]) -> None:
        # If a validator hangs or crashes, a remote client takes its call to the next node. So such
        # calls get a time limit, and are refused if they have brought down another node. A call
        # from this node's own program needs neither, since its caller would die with the node.
        if source_of(words) is PROGRAM:
            self._prepare(words)
        else:
            self._executor.guard.run_remote_read(self._as_read, words)

    def _prepare(self, words: list[Any]) -> None:
        is_from_python = is_typed(words[0])
        if wanted := pinned_version(words[0]):
            # This raises unless our version of the write means the same as the pinned version.
            check_pin(self._lineage, self._method, self._version, wanted)
        if self._is_earlier:
            refuse_newer_parameters(self._lineage, self._methods, self._version, words)
            if is_from_python:
                self._refuse_newer_fields(words)

        # Validators must behave alike in every thread, so they do not see its event loop.
        with_loop(None, self._intake.run, words, is_from_python)

    def _refuse_newer_fields(self, words: Words) -> None:
        """Raise TryAgain if an argument has an unknown field that the migration would lose.

        Unknown fields are normally stored. But a converter reads its records with the old class.
        """
        converted_classes: set[type] = set()
        for version, release in self._lineage.releases.items():
            if version > self._version:
                for converter in release.shape.converters.values():
                    converted_classes.update(converter.old.traits.all_classes)

        method = self._method
        parameters = chain(method.parameters, repeat(method.more) if method.more else ())
        for word, parameter in zip(words[1:], parameters, strict=False):
            is_converted = bool(converted_classes & parameter.form.traits.all_classes)
            if is_converted and parameter.reader.has_unknown(word):
                raise self._lineage.mismatch(method.name, max(self._methods), self._version)


def refuse_newer_parameters(
    lineage: Lineage, methods: dict[int, Method], version: int, words: Words
) -> None:
    """Raise TryAgain if a call has too many arguments for `version`, but not for the newest."""
    newest_version, count = max(methods), len(words) - 1
    if not _has_room_for(methods[version], count) and _has_room_for(methods[newest_version], count):
        raise lineage.mismatch(methods[version].name, newest_version, version)


def _has_room_for(method: Method, argument_count: int) -> bool:
    is_variadic = method.more is not None
    return is_variadic or argument_count <= method.most
