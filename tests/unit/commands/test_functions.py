"""Functions against redis-server: libraries, calls, errors and payloads."""

import re
from typing import Any

import pytest

from pyraft_fast._base.limits import LIBRARIES_BYTES_MAX
from pyraft_fast._commands.lua.engine import FLAGS
from pyraft_fast._native._rdb import crc64
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.codes import LIBRARY
from pyraft_fast._store.libraries import Libraries
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import text
from pyraft_fast.errors import StorageError
from tests.support.peers import REDIS_7, REDIS_8, require_version
from tests.unit.commands.fake_node import FakeNode, shown
from tests.unit.commands.random_commands import Command
from tests.unit.commands.redis_replies import of_redis

HEAD = "#!lua name=lib\n"
PLACE = re.compile(r" script: \w+, on @user_\w+:\d+.")  # unknown after `return f()`
TWO = (
    HEAD + "local function get(keys) return redis.call('get', keys[1]) end\n"
    "redis.register_function('put', function(keys, args)\n"
    "  return redis.call('set', keys[1], args[1]) end)\n"
    "redis.register_function{function_name='look', callback=get, description='looks',\n"
    "  flags={'no-writes', 'allow-stale'}}"
)
CODES = [
    "return 1", "#!lua\nx", "#!lua name=\nx", "#!lua name=a-b\nx", "#!js name=a\nx",
    "#!lua name=a foo=b\nx", "#!lua name=a name=b\nx", "#!lua name=a", "#! name=z\nx", "#!\nx",
    "#!LUA NAME='a'\nredis.register_function('f', function() end)",
    *[
        HEAD + code
        for code in (
            "", "return 1", "foo(", "foo()", "error('x')", "redis.call('get', 'a')",
            "local x = KEYS", "foo = 1", "redis.log(1, 'x')", "local x = math.random()",
            "local x = redis.LOG_DEBUG",
            "redis.x = 1", "local x = redis.sha1hex", "local x = server", "local x = tonumber",
        )
    ],
    *[
        f"{HEAD}redis.register_function{arguments}"
        for arguments in (
            "()", "('f')", "('f', 1)", "(1, function() end)", "('f-g', function() end)",
            "('', function() end)", "('f', function() end, 1)", "{}", "{function_name='f'}",
            "{callback=function() end}", "{function_name='f', callback=1}", "{1}", "(1)",
            "{function_name=1, callback=function() end}", "({}, function() end)",
            "{function_name='f', callback=function() end, foo=1}",
            "{function_name='f', callback=function() end, flags={'x'}}",
            "{function_name='f', callback=function() end, flags='x'}",
            "{function_name='f', callback=function() end, flags={1}}",
            "{function_name='f', callback=function() end, flags={a='no-writes'}}",
            "{function_name='f', callback=function() end, description=1}",
            "{function_name='f', callback=function() end, description={}}",
            "('f', function() end) redis.register_function('f', function() end)",
            "('f', function() end) redis.register_function('g', 'x')",
        )
    ],
    TWO,
]  # fmt: skip
BODIES = [
    "return redis.call('set', keys[1], args[1])", "return redis.call('incr', keys[1])",
    "return redis.pcall('incr', keys[1])", "error('x')", "error({err='MY x'})", "return foo",
    "return redis.error_reply('MY x')", "return KEYS[1]", "return ARGV", "foo = 1",
    "redis.register_function('q', function() end)", "return register('q', function() end)",
    "return redis.call('fcall', 'f', '0')", "return redis.call('foo')", "local x; return x.y",
    "return {#keys, #args, redis.sha1hex(''), cjson.encode({1}), type(redis.register_function)}",
    "return loadstring('return redis.call(\"get\", \"k\")')()", "return {keys, args}",
]  # fmt: skip
AROUND: list[Command] = [
    ["function", "load", TWO], ["function", "load", TWO], ["function", "load", "replace", TWO],
    ["function", "load", "x", TWO], ["function", "load"], ["function", "load", "replace", "y", "z"],
    ["function", "load", "#!lua name=b\nredis.register_function('Put', function() end)"],
    ["fcall", "PUT", "1", "k", "v"],
    ["fcall_ro", "look", "1", "k"], ["fcall_ro", "put", "1", "k", "v"], ["fcall", "put", "x"],
    ["fcall", "put", "-1"], ["fcall", "put", "3", "a"], ["fcall", "none", "x"], ["fcall", "put"],
    ["function", "list"], ["function", "list", "withcode"], ["function", "list", "libraryname"],
    ["function", "list", "LIBRARYNAME", "l*", "WITHCODE"], ["function", "list", "x"],
    ["function", "list", "libraryname", "x*"], ["function", "list", "withcode", "withcode"],
    ["function", "stats"], ["function", "kill"], ["function", "x"],
    ["function", "stats", "x"], ["function", "delete"], ["function", "delete", "none"],
    ["function", "delete", "lib"], ["function", "delete", "lib"], ["function", "flush", "x"],
    ["function", "flush", "async"], ["function", "dump"], ["function", "restore", "x" * 20],
    ["function", "restore", ""], ["function", "restore"],
    ["eval", "return redis.call('fcall', 'f', '0')", "0"],
    ["eval", "return redis.register_function", "0"],
]  # fmt: skip


