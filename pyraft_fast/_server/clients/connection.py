"""One client connection: bytes in, each command through the gate, answers out in order.

A connection is an asyncio protocol. Its answers are encoded into one bytearray and written
once per turn. The connection stops taking commands when too many are unanswered, too much output is
unread, a command must wait for earlier ones, or the node is overloaded.

A read can wait until its client has read the earlier answers. A write cannot: once it is in the
log, its answer exists. So before a write is queued, we estimate how large its answer will be, and
hold it back if too much is due already.
"""

from __future__ import annotations

import contextlib
import logging
import socket
from asyncio import Transport
from collections import deque
from collections.abc import Callable
from itertools import takewhile
from typing import Any, Final

from pyraft_fast._commands.gate import WAIT, Caller
from pyraft_fast._commands.notifications.channels import PubSubMessage, deliver_each
from pyraft_fast._commands.table import http_error, is_http
from pyraft_fast._config.address import address_of
from pyraft_fast._native._resp import Parser, drain, encode_into
from pyraft_fast._platform import cork
from pyraft_fast._server.clients import monitor, transactions
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.long_reads import in_steps
from pyraft_fast._server.clients.parked import ParkedReply
from pyraft_fast._server.clients.subscriptions import SubscriberMode
from pyraft_fast._server.clients.transactions import Transaction
from pyraft_fast._server.replica.apply import Applier
from pyraft_fast._server.replica.bounds import bounds
from pyraft_fast._server.replica.origin import Origin
from pyraft_fast._server.replica.propose import SWEEP_SECONDS
from pyraft_fast._server.replica.rounds import ReadGroup
from pyraft_fast._server.replica.row import NOWHERE, Row
from pyraft_fast.errors import CommandError, ProtocolError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.protocol._failures import with_details
from pyraft_fast.protocol.replies import NO_REPLY

logger = logging.getLogger(__name__)

TAKE_MAX = 1024  # commands taken from the parser at a time
SMALL_OUTPUT_BYTES = 4096
SPEAK, SKIP, MUTE = range(3)  # CLIENT REPLY ON, SKIP, OFF
ESTIMATED_ONE_IN: Final = 4  # how often the reply size of a single-key write is estimated
_append: Any = deque.append  # faster than looking them up; see `origin`
_popleft: Any = deque.popleft


