"""Makes a node's machines act as they did at the level of the entries that it replays."""

import contextlib
import inspect
from collections.abc import Callable
from functools import cache, partial
from typing import Any, Final, NoReturn

from pyraft_fast._legacy import rules
from pyraft_fast._legacy.machines import conversion, steps
from pyraft_fast._legacy.machines.former_codecs import former_shape, former_type
from pyraft_fast._legacy.machines.former_fingerprints import former_codes
from pyraft_fast._legacy.machines.level9_codecs import (
    level9_type,
    with_old_nan_check,
    with_old_unions,
)
from pyraft_fast._legacy.machines.level11_codecs import (
    level11_parameter,
    level11_shape,
    level11_type,
)
from pyraft_fast._legacy.machines.lineage import EarlierLineage
from pyraft_fast._legacy.machines.released import keep_fingerprints, new_fields_of
from pyraft_fast._legacy.machines.tables import Level2Dict, Level4Dict, stand_in
from pyraft_fast._legacy.machines.values import Level2ValueType, Level3ValueType, Level4ValueType
from pyraft_fast._store.rules import COMPUTED_WRITES, EXACT_CLASSES, EXACT_TYPES, OWN_CODECS
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._classes.machine import Machine, NothingYet
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._execution.runner import CommandRunner
from pyraft_fast.machines._indexes.indexer import Indexer
from pyraft_fast.machines._runners import parser_of
from pyraft_fast.machines._state.attributes import assign_attribute, assign_for_command
from pyraft_fast.machines._state.containers import PausedTtlTable
from pyraft_fast.machines._state.keys import has_several_spellings
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.arguments import OtherClasses, WordReader
from pyraft_fast.machines._values.fingerprinted import decoder_of
from pyraft_fast.machines._values.special_codecs.model_codecs import Model
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.admission import admit_other, admit_pin
from pyraft_fast.machines._versions.serving.lineage import Lineage

VALUE_TYPES: Final = {2: Level2ValueType, 3: Level3ValueType, 4: Level4ValueType}


class CatchableNothingYet(NothingYet, Exception):
    """Below level 4, a write's `except Exception` catches its own wait."""


def level_of(shape: Shape) -> int:
    """The level that the features of a class need."""
    if shape.timers:
        return COMPUTED_WRITES
    given = [
        parameter.form
        for method in shape.methods.values()
        for parameter in (*method.parameters, method.more)
        if parameter
    ]
    parts = (part for form in (*shape.forms, *given) for part in form.traits.codecs)
    if any(isinstance(part, Model) for part in parts):
        return rules.COMPLETE_VALUES
    is_new = shape.indexes.keys() - new_fields_of(shape) or shape.converters or shape.drops
    needs_codec = any(decoder_of(form) is None for form in shape.forms)
    return rules.MACHINE_CATALOG if is_new or needs_codec else rules.AGREEMENTS


