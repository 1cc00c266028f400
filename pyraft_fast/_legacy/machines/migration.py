"""The switch of a migration below level 5, where every node ran it and stored its changes."""

from decimal import getcontext

from pyraft_fast._legacy.machines.conversion import begin_conversion
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._state.migrate_signals import TooManyItems
from pyraft_fast.machines._versions.comparing.verdicts import refusals_in
from pyraft_fast.machines._versions.migrating.converters import converted, like_a_command
from pyraft_fast.machines._versions.migrating.migrate_write import reporting_errors, swap_renamed
from pyraft_fast.machines._versions.planning import call_verdicts, field_verdicts
from pyraft_fast.machines._versions.planning.transition import Transition


def replay_switch(transition: Transition, items_max: int) -> None:
    """Rename tables, convert single values and call `migrate`, all or nothing.

    Raises CommandError, or TooManyItems beyond `items_max` unless that is 0.
    """
    release, transaction = transition.release, transition.lineage.transaction
    for name, converter in transition.converters.items():
        if converter.source != name and transition.holds(name):
            raise CommandError(f"converting {converter.source} would overwrite the data in {name}")
    swap_renamed(transition)
    for name in transition.converters.keys() & release.tables.keys():
        begin_conversion(release.tables[name], transition.converters[name])

    is_done = False
    transaction.begin(f"{transition.lineage.name}.migrate", True, False)
    transaction.scan_items_max = items_max
    try:
        _change(transition)
        transaction.settle()
        if 0 < 3 * items_max < sum(len(view.changes) for view in transaction.write_sets):
            raise TooManyItems
        # The other verdicts came with later releases, and must not change an old log's outcome.
        verdicts = [
            *field_verdicts.compare(transition, is_final=True),
            *call_verdicts.compare_timers(transition, is_final=True, passed_on=set()),
        ]
        for reason in refusals_in(verdicts):
            raise CommandError(reason)
        transaction.commit()
        is_done = True
    finally:
        transaction.end()
        transaction.scan_items_max = 0
        if not is_done:
            swap_renamed(transition)
            transition.lineage.follow_catalog()


def _change(transition: Transition) -> None:
    machine = transition.release.machine
    fields = machine._fields
    fields.assign(VERSION, transition.release.version)
    for name, step in transition.release.written_shape.converters.items():
        stored = fields.data.get(step.source)
        if name in fields.forms and stored is not None:
            fields.remove(step.source)
            form = fields.transaction.current_rules().writer_of(fields.forms[name])
            fields.changes[name] = converted(step, form, stored, fields.store_name, step.source)
    if transition.runs_migrate:
        with reporting_errors():
            like_a_command(getcontext(), machine.migrate)(transition.old_version)
    for name in transition.drops:
        fields.remove(name)
