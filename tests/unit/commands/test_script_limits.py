"""Scripts pay for the work they cause, and every node stops them at the same point."""

import random

import pytest

from pyraft_fast._base.limits import ARGC_MAX, MIB, SCRIPT_STEPS_MAX
from pyraft_fast._commands.lua import engine
from pyraft_fast._legacy.commands import scripts as old_scripts
from pyraft_fast.errors import CommandError, ReplyError
from tests.support.samples import sample
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import FakeNode, at_level

pytestmark = pytest.mark.from_source

STEPS = 500_000
SETUP = "local s, t = ARGV[1], {} for n = 1, 5000 do t[n] = n end "
SLOW = """
redis.call('lrange', 'list', 0, -1)
redis.call('lpos', 'list', 'missing')
redis.call('sintercard', 2, 'set', 'set')
redis.call('sunionstore', 'other', 'set')
redis.call('copy', 'set', 'other', 'replace')
redis.pcall('sort', 'list')
redis.call('sscan', 'set', 0, 'match', 'missing')
redis.call('set', 'text', s)
redis.call('bitcount', 'text')
redis.call('setrange', 'other', 200000, 'x') redis.call('del', 'other')
redis.sha1hex(s)
cjson.encode(s)
table.sort(t)
table.concat(t)
table.insert(t, 1, 0)
unpack(t)
s:upper()
s:find('y', 1, true)
s:rep(2)
s = s .. 'x'
loadstring('--' .. s)
coroutine.wrap(function() table.sort(t) end)()
""".strip().splitlines()


@pytest.fixture(autouse=True)
def few_steps(monkeypatch) -> None:
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", STEPS)
    renew_engines(monkeypatch)


@pytest.fixture(params=[3, 5, 7])
def node(request) -> FakeNode:
    made = FakeNode()
    made.store.agree(made.store.agreement._replace(level=request.param))
    members = [f"m{n}" for n in range(2000)]
    made.run("rpush", "list", *members)
    made.run("sadd", "set", *members)
    made.run("set", "text", "x" * 200_000)
    return made


def restarted(node: FakeNode) -> FakeNode:
    other = FakeNode()
    other.store.agree(other.store.agreement._replace(level=node.store.level))
    for item in node.store.dump_items():
        other.store.load_item(*item)
    return other


def rounds(node: FakeNode, body: str, setup: str = SETUP) -> int:
    """How often an endless loop reaches its body before the script is stopped."""
    node.run("del", "n")
    with pytest.raises(ReplyError, match="ended after"):
        script = f"{setup} while true do redis.call('incr', 'n') {body} end"
        node.run("eval", script, "0", "x" * 200_000)
    return int(node.run("get", "n"))


@pytest.mark.parametrize("body", sample(10, SLOW))
def test_slow_work_ends_a_loop_early_and_alike(node: FakeNode, body: str, monkeypatch) -> None:
    other = restarted(node)
    idle, slow = rounds(node, ""), rounds(node, body)
    assert slow * 10 < idle
    renew_engines(monkeypatch)
    assert rounds(other, body) == slow


def test_a_script_that_starts_over_for_memory_pays_the_same(node: FakeNode, monkeypatch) -> None:
    body = "redis.call('lpos', 'list', 'missing') t[#t + 1] = s:sub(#t)"
    wanted = rounds(node, body)
    monkeypatch.setattr(old_scripts, "SHARED_BYTES_MAX", 2 * MIB)
    renew_engines(monkeypatch)
    assert rounds(node, body) == wanted > 20


def test_level_2_counts_steps_as_release_0_2_does(node: FakeNode) -> None:
    node.store.agree(node.store.agreement._replace(level=2))
    body = "redis.pcall('get', 'list') "
    body += "cjson.decode(cjson.encode({1.5, {a = redis.error_reply('A b')}}))"
    assert rounds(node, body, "") == 575  # measured with that release


@pytest.mark.parametrize(
    "body",
    [
        "xpcall(spin, spin)",
        "coroutine.resume(coroutine.create(spin))",
        "pcall(coroutine.wrap(spin))",
        "for _ in ('a'):rep(40):gfind(('a*'):rep(40) .. 'b') do end",
    ],
)
def test_the_limit_cannot_be_caught(node: FakeNode, body: str) -> None:
    assert rounds(node, body, "local function spin() while true do end end") == 1


def test_a_coroutine_cannot_hide_that_memory_ran_out(node: FakeNode, monkeypatch) -> None:
    monkeypatch.setattr(old_scripts, "SHARED_BYTES_MAX", MIB)
    monkeypatch.setattr(engine, "SCRIPT_MEMORY_BYTES_MAX", 2 * MIB)
    monkeypatch.setattr(old_scripts, "SCRIPT_MEMORY_BYTES_MAX", 2 * MIB)
    resumed = "t[n] = coroutine.create(function(...) coroutine.yield() end)"
    for body in (
        "pcall(coroutine.wrap(function() t[n] = {unpack(t, 1, 5000)} end))",
        f"{resumed} coroutine.resume(t[n], unpack(t, 1, 5000))",
    ):
        with pytest.raises(CommandError, match="takes more than 2 MiB"):
            node.run("eval", f"local t = {{}} for n = 1, 80 do {body} end", "0")


