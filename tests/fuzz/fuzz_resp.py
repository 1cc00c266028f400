"""Fuzz the RESP parsers and the encoder with random bytes and values, against their twin.

    python -m tests.fuzz.fuzz_resp --count 2000000 --seed 1

Each input goes into a parser whole and split at random points, through `feed` and through the
buffer that a reader would fill. The messages and the error must match the twin's. The encoder's
output must match the twin's too, and hiredis must read one reply from it. The seed decides
everything. A difference is printed with its input, and the exit status is 1.
"""

import argparse
import sys
from collections import deque
from random import Random
from typing import Any

import hiredis

from pyraft_fast._native import _resp
from pyraft_fast.errors import ProtocolError, ReplyError, WrongType
from pyraft_fast.protocol.replies import NIL_ARRAY, Map, Push, Status, Verbatim
from tests.support.twins import resp_twin

# Small bounds, so that random numbers lie on both sides of them.
REQUEST_LIMITS = {
    "bulk_bytes_max": 40,
    "argc_max": 12,
    "inline_bytes_max": 48,
    "command_bytes_max": 60,
}
REPLY_LIMITS = {"bulk_bytes_max": 40, "items_max": 12, "line_bytes_max": 48}
PIECES = (
    b"*", b"$", b"\r\n", b"\n", b"\r", b"*1\r\n", b"*2\r\n", b"*0\r\n", b"*-1\r\n", b"$-1\r\n",
    b"$0\r\n\r\n", b"$4\r\nPING\r\n", b"$1\r\n", b"$12\r\n", b"-", b"0", b"1", b"12", b"13", b"41",
    b"99999999999999999999", b'"', b"'", b"\\", b"\\x41", b"\\x4", b"\\n", b"get ", b"PING\r\n",
    b" ", b"\t", b"\v", b"\0", b"\xff", b"\xc3\xa9", b"\xed\xa0\x80", b"a" * 20, b"x" * 49,
    b"+OK\r\n", b"-ERR x\r\n", b":1\r\n", b":-1\r\n", b"_\r\n", b"#t\r\n", b"#f\r\n", b",1.5\r\n",
    b",inf\r\n", b",nan\r\n", b",1e9\r\n", b"(12345678901234567890123\r\n", b"=5\r\ntxt:a\r\n",
    b"!3\r\nERR\r\n", b"%1\r\n", b"~2\r\n", b">1\r\n", b"|1\r\n", b"%", b"~", b",", b"(", b"#",
)  # fmt: skip
TEXTS = (
    "",
    "a",
    "OK",
    "key:000000000001",
    "x" * 100,
    "é",
    "\udcff",
    "two\r\nlines",
    "\ud800",
    "日本",
)
INTS = (0, 1, -1, 9, 10, 99, 1023, 1024, 2**31, 2**63 - 1, -(2**63), 2**63, 2**200)
FLOATS = (0.0, -0.0, 1.0, 0.1, 1e15, 1e16, 1e17, 1e-4, 1e-5, 1e-12, 1e300, float("inf"), -2.5)


class Difference(AssertionError):
    """Two implementations disagree on the same bytes."""


def drain(parser: Any, out: list[Any], count_max: int = 1 << 40) -> bool:
    """Append the parsed messages to `out`. On an error, append its text and return False."""
    try:
        out.extend(parser.take(count_max))
        return True
    except ProtocolError as error:
        out.append(str(error))
        return False


def read_into(parser: Any, data: bytes) -> None:
    """Feed bytes the way an event loop does."""
    while data:
        buffer = parser.get_buffer(-1)
        part, data = data[: len(buffer)], data[len(buffer) :]
        buffer[: len(part)] = part
        parser.buffer_updated(len(part))


