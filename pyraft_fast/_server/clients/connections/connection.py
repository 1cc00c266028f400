"""One client's connection: its state, and its answers, which leave in the order of the commands.

A `Dispatcher` reads the commands, and `connection_state` says when it has to wait. An answer's
`source` is the command that produced it, or None.

`close` only stops the input. A later `flush` closes the socket, once all answers have left. `abort`
drops them instead. Either way, the loop then reports the loss, and `detach` runs.

Order
-----
Reads and writes are answered in order, through `deliver`. Other answers, such as the error for an
unknown command, are known at once and come through `reply`. Take `SET a 1`, `NOSUCH`, `GET a`: the
error must not overtake the OK, so it is kept as a *late answer* until one answer has been
delivered.

After a handler's write, output also waits in `reader.holder` until a majority confirms that it has
the same data as this node. It comes back through `release`. Replies that say nothing about the data
are *free*, and wait only behind others. So an operator can reach a node that nobody confirms.

If the wait is in vain, each reply is replaced by itself. For that, a *mark* records where it ends
in the output, and of which kind it is. We learn that output has to wait only after the handler's
entry, when its replies are already encoded. So all replies get marks.

Outages
-------
Libraries for a single Redis server take TRYAGAIN and CLUSTERDOWN for mistakes in the command, and
job workers exit on them. They do recover from a closed connection and from LOADING. So if an outage
ends such a client's blocking command, we close its connection. While the node is starting, stopping
or cut off, we answer LOADING in place of those errors.
"""

import contextlib
import os
import socket
from asyncio import Transport
from collections.abc import Callable, Mapping
from typing import Any, Protocol, cast

from pyraft_fast._base.refusals import TooManyClients
from pyraft_fast._calling.packed_calls import pack_reply
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.envelope import wrap_answer
from pyraft_fast._commands.gate import Caller
from pyraft_fast._config.address import address_of
from pyraft_fast._native._queues import Numbers, Queue
from pyraft_fast._native._raw_text import has_raw
from pyraft_fast._native._resp import drain, encode_into
from pyraft_fast._native._system import send_some
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.platform import cork
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.client_state import ClientInfo, InputBuffer
from pyraft_fast._server.clients.connections.connection_state import GATE, NOTHING, ConnectionState
from pyraft_fast._server.clients.connections.parked import Parked, ParkedReply
from pyraft_fast._server.clients.connections.reply_budget import ReplyBudget
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.interfaces import Authorizer, WatchKeeper
from pyraft_fast._server.digests.held_replies import OUTAGES, unconfirmed_error
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.rounds import ReadMode
from pyraft_fast._store.channels import PubSubMessage, deliver_each
from pyraft_fast._store.copies import handed_out
from pyraft_fast._store.targets import NOWHERE
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    HandlerError,
    Loading,
    RaftException,
    TryAgain,
    Uncertain,
)
from pyraft_fast.future import Future
from pyraft_fast.protocol._answers import PackedAnswer, RawReply
from pyraft_fast.protocol._failures import with_details
from pyraft_fast.protocol._plain import unpack_plain
from pyraft_fast.protocol.replies import BYPASS, NO_REPLY, bypassed_bytes

logger = get_logger(__name__)

SMALL_OUTPUT_BYTES = 4096
SILENCE_SECONDS = 2.0  # after this long without input, a refused client has sent everything
TOO_MUCH_OUTPUT = (
    "the answers before this one are too large to wait for you all at once; send this read again, "
    "or in a pipeline without writes"
)
REPLY_ON, REPLY_SKIP, REPLY_OFF = range(3)  # the modes of CLIENT REPLY
# The kinds of output. No error can stand in for a message, which is PUSHED without being asked for.
FREE, READ, WRITE, PUSHED = range(4)
KIND_BITS = 2  # the low bits of a mark


def _is_plain(value: object) -> bool:
    """Whether an answer only has to be encoded."""
    if value is True or type(value) is str or type(value) is int:  # most are
        return True
    if type(value) is dict or type(value) is RawReply or type(value) is PackedAnswer:
        return False
    return not isinstance(value, Exception)


def _kind_of(value: object, source: object) -> int:
    """The kind of any answer."""
    if isinstance(value, RaftException if source is None else OUTAGES):
        return FREE  # a refusal
    return _kind_of_source(source)


