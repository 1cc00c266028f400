"""The desk: what all connections of a node share, and the way of commands from this process.

    connection commands   answered from the connection alone (connection_commands)
    writes                appended to the open batch, executed when the log applies it; those that
                          would change nothing wait with the reads
    reads                 executed at their place between the writes of their connection
    anything else         executed at once, when everything before it is answered

Nothing here executes a write. The ordering law of one connection is kept by `Origin`,
`Proposer` and `ReadGate` together; the row of the handler table picks the right one.
"""

from __future__ import annotations

import logging
import resource
import time
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast.errors import (
    CommandError,
    ExecAbort,
    Loading,
    NoAuth,
    RaftException,
    TryAgain,
    Uncertain,
)
from pyraft_fast.future import Future
from pyraft_fast.limits import CALLS_MAX, CLIENTS_MAX, FILES_KEPT
from pyraft_fast.protocol.replies import NIL_ARRAY
from pyraft_fast.serving.clients import subscribing, transactions
from pyraft_fast.serving.clients.connection_commands import BEFORE_AUTH
from pyraft_fast.serving.clients.slow_log import SlowLog
from pyraft_fast.serving.divergence.holding import Holder
from pyraft_fast.serving.host import Host
from pyraft_fast.serving.replica.execution import Execution
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.propose import Proposer
from pyraft_fast.serving.replica.reads import ReadGate
from pyraft_fast.serving.replica.rounds import ReadGroup
from pyraft_fast.serving.replica.row import Row
from pyraft_fast.serving.replica.rows import Rows
from pyraft_fast.worker.data.copies import handed_out
from pyraft_fast.worker.growth import out_of_memory
from pyraft_fast.worker.table import http_error, is_http, unknown_command

if TYPE_CHECKING:
    from pyraft_fast.serving.clients.connection import Connection

logger = logging.getLogger(__name__)

NO_ANSWER: Final = object()
PATIENCE_SECONDS: Final = 0.1  # of reads that a load holds up


class Stats:
    """Totals since the node started."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Count from zero again."""
        self.commands = self.connections = self.rejected = 0
        self.bytes_in = self.bytes_out = 0
        self.per_second = 0
        self._seen = (0.0, 0)

    def second_passed(self, now: float) -> None:
        """Take the rate since the last call; called about every second."""
        then, commands = self._seen
        if now > then > 0:
            self.per_second = round((self.commands - commands) / (now - then))
        self._seen = (now, self.commands)


def crowded_out() -> TryAgain:
    """The error for an in-process command that would have to wait as clients do, unread."""
    return TryAgain(
        "too many commands of this process wait for their answers; this one was not executed: "
        "wait for some of them, then try it again"
    )


def still_loading() -> Loading:
    """The error for a command that nobody can carry out before the data are whole."""
    return Loading("the node is loading the data; try again soon")


def misfit(row: Row) -> CommandError:
    """The error for too few or too many words."""
    return CommandError(f"wrong number of arguments for '{row.name}' command")


class Call(Origin):
    """One in-process command and the future of its answer."""

    __slots__ = ("counted", "desk", "future", "offset", "value", "words")

    def __init__(self, words: list[Any], offset: int, future: Future) -> None:
        super().__init__()
        self.words = words
        self.offset = offset
        self.future = future
        self.desk: Desk | None = None
        self.counted = False  # among `desk.calls`
        self.value: Any = NO_ANSWER

    def answer(self, value: Any) -> None:
        """Keep the answer until no handler runs: giving it runs callbacks of the user."""
        self.waiting -= 1
        self.value = handed_out(value)  # at once: the next command may change what is stored

    def finish(self, value: Any) -> None:
        """Give the future its answer, or let it follow the future that the handler returned."""
        if self.counted and self.desk is not None:
            self.counted = False
            self.desk.calls -= 1
        if isinstance(value, Future):
            self.future.follow(value, handed_out)
        else:
            self.future.set(None if value is NIL_ARRAY else value)

    def settle(self) -> None:
        self.dirty = False
        if self.reads and self.desk is not None:
            self.desk.run_reads(self)
        if self.value is not NO_ANSWER:
            value, self.value = self.value, NO_ANSWER
            holder = None if self.desk is None else self.desk.holder
            if holder is None or not holder.hold(self, value):
                self.finish(value)

    def release(self, answer: Any) -> None:
        """Of `holding.Receiver`."""
        self.finish(answer)

    def lapse(self, error: RaftException) -> None:
        """Of `holding.Receiver`; also for an answer that was not yet given."""
        self.value = NO_ANSWER
        self.finish(error)


