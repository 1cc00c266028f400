"""A script may work in proportion to the data that it finds, and an endless one still ends."""

import re

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.lua import budgeted_run, engine
from pyraft_fast._store.script_cache import sha_of
from pyraft_fast._store.script_limits import STOPPED_MAX, stopped_scripts
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import FakeNode, at_level, reloaded

pytestmark = pytest.mark.from_source

BASE = 100_000
SPIN = " while true do end"
IDS = [str(number) for number in range(3000)]
LARGE_JOBS = [f"{number:020000}" for number in range(200)]


@pytest.fixture(autouse=True)
def small_limits(monkeypatch) -> None:
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", BASE)
    monkeypatch.setattr(engine, "SCRIPT_MEMORY_BYTES_MAX", 2 * MIB)
    monkeypatch.setattr(budgeted_run, "REPLY_BYTES_MAX", MIB)
    renew_engines(monkeypatch)


@pytest.fixture
def node() -> FakeNode:
    return at_level(8)


def run(node: FakeNode, script: str, *arguments: str) -> object:
    return node.ask("eval", "local call = redis.call " + script, "0", *arguments)


def steps_of(node: FakeNode, script: str) -> int:
    """The steps after which an endless script is stopped."""
    reply = str(run(node, script))
    match = re.search(r"ended after (\d+) steps", reply)
    assert match, reply
    return int(match[1])


@pytest.mark.parametrize("level", [7, 8])
@pytest.mark.parametrize(
    "script",
    [
        "for _, id in ipairs(call('lrange', 'ids', 0, -1)) do call('del', id) end",
        "for _ = 1, call('llen', 'ids') do call('del', call('rpop', 'ids')) end",
        "for id = 0, 2999 do call('del', id) end",
        "for _, id in ipairs(call('keys', '*')) do call('del', id) end",
        """local page = {0}
        repeat page = call('scan', page[1]) call('del', '', unpack(page[2])) until page[1] == '0'
        """,
    ],
)
def test_a_backlog_is_removed_in_full_from_level_8_on(level: int, script: str) -> None:
    node = at_level(level)
    node.run("rpush", "ids", *IDS)
    for job in IDS:
        node.run("hset", job, "name", "send")
    run(node, script)
    assert (node.run("exists", *IDS) == 0) == (level == 8)


@pytest.mark.parametrize(
    "take",
    [
        "call('lrange', 'list', 0, -1)",
        "call('lpop', 'list', 200)",
        "call('rename', 'list', 'taken') and call('lrange', 'taken', 0, -1)",
        "call('spop', 'set', 200)",
        "call('zrange', 'sorted', 0, -1)",
        "call('hvals', 'hash')",
        "call('xrange', 'stream', '-', '+')",
        "{} for id = 0, 199 do jobs[id + 1] = call('hget', id, 'data') end",
        "{} for id = 0, 199 do jobs[id + 1] = call('getdel', 'text' .. id) end",
    ],
)
def test_large_jobs_raise_the_limits_of_steps_memory_and_replies(node, take: str) -> None:
    for number, job in enumerate(LARGE_JOBS):
        node.run("rpush", "list", job)
        node.run("sadd", "set", job)
        node.run("zadd", "sorted", "1", job)
        node.run("hset", "hash", str(number), job)
        node.run("xadd", "stream", "*", "data", job)
        node.run("hset", str(number), "data", job)
        node.run("set", f"text{number}", job)
    push = "for _, job in ipairs(jobs) do call('rpush', 'out', cjson.encode(job)) end"
    assert run(node, f"local jobs = {take} {push}") is None
    assert node.run("llen", "out") == 200
    assert "more than 2 MiB" in str(run(node, "local s = 'x' while true do s = s .. s end"))


def test_arguments_count_as_data(node) -> None:
    assert run(node, "for _, id in ipairs(ARGV) do call('set', id, 1) end", *IDS) is None


def test_a_list_can_be_emptied_with_lrem(node) -> None:
    node.run("rpush", "ids", *map(str, range(12_000)))
    assert run(node, "for id = 0, 11999 do call('lrem', 'ids', 1, id) end") is None
    assert not node.run("exists", "ids")


