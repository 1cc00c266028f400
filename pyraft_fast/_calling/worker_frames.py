"""The messages about calls between a worker and the node of its server.

A frame is a length and a list of messages, each a list of plain data. From the worker:

    CALL NUMBER PREFIX WORDS LEVEL        a call to a machine, behind the words of RAFT.ONCE or none
    REQUEST NUMBER PREFIX PACKED TARGET   any command; see `objects` for its words
    INTEREST NUMBER PAUSED ABANDONED      the caller has stopped waiting, or is back

From the node, in any order:

    PLAIN NUMBER DATA                     the answer of a machine
    OBJECTS NUMBER PACKED                 any other answer
    RESP NUMBER BYTES                     one that `objects` cannot encode, as a client would get it
    ERROR NUMBER LINE                     see `answers.error_line`
    LEAVING NUMBER LINE                   an error because the node stops; the next may do better
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import Any, Final

from pyraft_fast._commands.machine_call import REMOTE, MachineCall, machine_call, trace_of
from pyraft_fast._commands.words import Words
from pyraft_fast._native._entry import packb
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import Traced, unpack_plain, unpack_words
from pyraft_fast.protocol._tracing import checked_trace

CALL, REQUEST, INTEREST, PLAIN, OBJECTS, RESP, ERROR, LEAVING = range(8)
LENGTH: Final = struct.Struct("!Q")
HEAD: Final = struct.Struct("!QBI")  # the length, and the head of a msgpack array
ARRAY: Final = 0xDD
ANSWER_HEAD: Final = bytes([0x93, PLAIN])  # a msgpack array of three, and its first element


def write_call(call: Words) -> list[Any]:
    """The WORDS of a call to a machine."""
    words = list(call)
    traceparent = trace_of(call)
    if traceparent is not None:
        words[0] = Traced(words[0], traceparent)
    return words


def read_call(words: list[Any]) -> MachineCall:
    """The reverse of `write_call`."""
    head = words[0]
    if type(head) is Traced:
        return machine_call([head.name, *words[1:]], REMOTE, checked_trace(head.traceparent))
    return machine_call(words, REMOTE, None)


def unpack_requests(frame: bytearray) -> Any:
    """A worker's messages. Arguments lie inside three lists: the frame, a message and its WORDS."""
    return unpack_words(bytes(frame), 3)


def answer_message(number: int, answer: PackedAnswer) -> bytes:
    """A PLAIN message, whose DATA are packed already."""
    return ANSWER_HEAD + packb(number) + answer.data


def frame_of(messages: list[bytes]) -> bytes:
    """Join messages that `pack_plain` has encoded."""
    body = b"".join(messages)
    return HEAD.pack(len(body) + HEAD.size - LENGTH.size, ARRAY, len(messages)) + body


def take_frames(pending: bytearray) -> Iterator[bytearray]:
    """Remove the complete frames from the front of a buffer, and yield each without its length."""
    while len(pending) >= LENGTH.size:
        end = LENGTH.size + LENGTH.unpack_from(pending)[0]
        if len(pending) < end:
            return
        body = pending[LENGTH.size : end]
        del pending[:end]
        yield body


class FrameReader:
    """Turns the bytes of a connection into messages."""

    def __init__(self, unpack: Callable[[bytearray], list[Any]] = unpack_plain) -> None:
        self._unpack = unpack
        self._pending = bytearray()

    def feed(self, data: bytes) -> list[Any]:
        """The messages that are complete with these bytes."""
        self._pending += data
        messages = []
        for body in take_frames(self._pending):
            messages += self._unpack(body)
        return messages
