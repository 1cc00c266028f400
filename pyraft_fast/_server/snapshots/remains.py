"""Finds the parts of a node's state that may still quote deleted data, and so enter a snapshot.

    in a snapshot                     what a purge does about it
    expired keys, fields and items    the node waits until the log has removed them
    cached scripts                    the tool flushes them
    answers for retries               the tool waits for them, and reports those that stay
    holds and errors of timers        the tool reports them
    a migration's copies and error    likewise
    keys of slots that move           likewise
    pieces of a write's results       likewise
    deadlines and watches             nothing: they end with their keys
    repairs and stopped scripts       nothing: they have only the names of commands and nodes

A cluster in use always has such *remains*, but new ones cannot quote what was deleted before. So
each has a mark, and the tool reports those that it finds both before and after its wait.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple
from zlib import crc32

from pyraft_fast._server.groups.interface import Router
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.computed import ID, PARTS
from pyraft_fast._store.databases import Databases
from pyraft_fast._store.kinds import SPARE, read_kinds
from pyraft_fast._store.store import Store
from pyraft_fast._store.timer_holds import ALL, holds_of

ANSWERS_WAIT_MS_MAX: Final = 120_000  # covers callers whose timeout is up to a minute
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
    """Return the milliseconds for which answers are worth waiting, and all remains."""
    databases = store.databases
    answers = databases.once.needed_answers(now_ms)
    wait_ms = max((ms for ms in answers.values() if ms <= ANSWERS_WAIT_MS_MAX), default=0)

    found = [*_of_timers(databases, timer_counts), *_of_machines(databases)]
    if answers:
        found.append(Remains(ANSWERS, [*map(_mark, answers)]))
    if router.state is not None and router.state.hidden:
        found.append(Remains("a move of slots has copies of keys; wait until it has ended"))
    return wait_ms, found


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


def _mark(value: object) -> int:
    return crc32(ascii(value).encode())
