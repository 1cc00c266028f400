"""Records what each command in the log did, and where a replica did something different.

The first replica to apply an entry sets the reference. Every later run is compared with it: on
other replicas, after a restart, and in replays.
"""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.running_loop import with_loop
from pyraft_fast._commands.state.agreement import AGREEMENT_ENTRIES, unpinned
from pyraft_fast._commands.state.codes import PLAIN
from pyraft_fast._commands.state.full_checks import FULL_CHECK
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.words import Handler, Words
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._tools.replay.differences import TEXT, Held, held_by, pack_value
from pyraft_fast._tools.replay.touched_keys import KeyRecorder
from pyraft_fast._tools.replay.tracer import Function
from pyraft_fast.errors import HandlerError, RaftException, failure_of_handler
from pyraft_fast.testing._breakpoints import skipping_breakpoints

ADDRESS: Final = re.compile(r" at 0x[0-9a-f]+")  # in a default repr
EVERYTHING: Final = "@everything"  # stands in for more keys than can be tracked


class CommandResult(NamedTuple):
    """The outcome of one command."""

    name: str
    answer: bytes
    held: dict[Any, Held]  # the resulting values of the keys it touched
    added: list[Any]  # the touched keys at the end of each database, in order


class Difference(NamedTuple):
    """A command that had a different effect in the place that `where` describes."""

    number: int
    where: str
    before: CommandResult
    after: CommandResult


class History:
    """The commands of one cluster and their effects."""

    def __init__(self) -> None:
        self.done: list[CommandResult] = []
        self.words: list[Any] = []  # the arguments of each command
        self.differences: list[Difference] = []
        self.ended: BaseException | None = None  # an interruption, such as Ctrl-C

    def take(self, number: int, where: str, words: Any, done: CommandResult) -> None:
        """Record the first run of a command, or compare a later one."""
        if number == len(self.done):
            self.done.append(done)
            self.words.append(words)
        else:
            self.compare(number, where, done)

    def compare(self, number: int, where: str, done: CommandResult) -> None:
        """Compare a run of a command with its first run."""
        if self.done[number] != done:
            self.differences.append(Difference(number, where, self.done[number], done))

    def failure(self, name: str, error: BaseException) -> HandlerError:
        """The error that a client gets for a handler's exception, which becomes its cause."""
        if not isinstance(error, (Exception, SystemExit)):
            self.ended = error  # meant for the test run, not for the handler
        return failure_of_handler(name, error)

    def wrap_read(self, loop: object, function: Handler) -> Handler:
        """Make a read handler report its exceptions in the same way."""

        def read(node: Any, words: Words) -> Any:
            try:
                return with_loop(loop, function, node, words)
            except RaftException:
                raise
            except BaseException as error:
                raise self.failure(unpinned(str(words[0]).lower()), error) from error

        return read


class Recorder:
    """Reports the effects of one replica's commands to a history."""

    def __init__(
        self, store: Store, history: History, where: str, number: int, loop: object
    ) -> None:
        self._store = store
        self._history = history
        self._where = where
        self._loop = loop
        self.number = number  # of the next command

    def watch(self, command: BoundCommand) -> Function:
        """Wrap a command to record its runs; see `_tools.replay.tracer.CommandObserver`."""
        # A wrapped write is recorded by itself, and checks and agreements are not the test's.
        if command.spec.is_envelope or command.name in (FULL_CHECK, *AGREEMENT_ENTRIES):
            return command.perform
        if (
            command.is_built_in and command.spec.applied is not None
        ):  # one node has computed its result
            return command.perform
        touching = KeyRecorder(self._store, command.target)

        def run(node: Any, words: list[Any]) -> Any:
            touching.begin()
            if self.number < len(self._history.done):
                with skipping_breakpoints():
                    answer = self._run(command, node, words)
            else:
                answer = self._run(command, node, words)
            done = CommandResult(command.name, packed(answer), *self._inspect(touching))
            self._history.take(self.number, self._where, [unpinned(words[0]), *words[1:]], done)
            self.number += 1
            return answer

        return run

    def _run(self, command: BoundCommand, node: Any, words: list[Any]) -> Any:
        """Like `BoundCommand.perform`, with the history's report of an exception."""
        try:
            return with_loop(self._loop, command.function, node, words)
        except RaftException as error:
            return error
        except BaseException as error:
            return self._history.failure(command.name, error)

    def _inspect(self, touching: KeyRecorder) -> tuple[dict[Any, Held], list[Any]]:
        keys = touching.keys()
        if keys is None:
            return {EVERYTHING: (b"", None)}, []
        store = self._store
        changed = set(keys[0])
        held = {key: held_by(store, key) for key in keys[0]}
        return held, [key for store in touching.stores for key in last_keys(store, changed)]


def last_keys(store: Store, changed: set[Any]) -> list[Any]:
    """The changed keys at the end of a database. Their order matters, since reads can see it."""
    found = []
    number = store.number
    for key in reversed(store.data):
        key = (number, key) if number else key
        if key not in changed:
            break
        found.append(key)
    return found[::-1]


def packed(answer: Any) -> bytes:
    """A reply in a form that can be compared."""
    if isinstance(answer, Wait):
        answer = "(nothing yet)"
    elif isinstance(answer, (set, frozenset)):  # clients get it in any order
        answer = sorted(answer, key=repr)
    found = pack_value(answer)
    code, shown = unpackb(found) if b" at 0x" in found else (PLAIN, "")
    return packb([TEXT, ADDRESS.sub("", shown)]) if code == TEXT else found
