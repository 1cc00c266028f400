"""Scripts against redis-server: the same replies, the same errors."""

import gc
import os
import shutil
import subprocess
import sys
import weakref
from pathlib import Path

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.lua import engine, scripts
from pyraft_fast._legacy.commands import scripts as old_scripts
from pyraft_fast._native._resp import encode
from pyraft_fast.errors import CommandError, NoScript, ReplyError
from tests.support.peers import REDIS_7, REDIS_8, require_version
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import FakeNode, at_level
from tests.unit.commands.raw_replies import PLACE, Wire
from tests.unit.commands.redis_versions import node_like

LOCK = (
    "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0"
)

SCRIPTS = [
    # Replies
    "return 1",
    "return 1.9",
    "return -1.9",
    "return 'text'",
    "return ''",
    "return true",
    "return false",
    "return nil",
    "return {1, 2, {3, 'x'}, false, true, 4.5}",
    "return {1, nil, 3}",
    "return {}",
    "return {ok='fine'}",
    "return {err='MINE broke'}",
    "return {err='broke'}",
    "return redis.status_reply('fine')",
    "return redis.error_reply('broke')",
    "return redis.error_reply('-MINE broke')",
    "return redis.error_reply(1, 2)",
    "return {KEYS, ARGV, #KEYS, #ARGV}",
    "return function() end",
    "return {err=1}",
    "return {ok=1}",
    "return {double=1.5}",
    "return _G",
    "return setmetatable({}, {__index=function() return 'x' end})",
    # Commands
    "return redis.call('set', KEYS[1], ARGV[1])",
    "return redis.call('get', KEYS[1])",
    "return redis.call('get', 'nothing')",
    "return redis.call('get', 'nothing') == false",
    "return redis.call('incrby', KEYS[2], 5)",
    "return redis.call('set', KEYS[1], 3.5) and redis.call('get', KEYS[1])",
    "return redis.call('set', KEYS[1], 10000000000000000) and redis.call('get', KEYS[1])",
    "return redis.call('set', KEYS[1], 123456789012345678) and redis.call('get', KEYS[1])",
    "return redis.call('set', KEYS[1], 0.1) and redis.call('get', KEYS[1])",
    "return redis.call('set', KEYS[1], true)",
    "return redis.call('rpush', 'list', 1, 2, 3)",
    "return redis.call('lrange', 'list', 0, -1)",
    "return redis.call('get', 'list')",
    "return redis.pcall('get', 'list')",
    "return redis.pcall('get', 'list').err",
    "local ok, e = pcall(redis.call, 'get', 'list') return {ok and 1 or 0, e.err}",
    "return redis.call('set', KEYS[1], 'x').ok",
    "return redis.call('blpop', 'nothing', 0)",
    "return redis.call('xadd', 'stream', '1-1', 'f', 'v')",
    "return redis.call('xread', 'STREAMS', 'stream', 0)",
    "redis.setresp(3) return redis.call('xread', 'STREAMS', 'stream', 0).map.stream",
    "return redis.call('xread', 'BLOCK', 1, 'STREAMS', 'stream', 0)",
    "return redis.call('xgroup', 'create', 'stream', 'group', 0)",
    "return redis.call('XREADGROUP', 'GROUP', 'group', 'ann', 'STREAMS', 'stream', '>')",
    "return redis.call('XREADGROUP', 'GROUP', 'group', 'ann', 'STREAMS', 'stream', '>')",
    "return redis.call('xreadgroup', 'group', 'group', 'block', 'streams', 'stream', '>')",
    "return redis.call('xreadgroup', 'group', 'x', 'streams', 'block', 1, 'streams', 's', '>')",
    "return redis.call('zadd', 'scores', 1.5, 'a', 2, 'b')",
    "return redis.call('zrange', 'scores', 0, -1, 'withscores')",
    "return redis.call('zscore', 'scores', 'a')",
    "return redis.call('hset', 'hash', 'f', 1)",
    "return redis.call('hgetall', 'hash')",
    "return redis.call('ping')",
    "return redis.call('echo', 'x')",
    "return redis.call()",
    "return redis.pcall()",
    "return redis.call({})",
    "return redis.call('set', 'x', {})",
    "return redis.call('nonsense')",
    "return redis.call('get')",
    "return redis.call('get', 1, 2, 3)",
    "return redis.call('multi')",
    "return redis.call('eval', 'return 1', 0)",
    "return redis.call('set', KEYS[1], '\\0\\255') and redis.call('strlen', KEYS[1])",
    "return redis.call('set', KEYS[1], 'kept') and redis.call('get')",
    "return redis.call('get', KEYS[1])",
    LOCK,
    # Missing names, and things that must not be changed
    "return nonsense",
    "nonsense = 1",
    "local x = nil return x.y",
    "return 1 +",
    "error('mine')",
    "error({err='MINE broke'})",
    "return io",
    "return type(redis)",
    "redis.call = 1",
    "string.sub = 1",
    "return ('x'):rep(3)",
    "return string.format('%05.2f|%s|%q', 3.14159, 'x', 'a\"b')",
    "return {string.byte('abc', 1, -1)}",
    "return table.concat({1, 2, 3}, ',')",
    "local t = {3, 1, 2} table.sort(t) return t",
    "return {math.floor(2.5), math.max(1, 5), math.fmod(7, 3)}",
    "math.randomseed(42) return {math.random(100), math.random(1000)}",
    "math.randomseed(7) return tostring(math.random())",
    "return math.random(5, 5)",
    "return math.random(0)",
    "return loadstring('return KEYS[1]')()",
    "local t = {} for k, v in pairs({a=1, b=2, c=3, d=4}) do t[#t+1] = k end return t",
    "return {pcall(function() error('x') end)}",
    "return {select('#', 1, 2, 3), select(2, 'a', 'b')}",
    "return tostring(nil) .. tostring(true) .. tostring(1.5)",
    "return redis.sha1hex('')",
    "return redis.sha1hex()",
    "return redis.log(redis.LOG_WARNING, 'x')",
    "return redis.log(9, 'x')",
    "return redis.log('x')",
    "return {redis.LOG_DEBUG, redis.LOG_WARNING, redis.REPL_ALL}",
    "return redis.setresp(4)",
    # cjson
    "return cjson.encode({1, 2, {a='x'}, 'y/z', true})",
    "return cjson.encode({a=cjson.null})",
    "return cjson.encode({})",
    "return cjson.encode({[1]=1, [3]=3})",
    "return cjson.encode({[1]=1, [30]=3})",
    "return cjson.encode({[1.5]=1})",
    "return cjson.encode(1/3)",
    "return cjson.encode(1e20)",
    "return cjson.encode(0/0)",
    "return cjson.encode('\"\\\\\\n\\1\\127\\195\\188')",
    "return cjson.encode(function() end)",
    "return cjson.decode('[1, 2.5, \"x\", null, true, {\"a\": [1]}]')[2] .. ''",
    "return cjson.decode('{\"a\": {\"b\": [10, 20]}}').a.b",
    "return cjson.decode('\"\\\\u00fc\\\\ud83d\\\\ude00\\\\n\"')",
    "return cjson.decode('[null]')[1] == cjson.null",
    "return cjson.decode('[1,]')",
    "return cjson.decode('{\"a\" 1}')",
    "return cjson.decode('')",
    "return cjson.decode('[1] 2')",
    "return cjson.decode('nul')",
    "return type(cjson.decode('null'))",
    # cmsgpack
    "return cmsgpack.pack({1, 2, 3})",
    "return cmsgpack.pack({a=1})",
    "return cmsgpack.pack(1, -1, 127, 128, 255, 256, 65535, 65536, 4294967296, -32, -33, -129)",
    "return cmsgpack.pack(-32769, -2147483649, 1.5, 0.1, true, false, nil, 'x', ('y'):rep(40))",
    "return cmsgpack.pack(('y'):rep(300))",
    "return {cmsgpack.unpack(cmsgpack.pack(1, -1, 65536, -4294967297, 'x', {1, {2}}, 7.0))}",
    "return cmsgpack.unpack(cmsgpack.pack({a={b='c'}})).a.b",
    "return tostring(cmsgpack.unpack(cmsgpack.pack(0.1)))",
    "return cmsgpack.unpack('\\193')",
    "return cmsgpack.unpack('\\146\\1')",
    "return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 1)}",
    "return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 2, 0)}",
    # bit
    "return {bit.band(255, 15), bit.bor(1, 2), bit.bxor(3, 1), bit.bnot(0), bit.tobit(2^32 - 1)}",
    "return {bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-256, 4), bit.rol(1, 33)}",
    "return {bit.ror(1, 1), bit.bswap(1), bit.tohex(255), bit.tohex(255, 4), bit.tohex(255, -2)}",
    # struct
    "return struct.pack('>HLbsi2', 1, 2, -3, 'text', 5)",
    "return struct.pack('<!4bi', 1, 2)",
    "return {struct.unpack('>HLbs', struct.pack('>HLbs', 1, 2, -3, 'text'))}",
    "return {struct.unpack('bc0', struct.pack('bc0', 3, 'abc'))}",
    "return {struct.size('>HL'), struct.size('!bi'), struct.size('c5')}",
    "return struct.unpack(('b'):rep(9000), ('x'):rep(9000))",
    "return {pcall(struct.unpack, ('b'):rep(99999), ('x'):rep(99999))}",
    "return tostring(struct.unpack('d', struct.pack('d', 0.1)))",
    # The first line
    "#!lua\nreturn 1",
    "#!lua flags=no-writes\nreturn redis.call('set', KEYS[1], 1)",
    "#!lua flags=nonsense\nreturn 1",
    "#!python\nreturn 1",
]  # fmt: skip


