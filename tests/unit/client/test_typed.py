"""A node of release 0.6 gets a client's calls as text. The client refuses lossy arguments."""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, NamedTuple

import pytest
from pydantic import SecretBytes

from pyraft_fast import Machine, RaftNode, write
from pyraft_fast._calling.methods import Waiting
from pyraft_fast._native._resp import Parser, ReplyParser, encode, encode_command
from pyraft_fast.client._typed import call_sender, written
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.shape import shape_of
from tests.unit.legacy.log_runner import LogRunner
from tests.unit.machines.bench import machine


class Part(NamedTuple):
    name: str
    data: bytes


@dataclass
class File:
    name: str
    data: bytes
    at: datetime
    size: Decimal = Decimal("1.50")
    parts: list[Part] = field(default_factory=list)
    marks: dict[str, bytes | None] = field(default_factory=dict)
    more: File | None = None


class Files(Machine):
    kept: dict[str, File]

    @write
    def keep(self, file: File) -> File:
        self.kept[file.name] = file
        return file

    @write
    def raw(self, data: bytes) -> bytes | None:
        return data or None

    @write
    def few(self, size: int | None, name: str | None = None, is_new: bool = False) -> list[Any]:
        return [size, name, is_new]

    @write
    def mixed(self, pair: tuple[bytes, Any]) -> bytes:
        return pair[0]

    @write
    def flag(self, value: bool | int | str, note: Any = "") -> str:
        return repr((value, note))

    @write
    def many(self, *pairs: tuple[str, int]) -> dict[str, int]:
        return dict(pairs)


@pytest.fixture
def files(tmp_path: Any) -> Iterator[Any]:
    bench = LogRunner(RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Files]))

    def send(words: list[Any], kind: Any) -> Future:
        assert kind.is_write
        parser, replies = Parser(), ReplyParser(text=True)
        parser.feed(encode_command(written(kind.method, words)))
        replies.feed(encode(bench(*parser.take()[0]), 3))
        answer = Future(words)
        answer.set(replies.take()[0])
        return answer

    yield Waiting(lambda kind: None, call_sender(Files, send))[Files]


def test_values_come_back_as_they_were(files: Any) -> None:
    now = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
    odd = bytes(range(256))
    inner = File("in", b"", now)
    file = File("a", odd, now, Decimal("2.5"), [Part("p", odd)], {"x": odd, "y": None}, inner)
    assert files.keep(file) == file
    assert files.raw(odd) == odd
    assert files.raw(b"") is None
    assert files.many(("a", 1), ("b", 2)) == {"a": 1, "b": 2}


def test_bytes_under_any_are_refused(files: Any) -> None:
    assert files.mixed((b"\x89", "text")) == b"\x89"
    with pytest.raises(CommandError, match="would arrive as base64"):
        files.mixed((b"\x89", {"scan": b"\x89"}))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Iterable[bytes], [b"\x89"]),
        (OrderedDict[str, bytes], OrderedDict(scan=b"\x89")),
        (list[SecretBytes], [SecretBytes(b"\x89")]),
    ],
)
def test_bytes_that_pydantic_would_read_as_their_base64_are_refused(kind, value) -> None:
    def put(self, value) -> None: ...

    put.__annotations__["value"] = kind
    method = shape_of(machine({}, {"put": write(put)})).methods["put"]
    with pytest.raises(CommandError, match="would arrive as base64"):
        written(method, method.words((value,), {}))


def test_none_is_sent_where_it_can_be_told_from_a_text(files: Any) -> None:
    assert files.few(None) == [None, None, False] == files.few(None, None)
    assert files.few(1, "null", True) == [1, "null", True]
    with pytest.raises(CommandError, match="name would arrive as a string"):
        files.few(1, is_new=True)


def test_no_other_value_arrives_as_a_string(files: Any) -> None:
    assert files.flag("5", "a") == "('5', 'a')"
    for arguments in ([False], [5], ["a", {"a": 1}], ["a", 2.5], ["a", b"a"]):
        with pytest.raises(CommandError, match="would arrive as a string"):
            files.flag(*arguments)
