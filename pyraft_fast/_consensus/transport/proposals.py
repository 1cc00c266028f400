"""Encoding and decoding of batches that are forwarded to the leader."""

from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.transport.frames import Forward, FrameType
from pyraft_fast._native import _entry
from pyraft_fast._native._wire import Frame, encode_frame
from pyraft_fast.errors import ProtocolError


class Proposal:
    """A batch that is to become a log entry. The fields are those of the record header."""

    incarnation: int
    start: int
    batch: int
    count: int
    payload: bytes
    code: int  # 0, unless it has to pass the leader's pipeline; see `pipe.BatchToExecute`
    time_ms: int  # 0, unless the write pipeline has chosen its time
    traces: bytes  # see `pipe.BatchToExecute`


def new_proposal(incarnation: int, start: int, batch: int, count: int, payload: bytes) -> Proposal:
    """A proposal that goes straight into the log, with the current time."""
    made = Proposal.__new__(Proposal)
    made.incarnation, made.start, made.batch = incarnation, start, batch
    made.count, made.payload, made.code, made.time_ms = count, payload, 0, 0
    made.traces = b""
    return made


def encode_forward(proposal: Proposal) -> list[bytes]:
    """Encode a proposal as a FORWARD frame."""
    header: dict[str, object] = {
        "origin": proposal.incarnation,
        "start": proposal.start,
        "batch": proposal.batch,
        "count": proposal.count,
        "crc": _entry.crc32c(proposal.payload),
    }
    if proposal.code:
        header["code"] = proposal.code
    if proposal.time_ms:
        header["time_ms"] = proposal.time_ms
    if proposal.traces:
        header["traces"] = proposal.traces
    return [encode_frame(FrameType.FORWARD, header, len(proposal.payload)), proposal.payload]


def decode_forward(frame: Frame) -> Proposal:
    """The proposal in a FORWARD frame. Raises ProtocolError."""
    header = convert(frame.header, Forward, "a forwarded batch")
    payload = bytes(frame.body)
    if _entry.crc32c(payload) != header.crc:
        raise ProtocolError("a forwarded batch does not match its checksum")
    proposal = new_proposal(header.origin, header.start, header.batch, header.count, payload)
    proposal.code, proposal.time_ms, proposal.traces = header.code, header.time_ms, header.traces
    return proposal
