"""cjson and cmsgpack answer like their slow twins, the Lua code of level 6."""

import json
import math
import re

import msgpack
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from pyraft_fast._commands.lua import engine
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast._store.words import text
from pyraft_fast.errors import CommandError, ReplyError
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import FakeNode, at_level, shown

EDGES = [
    sign * 2**bits + step
    for bits in (0, 5, 7, 8, 15, 16, 31, 32, 46, 47, 53, 62)
    for sign in (1, -1)
    for step in (-1, 0, 1)
]
SCALARS = (
    st.none()
    | st.booleans()
    | st.sampled_from([*EDGES, 10**14 - 1, 10**14, -0.0, 2.0**63, 1e300])
    | st.floats()
    | st.text(max_size=40)
    | st.sampled_from([31, 32, 255, 256, 65535, 65536]).map(lambda length: "/" * length)
)
KEYS = st.text(max_size=3) | st.integers(-1, 30) | st.sampled_from([0.5, True])
VALUES = st.recursive(
    SCALARS,
    lambda inner: st.lists(inner, max_size=17) | st.dictionaries(KEYS, inner, max_size=17),
    max_leaves=20,
)
JSON_PIECES = r"""
{ } [ ] , : " "a" "a": true false null nul 0 1 -1 +1 01 0x1F 1.5 1e3 1e - inf -inf NaN x
\ \n \/ \x \u \u00e9 \u20ac \ud83d \ude00 \u12 é
"""
JSON_PIECE = st.sampled_from([*JSON_PIECES.split(), " ", "\t", "\0"])
JSON_SOUP = st.lists(JSON_PIECE, max_size=9).map("".join)
SETTINGS = st.sampled_from(
    [
        "",
        "cjson.encode_sparse_array(true)",
        "cjson.encode_sparse_array(false, 0)",
        "cjson.encode_number_precision(3)",
        "cjson.encode_invalid_numbers(true)",
        "cjson.encode_invalid_numbers('null')",
        "cjson.encode_max_depth(2) cjson.decode_max_depth(2)",
        "cjson.decode_invalid_numbers(false)",
    ]
)
# The twin rounds a positive integer of eight bytes after each byte, where Redis rounds it once.
# So it reads 2**62 + 513 as 2**62, although 2**62 + 1024 is nearer. Old logs depend on that.
ROUNDED_BY_TWIN = re.compile(rb"(\xcf.|\xd3[\x00-\x7f]).{7}", re.DOTALL)
OLD, NEW = at_level(6), at_level(LEVEL)


def assert_alike(setting: str, expression: str, argument: str) -> None:
    script = f"{setting} return {{pcall(function() return {expression} end)}}"
    old, new = (shown(node.ask("eval", script, "0", argument)) for node in (OLD, NEW))
    assert new == old


@given(VALUES, SETTINGS)
def test_values_are_encoded_alike(value, setting: str) -> None:
    packed = text(msgpack.packb(value))
    assert_alike(setting, "cjson.encode((cmsgpack.unpack(ARGV[1])))", packed)
    assert_alike("", "cmsgpack.pack(cmsgpack.unpack(ARGV[1]))", packed)


@given(VALUES.map(json.dumps) | JSON_SOUP | JSON_SOUP.map('"{}"'.format), SETTINGS)
def test_json_is_decoded_or_refused_alike(document: str, setting: str) -> None:
    assert_alike(setting, "cmsgpack.pack(cjson.decode(ARGV[1]))", document)


@given(st.binary(max_size=12))
def test_any_bytes_are_unpacked_or_refused_alike(data: bytes) -> None:
    if not ROUNDED_BY_TWIN.search(data):
        assert_alike("", "cmsgpack.pack(0, cmsgpack.unpack(ARGV[1]))", text(data))
        assert_alike("", "cmsgpack.pack(cmsgpack.unpack_limit(ARGV[1], 2, 1))", text(data))
        assert_alike("", "(cmsgpack.unpack_one(ARGV[1], 3))", text(data))


@pytest.mark.parametrize("code", [b"\xcf", b"\xd3"], ids=["uint64", "int64"])
@given(number=st.integers(0, 2**63 - 1))
@example(number=2**62 + 513)
def test_an_integer_of_eight_bytes_becomes_the_nearest_number(code: bytes, number: int) -> None:
    """The oracle is Python's own conversion from int to float."""
    script = "return string.format('%.17g', cmsgpack.unpack(ARGV[1]))"
    shown_number = NEW.run("eval", script, "0", text(code + number.to_bytes(8, "big")))
    assert float(shown_number) == float(number)


@pytest.mark.parametrize("number", [*EDGES, 0.1, 1.5, math.inf])
def test_a_number_is_packed_in_its_shortest_form(number: float) -> None:
    packed = NEW.run("eval", "return cmsgpack.pack(ARGV[1] + 0)", "0", str(number))
    rounded = int(float(number)) if isinstance(number, int) else number
    assert packed == text(msgpack.packb(rounded, use_single_float=number != 0.1))


@pytest.mark.parametrize(
    ("expression", "trouble"),
    [
        ("cjson.encode(cycle)", "excessive depth"),
        ("cjson.decode(('['):rep(1e6))", "too many nested"),
        ("cmsgpack.unpack(('\\145'):rep(1e6))", "stack overflow"),
        ("cmsgpack.unpack(('\\1'):rep(1e6))", "stack overflow"),
        ("cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes"),
        ("cmsgpack.unpack_one('a', -1)", "Invalid request"),
    ],
)
def test_no_value_ends_the_process(expression: str, trouble: str) -> None:
    setup = """
        cjson.encode_max_depth(2e9) cjson.decode_max_depth(2e9)
        local cycle = {} cycle[1] = cycle
    """
    with pytest.raises(ReplyError, match=trouble):
        NEW.run("eval", f"{setup} return {expression}", "0")


@pytest.mark.from_source
@pytest.mark.parametrize("encode", ["cjson.encode", "cmsgpack.pack"])
def test_encoding_stops_at_the_limits_of_a_script(encode: str, monkeypatch) -> None:
    def encode_tree(node: FakeNode) -> None:
        tree = "local t = {} for n = 1, 15 do t = {t, t, t, t, t, t, t, t} end"
        node.run("eval", f"{tree} return pcall({encode}, t)", "0")

    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", 10_000_000)
    renew_engines(monkeypatch)
    with pytest.raises(ReplyError, match="ended after"):
        encode_tree(at_level(LEVEL))
    monkeypatch.setattr(engine, "SCRIPT_MEMORY_BYTES_MAX", 2**20)
    renew_engines(monkeypatch)
    with pytest.raises(CommandError, match="takes more than 1 MiB"):
        encode_tree(at_level(LEVEL))
