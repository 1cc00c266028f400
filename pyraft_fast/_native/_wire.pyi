"""The wire format between nodes: entries, messages, and the frames that carry them."""

from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum
from typing import Any, Final, TypeAlias, final

from typing_extensions import disjoint_base

_Buffer: TypeAlias = Any

__pyx_capi__: dict[str, object]  # what other compiled modules call directly
VERSION: Final = 1
READ_BYTES: Final = 262144
FIRST_FRAME_BYTES_MAX: Final = 65548

def encode_frame(kind: int, header: object, body_bytes: int = 0) -> bytes: ...
def register(kinds: Iterable[IntEnum]) -> None: ...

@final
class Frame:
    @property
    def type(self) -> int: ...
    @property
    def header(self) -> object: ...
    @property
    def body(self) -> memoryview: ...
    def __init__(self, type: int, header: object, body: memoryview) -> None: ...

@disjoint_base
class FrameReader:
    frame_bytes_max: int
    def __init__(self, frame_bytes_max: int = 65548) -> None: ...
    def get_buffer(self, sizehint: int = -1) -> memoryview: ...
    def buffer_updated(self, count: int) -> None: ...
    def feed(self, data: bytes) -> None: ...
    def next_frame(self) -> Frame | None: ...
    def frames(self) -> Iterator[Frame]: ...
    def __iter__(self) -> Iterator[Frame]: ...
    def __next__(self) -> Frame: ...

@final
class Entry:
    @property
    def index(self) -> int: ...
    @property
    def term(self) -> int: ...
    @property
    def kind(self) -> int: ...
    @property
    def record(self) -> bytes: ...
    @property
    def size(self) -> int: ...
    @property
    def time_ms(self) -> int: ...
    @property
    def payload(self) -> bytes: ...
    def __init__(
        self, index: int, term: int, kind: int, record: bytes, time_ms: int = 0
    ) -> None: ...
    @staticmethod
    def from_record(record: bytes) -> Entry: ...
    @staticmethod
    def make(kind: int, index: int, term: int, time_ms: int, payload: bytes) -> Entry: ...

@final
class Message:
    kind: Any
    sender: str
    to: str
    flag: bool
    entries: Sequence[Entry]
    membership: Any
    term: int
    index: int
    log_term: int
    commit: int
    hint: int
    context: int
    clock_ms: int
    incarnation: int
    to_incarnation: int
    borrower_id: int
    asked_ms: int
    length_ms: int
    horizon_ms: int
    def __init__(
        self,
        kind: IntEnum,
        sender: str,
        to: str,
        term: int,
        index: int = 0,
        log_term: int = 0,
        commit: int = 0,
        flag: bool = False,
        hint: int = 0,
        context: int = 0,
        clock_ms: int = 0,
        entries: Sequence[Entry] = (),
        incarnation: int = 0,
        to_incarnation: int = 0,
        membership: Any = None,
    ) -> None: ...

def encode_message(message: Message) -> list[bytes]: ...
def decode_message(sender: str, incarnation: int, to: str, frame: Frame) -> Message: ...
def read_entries(body: _Buffer, count_max: int) -> list[Entry]: ...
