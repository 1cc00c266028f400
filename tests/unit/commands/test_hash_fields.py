"""Fields of hashes expire through the log, alike on every node, wherever their hash goes."""

import copy
import random
import sys
from typing import Any

import pytest

from pyraft_fast._commands.data.dump import rdb_entries
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._entry import Packed, packb, unpackb
from pyraft_fast._native._keyspace import digest
from pyraft_fast._rdb.files import Key, read_file, write_file
from pyraft_fast._rdb.payload import restore_value
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.value_check import writing
from pyraft_fast._store.words import text
from pyraft_fast._tools.data.pieces import lifetimes_of, pieces_of
from pyraft_fast._tools.data.scratch import Scratch
from pyraft_fast.errors import RaftException
from tests.unit.commands.fake_node import START_MS, FakeNode, shown
from tests.unit.commands.subscribers import Subscriber, Telling

DATE_MS = START_MS + 5000


def upgraded(node: FakeNode) -> FakeNode:
    node.store.agree(Agreement(LEVEL))
    return node


def run(node: FakeNode, line: str) -> Any:
    return shown(node.ask(*line.split()))


@pytest.fixture
def node() -> FakeNode:
    """Its hash `h` has a field for a second, one until a date, and one for ever."""
    node = upgraded(Telling())
    run(node, "hset h brief 1 dated 2 lasting 3")
    assert run(node, "hpexpire h 1000 fields 2 brief none") == [1, -2]
    assert run(node, f"hpexpireat h {DATE_MS} fields 1 dated") == [1]
    return node


def restarted(node: FakeNode) -> FakeNode:
    twin = upgraded(FakeNode())
    twin.clock_ms = node.clock_ms
    for item in node.store.dump_items():
        twin.store.load_item(*unpackb(packb(list(item))))
    return twin


def run_behind(node: FakeNode, line: str, removals_max: int) -> Any:
    """Run a command in an entry that has time to remove only a few expired fields."""
    words = line.split()
    node.store.begin_read(node.clock_ms)
    node.store.remove_due(removals_max)
    try:
        return shown(SPECS[words[0]].function(node, words))
    except RaftException as error:
        return shown(error)


def tick(node: FakeNode, ms: int) -> None:
    node.clock_ms += ms
    node.store.begin(node.clock_ms)


def test_reads_hide_an_expired_field_and_only_an_entry_removes_it(node: FakeNode) -> None:
    assert node.store.next_deadline_ms() == START_MS + 1000
    node.clock_ms += 999
    assert (run(node, "hget h brief"), run(node, "httl h fields 2 brief lasting")) == ("1", [1, -1])
    node.clock_ms += 1
    answers = {
        "hget h brief": None, "hmget h brief dated": [None, "2"], "hexists h brief": 0, "hlen h": 2,
        "hstrlen h brief": 0, "hkeys h": ["dated", "lasting"], "hvals h": ["2", "3"],
        "hgetall h": ["dated", "2", "lasting", "3"], "hrandfield h 9": ["dated", "lasting"],
        "hscan h 0 novalues": ["0", ["dated", "lasting"]], "hpttl h fields 1 brief": [-2],
    }  # fmt: skip
    assert {line: run(node, line) for line in answers} == answers
    assert "brief" in node.data["h"]
    tick(node, 0)
    assert "brief" not in node.data["h"]


def test_key_goes_with_its_last_field(node: FakeNode) -> None:
    run(node, "hdel h lasting")
    run(node, "expire h 1000")
    node.store.changes.choose_events("AE")
    ear = Subscriber(node)
    node.clock_ms = DATE_MS
    assert [run(node, line) for line in ("exists h", "type h", "get h")] == [0, "none", None]
    tick(node, 0)
    assert not node.data and not node.store.deadlines
    assert [channel[15:] for channel, _ in ear.take()] == ["hexpired", "hexpired", "del"]


def test_only_dates_follow_the_wall_clock(node: FakeNode) -> None:
    node.store.agree(Agreement(LEVEL, shift_ms=5000))
    tick(node, 0)
    assert run(node, "hpttl h fields 2 brief dated") == [1000, -2]


def test_writes_do_not_see_fields_that_await_their_removal() -> None:
    answers = {
        "hset h f 2": 1, "hsetnx h f 2": 1, "hincrby h f 5": 5, "hdel h f": 0,
        "hgetdel h fields 1 f": [None], "hpersist h fields 1 f": [-2],
        "hexpire h 9 fields 1 f": [-2], "hsetex h fxx fields 1 f 2": 0,
        "setnx all 1": 1, "del all": 0, "lpush all 1": 1, "sort l get h->f get *->f": [None, None],
    }  # fmt: skip
    for line, answer in answers.items():
        node = upgraded(FakeNode())
        for filling in ("hset h g 1", "hsetex h px 5 fields 1 f 1", "hsetex all px 5 fields 1 f 1"):
            run(node, filling)
        run(node, "rpush l h")
        node.clock_ms += 5
        assert run_behind(node, line + " alpha" * line.startswith("sort"), 0) == answer, line
        assert run(node, "httl h fields 1 f")[0] < 0, line


