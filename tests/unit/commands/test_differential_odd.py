"""Malformed commands against redis-server: the same bytes and types, in RESP2 and in RESP3.

We mutate the commands of `test_differential` by dropping, adding or repeating words, or changing
their case. Replies are compared as trees that include each part's type marker (`$`, `%`, `_` ...),
which exposes the wrong kind of nil, or an integer sent as a string. Decimals are compared as
numbers, and order is ignored where Redis promises none.
"""

import io
import random
import socket
import time
from collections.abc import Iterator
from typing import Any

import pytest

from pyraft_fast._native._resp import encode_command, encode_into
from pyraft_fast._store.words import raw, text
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.random_commands import FAMILIES, KEYS, MEMBERS, Command, Dealer
from tests.unit.commands.redis_replies import UNORDERED
from tests.unit.commands.redis_versions import is_7_4, node_like

TURNS = 900
NUMBERS = (
    "0", "1", "-1", "2", "-0", "+1", "01", " 1", "1 ", "1.5", "-2.5", "0x10", "0X1p3", "1e3",
    "1e400", "-1e400", "1e-400", "nan", "inf", "-inf", "(1", "(inf", "(", "[", "[a", "(a", "-",
    "+", "1\0", "9223372036854775807", "-9223372036854775807", "-9223372036854775808",
    "9223372036854775808", "4611686018427387904", "18446744073709551616", "2147483648", "1048577",
    "100000000000000000000",
)  # fmt: skip
OPTIONS = (
    "NX", "XX", "GT", "LT", "CH", "INCR", "GET", "EX", "PX", "EXAT", "PXAT", "KEEPTTL", "PERSIST",
    "LIMIT", "WITHSCORES", "WITHVALUES", "COUNT", "MATCH", "TYPE", "REV", "BYSCORE", "BYLEX",
    "RANK", "MAXLEN", "BEFORE", "AFTER", "LEFT", "RIGHT", "REPLACE", "DB", "ASYNC", "SYNC",
    "string", "*",
)  # fmt: skip
LONG = ("x" * 70, "y" * 300, text(b"\xff\x00\xfe" * 40), "1" * 400, "*a" * 50)
ENDS = frozenset({"set", "getex", "setex", "psetex", "expire", "pexpire", "expireat", "pexpireat"})
OWN = frozenset({"info", "time", "role", "lastsave", "command"})
LEX_KEYS = ("lex1", "lex2")
LIVES = frozenset({"ttl", "pttl", "expiretime", "pexpiretime"})
PICKS = frozenset({"srandmember", "hrandfield", "zrandmember", "randomkey"})
SCANS = frozenset({"scan", "sscan", "hscan", "zscan"})
MORE: tuple[Command, ...] = (
    ["srandmember", "a", "2"], ["hrandfield", "a", "2", "WITHVALUES"],
    ["zrandmember", "a", "2", "WITHSCORES"], ["randomkey"], ["substr", "a", "0", "1"],
    ["pexpire", "a", "100000000000"], ["expireat", "a", "4000000000"], ["pexpiretime", "a"],
    ["flushdb", "ASYNC"], ["flushall"], ["sintercard", "2", "a", "b", "LIMIT", "1"],
    ["hscan", "a", "0"], ["object", "refcount", "a"], ["memory", "usage", "a", "SAMPLES", "0"],
    ["echo", "a"], ["ping"], ["ping", "a"], ["object", "freq", "a"],
    ["info", "server"], ["time"], ["role"], ["lastsave"], ["command", "count"],
    ["command", "info", "get"], ["command", "getkeys", "mset", "a", "b", "c", "d"],
)  # fmt: skip

Tree = tuple[str, Any]


class Oddity:
    """Generates random commands, some of them malformed."""

    def __init__(self, seed: int) -> None:
        self.deals = Dealer(seed)
        self.rng = random.Random(seed)

    def word(self) -> str:
        pools = (KEYS, MEMBERS, NUMBERS, OPTIONS)
        return self.rng.choice(LONG if self.rng.random() < 0.03 else self.rng.choice(pools))

    def command(self) -> Command:
        rng = self.rng
        if rng.random() < 0.15:
            words = list(rng.choice(MORE))
            if len(words) > 1 and words[1] == "a":
                words[1] = self.deals.key()
        else:
            words = rng.choice(FAMILIES)(self.deals)
        if words[:1] != ["zadd"] or words[1] not in LEX_KEYS:  # their scores must stay equal
            for _ in range(rng.choice((0, 1, 1, 2, 3))):
                self.spoil(words)
        return tame(words)

    def spoil(self, words: Command) -> None:
        rng = self.rng
        at = rng.randint(1, len(words))
        kind = rng.choice(("put", "drop", "twice", "case", "swap", "replace", "replace"))
        if kind == "put" or at == len(words):
            words.insert(at, self.word())
        elif kind == "drop":
            del words[at]
        elif kind == "twice":
            words.insert(at, words[at])
        elif kind == "case":
            words[at] = words[at].swapcase()
        elif kind == "swap":
            other = rng.randrange(1, len(words))
            words[at], words[other] = words[other], words[at]
        else:
            words[at] = self.word()
        if rng.random() < 0.1:
            words[0] = words[0].upper()


