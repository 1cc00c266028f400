"""One client connection: bytes in, commands to the desk, answers out in the order of commands.

Received bytes land in the parser's own buffer; answers are encoded into one bytearray and written
once per turn. Commands are taken in order, each by the way of its row, and a connection decides
when it reads no further: too many unanswered commands, too much unread output, a command that must
wait for the ones before it, or back-pressure. It refuses to know what a command does.

A read waits until its client has read what came before it. A write does not: when the log has it,
its answer is there. So it is looked at before it goes into a batch what it is going to answer, as
the data are now, and it waits where that is much and much is due already. A guess that is wrong
costs a client that reads slowly its connection, or one that reads fast a round trip.
"""

from __future__ import annotations

import socket
from collections import deque
from typing import Any, Final

from pyraft_fast._hub import Transport
from pyraft_fast._resp import Parser, encode_into
from pyraft_fast.address import address_of
from pyraft_fast.errors import CommandError, ProtocolError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.limits import SUBSCRIBER_BYTES_MAX
from pyraft_fast.serving.clients import monitoring
from pyraft_fast.serving.clients.connection_commands import MUTE, SKIP, SPEAK
from pyraft_fast.serving.clients.dispatch import Desk
from pyraft_fast.serving.clients.parked import Parked
from pyraft_fast.serving.replica.bounds import bounds
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.rounds import ReadGroup
from pyraft_fast.serving.replica.row import NOWHERE, Row
from pyraft_fast.worker.growth import out_of_memory
from pyraft_fast.worker.notifications.channels import Message, tell_each

KEEPALIVE_SECONDS: Final = 300  # of silence, before a client is asked whether it is there
TAKE_MAX: Final = 1024  # commands taken from the parser at a time
WEIGHED_ONE_IN: Final = 4  # writes of one key, each of which answers one element at most
CONTROLS: Final = frozenset({"bypass", "quit", "quit_after_send"})


