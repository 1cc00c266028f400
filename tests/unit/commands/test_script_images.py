"""A run starts from an image that has what its script names, and can load the rest."""

import logging

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.lua import engine
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import ReplyError
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import at_level

NAMES = """
_G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getmetatable ipairs load
loadstring math next os pairs pcall rawequal rawget rawset redis select server setmetatable string
struct table tonumber tostring type unpack xpcall KEYS ARGV
bit.band cjson.new cjson.null cmsgpack.unpack_limit coroutine.running math.fmod os.clock redis.debug
redis.REDIS_VERSION_NUM server.set_repl string.gfind struct.size table.foreach table.getn
"""


@pytest.mark.parametrize("name", NAMES.split())
def test_a_script_reaches_a_global_as_at_level_6(name: str) -> None:
    first, rest = name[0], name[1:]
    for expression in (
        f"{name}--[[]]",
        f"loadstring('return {first}' .. '{rest}')()",
        f"_G['{first}' .. '{rest.partition('.')[0]}']",
    ):
        script = f"return type({expression})"
        assert at_level(LEVEL).run("eval", script, "0") == at_level(6).run("eval", script, "0")


def test_the_image_of_a_short_script_is_small() -> None:
    script = "return redis.call('incrby', KEYS[1], tonumber(ARGV[1]))"
    assert len(engine.Interpreter(MIB).check("name", script)) < 20_000


def test_a_script_collects_garbage_and_grows_tables_in_an_image_with_gaps() -> None:
    script = """
        local kept = {}
        for n = 1, 60000 do
            kept[n % 5000 + 1] = {n .. 'x'}
            rawset(redis, n % 50, n)
        end
        return {#kept, kept[1][1], redis[0], redis.call('incr', 'n')}
    """
    node = at_level(LEVEL)
    for count in (1, 2, 3):
        assert node.run("eval", script, "0") == [5000, "60000x", 60000, count]


LIBRARY = """#!lua name=lib
redis.log(redis.LOG_WARNING, 'loading')
local calls, big = 0, ('x'):rep(5000000)
redis.register_function('count', function() calls = calls + 1 return {calls, #big} end)
redis.register_function('late', function() redis.register_function('x', type) end)
"""


@pytest.mark.from_source
@pytest.mark.parametrize(("images_bytes_max", "loads"), [(8 * MIB, 1), (0, 4)])
def test_each_call_finds_its_library_as_it_was_loaded(
    images_bytes_max: int, loads: int, monkeypatch, caplog
) -> None:
    monkeypatch.setattr(engine, "IMAGES_BYTES_MAX", images_bytes_max)
    renew_engines(monkeypatch)
    node = at_level(LEVEL)
    with caplog.at_level(logging.WARNING, "pyraft_fast.scripts"):
        node.run("function", "load", LIBRARY)
        for _ in range(3):
            node.run("eval", "return 1", "0")  # takes the library's place in a small cache
            assert node.run("fcall", "count", "0") == [1, 5_000_000]
    assert caplog.text.count("loading") == loads
    with pytest.raises(ReplyError, match="attempt to call field 'register_function'"):
        node.run("fcall", "late", "0")
