"""The messages between the two processes, and their encoding on the socket.

    0 u32 length   of the payload
    4 u8  type
    5 payload      msgpack list of the message's fields;
                   PROPOSE: u64 start, u64 batch, u32 count, then the raw batch

Numbers are little-endian. Each message's class is its layout. Although both processes run the same
package, input is validated: an excessive length, an unknown type, or a missing or mistyped field
raises ProtocolError, after which the link must be closed.
"""

import struct
from collections.abc import Callable, Iterator
from typing import Annotated, Any, Final, NamedTuple, TypeAlias

from msgspec import DecodeError, Struct, msgpack, structs

from pyraft_fast._base.limits import KIB, PIPE_FRAME_BYTES_MAX
from pyraft_fast._base.serialization import Unsigned, convert, one_of
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast.errors import ProtocolError, broken

PREFIX: Final = struct.Struct("<IB")
PROPOSE_HEAD: Final = struct.Struct("<QQI")
READ_BYTES: Final = 256 * KIB
# A buffer grown past this is dropped when it is empty again. Full batches of 1 MiB stay below it.
KEEP_BYTES: Final = 8 * READ_BYTES
EXIT_FATAL: Final = 70  # of consensus after an error that a restart must not hide
ROLES: Final = ("follower", "candidate", "leader", "learner", "joining", "removed")
OPS: Final = ("add", "observe", "remove", "promote", "demote", "address")


class _Message(Struct, array_like=True, forbid_unknown_fields=True):
    """A list of fields, without extra ones."""


class ToConsensus(_Message):
    """A message that the serving process may send."""


class Start(ToConsensus):
    """The first message: the node's settings, checked by the receiver."""

    settings: dict[str, Any]


class Propose(ToConsensus):
    """Batch number `batch` of serving session `start`: `count` encoded commands."""

    start: Unsigned
    batch: Unsigned
    count: Unsigned
    payload: bytes


class BatchToExecute(ToConsensus):
    """A batch on its way to the leader's pipeline, through the pipes of both nodes.

    `schema_checksum` stands for the types of its calls to machines, and is never 0. `traces` is
    empty, or msgpack with the `traceparent` of some calls, by their positions.
    """

    incarnation: Unsigned
    start: Unsigned
    batch: Unsigned
    count: Unsigned
    schema_checksum: Unsigned
    payload: bytes
    traces: bytes = b""


class ExecutedBatch(ToConsensus):
    """Any node's batch, as it leaves the pipeline. It is stamped `time_ms`, if possible."""

    incarnation: Unsigned
    start: Unsigned
    batch: Unsigned
    count: Unsigned
    time_ms: Unsigned  # 0 asks for the current time
    payload: bytes


class ReadRequest(ToConsensus):
    """Request a read index. The answer comes through the ring, with the same context.

    With `by_lease`, a leader that holds a lease need not ask a majority. Most requests go through
    the mailbox instead, as `2 * context + by_lease`.
    """

    context: Unsigned
    by_lease: bool = False


class AppliedIndex(ToConsensus):
    """Everything up to `index` is applied, so publishing can continue from there.

    Sent after READY, and again after loading a snapshot that the ring announced.
    """

    index: Unsigned


class SnapshotTaken(ToConsensus):
    """A snapshot at `index` is durable at `path`, so older entries may be deleted."""

    path: str
    index: Unsigned
    term: Unsigned


class Fetch(ToConsensus):
    """Entry `index` cannot be applied here.

    Fetch a snapshot that includes it from node `nid`, and publish from there. If `nid` is this
    node, publish a SNAPSHOT record without a path, and then the log from that entry again.
    """

    index: Unsigned
    nid: str


class ClockUpdate(ToConsensus):
    """Advance the cluster clock, and say whether it follows the wall clock or the steady one."""

    follows_wall: bool
    advance_ms: Unsigned


class HasWaiters(ToConsensus):
    """Whether clients wait for other nodes' writes, which makes every commit urgent."""

    has_waiters: bool


class RenameLog(ToConsensus):
    """The cluster has reached level 12, so the segments can get their new ending."""


class ChangeRequest(ToConsensus):
    """Request a membership change. `addr` may be ""."""

    request_id: Unsigned
    op: Annotated[str, one_of(OPS)]
    nid: str
    addr: str


