"""Makes a node's machines act as they did at the level of the entries that it replays."""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable
from copy import copy
from functools import partial
from typing import Any, Final

from pyraft_fast._legacy.machines import rules
from pyraft_fast._legacy.machines.values import Level2ValueType
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._classes.shape import Method, Parameter, Shape
from pyraft_fast.machines._execution.runner import CommandRun
from pyraft_fast.machines._values.codecs import Model
from pyraft_fast.machines._values.dict_views import Loops
from pyraft_fast.machines._values.value_type import reading
from pyraft_fast.machines._versions.lineage import Lineage, Release

# A loop goes through a copy of the table.
COPYING_LOOPS: Final = Loops(
    walk=lambda table, keys: keys,
    keys=lambda table: dict.fromkeys(table).keys(),
    values=lambda table: [table.fetch(name) for name in table.in_order()],
    items=lambda table: list(zip(table, table.values(), strict=True)),
)
LEVEL_2_LOOPS: Final = COPYING_LOOPS._replace(
    items=lambda table: [(key, table[key]) for key in table]
)


def level_of(shape: Shape) -> int:
    """The level that the features of a class need."""
    if shape.timers:
        return rules.TIMERS
    given = [
        parameter.form
        for method in shape.methods.values()
        for parameter in (*method.parameters, method.more)
        if parameter
    ]
    parts = (part for form in (*shape.forms, *given) for part in form.codec.walk(set()))
    if any(isinstance(part, Model) for part in parts):
        return rules.COMPLETE_VALUES
    is_new = shape.indexes or shape.steps or shape.kind.machine_drops
    needs_codec = any(form.needs_codec for form in shape.forms)
    return rules.MACHINE_CATALOG if is_new or needs_codec else rules.DATABASES


class EarlierLevels:
    """Replaces parts of tables and commands while the level is below 5, and then puts them back.

    It replaces only what a running command uses, so the first command at a level is early enough.
    """

    def __init__(self) -> None:
        self._commands: list[tuple[Lineage, Release, Method, CommandRun]] = []
        self._restoring = contextlib.ExitStack()

    def add(self, lineage: Lineage, name: str, runs: dict[int, CommandRun]) -> None:
        """Register the versions of a command."""
        for version, run in runs.items():
            release = lineage.releases[version]
            self._commands.append((lineage, release, release.methods[name], run))
        lineage.transaction.level = 0  # so that the next command calls `enter`

    def enter(self, level: int) -> None:
        """Choose the parts for a level."""
        self._restoring.close()
        if level >= rules.COMPUTED_WRITES:
            return
        for lineage, release in dict.fromkeys(command[:2] for command in self._commands):
            is_exact, is_complete = level >= rules.MACHINE_CATALOG, level >= rules.COMPLETE_VALUES
            self._replace(lineage.transaction, is_exact=is_exact, is_complete=is_complete)
            self._adapt_state(release, level)
        for lineage, release, method, run in self._commands:
            self._replace(run, answer=method.answer.answer)
            if level < rules.COMPLETE_VALUES:
                self._replace(run, screen=None)
            if level < rules.MACHINE_CATALOG:
                self._replace(
                    run, answer=Level2ValueType(method.answer).answer,
                    readers=[_reader(method, parameter) for parameter in method.parameters],
                    more=method.more and _reader(method, method.more),
                    admit=partial(_admit, lineage, release, method, level_of(release.shape)),
                )  # fmt: skip

    def _adapt_state(self, release: Release, level: int) -> None:
        fields, empties = release.machine._fields, release.shape.empties
        for table in release.tables.values():
            self._replace(table, loops=COPYING_LOOPS)
        if level < rules.COMPLETE_VALUES:  # a collection without a default has no value
            find = fields.default_of
            self._replace(fields, default_of=lambda name: None if name in empties else find(name))
        if level < rules.MACHINE_CATALOG:
            codecs = {name: Level2ValueType(form) for name, form in fields.forms.items()}
            self._replace(fields, codecs=codecs, default_of=_defaults(release.shape, codecs).get)
            for table in release.tables.values():
                self._replace(
                    table, key_codec=Level2ValueType(table.names), loops=LEVEL_2_LOOPS,
                    value_codec=Level2ValueType(table.form), spellings=None,
                )  # fmt: skip

    def _replace(self, owner: object, **parts: Any) -> None:
        for name, part in parts.items():
            self._restoring.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, part)


def _defaults(shape: Shape, codecs: dict[str, Level2ValueType]) -> dict[str, Any]:
    """The declared defaults as level 2 stores them."""
    defaults = {}
    for name in shape.defaults.keys() - shape.empties:
        with contextlib.suppress(TypeError):  # not every type can be stored that way
            defaults[name] = codecs[name].keep(inspect.getattr_static(shape.kind, name).default)
    return defaults


def _reader(method: Method, parameter: Parameter) -> Callable[..., Any]:
    """The parser of an argument at level 2."""
    read = reading(Level2ValueType(parameter.form), f"{method.name}: {parameter.name}")
    if parameter.intake is None or method.is_write:
        return read
    intake = copy(parameter.intake)
    intake.read = read
    return intake.accept


def _admit(lineage: Lineage, release: Release, method: Method, needed: int, called: str) -> bool:
    """`Lineage.admit` at level 2, for a class whose features need the level `needed`.

    A class may gain an index and keep its version. Its earlier writes must still take effect.
    """
    converts = release.shape.steps or release.shape.kind.machine_drops
    can_replay = method.is_write and (not converts or lineage.version in (0, release.version))
    if needed >= rules.MACHINE_CATALOG and not can_replay:
        raise TryAgain(f"'{method.name}' was not executed: not all nodes are upgraded yet")
    return lineage.admit_pin(release, method, called)
