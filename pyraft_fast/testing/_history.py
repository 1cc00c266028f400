"""Records what each command in the log did, and where a replica did something different.

The first replica to apply an entry sets the reference. Every later run is compared with it: on
other replicas, after a restart, and in replays.

Each replica has a `Recorder`, which wraps its handlers and reports to the cluster's one `History`.
All replicas apply the same commands in the same order, so a running number identifies a command.
Comparing after each command, and not just the final data, lets us name the handler at fault.
"""

import re
from typing import Any, Final, NamedTuple

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.running_loop import with_loop
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store.agreement import AGREEMENT_ENTRIES, unpinned
from pyraft_fast._store.full_checks import FULL_CHECK
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Handler, Words
from pyraft_fast._tools.replay.differences import TEXT, Held, held_by, pack_value
from pyraft_fast._tools.replay.touched_keys import KeyRecorder
from pyraft_fast._tools.replay.tracer import Function
from pyraft_fast.errors import HandlerError, RaftException, failure_of_handler
from pyraft_fast.testing._breakpoints import skipping_breakpoints

ADDRESS: Final = re.compile(r" at 0x[0-9a-f]+")  # in a default repr; it differs in every run
COUNTING_SUBSCRIBERS: Final = ("publish", "spublish")  # each node answers with its own
EVERYTHING: Final = "@everything"  # stands in for more keys than can be tracked


class CommandResult(NamedTuple):
    """The outcome of one command."""

    name: str
    answer: bytes  # from `comparable_answer`
    held: dict[Any, Held]  # the value and expiry of each key that it changed
    added: list[Any]  # the order of the keys that it may have added, from `last_keys`


class Difference(NamedTuple):
    """A run of a command whose outcome differs from that of its first run."""

    number: int  # the command's position in the history
    where: str  # as in "on node 2"
    before: CommandResult  # the first run
    after: CommandResult


class History:
    """The commands of one cluster and their effects."""

    def __init__(self) -> None:
        self.results: list[CommandResult] = []  # the first run of each command
        self.words: list[Any] = []  # the arguments of each command
        self.differences: list[Difference] = []
        self.interruption: BaseException | None = None  # such as Ctrl-C, for the cluster to raise

    def record(self, number: int, where: str, words: Any, result: CommandResult) -> None:
        """Record the first run of a command, or compare a later one."""
        if number == len(self.results):
            self.results.append(result)
            self.words.append(words)
        else:
            self.compare(number, where, result)

    def compare(self, number: int, where: str, result: CommandResult) -> None:
        """Compare a run of a command with its first run."""
        if self.results[number] != result:
            self.differences.append(Difference(number, where, self.results[number], result))

    def failure(self, name: str, error: BaseException) -> HandlerError:
        """Wrap a handler's exception for its caller, and remember one that should end the test."""
        # Ctrl-C and `pytest.fail` are meant for the test. A handler's `sys.exit()` only fails its
        # command.
        if not isinstance(error, (Exception, SystemExit)):
            self.interruption = error
        return failure_of_handler(name, error)

    def wrap_read(self, loop: object, function: Handler) -> Handler:
        """Wrap a read handler, so that it sees a running loop and its errors go to `failure`.

        A real node runs handlers inside its event loop, where `asyncio.run` fails, for example.
        `with_loop` makes asyncio see a running loop here too. `unpinned` removes the version from a
        name such as `orders.get@2`.
        """

        def read(node: Any, words: Words) -> Any:
            try:
                return with_loop(loop, function, node, words)
            except RaftException:
                raise
            except BaseException as error:
                raise self.failure(unpinned(str(words[0]).lower()), error) from error

        return read


class Recorder:
    """Reports the effects of one replica's commands to a history.

    The replica passes each logged command to `watch`, and runs the returned function in place of
    the command's handler.

    `where` names the replica in reports. `number` is the position in the history at which the
    replica starts, which is above 0 if it has loaded a snapshot that includes commands.
    """

    def __init__(
        self, store: Store, history: History, where: str, number: int, loop: object
    ) -> None:
        self._store = store
        self._history = history
        self._where = where
        self._loop = loop
        self.number = number  # of the next command

    def watch(self, command: BoundCommand) -> Function:
        """Return the function that the replica runs for a command, which also records the run."""
        # `perform` runs a command without recording it. The write inside an envelope is recorded on
        # its own. FULL_CHECK and AGREEMENT_ENTRIES are not the program's commands: nodes write them
        # to compare their data, and to agree on the versions of their code.
        if command.spec.is_envelope or command.name in (FULL_CHECK, *AGREEMENT_ENTRIES):
            return command.perform

        # A built-in command with an `applied` function only stores the result that the leader has
        # computed for a machine's write. It runs none of the program's code, so it cannot differ.
        if command.spec.source is Source.BUILT_IN and command.spec.applied is not None:
            return command.perform

        key_recorder = KeyRecorder(self._store, command.target)

        def run(node: Any, words: list[Any]) -> Any:
            key_recorder.begin()
            if self.number < len(self._history.results):  # this is not the command's first run
                with skipping_breakpoints():
                    answer = self._run(command, node, words)
            else:
                answer = self._run(command, node, words)

            compared = b"" if command.name in COUNTING_SUBSCRIBERS else comparable_answer(answer)
            result = CommandResult(command.name, compared, *self._inspect(key_recorder))
            self._history.record(self.number, self._where, [unpinned(words[0]), *words[1:]], result)
            self.number += 1
            return answer

        return run

    def _run(self, command: BoundCommand, node: Any, words: list[Any]) -> Any:
        """Run a handler, and return its answer or error. As on a real node, it sees a loop.

        We bypass `command.perform`, which would swallow a Ctrl-C that is meant for the test.
        """
        try:
            return with_loop(self._loop, command.function, node, words)
        except RaftException as error:
            return error
        except BaseException as error:
            return self._history.failure(command.name, error)

    def _inspect(self, key_recorder: KeyRecorder) -> tuple[dict[Any, Held], list[Any]]:
        """Return the last two fields of the `CommandResult` for the command that has just run."""
        keys = key_recorder.keys()
        if keys is None:
            return {EVERYTHING: (b"", None)}, []

        # A key outside database 0 is a pair (database, key), which `held_by` looks up from the main
        # store. The order of keys has to be read from each database in turn.
        store = self._store
        changed = set(keys[0])
        held = {key: held_by(store, key) for key in keys[0]}
        return held, [key for store in key_recorder.stores for key in last_keys(store, changed)]


def last_keys(store: Store, changed: set[Any]) -> list[Any]:
    """Return the unbroken run of changed keys at the end of a database, in order.

    New keys go to the end. A handler that adds them while it loops over a set stores the same
    values everywhere, but in another order, which later commands can see.
    """
    found = []
    number = store.number
    for key in reversed(store.data):
        key = (number, key) if number else key  # as `changed` names keys outside database 0
        if key not in changed:
            break
        found.append(key)
    return found[::-1]


def comparable_answer(answer: Any) -> bytes:
    """Encode an answer for comparison, without the details that may rightly differ."""
    if isinstance(answer, Wait):  # a blocking command has found nothing
        answer = "(nothing yet)"
    elif isinstance(answer, (set, frozenset)):  # clients get it in any order
        answer = sorted(answer, key=repr)

    # An object that cannot be encoded is packed as its repr, with the code TEXT. Remove any memory
    # addresses from that, but not from real strings.
    found = pack_value(answer)
    if b" at 0x" not in found:
        return found
    code, shown = unpackb(found)
    return packb([TEXT, ADDRESS.sub("", shown)]) if code == TEXT else found
