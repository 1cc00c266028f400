"""A command as it runs in one situation: for a restricted user, in one slot, or at an old level."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._store.words import Handler


class Variant(NamedTuple):
    """The functions that run for a command, beside its spec, which keeps the unwrapped ones."""

    spec: CommandSpec
    function: Callable[..., Any]
    noop: Handler | None = None
    applied: Handler | None = None
    is_signed: bool = False  # then no client may send its name; see `signed_names`

    @staticmethod
    def of(spec: CommandSpec) -> Variant:
        """The command as it was defined."""
        return Variant(spec, spec.function, spec.no_op.answer, spec.applied)

    def running(self, function: Callable[..., Any]) -> Variant:
        """The same command with another function."""
        return self._replace(function=function)

    def treated_as(
        self,
        *,
        name: str | None = None,
        kind: str | None = None,
        source: Source | None = None,
        keys: Keys | None = None,
    ) -> Variant:
        """The same functions, with a copy of the spec in which the cluster overrules these facts.

        For example, the log goes by the keys that all nodes have agreed on, and not by those in
        this node's docstring.
        """
        spec = self.spec
        overruled = replace(
            spec,
            name=name or spec.name,
            kind=kind or spec.kind,
            source=spec.source if source is None else source,
            keys=spec.keys if keys is None else keys,
        )
        return self._replace(spec=overruled)