@pytest.mark.parametrize(
    "body",
    [
        "call('rpush', 'list', ('x'):rep(5000)) call('lrange', 'list', 0, -1)",
        "call('mset', n, 1) call('get', n)",
        "call('set', n, 1) if n == 200 then call('keys', '*') end",
        "call('set', 'a', 1) call('rename', 'a', n) call('get', n)",
        "call('set', n, 1) call('move', n, 1) call('select', 1) call('get', n) call('select', 0)",
        "call('set', 0, 1) call('copy', 0, n, 'db', n % 2) call('select', n % 2) call('get', n)",
        "call('select', 1) call('set', n, 1) call('swapdb', 0, 1) call('select', 0) call('get', n)",
        "call('sadd', 'a', 1) call('sort', 'a', 'store', n) call('llen', n)",
        "call('sadd', 'a', 1) call('zunionstore', n, 1, 'a') call('zcard', n)",
        "call('geoadd', 0, 1, 1, 1) call('georadius', 0, 1, 1, 1, 'm', 'store', n) call('del', n)",
        "call('xgroup', 'create', n, 'g', 0, 'mkstream') call('xlen', n)",
        "call('set', 0, 1) call('bitop', 'not', n, 0) call('get', n)",
        "call('tmk', '/' .. n) call('exists', n, '/' .. n)",
    ],
)
def test_what_a_script_creates_adds_nothing(node, body: str, monkeypatch) -> None:
    monkeypatch.setattr(budgeted_run, "GRANT_STEPS_MIN", 1)
    assert steps_of(node, f"for n = 1, 5000 do {body} end") == BASE


def test_a_key_counts_once(node) -> None:
    node.run("rpush", "ids", *IDS[:99])
    assert steps_of(node, "for _ = 1, 1e5 do call('rpush', 'ids', 1) end") == BASE + 100_000


def test_the_budget_does_not_depend_on_packing_or_restarts(monkeypatch) -> None:
    monkeypatch.setattr(budgeted_run, "GRANT_STEPS_MIN", 1)
    packed, unpacked = at_level(8), at_level(8)
    unpacked.store.data.pack(-1)
    for node in packed, unpacked:
        node.run("set", "long", "é" * 20_000)
        for number, word in enumerate(["a", "12", "é😀\udcff" * 9, "é" * 3000, "x" * 20_000]):
            for command in ("rpush", "sadd", "zadd 1.5", "hset f", "xadd * f", "set", "append"):
                name, *options = command.split()
                node.run(name, f"{name}{number}", *options, word)
        node.run("hexpire", "hset1", "100", "fields", "1", "f")
        node.run("rpush", "ids", *IDS)
        node.run("setbit", "bits", "99999", "1")
        node.data["program's"] = {"a": ["b", b"c", 1, {"d": "e"}]}
        node.data["plain list"] = ["a", 1]
    restarted = reloaded(unpacked)
    restarted.store.agree(unpacked.store.agreement)
    script = "call('get', 'long') call('exists', unpack(call('keys', '*')))" + SPIN
    assert steps_of(packed, script) == steps_of(unpacked, script) == steps_of(restarted, script)


def test_an_endless_script_gains_nothing_from_its_earlier_calls(node) -> None:
    script = "while true do call('rpush', 'list', 1) end"
    assert [steps_of(node, script) for _ in range(3)] == [BASE] * 3


@pytest.mark.parametrize("ending", [SPIN, " local s = 'x' while true do s = s .. s end"])
def test_every_stop_is_logged_and_recorded_after_a_write(node, ending: str, caplog) -> None:
    reader, writer = "redis.call('get', 'a')" + ending, "redis.call('set', 'a', 1)" + ending
    for script in reader, writer:
        node.ask("eval", script, "0")
        assert f"script {sha_of(script)} was stopped" in caplog.text
    assert caplog.text.count("were kept") == 1
    assert stopped_scripts(node.store.databases) == [f"script {sha_of(writer)}"]


def test_the_record_of_stops_is_bounded(node) -> None:
    for number in range(STOPPED_MAX + 1):
        run(node, f"call('set', 'a', {number})" + SPIN)
    assert len(stopped_scripts(node.store.databases)) == STOPPED_MAX


@pytest.mark.parametrize(
    "earlier",
    [
        "call('lrange', 'ids', 0, -1)",
        "call('keys', '*') call('select', 1)",
        "call('select', 1) call('get', 'ids') call('select', 0) call('copy', 'ids', 'copy')",
        "math.randomseed(7) call('lrange', 'ids', 0, -1) call('nosuch')",
        "call('lrange', 'ids', 0, -1)" + SPIN,
    ],
)
def test_a_script_inherits_nothing_from_the_previous_one(earlier) -> None:
    def probe(is_first: bool) -> list[object]:
        node = at_level(8)
        node.ask("rpush", "ids", *IDS)
        if is_first:
            node.ask("del", "none")  # so that the probes get the same seeds
        else:
            run(node, earlier)
        node.ask("del", "copy")
        return [
            run(node, "return {call('llen', 'ids'), math.random(1000000)}"),
            steps_of(node, "call('exists', 'ids', 'copy') call('keys', '*')" + SPIN),
        ]

    assert probe(is_first=False) == probe(is_first=True)