def test_an_entry_removes_the_same_few_fields_after_a_restart() -> None:
    """The oracle is a node that never restarts. A second node restarts from its data every seven
    commands, and must give the same replies and hold the same items."""
    rng, node = random.Random(1), upgraded(FakeNode())
    twin, removals = restarted(node), 0
    for turn in range(1500):
        key, other, field = rng.choice("abcd"), rng.choice("abcd"), rng.randrange(12)
        life = rng.choice((10, 20, 30))
        line = rng.choice(
            [f"hsetex {key} px {life} fields 3 {field} v {field + 1} v {field + 2} v"] * 4
            + [f"hpexpireat {key} {node.clock_ms + life} fields 1 {field}", f"hset {key} {field} v"]
            + [f"hpersist {key} fields 1 {field}", f"copy {key} {other} replace"]
            + [f"rename {key} {other}", f"hdel {key} {field}"]
        )
        node.clock_ms = twin.clock_ms = node.clock_ms + 10 * (rng.random() < 0.1)
        assert run_behind(node, line, 3) == run_behind(twin, line, 3)
        assert list(node.store.dump_items()) == list(twin.store.dump_items())
        removals += node.store.tracker.is_behind
        twin = restarted(node) if turn % 7 == 0 else twin
    assert removals > 20, "some entries must have left expired fields behind"


@pytest.mark.parametrize(
    ("lines", "database", "key"),
    [(["rename h g"], 0, "g"), (["copy h g db 2"], 2, "g"), (["move h 1", "swapdb 1 3"], 3, "h")],
)
def test_deadlines_follow_their_hash(node: FakeNode, lines: Any, database: int, key: str) -> None:
    for line in lines:
        run(node, line)
    tick(node, 5000)
    assert node.store.databases.enter(database).data[key] == {"lasting": "3"}


def test_index_forgets_hashes_that_are_gone(node: FakeNode) -> None:
    for number in range(1000):
        run(node, f"hsetex k{number} ex 1000 fields 1 f v")
        run(node, f"del k{number}")
    assert sum(map(len, node.store.fields._indexes)) < 100


def test_digests_cover_deadlines(node: FakeNode) -> None:
    before = digest(node.data["h"])
    assert digest(restarted(node).data["h"]) == before
    run(node, "hpexpire h 2000 fields 1 brief")
    assert digest(node.data["h"]) != before


@pytest.mark.parametrize("is_for_valkey", [False, True])
def test_dump_export_and_import_keep_deadlines(node: FakeNode, is_for_valkey: bool) -> None:
    ends = [START_MS + 1000, DATE_MS, -1]
    payload = node.run("dump", "h")
    assert node.run("restore", "restored", "0", text(payload)) == "OK"
    file = b"".join(write_file(rdb_entries(node.store.dump_items(), 0), is_for_valkey))
    scratch = Scratch()
    for entry in read_file(RdbReader(file)):
        scratch.load(entry)
    scratch.run(["hsetex", "h", "fxx", "keepttl", "fields", "1", "brief", "9"])
    value = next(one.value for one in scratch.entries() if isinstance(one, Key))
    for batch in (*pieces_of("pieces", value), *lifetimes_of("pieces", value)):
        for command in batch:
            node.run(*command)
    for key in ("restored", "pieces"):
        assert run(node, f"hpexpiretime {key} fields 3 brief dated lasting") == ends
    assert (restore_value(payload)[1]["brief"], run(node, "hget pieces brief")) == ("1", "9")
    older = FakeNode()
    older.store.agree(Agreement(3))
    assert "not supported" in str(older.ask("restore", "h", "0", text(payload)))


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("httl h fields 1 f", "Unknown Redis command"), ("waitaof 0 0 0", "Unknown Redis command"),
        ("set k w ifeq v", "syntax error"), ("hscan h 0 novalues", "syntax error"),
        ("zrank z a withscore", "Wrong number of args"),
    ],
)  # fmt: skip
def test_scripts_below_level_4_fail_as_on_older_nodes(line: str, error: str) -> None:
    older = FakeNode()
    older.store.agree(Agreement(3))
    run(older, "hset h f v")
    assert error in str(older.ask("eval", "return redis.call(unpack(ARGV))", "0", *line.split()))


def handle(node: FakeNode, handler: Any) -> None:
    writing(lambda *_: handler(node.data), node.store)(node, ["handler"])


def test_handler_may_change_the_hash_in_place(node: FakeNode) -> None:
    def change(data: Any) -> None:
        fields = data["h"]
        del fields["dated"]
        fields.update(lasting=(1, 2), dated="anew")
        data["h"] = fields

    handle(node, change)
    for one in (node, restarted(node)):
        assert run(one, "hpttl h fields 2 brief dated") == [1000, -1]
        assert one.data["h"]["lasting"] == (1, 2)