def _kind_of_source(source: object) -> int:
    """The kind of an answer that is no refusal.

    A blocking command is neither a read nor a write. Its answer has been held already, as that of
    a `Call`, and so is free.
    """
    if not isinstance(source, BoundCommand):
        return WRITE  # a transaction, or a write in an entry that is digested
    command = source
    if command.write:
        return WRITE
    if command.read:
        return READ
    return WRITE if command.spec.admission.needs_data else FREE


class Mode(Protocol):
    """A state in which a client's commands mean something else: after MULTI, or SUBSCRIBE."""

    def accept(self, connection: Connection, command: BoundCommand, words: list[str]) -> object:
        """Take a command that the gate has admitted."""


class Connection(Requester):
    """A client. The connection commands tell it what the client has chosen."""

    def __init__(
        self, front: Front, permissions: Authorizer[Connection], watching: WatchKeeper[Connection]
    ) -> None:
        super().__init__()
        self.front = front
        self.permissions = permissions
        self.watching = watching
        self.id = 0
        self.info = ClientInfo()
        self.state = ConnectionState()
        parser = front.limits.new_parser(front.dispatch_table.value_filter)
        self.input = InputBuffer(parser, front.translate)
        self.budget = ReplyBudget(front.host, front.proposer)

        self.caller: Any = Caller()  # its `permissions.ClientIdentity`, once it is connected
        # `DispatchTable`, or `TrackedClient` while the client caches keys.
        self.dispatch_table: Any = front.dispatch_table
        self.read_mode = front.read_queue.default
        self.target = 0  # selects the database; see `_store.databases`
        self.known = front.dispatch_table.known  # cached commands of that database
        self.transaction: Mode | None = None  # also set for a RESP2 subscriber
        self.last_command = ""  # the latest connection command; data commands do not count

        self.proto = 2
        self.mute = REPLY_ON
        self.wants_details = False  # True for our own client, which rebuilds handlers' exceptions
        self.is_packed = False  # it carries only calls to machines; see `packed_calls`
        self.late: Queue[object] = Queue()  # answers that wait for those of earlier commands
        self._late_dues = Numbers()  # for each, the value of `answered` at which it is due
        self.late_at = 0  # the value of `answered` for the first late answer; 0 if none
        self.answered = 0  # the calls of `deliver` so far
        self.unconfirmed = 0  # bytes of output that wait for a majority's digests
        self._marks = Numbers()  # for each piece of `out`: where it ends, and its kind
        self._is_free = True  # all of those pieces are

        self.transport: Transport | None = None  # None once the connection is gone
        self.socket: socket.socket | None = None
        self._fd = -1  # of the socket, for direct writes; stays -1 with TLS
        self._may_be_queued = False  # the transport may have output that must go first
        self.is_reading = True  # the transport is not paused
        self._dispatch: Callable[[], None] | None = None

    def attach(self, transport: Transport, dispatch: Callable[[], None]) -> None:
        """The client has connected. `dispatch` goes on with the commands that had to wait."""
        self._dispatch = dispatch
        self.transport = transport
        self.socket = transport.get_extra_info("socket")
        if self.socket is not None and transport.get_extra_info("ssl_object") is None:
            self._fd = self.socket.fileno()
        # As in Redis, a client of the Unix socket has that socket's address.
        local = transport.get_extra_info("sockname")
        self.info.peer = address_of(
            local if isinstance(local, str) else transport.get_extra_info("peername")
        )
        transport.set_write_buffer_limits(high=bounds.output_bytes_pause)

        self.info.born = self.info.seen = self.front.clock
        self.id = self.front.register(self)
        if self.id:
            self.permissions.begin(self)
        else:
            self.reply(TooManyClients())
            self.close()
            self.flush()

    def detach(self) -> None:
        """Release the client's state after its socket has closed. Its dispatched writes go on."""
        # `_send` may have corked the socket, so that the kernel still holds the last answer.
        # Closing with unread input would reset the connection and drop it, whereas a shutdown
        # sends it.
        self._end_output()
        self.transport = None
        self.socket = None
        self._dispatch = None
        self.state.closed()

        if self.state.parked is not None:
            self.state.parked.leave(None)
        # Nobody needs the queued reads now. But a no-op among them is a write, which must take
        # effect if our guess was wrong. `proceed` will no longer check that, so we propose them
        # all. Their timeout begins at `counts_from`.
        for group, command, words in self.withdraw_reads():
            if command.write:
                self.queue_read(group, command, words)
        if self.queued:
            self.counts_from = self.front.loop.time()
            self.front.proposer.propose_queued(self)

        self.late.clear()
        self._late_dues.keep(0)
        self.late_at = 0
        self.input.clear()
        self.transaction = None
        self.out = bytearray()
        self.front.forget(self)

    def _end_output(self) -> None:
        """Close the socket's sending side."""
        if self.socket is not None:
            plain = socket.socket(fileno=self.socket.fileno())  # uvloop's wrapper has no shutdown
            with contextlib.suppress(OSError):
                plain.shutdown(socket.SHUT_WR)
            plain.detach()

    def release_socket(self, null_fd: int) -> None:
        """In a forked child, redirect the socket's descriptor to /dev/null."""
        if self.socket is not None:
            os.dup2(null_fd, self.socket.fileno(), inheritable=False)
            self.socket = None

    # Limits

    def is_group_link(self) -> bool:
        """Whether the client is a node of another group, which exempts it from memory limits.

        Anybody may send RAFT.LINK, even before AUTH. So the client must also have proven the
        cluster's secret, or be logged in without restrictions, as links are if there is no secret.
        """
        # Without groups, the router has no commands, and RAFT.LINK is refused.
        if self.last_command != "raft.link" or not self.front.dispatch_table.router.commands:
            return False
        caller = self.caller
        has_proven_secret = caller.proof is not None and caller.proof.holds
        return bool(has_proven_secret or (caller.is_authenticated and not caller.is_restricted))

    def is_subscribed(self) -> bool:
        """Whether the client listens to any channel or pattern."""
        return self in self.front.host.store.channels.clients

    def is_answered(self) -> bool:
        """Whether every command that has arrived has its answer."""
        return not (self.waiting or self.unconfirmed or self.input.has_commands())

    def unsent_bytes(self) -> int:
        """The output that waits for the client to read it."""
        if self.transport is None:
            return 0
        return len(self.out) + self.unconfirmed + self.transport.get_write_buffer_size()

    def held_bytes(self) -> int:
        """The memory that disconnecting the client would free."""
        if self.transport is None:
            return 0
        size = self.input.held_bytes() + self.unsent_bytes()
        size += sum(map(len, getattr(self.dispatch_table, "prefixes", ())))  # of a `TrackedClient`
        subscriber = self.front.host.store.channels.clients.get(self)
        for part in (self.transaction, self.watching.by_client.get(self), subscriber):
            size += getattr(part, "nbytes", 0)
        return size

    def close_if_idle(self, since: float) -> None:
        """Disconnect a client that has neither sent nor read anything since this `Front.clock`."""
        if self._has_unread_output():
            if self.info.read_at < since:
                self.abort()  # a clean close would wait for it to read
            return

        is_listening = self.is_subscribed() or self in self.front.monitors
        if self.info.seen < since and self.is_answered() and not is_listening:
            self.close()
            self.flush()

    def _has_unread_output(self) -> bool:
        """Whether output waits for the client. If so, `read_at` is when it last took some."""
        if self.transport is None or self.unsent_bytes() == self.unconfirmed:
            self.info.read_bytes = -1
            return False
        read_bytes = max(0, self.info.sent_bytes - self.transport.get_write_buffer_size())
        if read_bytes > self.info.read_bytes:
            self.info.read_bytes = read_bytes
            self.info.read_at = self.info.seen = self.front.clock
        return True

    # Commands

    def count_input(self, size: int) -> None:
        """Account for `size` new bytes, and reset the gate's deadline unless a command waits there.

        That deadline limits how long the gate lets a command wait. With 0, the next wait gets its
        full time. A waiting command must keep its deadline, or further input would prolong it.
        """
        self.front.stats.bytes_in += size
        self.info.seen = self.front.clock
        if self.state.wait is not GATE:
            self.caller.deadline = 0.0

    def run_reads(self) -> None:
        """Run the queued reads whose turn has come, unless the client has to read first."""
        if self.queued and not self.state.is_behind:
            self.front.reader.run_reads(self)

    def run_alone(self, command: BoundCommand, words: list[str]) -> None:
        """Run a command that is neither a read nor a write, such as AUTH, INFO or a blocking one.

        If it returns a pending future, the client's later commands wait until that is done.
        """
        stats = command.whole.stats_for(words)
        stats.calls += 1
        if command.connection:
            self.last_command = command.name
            value = command.perform(self, words)
            if isinstance(value, HandlerError):
                # The handler broke off halfway, perhaps after it queued a write or blocked the
                # connection. Replies may no longer match their commands, so the client must go.
                self.abort()
                # If it has left the shared batch half updated, other clients would get wrong
                # replies too. Raising halts the node.
                if not self.front.proposer.is_intact():
                    raise value.__cause__ or value
                return
        else:
            value = self.front.reader.run_alone(self, command, words)

        if not isinstance(value, Future):
            self.reply(value, command)
        elif value.done():
            self.reply(value.value, command)
        else:
            self.block()
            self.unblock_with(value, command)

    def unblock_with(self, answer: Future, command: BoundCommand) -> None:
        """Have a future answer the command that blocks this connection."""
        if isinstance(answer, ParkedReply):
            self.state.park(answer)
            answer.expect_connection()  # its strings need not be decoded for Python
            if self._expects_single_server():
                answer.outlast_outages()  # wait on, instead of failing with CLUSTERDOWN
        call_soon = self.front.loop.call_soon_threadsafe
        answer.add_serving_callback(lambda done: call_soon(self.unblock, done.value, command))

    def _update_reading(self) -> None:
        """Pause or resume reading from the socket, as the state asks."""
        transport = self.transport
        if transport is None or not self.state.is_open:
            return
        wants_input = self.state.wants_input(
            self.caller.is_authenticated, self.input.parser.pending
        )
        if wants_input != self.is_reading:
            self.is_reading = wants_input
            if wants_input:
                transport.resume_reading()
            else:
                transport.pause_reading()

    def enter(self, target: int) -> None:
        """Select the database at `target`."""
        self.target = target
        self.known = self.dispatch_table.known_at(target)

    def deselect(self) -> None:
        """After a refused SELECT, keep the client from using database 0 by mistake.

        A client that has selected another database before stays in that one.
        """
        if not self.target:
            self.enter(NOWHERE)

    def dispatch_through(self, dispatch_table: Any) -> None:
        self.dispatch_table = dispatch_table
        self.enter(self.target)  # switch to the new table's cache of commands

    # The client's choices

    def identify(self, caller: Caller) -> None:
        self.caller = caller
        self.read_at(self.read_mode)

    def read_at(self, read_mode: ReadMode) -> None:
        self.read_mode = read_mode
        self.caller.read_level_changed(read_mode is self.front.read_queue.local)

    def speak(self, proto: int) -> None:
        self.proto = proto

    def choose_replies(self, mode: int) -> None:
        if mode != REPLY_SKIP or self.mute == REPLY_ON:
            self.mute = mode

    def send_details(self) -> None:
        self.wants_details = True

    def pack_calls(self) -> None:
        self.is_packed = True

    def reset_replies(self) -> None:
        self.proto, self.mute, self.wants_details = 2, REPLY_ON, False

    def begin_transaction(self, transaction: Mode) -> None:
        self.last_command = "multi"
        self.transaction = transaction

    def enter_mode(self, mode: Mode) -> None:
        self.transaction = mode

    def leave_mode(self, mode: Mode) -> None:
        if self.transaction is mode:
            self.transaction = None

    # Answers

    def resume_writing(self) -> None:
        """Go on, since the client has caught up. The pause does not count toward any time limit."""
        self.state.catch_up()
        self.counts_from = self.front.loop.time()
        self.flush_replies()

    def deliver(self, value: object, source: object) -> None:
        """Encode the answer to the oldest unanswered command, and the late answers behind it."""
        self.answered += 1
        begin = len(self.out)
        is_special = self.mute or self.wants_details or self.is_packed or self.transport is None
        if is_special or not _is_plain(value):
            self._encode(value, source)
            kind = _kind_of(value, source)
        else:
            encode_into(self.out, value, self.proto, source)
            kind = _kind_of_source(source)

        if len(self.out) > bounds.output_bytes_pause:
            self._limit_output(begin, source)
        self._mark(begin, kind)
        if self.late_at == self.answered:
            self.emit_late()

    def _mark(self, begin: int, kind: int) -> None:
        """Record the kind of the output from `begin` on. A muted reply has none."""
        end = len(self.out)
        if end > begin:
            self._marks.append(end << KIND_BITS | kind)
            if kind != FREE:
                self._is_free = False

    def _clear_marks(self) -> None:
        self._marks.keep(0)
        self._is_free = True

    def _limit_output(self, begin: int, source: object) -> None:
        """Refuse a read whose answer, from `begin` in `out`, does not fit behind the unread ones.

        Only a read in a batch gets so far, and only if `ReplyBudget` could not foresee its size.
        """
        unsent_bytes = self.unsent_bytes()
        is_read = isinstance(source, BoundCommand) and source.read
        if is_read and unsent_bytes > bounds.output_bytes_max - bounds.output_bytes_pause:
            if begin < len(self.out):  # it may be muted
                del self.out[begin:]
                self._encode(CommandError(TOO_MUCH_OUTPUT), None)
        elif len(self.out) > bounds.output_bytes_max:
            self.cut()

    def receive(self, message: PubSubMessage) -> None:
        """Send a message at the end of this turn."""
        self.push(message.encoded[self.proto] or message.encode(self.proto))

    def push(self, messages: bytearray) -> None:
        """Like `receive`, for messages that are already encoded."""
        out = self.out
        out += messages
        self._mark(0, PUSHED)
        if not self.needs_flush or len(out) > self.front.subscriber_bytes_max:
            self._schedule_push(len(out))

    def _schedule_push(self, unread: int) -> None:
        """Schedule the write, or disconnect a subscriber that has too much unread output."""
        if self.transport is None:  # aborted, but `detach` has not run yet
            self.out = bytearray()
            self._clear_marks()
            return
        if self.state.is_behind:
            unread += self.unconfirmed + self.transport.get_write_buffer_size()
        if unread > self.front.subscriber_bytes_max:
            self.cut()
        elif not self.needs_flush:
            self.wake(self.front.proposer.senders_to_flush)
            self.front.flush_soon()  # a read can cause messages, too

    def proceed(self) -> None:
        """Pass the answers on, and resume the commands that had to wait."""
        if self.transport is None or self._dispatch is None:
            return
        self.run_reads()
        if self.state.wait is NOTHING and not self.input.has_commands():
            self.flush_soon()
        else:
            self._dispatch()  # this ends with `flush_soon` too

    def flush_soon(self) -> None:
        """Have `flush` called by the end of this turn."""
        if self.out:
            self.front.output.add(self)
        else:
            self.flush()

    def flush(self) -> None:
        """Send the output, then close the connection or update back-pressure."""
        transport = self.transport
        if transport is None:
            return
        if self.out and not self._send_at_once(transport) and self._send(transport):
            return

        # The client has closed its sending side. It gets its remaining answers, but a command that
        # has to wait is cancelled, since it could take an element for a client that is gone.
        state = self.state
        if state.has_ended:
            if state.parked is not None:
                state.parked.end_input(NO_REPLY)
            elif not self.input.has_commands():
                self.close()

        if state.is_open:
            self._update_reading()
        elif self._may_close():
            transport.close()
        elif self._fd >= 0 and not (self.waiting or self.unsent_bytes()):
            self._end_output()  # so the client does not send us its next command

    def flush_with_next_answer(self) -> None:
        """Like `flush`, but keep a short output for an answer that is on its way."""
        if len(self.out) < SMALL_OUTPUT_BYTES:
            self._update_reading()
        else:
            self.flush_soon()

    def _may_close(self) -> bool:
        """Whether all commands are answered, and the client is not sending any more."""
        is_sending = self.is_reading and self.state.awaits_input()
        return not (self.waiting or self.unconfirmed or is_sending)

    def _send_at_once(self, transport: Transport) -> bool:
        """Write `out` straight to the socket, which saves the transport's overhead.

        Returns whether all of it has left. Errors are left for the transport to find. A closing
        connection needs `_send`, which joins its last answer to the FIN. So does output that
        may have to wait for a majority.
        """
        if (
            self._fd < 0
            or self.socket is None
            or not self.state.is_open
            or self.front.reader.holder is not None
        ):
            return False
        if self._may_be_queued and transport.get_write_buffer_size():
            return False

        self._may_be_queued = False
        sent = send_some(self._fd, self.out)  # this removes the sent bytes from `out`
        self._clear_marks()
        self._mark(0, FREE)  # the rest is confirmed, and may begin in the middle of a reply
        self.front.stats.bytes_out += sent
        self.info.sent_bytes += sent
        return not self.out

    def _send(self, transport: Transport) -> bool:
        """Write `out`, or hold it back. Returns True if this ended the connection."""
        is_small = len(self.out) < SMALL_OUTPUT_BYTES
        state = self.state
        if is_small and state.is_behind and state.is_open and not state.has_ended:
            return False  # each queued write costs the transport hundreds of bytes

        out: bytes | bytearray
        if is_small:
            out = drain(self.out)  # uvloop has a fast path for bytes
        else:
            out, self.out = self.out, bytearray()
        front = self.front
        size = len(out)
        front.stats.bytes_out += size
        self.info.sent_bytes += size

        if front.reader.holder is not None and (self.unconfirmed or not self._is_free):
            self.unconfirmed += size
            if self.unconfirmed > bounds.output_bytes_pause:
                state.set_unconfirmed(True)
            marks, self._marks, self._is_free = self._marks, Numbers(), True
            front.reader.holder.hold(self, (out, marks))
            return False
        self._clear_marks()

        is_last = not state.is_open and self._may_close()
        if is_last and self.socket is not None and self.socket.family != socket.AF_UNIX:
            # Send the last answer and the FIN in one packet. Otherwise the client might send
            # another command in between, and could not know whether it ran.
            cork(self.socket)
        self._may_be_queued = True
        transport.write(out)
        if is_last:
            transport.close()
            return True

        if not state.is_behind:
            return False
        if front.limits.is_exceeded(self):
            self.cut()
        else:
            front.memory.grew(size)
        return self.transport is None

    def cut(self) -> None:
        """Disconnect a client that has too much unread output."""
        if self.transport is not None:
            logger.warning("client %s closed: too many unread answers", self.info.peer)
        self.abort()

    def reply(self, value: object, source: object = None) -> None:
        """Answer the newest command, `source`, after any earlier answers.

        An answer that has no source, or that comes late, must say nothing about the data.
        """
        if self.waiting:
            due = self.answered + self.waiting
            self.late_at = self.late_at or due
            self.late.append(value)
            self._late_dues.append(due)
        else:
            self._emit(value, source, FREE if source is None else _kind_of(value, source))

    def emit_late(self) -> None:
        """Emit the late answers whose turn has come."""
        dues = self._late_dues
        count = dues.count_up_to(self.answered)
        dues.drop(count)
        self.late_at = dues.at(0) if dues.size else 0
        for _ in range(count):
            self._emit(self.late.popleft(), None, FREE)

    def emit(self, value: object) -> None:
        """Append output that begins or continues a stream, such as that of SUBSCRIBE.

        Unlike `reply`, this does not wait for the answers to earlier commands.
        """
        self._emit(value, None, PUSHED)

    def _emit(self, value: object, source: object, kind: int) -> None:
        """Append a reply to the output now, in the form that this client expects."""
        begin = len(self.out)
        self._encode(value, source)
        self._mark(begin, kind)

    def _encode(self, value: object, source: object) -> None:
        if self.transport is None:
            return
        # Only unrestricted users get the tracebacks of the program's exceptions.
        if self.is_packed:
            value = pack_reply(value, self.wants_details, not self.caller.is_restricted)
        elif type(value) is PackedAnswer:
            value = wrap_answer(unpack_plain(value.data))
        elif self.wants_details:
            value = with_details(value, not self.caller.is_restricted)
        elif isinstance(value, Exception) and self._is_outage(value) and self.front.is_away():
            value = Loading(str(value))

        # Raw replies ignore `mute`. So the NO_REPLY of CLIENT REPLY SKIP does not use up the skip.
        if type(value) is RawReply:
            self.out += value.data
            return
        if type(value) is dict and len(value) == 1 and self._control(value, source):
            return
        if self.mute:
            if self.mute == REPLY_SKIP:
                self.mute = REPLY_ON
            return
        encode_into(self.out, value, self.proto, source)

    def _expects_single_server(self) -> bool:
        """False for our own client and for clients of several groups, which know all our errors."""
        return not self.wants_details and self.front.gate.router is None

    def _is_outage(self, value: object) -> bool:
        """Whether an answer says that the node cannot serve, in a way that this client misreads."""
        is_stopping = type(value) is TryAgain and self.front.gate.closed is not None
        return (is_stopping or type(value) is ClusterDown) and self._expects_single_server()

    def _control(self, value: dict[object, object], source: object) -> bool:
        """Act on a dict by which a handler sends raw bytes or closes the connection.

        An example is `{"quit": True}`. Returns False if `value` is an ordinary map.
        """
        if BYPASS in value:
            self.out += bypassed_bytes(value)
            return True
        if "quit_after_send" in value:
            encode_into(self.out, value["quit_after_send"], self.proto, source)
        elif "quit" not in value:
            return False
        self.mute = REPLY_OFF  # commands that were pipelined behind it get no answer
        self.close()
        return True

    def release(self, answer: tuple[Any, Numbers]) -> None:
        """Send output that a majority's digests have confirmed. It comes with its marks."""
        self._end_hold(len(answer[0]), answer[0])

    def refuse_held(self, answer: tuple[Any, Numbers], reason: str) -> None:
        """Send errors in place of held replies. Disconnect a client that would miss a message."""
        held, marks = answer
        unsent, mute = self.out, self.mute
        self.out, self.mute = bytearray(), REPLY_ON
        begin = 0
        for place in range(marks.size):
            end, kind = divmod(marks.at(place), 1 << KIND_BITS)
            if kind == FREE:
                self.out += held[begin:end]
            elif kind == PUSHED:
                self.abort()
            else:
                self._encode(unconfirmed_error(reason, kind == READ), None)
            begin = end
        replies, self.out, self.mute = self.out, unsent, mute
        self._end_hold(len(held), replies)

    def _end_hold(self, held_bytes: int, output: bytes | bytearray) -> None:
        self.unconfirmed -= held_bytes
        if self.transport is None:
            return
        self._may_be_queued = True
        self.transport.write(output)

        was_behind = self.state.is_behind
        self.state.set_unconfirmed(self.unconfirmed > bounds.output_bytes_pause)
        if was_behind and not self.state.is_behind:
            self.counts_from = self.front.loop.time()
            self.flush_replies()
        self.flush()

    def drop_replies(self, error: RaftException) -> None:
        """Drop the unconfirmed output, answer its first command with `error`, and disconnect.

        To a client that cannot take an error now, the lost connection means UNCERTAIN too.
        """
        transport = self.transport
        if transport is None:
            return
        is_listening = self.is_subscribed() or self in self.front.monitors
        is_asking = bool(self.unconfirmed or self.out) and not self.state.is_blocked
        if is_listening or not is_asking or transport.get_write_buffer_size():
            self.abort()
            return

        self.out = bytearray()
        self._encode(error, None)
        transport.write(drain(self.out))
        self.state.closed()
        self.transport = None
        if transport.get_write_buffer_size():
            transport.abort()  # a clean close would wait for the client to read
        else:
            transport.close()

    def abort(self) -> None:
        """Close at once, and drop all unsent answers."""
        self.out = bytearray()
        self.state.closed()
        if self.transport is not None:
            self.transport.abort()
            self.transport = None

    def close(self) -> None:
        """Take no more commands; the answers that are still due are written first."""
        self.state.begin_closing()
        self.input.clear()
        if self.transport is not None and self.is_reading:
            self.is_reading = False
            self.transport.pause_reading()

    def close_after_input(self) -> None:
        """Like `close`, but keep reading, so that a client which is still sending gets its error.

        The socket stays open while output is paused, and while input arrives, up to its limit.
        """
        self.state.begin_discarding(bounds.input_bytes_max)
        self.input.clear()
        self._close_if_silent(-1)

    def _close_if_silent(self, left_before: int) -> None:
        left = self.state.discard_bytes
        if left == left_before:
            self.state.discarded(left)
            self.flush()
        elif self.transport is not None:
            self.front.loop.call_later(SILENCE_SECONDS, self._close_if_silent, left)

    def close_now(self) -> None:
        """Write the answers that exist, and close without waiting for any others."""
        self.close()
        self.flush()
        if self.transport is not None:
            self.transport.close()

    def crowded(self) -> bool:
        """Flush, and return whether the client must read before more is produced."""
        self.flush()
        return self.state.is_behind

    def block(self, parked: Parked | None = None) -> None:
        """Hold back further commands until `unblock` answers the current one."""
        self.state.block(parked)
        self.expect(1)

    def unblock(self, value: object, source: object) -> None:
        """Answer the blocking command and resume."""
        # If an outage ends a parked command, close without a reply; see "Outages" above. A lost
        # connection also says all that UNCERTAIN would, in a way that every library knows.
        is_lost = isinstance(value, Uncertain) and self._expects_single_server()
        is_cancelled = value is NO_REPLY and self.state.has_ended
        if self.state.parked is not None and (is_lost or is_cancelled or self._is_outage(value)):
            self.mute = REPLY_OFF
            self.close()

        self.state.unblock()
        self.add_reply(value, source)
        self.flush_replies()