class TransferRequest(ToConsensus):
    """Transfer leadership to `nid`, or to the best successor if ""."""

    request_id: Unsigned
    nid: str


class EntriesRequest(ToConsensus):
    """Request committed entries from `index` on, for an archive."""

    request_id: Unsigned
    index: Unsigned


class CutRequest(ToConsensus):
    """Begin a new segment for a purge. The answer is the last entry before it."""

    request_id: Unsigned


class DropRequest(ToConsensus):
    """Delete the files before the cut after entry `last`. The answer says whether they are gone."""

    request_id: Unsigned
    last: Unsigned


class StatusRequest(ToConsensus):
    """Request the figures for INFO."""

    request_id: Unsigned


class Note(ToConsensus):
    """A note for node `nid`, or for all members if "". It may be lost.

    Both nodes should apply the entries up to `awaited` at once, because clients wait for that.
    """

    nid: str
    note: bytes
    awaited: Unsigned = 0


class Leave(ToConsensus):
    """Disconnect from the other nodes, after transferring leadership if `hands_over` is set.

    DONE follows once all committed entries are in the ring and no more will come.
    """

    request_id: Unsigned
    hands_over: bool


class Shutdown(ToConsensus):
    """Leave if that has not happened yet, finish pending writes, and exit."""


# Consensus to serving process


class Ready(_Message):
    """The log is recovered. Load the snapshot if there is one, and then send APPLIED.

    `start` numbers the new serving session. `snapshot_path` is "" if there is no snapshot.
    `cluster` and `incarnation` are 0 until a joining node has them.
    """

    cluster: Unsigned
    nid: str
    incarnation: Unsigned
    start: Unsigned
    snapshot_path: str
    snapshot_index: Unsigned


class RoleStatus(NamedTuple):
    """The node's role. The leader's fields are "" if it is unknown."""

    role: Annotated[str, one_of(ROLES)]
    term: Unsigned
    leader_nid: str
    leader_addr: str
    serving: bool


class Resend(_Message):
    """Batches may have been lost. Send all pending ones again, in order."""


class RequestResult(_Message):
    """The answer to CHANGE, TRANSFER, STATUS or LEAVE. `error_code` is "" on success."""

    request_id: Unsigned
    value: Any
    error_code: str
    error_text: str


class NoteFrom(_Message):
    """A note from member `nid`."""

    nid: str
    note: bytes


class LogLine(_Message):
    """A log message, with a level from the logging module."""

    level: Unsigned
    text: str


class SnapshotRequest(_Message):
    """Write a snapshot, unless one is already being written."""


class Fatal(_Message):
    """The node must exit with this status, for the reason in `text`."""

    exit_status: Unsigned
    text: str


Message: TypeAlias = _Message | RoleStatus

_PROPOSE: Final = 2
_TYPES: Final[dict[int, type[Message]]] = {
    1: Start,
    _PROPOSE: Propose,
    3: ReadRequest,
    4: AppliedIndex,
    5: SnapshotTaken,
    6: ChangeRequest,
    7: TransferRequest,
    8: StatusRequest,
    9: Shutdown,
    10: Note,
    11: Fetch,
    12: ClockUpdate,
    13: Leave,
    14: HasWaiters,
    15: BatchToExecute,
    16: ExecutedBatch,
    20: EntriesRequest,
    21: CutRequest,
    22: DropRequest,
    23: RenameLog,
    33: Ready,
    34: RoleStatus,
    35: Resend,
    36: RequestResult,
    37: LogLine,
    38: Fatal,
    39: NoteFrom,
    40: SnapshotRequest,
}
_NUMBERS: Final[dict[type, int]] = {kind: number for number, kind in _TYPES.items()}
_PREFIX_BYTES: Final = PREFIX.size
_unpack_prefix: Final = PREFIX.unpack_from
# These are frequent, and have no text, for which we would need our own decoder.
_DECODERS: Final[dict[int, Callable[[memoryview], Any]]] = {
    _NUMBERS[kind]: msgpack.Decoder(kind).decode for kind in (BatchToExecute, ExecutedBatch)
}


