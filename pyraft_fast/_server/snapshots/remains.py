"""Finds the parts of a node's state that may still quote deleted data, and so enter a snapshot.

    in a snapshot                     what a purge does about it
    expired keys, fields and items    the node waits until the log has removed them
    cached scripts                    the tool flushes them
    answers for retries               the tool waits for them, and reports those that stay
    holds and errors of timers        the tool reports them
    a migration's copies and error    likewise
    keys of slots that move           likewise
    pieces of a write's results       likewise
    names removed from a Config       likewise
    withdrawn takes and runs          the tool waits for those of Locks, and reports those that stay
    the ZooKeeper tree's last events  the tool waits until the port has cleared them
    deadlines and watches             nothing: they end with their keys
    repairs and stopped scripts       nothing: they have only the names of commands and nodes

A cluster in use always has such *remains*, but new ones cannot quote what was deleted before. So
each has a mark, and the tool reports those that it finds both before and after its wait.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple
from zlib import crc32

import msgspec

from pyraft_fast._server.groups.interface import Router
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.computed import ID, PARTS
from pyraft_fast._store.databases import Databases
from pyraft_fast._store.kinds import SPARE, RecordedKinds, read_kinds
from pyraft_fast._store.store import Store
from pyraft_fast._store.timer_holds import ALL, holds_of

WAIT_MS_MAX: Final = 120_000  # covers callers whose timeout is up to a minute
ANSWERS: Final = (
    "answers are kept for retries, because their callers have long timeouts or are blocked; close "
    "those clients, or wait"
)


class Remains(NamedTuple):
    """A kind of remains, with its remedy. A mark changes when its part is replaced."""

    text: str
    marks: Sequence[int] = (0,)


def survey(
    store: Store, router: Router, timer_counts: list[dict[str, Any]], now_ms: int
) -> tuple[int, list[Remains]]:
    """Return the milliseconds for which remains are worth waiting, and all of them."""
    databases = store.databases
    answers = databases.once.needed_answers(now_ms)
    waits_ms = [*answers.values()]

    found = [*_of_timers(databases, timer_counts), *_of_machines(databases), *_of_tree(databases)]
    for machine, entry in databases.enter(MACHINES).data.pairs():
        found += _of_ready_machine(databases, machine, read_kinds(entry), waits_ms)
    if answers:
        found.append(Remains(ANSWERS, [*map(_mark, answers)]))
    if router.state is not None and router.state.hidden:
        found.append(Remains("a move of slots has copies of keys; wait until it has ended"))
    return max((ms for ms in waits_ms if ms <= WAIT_MS_MAX), default=0), found


def _of_timers(databases: Databases[Store], counts: list[dict[str, Any]]) -> Iterator[Remains]:
    for hold in holds_of(databases):
        field, _, key = hold.partition(" ")
        if hold != ALL and not (field in databases and key in databases.enter(field).data):
            yield Remains(
                f"a hold has outlasted its timer; send RAFT.TIMER RELEASE {field} {key!r}"
            )
    for field in (count["field"] for count in counts if count["failing"]):
        yield Remains(
            f"timers keep the errors of failed runs; let those of RAFT.TIMERS {field} FAILING "
            "succeed, or cancel them"
        )


def _of_machines(databases: Databases[Store]) -> Iterator[Remains]:
    for machine, entry in databases.enter(MACHINES).data.pairs():
        spares = [name for name in databases.store_names_of(machine) if name.endswith(SPARE)]
        if read_kinds(entry).problem:
            yield Remains(f"the migration of {machine} keeps an error; correct it, or roll back")
        elif any(databases.enter(name).data for name in spares):
            yield Remains(f"the migration of {machine} has copies of items; wait for its end")

    if PARTS in databases and (entry_id := databases.enter(PARTS).data.get_unpacked(ID)):
        text = "a large write of a machine was interrupted; send any write to a machine"
        yield Remains(text, [_mark(entry_id)])


def _of_ready_machine(
    databases: Databases[Store], machine: str, recorded: RecordedKinds, waits_ms: list[int]
) -> Iterator[Remains]:
    """Yield the deleted names that a machine of `ready` keeps. Adds to `waits_ms` if they go."""

    def table(field: str) -> Store:
        return databases.enter(f"{machine}.{field}")

    kind = "" if recorded.kinds is None else recorded.kinds.machine
    if kind == "Config":
        names = [name for name, stored in table("entries").data.pairs() if _is_removed(stored)]
        text = f"{machine} keeps removed names; send {machine.upper()}.FORGET_REMOVED"
    elif kind == "Locks":
        withdrawn = table("withdrawn_owners")
        waits_ms += [withdrawn.left_ms(deadline) for _, deadline in withdrawn.deadlines.items()]
        names = [*withdrawn.data]
        text = f"{machine} keeps the names of owners that have given up; wait a minute"
    elif {"runs", "withdrawn_runs"} <= recorded.schema.keys():  # a Schedule has no recorded kind
        runs = table("runs").data
        names = [key for key in table("withdrawn_runs").data if key.partition(" ")[2] not in runs]
        # The text must not tell the time that is left, since the tool compares it after its wait.
        text = (
            f"{machine} keeps the names of jobs that were cancelled as they ran, in case their "
            "workers report late; wait until a day after their leases would have ended"
        )
    else:
        return
    if names:
        yield Remains(text, [*map(_mark, names)])


def _is_removed(stored: Any) -> bool:
    """Whether an item of `Config.entries` stands for a removed name."""
    try:
        return msgspec.msgpack.decode(stored)["value"] is None
    except msgspec.DecodeError, LookupError, TypeError, ValueError:  # a subclass has another type
        return False


def _of_tree(databases: Databases[Store]) -> Iterator[Remains]:
    if "zookeeper.journal" in databases and databases.enter("zookeeper.journal").data.get(""):
        text = "the ZooKeeper tree keeps its last changed paths; run a node with --zookeeper-port"
        yield Remains(text, [_mark(databases.enter("zookeeper").data.get("zxid"))])


def _mark(value: object) -> int:
    return crc32(ascii(value).encode())