@pytest.fixture(params=[1, 5, 7, 8])
def any_level(node: FakeNode, request) -> None:
    node.store.agree(node.store.agreement._replace(level=request.param))


@pytest.fixture
def wire(redis_client):
    require_version(redis_client, *REDIS_7, *REDIS_8, because="Valkey rewords errors")
    redis_client.flushall()
    redis_client.script_flush()
    made = Wire(redis_client)
    yield made
    made.socket.close()


@pytest.mark.parametrize("level", [2, 3, 5])
def test_scripts_answer_as_those_of_redis(
    node: FakeNode, redis_client, wire: Wire, level: int
) -> None:
    require_version(redis_client, "Redis 7.0", because="these levels keep its answers")
    node.store.agree(node.store.agreement._replace(level=level))
    differing = []
    for script in SCRIPTS:
        words = ["eval", script, "2", "k1", "k2", "v1", "v2"]
        mine, theirs = PLACE.sub(b"", encode(node.ask(*words))), PLACE.sub(b"", wire.ask(*words))
        if mine != theirs:
            differing.append((script, mine, theirs))
    assert not differing, "\n".join(
        f"{script}\n   here  {mine!r}\n   redis {theirs!r}" for script, mine, theirs in differing
    )


def test_scripts_answer_at_level_7_as_at_level_6() -> None:
    old, new = at_level(6), at_level(7)
    for script in SCRIPTS:
        words = ["eval", script, "2", "k1", "k2", "v1", "v2"]
        assert PLACE.sub(b"", encode(new.ask(*words))) == PLACE.sub(b"", encode(old.ask(*words)))


