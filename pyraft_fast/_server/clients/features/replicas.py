"""WAIT and WAITAOF, for clients that ask for more copies than a majority guarantees.

Among five nodes, an acknowledged write is on at least three. So `WAIT 2 0`, which asks for two
replicas, is answered at once, while `WAIT 4 0` has to wait for the slowest node.

Only the leader knows how far the other nodes are. A follower reports no replicas in INFO, and
answers with the number that is guaranteed.

A `CopyRequest` counts the copies that a command asks for, and those known to exist. It starts with
the guaranteed number, and lowers its goal to the number of peers whose progress this node knows.
So `WAIT 99 0` ends once all peers have the writes, and a follower waits for no peer.
"""

import asyncio
import math
from typing import Final, cast

from pyraft_fast._commands.admin.copies import CopyRequest
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.clients.connections.parked import ParkedReply
from pyraft_fast._store.words import Words
from pyraft_fast.future import Future

FIRST_PAUSE_SECONDS: Final = 0.001
PAUSE_SECONDS_MAX: Final = 0.1


def wait(connection: Connection, words: Words) -> object:
    """Answer at once if a majority is enough, or else once the copies exist."""
    host = cast(AdminHost, connection.front.host)
    wanted = CopyRequest(host, words)
    if wanted.is_met:
        return wanted.reply()
    return Replication(host, connection.front.loop, wanted, words)


class Replication(ParkedReply):
    """Polls consensus until enough nodes have what was committed when the client asked.

    `otherwise` is the answer if the wait ends now. A transaction takes it at once, since it cannot
    wait. `leave` ends the wait, and is also called if the client disconnects or is unblocked.
    """

    def __init__(
        self, host: AdminHost, loop: asyncio.AbstractEventLoop, wanted: CopyRequest, words: Words
    ) -> None:
        super().__init__(words)
        self.otherwise = wanted.reply()
        self._host = host
        self._loop = loop
        self._wanted = wanted
        self._until = self._loop.time() + (wanted.timeout_ms / 1000 or math.inf)
        self._pause_seconds = FIRST_PAUSE_SECONDS
        self._index: int | None = None
        self._ask()

    def leave(self, answer: object) -> None:
        self.set(answer)

    def _ask(self) -> None:
        if not self.done():
            asked = self._host.engine.requests.status()
            asked.add_serving_callback(lambda done: self._loop.call_soon(self._count, done))

    def _count(self, asked: Future) -> None:
        """Count the copies in a status from consensus, and then answer or poll again."""
        status, wanted = asked.value, self._wanted
        # If consensus could not answer, we report the copies that are known so far.
        if not isinstance(status, dict) or "commit" not in status:
            self.leave(self.otherwise)
            return

        # The first commit index stays the goal, or steady writes would keep moving it. `stable` is
        # how far our own log is on disk, and `match` how far a peer has it.
        if self._index is None:
            self._index = status["commit"]
        index = self._index
        matches = [peer["match"] for peer in status["peers"] if "match" in peer]
        wanted.count(status["stable"] >= index, [match >= index for match in matches])
        self.otherwise = wanted.reply()

        left_seconds = self._until - self._loop.time()
        if wanted.is_met or left_seconds <= 0:
            self.leave(self.otherwise)
            return
        self._loop.call_later(min(self._pause_seconds, left_seconds), self._ask)
        self._pause_seconds = min(2 * self._pause_seconds, PAUSE_SECONDS_MAX)
