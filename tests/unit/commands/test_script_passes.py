"""One pass over a script's data finishes with any priced command, and an endless loop does not."""

import pytest

from pyraft_fast._commands.lua import engine
from pyraft_fast._commands.lua.script_run import SCRIPT_COMMANDS
from pyraft_fast._store.agreement import LEVEL
from tests.support.samples import sample
from tests.unit.commands.engines import renew_engines
from tests.unit.commands.fake_node import at_level

pytestmark = pytest.mark.from_source

BASE = 100_000
COUNT = 300  # each element of `ids` pays for a third of a percent of the base
SHARED_COUNT = 100_000

# How to fill an element's own key, and the keys that all elements share. `#` is the element.
OWN = {
    "text": "set text# " + "x" * 2000,
    "number": "set number# 1",
    "hll": "pfadd hll# a b",
    "hash": "hset hash# f 1 g 2",
    "list": "rpush list# 3 1 2",
    "set": "sadd set# 1 2 3",
    "zset": "zadd zset# 1 a 2 b",
}
SHARED = {
    "places": lambda node: [node.run("geoadd", "places", f"{n}", "1", f"p{n}") for n in range(30)],
    "queue": lambda node: node.run("rpush", "queue", *map(str, range(SHARED_COUNT))),
    "jobs": lambda node: node.run("xgroup", "create", "jobs", "workers", "0", "mkstream"),
}

# What a script does for each element.
CALLS = [
    "setrange new# 100000 x", "incrbyfloat number# 1.5", "setbit new# 1000000 1", "bitcount text#",
    "bitpos text# 0", "bitop or new# text# text#", "bitfield new# set u8 1000000 1", "randomkey",
    "copy set# new# replace", "scan 0 count 100", "dump zset#", "restore new# 0 DUMPED replace",
    "restore-asking new# 0 DUMPED replace", "zscan zset# 0", "hscan hash# 0", "sscan set# 0",
    "geoadd new# 1 1 a", "geopos places p1", "geosearch places frommember p1 byradius 1 km",
    "geosearchstore new# places frommember p1 byradius 1 km", "georadius places 1 1 1 km",
    "georadiusbymember places p1 1 km", "georadius_ro places 1 1 1 km",
    "georadiusbymember_ro places p1 1 km", "hincrbyfloat hash# f 1.5", "hrandfield hash#",
    "hexpire hash# 100 fields 2 f g", "hpexpire hash# 100000 fields 2 f g",
    "hexpireat hash# 4000000000 fields 2 f g", "hpexpireat hash# 4000000000000 fields 2 f g",
    "hpersist hash# fields 2 f g", "httl hash# fields 2 f g", "hpttl hash# fields 2 f g",
    "hexpiretime hash# fields 2 f g", "hpexpiretime hash# fields 2 f g",
    "hgetdel hash# fields 2 f g", "hgetex hash# ex 100 fields 2 f g",
    "hsetex hash# ex 100 fields 2 f 1 g 2", "pfadd new# a b c d e", "pfcount hll# absent#",
    "pfmerge new# hll#", "lrem queue 1 #", "linsert queue after 5 x", "lpos queue #",
    "lpos queue 99990 rank -1", "lpos queue none maxlen 10", "sinter set# set#",
    "sunion set# absent#", "sdiff set# absent#", "sinterstore new# set# set#",
    "sunionstore new# new# set#", "sdiffstore new# set# absent#", "sintercard 2 set# set#",
    "sort list# store new#", "sort_ro list#", "xpending jobs workers idle 5 - + 10",
    "lcs text# text# len", "zunion 2 zset# set#", "zinter 2 zset# zset#", "zdiff 2 zset# set#",
    "zunionstore new# 2 new# zset#", "zinterstore new# 2 zset# zset#",
    "zdiffstore new# 2 zset# set#", "zintercard 2 zset# zset#", "zrangestore new# zset# 0 -1",
]  # fmt: skip
WHOLE_PASSES = {"keys"}  # one call is a pass over all data


@pytest.fixture(autouse=True)
def small_base(monkeypatch):
    monkeypatch.setattr(engine, "SCRIPT_STEPS_MAX", BASE)
    renew_engines(monkeypatch)


def node_for(call, count, level=LEVEL):
    """A node with `count` elements in `ids`, and the other keys that a call names."""
    node = at_level(level)
    node.run("rpush", "ids", *map(str, range(count)))
    node.run("set", "sample", "1")
    for name, line in OWN.items():
        for number in range(count) if f" {name}#" in call else ():
            node.run(*line.replace("#", str(number)).split())
    for name, fill in SHARED.items():
        if name in call.split():
            fill(node)
    return node


def run(node, loop, call):
    """Run a script that makes a call three times in a loop, which sets `id`."""
    words = ", ".join(f"'{word}'" for word in call.split()).replace("#'", "' .. id")
    line = f"redis.call({words.replace(repr('DUMPED'), 'dumped')}) "
    start = "local ids = redis.call('lrange', 'ids', 0, -1) "
    start += "local dumped = redis.call('dump', 'sample') "
    repeats = 1 if call.startswith("lrem") else 3  # a second LREM would read the whole list
    return node.ask("eval", f"{start} {loop} {line * repeats} end return 'done'", "0")


def test_every_command_with_a_price_is_tried():
    priced = {command.name for command in SCRIPT_COMMANDS.values() if command.price or command.pads}
    assert priced - {call.split()[0] for call in CALLS} == WHOLE_PASSES


@pytest.mark.parametrize("call", sample(20, CALLS))
def test_one_pass_is_never_stopped(call):
    assert run(node_for(call, COUNT), "for _, id in ipairs(ids) do", call) == "done"


@pytest.mark.parametrize("call", CALLS)
def test_an_endless_loop_ends(call):
    call = call.replace("queue", "ids")  # a long list would buy a long loop
    reply = run(node_for(call, 3), "local id = 1 while true do", call)
    assert "the script was ended" in str(reply)


def test_level_10_still_stops_where_it_did():
    call = "pfmerge new# hll#"
    reply = run(node_for(call, COUNT, level=10), "for _, id in ipairs(ids) do", call)
    assert "the script was ended" in str(reply)


def test_a_stopped_script_gets_no_allowance_from_what_it_has_left():
    node = at_level(LEVEL)
    script = "while true do redis.call('rpush', 'list', 1) redis.call('pfcount', 'none') end"
    lengths = []
    for _ in range(3):
        node.ask("eval", script, "0")
        lengths.append(node.run("llen", "list"))
    assert lengths == [lengths[0], 2 * lengths[0], 3 * lengths[0]]


@pytest.mark.parametrize("call", [call for call in CALLS if "queue" in call])
def test_a_search_near_an_end_is_cheap_however_long_the_list(call):
    node = node_for(call, 1)
    loop = "for id = 0, 4999 do" if call.startswith("lrem") else "for _ = 1, 2000 do local id = 5"
    assert run(node, loop, call) == "done"


def test_bitpos_pays_only_for_the_way_to_its_match():
    node = at_level(LEVEL)
    for number in range(2000):
        node.run("setbit", "bits", str(number * 400), "1")
    script = "for byte = 0, 99950, 50 do redis.call('bitpos', 'bits', 1, byte) end return 'done'"
    assert node.ask("eval", script, "0") == "done"
