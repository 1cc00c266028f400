"""Peer frames: whole, split anywhere, followed by others, and garbage that must be refused."""

import random
import ssl
from typing import Any

import pytest
from msgspec.structs import asdict

from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.membership.probes import ProbeReply
from pyraft_fast._consensus.transport import frames
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.snapshots import SnapshotOffer
from pyraft_fast._native import _entry
from pyraft_fast._native._wire import FIRST_FRAME_BYTES_MAX, FrameReader, encode_frame, read_entries
from pyraft_fast.errors import ProtocolError
from tests.support.twins.wire_twin import PREFIX

HEADER = {"nid": "n1", "term": 7, "raw": b"\x00\xff", "list": [1, "two", None]}


def make_frame(body: bytes = b"", kind: int = FrameType.MESSAGE) -> bytes:
    return encode_frame(kind, HEADER, len(body)) + body


def drain(reader: FrameReader) -> list[tuple[int, object, bytes]]:
    return [(frame.type, frame.header, bytes(frame.body)) for frame in reader.frames()]


def make_record(index: int, payload: bytes = b"\x92\x00\xa1x") -> bytes:
    return _entry.seal(_entry.KIND_COMMANDS, index, 3, 1000, 9, 1, index, 1, payload)


def test_a_frame_survives_every_cut() -> None:
    raw = make_frame(b"body bytes") + make_frame(b"", FrameType.HELLO)
    want = [(FrameType.MESSAGE, HEADER, b"body bytes"), (FrameType.HELLO, HEADER, b"")]
    for cut in range(len(raw) + 1):
        reader = FrameReader()
        reader.feed(raw[:cut])
        got = drain(reader)
        reader.feed(raw[cut:])
        assert got + drain(reader) == want


def test_a_frame_may_arrive_byte_by_byte() -> None:
    reader = FrameReader()
    got = []
    for byte in make_frame(b"abc"):
        reader.feed(bytes([byte]))
        got += drain(reader)
    assert got == [(FrameType.MESSAGE, HEADER, b"abc")]


def test_frames_may_be_larger_than_the_buffer() -> None:
    body = random.Random(1).randbytes(3_000_000)
    reader = FrameReader(frame_bytes_max=8_000_000)
    stream = make_frame(body) + make_frame(b"small") + make_frame(body[:999_999])
    got = []
    for at in range(0, len(stream), 70_001):
        reader.feed(stream[at : at + 70_001])
        got += drain(reader)
    assert [len(item[2]) for item in got] == [3_000_000, 5, 999_999]
    assert got[0][2] == body


def test_a_claimed_length_beyond_the_bound_is_refused() -> None:
    reader = FrameReader()
    reader.feed(PREFIX.pack(FIRST_FRAME_BYTES_MAX + 1, 1, 1, 10, 0))
    with pytest.raises(ProtocolError, match="claims"):
        drain(reader)


def test_a_caller_with_tls_is_recognized() -> None:
    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(
            ssl.MemoryBIO(), hello, server_hostname="node"
        ).do_handshake()
    reader = FrameReader()
    reader.feed(hello.read())
    with pytest.raises(ProtocolError, match="speaks TLS"):
        drain(reader)


def test_another_version_is_named() -> None:
    reader = FrameReader()
    reader.feed(PREFIX.pack(100, 1, 2, 10, 0))
    with pytest.raises(ProtocolError, match="version 2"):
        drain(reader)


def test_every_flipped_bit_in_prefix_and_header_is_noticed() -> None:
    raw = make_frame()
    for position in range(len(raw)):
        for bit in range(8):
            bad = bytearray(raw)
            bad[position] ^= 1 << bit
            reader = FrameReader()
            reader.feed(bytes(bad))
            try:
                assert drain(reader) == []  # a longer length only waits for more
                assert position < 4
            except ProtocolError:
                continue


def test_noise_raises_protocol_error_or_waits() -> None:
    """Random bytes must never yield a frame, nor raise anything but `ProtocolError`."""
    rng = random.Random(7)
    for _ in range(2000):
        reader = FrameReader()
        reader.feed(rng.randbytes(rng.randrange(200)))
        try:
            assert drain(reader) == []
        except ProtocolError:
            continue


def test_records_come_out_as_they_went_in() -> None:
    records = [make_record(index) for index in (5, 6, 7)]
    entries = read_entries(memoryview(b"".join(records)), 10)
    assert [entry.record for entry in entries] == records
    assert [(entry.index, entry.term, entry.time_ms) for entry in entries] == [
        (5, 3, 1000),
        (6, 3, 1000),
        (7, 3, 1000),
    ]


