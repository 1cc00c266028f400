"""The types of frames between nodes, and the layouts of their headers.

`_wire` does the framing itself. Headers come from another machine, so a receiver passes each one
through `serialization.convert`. A field that a later release adds needs a default.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, TypeAlias

from msgspec import Meta, Struct

from pyraft_fast.limits import DIGESTS_BYTES_MAX
from pyraft_fast.security.secrets import CODE_BYTES, NONCE_BYTES
from pyraft_fast.serialization import Unsigned

MAGIC: Final = "pyraft-fast peer"
INCARNATION_MAX: Final = 2**32 - 1

Incarnation: TypeAlias = Annotated[int, Meta(ge=0, le=INCARNATION_MAX)]
Offset: TypeAlias = Annotated[int, Meta(ge=0, le=2**63 - 1)]
Word: TypeAlias = Annotated[str, Meta(max_length=32)]
Name: TypeAlias = Annotated[str, Meta(max_length=512)]  # a node's id or address
Text: TypeAlias = Annotated[str, Meta(max_length=4096)]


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
    DIGESTS = 12
    SNAPSHOT_WANTED = 13  # never sent to release 0.1, which does not know it
    PROVE = 14  # these three are used only for authentication; see `door`
    CHALLENGE = 15
    PROOF = 16


class Challenge(Struct):
    nonce: Annotated[bytes, Meta(max_length=NONCE_BYTES)]


class Prove(Challenge):
    version: Unsigned


class Proof(Struct):
    cluster: Unsigned
    nid: Name
    to: Name
    code: Annotated[bytes, Meta(max_length=CODE_BYTES)]


class Refusal(Struct, frozen=True):
    """Why a greeting was refused: a REFUSED_ code and a readable explanation."""

    code: Word
    reason: Text


class Request(Struct):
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
    addr: Name


class ControlArgs(Struct):
    """The arguments that every request to the leader has."""

    cluster: Unsigned


class TransferArgs(ControlArgs):
    nid: Name


class JoinArgs(ControlArgs):
    nid: Name
    addr: Name
    incarnation: Incarnation
    overwrite: bool = False
    agrees: bool = False  # release 02851c3 does not send it


class ChangeArgs(ControlArgs):
    op: Word
    nid: Name
    addr: Name
    incarnation: Incarnation


class Forward(Struct):
    origin: Incarnation
    start: Annotated[int, Meta(ge=0, lt=2**40)]
    batch: Annotated[int, Meta(ge=0, lt=2**48)]
    count: Annotated[int, Meta(ge=0, lt=2**32)]
    crc: Unsigned


class SnapshotWanted(Struct):
    index: Unsigned


class SnapshotChunk(Struct):
    index: Unsigned
    term: Unsigned
    offset: Offset
    crc: Unsigned


class SnapshotAck(Struct):
    index: Unsigned
    term: Unsigned
    offset: Offset
    state: Word
    reason: Text = ""


class Digests(Struct):
    note: Annotated[bytes, Meta(max_length=DIGESTS_BYTES_MAX)]