def kept_answer(value: object) -> object:
    """An answer for a socket, which later commands cannot change while it waits to be encoded."""
    # The usual copy would decode the raw strings. It is not needed, because a reply with those is
    # never a container that the data still hold.
    return value if has_raw(value) else handed_out(value)


class FirstAttempt(Requester):
    """A blocking pop that is expected to find an element, and so is sent as a plain write.

    It blocks its connection, since no later command may overtake a pop that has to wait after all.
    Usually it just passes the element on. In any other case it builds the `Waiter` that the command
    would have had from the start, and leaves all decisions to that: after a miss or an error, if
    the answer has to be held, or if the client leaves or is unblocked meanwhile.
    """

    cmd: list[str]
    otherwise: None
    _connection: Connection
    _command: BoundCommand
    _is_move: bool  # its element stays in the data, where a later command might change it
    _born: float
    _value: object  # from `deliver`, until it is passed on
    _has_value: bool
    _is_done: bool  # the connection has the answer
    _call: Any  # the waiter's attempt, once this one has become that

    def sender(self) -> Requester:
        return self._connection

    def deliver(self, value: object, source: object) -> None:
        if self._call is not None or isinstance(value, (Wait, BaseException)):
            self.hand_over().deliver(value, source)
        else:
            may_change = self._is_move and type(value) is not str
            self._value = kept_answer(value) if may_change else value
            self._has_value = True

    def proceed(self) -> None:
        connection = self._connection
        is_sendable = connection.transport is not None and connection.front.reader.holder is None
        if self._call is None and is_sendable:
            self._is_done = True
            connection.unblock(self._value, self._command)
        else:
            self.hand_over().proceed()

    def drop_replies(self, error: RaftException) -> None:
        self.hand_over().drop_replies(error)

    def hand_over(self) -> Any:
        """Build the waiter, unless there is one, and return its attempt."""
        if self._call is None:
            connection = self._connection
            waits = connection.front.dispatch_table.waits
            self._call = waits.take_over(self._command.whole, self.cmd, self._born)
            connection.unblock_with(self._call.waiter, self._command)
            if connection.transport is None:
                self._call.waiter.leave(None)
            if self._has_value:
                self._call.deliver(self._value, self._command)
        return self._call

    # As the connection's `parked`

    def done(self) -> bool:
        return self._is_done

    def leave(self, answer: object) -> None:
        if not self._is_done:
            self.hand_over().waiter.leave(answer)

    def dismiss(self, answer: object) -> None:
        if not self._is_done:
            self.hand_over().waiter.dismiss(answer)

    def end_input(self, answer: object) -> None:
        self.hand_over().waiter.end_input(answer)


