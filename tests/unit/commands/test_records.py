"""A handler's record keeps its types through the built-in commands."""

import random

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.records import RECORD, TypedValue, dump_record
from pyraft_fast._commands.handlers.calls import HandlerRun
from pyraft_fast._native._entry import packb
from pyraft_fast._rdb.payload import FOOTER_BYTES, TYPED_MARK, seal
from pyraft_fast._store import codes, rules
from pyraft_fast._store.types import LongList, RedisList, RedisSet, Stream
from pyraft_fast._store.words import text
from pyraft_fast._tools.data import pieces
from pyraft_fast.errors import CommandError
from tests.unit.commands.fake_node import START_MS, at_level, reloaded, snapshot_of

INVOICE = {"cents": 250, "paid": False, "rate": 2.0}
RECORDS = [INVOICE, {"name": "Ann"}, {7: (None, b"\xff")}, [b"raw", [True]], (1.5, "a"), {}, []]
CALLS = {
    "lpop list": "R",
    "rpop list 1": "[R]",
    "lindex list 0": "R",
    "lrange list 0 -1": "[R]",
    "lmove list other left left": "R",
    "blmove list other left left 0": "R",
    "rpoplpush list other": "R",
    "brpoplpush list other 0": "R",
    "blpop list 0": "['list', R]",
    "brpop list 0": "['list', R]",
    "lmpop 1 list left": "['list', [R]]",
    "blmpop 0 1 list left": "['list', [R]]",
    "hget hash f": "R",
    "hmget hash f g": "[R, None]",
    "hgetall hash": "['f', R]",
    "hvals hash": "[R]",
    "hscan hash 0": "['0', ['f', R]]",
    "hrandfield hash 1 withvalues": "['f', R]",
    "hgetex hash fields 1 f": "[R]",
    "hgetdel hash fields 1 f": "[R]",
}


@pytest.fixture
def node():
    return at_level(rules.TYPED_RECORDS)


def call(node, line):
    return HandlerRun(node, True).perform(tuple(line.split()))


def copy_by_payload(node, value):
    node.data["old"] = value
    node.run("restore", "new", "0", text(node.run("dump", "old")), "replace")
    return node.data["new"]


@pytest.mark.parametrize("line", CALLS)
def test_node_call_returns_records_as_they_were_stored(node, line):
    for record in RECORDS:
        node.data.update(list=[record], hash={"f": record})
        reply = call(node, line)
        assert repr(reply) == CALLS[line].replace("R", repr(record))
        assert reply is not record


def test_an_older_log_replays_with_flat_records():
    node = at_level(rules.TYPED_RECORDS - 1)
    node.data["list"] = [INVOICE, b"raw"]
    assert call(node, "lpop list") == ["cents", 250, "paid", 0, "rate", "2"]
    assert call(node, "lrem list 0 raw") == 0
    assert copy_by_payload(node, INVOICE) == {"cents": "250", "paid": "0", "rate": "2.0"}
    words = ["restore", "key", "0", text(dump_record(TypedValue(INVOICE, {})))]
    assert str(node.ask(*words)) == "Bad data format"


@pytest.mark.parametrize("value", [*RECORDS, 7, 1.0, False, b"\xff", b"7", text(TYPED_MARK)])
def test_restore_and_copy_keep_types(node, value):
    assert repr(copy_by_payload(node, value)) == repr(value)
    node.run("copy", "old", "copy")
    assert repr(node.data["copy"]) == repr(value)


def test_a_record_keeps_the_deadlines_of_its_fields(node):
    node.data["old"] = dict(INVOICE)
    node.run("hpexpire", "old", "5000", "fields", "1", "rate")
    node.run("restore", "new", "0", text(node.run("dump", "old")))
    assert node.run("hpexpiretime", "new", "fields", "2", "rate", "paid") == [START_MS + 5000, -1]
    assert repr(dict(node.data["new"])) == repr(INVOICE)


def test_redis_gets_the_flat_form_of_a_record(node, redis_client):
    node.data["invoice"] = dict(INVOICE)
    redis_client.restore("invoice", 0, node.run("dump", "invoice"), replace=True)
    assert redis_client.hgetall("invoice") == {b"cents": b"250", b"paid": b"0", b"rate": b"2.0"}


@pytest.mark.parametrize("make", [list, RedisList, RedisSet, dict.fromkeys])
def test_a_large_record_is_imported_in_pieces(node, make):
    value = make(range(2 * thresholds.import_piece_words + 1))
    commands = [piece[0] for piece in pieces.pieces_of("key", (RECORD, TypedValue(value, {})))]
    for name, key, ttl_ms, payload, option in commands:
        node.run(name, key, str(ttl_ms), text(payload), option)
    assert len(commands) > 2 and node.data["key"] == value
    with pytest.raises(CommandError, match="continues a collection"):
        node.run("restore", "evicted", "0", text(payload))


def test_a_damaged_typed_part_is_refused_or_can_be_stored(node):
    """The checksum is made to fit, so the damage reaches the decoder. Whatever RESTORE accepts must
    come back unchanged from a snapshot."""
    rng, refused = random.Random(1), 0
    sound = dump_record(TypedValue({"a": (1, RedisSet([2])), 3: [None]}, {"a": 2**45}))[
        :-FOOTER_BYTES
    ]
    for _ in range(3000):
        damaged = bytearray(sound)
        for _ in range(rng.randint(1, 2)):
            at = rng.randrange(len(TYPED_MARK), len(sound))
            damaged[at] = rng.randrange(rng.choice([14, 256]))
        refused += node.ask("restore", "key", "0", text(seal([bytes(damaged)])), "replace") != "OK"
        assert snapshot_of(reloaded(node).store) == snapshot_of(node.store)
    assert 1000 < refused < 3000
    nested = seal([TYPED_MARK, packb([*codes.freeze([Stream()]), {}, False])])
    assert str(node.ask("restore", "stream", "0", text(nested))) == "Bad data format"


@pytest.mark.parametrize("make", [list, RedisList, LongList])
@pytest.mark.parametrize("element", [b"job", b"\xff" * 300])
def test_list_commands_find_bytes(node, make, element):
    node.data["list"] = make(["other"] * 200 + [element] + ["other"] * 800 + [text(element)])
    assert node.run("lpos", "list", element, "count", "0") == [200, 1001]
    node.run("linsert", "list", "before", text(element), "new")
    assert node.run("lindex", "list", "200") == "new"
    assert node.run("lrem", "list", "0", text(element)) == 2