def _refuse_nobody(peer: str) -> None:
    """Everybody may come in, from wherever."""


class Desk(Execution):
    """What all connections of a node share. Loop thread only."""

    def __init__(
        self,
        host: Host,
        rows: Rows,
        proposer: Proposer,
        gate: ReadGate,
        dirty: list[Origin],
        password: str | None,
        call_soon: Callable[..., object],
        flush_soon: Callable[[], None],
    ) -> None:
        super().__init__(host, proposer, gate)
        self.call_soon = call_soon  # safe from any thread
        self.flush_soon = flush_soon  # settle the dirty origins at the end of this turn
        self.rows = rows
        self.stopwatch = rows.stopwatch
        self.monitors: dict[Connection, None] = {}  # they are shown what others send
        self.dirty = dirty
        self.lets_in = password is None  # who connects is `default` without a word
        self.permit: Any = None  # the rules of `default`, if it may not do everything
        self.permissions: Any = None  # what clients may do; see `permissions`
        self.clients: dict[int, Connection] = {}
        self.calls = 0  # in-process reads and writes that are not answered
        self.starved: dict[Connection, None] = {}  # stopped reading because the proposer is full
        self.stats = Stats()
        self.slow_log = SlowLog(self.stopwatch)
        self.holder: Holder | None = None  # keeps answers back until they are known to be right
        self.refuses: Callable[[str], RaftException | None] = _refuse_nobody  # from this address
        self.is_out = False  # of the cluster
        self.is_full = False  # no command is taken that may need more memory; see `memory`
        self._stopped: RaftException | None = None  # what commands are told since the node stops
        self._is_parting = False  # that is the last word on their connection
        self._patient_until = 0.0  # then postponed reads are refused
        self.watching: Any = None  # which clients watch keys; see `watching`
        self.alone = False  # an admin command runs, which may send commands of its own
        self.before_auth = BEFORE_AUTH
        self._ids = 0
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        self.clients_max = min(CLIENTS_MAX, max(1, files_max - FILES_KEPT))
        self.clock = time.monotonic()

    def second_passed(self) -> None:
        """Move the clock on by which CLIENT LIST tells how long clients are silent."""
        self.clock = time.monotonic()
        self.stats.second_passed(self.clock)

    # Clients

    def admit(self, connection: Connection) -> RaftException | None:
        """Register a new client; returns the error to close it with where it may not come in."""
        self.stats.connections += 1
        refusal = self.refuses(connection.peer)
        if refusal is not None:
            return refusal
        if len(self.clients) >= self.clients_max:
            self.stats.rejected += 1
            if self.stats.rejected == 1:
                logger.warning(
                    "more than %s clients: others are refused%s", self.clients_max,
                    "" if self.clients_max == CLIENTS_MAX else "; the limit of open files (ulimit "
                    "-n) allows no more",
                )  # fmt: skip
            return CommandError("max number of clients reached")
        self._ids += 1
        connection.id = self._ids
        connection.born = connection.seen = self.clock
        self.clients[connection.id] = connection
        if self.permissions is not None:
            self.permissions.begin(connection)
        return None

    def forget(self, connection: Connection) -> None:
        """A client is gone."""
        subscribing.end(connection)
        self.clients.pop(connection.id, None)
        self.monitors.pop(connection, None)
        self.starved.pop(connection, None)

    def log_overrun(self, connection: Connection) -> None:
        """A client is cut off because it does not read its answers."""
        logger.warning("client %s closed: too many unread answers", connection.peer)

    def resume(self) -> None:
        """The proposer has room again: let waiting connections go on."""
        starved, self.starved = self.starved, {}
        for connection in starved:
            if not connection.dirty:
                connection.dirty = True
                self.dirty.append(connection)
        if starved:
            self.flush_soon()

    def halt(self) -> None:
        """The data are wrong: nothing that came from them may leave any more."""
        self.loading = True
        if self.holder is not None:
            self.holder.drop()
        error = Uncertain("the node stops, since its data are not the majority's")
        for origin in [*self.dirty, *self.clients.values()]:
            origin.lapse(error)

    def stop(self, refusal: RaftException) -> None:
        """The node stops: what comes from here on is refused, what is under way goes on."""
        self._stopped = refusal
        self.closed = self.closed or refusal

    def is_answered(self) -> bool:
        """Whether nobody waits for an answer, or has sent more than was looked at."""
        clients = self.clients.values()
        return not (self.calls or any(c.waiting or c.owed or c.held or c.full for c in clients))

    def part(self) -> None:
        """From here on a client that is refused is told with it that the connection ends."""
        self._is_parting = True

    def close_clients(self) -> None:
        """Say goodbye; what was answered is written out before."""
        for client in list(self.clients.values()):
            client.close()
            client.flush()
            if client.transport is not None:
                client.transport.close()

    def forsake_clients(self) -> None:
        """In a forked child: close its copies of their sockets, without a word to them."""
        for client in self.clients.values():
            if client.transport is not None:
                client.transport.get_extra_info("socket").close()

    def open(self) -> None:
        """The node is in the cluster again."""
        self.closed = self._stopped

    def begin_load(self, now: float) -> None:
        """The data are those of no entry for a while; who waits for a read may not notice."""
        self.loading = True
        self._patient_until = now + PATIENCE_SECONDS

    def sweep(self, now: float) -> None:
        """Refuse reads that the loading of data holds up: they may have waited before that."""
        if self.postponed and now >= self._patient_until:
            self.go_on(still_loading())

    def go_on(self, error: RaftException | None = None) -> None:
        """Let the reads run that came due while data was loaded, or answer them with `error`."""
        postponed, self.postponed = self.postponed, []
        for origin in postponed:
            if error is not None:  # not in their groups: later reads share some of them
                refused = ReadGroup("", confirmed=True)
                refused.error = error
                origin.reads = deque((refused, row, words) for _, row, words in origin.reads)
            if not origin.dirty:
                origin.dirty = True
                self.dirty.append(origin)
        self.flush_soon()

    # Commands

    def run_while_closed(self, connection: Connection, commands: list[list[str]]) -> int:
        """Without whole data or a cluster only commands about the connection and the node run."""
        error, permit = self.refusal(), connection.permit
        for position, words in enumerate(commands):
            row = self.rows.find(words[0], connection.offset)
            if (
                row is None
                or not row.least <= len(words) <= row.most
                or not (connection.authenticated or row.name in BEFORE_AUTH)
            ):
                connection.reply(self.unusable(connection, row, words))
                if connection.closing:
                    return position + 1
            elif row.write or row.read:
                if error is not None:
                    row.tally.refuse(error)
                connection.reply(error)
            elif connection.waiting:
                return position
            else:
                self.run_alone(connection, row, words)
                if connection.blocked or connection.closing or connection.transaction:
                    return position + 1
                if connection.permit is not permit:  # another user
                    return position + 1
        if self._is_parting and connection.reading and not connection.parser.pending:
            connection.close()  # that was all it has sent
        return len(commands)

    def refusal(self) -> RaftException | None:
        """Why no command can use the data now, if so."""
        return self.closed or (still_loading() if self.loading else None)

    def run_queueing(self, connection: Connection, commands: list[list[str]]) -> int:
        """Behind MULTI commands are kept for EXEC; who listens in RESP2 may send few."""
        if connection.transaction is subscribing.LISTENING:
            return subscribing.run_listening(self, connection, commands)
        return transactions.run_queueing(self, connection, commands)

    def has_no_room(self, row: Row, words: list[Any]) -> bool:
        """Where `is_full`: whether a command may need more memory, now or when it has waited."""
        grows = row.whole.grows
        try:
            if grows is None or not grows(self.host, words):
                return False
        except RaftException:
            return False  # its handler says what is wrong with it
        row.tally.refuse(out_of_memory())
        return True

    def unusable(self, connection: Connection, row: Row | None, words: list[str]) -> RaftException:
        """Why a command is refused before it reaches a handler."""
        error = self._why_unusable(connection, row, words)
        (self.rows.unknown if row is None else row.tally).refuse(error)
        return error

    def _why_unusable(
        self, connection: Connection, row: Row | None, words: list[str]
    ) -> RaftException:
        if is_http(words):
            connection.close()
            return http_error()
        if row is not None and row.name == "select":
            connection.keep_out()
        if not connection.authenticated and (row is None or row.name not in BEFORE_AUTH):
            return NoAuth("Authentication required.")
        if row is None:
            return unknown_command(words)
        if row.name == "exec":
            connection.transaction = None
            self.watching.leave(connection)
            return ExecAbort(f"Transaction discarded because of: {misfit(row)}")
        return misfit(row)

    def run_alone(self, connection: Connection, row: Row, words: list[str]) -> None:
        """Run a command that nothing of its connection may overtake."""
        if self.is_full and self.has_no_room(row, words):
            connection.reply(out_of_memory())
            return
        row.tally.calls += 1
        if row.connection:
            connection.last_command = row.name
            connection.reply(row.perform(connection, words), row)
            return
        value = self.execute_now(row, words)
        if not isinstance(value, Future):
            connection.reply(value, row)
        elif value.done():
            connection.reply(value.value, row)
        else:
            connection.wait_for(value)
            value.add_done_callback(
                lambda done: self.call_soon(connection.unblock, done.value, row)
            )

    def execute_now(self, row: Row, words: list[Any]) -> Any:
        """Run an admin command; it sees the newest time this node knows."""
        self.alone = True
        try:
            with self.host.data_lock:
                self.host.store.begin_read(self.gate.clock_ms)
                return self.stopwatch.run(row, self.host, words)
        finally:
            self.alone = False

    def take_call(self, call: Call) -> None:
        """Dispatch one in-process command, as if from a connection of its own."""
        words = call.words
        call.desk = self
        if call.level is None:
            call.level = self.gate.default
        self.stats.commands += 1
        row = self.rows.find_at(call.offset, words[0]) if words else None
        if row is None:
            call.finish(unknown_command(words or [""]))
        elif not row.least <= len(words) <= row.most:
            call.finish(misfit(row))
        elif self.is_full and self.has_no_room(row, words):
            call.finish(out_of_memory())
        elif not (row.write or row.read):
            call.finish(handed_out(self.execute_now(row, words)))
        elif self.closed is not None:
            call.finish(self.closed)
        elif self.calls >= CALLS_MAX or (row.write and self.proposer.full):
            call.finish(crowded_out())
        else:
            self._queue_call(call, row, words)

    def hears(self) -> bool:
        """Whether a client listens to what others write, or keeps what it has read."""
        store = self.host.store
        return bool(store.channels.clients or store.changes.tracking.clients)

    def catch_up(self) -> Future:
        """Done when this node has all that was acknowledged before; an error if none can tell."""
        reading = Call(["exists", ""], 0, Future(("exists", "")))
        reading.level = self.gate.linearizable
        self.take_call(reading)
        return reading.future

    def take_row(self, call: Call, row: Row) -> None:
        """Run a command whose row is known, as one of this process."""
        call.desk = self
        if call.level is None:
            call.level = self.gate.default
        error = self.refusal()
        if error is not None:
            call.finish(error)
        elif row.write and self.proposer.full:
            call.finish(crowded_out())
        else:
            self._queue_call(call, row, call.words)

    def write_last(self, call: Call) -> None:
        """Write what belongs to a command that was taken, also when no others are taken any more.

        The node stops when it is answered.
        """
        call.desk = self
        call.counted = True
        self.calls += 1
        try:
            self.proposer.write(call, call.words, call.offset)
        except CommandError as error:
            call.finish(error)

    def _queue_call(self, call: Call, row: Row, words: list[Any]) -> None:
        row.tally.calls += 1
        call.counted = True
        self.calls += 1
        if row.write:
            try:
                if call.offset > 0 or not self.write_idle(call, row, words):
                    self.proposer.write(call, words, row.offset)
            except CommandError as error:
                call.finish(error)
        else:
            self.read(call, row, words)
            call.settle()  # a local read is answered already
