"""The replica's link to consensus, which outlasts the restarts of that process."""

import asyncio
from collections.abc import Callable
from typing import Any

from pyraft_fast._ipc.pipe import ExecutedBatch, Ready
from pyraft_fast._ipc.readiness import KEEP_LEAD
from pyraft_fast._server.consensus import Consensus, ConsensusEvents, ConsensusRequest
from pyraft_fast._server.link.requests import Requests
from pyraft_fast._server.link.restarts import Restarts
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._store.computed import system_command
from pyraft_fast.errors import ClusterDown, RaftException, TryAgain
from pyraft_fast.future import Future

type Spawn = Callable[[asyncio.AbstractEventLoop, ConsensusEvents], Consensus]


class Link:
    """Starts the consensus process, and sends it messages while it runs. Loop thread only."""

    _events: ConsensusEvents

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        spawn: Spawn,
        state: ReplicaState,
        arm: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._spawn = spawn
        self._state = state
        self.requests = Requests(loop, arm)
        self.restarts = Restarts(loop, self._start)
        self.cluster = 0  # its id, as consensus reported it

    @property
    def process(self) -> Consensus | None:
        """The consensus process, while it runs."""
        return self._state.consensus

    def begin(self, events: ConsensusEvents) -> None:
        """Start the first process. It and its successors report to `events`."""
        self._events = events
        self._start()

    def _start(self) -> None:
        try:
            self._state.attach_consensus(self._spawn(self._loop, self._events))
        except (OSError, RaftException) as error:
            self._state.fail(f"the consensus process cannot be started: {error}", 1)

    def opened(self, ready: Ready) -> None:
        """The process has opened its files."""
        self.cluster = ready.cluster

    def ask(self, future: Future, request: ConsensusRequest) -> None:
        """Pass a request on to consensus."""
        if self._state.is_stopping:
            future.set(TryAgain("the node is stopping; nothing was done"))
        elif self.process is None:
            future.set(ClusterDown("the consensus process is not running; nothing was done"))
        else:
            self.process.request(self.requests.add(future), request)

    def ask_status(self, callback: Callable[[dict[str, Any]], None]) -> None:
        """Pass the status of consensus to `callback`, unless the request fails."""
        future = Future(("status",))
        future.add_serving_callback(
            lambda done: callback(done.value) if isinstance(done.value, dict) else None
        )
        self.ask(future, ConsensusRequest("status"))

    def transfer(self, nid: str) -> None:
        """Ask for `nid` to lead, or with "" for whichever other node is most up to date."""
        self.ask(Future(("transfer",)), ConsensusRequest("transfer", [nid]))

    def propose_control(self, *commands: list[object]) -> None:
        """Propose system commands outside of any session, so that no client's write holds them up.

        They share one entry, which may be lost or repeated. The caller must check for its effect.
        """
        if (process := self._state.consensus) is not None:
            process.pass_on(ExecutedBatch(0, 0, 0, len(commands), 0, system_command(*commands)))

    def choose_leader(self, future: Future, nid: str) -> None:
        """Make a transfer for an operator, and tell the new leader to stay despite priorities."""
        future.add_serving_callback(
            lambda done: self.send_note("", KEEP_LEAD) if done.value is True else None
        )
        self.ask(future, ConsensusRequest("transfer", [nid]))

    def send_note(self, nid: str, note: bytes, awaited: int = 0) -> None:
        """Send a note to the serving side of node `nid`, or of all nodes. It may be lost.

        With `awaited`, both nodes get the entries up to that one without the usual delays.
        """
        if (process := self._state.consensus) is not None:
            process.send_note(nid, note, awaited)

    def set_clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Adjust the log's clock; see `clocks`."""
        if self.process is not None:
            self.process.clock(follows_wall, advance_ms)

    def rename_log(self) -> None:
        """Have the log's files renamed, if they still end in `.log`."""
        if self.process is not None:
            self.process.rename_log()

    def fetch(self, index: int, nid: str) -> None:
        """Fetch a snapshot with entry `index` from `nid`. With this node's id, go on without."""
        if self.process is not None:
            self.process.fetch(index, nid)
