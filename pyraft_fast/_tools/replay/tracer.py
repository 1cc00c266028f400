"""Records the effect of each command during a replay.

A node's applier lets its `RunningDigest` wrap commands, to hash their changes. A `Tracer` takes
that place, and has an observer wrap them instead. So the applier needs no code for tracing.

There is an observer for each pass of `comparison`. `Checksums` reduces every command to checksums,
which show where two programs differ. `Trace` then records just those places in full.
"""

from array import array
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, Final, Protocol

from pyraft_fast._native._entry import crc32c
from pyraft_fast._native._resp import encode
from pyraft_fast._server.digests.running_digest import ALL, RunningDigest
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store.store import Store
from pyraft_fast._tools.replay.differences import command_line, held_by, name_of, pack_value
from pyraft_fast._tools.replay.touched_keys import KeyRecorder

BLOCK_NUMBERS: Final = 3 * 4096  # three numbers for each of 4096 commands
RESP3: Final = 3  # the protocol version that tells most types apart
NOBODY: Final = ("", 0, "")  # the name, index and command line of an unknown writer
type Function = Callable[[Any, list[Any]], Any]


class CommandObserver(Protocol):
    """Records something about each command in the log."""

    def watch(self, command: BoundCommand) -> Function:
        """Wrap a command in a function that runs it, records it, and returns its reply."""


class Tracer(RunningDigest):
    """A stand-in for the running digest, which lets `observer` wrap every command."""

    def __init__(self, store: Store, observer: CommandObserver) -> None:
        super().__init__(ALL, store)  # every entry, and not just a sample
        self._observer = observer

    def begin(self) -> None:
        """Do nothing before an entry, since the observer tracks each command by itself."""

    def digested(self, command: BoundCommand) -> Any:
        """The command to run in place of `command`.

        It accepts any number of words, and passes them on to `command`.
        """
        return BoundCommand(command.name, self._observer.watch(command), command.failures)

    def end(self, index: int) -> None:
        """Discard the applied entry's outcome, so that the next one starts afresh."""
        self._store.outcome.take()


class Checksums:
    """Sends three 64-bit numbers for each command that runs, in blocks.

    They are a number for its name, a checksum of its reply, and a digest of its changes. Names are
    numbered in order of appearance.
    """

    def __init__(self, store: Store, send: Callable[[bytes], None]) -> None:
        self._store = store
        self._send = send
        self._block: list[int] = []
        self._names: dict[str, int] = {}
        self._counts: Counter[int] = Counter()

    def watch(self, command: BoundCommand) -> Function:
        """Wrap a command so that each run adds its three numbers."""
        recorder = KeyRecorder(self._store, command.target)
        block, name = self._block, command.name
        number = self._names.setdefault(name, len(self._names))

        def run(node: Any, words: list[Any]) -> Any:
            recorder.begin()
            answer = command.perform(node, words)
            change = recorder.digest(name)
            block.extend((number, crc32c(encode(answer, RESP3, command)), change))
            if len(block) >= BLOCK_NUMBERS:
                self.flush()
            return answer

        return run

    def flush(self) -> None:
        if self._block:
            self._counts.update(self._block[::3])
            self._send(array("Q", self._block).tobytes())
            self._block.clear()

    def counts(self) -> dict[str, int]:
        """How often each command ran, in the order in which the names were numbered."""
        return {name: self._counts[number] for name, number in self._names.items()}


class Trace:
    """Records selected commands in full, and the last writer of selected keys.

    `numbers` selects commands by their position in the replay, counted from 0.
    """

    def __init__(self, store: Store, numbers: Iterable[int], keys: Iterable[Any]) -> None:
        # The selected commands by number, as [index, command line, packed reply, touched keys].
        # Each of those keys is [key, whether it changed, its value and deadline].
        self.seen: dict[int, list[Any]] = {}
        self._store = store  # its `version` is the index of the entry
        self._numbers = frozenset(numbers)
        self._keys = dict.fromkeys(keys)
        self._names = frozenset(map(name_of, self._keys))
        self._number = -1

        # The three kinds of evidence for `writers`. A command is [name, index, command line].
        self._wrote: dict[Any, list[Any]] = {}  # the last to change each key
        self._named: dict[Any, list[Any]] = {}  # the last to mention it, in any database
        self._wrote_all: list[Any] = []  # the last whose keys could not be tracked

    def watch(self, command: BoundCommand) -> Function:
        recorder = KeyRecorder(self._store, command.target)

        def run(node: Any, words: list[Any]) -> Any:
            recorder.begin()
            answer = command.perform(node, words)
            self._ran(command.name, words, answer, recorder.keys())
            return answer

        return run

    def _ran(
        self, name: str, words: list[Any], answer: Any, touched: tuple[list[Any], list[Any]] | None
    ) -> None:
        """Record a command that has just run."""
        self._number += 1
        index = self._store.version
        changed, fetched = touched or ([], [])
        if self._number in self._numbers:
            keys = [*((key, True) for key in changed), *((key, False) for key in fetched)]
            held = [[key, is_changed, held_by(self._store, key)] for key, is_changed in keys]
            self.seen[self._number] = [index, command_line(words), pack_value(answer), held]

        if touched is None:  # it may have overwritten any key, as FLUSHALL does
            self._wrote.clear()
            self._wrote_all = [name, index, command_line(words)]

        mentioned = [*map(name_of, fetched), *(word for word in words if isinstance(word, str))]
        written = [key for key in changed if key in self._keys]
        named = [key for key in mentioned if key in self._names]
        if written or named:
            writer = [name, index, command_line(words)]
            self._wrote.update(dict.fromkeys(written, writer))
            self._named.update(dict.fromkeys(named, writer))

    def writers(self) -> list[list[Any]]:
        """Return [key, command name, index, command line] for each key's likely last writer.

        If no command is known to have changed a key, we take the last one whose keys could not be
        tracked, or else the last that mentioned it. Failing that too, the name is "".
        """
        found = []
        for key in self._keys:
            writer = (
                self._wrote.get(key) or self._wrote_all or self._named.get(name_of(key)) or NOBODY
            )
            found.append([key, *writer])
        return found
