"""The front of a node: the register of its clients, and the parts that they share.

Each connection keeps a reference to the one `Front`, and reaches the gate, the proposer and the
reader through it. In the other direction, the node uses it to act on all clients at once: to retry
those that had to wait, close idle ones, or drop all replies after a failure.
"""

import asyncio
import os
from collections.abc import Callable

from pyraft_fast._base.limits import CLIENTS_MAX, OUTPUT_BYTES_MAX, SUBSCRIBER_BYTES_MAX
from pyraft_fast._config.settings import Settings
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.bounds import SWEEP_SECONDS
from pyraft_fast._server.clients.buffer_limits import BufferLimits
from pyraft_fast._server.clients.client_memory import ClientMemory
from pyraft_fast._server.clients.interfaces import Client, ProcessClient
from pyraft_fast._server.clients.program.calls import CallQueue
from pyraft_fast._server.clients.slow_log import SlowLog
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._store.store import Key
from pyraft_fast.errors import TryAgain, Uncertain

logger = get_logger(__name__)


class Stats:
    """Totals since the node started, or since they were reset."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self.commands = 0
        self.connections = 0
        self.rejected = 0
        self.evicted = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.per_second = 0
        self._seen = (0.0, 0)  # the time and `commands` at the last update of the rate

    def count_commands(self, count: int) -> None:
        self.commands += count

    def count_eviction(self) -> None:
        self.evicted += 1

    def second_passed(self, now: float) -> None:
        """Update the command rate."""
        then, commands = self._seen
        if now > then > 0:
            self.per_second = round((self.commands - commands) / (now - then))
        self._seen = (now, self.commands)


class Front:
    """The parts that all clients share. Loop thread only.

    `flush_soon` schedules `proceed` for all requesters that were woken. `members` returns the
    cluster's membership. The first client gets the id `last_id + 1`.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        dispatch_table: DispatchTable,
        reader: Reader,
        *,
        flush_soon: Callable[[], None],
        members: Callable[[], Members],
        last_id: int = 0,
        translate: Callable[[list[str]], None] | None = None,
    ) -> None:
        self.loop = loop
        self.flush_soon = flush_soon
        self.dispatch_table = dispatch_table
        self.reader = reader
        self.host = reader.host
        self.gate = reader.gate
        self.proposer = reader.proposer
        self.read_queue = reader.read_queue
        self.output = reader.output
        self.retry_later = DeferredCall(loop, self.resume, SWEEP_SECONDS)
        self.calls = CallQueue(loop, dispatch_table, reader, self.retry_later)

        self.clients: dict[int, Client] = {}  # by id; see also `connection.connections_of`
        self.processes: dict[ProcessClient, None] = {}  # a web server's other workers
        self.held: dict[Client, None] = {}  # see `hold`
        self.monitors: dict[Client, None] = {}
        self.promised: dict[Key, int] = {}  # by key: blocked commands whose pop is in flight
        self.translate = translate  # maps the names from `rename-command` back to the real ones
        self.members = members
        self.stats = Stats()
        self.slow_log = SlowLog(
            reader.stopwatch, dispatch_table.executor.secrets, dispatch_table.has
        )
        self.is_parting = False  # the node stops, so connections close once their input has run
        self.is_cut_off = False  # from the majority, for so long that clients were sent away
        self.clock = loop.time()  # advances once a second
        self._ids = last_id

        # These describe the latest input; see `begin_input`.
        self._last_heard = 0
        self._is_alone = False
        self._sends_batch = False
        self._asks_round = False

        self.clients_max = CLIENTS_MAX
        self.limits = BufferLimits(loop)
        self.subscriber_bytes_max = SUBSCRIBER_BYTES_MAX
        self.memory = ClientMemory(self.clients, loop, on_evicted=self.stats.count_eviction)

    def limit_clients(self, settings: Settings) -> None:
        """Apply the configured limits on the number of clients and on their memory."""
        self.clients_max = settings.clients_allowed
        self.memory.limit_to(settings.clients_bytes_max)
        self.limits.choose(settings)
        self.subscriber_bytes_max = self.limits.output["pubsub"].hard_bytes or OUTPUT_BYTES_MAX

    def second_passed(self, idle_seconds_max: int) -> None:
        """Advance the clock, and close clients that were silent for that long (0: none)."""
        self.clock = self.loop.time()
        self.stats.second_passed(self.clock)
        self.limits.enforce(self.clients.values())
        if idle_seconds_max:
            # A client's last activity is stamped with `clock`, which may be a second behind.
            since = self.clock - idle_seconds_max - 1
            for client in list(self.clients.values()):
                client.close_if_idle(since)

    def register(self, client: Client) -> int:
        """Add a new client, and return its id. Returns 0 if the node is full."""
        if len(self.clients) >= self.clients_max:
            self.count_refusal()
            return 0
        self.stats.connections += 1
        self._ids += 1
        self.clients[self._ids] = client
        return self._ids

    def begin_input(self, sender_id: int) -> None:
        """Call before the commands of one input are dispatched, and `end_input` afterwards.

        If the previous input came from this sender too, it is probably the only active one. No
        other is then likely to share its batch, its round or the output stage. So `end_input` sends
        those right away, instead of the loop at the end of the turn.
        """
        self._is_alone = self._last_heard == sender_id
        self._last_heard = sender_id
        if self._is_alone:
            self.output.take_turn()
            # A delegated proposer is on loan to the program's threads, and we leave it there.
            self._sends_batch = not self.proposer.is_delegated and self.proposer.take_turn()
            self._asks_round = self.read_queue.take_turn()

    def end_input(self) -> None:
        """See `begin_input`."""
        if not self._is_alone:
            return
        self.output.end_turn()
        if self._sends_batch:
            self.proposer.end_turn()
        if self._asks_round:
            self.read_queue.end_turn()

    def hold(self, client: Client) -> None:
        """Have `resume` wake a client that waits for the gate or the proposer."""
        self.held[client] = None

    def count_refusal(self) -> None:
        """Count a client that came when the node was full, and warn of the first one."""
        self.stats.connections += 1
        self.stats.rejected += 1
        if self.stats.rejected == 1:
            logger.warning(
                "more than %s clients: others are refused; see --maxclients and the limit of "
                "open files (ulimit -n)",
                len(self.clients),
            )

    def forget(self, client: Client) -> None:
        """Remove a disconnected client."""
        self.clients.pop(client.id, None)
        self.monitors.pop(client, None)
        self.held.pop(client, None)

    def resume(self) -> None:
        """Let the connections and calls that were held try again."""
        held, self.held = self.held, {}
        for connection in held:
            connection.wake(self.proposer.senders_to_flush)
        if self.calls.is_holding():
            self.calls.retry_soon()
        self.flush_soon()

    def halt(self, reason: str) -> None:
        """Drop all unsent answers and abort all connections, because our data may be wrong."""
        error = Uncertain(f"{reason}; the command may have been executed")
        # Python calls and transactions that have an unsent answer are in `senders_to_flush`.
        senders: list[Requester | Client | ProcessClient] = [
            *self.proposer.senders_to_flush,
            *self.clients.values(),
            *self.processes,
        ]
        for sender in senders:
            sender.drop_replies(error)

    def mark_cut_off(self) -> None:
        """Count the node as away, because it has long been without a majority."""
        self.is_cut_off = True

    def mark_connected(self) -> None:
        """Undo `mark_cut_off`."""
        self.is_cut_off = False

    def begin_parting(self) -> None:
        self.is_parting = True

    def is_stopping(self) -> bool:
        """Whether the node shuts down. After a removal, the gate has another error."""
        return isinstance(self.gate.closed, TryAgain)

    def is_away(self) -> bool:
        """Whether the node is starting, stopping or cut off, so that clients have to reconnect.

        Ordinary Redis clients then get LOADING, which their libraries retry. `gate.startup` is set
        until the node has caught up with the log.
        """
        if self.gate.closed is not None:
            return self.is_stopping()  # a removed node will not be back
        return self.is_cut_off or self.gate.startup is not None

    def is_answered(self) -> bool:
        """Whether every command that has arrived has its answer."""
        if self.calls.count or self.calls.is_holding():
            return False
        return all(client.is_answered() for client in self.clients.values())

    def close_clients(self) -> None:
        """Flush and close all connections."""
        for process in list(self.processes):
            process.close()
        for client in list(self.clients.values()):
            client.close_now()

    def release_sockets(self) -> None:
        """In a forked child: release its copies of the clients' sockets.

        The loop still owns the descriptor numbers, so they are redirected instead of closed.
        """
        with open(os.devnull, "rb") as null:
            for client in self.clients.values():
                client.release_socket(null.fileno())
            for process in self.processes:
                os.dup2(null.fileno(), process.fd, inheritable=False)
