"""The base of a script's budget, and the scripts that were stopped. Both are replicated state."""

from __future__ import annotations

from typing import Final

from pyraft_fast._commands.state.interfaces import Database, NamedDatabases

SHARED_SETTINGS: Final = "config:shared"  # a store; no machine has such a name
BASE_STEPS: Final = "raft-script-steps"  # a key in it, and the name for CONFIG
STOPPED: Final = "scripts:stopped"  # a store, with the steps that each had on top of the base
STOPPED_MAX: Final = 20  # then the oldest is forgotten


def base_steps(databases: NamedDatabases) -> int:
    """The base that CONFIG SET has chosen, or 0."""
    if SHARED_SETTINGS not in databases:
        return 0
    return int(databases.enter(SHARED_SETTINGS).find(BASE_STEPS) or 0)


def record_stop(databases: NamedDatabases, name: str, extra_steps: int) -> None:
    """Remember that a script was stopped after it had written."""

    def put(store: Database) -> None:
        store.put(name, str(extra_steps))
        for oldest in list(store.data)[:-STOPPED_MAX]:
            store.delete(oldest)

    if extra_steps_at_stop(databases, name) is None:
        databases.change(STOPPED, STOPPED, put)


def extra_steps_at_stop(databases: NamedDatabases, name: str) -> int | None:
    """What a script had on top of the base when it was stopped, or None if it never was."""
    steps = databases.enter(STOPPED).find(name) if STOPPED in databases else None
    return None if steps is None else int(steps)


def stopped_scripts(databases: NamedDatabases) -> list[str]:
    """The names of the scripts that were stopped after they had written."""
    return list(databases.enter(STOPPED).data) if STOPPED in databases else []


def clear_stops(databases: NamedDatabases) -> None:
    """Forget them."""
    if stopped_scripts(databases):
        databases.change(STOPPED, STOPPED, lambda store: store.flush())
