"""Fuzz the peer codec with random messages and damaged frames, against its twin.

    python -m tests.fuzz.fuzz_wire --count 1000000 --seed 1

Each input is a stream of frames, most of them damaged, that is read in random pieces. The seed
decides everything. A difference is printed with its input, and the exit status is 1.
"""

import sys
from random import Random

from pyraft_fast._native import _entry
from pyraft_fast._native._wire import (
    Entry,
    Frame,
    FrameReader,
    Message,
    decode_message,
    encode_frame,
    encode_message,
)
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast.errors import ProtocolError
from tests.fuzz.command import Difference, run
from tests.support.twins import wire_twin

FRAME_BYTES_MAX = 4096
EDGES = (0, 1, 127, 128, 255, 256, 65535, 65536, 2**32 - 1, 2**32, 2**62, 2**63 - 1)
OTHERS = (1, 5, 7, 10, 255)  # frame types other than messages
HEADERS = ({}, {"nid": "n1", "raw": b"\xff"}, [1, "2"], None, [3] * 10)


def same(what: str, ours: object, theirs: object, data: bytes) -> None:
    """Raise Difference with the input unless both are equal."""
    if ours != theirs:
        raise Difference(f"{what} of {data.hex()}: ours {ours!r}, twin {theirs!r}")


def number(rng: Random) -> int:
    return rng.choice(EDGES) if rng.random() < 0.5 else rng.randrange(1000)


def random_entries(rng: Random, index: int, term: int) -> list[Entry]:
    """Return entries after `index`, sometimes out of order or with too high a term."""
    entries = []
    for place in range(index + 1, index + 1 + rng.choice((0, 0, 1, 1, 2, 5))):
        at = place if rng.random() < 0.97 else number(rng)
        of = term if rng.random() < 0.9 else rng.randrange(term + 2)
        entries.append(Entry.make(2, at % 2**63, of % 2**63, 5, rng.randbytes(rng.randrange(40))))
    return entries


def random_message(rng: Random) -> Message:
    kind = rng.choice(tuple(MessageKind)) if rng.random() < 0.6 else MessageKind.APPEND
    term, index = number(rng), number(rng)
    log_term = min(term, number(rng)) if rng.random() < 0.8 else number(rng)
    entries = random_entries(rng, index, term)
    if kind != MessageKind.APPEND and rng.random() < 0.9:
        entries = []
    rest = [number(rng) for _ in range(4)]
    return Message(
        kind,
        "1",
        "2",
        term,
        index,
        log_term,
        rest[0],
        rng.random() < 0.5,
        rest[1],
        rest[2],
        rest[3],
        entries,
        7,
        number(rng),
    )


def numbers_of(message: Message) -> list[int]:
    return [
        int(message.kind), message.term, message.index, message.log_term, message.commit,
        int(message.flag), message.hint, message.context, message.clock_ms,
        message.to_incarnation,
    ]  # fmt: skip


def random_frame(rng: Random) -> bytes:
    """Return a random frame, and check that both implementations encode it the same way."""
    if rng.random() < 0.2:
        kind, header = rng.choice(OTHERS), rng.choice(HEADERS)
        body = rng.randbytes(rng.randrange(30))
        data = encode_frame(kind, header, len(body))
        same("start", data, wire_twin.frame_start(kind, header, len(body)), data)
        return data + body
    message = random_message(rng)
    data = b"".join(encode_message(message))
    records = [entry.record for entry in message.entries]
    same("frame", data, wire_twin.encode(numbers_of(message), records), data)
    return data


def damaged(rng: Random, data: bytes) -> bytes:
    """Return `data` with up to two faults. Sometimes the checksum is repaired afterwards."""
    raw = bytearray(data)
    for _ in range(rng.choice((0, 0, 1, 1, 2))):
        if raw:
            raw[rng.randrange(len(raw))] = rng.randrange(256)
    if rng.random() < 0.4 and len(raw) >= 12:
        head_bytes = int.from_bytes(raw[6:8], "little")
        crc = _entry.crc32c(bytes(raw[12 : 12 + head_bytes]), (raw[4] << 16) | head_bytes)
        raw[8:12] = crc.to_bytes(4, "little")
    return bytes(raw) if rng.random() < 0.9 else bytes(raw[: rng.randrange(len(raw) + 1)])


def shown(frame: Frame) -> object:
    """Return the contents of one of our frames, as a message or as header and body."""
    if frame.type != wire_twin.MESSAGE:
        return frame.type, frame.header, bytes(frame.body)
    try:
        message = decode_message("1", 7, "2", frame)
    except ProtocolError:
        return None
    same("names", (message.sender, message.incarnation, message.to), ("1", 7, "2"), b"")
    entries = tuple(
        wire_twin.Entry(e.index, e.term, e.kind, e.time_ms, e.record) for e in message.entries
    )
    numbers = numbers_of(message)
    numbers[5] = bool(numbers[5])
    return wire_twin.Message(*numbers, entries)


def read(rng: Random, data: bytes) -> tuple[list[object], bool]:
    """Feed `data` to our reader in pieces. Return its frames, and whether it hit a bad one."""
    reader = FrameReader(FRAME_BYTES_MAX)
    found: list[object] = []
    at = 0
    while at < len(data):
        size = rng.choice((1, 3, 12, 50, 1000))
        reader.feed(data[at : at + size])
        at += size
        try:
            for frame in reader.frames():
                found.append(shown(frame))
        except ProtocolError:
            return found, True
    return found, False


def twin_read(data: bytes) -> tuple[list[object], bool]:
    """Like `read`, but with the twin."""
    found: list[object] = []
    frames, is_bad = wire_twin.split(data, FRAME_BYTES_MAX)
    for kind, head, body in frames:
        if kind == wire_twin.MESSAGE:
            found.append(wire_twin.decode(head, body))
            continue
        try:
            found.append((kind, wire_twin.entry_twin.unpackb(head), body))
        except ProtocolError:
            return found, True
    return found, is_bad


def one_input(rng: Random) -> None:
    """Make one stream and check it."""
    data = b"".join(damaged(rng, random_frame(rng)) for _ in range(rng.randrange(1, 4)))
    same("stream", repr(read(rng, data)), repr(twin_read(data)), data)


if __name__ == "__main__":
    sys.exit(run(__doc__, one_input, 100_000))
