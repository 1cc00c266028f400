"""The types of frames between nodes, and the layouts of their headers.

`_wire` does the framing itself. Headers come from another host, so a receiver passes each one
through `serialization.convert`. A field that a later release adds needs a default.
"""

from enum import IntEnum
from typing import Annotated, Final

from msgspec import Meta, Struct

from pyraft_fast._base.limits import INCARNATION_MAX, NOTE_BYTES_MAX
from pyraft_fast._base.serialization import Unsigned
from pyraft_fast._security.secrets import CODE_BYTES, NONCE_BYTES

MAGIC: Final = "pyraft-fast peer"

type Incarnation = Annotated[int, Meta(ge=0, le=INCARNATION_MAX)]
type Offset = Annotated[int, Meta(ge=0, le=2**63 - 1)]
type Word = Annotated[str, Meta(max_length=32)]
type Name = Annotated[str, Meta(max_length=512)]  # a node's id or address
type Text = Annotated[str, Meta(max_length=4096)]


class FrameType(IntEnum):
    """The type of a frame. These numbers are part of the wire format."""

    HELLO = 1
    WELCOME = 2
    REFUSE = 3
    MESSAGE = 4
    FORWARD = 5
    FORWARD_REFUSED = 6
    SNAPSHOT_OFFER = 7
    SNAPSHOT_ACK = 8
    SNAPSHOT_CHUNK = 9
    REQUEST = 10
    RESPONSE = 11
    NOTE = 12
    SNAPSHOT_WANTED = 13
    PROVE = 14  # these three are used only for authentication; see `handshake`
    CHALLENGE = 15
    PROOF = 16


class Challenge(Struct):
    """A random number that the other node must sign."""

    nonce: Annotated[bytes, Meta(max_length=NONCE_BYTES)]


class Prove(Challenge):
    """The caller's challenge, which opens the handshake."""

    version: Unsigned


class Proof(Struct):
    """Shows that its sender knows the cluster's secret."""

    cluster: Unsigned
    nid: Name
    to: Name
    code: Annotated[bytes, Meta(max_length=CODE_BYTES)]


class Refusal(Struct, frozen=True):
    """Why a greeting was refused: a REFUSED_ code and a readable explanation."""

    code: Word
    reason: Text


class Request(Struct):
    """A one-shot request, such as a probe or a join."""

    version: Unsigned
    op: Word
    args: dict[str, object]


class Response(Struct):
    """Has a value if the request succeeded, and otherwise an error's code and text."""

    ok: bool
    value: dict[str, object] | None = None
    code: Word | None = None
    text: Text = ""


class Invitation(Struct):
    """Tells a node without files where it can join."""

    addr: Name


class ControlArgs(Struct):
    """The arguments that every request to the leader has."""

    cluster: Unsigned


class TransferArgs(ControlArgs):
    """The node that is to take over the leadership."""

    nid: Name


class JoinArgs(ControlArgs):
    """The node that wants to join."""

    nid: Name
    addr: Name
    incarnation: Incarnation
    overwrite: bool = False


class ChangeArgs(ControlArgs):
    """A membership change."""

    op: Word
    nid: Name
    addr: Name
    incarnation: Incarnation


class Forward(Struct):
    """The header of a batch that a follower passes to the leader."""

    origin: Incarnation
    start: Annotated[int, Meta(ge=0, lt=2**40)]
    batch: Annotated[int, Meta(ge=0, lt=2**48)]
    count: Annotated[int, Meta(ge=0, lt=2**32)]
    crc: Unsigned
    code: Offset = 0  # see `pipe.BatchToExecute`
    time_ms: Offset = 0  # see `pipe.ExecutedBatch`
    traces: bytes = b""  # see `pipe.BatchToExecute`


class FetchHeader(Struct):
    """Asks for a snapshot that includes `index`."""

    index: Unsigned


class SnapshotChunk(Struct):
    """The header of a piece of a snapshot."""

    index: Unsigned
    term: Unsigned
    offset: Offset
    crc: Unsigned


class SnapshotAck(Struct):
    """How much of a snapshot has arrived."""

    index: Unsigned
    term: Unsigned
    offset: Offset
    state: Word
    reason: Text = ""


class NoteHeader(Struct):
    """A note from one serving process to another."""

    note: Annotated[bytes, Meta(max_length=NOTE_BYTES_MAX)]
    awaited: Annotated[int, Meta(ge=0, lt=1 << 62)] = 0  # see `pipe.Note`
