"""The wire format of the calls that a web server's worker sends to the process with the node.

A frame is an 8-byte length and a msgpack list of messages, so many calls can share one write. Each
message is a list. It starts with its type, and the NUMBER that the worker has given to the attempt.

From the worker:

    CALL NUMBER ENVELOPE WORDS LEVEL        a call to a machine, with its read level or None
    REQUEST NUMBER ENVELOPE PACKED TARGET   any other command, for the handler table TARGET
    INTEREST NUMBER PAUSED ABANDONED        a blocking command's caller has left, or is back

ENVELOPE is empty unless the command is a write. PACKED is encoded by `protocol._objects`, which
keeps Python's types. INTEREST keeps a BLPOP from taking an element that nobody would receive.

From the node, in any order:

    PLAIN NUMBER DATA        the answer of a machine, as ordinary msgpack
    OBJECTS NUMBER PACKED    any other answer
    RESP NUMBER BYTES        an answer that cannot be packed, as a Redis client would get it
    ERROR NUMBER LINE        an error, encoded by `answers.error_line`
    LEAVING NUMBER LINE      an error because this process gives up the node; another may take it
"""

import struct
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.machine_call import REMOTE, MachineCall, machine_call, trace_of
from pyraft_fast._native._entry import packb
from pyraft_fast._store.words import Words
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import Traced, pack_plain, unpack_plain, unpack_words
from pyraft_fast.protocol._tracing import checked_trace

CALL, REQUEST, INTEREST, PLAIN, OBJECTS, RESP, ERROR, LEAVING = range(8)
LENGTH: Final = struct.Struct("!Q")
LENGTH_BYTES: Final = LENGTH.size
HEAD: Final = struct.Struct("!QBI")  # the length, and the head of a msgpack array
ARRAY: Final = 0xDD  # msgpack's tag for an array with a 32-bit length
COMMAND_HEADS: Final = {kind: bytes([0x95, kind]) for kind in (CALL, REQUEST)}  # arrays of five
ANSWER_HEAD: Final = bytes([0x93, PLAIN])  # a msgpack array of three, and its first element


def write_call(call: Words) -> bytes:
    """Encode the WORDS of a CALL. Its OpenTelemetry context, if any, is attached to the name.

    Raises TypeError, ValueError or RecursionError for a value that cannot be sent.
    """
    words = list(call)
    traceparent = trace_of(call)
    if traceparent is not None:
        words[0] = Traced(words[0], traceparent)
    return pack_plain(words)


def command_message(kind: int, number: int, envelope: Words, words: bytes, option: object) -> bytes:
    """A CALL or a REQUEST. Its WORDS or PACKED are msgpack already."""
    return b"".join((COMMAND_HEADS[kind], packb(number), packb(envelope), words, packb(option)))


def read_call(words: list[Any]) -> MachineCall:
    """Reverse `write_call`, and mark the call as REMOTE.

    That tells the node that the caller is in another process. It cannot take the very objects that
    a read returns, and may send the call again even if that has crashed the node.
    """
    head = words[0]
    if type(head) is Traced:
        return machine_call([head.name, *words[1:]], REMOTE, checked_trace(head.traceparent))
    return machine_call(words, REMOTE, None)


def unpack_requests(frame: bytes) -> Any:
    """Decode a worker's frame, but leave lists and dicts among a call's arguments packed.

    The Raft log takes their bytes as they are. They lie at depth 3: frame, message, WORDS.
    """
    return unpack_words(frame, 3)


def answer_message(number: int, answer: PackedAnswer) -> bytes:
    """A PLAIN message, whose DATA are packed already."""
    return ANSWER_HEAD + packb(number) + answer.data


def frame_of(messages: list[bytes]) -> bytes:
    """Build a frame from messages that are each encoded as msgpack already."""
    body = b"".join(messages)

    # The length counts everything after itself, including the 5 bytes of the array's head.
    return HEAD.pack(len(body) + HEAD.size - LENGTH_BYTES, ARRAY, len(messages)) + body


def take_frames(pending: bytearray) -> list[bytes]:
    """Remove the complete frames from the front of a buffer, and return each without its length."""
    bodies = []
    while len(pending) >= LENGTH_BYTES:
        end = LENGTH_BYTES + LENGTH.unpack_from(pending)[0]
        if len(pending) < end:
            break
        bodies.append(pending[LENGTH_BYTES:end].take_bytes())
        del pending[:end]
    return bodies


class FrameReader:
    """Turns the bytes of a connection into messages."""

    def __init__(self, unpack: Callable[[bytes], list[Any]] = unpack_plain) -> None:
        self._unpack = unpack
        self._pending = bytearray()

    def feed(self, data: bytes) -> list[Any]:
        self._pending += data
        messages = []
        for body in take_frames(self._pending):
            messages += self._unpack(body)
        return messages