@pytest.mark.long
def test_scripts_answer_as_those_of_redis_7_4(redis_7_4) -> None:
    redis_7_4.flushall()
    node, wire, differing = node_like(redis_7_4), Wire(redis_7_4), []
    with wire.socket:
        for script in SCRIPTS:
            words = ["eval", script, "2", "k1", "k2", "v1", "v2"]
            if PLACE.sub(b"", encode(node.ask(*words))) != PLACE.sub(b"", wire.ask(*words)):
                differing.append(script)
    assert differing == ["return redis.log(9, 'x')"]  # "Invalid debug level", as in 7.0


def test_a_loaded_script_is_found_by_its_name(node: FakeNode) -> None:
    sha = node.run("script", "load", LOCK)
    node.run("set", "lock", "mine")
    assert node.run("evalsha", sha.upper(), "1", "lock", "other") == 0
    assert node.run("evalsha", sha, "1", "lock", "mine") == 1
    assert node.run("script", "exists", sha, "0" * 40) == [1, 0]
    with pytest.raises(NoScript, match="No matching script"):
        node.run("evalsha", "0" * 40, "0")
    node.run("script", "flush")
    assert node.run("script", "exists", sha) == [0]


def test_scripts_come_with_a_snapshot(node: FakeNode) -> None:
    sha = node.run("script", "load", LOCK)
    node.run("set", "lock", "mine")
    other = FakeNode()
    for item in node.store.dump_items():
        other.store.load_item(*item)
    assert list(other.store.data) == ["lock"]
    assert other.run("evalsha", sha, "1", "lock", "mine") == 1