def tame(words: Command) -> Command:
    """Keep both sides in step: no key expires during the test, and no removal is random."""
    name = words[0].lower()
    if name in ENDS:
        words[2:] = ["100000000" if is_soon(word) else word for word in words[2:]]
    elif name == "spop" and len(words) < 4:
        words[2:] = ["1000000" if len(words) < 3 or is_soon(words[2]) else words[2]]
    elif len(words) > 1 and ("lex" in name or "BYLEX" in (str(word).upper() for word in words)):
        words[1] = words[1] if words[1] in LEX_KEYS else LEX_KEYS[0]
    return words


def is_soon(word: str) -> bool:
    return word.isascii() and word.isdecimal() and 0 < int(word) < 100_000_000


class Server:
    """A connection to redis-server that returns replies as trees."""

    def __init__(self, port: int, proto: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=20)
        self.file = self.socket.makefile("rb")
        self.ask(["hello", str(proto)])

    def ask(self, words: Command) -> Tree:
        self.socket.sendall(encode_command([raw(word) for word in words]))
        return tree_of(self.file)

    def close(self) -> None:
        self.file.close()
        self.socket.close()


def tree_of(file: Any) -> Tree:
    """Read one reply, and return its type marker and its text, number or parts."""
    line = file.readline()
    assert line.endswith(b"\r\n"), line
    mark, rest = line[:1].decode(), line[1:-2]
    if mark in "$=" and rest != b"-1":
        return mark, file.read(int(rest) + 2)[:-2]
    if mark in "*~>%" and rest != b"-1":
        count = int(rest) * (2 if mark == "%" else 1)
        return mark, [tree_of(file) for _ in range(count)]
    return mark, rest


def ours(node: FakeNode, words: Command, proto: int) -> Tree:
    out = bytearray()
    encode_into(out, node.ask(*words), proto)
    return tree_of(io.BytesIO(out))


def compared(words: Command, tree: Tree) -> Any:
    """A reply in the form in which both sides must agree."""
    name, (mark, value) = words[0].lower(), tree
    if mark == "-":
        return tree if name != "command" else mark  # it may be about a Redis-only command
    if name in OWN or (name in ("memory", "object") and mark == ":"):
        return mark, "of each side's own"
    if name in PICKS:  # each side may pick different elements
        return mark, len(value) if isinstance(value, list) else "one"
    if name in LIVES and mark == ":" and int(value) > 0:
        return mark, "some time"
    if name in SCANS and isinstance(value, list):
        page = numeric(value[1]) if name == "zscan" else value[1]
        return mark, value[0], unordered(name, page[1])
    if name.startswith("z"):
        mark, value = numeric(tree)
    if name in UNORDERED and isinstance(value, list):
        return mark, unordered(name, value)
    return mark, value


def differs(words: Command, found: Any, wanted: Any) -> bool:
    """Whether two normalized replies disagree."""
    if words[0].lower() in SCANS and found[0] == wanted[0] == "*":  # paging may differ
        whole = ("$", b"0")
        return found[1] == wanted[1] == whole and is_first(words) and found != wanted
    return bool(found != wanted)


def is_first(words: Command) -> bool:
    """Whether a command in SCANS obviously starts a new scan."""
    return words[1 if words[0].lower() == "scan" else 2] == "0"


def unordered(name: str, parts: list[Any]) -> list[Any]:
    size = 2 if name in ("hgetall", "hscan", "zscan") else 1
    return sorted((parts[at : at + size] for at in range(0, len(parts), size)), key=repr)


def numeric(tree: Tree) -> Tree:
    """The same tree, with strings that represent floats converted to numbers."""
    mark, value = tree
    if isinstance(value, list):
        return mark, [numeric(part) for part in value]
    if mark in "$,":
        try:
            number = float(value)
        except ValueError:
            return tree
        return tree if number != number else (mark, number)
    return tree


@pytest.fixture(params=[2, 3], ids=["resp2", "resp3"])
def server(request: pytest.FixtureRequest, reference: Any) -> Iterator[tuple[Server, int]]:
    port = reference.connection_pool.connection_kwargs["port"]
    one = Server(port, request.param)
    one.ask(["flushall"])
    yield one, request.param
    one.close()


@pytest.mark.parametrize("seed", sample(2, range(5)))
@pytest.mark.usefixtures("low_thresholds")
def test_odd_commands_get_the_replies_of_redis(
    server: tuple[Server, int], reference: Any, seed: int
) -> None:
    theirs, proto = server
    node, oddity = node_like(reference, 2), Oddity(seed)  # level 1 has no other databases
    has_withscore = is_7_4(reference)
    history: list[Command] = []
    for turn in range(TURNS):
        words = oddity.command()
        if words[0].lower() in ("zrank", "zrevrank") and not has_withscore:
            del words[3:]  # Redis 7.2 gave them an option
        history.append(words)
        node.clock_ms = time.time_ns() // 1_000_000
        wanted = compared(words, theirs.ask(words))
        found = compared(words, ours(node, words, proto))
        where = f"seed {seed}, turn {turn}: {words}; before: {history[-9:-1]}"
        assert not differs(words, found, wanted), f"{found}, not {wanted}: {where}"