class Connection(Origin):
    """A client; `proto`, `name` and the like are changed by the connection commands."""

    def __init__(self, front: Front) -> None:
        super().__init__()
        self.front = front
        self.rows: Any = front.rows  # `Rows`, or `TrackedClient` while the client caches keys
        self.read_mode = front.reader.read_queue.default
        self.offset = 0  # selects the database; see `_commands.state.databases`
        self.known = front.rows.known  # cached rows of that database
        self.parser = front.limits.new_parser()
        self.transport: Transport | None = None  # None once the connection is gone
        self.socket: socket.socket | None = None
        self.proto = 2
        self.mute = SPEAK
        self.wants_details = False  # about the program's exceptions; see `protocol._failures`
        self.held: list[list[str]] = []  # taken from the parser, not yet dispatched
        self.late: deque[tuple[int, Any]] = deque()  # (number of earlier answers, value)
        self.late_at = 0  # the value of `answered` at which the first late answer is due
        self.answered = 0
        self.unanswered = 0  # bytes received since all commands were last answered
        self.unconfirmed = 0  # pieces of output that wait for a majority's digests
        self.due_bytes = 0  # estimated reply size of the writes in flight
        self.unestimated = 0  # single-key writes since the last estimate
        self.blocked = False  # later commands must wait for the running one
        self.parked: ParkedReply | None = None  # set if that command may wait indefinitely
        self.transaction: Transaction | SubscriberMode | None = None
        self.has_input = False  # the parser may hold more commands
        self.closing = False
        self.discard_bytes = 0  # of a refused argument, to be received before closing
        self.reading = True
        self.is_held = False  # the gate told its next command to wait
        self.has_ended = False  # the client sends no more
        self.caller: Any = Caller()  # its `permissions.ClientIdentity`, once it is connected
        self.seen = self.born = 0.0  # last input and creation, by `front.clock`
        self.is_evictable = True  # by `maxmemory-clients`
        self.sent_bytes = 0
        self.read_bytes, self.read_at = -1, 0.0  # how many of them it had read, and when
        self.id = 0
        self.peer = self.name = self.lib_name = self.lib_ver = self.last_command = ""

    # Called by the event loop

    def connection_made(self, transport: Transport) -> None:
        self.transport = transport
        self.socket = transport.get_extra_info("socket")
        self.peer = address_of(transport.get_extra_info("peername"))
        transport.set_write_buffer_limits(high=bounds.output_bytes_pause)
        refusal = self.front.register(self)
        if refusal is not None:
            self.emit(refusal)
            self.close()
            self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        if self.socket is not None:
            # Closing alone would drop a corked answer if there is unread input.
            plain = socket.socket(fileno=self.socket.fileno())  # uvloop's wrapper has no shutdown
            with contextlib.suppress(OSError):
                plain.shutdown(socket.SHUT_WR)
            plain.detach()
        self.transport = self.socket = None
        self.closing = True
        if self.parked is not None:
            self.parked.leave(None)
        # The client meant its writes, even those that we guessed would change nothing.
        for group, row, words in self.withdraw_reads():
            if row.write:
                self.queue_read(group, row, words)
        if self.reads:
            self.counts_from = self.front.loop.time()
            self.front.proposer.propose_queued(self)
        self.late.clear()
        self.late_at = 0
        self.held = []
        self.has_input = False
        self.transaction = None
        self.out = bytearray()
        self.parser = Parser()
        self.front.forget(self)

    def data_received(self, data: bytes) -> None:
        self.parser.feed(data)
        self.handle_input(len(data))

    def eof_received(self) -> bool:
        """The client sends no more (`printf ... | nc`), but its commands are still answered.

        A client that waits for a key counts as gone, as in Redis: nothing may be taken for it.
        """
        self.has_ended = True
        self.flush()
        return True

    def pause_writing(self) -> None:
        self.writing_paused = True

    def resume_writing(self) -> None:
        self.writing_paused = False
        self.counts_from = self.front.loop.time()
        self.settle()

    # Commands

    def handle_input(self, size: int) -> None:
        """Process `size` new bytes in the parser."""
        front = self.front
        front.stats.bytes_in += size
        self.unanswered = self.unanswered + size if self.waiting else size
        self.seen = front.clock
        if not self.is_held:
            self.caller.deadline = 0.0
        if self.writing_paused or self.blocked or self.closing:
            self.discard_bytes = max(self.discard_bytes - size, 0)
            self._limit_input()
        self.pump()

    def _limit_input(self) -> None:
        """Refuse a client that sends too much ahead, and discard its input until it reads that."""
        bytes_max = min(bounds.input_bytes_max, self.front.limits.input_bytes_max)
        if not self.closing and self.parser.pending > bytes_max:
            error = CommandError(
                f"more than {bytes_max:,} bytes of commands are waiting; this command "
                "and all after it were not executed: read the answers, or send shorter pipelines"
            )
            self.held, self.closing = [], True
            if self.parked is None:
                self.reply(error)
            else:
                self.parked.leave(error)
        self.has_input = not self.closing
        if self.closing:
            self.parser = Parser()

    def pump(self) -> None:
        """Dispatch what has arrived, as far as it may be, and write the answers."""
        if not (self.blocked or self.closing or self.writing_paused):
            try:
                self._dispatch()
            except ProtocolError as error:
                self._refuse_input(error)
        self.flush()

    def _refuse_input(self, error: ProtocolError) -> None:
        """Answer invalid input, and close the connection.

        Clients read only once they have sent the whole command. So an argument that is too large
        is discarded first, or they would see a broken connection instead of the error.
        """
        size = self.parser.refused_bytes
        if 0 < size <= bounds.input_bytes_max:
            self.reply(ProtocolError(f"{error}; {self.front.limits.size_advice()}"))
            self.closing, self.held, self.has_input = True, [], False
            self.discard_bytes = size + len(b"\r\n") - self.parser.pending
        else:
            self.reply(error)
            self.close()

    def _dispatch(self) -> None:
        was_held, self.is_held = self.is_held, False
        while True:
            commands = self.held
            if commands:
                self.held = []
            else:
                commands = self._pull()
                if not commands:
                    return
            taken = self.run(commands)
            if was_held and taken and self.front.loop.time() < self.caller.deadline + SWEEP_SECONDS:
                self.front.reader.backdate(self.caller.waits_since)
            if self.closing:
                return
            if taken < len(commands):
                self.held = commands[taken:]
            if self.blocked or self.is_held or self.front.proposer.full:
                return
            if len(self.out) > bounds.output_bytes_pause:
                self.flush()
                if self.writing_paused:
                    return
            elif self.held:
                if self.waiting or self.writing_paused:
                    return  # until earlier answers have arrived or been read
            elif not self.has_input and self.parser.failure is None:
                if self.front.is_parting and self.reading and not self.parser.pending:
                    self.close()
                return

    def _pull(self) -> list[list[str]]:
        """Parse the next commands, up to the pipeline limit."""
        available = bounds.pipeline_commands_max - self.waiting - len(self.late)
        if available <= 0:
            self.has_input = True
            return []
        available = min(available, TAKE_MAX)
        commands = self.parser.take(available)
        self.has_input = len(commands) == available
        if self.front.translate is not None:
            self.front.translate(commands)
        return commands

    def run(self, commands: list[list[str]]) -> int:
        """Dispatch commands in order until one has to wait. Returns how many were dispatched."""
        front = self.front
        reader, proposer = front.reader, front.proposer
        group: ReadGroup | None = None  # shared by consecutive reads
        taken = 0
        for words in commands:
            row = self._find(words[0])
            verdict = front.gate.admit(self.caller, None if row is None else row.whole, words)
            if verdict is not None:
                if verdict is WAIT:
                    self.hold()
                    break
                if not transactions.is_checked_at_exec(self, row, words):
                    self._refuse(row, words, verdict)
                    taken += 1
                    if self.closing:
                        break
                    continue
            sent = words
            if self.caller.is_restricted or front.translate is not None:
                row, words = front.permissions.signed(self, row, words)
            if row.waits_if is not None:
                row = row.chosen_by(words)
            elif row.is_long is not None and self.transaction is None and row.is_long(words):
                row = in_steps(row, self.read_mode, front.calls)
            if isinstance(self.transaction, Transaction):
                transaction = self.transaction
                if transaction.has_writes:
                    group = reader.run_joined(self, group)
                if not transaction.accept(self, row, words):
                    break
                if transaction.read is not None:
                    together, transaction.read = transaction.read, None  # it refers back
                    group = self._read(together, words, group)
            elif self.transaction is not None:
                self.transaction.accept(self, row, words)
            elif row.read:
                group = self._read(row, words, group)
            elif (
                row.noop is not None
                and len(words) >= row.noop_least
                and reader.is_noop(self, row, words)
            ):
                row.stats.calls += 1
                group = reader.join_noop(self, row, words, group)
            elif row.at_once:
                row.stats.calls += 1
                self.reply(row.function(self, words))
            else:
                if group is not None:
                    group = reader.run_joined(self, group)
                if row.write and self._may_write(row, words):
                    self._write(row, words)
                elif row.write or self.waiting:
                    break  # until earlier commands are answered
                else:
                    self.run_alone(row, words)
            taken += 1
            if self.rows is not front.rows:
                self.rows.advance(row.name)
            if front.monitors and row.name != "monitor":
                monitor.show(self, sent)
            if self.closing or self.blocked or (row.write and proposer.full):
                break
            if len(self.out) > bounds.output_bytes_pause:
                break
        front.stats.commands += taken
        reader.run_joined(self, group)
        return taken

    def _find(self, name: str) -> Any:
        """The row of a command, or None."""
        if isinstance(self.transaction, Transaction):
            transaction = self.transaction
            if transaction.offset != self.offset:
                return self.rows.find(name, transaction.offset)
        row = self.known.get(name)
        return self.rows.find(name, self.offset) if row is None else row

    def hold(self) -> None:
        """Take the current command to the gate again later."""
        self.is_held = True
        self.front.held[self] = None
        self.front.retry_later()

    def pop_held_while(self, wanted: Callable[[list[str]], bool]) -> list[list[str]]:
        """Remove and return the next commands that have arrived, as long as they are wanted."""
        found = list(takewhile(wanted, self.held))
        del self.held[: len(found)]
        return found

    def _refuse(self, row: Row | None, words: list[str], error: RaftException) -> None:
        if (row is None or not row.least <= len(words) <= row.most) and is_http(words):
            self.close()
            error = http_error()
        elif row is not None and row.name == "select" and words[1:] != ["0"]:
            self.deselect()
        error = transactions.refused(self, row, error)
        if self.rows is not self.front.rows:
            self.rows.advance(words[0].lower())
        (self.front.rows.unknown if row is None else row.stats).refuse(error)
        self.reply(error)

    def _read(self, row: Row, words: list[str], group: ReadGroup | None) -> ReadGroup | None:
        front = self.front
        row.stats.calls += 1
        # After RPUSH has woken a client, LLEN must not count the element that this client gets.
        if front.promised and not (
            front.promised.keys().isdisjoint(words) or self.caller.reads_locally
        ):
            front.proposer.follow(self)
        if front.proposer.may_piggyback(self):
            front.proposer.piggyback(self, row, words)
            return group
        return front.reader.join(self, row, words, group)

    def run_alone(self, row: Row, words: list[str]) -> None:
        """Run a command that no other command of this connection may overtake."""
        row.stats.calls += 1
        if row.connection:
            self.last_command = row.name
            value = row.perform(self, words)
        else:
            value = self.front.reader.run_alone(self, row, words)
        if not isinstance(value, Future):
            self.reply(value, row)
        elif value.done():
            self.reply(value.value, row)
        else:
            self.block()
            self.parked = value if isinstance(value, ParkedReply) else None
            call_soon = self.front.loop.call_soon_threadsafe
            value.add_done_callback(lambda done: call_soon(self.unblock, done.value, row))

    def _write(self, row: Row, words: list[str]) -> None:
        row.stats.calls += 1
        try:
            self.front.proposer.write(self, words, row.offset)
        except CommandError as error:
            self.reply(error)

    def _may_write(self, row: Row, words: list[str]) -> bool:
        """Whether a write, and the reads queued before it, can join the open batch."""
        if self.queued_count and self.queued_count > self.front.proposer.piggybacks_left(self):
            return False
        return (
            row.estimate_reply is None
            or len(words) < row.estimate_least
            or self._has_space_for(row, words)
        )

    def _has_space_for(self, row: Row, words: list[str]) -> bool:
        """Reserve room for the estimated reply of a write. Returns False if too much is due."""
        times = 1
        if self.waiting == 0:
            self.due_bytes = 0
        if len(words) == 2:
            self.unestimated += 1
            if self.unestimated < ESTIMATED_ONE_IN:
                return True
            times = ESTIMATED_ONE_IN
        reply_bytes = times * self._reply_bytes(row, words)
        if self.waiting and self.due_bytes + reply_bytes > bounds.due_bytes_max:
            return False
        self.due_bytes += reply_bytes
        self.unestimated = 0
        return True

    def reserve_replies(self, commands: list[tuple[Row, list[str]]]) -> bool:
        """Whether a transaction can join the open batch, as `_may_write` decides for one write."""
        writes = reply_bytes = 0
        for row, words in commands:
            writes += row.write
            if row.estimate_reply is not None and len(words) >= row.estimate_least:
                reply_bytes += self._reply_bytes(row, words)
        if not writes:
            return True
        if self.queued_count + len(commands) - writes > self.front.proposer.piggybacks_left(self):
            return False
        if self.waiting:
            reply_bytes += self.due_bytes
        if reply_bytes > bounds.due_bytes_max:
            return False
        self.due_bytes = reply_bytes
        return True

    def _reply_bytes(self, row: Row, words: list[str]) -> int:
        try:
            return 0 if row.estimate_reply is None else row.estimate_reply(self.front.host, words)
        except RaftException:
            return 0
        except BaseException as error:
            row.failure(error)
            return 0

    def _update_reading(self) -> None:
        """Stop reading from the socket while commands wait for the node.

        Keep reading while they wait for the client or for a key. A client may write a whole
        pipeline before it reads, and we must notice when a waiting client disconnects.
        """
        transport = self.transport
        if transport is None or self.closing:
            return
        full = self.front.proposer.full
        if full:
            self.front.held[self] = None
        want = not (
            self.has_input
            or self.blocked
            or self.writing_paused
            or full
            or (self.waiting > 0 and self.unanswered > bounds.unanswered_bytes_max)
            or self.held
        )
        if self.parked is not None or (self.writing_paused and self.caller.is_authenticated):
            want = True
        if want != self.reading:
            self.reading = want
            if want:
                transport.resume_reading()
            else:
                transport.pause_reading()

    def enter(self, offset: int) -> None:
        """Select the database at `offset`."""
        self.offset = offset
        self.known = self.rows.known_at(offset)

    def deselect(self) -> None:
        """After a refused SELECT, keep the client from using database 0 by mistake."""
        if not self.offset:
            self.enter(NOWHERE)

    # Answers

    def deliver(self, value: Any, source: Any) -> None:
        self.answered += 1
        if type(value) is dict or self.mute or self.closing or self.wants_details:
            self.emit(value, source)
        else:
            encode_into(self.out, value, self.proto, source)
        if len(self.out) > bounds.output_bytes_max:
            self.cut()
        if self.late_at == self.answered:
            self.emit_late()

    def receive(self, message: PubSubMessage) -> None:
        """Send a message at the end of this turn."""
        self.push(message.encoded[self.proto] or message.encode(self.proto))

    def push(self, messages: bytearray) -> None:
        """Like `receive`, for messages that are already encoded."""
        out = self.out
        out += messages
        if not self.dirty or len(out) > self.front.subscriber_bytes_max:
            self._schedule_push(len(out))

    def _schedule_push(self, unread: int) -> None:
        """Schedule the write, or disconnect a subscriber that has too much unread output."""
        if self.transport is None:  # aborted, but `connection_lost` has not run yet
            self.out = bytearray()
            return
        if self.writing_paused:
            unread += self.transport.get_write_buffer_size()
        if unread > self.front.subscriber_bytes_max:
            self.cut()
        elif not self.dirty:
            self.wake(self.front.proposer.dirty)
            self.front.flush_soon()  # a read can cause messages, too

    def proceed(self) -> None:
        """Send the answers, and resume held commands."""
        if self.transport is None:
            return
        if self.reads and not self.writing_paused:
            self.front.reader.run_reads(self)
        if self.has_input or not self.reading or self.held:
            self.pump()
        else:
            self.flush()

    def flush(self) -> None:
        """Send the output, then close the connection or update back-pressure."""
        transport = self.transport
        if transport is None:
            return
        if self.out and self._send(transport):
            return
        if self.has_ended:
            if self.parked is not None:
                self.close()
                self.parked.leave(NO_REPLY)
            elif not (self.held or self.has_input):
                self.close()
        if not self.closing:
            self._update_reading()
        elif self._may_close():
            transport.close()

    def _may_close(self) -> bool:
        """Whether all is answered. Input that is being discarded is read until the client reads."""
        is_discarding = self.reading and (self.writing_paused or self.discard_bytes > 0)
        return not (self.waiting or self.unconfirmed or is_discarding)

    def _send(self, transport: Transport) -> bool:
        """Write `out`, or hold it back. Returns True if this ended the connection."""
        is_small = len(self.out) < SMALL_OUTPUT_BYTES
        if is_small and self.writing_paused and not (self.closing or self.has_ended):
            return False  # each queued write costs the transport hundreds of bytes
        out: bytes | bytearray
        if is_small:
            out = drain(self.out)  # uvloop has a fast path for bytes
        else:
            out, self.out = self.out, bytearray()
        front = self.front
        size = len(out)
        front.stats.bytes_out += size
        self.sent_bytes += size
        if front.reader.holder is not None and front.reader.holder.hold(self, out, size):
            self.unconfirmed += 1
            return False
        is_last = self.closing and self._may_close()
        if is_last and self.socket is not None and self.socket.family != socket.AF_UNIX:
            # Send the last answer and the FIN in one packet. Otherwise the client might send
            # another command in between, and could not know whether it ran.
            cork(self.socket)
        transport.write(out)
        if is_last:
            transport.close()
            return True
        if not self.writing_paused:
            return False
        if front.limits.is_exceeded(self):
            self.cut()
        else:
            front.memory.grew(size)
        return self.transport is None

    def cut(self) -> None:
        """Disconnect a client that has too much unread output."""
        if self.transport is not None:
            logger.warning("client %s closed: too many unread answers", self.peer)
        self.abort()

    def reply(self, value: Any, source: Any = None) -> None:
        """Answer the newest command, after any earlier answers. `source` is its handler's row."""
        if self.waiting:
            due = self.answered + self.waiting
            self.late_at = self.late_at or due
            _append(self.late, (due, value))
        else:
            self.emit(value, source)

    def emit_late(self) -> None:
        late = self.late
        while 0 < self.late_at <= self.answered:
            value = _popleft(late)[1]
            self.late_at = late[0][0] if late else 0
            self.emit(value)

    def emit(self, value: Any, source: Any = None) -> None:
        if self.transport is None:
            return
        if self.wants_details and not self.caller.is_restricted:
            value = with_details(value)
        if type(value) is dict and len(value) == 1 and self._control(value, source):
            return
        if self.mute:
            if self.mute == SKIP:
                self.mute = SPEAK
            return
        encode_into(self.out, value, self.proto, source)

    def _control(self, value: dict[Any, Any], source: Any) -> bool:
        """Obey a one-key control dict of a handler; False when it is an ordinary map."""
        if "bypass" in value:
            raw = value["bypass"]
            self.out += raw if isinstance(raw, (bytes, bytearray)) else str(raw).encode()
            return True
        if "quit_after_send" in value:
            encode_into(self.out, value["quit_after_send"], self.proto, source)
        elif "quit" not in value:
            return False
        self.mute = MUTE  # commands that were pipelined behind it get no answer
        self.close()
        return True

    def release(self, answer: bytes | bytearray) -> None:
        """Send output that a majority's digests have confirmed."""
        self.unconfirmed -= 1
        if self.transport is not None:
            self.transport.write(answer)
            self.flush()

    def lapse(self, error: RaftException) -> None:
        """Drop unconfirmed output. To the client, the lost connection means UNCERTAIN."""
        self.abort()

    def abort(self) -> None:
        """Close at once, and drop all unsent answers."""
        self.out = bytearray()
        self.closing = True
        if self.transport is not None:
            self.transport.abort()
            self.transport = None

    def close(self) -> None:
        """Take no more commands; the answers that are still due are written first."""
        self.discard_bytes = 0
        if not self.closing:
            self.closing = True
            self.held = []
            self.has_input = False
            if self.transport is not None and self.reading:
                self.reading = False
                self.transport.pause_reading()

    def crowded(self) -> bool:
        """Flush, and return whether the client must read before more is produced."""
        self.flush()
        return self.writing_paused

    def block(self) -> None:
        """Hold back further commands until `unblock` answers the current one."""
        self.blocked = True
        self.expect(1)

    def unblock(self, value: Any, source: Any) -> None:
        """Answer the blocking command and resume."""
        self.blocked = False
        self.parked = None
        self.take(value, source)
        self.settle()


