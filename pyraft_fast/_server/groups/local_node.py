"""This package's interface to the node that it runs in."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from functools import partial
from threading import RLock
from typing import Any, Protocol

from pyraft_fast._base.limits import ANSWER_SECONDS_MAX
from pyraft_fast._commands.admin.host import AdminEngine, AdminHost, Status, TableOwner
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.groups.codec import encode
from pyraft_fast._server.groups.router import Router
from pyraft_fast._server.groups.state import ENTRY
from pyraft_fast._store.agreement import GroupLevels
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future, run_serving_callback


class ClusterIds(Protocol):
    """The part of a membership that identifies a Raft cluster."""

    @property
    def cluster(self) -> int:
        """Its own id."""

    @property
    def ancestors(self) -> tuple[int, ...]:
        """The clusters that it was made from, with its parent last."""


class ReplicaStatus(Status, Protocol):
    """The part of a node's status that this package uses."""

    @property
    def members(self) -> ClusterIds:
        """The membership as of the last applied entry."""


class EngineParts(AdminEngine, Protocol):
    """The parts of a node's engine that this package uses."""

    @property
    def status(self) -> ReplicaStatus: ...


class NodeParts(AdminHost, Protocol):
    """The parts of a `RaftNode` that this package uses."""

    @property
    def data_lock(self) -> RLock:
        """Held while handlers run."""

    @property
    def worker_map(self) -> Mapping[int, TableOwner]:
        """The workers by offset; 0 is the main one."""

    @property
    def engine(self) -> EngineParts:
        """Runs the node."""

    def log_info(self, msg: str) -> None: ...
    def log_error(self, msg: str) -> None: ...
    def fail(self, text: str, status: int) -> None: ...


class LocalNode(ABC):
    """One node of a group. Loop thread only."""

    def __init__(
        self, host: NodeParts, settings: Settings, loop: asyncio.AbstractEventLoop, router: Router
    ) -> None:
        self.host, self.settings, self.loop, self.router = host, settings, loop, router
        self.loads = 0  # how often a snapshot has begun to replace the data
        self.is_stopped = False
        self._tasks: dict[asyncio.Task[Any], None] = {}

    def count_load(self) -> None:
        """Note that a snapshot begins to replace the data."""
        self.loads += 1

    @property
    @abstractmethod
    def is_current(self) -> bool:
        """Whether the node has a leader, has caught up with it once, and has complete data."""

    @property
    @abstractmethod
    def leader(self) -> str:
        """The id of the group's leader, or an empty string."""

    @abstractmethod
    def used_bytes(self) -> int:
        """The memory that counts against `maxmemory`."""

    @abstractmethod
    def members(self) -> list[dict[str, Any]]:
        """The group's members, as in `_commands.admin.info`."""

    @abstractmethod
    def levels(self) -> GroupLevels:
        """How far the group is on its way to the next level."""

    @abstractmethod
    def why_not_ready(self) -> str:
        """Why this node is not ready, or an empty string."""

    @abstractmethod
    def propose(self, words: Words) -> Future:
        """Write an entry of the system's own. The future has its result once it is applied here."""

    @abstractmethod
    def write(self, words: Words, target: int) -> Future:
        """Write a command that was admitted before."""

    @abstractmethod
    def catch_up(self) -> Future:
        """Done when this node has applied every write that was acknowledged before."""

    @abstractmethod
    def transfer(self, nid: str) -> Future:
        """Hand the leadership to another member."""

    @abstractmethod
    def resume_clients(self) -> None:
        """Take the commands that wait to the gate again."""

    @property
    def is_leading(self) -> bool:
        """Whether this node should do its group's work."""
        return self.is_current and self.leader == self.settings.nid

    def has_member(self, nid: str) -> bool:
        """Whether this group has a node with that id."""
        return any(member["nid"] == nid for member in self.members())

    def voters(self) -> list[str]:
        """The ids of this group's voters, in order."""
        return sorted(member["nid"] for member in self.members() if member["role"] == "voter")

    def log(self, verb: str, *arguments: object) -> Future:
        """Write one of the entries in `entries` or `moves`."""
        return self.propose([ENTRY, verb, encode(arguments)])

    def spawn(self, work: Coroutine[Any, Any, Any]) -> Future:
        """Run a coroutine until the node stops. The future gets its result or RaftException."""
        result = Future()

        def finish(task: asyncio.Task[Any]) -> None:
            del self._tasks[task]
            try:
                if not task.cancelled():
                    result.set(task.result())
            except RaftException as error:
                result.set(error)
            finally:
                result.set(Uncertain("the work was interrupted"))

        if self.is_stopped:
            work.close()
            result.set(TryAgain("the node is stopping"))
        else:
            task = self.loop.create_task(work)
            self._tasks[task] = None
            task.add_done_callback(partial(run_serving_callback, finish))
        return result

    def answer(self, work: Callable[[], Awaitable[Any]]) -> Future:
        """Do a client's work, and answer in time even if the work goes on.

        Other groups trust this node to have checked the client's permissions. A node that is cut
        off or removed may have old users, so it must reach its own leader first.
        """

        async def run(was_current: bool) -> object:
            await self.catch_up()
            if not was_current:
                raise TryAgain("this node was catching up; the command was not executed")
            return await work()

        result = self.spawn(run(self.is_current))
        late = Uncertain("not all groups answered in time; the command may still take effect")
        timer = self.loop.call_later(ANSWER_SECONDS_MAX, result.set, late)
        result.add_serving_callback(lambda _: timer.cancel())
        return result

    def stop(self) -> None:
        """Cancel all coroutines."""
        self.is_stopped = True
        for task in self._tasks:
            task.cancel()
