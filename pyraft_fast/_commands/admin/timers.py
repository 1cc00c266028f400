"""RAFT.TIMERS lists the timers of machines, and RAFT.TIMER holds, releases and cancels them."""

from itertools import islice
from typing import Any, Final

from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.syntax import NO_KEYS
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.computed import outdate
from pyraft_fast._store.kinds import read_kinds, split_store_name
from pyraft_fast._store.timer_holds import ALL, HOLDS, hold_name, holds_of, may_be_timer
from pyraft_fast._store.words import Words, option, syntax_error
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

COMMANDS: Final = Commands("cluster")

# These decide what a log entry does, so changing them takes a new level.
HOLDS_MAX: Final = 1000  # of single timers; the leader skips them whenever it looks for the next
CANCELLED_MAX: Final = 2000  # in one log entry


@COMMANDS.read(
    "RAFT.TIMERS [field] [FAILING|HELD|cursor]",
    "0.6.0",
    "Counts or lists the timers of machines.",
    words_max=3,
    pages=True,
    acl=ADMIN,
)
def do_timers(node: AdminHost, words: Words) -> object:
    """Without a field, return the counts of each. Arguments are left out: they may be secret."""
    _check_group(node)
    if len(words) == 1:
        return node.machines.versions.timer_counts(is_strict=True)
    return node.machines.versions.list_timers(*map(str, words[1:]))


@COMMANDS.write(
    "RAFT.TIMER <HOLD|RELEASE|CANCEL> [field] [key]",
    "0.6.0",
    "Holds, releases or cancels the timers of machines.",
    level=6,
    words_max=4,
    keys=NO_KEYS,
    grows=False,
    acl=ADMIN,
)
def do_timer(node: AdminHost, words: Words) -> object:
    """`HOLD` and `RELEASE` without a timer mean all. Cancelling all takes `CANCEL ALL field`."""
    _check_group(node)
    action, named = option(words[1]), [*map(str, words[2:])]
    reply: object = Status("OK")
    if action == "CANCEL" and len(named) == 2:
        reply = _cancel_all(node, named[1]) if option(named[0]) == "ALL" else _cancel(node, *named)
    elif action == "HOLD" and len(named) != 1:
        _hold(node, named)
    elif action == "RELEASE" and len(named) != 1:
        _release(node, named)
    else:
        raise syntax_error()
    # Suppose the leader has just run a timer, and its result follows this entry. It must not count.
    outdate(node.store.databases.enter(0))
    node.machines.versions.timers_changed()
    return reply


def _check_group(node: AdminHost) -> None:
    router = node.command_gate.router
    if router is not None and router.state is not None and router.state.number:
        raise CommandError("machines and their timers are in group 0; send this to a node of it")


def _stored(node: AdminHost, field: str) -> Any:
    """The stored timers of a field by key. It is empty for any other name."""
    databases = node.store.databases
    data = databases.enter(field).data if field in databases else {}
    machine, table = split_store_name(field)
    if read_kinds(databases.enter(MACHINES).data.get(machine)).has_timers(table) is False:
        return {}
    return data if data and may_be_timer(field, data[next(reversed(data))]) else {}


def _check_timer(node: AdminHost, field: str, key: str) -> None:
    if key not in _stored(node, field):
        raise CommandError(f"{field!r:.100} has no timer {key!r:.100}; RAFT.TIMERS lists them")


def _hold(node: AdminHost, named: list[str]) -> None:
    name, holds = hold_name(*named) if named else ALL, holds_of(node.store.databases)
    if named:
        _check_timer(node, *named)
        if name not in holds and len(holds) - (ALL in holds) >= HOLDS_MAX:
            raise CommandError(
                f"{HOLDS_MAX} timers are held already; release some, or send RAFT.TIMER HOLD"
            )
    node.store.databases.change(HOLDS, HOLDS, lambda store: store.put(name, True))


def _release(node: AdminHost, named: list[str]) -> None:
    name, holds = hold_name(*named) if named else ALL, holds_of(node.store.databases)
    if named and name not in holds:
        raise CommandError(
            f"{named[1]!r:.100} has no hold of its own; RAFT.TIMER RELEASE ends a hold on all"
        )
    node.store.databases.change(HOLDS, HOLDS, lambda store: store.delete(name))


def _cancel(node: AdminHost, field: str, key: str) -> Status:
    _check_timer(node, field, key)
    _remove(node, field, [key])
    return Status("OK")


def _cancel_all(node: AdminHost, field: str) -> dict[str, int]:
    stored = _stored(node, field)
    keys = [*islice(reversed(stored), CANCELLED_MAX)]
    if not keys:
        raise CommandError(f"{field!r:.100} has no timers; RAFT.TIMERS lists them")
    _remove(node, field, keys)
    return {"cancelled": len(keys), "left": len(stored)}


def _remove(node: AdminHost, field: str, keys: list[str]) -> None:
    """Remove timers together with their holds."""
    node.machines.remove_items(field, keys)
    databases = node.store.databases
    names = {hold_name(field, key) for key in keys}.intersection(holds_of(databases))
    databases.change(HOLDS, HOLDS, lambda store: [*map(store.delete, sorted(names))])