class Fanout(Origin):
    """A `Broadcaster` that collects a channel's messages during a turn and delivers them in one
    piece.

    Appending each message to each subscriber is the main cost of PUBLISH. Only RESP2 subscribers
    are served this way, because in RESP3 replies could fall between the messages.
    """

    def __init__(self, front: Front, applier: Applier) -> None:
        super().__init__()
        self.front = front
        self.applier = applier
        self.listeners: dict[Connection, None] | None = None  # the recipients of `out`

    def is_own(self) -> bool:
        return self.applier.ops is not None

    def broadcast(self, listeners: dict[Connection, None], message: PubSubMessage) -> None:
        if listeners is not self.listeners:
            self.flush()
            for listener in listeners:
                if listener.proto != 2:
                    deliver_each(listeners, message)
                    return
            self.listeners = listeners
            if not self.dirty:
                self.wake(self.front.proposer.dirty)
                self.front.flush_soon()
        self.out += message.encoded[2] or message.encode(2)
        if len(self.out) > bounds.output_bytes_pause:
            self.flush()

    def flush(self) -> None:
        listeners, self.listeners = self.listeners, None
        if listeners is not None:
            pushed, self.out = self.out, bytearray()
            for listener in listeners:
                listener.push(pushed)

    def proceed(self) -> None:
        self.flush()

    def lapse(self, error: RaftException) -> None:
        self.listeners, self.out = None, bytearray()
