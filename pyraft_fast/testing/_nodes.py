"""The node objects that a test cluster hands to a program.

Code under test expects a `RaftNode`, which it may start, stop and wait for. A `SimulatedNode`
accepts those calls, but leaves its real lifetime to the cluster.

A web application usually makes its node on import, and other modules keep references to it and to
its bound methods. Patching one name would miss those. So `stand_in` changes the object itself: it
swaps its class and attributes for those of a simulated node, until the test ends.
"""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.limits import LOG_ITEMS_MAX
from pyraft_fast._commands.declarations import Source, declared
from pyraft_fast._commands.table import CALLBACKS
from pyraft_fast._native import _entry
from pyraft_fast.errors import ConfigError, NoAnswer, RaftException, StartError
from pyraft_fast.future import Future
from pyraft_fast.log import LogItem
from pyraft_fast.machines._changes import Changes, Condition
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.node import RaftNode
from pyraft_fast.testing._callbacks import ReplacedCallbacks

# A program's node keeps these while it stands for a simulated one: its cache of proxies such as
# `node[Orders]`, to which routes may be bound, its parsed flags, and its logger.
KEPT_ATTRIBUTES: Final = ("_machine_calls", "args", "logger")


class SimulatedNode(RaftNode):
    """A node that serves for as long as its cluster exists, whatever starts or stops it."""

    engine: Any  # a `SimulatedEngine`, whose module imports this one

    # Whether an unknown machine is added to the cluster on first use.
    adds_machines = True

    def _find(self, machine: type[Machine]) -> Machine:
        """Look up a machine, and add it first if the test, and not a handler, asks for it."""
        if self.adds_machines and not self.engine.calls.is_handling:
            self.engine.program.add(machine)
        return super()._find(machine)

    def __getitem__[M: Machine](self, machine: type[M]) -> type[M]:
        self._find(machine)
        return super().__getitem__(machine)

    def changes[M: Machine](self, machine: type[M], *args: Any, **options: Any) -> Changes[M]:
        """Follow a machine's changes, and add the machine first if it is new."""
        self._find(machine)
        return super().changes(machine, *args, **options)

    def until[M: Machine, T](
        self, machine: type[M], condition: Callable[[M], T], seconds: float | None = None
    ) -> Condition[T]:
        """Wait for a condition on a machine, and add the machine first if it is new."""
        self._find(machine)
        return super().until(machine, condition, seconds)

    def start(self) -> None:
        """Undo `shutdown`."""
        self.shutdown_event.clear()
        self.machines.feed.has_ended = False

    def shutdown(self) -> None:
        """Set `shutdown_flag` and end the change feed, so that background loops finish."""
        self.shutdown_event.set()
        self.machines.feed.end()

    def join(self, timeout: float | None = None) -> bool:
        """Wait for `shutdown`. Raises RaftException if the test's own thread would wait forever."""
        if timeout is None and not self.shutdown_flag and self.engine.owner.is_test_thread():
            raise RaftException("join() would wait forever: call shutdown() first")
        return self.shutdown_event.wait(timeout)

    def run(self) -> int:
        """Block until another thread calls `shutdown`, and return the exit status 0."""
        self.start()
        self.join()
        return 0

    def wait_ready(self, seconds: float | None = None) -> None:
        """Raise NoAnswer if the node is cut off from a majority. Waiting would not change that."""
        try:
            self.engine.calls.catch_up().get()  # a linearizable read, which needs a majority
        except RaftException as error:
            raise NoAnswer(f"node {self.nid} is not ready: {error}") from None

    def __enter__[NodeT: SimulatedNode](self: NodeT) -> NodeT:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()

    async def __aenter__[NodeT: SimulatedNode](self: NodeT) -> NodeT:
        return self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        self.shutdown()

    def load(self, filename: str) -> bool:
        """Raise StartError, as any running node does."""
        raise StartError("load() must be called before start(), and a test cluster has started")

    def read_log(self, start: int | None, end: int | None) -> Future:
        """Return a future for the applied commands from index `start` to just before `end`."""
        until = self.index + 1 if end is None else min(end, self.index + 1)
        heads = ((_entry.header(record), record) for record in self.engine.group.entries.records)
        items = [
            LogItem(head.term, head.index, head.time_ms / 1000, target, words).to_dict()
            for head, record in heads
            if head.kind == _entry.KIND_COMMANDS and (start or 0) <= head.index < until
            for target, words in _entry.decode_record(record)
        ]
        found = Future(("getlog", start, end))
        found.set(items[:LOG_ITEMS_MAX])
        return found


class ReplacedNode(SimulatedNode):
    """A program's own node while it stands for node 1. `stand_in` derives a class from this."""

    adds_machines = False  # a machine that the program forgot to list must fail, as in production
    _own_callbacks: ReplacedCallbacks

    def start(self) -> None:
        """Undo `shutdown`, and run the callbacks of a start."""
        super().start()
        self._own_callbacks.start()

    def shutdown(self) -> None:
        """Tell background loops to finish, and run the callbacks of a shutdown."""
        super().shutdown()
        self._own_callbacks.shutdown()

    def _call_back(self, name: str) -> None:
        for function in self._own_callbacks.worker.callbacks(name):
            function(self)


def handlers_of(node: RaftNode) -> dict[str, Any]:
    """The entries that a program has put into a node's handler table, without its callbacks.

    An entry is a list that begins with the function. Built-in commands and those of machines are
    left out. Callbacks such as `on_leader` share the table, but are not commands.
    """
    entries = {name: node.worker.get_handler(name) for name in {*node.worker.names()} - CALLBACKS}
    return {
        name: entry
        for name, entry in sorted(entries.items())
        if declared(entry[0]).source is Source.HANDLER
    }


def become(node: RaftNode, other: RaftNode) -> None:
    """Give `node` the attributes of `other`, so that both objects drive the same replica."""
    vars(node).update(
        (name, value) for name, value in vars(other).items() if name not in KEPT_ATTRIBUTES
    )


def stand_in(
    real: RaftNode, simulated: RaftNode, callbacks: ReplacedCallbacks
) -> Callable[[], None]:
    """Turn a program's node into a simulated one. Returns a function that turns it back."""
    kind = type(real)
    before = dict(vars(real))
    if isinstance(real, SimulatedNode) or real.engine.thread.running:
        raise ConfigError(
            f"node {real.nid} is running or already replaced: start it in the server's lifespan "
            "or configuration, not when its module is imported"
        )

    # If the program has its own subclass of RaftNode, keep that as a base, for its methods.
    bases = (ReplacedNode,) if kind is RaftNode else (ReplacedNode, kind)
    real.__class__ = type(kind.__name__, bases, {"_own_callbacks": callbacks})
    become(real, simulated)

    def restore() -> None:
        # Undo only the attributes that `become` may have set, and leave the program's own alone.
        real.__class__ = kind
        for name in vars(simulated).keys() - before.keys():
            vars(real).pop(name, None)
        vars(real).update((name, before[name]) for name in vars(simulated).keys() & before.keys())

    return restore
