"""The messages on the control socket, and the base class for both of its ends.

After the greeting (see `rendezvous`), each message is a length and a packed list, which begins with
the message's name. An ID is a number that the client chooses, and gets back in the answer.

From a client:

    hello FILES TIME [REQUEST]      the versions of its modules' files, and when it looked at them
                                    (`CodeStamp`). From these the owner learns of newer code. With
                                    `dedicated`, also a `Request` for starting a successor
    waiting                         it was not admitted, and needs the node now
    superseded                      it has an older release than the node; see `succession`
    catch_up ID                     answer once the node has every acknowledged write
    sync ID                         answer once the client's mirror is as fresh as a read
    goodbye                         it is stopping, and waits for a dedicated owner to hang up
    resign                          stop the node, and never take it over again

From the owner:

    admission IS_ADMITTED           answers a hello with a REQUEST: whether the client may use
                                    this owner, or must wait for the next
    answer ID ERROR                 ends a catch_up or sync; ERROR is None after a success
    status INFO                     the node's role and members. Only an owner that includes
                                    `is_superseded` understands `waiting` and `superseded`
    begin, items, history, loaded   a new copy of the machines; see `publisher`
    updates VERSION TIME UPDATES    changes to that copy
    leaving OUTDATED                the node is about to stop here. If OUTDATED, the client should
                                    leave the lock to a process with newer code
    ended STATUS REASON             the node has failed or was shut down, and stays down
"""

import asyncio
from collections.abc import Callable
from typing import Any

from pyraft_fast._calling.answers import error_line
from pyraft_fast._calling.process_frames import LENGTH, take_frames
from pyraft_fast.protocol._objects import pack, unpack


def frame(*message: object) -> bytes:
    """Encode a message. Raises CommandError."""
    data = pack([*message])
    return LENGTH.pack(len(data)) + data


def answer_frame(number: int, outcome: object) -> bytes:
    """Encode the outcome of a request, of which only an error matters."""
    return frame("answer", number, error_line(outcome) if isinstance(outcome, Exception) else None)


class Channel(asyncio.Protocol):
    """One end of a connection. A message calls the method of its name, with `on_` in front."""

    def __init__(self) -> None:
        self.transport: Any = None  # None while there is no connection
        self.fd = -1  # the socket's descriptor, which a forked child must release
        self.loop = asyncio.get_running_loop()
        self._input = bytearray()
        self._output: list[bytes] = []  # written at the end of this loop iteration
        self.has_space = asyncio.Event()  # set while the other end keeps up with our output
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
        self._input += data
        for body in take_frames(self._input):
            name, *fields = unpack(body)
            handle: Callable[..., None] = getattr(self, f"on_{name}")
            handle(*fields)

    def send(self, data: bytes) -> None:
        """Queue a frame. It is dropped if the connection is gone."""
        if not self._output:
            self.loop.call_soon(self.flush)
        self._output.append(data)

    def flush(self) -> None:
        data, self._output = b"".join(self._output), []
        if data and self.transport is not None and not self.transport.is_closing():
            self.transport.write(data)
