"""The libraries of scripts take generated arguments as those of Redis do."""

import math
import platform
import struct
from decimal import Decimal
from random import Random

import pytest

from pyraft_fast._native._lua import shortest_text
from pyraft_fast._native._resp import encode
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import ReplyError
from tests.support.peers import REDIS_7, require_version
from tests.unit.commands.fake_node import at_level
from tests.unit.commands.raw_replies import PLACE, Wire

CALLS = 300
SMALL = "0 1 2 3 -1 -4 8 31 33 2.5 3.5 -1.5 '2' '0x1f' '1e1' '2.7'"
LARGE = "255 65536 2^31+1 -2^31-1 2^32+5 1798709860123 '1798709860.123' 2^53+2 -2^62"
OTHERS = "'' 'abc' 'a\\0b' nil true false {}"
BIT = "arshift band bnot bor bswap bxor lshift rol ror rshift tobit tohex"
FIELDS = "< > ! !2 !3 b B h H l L T i I i1 i3 I3 I7 i8 i33 f d x s c c2 c0 Bc0 ?"


def arguments(rng: Random, choices: str, count_max: int = 3) -> list[str]:
    return rng.choices(choices.split(), k=rng.randint(0, count_max))


def call(function: str, *values: str) -> str:
    return f"{function}({', '.join(values)})"


def bit_call(rng: Random) -> str:
    return call(f"bit.{rng.choice(BIT.split())}", *arguments(rng, f"{SMALL} {LARGE} {OTHERS}"))


def struct_call(rng: Random) -> str:
    form = repr(" ".join(arguments(rng, FIELDS, 4)))
    data = "".join(f"\\{byte}" for byte in rng.choices([0, 1, 2, 65, 128, 254], k=20))
    packing = call("struct.pack", form, *arguments(rng, f"{SMALL} {LARGE} {OTHERS}", 6))
    unpacking = call("struct.unpack", form, f"'{data}'", *arguments(rng, "0 2 '3' 2.5 20 nil", 1))
    return rng.choice([packing, unpacking, call("struct.size", form)])


def random_call(rng: Random) -> str:
    seeding = call("math.randomseed", rng.choice(f"{SMALL} {LARGE} {OTHERS}".split()))
    return f"{seeding}, {call('math.random', *arguments(rng, f'{SMALL} {OTHERS}'))}"


def text_call(rng: Random) -> str:
    names = ["rep", "rep", "sub", "byte", "len", "upper", "find", "match"]
    return call(f"string.{rng.choice(names)}", *arguments(rng, f"{SMALL} {OTHERS}"))


def other_call(rng: Random) -> str:
    calls = [
        call("redis.sha1hex", rng.choice(f"{SMALL} {LARGE} {OTHERS}".split())),
        f"cjson.encode({{[{rng.choice(['2', '2^31', '1798709860123', '-1', '0.5'])}] = 1}})",
        "tostring(cjson.decode('null'))",
        "redis.setresp('2')",
        "redis.log('0', 1)",
    ]
    return rng.choice(calls)


@pytest.mark.skipif(
    (platform.system(), platform.machine()) != ("Linux", "x86_64"),
    reason="Redis converts numbers and shows addresses differently elsewhere",
)
@pytest.mark.parametrize("generate", [bit_call, struct_call, random_call, text_call, other_call])
def test_a_library_answers_as_in_redis(generate, redis_client) -> None:
    require_version(redis_client, *REDIS_7, because="others reword errors")
    rng = Random(1)
    node = at_level(LEVEL)
    wire = Wire(redis_client)
    with wire.socket:
        for _ in range(CALLS):
            words = ["eval", f"return (cmsgpack.pack(0, {generate(rng)}))", "0"]
            ours = PLACE.sub(b"", encode(node.ask(*words)))
            assert ours == PLACE.sub(b"", wire.ask(*words)), words[1]


@pytest.mark.parametrize(
    "expression",
    [
        "math.randomseed(7), math.random(1e12), math.random(-2^40, 2^40)",
        "struct.pack('=i16>I12t', -5, 2^80, -1)",
        "struct.unpack('i16i16i9', struct.pack('i16i16i9', -5, 2^100, -2^64))",
    ],
)
def test_numbers_that_overflow_in_redis_work_as_at_level_7(expression: str) -> None:
    words = "eval", f"return cmsgpack.pack({expression})", "0"
    assert at_level(LEVEL).run(*words) == at_level(7).run(*words)


def test_level_7_keeps_its_answers() -> None:
    node = at_level(7)
    assert node.run("eval", "return tostring(cjson.null)", "0") == "userdata"
    for expression in ("bit.band('0xff', 1)", "string.rep(0, 3)", "cjson.encode({[2^40] = 1})"):
        with pytest.raises(ReplyError):
            node.run("eval", f"return {expression}", "0")


@pytest.mark.parametrize(
    ("expression", "trouble"),
    [
        ("struct.unpack(('b'):rep(1e4), ('x'):rep(1e4))", "too many results"),
        ("struct.unpack('b', 'x', 2^62)", "too short"),
        ("struct.unpack('b', 'x', 0/0)", "1 or greater"),
        ("struct.unpack('bc0', '\\255x')", "too short"),
        ("struct.pack('c99999999999', 'x')", "overflow"),
        ("string.rep('x', 1/0)", "too large"),
    ],
)
def test_sizes_out_of_range_are_refused(expression: str, trouble: str) -> None:
    with pytest.raises(ReplyError, match=trouble):
        at_level(LEVEL).run("eval", f"return {expression}", "0")


def released_text(number: float) -> str:
    if number.is_integer() and abs(number) <= 2**62:
        return str(int(number))
    short = Decimal(repr(number)).normalize()
    power = short.adjusted()
    zeros = power + 1 - len(short.as_tuple().digits)
    return format(short, "f" if -7 < zeros < 8 or abs(power) < 4 else "e")


def test_a_number_has_the_text_that_level_6_gave_it() -> None:
    """The oracle is `released_text`. Scripts in old logs must replay with the same texts."""
    rng = Random(1)
    numbers = [2.0**power for power in range(-1074, 1024)]
    for _ in range(10 * CALLS):
        numbers += struct.unpack("d", rng.randbytes(8))
        end = 10 ** rng.randint(1, 18)
        numbers.append(float(f"{rng.randrange(-end, end)}e{rng.randint(-25, 10)}"))
    for number in filter(math.isfinite, numbers):
        assert shortest_text(number) == released_text(number)
