"""A node that never starts, on which a test runs functions as commands."""

from collections import deque
from collections.abc import Callable
from contextlib import nullcontext
from itertools import takewhile
from types import SimpleNamespace
from typing import Any

from pyraft_fast import Machine, RaftNode, read
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.results import unpack_result
from pyraft_fast._store.rules import COMPUTED_WRITES, OWN_CODECS
from pyraft_fast.testing._programs import BuiltIn
from pyraft_fast.worker.worker import MergedWorker
from tests.unit.legacy.old_catalog import recording_as_release_0_8


class Base(Machine):
    @read
    def ping(self) -> None: ...


def machine(fields: dict[str, Any], body: Any = (), **options: Any) -> Any:
    """A machine called "m" with these fields."""
    return type("M", (Base,), {"__annotations__": fields, **dict(body)}, name="m", **options)


class Bench:
    """A node that never starts. Call it with a function to run that on its first machine.

    With `before`, it starts with that bench's data, as after a restart. Its `followers` store the
    results of its writes too.
    """

    def __init__(self, *kinds: Any, before: Bench | None = None, level: int = LEVEL) -> None:
        worker = MergedWorker(None, BuiltIn())
        self.node = RaftNode("1", "127.0.0.1:5010", worker=worker, machines=kinds)
        self.store = self.node.store
        self.store.agree(Agreement(level))
        self.followers: list[Bench] = []
        self.versions = self.node.machines.versions
        self.lineage = self.versions.lineages[kinds[0].machine_name]
        for store in before.store.databases.others() if before else ():
            for item in store.dump_items():
                self.store.databases.enter(store.number).load_item(*item)

    def __call__(self, function: Callable[[Any], Any]) -> Any:
        """Run a function on the machine as one write.

        From level 5 on, its changes are computed and packed as on the stage, and then applied.
        """
        if self.store.level < COMPUTED_WRITES:
            return self.directly(function)
        executor, answers, errors = self.versions.executor, [], []

        def write(*_: Any) -> None:
            try:
                answers.append(self.directly(function))
            except BaseException as error:
                errors.append(error)

        executor.writes["test"] = lambda _: SimpleNamespace(write=write)
        executor.begin([])
        result = executor.run(["test"], lambda _, error: errors.append(error))
        executor.end()
        if errors:
            raise errors[0]
        for bench in (self, *self.followers):
            bench.versions.executor.apply(["test"], unpack_result(result.data))
        return answers[0]

    def directly(self, function: Callable[[Any], Any]) -> Any:
        """Run a function on the stored data, as reads do, and as writes did below level 5."""
        transaction, release = self.lineage.transaction, self.lineage.releases[self.lineage.active]
        transaction.begin("test", True, False)
        try:
            found = function(release.machine)
            if transaction.settle():
                transaction.commit()
            return found
        finally:
            transaction.end()

    def command(self, *words: Any) -> Any:
        return self.node.worker.table.resolve(words[0]).function(self.node, [*words])

    def migrate(self) -> Bench:
        with recording_as_release_0_8() if self.store.level < OWN_CODECS else nullcontext():
            for words in self.versions.local_entries(self.lineage):
                self.versions.apply(self.node, words)
        return self


class Flight:
    """Computes calls as the stage does, and applies them later."""

    def __init__(self, bench: Bench) -> None:
        self.executor = bench.versions.executor
        self.sent: deque[tuple[list[Any], Any, int]] = deque()  # words, result and `until_ms`

    def compute(self, words: list[Any]) -> Any:
        self.executor.begin([[result.changes] for _, result, _ in self.sent if result.changes])
        result = self.executor.run(words, _raise)
        _, until_ms = self.executor.end()
        self.sent.append((words, result, until_ms))
        return result.answer

    def drop_stale(self, log_ms: int) -> None:
        """As a node does, drop the first result that has outlived an item, and those after it."""
        self.sent = deque(takewhile(lambda sent: not 0 < sent[2] <= log_ms, self.sent))

    def apply(self, count: int) -> None:
        for _ in range(min(count, len(self.sent))):
            words, result, _ = self.sent.popleft()
            self.executor.apply(words, unpack_result(result.data))


def _raise(name: str, error: BaseException) -> None:
    raise error