@pytest.fixture(params=[2, 5, 7])
def ours(redis_client: Any, request) -> FakeNode:
    redis_client.flushall()
    redis_client.function_flush()
    node = FakeNode()
    node.store.agree(Agreement(level=request.param))
    return node


def is_function(part: Any) -> bool:
    return isinstance(part, list) and part[:1] == ["name"]


def plain(value: Any) -> Any:
    """A reply in its RESP2 shape. Functions and flags are sorted, as Redis has its own order."""
    if isinstance(value, dict):
        return [plain(part) for pair in value.items() for part in pair]
    if isinstance(value, (str, int, type(None))):
        return value
    parts = [plain(part) for part in value]
    is_listed = all(part in FLAGS if type(part) is str else is_function(part) for part in parts)
    return sorted(parts) if is_listed else parts


def same(node: FakeNode, client: Any, command: Command) -> None:
    """Run a command on both sides, which must agree."""
    theirs, reply = of_redis(client, command), node.ask(*command)
    if isinstance(reply, Exception):
        assert isinstance(theirs, tuple), (command, reply, theirs)
        assert PLACE.sub("", shown(reply)[1:].removeprefix("ERR ")) == PLACE.sub("", theirs[1])
    else:
        mine = text(reply) if isinstance(reply, bytes) else plain(reply)
        assert mine == plain(theirs), command


def test_libraries_are_loaded_or_refused_as_in_redis(ours: FakeNode, redis_client: Any) -> None:
    require_version(redis_client, *REDIS_7, *REDIS_8, because="one of these ends Valkey 9.1")
    for code in CODES:
        if ours.store.level >= 4 and code.endswith("server"):
            continue  # Valkey has that name
        same(ours, redis_client, ["function", "load", code])
        same(ours, redis_client, ["function", "list", "withcode"])
        same(ours, redis_client, ["function", "flush"])


def test_functions_answer_as_in_redis(ours: FakeNode, redis_client: Any) -> None:
    require_version(redis_client, *REDIS_7, *REDIS_8, because="Valkey rewords errors")
    for body in BODIES:
        for flags in ("", "flags={'no-writes'}"):
            code = (
                f"{HEAD}local register = redis.register_function\n"
                "register{function_name='f', callback=function(keys, args)\n"
                f"{body}\nend, {flags}}}"
            )
            same(ours, redis_client, ["function", "load", "replace", code])
            same(ours, redis_client, ["fcall", "f", "1", "k", "v"])
    assert ours.data == {"k": "v"}