def play(parser: Any, pieces: list[bytes], rng: Random) -> list[Any]:
    """Feed pieces by either method, taking now and then. Return all messages, then the error."""
    out: list[Any] = []
    by_buffer = rng.random() < 0.5 and hasattr(parser, "get_buffer")
    for piece in pieces:
        if by_buffer:
            read_into(parser, piece)
        else:
            parser.feed(piece)
        how = rng.randrange(5)
        if how == 4 and isinstance(parser, _resp.Parser):
            out.extend(iter(parser.take_one, None))
        elif how and not drain(parser, out, 1 if how == 1 else 1 << 40):
            return out
    # Twice, since an error comes after the messages before it.
    if drain(parser, out):
        drain(parser, out)
    return out


def cut(rng: Random, data: bytes) -> list[bytes]:
    """The same bytes in pieces."""
    how = rng.randrange(4)
    if how == 0:
        return [data]
    if how == 1:
        return [data[i : i + 1] for i in range(len(data))]
    places = sorted(rng.randrange(len(data) + 1) for _ in range(rng.randrange(1, 5)))
    return [data[a:b] for a, b in zip([0, *places], [*places, len(data)], strict=True)]


def shown(value: Any) -> str:
    """Return a value and its types as text, with sets sorted."""
    if isinstance(value, (set, frozenset)):
        return f"{type(value).__name__}{sorted(map(shown, value))}"
    if isinstance(value, (list, tuple)):
        return f"{type(value).__name__}[{', '.join(map(shown, value))}]"
    if isinstance(value, dict):
        return f"{type(value).__name__}[{', '.join(map(shown, value.items()))}]"
    return f"{type(value).__name__} {value!r}"


def judge(make: Any, make_twin: Any, data: bytes, rng: Random, options: dict[str, Any]) -> None:
    twin = make_twin(**options)
    twin.feed(data)
    want = play(twin, [], Random(0))
    for pieces in ([data], cut(rng, data), cut(rng, data)):
        got = play(make(**options), pieces, rng)
        if shown(got) != shown(want):
            raise Difference(f"{got!r:.1000} where the twin has {want!r:.1000}\ninput: {pieces!r}")


def random_stream(rng: Random) -> bytes:
    """Pieces of the protocol in no order, or noise."""
    if rng.random() < 0.05:
        return rng.randbytes(rng.randrange(60))
    return b"".join(rng.choices(PIECES, k=rng.randrange(1, 12)))


def random_request(rng: Random) -> bytes:
    """Return commands, most of them valid."""
    out = b""
    for _ in range(rng.randrange(1, 5)):
        words = [
            rng.choice((b"", b"GET", b"k", b"\xc3\xa9", b"'a b'", b'"\\x00"', rng.randbytes(9)))
            for _ in range(rng.randrange(5))
        ]
        if rng.random() < 0.3:
            out += b" ".join(words) + rng.choice((b"\n", b"\r\n"))
        else:
            out += _resp.encode_command(words)
    return out


def damaged(rng: Random, data: bytes) -> bytes:
    """The same bytes, or a part of them lost, doubled or changed."""
    out = bytearray(data)
    for _ in range(rng.choice((0, 0, 1, 1, 2))):
        at = rng.randrange(len(out) + 1)
        what = rng.randrange(4)
        if what == 0:
            del out[at : at + rng.randrange(4)]
        elif what == 1:
            out[at:at] = rng.choice(PIECES)
        elif what == 2:
            out[at:at] = out[at : at + rng.randrange(9)]
        elif at < len(out):
            out[at] ^= 1 << rng.randrange(8)
    return bytes(out)


class Jsonable:
    """A pyraft-style object, which is shown by its public fields."""

    json = True

    def __init__(self, field: Any) -> None:
        self.field = field
        self._hidden = 1


def random_scalar(rng: Random) -> Any:
    kind = rng.randrange(9)
    if kind < 3:
        return rng.choice(TEXTS)
    if kind == 3:
        return rng.choice(INTS) + rng.choice((-1, 0, 1))
    if kind == 4:
        return rng.choice(FLOATS)
    if kind == 5:
        return rng.choice((None, True, False, NIL_ARRAY))
    if kind == 6:
        return rng.randbytes(rng.randrange(30))
    if kind == 7:
        return rng.choice((Status, Verbatim))(rng.choice(TEXTS))
    return (rng.random() - 0.5) * 10.0 ** rng.randrange(-20, 20)


