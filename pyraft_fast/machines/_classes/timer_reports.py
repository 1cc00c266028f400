"""Describes a machine's waiting timers, for RAFT.TIMERS and for warnings about a new release.

A timer is *failing* if its write has raised, and *held* if an operator has kept it from running.
Holds are stored outside the table, and ALL stands for a hold on every timer.

`table.by_command` is an index over each timer's command and number of failures. Except for
`commands_in`, these functions must run inside a command.
"""

import re
from collections import Counter
from collections.abc import Container, Iterator
from typing import Any, Final

import msgspec

from pyraft_fast._store.timer_holds import ALL, hold_name, holds_of
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._state.tables import StoredDict

PAGE_TIMERS: Final = 100
KEY_LENGTH_SHOWN: Final = 1000
REASONS_MAX: Final = 5  # in the result of `count_refused_arguments`
# Decodes only the `command` of a stored timer.
COMMAND_OF: Final[Any] = msgspec.msgpack.Decoder(msgspec.defstruct("Call", ["command"])).decode

# For operators


def count_timers(table: TimerTable) -> dict[str, Any]:
    """How many timers there are, how many have failed, and how many are held."""
    failing = sum(
        table.by_command.count(low=(name, 1), high=name) for name in table.by_command.distinct()
    )
    is_all = ALL in holds_of(table.transaction.databases)
    return {
        "field": table.store_name,
        "waiting": len(table),
        "failing": failing,
        "held": len(table) if is_all else len(_held_keys(table)),
        "all_held": int(is_all),
    }


def list_timers(table: TimerTable, which: str) -> dict[str, Any]:
    """List timers. `which` is "FAILING", "HELD", or a cursor into all timers by their time.

    FAILING gives only its first page. HELD gives every key with a hold of its own, since the number
    of holds is limited. Neither returns a cursor.
    """
    cursor = None
    if which.upper() == "HELD":
        keys = _held_keys(table)
    elif which.upper() == "FAILING":
        keys = []
        for name in table.by_command.distinct():
            keys += table.by_command.keys(low=(name, 1), high=name, limit=PAGE_TIMERS - len(keys))
    else:
        page = table.by_due.page_items(after=which, limit=PAGE_TIMERS)
        keys = [key for key, _ in page.items]
        cursor = page.next
    return {"timers": [_shown(table, key) for key in keys], "next": cursor}


def _shown(table: TimerTable, key: str) -> dict[str, Any]:
    shown = {"key": key[:KEY_LENGTH_SHOWN], "held": int(table.is_held(key))}
    if (timer := table.get(key)) is not None:
        due = table.due_time(timer).isoformat(timespec="milliseconds")
        shown.update(command=timer.command, due=due, failures=timer.failures, error=timer.error)
    return shown


def _held_keys(table: TimerTable) -> list[str]:
    """The keys with a hold of their own, which outlasts a timer that the program cancels."""
    prefix = hold_name(table.store_name, "")
    holds = holds_of(table.transaction.databases)
    return [name.removeprefix(prefix) for name in holds if name.startswith(prefix)]


# For warnings about a new release


def count_refused_arguments(table: TimerTable) -> Counter[str]:
    """Count the timers whose arguments this release would refuse, by the commonest reasons."""
    reasons: Counter[str] = Counter()
    for timer in table.values():
        try:
            table.calls.parse(timer.command, timer.arguments)
        except CommandError as error:
            # Cut the value out of the message, so that timers with the same fault count
            # together.
            reasons[re.sub(r", not .*?: ", ": ", str(error))] += 1
    return Counter(dict(reasons.most_common(REASONS_MAX)))


def count_missing_writes(table: TimerTable) -> Iterator[tuple[str, int]]:
    """The commands that this class lacks, and how many timers wait for each."""
    for command in table.by_command.distinct():
        if command not in table.calls.writes:
            yield command, table.by_command.count(low=command, high=command)


def commands_in(table: StoredDict, skipped: Container[str] = ()) -> Counter[str]:
    """How many of the stored timers wait for each command. `skipped` has keys to leave out."""
    return Counter(
        COMMAND_OF(stored).command for key, stored in table.data.pairs() if key not in skipped
    )
