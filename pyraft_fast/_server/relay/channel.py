"""The connection between the owner and a client: lists (see `values`), each after its length.

From a client:

    hello FILES TIME                  its `CodeStamp`; the node moves if that is newer code
    submit ID PREFIX WORDS OFFSET     run a command; WORDS are packed, and PREFIX goes before them
    catch_up ID                       answer once the node has every acknowledged write
    sync ID                           the same for the client's copy of the machines
    interest ID PAUSED ABANDONED      the caller has stopped waiting, or is back
    resign                            stop the node, and never take it over again

From the owner:

    answer ID KIND VALUE              see `answer_frame`
    status INFO                        the node's role and members
    begin, items, history, loaded     a new copy of the machines; see `journal`
    updates CLOCK UPDATES             changes to that copy
    leaving OUTDATED                  the node is about to stop; OUTDATED: let others take over
    ended STATUS REASON               the node has failed or was shut down, and stays down
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._native._resp import encode
from pyraft_fast._server.relay.values import pack, unpack
from pyraft_fast.client._failures import OURS, failure_of
from pyraft_fast.client._retrier import decode_reply
from pyraft_fast.errors import CommandError, HandlerError, RaftException, ReplyError, text_of
from pyraft_fast.protocol._failures import with_details

LENGTH: Final = struct.Struct("!Q")
PLAIN, RESP, ERROR = range(3)  # kinds of answers


def frame(*message: object) -> bytes:
    """Encode a message. Raises CommandError."""
    data = pack([*message])
    return LENGTH.pack(len(data)) + data


def answer_frame(number: int, value: object) -> bytes:
    """Encode an answer. What `pack` cannot take travels in RESP3, as it does to a client."""
    if isinstance(value, BaseException) and not isinstance(value, RaftException):
        value = HandlerError(f"{type(value).__name__}: {text_of(value)}")
    value = with_details(value)
    if isinstance(value, RaftException):
        return frame("answer", number, ERROR, value.wire())
    try:
        return frame("answer", number, PLAIN, pack(value))
    except RaftException:
        return frame("answer", number, RESP, encode(value, 3))


def read_answer(kind: int, data: Any) -> Any:
    """Decode an answer. An error is returned, not raised."""
    if kind == ERROR:
        return failure_of(ReplyError(data), OURS, is_own_program=True)
    try:
        return decode_reply(data) if kind == RESP else unpack(data)
    except RaftException as error:
        return CommandError(f"the command ran, but its answer is lost: {error}")


class Channel(asyncio.Protocol):
    """One end of a connection. A message calls the method of its name, with `on_` in front."""

    def __init__(self) -> None:
        self.transport: Any = None  # None while there is no connection
        self.fd = -1
        self.loop = asyncio.get_running_loop()
        self._input = bytearray()
        self._output: list[bytes] = []  # written at the end of this turn
        self.has_space = asyncio.Event()  # the other end keeps up with our output
        self.has_space.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        self.fd = transport.get_extra_info("socket").fileno()

    def connection_lost(self, error: Exception | None) -> None:
        self.transport, self.fd = None, -1
        self.has_space.set()

    def pause_writing(self) -> None:
        self.has_space.clear()

    def resume_writing(self) -> None:
        self.has_space.set()

    def data_received(self, data: bytes) -> None:
        pending = self._input
        pending += data
        while len(pending) >= LENGTH.size:
            end = LENGTH.size + LENGTH.unpack_from(pending)[0]
            if len(pending) < end:
                return
            name, *fields = unpack(pending[LENGTH.size : end])
            del pending[:end]
            handle: Callable[..., None] = getattr(self, f"on_{name}")
            handle(*fields)

    def send(self, data: bytes) -> None:
        """Queue a frame. It is dropped if the connection is gone."""
        if not self._output:
            self.loop.call_soon(self.flush)
        self._output.append(data)

    def flush(self) -> None:
        """Write the queued frames now."""
        data, self._output = b"".join(self._output), []
        if data and self.transport is not None and not self.transport.is_closing():
            self.transport.write(data)