@pytest.mark.from_source
def test_the_oldest_scripts_make_room(node: FakeNode, monkeypatch) -> None:
    monkeypatch.setattr(scripts, "SCRIPTS_BYTES_MAX", 25)
    first, second, third = (node.run("script", "load", f"return {n}{n}") for n in (1, 2, 3))
    assert node.run("script", "exists", first, second, third) == [0, 1, 1]
    with pytest.raises(CommandError, match="a script may have 25 characters, this has 30"):
        node.run("script", "load", "--" + 28 * "x")


@pytest.mark.from_source
@pytest.mark.usefixtures("any_level")
def test_a_script_that_does_not_end_is_ended(node: FakeNode, monkeypatch) -> None:
    """The script cannot catch this with pcall, and its earlier writes make no difference."""
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", 100_000)
    renew_engines(monkeypatch)
    endless = "function() while true do end end"
    for call in (f"pcall({endless})", f"xpcall({endless}, function() return 'mine' end)"):
        script = f"redis.call('incr', 'n') while true do {call} end"
        with pytest.raises(ReplyError, match="ended after 100000 steps"):
            node.run("eval", script, "0")
    assert node.run("get", "n") == "2"
    assert node.run("eval", "return 1", "0") == 1


@pytest.mark.from_source
@pytest.mark.usefixtures("any_level")
def test_memory_ends_a_script_alike_whatever_ran_before(node: FakeNode, monkeypatch) -> None:
    """A script that needs more memory than the shared interpreter has gets its own interpreter.

    Its commands still run only once.
    """
    monkeypatch.setattr(old_scripts, "SHARED_BYTES_MAX", 2 * MIB)
    monkeypatch.setattr(engine, "SCRIPT_MEMORY_BYTES_MAX", 8 * MIB)
    monkeypatch.setattr(old_scripts, "SCRIPT_MEMORY_BYTES_MAX", 8 * MIB)
    renew_engines(monkeypatch)
    large = """
        local before, drawn = redis.call('incr', KEYS[1]), math.random(1000000)
        local kept = {}
        for n = 1, tonumber(ARGV[1]) do kept[n] = ('x'):rep(1000) .. n end
        return {before, redis.call('incr', KEYS[1]), drawn}
    """
    first, second, drawn = node.run("eval", large, "1", "n", "4000")
    assert (first, second) == (1, 2)
    node.index -= 1  # the same entry again, so the same random numbers
    assert node.run("eval", large, "1", "n", "10") == [3, 4, drawn]
    with pytest.raises(CommandError, match="takes more than 8 MiB"):
        node.run("eval", large, "1", "n", "100000")
    assert node.run("get", "n") == "5"
    caught = "return {pcall(function() local t = {} for n = 1, 1e9 do t[n] = n end end)}"
    with pytest.raises(CommandError, match="takes more than 8 MiB"):
        node.run("eval", caught, "0")


@pytest.mark.parametrize(
    ("script", "trouble"),
    [
        ("return {unpack({1, 2}, 0, 2147483647)}", "too many results to unpack"),
        ("return {unpack({1, 2}, -2147483648)}", "too many results to unpack"),
        ("return ('a'):rep(300000):find(('a?'):rep(300000))", "pattern too complex"),
    ],
)
@pytest.mark.usefixtures("any_level")
def test_no_script_ends_its_process(node: FakeNode, script: str, trouble: str) -> None:
    """With the stock Lua 5.1 library, these scripts would overflow the stack."""
    with pytest.raises(ReplyError, match=trouble):
        node.run("eval", script, "0")
    long = "return ARGV[1]:find(ARGV[1], 1, true) + #{unpack({1, 2, 3}, 2, '3')}"
    assert node.run("eval", long, "0", "a?" * 10_000) == 3


@pytest.mark.from_source
@pytest.mark.usefixtures("any_level")
def test_a_text_is_compiled_alike_whatever_ran_before(node: FakeNode, monkeypatch) -> None:
    monkeypatch.setattr(old_scripts, "SHARED_BYTES_MAX", 2 * MIB)
    monkeypatch.setattr(engine, "SCRIPT_MEMORY_BYTES_MAX", 8 * MIB)
    monkeypatch.setattr(old_scripts, "SCRIPT_MEMORY_BYTES_MAX", 8 * MIB)
    renew_engines(monkeypatch)
    large = f"return #'{'x' * MIB}'"
    assert node.run("eval", large, "0") == MIB
    assert node.run("script", "load", f"{large} + 1")
    compiled = 'local made, trouble = loadstring("return \'" .. ARGV[1] .. "\'") return #made()'
    assert node.run("eval", compiled, "0", "x" * MIB) == MIB
    with pytest.raises(CommandError, match="takes more than 8 MiB"):
        node.run("eval", f"return #'{'x' * 8 * MIB}'", "0")


