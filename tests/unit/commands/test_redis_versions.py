"""Commands act as in Redis 7.0 below level 6, and as in 7.4 from that level on."""

import random
import shlex
from typing import Any

import pytest

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store.agreement import Agreement
from tests.unit.commands.fake_node import FakeNode, shown
from tests.unit.commands.redis_replies import of_redis, ours
from tests.unit.commands.redis_versions import CHANGES, is_7_4, node_like


def at_level(level: int) -> FakeNode:
    node = FakeNode()
    node.store.agree(Agreement(level))
    return node


@pytest.mark.parametrize(("lines", "old", "new"), CHANGES, ids=range(len(CHANGES)))
def test_answer_changes_at_level_6(reference: Any, lines: str, old: Any, new: Any) -> None:
    commands = [shlex.split(line) for line in lines.split(";")]
    for node, wanted in ((at_level(5), old), (at_level(6), new)):
        assert [ours(node, command) for command in commands][-1] == wanted
    reference.flushall()
    theirs = [of_redis(reference, command) for command in commands][-1]
    assert theirs == (new if is_7_4(reference) else old)


def test_scripts_pass_numbers_as_in_redis(reference: Any) -> None:
    node, rng = node_like(reference, 5), random.Random(1)
    for power in range(-12, 30):
        number = f"{rng.randint(-9999, 9999) // 10 ** rng.randint(0, 3)}e{power}"
        command = ["eval", "return redis.call('echo', ARGV[1] + 0)", "0", number]
        mine, theirs = ours(node, command), of_redis(reference, command)
        # Redis' algorithm does not always find the shortest digits, as in 9.999999999999999e+22.
        assert mine == theirs or (float(mine) == float(theirs) and len(theirs) > len(mine) + 9)


@pytest.mark.parametrize(
    ("level", "text"),
    [
        (5, "The user executing the script can't run this command or subcommand"),
        (6, "ACL failure in script: User u has no permissions to run the 'get' command"),
    ],
)
def test_script_is_refused_in_the_words_of_its_level(level: int, text: str) -> None:
    node = at_level(level)
    node.run("acl", "setuser", "u", "on", "+eval")
    call = ["raft.as", "u", "eval", "return redis.pcall('get', 'k')"]
    assert ours(node, [*call, "0"]) == ("error", text)
    assert ("No permissions to access a key" in ours(node, [*call, "1", "k"])[1]) == (level == 6)


def test_polling_consumer_needs_a_log_entry_only_every_ten_seconds() -> None:
    words = ["xreadgroup", "group", "g", "c", "block", "0", "streams", "s", ">"]
    noop: Any = SPECS["xreadgroup"].no_op.answer
    old, node = at_level(5), at_level(6)
    for one in (old, node):
        one.run("xgroup", "create", "s", "g", "$", "mkstream")
    assert isinstance(noop(old, words), Wait)
    for _ in range(2):
        assert noop(node, words) is NotImplemented
        assert isinstance(node.run(*words), Wait)
        node.clock_ms += 9_999
        assert shown(node.run("xinfo", "consumers", "s", "g"))[0]["idle"] == 9_999
        assert isinstance(noop(node, words), Wait)
        node.clock_ms += 1
        node.store.begin_read(node.clock_ms)


def test_reader_that_waits_for_the_last_entry_gets_only_that() -> None:
    node = at_level(6)
    wait = node.run("xread", "block", "0", "streams", "s", "+")
    for entry_id in ("1-1", "2-1"):
        node.run("xadd", "s", entry_id, "f", "v")
    assert wait.room("s", node.data["s"])
    assert shown(node.run(*wait.words)) == [["s", [["2-1", ["f", "v"]]]]]
