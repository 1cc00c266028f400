"""The parser against a real redis-server: the same words and the same error messages."""

import socket
from random import Random
from typing import Any

import pytest

from pyraft_fast._native._resp import Parser, ReplyParser
from pyraft_fast.errors import ProtocolError
from tests.support.peers import REDIS_7, REDIS_8, require_version
from tests.support.resp_cases import BROKEN, COMMANDS
from tests.unit.commands.conftest import redis_client as redis_client

SHOW_WORDS = b'eval "return ARGV" 0 '
PIECES = (
    b'"', b"'", b"\\", b"\\x41", b"\\xfF", b"\\x4", b"\\n", b"\\q", b'\\"', b"\\'", b" ", b"\t",
    b"\v", b"\f", b"\r", b"a", b"bc", b"\xff", b"\xc3\xa9", b'" ', b"' ", b' "', b" '", b"$3", b"*",
)  # fmt: skip


@pytest.fixture
def redis_port(redis_client: Any) -> int:
    require_version(redis_client, *REDIS_7, *REDIS_8, because="Valkey has other rules for quotes")
    return int(redis_client.connection_pool.connection_kwargs["port"])


def asked(port: int, data: bytes) -> Any:
    """Return redis-server's first reply, with bulk strings decoded like the parser's words."""
    replies = ReplyParser(text=True)
    with socket.create_connection(("127.0.0.1", port), timeout=20) as sock:
        sock.sendall(data)
        while not (found := replies.take(1)):
            part = sock.recv(65536)
            assert part, "closed without an answer"
            replies.feed(part)
    return found[0]


def words_of(line: bytes) -> Any:
    parser = Parser()
    parser.feed(line)
    try:
        return parser.take(1)[0]
    except ProtocolError as error:
        return error


def judge_line(port: int, line: bytes) -> None:
    ours, theirs = words_of(SHOW_WORDS + line), asked(port, SHOW_WORDS + line)
    if isinstance(ours, ProtocolError):
        assert theirs.wire() == ours.wire()
    else:
        assert theirs == ours[3:]


@pytest.mark.parametrize(("data", "error"), BROKEN)
def test_protocol_errors_match_those_of_redis(
    redis_client: Any, redis_port: int, data: bytes, error: str
) -> None:
    if error == "too big bulk count string":
        require_version(redis_client, *REDIS_7, because="later ones may wait for more")
    assert asked(redis_port, data).wire() == ProtocolError(f"Protocol error: {error}").wire()


def test_arrays_are_parsed_as_in_redis(redis_port: int) -> None:
    for data, commands in COMMANDS:
        if data.startswith(b"*") and len(commands) == 1 and not data.startswith(b"*0"):
            count, _, rest = data.partition(b"\r\n")
            head = b"*%d\r\n" % (int(count[1:]) + 3)
            shown = head + b"$4\r\neval\r\n$11\r\nreturn ARGV\r\n$1\r\n0\r\n" + rest
            assert asked(redis_port, shown) == commands[0]


def test_inline_commands_are_parsed_as_in_redis(redis_port: int) -> None:
    for data, commands in COMMANDS:
        if len(commands) == 1 and data[:1] not in b"*\r" and b"\0" not in data:
            judge_line(redis_port, data)


def test_random_inline_commands_are_parsed_as_in_redis(redis_port: int) -> None:
    rng = Random(3)
    for _ in range(1500):
        line = b"".join(rng.choices(PIECES, k=rng.randrange(1, 12)))
        judge_line(redis_port, line + rng.choice((b"\n", b"\r\n")))