def encode(message: Message) -> bytes:
    """Encode a message as a frame.

    Raises ProtocolError if it exceeds PIPE_FRAME_BYTES_MAX, and CommandError if a field cannot be
    encoded.
    """
    if isinstance(message, Propose):
        payload = message.payload
        return propose_head(message.start, message.batch, message.count, len(payload)) + payload
    fields = message if isinstance(message, RoleStatus) else structs.astuple(message)
    payload = packb(fields)
    return _prefix(_NUMBERS[type(message)], len(payload)) + payload


def propose_head(start: int, batch: int, count: int, payload_bytes: int) -> bytes:
    """Encode the start of a PROPOSE frame, so that the payload can follow without a copy."""
    prefix = _prefix(_PROPOSE, PROPOSE_HEAD.size + payload_bytes)
    return prefix + PROPOSE_HEAD.pack(start, batch, count)


def _prefix(number: int, length: int) -> bytes:
    if length > PIPE_FRAME_BYTES_MAX:
        raise ProtocolError(f"a message of {length} bytes exceeds the pipe's limit")
    return PREFIX.pack(length, number)


class Decoder:
    """Turns received bytes into messages, with the interface of asyncio.BufferedProtocol."""

    def __init__(self, frame_bytes_max: int = PIPE_FRAME_BYTES_MAX) -> None:
        self._frame_bytes_max = frame_bytes_max
        self._buffer = memoryview(bytearray(READ_BYTES))
        self._start = 0  # first byte not yet handed out
        self._end = 0  # first free byte
        self._wanted = 0  # full size of the incomplete frame

    @property
    def pending(self) -> int:
        """The number of undecoded bytes. Any left at the end of the stream mean a cut-off frame."""
        return self._end - self._start

    def get_buffer(self, size_hint: int = -1) -> memoryview:
        """Return space for the next read. Report how much was filled with `buffer_updated`."""
        size = len(self._buffer)
        used = self._end - self._start
        if used == 0:
            self._start = self._end = 0
            if size > KEEP_BYTES:
                self._buffer = memoryview(bytearray(READ_BYTES))
            return self._buffer

        # If little room is left, move the unread bytes to the front, or to a larger buffer.
        if size - self._end < READ_BYTES // 4:
            needed = self._wanted if self._wanted > used else 2 * used
            fresh = self._buffer
            if needed + READ_BYTES // 4 > size:
                fresh = memoryview(bytearray(needed + READ_BYTES))
            fresh[:used] = self._buffer[self._start : self._end]
            self._buffer, self._start, self._end = fresh, 0, used
        return self._buffer[self._end :]

    def buffer_updated(self, count: int) -> None:
        """Record that `count` bytes were written to the view from `get_buffer`."""
        self._end += count
        if self._end > len(self._buffer):
            raise broken("read past the pipe's buffer", count)

    def messages(self) -> Iterator[Message]:
        """Complete messages received so far, each once. Raises ProtocolError at a bad frame."""
        while (message := self.next_message()) is not None:
            yield message

    def next_message(self) -> Message | None:
        """The next of `messages`, if there is one."""
        if self._end - self._start < _PREFIX_BYTES:
            return None
        length, number = _unpack_prefix(self._buffer, self._start)
        if length > self._frame_bytes_max or number not in _TYPES:
            raise ProtocolError(f"a pipe frame of type {number} claims {length} bytes")

        begin = self._start + _PREFIX_BYTES
        if self._end - begin < length:
            self._wanted = _PREFIX_BYTES + length
            return None

        message = _decode(number, self._buffer[begin : begin + length])
        self._start = begin + length
        self._wanted = 0
        return message


def _decode(number: int, payload: memoryview) -> Message:
    if number == _PROPOSE:
        if len(payload) < PROPOSE_HEAD.size:
            raise ProtocolError(f"a proposal of {len(payload)} bytes")
        start, batch, count = PROPOSE_HEAD.unpack_from(payload)
        return Propose(start, batch, count, bytes(payload[PROPOSE_HEAD.size :]))
    kind, decode = _TYPES[number], _DECODERS.get(number)
    if decode is None:
        return convert(unpackb(payload), kind, kind.__name__)
    try:
        message: Message = decode(payload)
    except DecodeError as error:
        raise ProtocolError(f"{kind.__name__} is malformed: {error}") from None
    return message
