"""The replicated state behind the step limit of Lua scripts.

Every node must stop an endless script at the same point, so its budget is counted in steps rather
than in time. It has *base* steps, which CONFIG SET can change, and *extra* steps in proportion to
the data that it finds (`_commands.lua.budget`).

Below level 12, an endless loop of RPUSH leaves a long list, which would earn its next call a far
larger budget. So those levels record the extra steps that a script had when it was stopped, and we
give it no more than those.
"""

from typing import Final

from pyraft_fast._store.interfaces import Database, NamedDatabases

SHARED_SETTINGS: Final = "config:shared"  # the named store for cluster-wide settings
BASE_STEPS: Final = "raft-script-steps"  # a key in it, and the name for CONFIG
STOPPED: Final = "scripts:stopped"  # the named store with each stopped script's extra steps
STOPPED_MAX: Final = 20  # then the oldest is forgotten


def base_steps(databases: NamedDatabases) -> int:
    """The base steps that CONFIG SET has chosen, or 0 if it has not."""
    if SHARED_SETTINGS not in databases:
        return 0
    return int(databases.enter(SHARED_SETTINGS).find(BASE_STEPS) or 0)


def record_stop(databases: NamedDatabases, name: str, extra_steps: int) -> None:
    """Remember that a script was stopped after it had written. Only its first stop counts."""

    def put(store: Database) -> None:
        store.put(name, str(extra_steps))
        for oldest in list(store.data)[:-STOPPED_MAX]:
            store.delete(oldest)

    if extra_steps_at_stop(databases, name) is None:
        databases.change(STOPPED, STOPPED, put)


def extra_steps_at_stop(databases: NamedDatabases, name: str) -> int | None:
    """The extra steps that a script had when it was stopped, or None if it never was."""
    steps = databases.enter(STOPPED).find(name) if STOPPED in databases else None
    return None if steps is None else int(steps)


def stopped_scripts(databases: NamedDatabases) -> list[str]:
    """The names of the scripts that were stopped after they had written."""
    return list(databases.enter(STOPPED).data) if STOPPED in databases else []


def clear_stops(databases: NamedDatabases) -> None:
    """Forget all stopped scripts, so that their budgets can grow again."""
    if stopped_scripts(databases):
        databases.change(STOPPED, STOPPED, lambda store: store.flush())