@pytest.mark.parametrize("cut", [1, 63, 64, 70])
def test_a_cut_record_is_refused(cut: int) -> None:
    raw = make_record(5) + make_record(6)[:-1] if cut == 70 else make_record(5)[:cut]
    with pytest.raises(ProtocolError):
        read_entries(raw, 10)


def test_a_damaged_record_is_refused() -> None:
    raw = bytearray(make_record(5))
    raw[-1] ^= 1
    with pytest.raises(ProtocolError, match="checksum"):
        read_entries(raw, 10)


def test_too_many_records_are_refused() -> None:
    with pytest.raises(ProtocolError):
        read_entries(make_record(5) * 3, 2)


# Headers as every release sends them. Fields that only later releases send are left out.
HEADERS: list[tuple[Any, dict[str, Any]]] = [
    (frames.Prove, {"version": 1, "nonce": bytes(32)}),
    (frames.Challenge, {"nonce": b""}),
    (frames.Proof, {"cluster": 2**64 - 1, "nid": "\udcff", "to": "", "code": bytes(32)}),
    (frames.Refusal, {"code": "node", "reason": "why"}),
    (frames.Request, {"version": 1, "op": "PROBE", "args": {}}),
    (frames.Invitation, {"addr": "a:1"}),
    (frames.TransferArgs, {"cluster": 1, "nid": "2"}),
    (frames.JoinArgs, {"cluster": 1, "nid": "2", "addr": "a:1", "incarnation": 2**32 - 1}),
    (frames.ChangeArgs, {"cluster": 1, "op": "add", "nid": "2", "addr": "", "incarnation": 0}),
    (frames.Forward, {"origin": 1, "start": 2**40 - 1, "batch": 2**48 - 1, "count": 1, "crc": 7}),
    (frames.FetchHeader, {"index": 5}),
    (frames.SnapshotChunk, {"index": 5, "term": 1, "offset": 2**63 - 1, "crc": 7}),
    (frames.SnapshotAck, {"index": 5, "term": 1, "offset": 0, "state": "more"}),
    (frames.NoteHeader, {"note": b"note"}),
    (SnapshotOffer, {"index": 5, "term": 1, "time_ms": 9, "total_bytes": 10, "membership": b""}),
    (ProbeReply, {"nid": "1", "addr": "a:1", "incarnation": 3, "cluster": 0, "loads": False,
              "removed": False, "listing": ("1", "2"), "leader_addr": ""}),
]  # fmt: skip
WRONG: dict[type, list[object]] = {
    int: [-1, True, "7", 1.0],
    bool: [1, "true"],
    str: [b"a", 1, "x" * 4097],
    bytes: ["YQ==", 1],
    dict: [[], {1: 2}],
    tuple: ["1", [1], ["1"] * 257],
}


@pytest.mark.parametrize(("layout", "header"), HEADERS)
def test_headers_of_older_and_newer_releases_are_read(layout: Any, header: dict[str, Any]) -> None:
    for sent in (header, {**header, "later": [1]}):
        assert header.items() <= asdict(convert(sent, layout, "a header")).items()


@pytest.mark.parametrize(("layout", "header"), HEADERS)
def test_a_bad_or_missing_field_is_refused_by_name(layout: Any, header: dict[str, Any]) -> None:
    for name, good in header.items():
        without = {other: value for other, value in header.items() if other != name}
        for sent in (without, *({**header, name: bad} for bad in [None, *WRONG[type(good)]])):
            with pytest.raises(ProtocolError, match=f"a header is malformed.*{name}"):
                convert(sent, layout, "a header")
    for sent in (None, [*header.values()], {**header, "\udcff": 1}):
        with pytest.raises(ProtocolError):
            convert(sent, layout, "a header")


@pytest.mark.parametrize("name", ["origin", "start", "batch", "count"])
def test_a_forwarded_number_must_fit_its_record(name: str) -> None:
    header = {"origin": 2**32 - 1, "start": 2**40 - 1, "batch": 2**48 - 1, "count": 2**32 - 1}
    convert({**header, "crc": 0}, frames.Forward, "a header")
    with pytest.raises(ProtocolError, match=name):
        convert({**header, "crc": 0, name: header[name] + 1}, frames.Forward, "a header")