def test_function_subcommands_answer_as_in_redis(ours: FakeNode, redis_client: Any) -> None:
    require_version(redis_client, "Redis 7.0", because="a dump names its RDB version")
    for command in AROUND:
        same(ours, redis_client, command)


def test_each_side_restores_what_the_other_dumps(ours: FakeNode, redis_client: Any) -> None:
    if ours.store.level == 2:
        require_version(redis_client, *REDIS_7, because="level 2 refuses the newest formats")
    long = HEAD.replace("lib", "long") + "-- " + "abc " * 9000 + "\n"
    long += "redis.register_function('f', function() return 1 end)"
    redis_client.function_load(TWO)
    one = text(redis_client.function_dump())
    redis_client.function_load(long)
    theirs = text(redis_client.function_dump())  # compressed
    redis_client.function_flush()
    for policy in ([], [], ["append"], ["replace"], ["flush"], ["x"]):
        same(ours, redis_client, ["function", "restore", one, *policy])
    same(ours, redis_client, ["function", "flush"])
    same(ours, redis_client, ["function", "restore", theirs])
    assert {one.name: one.code for one in ours.store.libraries.known.values()} == {
        "lib": TWO,
        "long": long,
    }
    redis_client.function_flush()
    redis_client.function_restore(ours.run("function", "dump"))
    assert redis_client.fcall("f", 0) == 1
    other = HEAD.replace("lib", "other") + "redis.register_function('f', function() end)"
    same(ours, redis_client, ["function", "flush"])
    same(ours, redis_client, ["function", "load", other])
    same(ours, redis_client, ["function", "restore", theirs, "replace"])  # `f` is in both
    assert list(ours.store.libraries.known) == ["other"]


@pytest.mark.parametrize("data", [b"\xf5\x05ab", b"\xf5", b"\xf5\xc3\x02\x05\x20\x09", b"\x00"])
def test_a_broken_payload_is_refused(ours: FakeNode, data: bytes) -> None:
    data += b"\x0a\x00"
    whole = text(data + crc64(data).to_bytes(8, "little"))
    assert shown(ours.ask("function", "restore", whole)) in (
        "-ERR failed loading functions payload",
        "-ERR given type is not a function",
    )


def test_a_function_keeps_no_state_between_calls(ours: FakeNode) -> None:
    code = "local n = 0 redis.register_function('f', function() n = n + 1 return n end)"
    ours.run("function", "load", HEAD + code)
    assert [ours.run("fcall", "f", 0) for _ in range(3)] == [1, 1, 1]


def test_a_reply_is_read_without_its_metatable(ours: FakeNode) -> None:
    """Otherwise the metatable of `_G` would raise an error for missing names."""
    ours.run("function", "load", HEAD + "redis.register_function('f', function() return _G end)")
    for command in (["fcall", "f", 0], ["eval", "return _G", 0]):
        assert ours.ask(*command) == []


def test_libraries_have_a_limit(ours: FakeNode) -> None:
    filler = "-- " + "x" * (LIBRARIES_BYTES_MAX // 2) + "\n"
    code = filler + "redis.register_function('f', function() end)"
    assert ours.run("function", "load", HEAD + code) == "lib"
    other = HEAD.replace("lib", "b") + code.replace("'f'", "'g'")
    assert "characters together" in str(ours.ask("function", "load", other))
    assert ours.run("function", "load", "replace", HEAD + code) == "lib"


def test_libraries_come_back_from_a_snapshot(ours: FakeNode) -> None:
    ours.run("function", "load", TWO)
    again = Store()
    for item in ours.store.dump_items():
        again.load_item(*item)
    assert again.libraries.known == ours.store.libraries.known
    assert again.libraries.find("LOOK") == ours.store.libraries.find("look")
    again.clear()
    assert not again.libraries.known
    with pytest.raises(StorageError, match="malformed"):
        again.load_item("a", LIBRARY, ["x"], None)
    assert Libraries().dump() == {}