class Connection(Origin):
    """A client; `proto`, `name` and the like are changed by the connection commands."""

    def __init__(self, desk: Desk) -> None:
        super().__init__()
        self.desk = desk
        self.rows: Any = desk.rows  # where it finds its commands; see `tracking`
        self.level = desk.gate.default
        self.offset = 0  # of the database that it works in; see `worker.data.databases`
        self.known = desk.rows.known  # rows for that
        self.parser = Parser()
        self.transport: Transport | None = None  # None when it is lost
        self.proto = 2
        self.mute = SPEAK
        self.held: list[list[str]] = []  # taken from the parser, not yet dispatched
        self.late: deque[tuple[int, Any]] = deque()  # (answers that come first, value)
        self.answered = 0
        self.unanswered = 0  # bytes that came since everything was answered
        self.owed = 0  # pieces of output on hold
        self.due_bytes = 0  # that writes in the log are going to answer, by a guess
        self.unweighed = 0  # writes of one key since one of them was weighed
        self.blocked = False  # a command runs whose effect later ones must see
        self.parked: Parked | None = None  # what gives its answer, if that may take for ever
        self.transaction: Any = None  # what came since MULTI; None outside of one
        self.full = False  # the parser may hold more commands
        self.closing = False
        self.reading = True
        self.authenticated = desk.lets_in
        self.user = "default"
        self.permit = desk.permit  # the rules of its user; None for one who may do everything
        self.seen = self.born = 0.0  # when bytes came last, by the clock of `desk`
        self.id = 0
        self.peer = self.name = self.lib_name = self.lib_ver = self.last_command = ""

    # Called by the event loop

    def connection_made(self, transport: Transport) -> None:
        self.transport = transport
        sock = transport.get_extra_info("socket")
        if sock is not None and sock.family != socket.AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_SECONDS)
        self.peer = address_of(transport.get_extra_info("peername"))
        transport.set_write_buffer_limits(high=bounds.output_bytes_pause)
        refusal = self.desk.admit(self)
        if refusal is not None:
            self.emit(refusal)
            self.close()
            self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self.closing = True
        if self.parked is not None:
            self.parked.leave(None)
        if self.idle_writes:  # who wrote and left meant it, whatever was guessed here
            self._write_what_waits()
        self.waiting -= len(self.reads)
        self.reads.clear()
        self.late.clear()
        self.held = []
        self.full = False
        self.transaction = None
        self.out = bytearray()
        self.parser = Parser()
        self.desk.forget(self)

    def _write_what_waits(self) -> None:
        """Put the writes among the waiting reads into the log; nobody wants the reads any more."""
        writes = [waiting for waiting in self.reads if waiting[1].write]
        self.waiting -= len(self.reads) - len(writes)
        self.reads = deque(writes)
        self.desk.proposer.client_read(self)
        self.desk.proposer.take_waiting(self)

    def eof_received(self) -> bool:
        """The client sends no more (`printf ... | nc`): what it sent is still answered.

        Reading is paused while commands are held back, so none is left when this comes. For who
        waits for something to come it is the end, as in Redis: nothing may be taken for it.
        """
        if self.parked is not None:
            return False
        self.close()
        return self.waiting > 0 or self.owed > 0

    def pause_writing(self) -> None:
        self.writing_paused = True

    def resume_writing(self) -> None:
        self.writing_paused = False
        self.desk.proposer.client_read(self)
        self.settle()

    # Commands

    def came(self, size: int) -> None:
        """Of Receiver: so many bytes lie in the parser."""
        desk = self.desk
        desk.stats.bytes_in += size
        self.unanswered = self.unanswered + size if self.waiting else size
        self.seen = desk.clock
        self.pump()

    def pump(self) -> None:
        """Dispatch what has arrived, as far as it may be, and write the answers."""
        if not (self.blocked or self.closing or self.writing_paused):
            try:
                self._dispatch()
            except ProtocolError as error:
                self.reply(error)
                self.close()
        self.flush()

    def _dispatch(self) -> None:
        while True:
            commands = self.held
            if commands:
                self.held = []
            else:
                commands = self._pull()
                if not commands:
                    return
            taken = self.run(commands)
            if self.closing:
                return
            if taken < len(commands):
                self.held = commands[taken:]
            if self.blocked or self.desk.proposer.full:
                return
            if len(self.out) > bounds.output_bytes_pause:
                self.flush()
                if self.writing_paused:
                    return
            elif self.held:
                if self.waiting or self.writing_paused:
                    return  # behind answers that are still due, or to be read
            elif not self.full and self.parser.failure is None:
                return  # that was all

    def _pull(self) -> list[list[str]]:
        """The next commands that the parser has, as many as may be under way."""
        room = bounds.pipeline_commands_max - self.waiting - len(self.late)
        if room <= 0:
            self.full = True
            return []
        room = min(room, TAKE_MAX)
        commands = self.parser.take(room)
        self.full = len(commands) == room
        return commands

    def run(self, commands: list[list[str]]) -> int:
        """Take commands in order, as far as they may be taken now; returns how many were."""
        desk = self.desk
        desk.stats.commands += len(commands)
        if desk.permissions is not None and not desk.permissions.users.are_current.is_set():
            taken = int(desk.permissions.run_early(self, commands))
        elif self.permit is not None:
            taken = int(desk.permissions.run(self, commands))
        else:
            taken = self.run_free(commands)
        desk.stats.commands -= len(commands) - taken
        if desk.monitors and self.authenticated:
            monitoring.show(self, commands[:taken])
        return taken

    def run_free(self, commands: list[list[str]]) -> int:
        """The same for commands that its user may run."""
        desk = self.desk
        if self.transaction is not None:
            return desk.run_queueing(self, commands)
        if desk.loading or desk.closed is not None:
            return desk.run_while_closed(self, commands)
        return self._run(commands)

    def _run(self, commands: list[list[str]]) -> int:
        desk = self.desk
        proposer = desk.proposer
        known, permit = self.known, self.permit
        group: ReadGroup | None = None  # that was joined in this loop, and may be joined further
        taken = 0
        for words in commands:
            row = known.get(words[0])
            if row is None:
                row = self.rows.find(words[0], self.offset)
            if row is not None and row.waits_if is not None and not row.waits_if(words):
                row = row.whole
            if (
                row is None
                or not row.least <= len(words) <= row.most
                or not (self.authenticated or row.name in desk.before_auth)
            ):
                self.reply(desk.unusable(self, row, words))
                known = self.known  # it may have been SELECT
            elif row.read:
                row.tally.calls += 1
                if proposer.may_ride(self):
                    proposer.ride(self, row, words)
                else:
                    group = desk.join(self, row, words, group)
            elif row.write:
                if desk.is_full and desk.has_no_room(row, words):
                    self.reply(out_of_memory())
                elif desk.is_idle(self, row, words):
                    row.tally.calls += 1
                    group = desk.join_idle(self, row, words, group)
                else:
                    group = desk.run_joined(self, group)
                    if not self._may_write(row, words):
                        return taken  # until more is answered, as fast as the client reads
                    row.tally.calls += 1
                    self._write(row, words)
                    if proposer.full:
                        return taken + 1
            elif row.at_once:
                row.tally.calls += 1
                self.reply(row.function(self, words))
            else:
                group = desk.run_joined(self, group)
                if self.waiting:
                    return taken
                desk.run_alone(self, row, words)
                known = self.known  # as above
                if self.permit is not permit:  # another user: what comes is looked at anew
                    taken += 1
                    break
            taken += 1
            if self._has_to_stop():
                break
        desk.run_joined(self, group)
        return taken

    def _has_to_stop(self) -> bool:
        """Whether the next command is not to be taken yet."""
        return (
            self.closing
            or self.blocked
            or self.transaction is not None
            or len(self.out) > bounds.output_bytes_pause
        )

    def _write(self, row: Row, words: list[str]) -> None:
        try:
            self.desk.proposer.write(self, words, row.offset)
        except CommandError as error:
            self.reply(error)

    def _may_write(self, row: Row, words: list[str]) -> bool:
        """Whether a write may go into the batch, and with it the reads that wait before it."""
        if self.reads and len(self.reads) > self.desk.proposer.seats(self):
            return False
        return row.weigh is None or len(words) < row.weigh_least or self._has_room_for(row, words)

    def _has_room_for(self, row: Row, words: list[str]) -> bool:
        """Whether the answer of a write has room beside what is due; then it counts in."""
        times = 1
        if self.waiting == 0:
            self.due_bytes = 0
        if len(words) == 2:
            self.unweighed += 1
            if self.unweighed < WEIGHED_ONE_IN:
                return True
            times = WEIGHED_ONE_IN
        weight = times * self._weight(row, words)
        if self.waiting and self.due_bytes + weight > bounds.due_bytes_max:
            return False
        self.due_bytes += weight
        self.unweighed = 0
        return True

    def _weight(self, row: Row, words: list[str]) -> int:
        try:
            return 0 if row.weigh is None else row.weigh(self.desk.host, words)
        except RaftException:
            return 0
        except BaseException as error:
            row.failure(error)
            return 0

    def _gauge(self) -> None:
        """Read from the socket only while nothing is held back."""
        transport = self.transport
        if transport is None or self.closing:
            return
        full = self.desk.proposer.full
        if full:
            self.desk.starved[self] = None
        want = not (
            self.full
            or (self.blocked and self.parked is None)
            or self.writing_paused
            or full
            or (self.waiting > 0 and self.unanswered > bounds.unanswered_bytes_max)
            or self.held
        )
        if want != self.reading:
            self.reading = want
            if want:
                transport.resume_reading()
            else:
                transport.pause_reading()

    def enter(self, offset: int) -> None:
        """From the next command on work in the database of this offset."""
        self.offset = offset
        self.known = self.rows.known_at(offset)

    def keep_out(self) -> None:
        """A SELECT was refused: who is in database 0 would go on there by mistake."""
        if not self.offset:
            self.enter(NOWHERE)

    # Answers

    def take(self, value: Any, source: Any) -> None:
        self.waiting -= 1
        self.answered += 1
        if type(value) is dict or self.mute or self.closing:
            self.emit(value, source)
        else:
            encode_into(self.out, value, self.proto, source)
        if len(self.out) > bounds.output_bytes_max:
            self.cut()
        if self.late:
            self.emit_late()

    def answer(self, value: Any) -> None:
        self.take(value, None)

    def hear(self, message: Message) -> None:
        """Of Listener: write a message at the end of this turn."""
        self.take_in(message.encoded[self.proto] or message.encode(self.proto))

    def take_in(self, messages: bytearray) -> None:
        """The same for messages in this client's protocol."""
        out = self.out
        out += messages
        if not self.dirty or len(out) > SUBSCRIBER_BYTES_MAX:
            self._heard_first(len(out))

    def _heard_first(self, unread: int) -> None:
        """The first message of a turn, or too many: give up a client that does not read."""
        if self.transport is None:  # it was cut off, and is told of no more after this turn
            self.out = bytearray()
            return
        if self.writing_paused:
            unread += self.transport.get_write_buffer_size()
        if unread > SUBSCRIBER_BYTES_MAX:
            self.cut()
        elif not self.dirty:
            self.dirty = True
            self.desk.dirty.append(self)
            self.desk.flush_soon()  # it may come of a read

    def settle(self) -> None:
        """Of Origin: write out what was answered; go on with what was held."""
        self.dirty = False
        if self.transport is None:
            return
        if self.reads and not self.writing_paused:
            self.desk.run_reads(self)
        if self.full or not self.reading or self.held:
            self.pump()
        else:
            self.flush()

    def flush(self) -> None:
        """Write what was answered; close when that was asked for, or when too much is unread."""
        transport = self.transport
        if transport is None:
            return
        if self.out and self._send(transport):
            return
        if not self.closing:
            self._gauge()
        elif not (self.waiting or self.owed):
            transport.close()

    def _send(self, transport: Transport) -> bool:
        """Write `out`, or put it on hold; whether that was the last of the connection."""
        out = self.out
        self.out = bytearray()
        desk = self.desk
        desk.stats.bytes_out += len(out)
        if desk.holder is not None and desk.holder.hold(self, out, len(out)):
            self.owed += 1
            return False
        if self.closing and not (self.waiting or self.owed):
            transport.write_last(out)
            return True
        transport.write(out)
        if self.writing_paused and transport.get_write_buffer_size() > bounds.output_bytes_max:
            self.cut()
            return True
        return False

    def cut(self) -> None:
        """Give up a client whose unread answers pass all bounds."""
        self.out = bytearray()
        self.closing = True
        if self.transport is not None:
            self.desk.log_overrun(self)
            self.transport.abort()
            self.transport = None  # what else is answered goes nowhere

    def reply(self, value: Any, source: Any = None) -> None:
        """Answer the newest command at once: now, or behind the answers that must come first.

        Only refusals are late; what a handler made comes with its row, the `source`.
        """
        if self.waiting:
            self.late.append((self.answered + self.waiting, value))
        else:
            self.emit(value, source)

    def emit_late(self) -> None:
        late, answered = self.late, self.answered
        while late and late[0][0] <= answered:
            self.emit(late.popleft()[1])

    def emit(self, value: Any, source: Any = None) -> None:
        if self.transport is None:
            return
        if value.__class__ is dict and len(value) == 1 and self._control(value, source):
            return
        if self.mute:
            if self.mute == SKIP:
                self.mute = SPEAK
            return
        encode_into(self.out, value, self.proto, source)

    def _control(self, value: dict[Any, Any], source: Any) -> bool:
        """Obey a one-key control dict of a handler; False when it is an ordinary map."""
        ((key, wanted),) = value.items()
        if not isinstance(key, str) or key not in CONTROLS:
            return False
        if key == "bypass":
            raw = wanted if isinstance(wanted, (bytes, bytearray)) else str(wanted).encode()
            self.out += raw
            return True
        if key == "quit_after_send":
            encode_into(self.out, wanted, self.proto, source)
        self.mute = MUTE  # commands that were pipelined behind it get no answer
        self.close()
        return True

    def release(self, answer: bytearray) -> None:
        """Of `holding.Receiver`: write what was on hold."""
        self.owed -= 1
        if self.transport is not None:
            self.transport.write(answer)
            self.flush()

    def lapse(self, error: RaftException) -> None:
        """Of `holding.Receiver`: close at once; a client must take that for UNCERTAIN."""
        self.out = bytearray()
        self.closing = True
        if self.transport is not None:
            self.transport.abort()
            self.transport = None  # what else is answered goes nowhere

    def close(self) -> None:
        """Take no more commands; the answers that are still due are written first."""
        if not self.closing:
            self.closing = True
            self.held = []
            self.full = False
            if self.transport is not None and self.reading:
                self.reading = False
                self.transport.pause_reading()

    def crowded(self) -> bool:
        """Write what is there; True when the client must read before more is produced."""
        self.flush()
        return self.writing_paused

    def block(self) -> None:
        """Take no further command until `unblock`: a command with an answer to come runs."""
        self.blocked = True
        self.waiting += 1

    def wait_for(self, answer: Future) -> None:
        """Block until the answer comes. For one that may take for ever the client is watched."""
        self.block()
        self.parked = answer if isinstance(answer, Parked) else None

    def unblock(self, value: Any, source: Any) -> None:
        """The answer of the command that blocked is there; go on."""
        self.blocked = False
        self.parked = None
        self.take(value, source)
        self.settle()


