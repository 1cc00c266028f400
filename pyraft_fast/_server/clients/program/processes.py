"""Serves the other worker processes of a web server, which share this node.

A server such as gunicorn runs the program in several processes, but only one process can run the
node. The others send their calls over a Unix socket, and each becomes a `Call` like those of this
process. Calls are numbered, so answers may return in any order. `_calling.process_frames` defines
the messages.
"""

import socket
from asyncio import Transport
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final

from pyraft_fast._calling.answers import decode_answer, error_line
from pyraft_fast._calling.process_frames import (
    CALL,
    ERROR,
    INTEREST,
    LEAVING,
    OBJECTS,
    PLAIN,
    RESP,
    FrameReader,
    answer_message,
    frame_of,
    read_call,
    unpack_requests,
)
from pyraft_fast._commands.envelope import wrap
from pyraft_fast._ipc.loop import soon
from pyraft_fast._native._resp import encode
from pyraft_fast._server.clients.features.monitor import show_process_call
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.clients.program.calls import Call, late_answer
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast.errors import (
    CommandError,
    HandlerError,
    RaftException,
    Unavailable,
    fatal_errors,
    mark_fatal,
)
from pyraft_fast.future import Future
from pyraft_fast.protocol import _objects as objects
from pyraft_fast.protocol._answers import PackedAnswer, RawReply
from pyraft_fast.protocol._plain import pack_plain
from pyraft_fast.protocol.replies import as_bypass
from pyraft_fast.read_level import parse_level

NO_FUTURE: Final = Future()  # a shared placeholder, which is never completed
_read_level_of = lru_cache(maxsize=64)(parse_level)


class RemoteInterest(Future):
    """Mirrors the future on which a worker waits for a blocked command.

    The worker sends INTEREST when its caller stops waiting, comes back or cancels. We pass that on
    to the command, so that it pops no element for a caller that is gone.
    """

    __slots__ = ()

    def change(self, is_paused: bool, is_abandoned: bool) -> None:
        if is_abandoned:
            self.abandon()
        elif is_paused != self.is_paused:
            self.is_paused = is_paused
            self._pause_changed()


class ProcessCall(Call):
    """A call from a worker. Most need no future of their own, so `interest` makes one on demand."""

    def __init__(
        self, process: ProcessConnection, number: int, words: list[Any], target: int
    ) -> None:
        Call.__init__(self, words, target, NO_FUTURE)
        self.process = process
        self.number = number
        self.is_remote = True
        self.is_typed = False  # a call to a machine, whose answer is plain data

    def interest(self) -> RemoteInterest:
        if not isinstance(self.future, RemoteInterest):
            self.future = RemoteInterest(self.words)
        return self.future

    def answer(self, value: object) -> None:
        # A command that blocks answers with a future, which ours then follows.
        if isinstance(value, Future):
            self.interest().follow(value, late_answer)
            self.future.add_serving_callback(self._unblocked)
        else:
            self.process.reply(self, value)

    def _unblocked(self, future: Future) -> None:
        value = future.value
        # The worker should see the command's traceback. A future keeps that apart from its error,
        # and `get` attaches it again. For a HandlerError, `error_line` uses that of the cause.
        if isinstance(value, RaftException) and not isinstance(value, HandlerError):
            try:
                future.get(0)
            except RaftException as raised:
                value = raised
        self.process.reply_from_any_thread(self, value)