class EarlierLevels:
    """Replaces parts of machines and commands while the level is old, and then puts them back.

    `find` gives the node's instance of a class.
    """

    # The live code calls these through the protocol `OldLogs`.
    level_of = staticmethod(level_of)
    former_codes = staticmethod(former_codes)
    former_shape = staticmethod(former_shape)
    level11_shape = staticmethod(level11_shape)
    apply_step = staticmethod(steps.apply_step)
    resume_conversion = staticmethod(conversion.resume_conversion)
    finish_conversion = staticmethod(steps.finish_conversion)
    last_conversion_step = staticmethod(steps.last_conversion_step)

    def __init__(self, find: Callable[[type[Machine]], Machine], others: OtherClasses) -> None:
        self._find = find
        self._others = others
        self._lineages: dict[str, Lineage] = {}
        self._commands: list[tuple[Lineage, Release, Method, CommandRunner]] = []
        self._restoring = contextlib.ExitStack()

    def add(self, lineage: Lineage, name: str, runners: dict[int, CommandRunner]) -> None:
        """Register the versions of a command."""
        self._lineages = {**self._lineages, lineage.name: lineage}
        for version, runner in runners.items():
            release = lineage.releases[version]
            keep_fingerprints(release.legacy.shape, release.methods[name])
            self._commands.append((lineage, release, release.methods[name], runner))
        lineage.transaction.level = 0  # so that the next command calls `enter`

    def enter(self, level: int) -> None:
        """Choose the parts for a level."""
        self._restoring.close()
        lineages = [*self._lineages.values()]
        for lineage in lineages:
            lineage.follow_level()
        if EXACT_CLASSES <= level < EXACT_TYPES:
            self._use_level11_codecs(lineages)
        if rules.AGREEMENTS <= level < EXACT_CLASSES:
            self._use_codecs(lineages, former_type if level < OWN_CODECS else level9_type)
        if level == COMPUTED_WRITES:
            self._keep_level2_answers()
        if level >= COMPUTED_WRITES or not lineages:
            return
        for lineage in lineages:
            self._replace(lineage, __class__=EarlierLineage)
        if level < rules.AGREEMENTS:  # as at every start, so this must be quick
            for _, _, method, runner in self._commands:
                self._replace(
                    runner, admit=partial(_refuse, method) if method.is_write else runner.admit
                )
            return
        transaction = lineages[0].transaction
        resets = transaction.resets
        self._replace(
            transaction, refuse_nested=lambda *_: None, unreadable=lambda *given: given[-1]
        )
        if level < rules.COMPLETE_VALUES:  # attributes and caches outlast their command
            self._replace(transaction, resets={})
            self._restoring.callback(resets.update, transaction.resets)  # of machines added later
        for lineage in lineages:
            for release in lineage.releases.values():
                self._adapt_state(release, level)
                self._adapt_machine(release.machine, lineage, level, resets)
        for command in self._commands:
            self._adapt_command(*command, level)

    def _keep_level2_answers(self) -> None:
        for lineage, _, method, runner in self._commands:
            traits = method.answer.traits
            if traits.may_show_bools and not traits.is_unknown_to_msgspec:
                old = cache(partial(Level2ValueType, method.answer))
                answer = partial(_kept_answer, lineage, runner, old, runner.answer)
                self._replace(runner, answer=answer)

    def _use_level11_codecs(self, lineages: list[Lineage]) -> None:
        """Store, read arguments and answer as release 0.11 does."""
        for lineage in lineages:
            for release in lineage.releases.values():
                fields = release.machine._fields
                codecs = {name: level11_type(form) for name, form in fields.forms.items()}
                self._replace(fields, codecs=codecs)
                for table in release.tables.values():
                    keys = level11_type(table.key_form)
                    if not has_several_spellings(keys):
                        self._replace(table, spellings=None)
                    self._replace(table, key_form=keys, value_codec=level11_type(table.form))
        for _, _, method, runner in self._commands:
            self._replace(runner, form=level11_type(method.answer))
            if any(form.differs_at_level_11 for form in method.forms):
                reader = partial(_level11_reader, self._others, method)
                readers = [*map(reader, method.parameters)]
                self._replace(runner, readers=readers, more=method.more and reader(method.more))

    def _use_codecs(self, lineages: list[Lineage], old: Callable[[ValueType], ValueType]) -> None:
        """Store and answer as an earlier release does, and read arguments as release 0.9 does."""
        for lineage in lineages:
            for release in lineage.releases.values():
                fields = release.machine._fields
                codecs = {name: old(form) for name, form in fields.forms.items()}
                self._replace(fields, codecs=codecs)
                for table in release.tables.values():
                    keys = table.key_form.traits
                    if not (keys.has_spellings or keys.has_changing_text):
                        self._replace(table, spellings=None)  # a set is found in only one order
                    self._replace(
                        table,
                        key_form=with_old_nan_check(old(table.key_form)),
                        value_codec=old(table.form),
                    )
        for _, _, method, runner in self._commands:
            reader = partial(_level9_reader, self._others, method)
            self._replace(
                runner,
                form=old(method.answer),
                readers=[*map(reader, method.parameters)],
                more=method.more and reader(method.more),
            )

    def _adapt_command(
        self, lineage: Lineage, release: Release, method: Method, runner: CommandRunner, level: int
    ) -> None:
        old = VALUE_TYPES[level]
        self._replace(
            runner,
            answer=old(method.answer).answer,
            readers=[_reader(method, parameter, old) for parameter in method.parameters],
            more=method.more and _reader(method, method.more, old),
        )
        if level < rules.COMPLETE_VALUES:
            self._replace(runner, default_check=None)
        if level < rules.MACHINE_CATALOG:
            needed = level_of(release.legacy.shape)
            self._replace(runner, admit=partial(_admit, lineage, release, method, needed))

    def _adapt_state(self, release: Release, level: int) -> None:
        fields, empties, old = release.machine._fields, release.shape.empties, VALUE_TYPES[level]
        codecs = {name: old(form) for name, form in fields.forms.items()}
        find = _defaults(release.shape, codecs).get if old is Level2ValueType else fields.default_of

        def default_of(name: str) -> Any:
            """A collection without a default has no value."""
            return None if name in empties and level < rules.COMPLETE_VALUES else find(name)

        self._replace(fields, codecs=codecs, default_of=default_of)
        for name, table in release.tables.items():
            self._replace(table, value_codec=old(table.form))
            if level < rules.COMPLETE_VALUES and isinstance(table, PausedTtlTable):
                self._shadow(table, store_directly=partial(StoreView.store_directly, table))
            kind = Level2Dict if level < rules.MACHINE_CATALOG else Level4Dict
            self._shadow(release.machine, **{name: stand_in(kind, table, old(table.key_form))})
            for index in table.watchers:
                if isinstance(index, Indexer) and index.sorts_keys:  # ties follow the keys' text
                    self._replace(index, sorts_keys=False)
                    self._restoring.callback(index.stop)
                    index.stop()

    def _adapt_machine(
        self, machine: Machine, lineage: Lineage, level: int, resets: dict[Any, Any]
    ) -> None:
        self._shadow(
            machine,
            _Machine__assign_table=partial(_refill, machine),
            _others=self._find if level < rules.MACHINE_CATALOG else partial(self._other, lineage),
        )
        if level < rules.COMPLETE_VALUES:
            self._shadow(
                machine,
                _Machine__assign_attribute=partial(_assign_for_good, machine, resets),
                _Machine__waiting=partial(_waiting, lineage.transaction),
            )

    def _other(self, caller: Lineage, kind: type[Machine]) -> Machine:
        """The other machine itself: its calls are neither checked nor undone."""
        lineage, transaction = self._lineages.get(kind.machine_name), caller.transaction
        if lineage is None:
            return self._find(kind)
        machine = admit_other(lineage, caller, kind.machine_version or 1)
        if lineage.conflict and not transaction.is_write:
            raise TryAgain(f"'{transaction.command}' was not executed: {lineage.conflict}")
        return machine

    def _replace(self, owner: object, **parts: Any) -> None:
        for name, part in parts.items():
            self._restoring.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, part)

    def _shadow(self, owner: object, **parts: Any) -> None:
        """Like `_replace`, in the instance's own dict."""
        own = vars(owner)
        for name, part in parts.items():
            if name in own:
                self._restoring.callback(own.update, {name: own[name]})
            else:
                self._restoring.callback(own.pop, name)
            own[name] = part


