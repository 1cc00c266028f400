"""What every command of the log did, and where a replica did something else.

The first replica that applies an entry says what its commands did. All others are compared with
that: replicas, those that come back from a snapshot, and whoever runs the log again later.
"""

from __future__ import annotations

import re
from contextlib import nullcontext
from typing import Any, Final, NamedTuple

from pyraft_fast._entry import packb, unpackb
from pyraft_fast.errors import HandlerError, RaftException
from pyraft_fast.machines.guard import ImpureWrite, guarding
from pyraft_fast.replay.showing import TEXT, Held, held_by, pack_value
from pyraft_fast.replay.touching import Touching
from pyraft_fast.replay.watching import Function
from pyraft_fast.serving.replica.row import UNLIMITED, Row
from pyraft_fast.worker.data.codes import PLAIN
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.waiting import Wait

ADDRESS: Final = re.compile(r" at 0x[0-9a-f]+")  # of an object that nobody can send
EVERYTHING: Final = "@everything"  # in place of a key: more was touched than is noted


class Done(NamedTuple):
    """What one command did."""

    name: str
    answer: bytes
    held: dict[Any, Held]  # what then lay under the keys that it touched
    added: list[Any]  # the last keys of each database, as far as it touched them, in their order


class Difference(NamedTuple):
    """A command that did something else `where`."""

    number: int
    where: str
    before: Done
    after: Done


class History:
    """Of one cluster."""

    def __init__(self) -> None:
        self.done: list[Done] = []
        self.words: list[Any] = []  # of each of them
        self.differences: list[Difference] = []
        self.refused: dict[str, None] = {}  # why writes were refused that cannot do the same twice
        self.ended: BaseException | None = None  # what a handler cannot answer, such as Ctrl-C

    def take(self, number: int, where: str, words: Any, done: Done) -> None:
        """A command ran `where`."""
        if number == len(self.done):
            self.done.append(done)
            self.words.append(words)
        else:
            self.compare(number, where, done)

    def compare(self, number: int, where: str, done: Done) -> None:
        """A command that is known ran `where`, too."""
        if self.done[number] != done:
            self.differences.append(Difference(number, where, self.done[number], done))

    def failure(self, name: str, error: BaseException) -> HandlerError:
        """What a handler's exception is to a client; who called it finds that as the cause."""
        if not isinstance(error, (Exception, SystemExit)):
            self.ended = error  # of who watches the test, and not of the handler
        known = Row(name, str, 1, UNLIMITED, {name: 1})  # it is told, so it need not be logged
        failure = known.failure(error)
        failure.__cause__ = error
        return failure


class Recorder:
    """Tells a history what the commands of one replica do."""

    def __init__(self, store: Store, history: History, where: str, number: int) -> None:
        self._store = store
        self._history = history
        self._where = where
        self.number = number  # of the next command

    def watch(self, row: Row) -> Function:
        """Of `replay.watching.Watcher`."""
        touching = Touching(self._store, row.offset)

        def run(node: Any, words: list[Any]) -> Any:
            touching.begin()
            answer = self._run(row, node, words)
            done = Done(row.name, packed(answer), *self._look(touching))
            self._history.take(self.number, self._where, words, done)
            self.number += 1
            return answer

        return run

    def _run(self, row: Row, node: Any, words: list[Any]) -> Any:
        """As `Row.perform`.

        Where a command runs first it is watched for what differs between nodes.
        """
        is_first = self.number == len(self._history.done)
        try:
            with guarding(row.name) if is_first else nullcontext():
                return row.function(node, words)
        except ImpureWrite as error:
            self._history.refused[str(error)] = None
            return error
        except RaftException as error:
            return error
        except BaseException as error:
            return self._history.failure(row.name, error)

    def _look(self, touching: Touching) -> tuple[dict[Any, Held], list[Any]]:
        keys = touching.keys()
        if keys is None:
            return {EVERYTHING: (b"", None)}, []
        store, changed = self._store, set(keys[0])
        held = {key: held_by(store, key) for key in keys[0]}
        return held, [key for one in touching.stores for key in last_keys(one, changed)]


def last_keys(store: Store, changed: set[Any]) -> list[Any]:
    """The last keys of a database that are among the changed ones: their order is that of reads."""
    found = []
    number = store.number
    for key in reversed(store.data):
        key = (number, key) if number else key
        if key not in changed:
            break
        found.append(key)
    return found[::-1]


def packed(answer: Any) -> bytes:
    """An answer as it can be compared."""
    if isinstance(answer, Wait):
        answer = "(nothing yet)"
    elif isinstance(answer, (set, frozenset)):  # clients get it in any order
        answer = sorted(answer, key=repr)
    found = pack_value(answer)
    code, shown = unpackb(found) if b" at 0x" in found else (PLAIN, "")
    return packb([TEXT, ADDRESS.sub("", shown)]) if code == TEXT else found