class Herald(Origin):
    """Tells messages to all who listen to a channel: at the end of a turn all that it brought.

    Each message in each output by itself costs more than all else about a PUBLISH. Only clients of
    RESP2 are told so: while they listen they get no answers, which would come in between.
    """

    def __init__(self, desk: Desk) -> None:
        super().__init__()
        self.desk = desk
        self.listeners: dict[Connection, None] | None = None  # who are to hear `out`

    def tell(self, listeners: dict[Connection, None], message: Message) -> None:
        """Of Channels."""
        if listeners is not self.listeners:
            self.deliver()
            for listener in listeners:
                if listener.proto != 2:
                    tell_each(listeners, message)
                    return
            self.listeners = listeners
            if not self.dirty:
                self.dirty = True
                self.desk.dirty.append(self)
                self.desk.flush_soon()
        self.out += message.encoded[2] or message.encode(2)
        if len(self.out) > bounds.output_bytes_pause:
            self.deliver()

    def deliver(self) -> None:
        """Of Channels: let them hear what they were told so far."""
        listeners, self.listeners = self.listeners, None
        if listeners is not None:
            told, self.out = self.out, bytearray()
            for listener in listeners:
                listener.take_in(told)

    def settle(self) -> None:
        self.dirty = False
        self.deliver()

    def lapse(self, error: RaftException) -> None:
        self.listeners, self.out = None, bytearray()