def _kept_answer(
    lineage: Lineage,
    runner: CommandRunner,
    old: Callable[[], Any],
    new: Callable[[Any], Any],
    value: Any,
) -> Any:
    """A state from level 2 keeps that level's answers, such as OK for True inside a tuple."""
    is_kept = not runner.is_typed and rules.UNRECORDED in lineage.entry.former
    return old().answer(value) if is_kept else new(value)


def _refill(machine: Machine, name: str, value: Any) -> None:
    """Assign a dict. Other names of the old dict lose its items."""
    items, table = dict(value), vars(machine)[name]
    table.clear()
    table.update(items)


def _assign_for_good(machine: Machine, resets: dict[Any, Any], name: str, value: Any) -> None:
    """Set an attribute that is not annotated. It keeps its value until the level rises."""
    declared = inspect.getattr_static(type(machine), name, None)
    if machine._work.is_open and not hasattr(declared, "__set__"):
        assign_for_command(machine, name, value, resets)
    else:
        assign_attribute(machine, name, value)


def _waiting(transaction: MachineTransaction, *given: Any) -> NothingYet:
    return (CatchableNothingYet if transaction.is_write else NothingYet)(*given)


def _defaults(shape: Shape, codecs: dict[str, Level4ValueType]) -> dict[str, Any]:
    """The declared defaults as level 2 stores them."""
    defaults = {}
    for name in shape.defaults.keys() - shape.empties:
        with contextlib.suppress(TypeError):  # not every type can be stored that way
            defaults[name] = codecs[name].keep(inspect.getattr_static(shape.kind, name).default)
    return defaults


def _level9_reader(
    others: OtherClasses, method: Method, parameter: Parameter
) -> Callable[..., Any]:
    parameter = level11_parameter(method.name, parameter)
    return parser_of(method, with_old_unions(method.name, parameter), others)


def _level11_reader(
    others: OtherClasses, method: Method, parameter: Parameter
) -> Callable[..., Any]:
    return parser_of(method, level11_parameter(method.name, parameter), others)


def _reader(method: Method, parameter: Parameter, old: Any) -> Callable[..., Any]:
    """The parser of a write's argument. Reads are not in the log, and use the current one."""
    if parameter.intake is not None and not method.is_write:
        return parameter.intake.accept
    return WordReader(old(parameter.form), f"{method.name}: {parameter.name}").read


def _admit(lineage: Lineage, release: Release, method: Method, needed: int, called: str) -> bool:
    """`admission.admit` at level 2, for a class whose features need the level `needed`.

    A class may gain an index and keep its version. Its earlier writes must still take effect.
    """
    converts = release.shape.converters or release.shape.drops
    can_replay = method.is_write and (not converts or lineage.version in (0, release.version))
    if needed >= rules.MACHINE_CATALOG and not can_replay:
        _refuse(method, called)
    return admit_pin(lineage, release, method, called)


def _refuse(method: Method, called: str) -> NoReturn:
    raise TryAgain(f"'{method.name}' was not executed: not all nodes are upgraded yet")