def test_handler_that_is_rolled_back_leaves_the_old_deadlines(node: FakeNode) -> None:
    def spoil(data: Any) -> None:
        data["h"]["wrong"] = object()
        run(node, "hsetex h ex 9 fields 1 new v")

    with pytest.raises(TypeError, match="cannot be stored"):
        handle(node, spoil)
    assert dict(node.data["h"].field_deadlines.items()) == {
        "brief": START_MS + 1000,
        "dated": -DATE_MS,
    }


@pytest.mark.parametrize(
    "place",
    [copy.copy, copy.deepcopy, lambda fields: fields.clear() or [fields]],
    ids=["copied", "deeply copied", "nested"],
)
def test_hash_that_a_handler_stores_elsewhere_is_a_plain_dict(node: FakeNode, place: Any) -> None:
    """No index would find it there, until a restart built one."""
    handle(node, lambda data: data.__setitem__("g", place(data.pop("h"))))
    stored = node.data["g"]
    assert type(stored[0] if isinstance(stored, list) else stored) is dict


def test_hash_that_a_handler_moves_loses_its_deadlines_at_level_11(node: FakeNode) -> None:
    def move(data: Any) -> None:
        fields = data["g"] = data.pop("h")
        fields["new"] = "4"

    node.store.agree(Agreement(11))
    handle(node, move)
    assert run(node, "httl g fields 3 brief dated new") == [-1, -1, -1]


def test_handler_sees_no_expired_field_that_its_entry_has_restored(node: FakeNode) -> None:
    """After SWAPDB, only a node that has replayed the log would remove it first."""
    payload = text(node.run("dump", "h"))
    for line in ("del h", "swapdb 0 1", "swapdb 0 1"):
        run(node, line)
    node.store.fields.clear()  # as a leader's search for the next deadline leaves it
    node.clock_ms += 2000
    for one in (node, restarted(node)):
        one.run("restore", "h", "0", payload)
        handle(one, lambda data: data.__setitem__("seen", list(data["h"])))
        assert one.data["seen"] == ["dated", "lasting"]


def test_listings_hide_a_hash_whose_fields_have_all_expired(node: FakeNode) -> None:
    run(node, "hdel h dated lasting")
    node.clock_ms += 1000
    assert (run(node, "exists h"), run(node, "keys *"), run(node, "dbsize")) == (0, [], 0)
    assert run(node, "randomkey") is None


def test_small_hash_is_packed_and_still_expires(node: FakeNode) -> None:
    before = digest(node.data["h"])
    for one in (node, restarted(node)):
        for key in ("a", "b"):
            run(one, f"hsetex {key} px 500 fields 1 f v")
        assert {type(dict.get(one.data, key)) for key in ("h", "a")} == {Packed}
        assert digest(one.data.get_unpacked("h")) == before
        one.clock_ms += 1000
        assert (run(one, "exists a h"), run(one, "dbsize"), run(one, "hlen h")) == (1, 1, 2)
        tick(one, 0)
        assert one.data == {"h": {"dated": "2", "lasting": "3"}}


@pytest.mark.parametrize("seed", range(3))
def test_counts_and_walks_hide_exactly_the_due_fields(seed: int) -> None:
    """The oracle is a plain dict of the fields' deadlines, which we consult at each millisecond."""
    rng, node, ends = random.Random(seed), upgraded(FakeNode()), {}
    for _ in range(1500):
        field, end_ms = str(rng.randrange(600)), START_MS + rng.randint(1, 200)
        time = rng.choice([f"pxat {end_ms}", f"px {end_ms - START_MS}"])
        run(node, f"hsetex h {time} fields 1 {field} v")
        ends[field] = end_ms
    for field in [field for field, end_ms in ends.items() if end_ms > START_MS + 190]:
        run(node, f"hdel h {field}")
        del ends[field]
    for node.clock_ms in range(START_MS, START_MS + 200):
        left = [field for field, end_ms in ends.items() if end_ms > node.clock_ms]
        answers = [run(node, f"{name} h") for name in ("exists", "hlen", "hkeys")]
        assert answers == [bool(left), len(left), left]


@pytest.mark.parametrize("line", ["exists h", "hget h 7", "hlen h", "hgetall h", "hrandfield h"])
def test_many_due_fields_cost_the_interpreter_nothing(line: str) -> None:
    node, steps = upgraded(FakeNode()), []
    run(node, "hsetex h px 9000 fields 1 survivor v")
    run(node, "hsetex h px 5 fields 5000 " + " ".join(f"{n} v" for n in range(5000)))
    node.clock_ms += 10

    def trace(*_: Any) -> Any:
        steps.append(1)
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        run(node, line)
    finally:
        sys.settrace(before)
    assert len(steps) < 1500