class ProcessConnection(Requester):
    """The asyncio protocol of one worker's socket. It sends a turn's answers in one frame.

    `submit` runs a call, `settle` flushes the answers that are ready, and `admits` checks who is at
    the other end.
    """

    def __init__(
        self,
        front: Front,
        submit: Callable[[Call], None],
        settle: Callable[[], None],
        admits: Callable[[socket.socket], bool],
    ) -> None:
        Requester.__init__(self)
        self._front = front
        self._submit = submit
        self._settle = settle
        self._admits = admits
        self._transport: Transport | None = None
        self._reader = FrameReader(unpack_requests)
        self._calls: dict[int, ProcessCall] = {}
        self._replies: list[bytes] = []
        self.fd = -1

    # Called by the event loop. An exception in any of these halts the node.

    def connection_made(self, transport: Transport) -> None:
        connection = transport.get_extra_info("socket")
        if not self._admits(connection):
            transport.abort()
            return
        self._transport = transport
        self.fd = connection.fileno()
        self._front.processes[self] = None

    def connection_lost(self, error: Exception | None) -> None:
        self._transport = None
        self._front.processes.pop(self, None)
        with fatal_errors():
            for call in list(self._calls.values()):
                call.interest().abandon()

    def data_received(self, data: bytes) -> None:
        try:
            self._receive(data)
        except Exception as error:
            mark_fatal(error)
            raise

    def eof_received(self) -> None:
        """Let the loop close the connection."""

    def pause_writing(self) -> None:
        """Do nothing: the worker limits its calls in flight, and that bounds our output."""

    def resume_writing(self) -> None:
        """Do nothing, since we never pause."""

    # Calls

    def _receive(self, data: bytes) -> None:
        if self._transport is None:
            return
        self._front.begin_input(-self.fd)  # the ids of clients are positive
        for message in self._reader.feed(data):
            self._take(message)
        self._settle()
        self._front.end_input()

    def _take(self, message: list[Any]) -> None:
        """Handle one message: a new call, or a change of interest in an earlier one."""
        kind = message[0]
        number = message[1]
        if kind == INTEREST:
            if number in self._calls:
                self._calls[number].interest().change(message[2], message[3])
            return

        # `option` is the read level for a machine's call, and the target for any other command.
        _, _, envelope, words, option = message
        call = ProcessCall(self, number, [], 0)
        self._calls[number] = call
        if kind == CALL:
            call.is_typed = True
            words = read_call(words)
            if option is not None:
                call.read_mode = self._front.read_queue.mode_for(_read_level_of(option))
        else:
            call.target = option
            try:
                words = objects.unpack(words)
            except CommandError as error:
                self.reply(call, error)
                return

        call.words = wrap(envelope, words) if envelope else words
        if self._front.monitors:
            show_process_call(self._front, call.target, words)
        self._submit(call)

    # Answers

    def reply(self, call: ProcessCall, value: object) -> None:
        """Send an answer at the end of this turn."""
        del self._calls[call.number]
        if self._transport is None:
            return
        self._replies.append(self._encode(call, value))
        if not self.needs_flush:
            self.wake(self._front.proposer.senders_to_flush)
            self._front.flush_soon()

    def reply_from_any_thread(self, call: ProcessCall, value: object) -> None:
        soon(self._front.loop, self.reply, call, value)

    def _encode(self, call: ProcessCall, value: object) -> bytes:
        """Build the message for an answer. A value that cannot be packed is sent in RESP."""
        if type(value) is PackedAnswer and call.is_typed:
            return answer_message(call.number, value)
        # The worker expects a Python value, so other encoded answers are decoded first.
        if type(value) is RawReply:
            value = decode_answer(as_bypass(value))
        elif type(value) is PackedAnswer:
            value = decode_answer(value)

        if isinstance(value, BaseException):
            is_leaving = isinstance(value, Unavailable) and self._front.is_stopping()
            return pack_plain([LEAVING if is_leaving else ERROR, call.number, error_line(value)])

        try:
            if call.is_typed:
                return pack_plain([PLAIN, call.number, value])
            return pack_plain([OBJECTS, call.number, objects.pack(value)])
        except (CommandError, TypeError, ValueError, RecursionError):  # fmt: skip
            reply = encode(value, 3)
        if reply.startswith(b"-"):
            return pack_plain([ERROR, call.number, reply[1:].decode(errors="replace").rstrip()])
        return pack_plain([RESP, call.number, reply])

    def proceed(self) -> None:
        self._front.output.add(self)

    def flush(self) -> None:
        if self._replies and self._transport is not None:
            replies, self._replies = self._replies, []
            self._transport.write(frame_of(replies))

    def close(self) -> None:
        """Send the last answers, and disconnect."""
        self.flush()
        if self._transport is not None:
            self._transport.close()
            self._transport = None

    def drop_replies(self, error: RaftException) -> None:
        """Abort the connection, which tells the worker that its calls may or may not have run."""
        if self._transport is not None:
            self._transport.abort()
            self._transport = None