def first_attempt(
    connection: Connection, command: BoundCommand, words: list[str], is_move: bool
) -> FirstAttempt:
    """Make a `FirstAttempt`. In compiled code, this is cheaper than a constructor."""
    attempt = FirstAttempt.__new__(FirstAttempt)
    attempt._init_requester()
    attempt.cmd = words
    attempt._connection = connection
    attempt._command = command
    attempt._is_move = is_move
    attempt._born = connection.front.loop.time()
    attempt.otherwise = attempt._value = attempt._call = None
    attempt._has_value = attempt._is_done = False
    return attempt


def connections_of(front: Front) -> Mapping[int, Connection]:
    """A node's clients by id, with their own type. Only `Connection.attach` registers any."""
    return cast("Mapping[int, Connection]", front.clients)


class Fanout(Requester):
    """Collects consecutive messages of one channel, and gives them to its subscribers together.

    Appending each message to each subscriber is the main cost of PUBLISH. Only RESP2 subscribers
    are served this way, because in RESP3 replies could fall between the messages. This is a
    `Requester` so that `proceed` runs at the end of the turn.
    """

    def __init__(self, front: Front, applier: Applier) -> None:
        super().__init__()
        self.front = front
        self.applier = applier
        self.listeners: dict[Connection, None] | None = None  # the recipients of `out`

    def is_own(self) -> bool:
        """Whether the entry that is being applied came from this node's clients."""
        return self.applier.ops is not None

    def broadcast(self, listeners: dict[Connection, None], message: PubSubMessage) -> None:
        """Add a message. Those for other listeners are flushed first, which keeps the order."""
        # Each channel has one such dict. `store.channels` calls `flush` before any client joins or
        # leaves, so the same dict means the same recipients.
        if listeners is not self.listeners:
            self.flush()
            for listener in listeners:
                if listener.proto != 2:
                    deliver_each(listeners, message)
                    return
            self.listeners = listeners
            if not self.needs_flush:
                self.wake(self.front.proposer.senders_to_flush)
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

    def drop_replies(self, error: RaftException) -> None:
        self.listeners = None
        self.out = bytearray()