@pytest.mark.long
def test_numbers_do_not_follow_the_locale_of_the_process(tmp_path: Path) -> None:
    """In a German locale, `0.5 .. ''` would be `0,5`, and JSON fractions would fail to parse."""
    script = "return {0.5 .. '', string.format('%.1f', 1.5), cjson.decode('[2.5]')[1] .. ''}"
    program = f"""if True:
        import locale
        from tests.unit.commands.fake_node import FakeNode
        locale.setlocale(locale.LC_ALL, "de_DE.UTF-8")
        assert locale.localeconv()["decimal_point"] == ","
        print(FakeNode().run("eval", {script!r}, "0"))
        assert locale.str(0.5) == "0,5"
    """
    made = ["localedef", "-i", "de_DE", "-f", "UTF-8", str(tmp_path / "de_DE.UTF-8")]
    if shutil.which("localedef") is None or subprocess.run(made, capture_output=True).returncode:
        pytest.skip("this system makes no German locale")
    environment = {**os.environ, "LOCPATH": str(tmp_path)}
    done = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, text=True
    )
    assert done.stdout == "['0.5', '1.5', '2.5']\n", done.stderr


ESCAPES = [
    "return redis.call.__class__",
    "return redis.sha1hex.__globals__",
    "return struct.pack.__self__",
    "return getmetatable('').__index",
    "return getfenv",
    "return python",
    "return require",
    "return string.dump(function() end)",
    "return loadstring('\\27Lua')()",
    "return newproxy",
    "return debug",
    "return STRING_STOP",
]
ONLY_IN_AN_OWN_HEAP = [
    "return setmetatable({}, {__mode = 'k'})",
    "return coroutine",
    "return collectgarbage('count')",
    "local t = {} t[{}] = 1 t[{}] = 2 for k in pairs(t) do return 1 end",
    "return table.foreach({[{}] = 1, [{}] = 2}, function() return 1 end)",
    "return cmsgpack.pack({[{}] = 1, [{}] = 2})",
]


@pytest.mark.usefixtures("any_level")
@pytest.mark.parametrize("script", ESCAPES)
def test_nothing_leads_out_of_a_script(node: FakeNode, script: str) -> None:
    with pytest.raises(ReplyError):
        node.run("eval", script, "0")


@pytest.mark.parametrize("script", ONLY_IN_AN_OWN_HEAP)
def test_a_shared_interpreter_refuses_what_could_differ(node: FakeNode, script: str) -> None:
    with pytest.raises(ReplyError):
        node.run("eval", script, "0")
    node.store.agree(node.store.agreement._replace(level=5))
    node.run("eval", script, "0")


@pytest.mark.usefixtures("any_level")
def test_a_script_leaves_nothing_for_the_next(node: FakeNode) -> None:
    node.run("eval", "table.insert(redis, 'x') rawset(string, 'left', 1) return 1", "0")
    assert node.run("eval", "return {redis[1] or 0, rawget(string, 'left') or 0}", "0") == [0, 0]


@pytest.mark.usefixtures("any_level")
def test_no_address_is_seen(node: FakeNode) -> None:
    assert node.run("eval", "return tostring({}) .. tostring(redis.call)", "0") == "tablefunction"


def test_a_read_only_script_may_scan_but_not_write(node: FakeNode) -> None:
    node.run("set", "k", "v")
    assert node.run("eval_ro", "return redis.call('get', KEYS[1])", "1", "k") == "v"
    assert node.run("eval_ro", "return redis.call('scan', 0)[2]", "0") == ["k"]
    with pytest.raises(ReplyError, match="SCAN gives other pages on other nodes"):
        node.run("eval", "return redis.call('scan', 0)", "0")
    with pytest.raises(ReplyError, match="Write commands are not allowed from read-only"):
        node.run("eval_ro", "return redis.call('del', KEYS[1])", "1", "k")


def test_an_interpreter_gives_its_memory_back_at_once() -> None:
    """It may hold 256 MB, and Python's garbage collector runs late when it sees few new objects."""
    gc.disable()
    try:
        one = engine.Interpreter(MIB)
        one._running.journal = FakeNode()  # compiled classes take no weak references
        part = weakref.ref(one._running.journal)
        del one
        assert part() is None
    finally:
        gc.enable()