def random_value(rng: Random, depth: int = 0) -> Any:
    """Anything a handler might return."""
    kind = rng.randrange(24)
    if kind < 14 or depth > 3:
        return random_scalar(rng)
    items = [random_value(rng, depth + 1) for _ in range(rng.randrange(5))]
    if kind < 17:
        return rng.choice((list, tuple, deque, Push))(items)
    if kind < 19:
        return rng.choice((dict, Map))((random_scalar(rng), item) for item in items)
    if kind == 19:
        return {random_scalar(rng)}
    if kind == 20:
        return rng.choice((ValueError, WrongType, ReplyError))(rng.choice(TEXTS[:8]))
    if kind == 21:
        return Jsonable(rng.choice((1, "x", [1.5], object())))
    if kind == 22:
        return rng.choice((object(), range(3), bytearray(b"x"), memoryview(b"y"), frozenset("a")))
    for _ in range(rng.choice((1, 2, 31, 32, 33))):
        items = [items]
    return items


def judge_value(value: Any, rng: Random) -> bytes:
    """Compare both encoders in both protocol versions, and return one encoding at random."""
    encoded = b""
    for proto in (2, 3):
        want = resp_twin.encode(value, proto)
        out = bytearray(b"before")
        _resp.encode_into(out, value, proto)
        if _resp.encode(value, proto) != want or bytes(out) != b"before" + want:
            raise Difference(f"{bytes(out)!r:.1000} where the twin has {want!r:.1000}\n{value!r}")
        twin = resp_twin.ReplyParser()
        twin.feed(want)
        read = twin.take()
        if len(read) != 1 or twin.data:
            raise Difference(f"{want!r:.1000} is not one reply\n{value!r}")
        # hiredis handles nine levels of nesting, and no container in a set or as a key
        reader = hiredis.Reader(notEnoughData=Ellipsis)
        reader.feed(want)
        try:
            reader.gets()
        except (hiredis.ProtocolError, TypeError) as error:
            if "unhashable" not in str(error) and "depth" not in str(error):
                raise Difference(f"hiredis: {error}: {want!r:.1000}") from error
        else:
            if reader.has_data():
                raise Difference(f"hiredis reads more than one reply: {want!r:.1000}")
        if not encoded or rng.random() < 0.5:
            encoded = want
    return encoded


def one_input(rng: Random) -> None:
    """Make one input and check it."""
    kind = rng.randrange(8)
    requests = REQUEST_LIMITS if rng.random() < 0.7 else {}
    replies: dict[str, Any] = dict(REPLY_LIMITS) if rng.random() < 0.5 else {}
    replies |= {"text": rng.random() < 0.5, "inline": rng.random() < 0.3}
    if kind < 2:
        data = random_stream(rng)
        judge(_resp.Parser, resp_twin.Parser, data, rng, requests)
        judge(_resp.ReplyParser, resp_twin.ReplyParser, data, rng, replies)
    elif kind < 5:
        data = damaged(rng, random_request(rng))
        judge(_resp.Parser, resp_twin.Parser, data, rng, requests)
    elif kind < 6:
        data = damaged(rng, judge_value(random_value(rng), rng))
        judge(_resp.ReplyParser, resp_twin.ReplyParser, data, rng, replies)
    else:
        judge_value(random_value(rng), rng)


def main() -> int:
    parser = argparse.ArgumentParser(description="fuzz the RESP parsers and the encoder")
    parser.add_argument("--count", type=int, default=100_000, help="inputs to judge")
    parser.add_argument("--seed", type=int, default=0, help="decides every input")
    args = parser.parse_args()
    for number in range(args.count):
        # Each input has a seed of its own, so that one can be repeated alone.
        try:
            one_input(Random(f"{args.seed}/{number}"))
        except Exception as error:
            sys.stdout.write(f"input {number} of seed {args.seed}: {error!r}\n{error}\n")
            return 1
    sys.stdout.write(f"{args.count} inputs of seed {args.seed}: no difference\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