def test_an_endless_function_runs_once_per_log_entry(node: FakeNode) -> None:
    spin = "function() redis.call('incr', 'n') while true do redis.call('keys', '*') end end"
    node.run("function", "load", f"#!lua name=lib\nredis.register_function('spin', {spin})")
    assert "ended after" in str(node.ask("fcall", "spin", "0"))
    node.store.version -= 1  # the next command is part of the same entry
    assert "was not run" in str(node.ask("fcall", "spin", "0"))
    node.store.version -= 1
    assert node.run("eval", "return redis.call('get', 'n')", "0") == "1"
    assert "ended after" in str(node.ask("fcall", "spin", "0"))


def test_a_result_that_contains_itself_is_refused(node: FakeNode) -> None:
    with pytest.raises(CommandError, match="too large to send"):
        node.run("eval", "local t = {ARGV[1]} t[2], t[3] = t, t return t", "0", "x" * MIB)


@pytest.mark.parametrize("command", ["scan", "sscan set", "hscan hash", "zscan scores"])
def test_pages_are_complete_and_the_same_on_every_node(node: FakeNode, command: str) -> None:
    """The oracle is a restarted copy of the node, which has cached no order. Together, the pages
    must also contain every name that is left."""
    names = [f"m{n}" for n in random.Random(1).sample(range(2000), 2000)]
    pairs = [word for name in names for word in (name, "1")]
    node.run("mset", *pairs)
    node.run("hset", "hash", *pairs)
    node.run("zadd", "scores", *pairs[::-1])
    node.run(*command.split(), "0", "count", "1500")  # only this node has cached an order
    for remove in ("del", "srem set", "hdel hash", "zrem scores"):
        node.run(*remove.split(), *names[:1000])
    other, cursor, seen = restarted(node), "0", set()
    while True:
        words = ["eval", "return redis.call(unpack(ARGV))", "0", *command.split(), cursor]
        cursor, page = node.run(*words, "count", "100")
        assert other.run(*words, "count", "100") == [cursor, page]
        seen.update(page)
        if cursor == "0":
            break
    assert seen & set(names) == set(names[1000:])


def test_a_script_may_delete_while_it_scans(node: FakeNode) -> None:
    script = """
        local page = {'0'}
        repeat
            page = redis.call('sscan', 'set', page[1], 'count', 50)
            redis.call('srem', 'set', unpack(page[2]))
        until page[1] == '0'
        return redis.call('scard', 'set')
    """
    assert node.run("eval", script, "0") == 0


def test_scripts_that_write_see_nothing_that_belongs_to_one_node(node: FakeNode) -> None:
    node.run("zadd", "scores", "2", "long" * 9, "1", "a")
    node.run("hset", "hash", "f", "v" * 1000)
    node.run("xadd", "stream", "1-1", "f", "v")
    other = restarted(node)
    for key, least in {
        "text": 200_000,
        "set": 9000,
        "hash": 1000,
        "scores": 37,
        "stream": 2,
    }.items():
        words = ["eval", "return redis.call('memory', 'usage', KEYS[1])", "1", key]
        assert node.run(*words) == other.run(*words) > least
    idle = "return redis.call('object', 'idletime', 'text')"
    assert "differs from node to node" in str(node.ask("eval", idle, "0"))
    assert node.run("eval_ro", idle, "0") == 0


@pytest.mark.parametrize(
    "text",
    [
        "redis.sha1hex(value)",
        "select(2, pcall(function() return _G[value] end))",
        "tostring(setmetatable(value, {__metatable = {__tostring = true}}))",
    ],
)
def test_a_script_cannot_learn_the_address_of_a_table(node: FakeNode, text: str) -> None:
    script = "local function of(value) return TEXT end local a, b = {}, {} return {of(a), of(b)}"
    first, second = node.run("eval", script.replace("TEXT", text), "0")
    assert first == second


def test_comparing_long_strings_is_charged_from_level_6_on(node: FakeNode) -> None:
    setup = f"{SETUP} local same, other = s .. 'x', 'y' .. s"
    level = max(node.store.level, 6)
    node.store.agree(node.store.agreement._replace(level=5))
    free = rounds(node, "if s < same then end", setup)
    node.store.agree(node.store.agreement._replace(level=level))
    assert rounds(node, "if s < same then end", setup) < free / 5
    assert rounds(node, "if s < other then end", setup) > free / 2


def test_a_script_gets_a_reply_of_any_length_from_level_7_on(monkeypatch) -> None:
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", SCRIPT_STEPS_MAX)
    renew_engines(monkeypatch)
    node = at_level(6)
    for _ in range(2):
        node.run("rpush", "list", *["x"] * (ARGC_MAX // 2 + 1))
    script = "return #redis.call('lrange', 'list', 0, -1)"
    assert "invalid multibulk length" in str(node.ask("eval", script, "0"))
    node.store.agree(node.store.agreement._replace(level=7))
    assert node.run("eval", script, "0") == ARGC_MAX + 2