LEVEL_3 = r"""
return {true, false, {double=1.5}, {map={a=1}}, {set={x=true}}, {set={}}, {big_number='123'}}
return {{verbatim_string={string='x', format='txt'}}, {verbatim_string={string='', format='md'}}}
return {{verbatim_string={string='x'}}, {big_number=1}, {set=1}, {ok='a\nb'}, {err='A b\nc'}}
redis.call('sadd', 's', 'x') return {redis.call('smembers', 's'), redis.call('sscan', 's', 0)}
redis.call('hset', 'h', 'f', 1) return {redis.call('hgetall', 'h'), redis.call('hscan', 'h', 0)}
redis.call('zadd', 'z', 1.5, 'a') return redis.call('zrange', 'z', 0, -1, 'withscores')
return {type(redis.call('get', 'none')), redis.call('zscore', 'z', 'a'), redis.call('get', 'none')}
return {redis.error_reply('MINE broke'), redis.error_reply('ERR x'), redis.error_reply('-MINE')}
return {redis.error_reply(''), redis.error_reply('a b\r\n'), redis.error_reply(1)}
return {redis.status_reply(), redis.acl_check_cmd('set', 'k', 1)}
return redis.acl_check_cmd()
return redis.acl_check_cmd('nonsense')
return redis.acl_check_cmd('get', {})
local f = coroutine.wrap(function(a) return coroutine.yield(a + 1) * 2 end) return {f(1), f(5)}
return {coroutine.resume(coroutine.create(function() return redis.call('ping') end))}
local c = coroutine.create(function() error('x', 0) end) return {coroutine.resume(c)}
local c = coroutine.create(function() end) coroutine.resume(c) return {coroutine.resume(c)}
local j = cjson.new() j.encode_number_precision(3) return {j.encode(1/3), cjson.encode(1/3)}
local j = cjson.new() j.encode_sparse_array(true) return j.encode({[30]=1})
local j = cjson.new() j.encode_invalid_numbers('null') return j.encode({1/0, j.null})
local j = cjson.new() j.encode_invalid_numbers(true) return j.encode({-1/0})
local j = cjson.new() j.decode_max_depth(1) return j.decode('[[1]]')
local j = cjson.new() j.decode_invalid_numbers(false) return j.decode('0x10')
return {cjson.encode_max_depth(), cjson.encode_sparse_array()}
cjson.encode_number_precision(20)
local t = {'1', 'return '} return load(function() return table.remove(t) end)()
return {type(collectgarbage('count')), type(gcinfo()), collectgarbage()}
return {xpcall(function() error('x', 0) end, function(raised) return raised .. 'y' end)}
table.insert(nil, 1)
string.format('%d', 'x')
""".strip().splitlines()


@pytest.mark.parametrize("level", [3, 5, 7])
@pytest.mark.parametrize("client", [2, 3])
@pytest.mark.parametrize("inside", [2, 3])
def test_values_convert_as_in_redis(node, wire: Wire, client: int, inside: int, level: int) -> None:
    node.store.agree(node.store.agreement._replace(level=level))
    wire.ask("hello", str(client))
    mine, theirs = {}, {}
    for script in LEVEL_3:
        words = ["eval", f"redis.setresp({inside}) {script}", "0"]
        mine[script] = PLACE.sub(b"", encode(node.ask(*words), client))
        theirs[script] = PLACE.sub(b"", wire.ask(*words))
    assert mine == theirs


@pytest.mark.parametrize("level", [3, 5, 7])
def test_json_settings_end_with_the_script(node: FakeNode, level: int) -> None:
    node.store.agree(node.store.agreement._replace(level=level))
    script = "return cjson.encode(1.125)"
    assert node.run("eval", f"cjson.encode_number_precision(2) {script}", "0") == "1.1"
    assert node.run("eval", script, "0") == "1.125"


def test_a_script_can_ask_what_its_user_may_do(node: FakeNode) -> None:
    node.store.agree(node.store.agreement._replace(level=3))
    node.run("acl", "setuser", "u", "+eval", "+get", "~a*")
    ask = ["raft.as", "u", "eval", "return redis.acl_check_cmd(unpack(ARGV))", "0"]
    assert [node.run(*ask, *line.split()) for line in ("get a", "get b", "del a")] == [
        1,
        None,
        None,
    ]
