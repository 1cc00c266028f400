"""The entries of a move, applied by hand in the orders that faults produce."""

import argparse
import asyncio
import binascii
from random import Random
from unittest.mock import AsyncMock, Mock

import pytest

from pyraft_fast import RaftNode, raft
from pyraft_fast._base.serialization import packb
from pyraft_fast._commands.admin.shared_settings import SHARE
from pyraft_fast._commands.handlers.specs import spec_for
from pyraft_fast._commands.spec import READ, SPECS, WRITE
from pyraft_fast._commands.variants import Variant
from pyraft_fast._native._routing import CROSS_SLOT, NO_SLOT, slot_of
from pyraft_fast._server.groups import chunks, keys
from pyraft_fast._server.groups.backups import BackupParts
from pyraft_fast._server.groups.codec import encode
from pyraft_fast._server.groups.edits import EditRecorder
from pyraft_fast._server.groups.mover import Transfer
from pyraft_fast._server.groups.router import Router
from pyraft_fast._server.groups.shared import SharedState, content_of
from pyraft_fast._server.groups.slot_checks import confined_for_log, slot_checked
from pyraft_fast._server.groups.slots import ALL, NONE, Slots
from pyraft_fast._server.groups.state import GroupMember, Listing
from pyraft_fast._server.groups.topology import Report
from pyraft_fast._storage.snapshot import read_items
from pyraft_fast._store.agreement import Agreement, HandlerVersion
from pyraft_fast._store.script_limits import BASE_STEPS, base_steps
from pyraft_fast._tools.console.members import command_of
from pyraft_fast._tools.data.rebalance import plan
from pyraft_fast.errors import ClusterDown, CommandError, ConfigError, Moved, ReplyError, TryAgain
from tests.e2e.groups.moves import UPPER
from tests.e2e.groups.moves import moving as moving


def take(source, target):
    source.log("freeze", 1)
    target.log("put", "g0", 1, target.state.incoming.chunks, source.changes(), True)


def test_keys_are_hidden_until_they_are_taken_and_after_they_are_given(moving):
    source, target = moving
    hidden = ["dbsize", "keys *", "scan 0", "randomkey", "raft.evict allkeys a"]
    assert list(map(target.run, hidden)) == [0, [], ["0", []], None, 0]
    take(source, target)
    assert (target.run("get a"), target.run("pttl a"), source.run("get b")) == ("1", 100, "1")
    with pytest.raises(Moved):
        source.run("get a")
    source.log("finish", 1, True, "", False)
    assert list(map(source.run, hidden)) == [1, ["b"], ["0", ["b"]], "b", 0]


@pytest.mark.parametrize("removal", ["del a", "raft.evict allkeys a", "move a 1", "expiry"])
def test_a_key_that_goes_after_it_was_copied_stays_gone(moving, removal):
    source, target = moving
    source.store.begin(1100) if removal == "expiry" else source.run(removal)
    take(source, target)
    assert target.run("get a") is None


def test_an_address_is_named_only_once_its_group_has_confirmed_it(moving):
    source, target = moving
    take(source, target)
    source.log("finish", 1, True, "", False)
    restarted = Router(source.store, source.command_gate, lambda: None)
    restarted.load()
    assert isinstance(restarted.refusal(slot_of("a")), ClusterDown)
    moved = [GroupMember("1", "127.0.0.1:9")]
    source.log("register", 1, Listing("g1", moved), False)
    for router in (source.router, restarted):
        assert isinstance(router.refusal(slot_of("a")), ClusterDown)
        router.topology.receive(1, Report(moved))
        assert str(router.refusal(slot_of("a"))).endswith("127.0.0.1:9")


def test_a_late_chunk_changes_nothing(moving):
    source, target = moving
    sent = [(source.run("incr a"), source.changes()) for _ in range(2)]
    for place in (1, 2, 1):
        target.log("put", "g0", 1, place, sent[place - 1][1], False)
    with pytest.raises(TryAgain):
        target.log("put", "g0", 1, 4, source.changes(), True)
    take(source, target)
    assert target.run("get a") == "3"


def test_only_the_target_ends_a_frozen_attempt(moving):
    source, target = moving
    attempt = source.state.export
    source.log("freeze", 1)
    source.log("abort", 1, "", True)
    source.log("cancel")
    for line, error in (("get a", Moved), ("flushall", TryAgain)):
        with pytest.raises(error):
            source.run(line)
    source.log("finish", 1, target.log("settle", "g0", 1, ""), "", True)
    target.log("drop", target.state.stale_version, chunks.take_names(["a"]), True)
    for group, *late in (
        (target, "import", attempt),
        (target, "put", "g0", 1, 1, source.changes(), True),
        (source, "freeze", 1),
    ):
        with pytest.raises(TryAgain):
            group.log(*late)
    assert (source.run("get a"), target.state.owned) == ("1", NONE)
    assert source.state.history[0].phase == "cancelled"


def test_slots_return_only_when_their_old_keys_are_gone(moving):
    source, target = moving
    take(source, target)
    source.log("finish", 1, target.log("settle", "g0", 1, ""), "", True)
    target.log("plan", [(0, UPPER)])
    target.log("export")
    with pytest.raises(TryAgain):
        source.log("import", target.state.export)
    drop = "drop", source.state.stale_version, chunks.take_names(["a"]), True
    source.log(*drop)
    source.log("import", target.state.export)
    with pytest.raises(TryAgain):
        source.log(*drop)


@pytest.mark.parametrize("flushed", [0, 1])
def test_a_flush_ends_the_attempt(moving, flushed):
    source, target = moving
    moving[flushed].run("flushall")
    with pytest.raises(TryAgain):
        source.log("freeze", 1)
        target.log("put", "g0", 1, 1, source.changes(), True)


def test_a_key_that_is_too_large_is_named(moving, monkeypatch):
    monkeypatch.setattr(chunks, "MOVED_KEY_BYTES_MAX", 50)
    moving[0].run("set d " + "x" * 50)
    with pytest.raises(CommandError, match="key 'd' has more than 50"):
        moving[0].changes()


def test_a_backup_has_each_key_once_whenever_a_move_ends(moving, tmp_path):
    source, target = moving
    source.run("incr a")
    before, whole = [source.save(tmp_path / "0"), target.save(tmp_path / "1")], str(tmp_path / "w")

    def backed_up(*paths):
        parts = BackupParts()
        for path in paths:
            parts.add(path)
        if parts.wanted():
            return parts.wanted()
        parts.merge(whole)
        return [(item.key, item.value) for item in read_items(whole) if item.key in ("a", "b")]

    assert backed_up(*before) == [("a", "2"), ("b", "1")]
    take(source, target)
    target.run("incr a")
    frozen, taken = source.save(tmp_path / "2"), target.save(tmp_path / "3")
    source.log("finish", 1, True, "", False)
    given = source.save(tmp_path / "4")
    assert backed_up(given, before[1]) == [1]
    for paths in ((before[0], taken), (frozen, taken), (given, before[1], taken)):
        assert backed_up(*paths) == [("b", "1"), ("a", "3")]


@pytest.mark.parametrize("handler", [lambda node, words: None, SPECS["set"].function])
def test_handlers_whose_keys_the_nodes_have_not_agreed_on_are_refused(moving, handler):
    put = confined_for_log(moving[0].router, Variant.of(spec_for("put", handler, WRITE, 3, 3)), 0)
    run = slot_checked(moving[0].router, put.spec, put.function, True)
    with pytest.raises(CommandError, match="its keys are not known"):
        run(moving[0].node, ["put", "a", "1"])


def test_the_session_of_a_handler_goes_with_its_slot(moving):
    source = moving[0]
    source.store.agree(Agreement(8, {"put": HandlerVersion(1, 0, False, layout=(2, 2, 1, 0, 1))}))
    run = slot_checked(source.router, SPECS["raft.once"], lambda node, words: True, True)
    for session, key in (("leaves", "a"), ("stays", "b")):
        assert run(source.node, ["raft.once", session, 1, 5000, "PUT", "value", key])
    assert list(source.router.touched.sessions) == ["leaves"]
    source.log("freeze", 1)
    with pytest.raises(Moved):
        run(source.node, ["raft.once", "leaves", 1, 5000, "PUT", "value", "a"])


def test_scripts_stay_in_their_slot_however_often_they_call_a_command(moving):
    source = moving[0]
    script = "redis.call('incr',KEYS[1]);return(redis.call('incr',ARGV[1]))"
    assert source.run(f"eval {script} 1 b b") == 3
    for line in (f"eval {script} 1 b c", f"eval {script} 1 c b"):
        with pytest.raises(ReplyError, match="same slot"):
            source.run(line)
    assert source.run(f"eval {script} 1 d {{d}}2") == 1
    assert list(source.router.touched.keys) == ["d", "{d}2"]  # the move must copy these
    source.log("freeze", 1)
    with pytest.raises(ReplyError, match="non local key"):
        source.run("eval redis.call('incr','d') 0")


def test_routes_agree_with_the_keys_of_commands_that_count_them():
    """The oracle is `keys_of`: a route must give the one slot of those keys, or say that they have
    none or several."""
    rng, table = Random(1), bytearray(16384)
    names = [name for name, one in SPECS.items() if one.keys.count_at and keys.has_keys(name)]
    pool = ["0", "1", "1", "2", "3", "9", "10", "01", "-1", "", "é", 1, b"1", "{k}a", "{k}b", "x"]
    assert {"evalsha", "lmpop", "zunionstore"} <= set(names)
    for _ in range(20_000):
        words = [rng.choice(names), *rng.choices(pool, k=rng.randrange(7))]
        slots = set(map(slot_of, keys.keys_of(words[0], words))) or {NO_SLOT}
        expected = slots.pop() if len(slots) == 1 else CROSS_SLOT
        assert keys.make_route(words[0], table).slot(words) == expected, words


def test_every_command_on_data_has_a_rule():
    """A new command without keys needs a `keyspace` or a `group_refusal`, or belongs here."""
    uses_no_keys = [
        "function",
        "publish",
        "raft.clock",
        "raft.end",
        "raft.repair",
        "raft.shutdown",
        "raft.state",
        "raft.timer",
        "raft.timers",
        "script",
    ]
    known = {
        *uses_no_keys,
        *(name for name, one in SPECS.items() if one.grouping.keyspace or one.grouping.refusal),
    }
    names = {name for name, command in SPECS.items() if command.kind in (READ, WRITE)}
    assert not {name for name in names - known if not keys.has_keys(name)}


def test_slots_of_keys_follow_the_specification():
    """The oracle is the rule of Redis Cluster, written out with the standard library's CRC16."""
    rng = Random(1)
    for _ in range(3000):
        key = bytes(rng.choices(b"{}ab\0\xc3\xa9", k=rng.randrange(8)))
        tag, closed, _ = key.partition(b"{")[2].partition(b"}")
        slot = binascii.crc_hqx(tag if tag and closed else key, 0) % 16384
        assert slot_of(key) == slot_of(key.decode("utf-8", "surrogateescape")) == slot


@pytest.mark.parametrize("before, after, moved", [(3, 3, 0), (3, 4, 4096), (4, 3, 4096)])
def test_rebalancing_moves_as_few_slots_as_possible(before, after, moved):
    owned = dict.fromkeys(range(after), NONE) | {n: Slots.share(n, before) for n in range(before)}
    steps = plan(owned, range(after, before))
    for source, target, slots in steps:
        assert not slots - owned[source]
        owned[source], owned[target] = owned[source] - slots, owned[target] | slots
    assert all(len(owned[number]) - len(ALL) // after in (0, 1) for number in range(after))
    assert sum(len(step.slots) for step in steps) == moved


@pytest.mark.parametrize(
    "given, error",
    [
        ({"group_count": 2}, "name it with --group"),
        ({"group_number": 1}, "--group-seeds"),
        ({"group_number": 0, "password": "pw"}, "--cluster-secret-file"),
    ],
)
def test_settings_that_do_not_fit_groups_are_refused(given, error):
    with pytest.raises(ConfigError, match=error):
        RaftNode("1", "127.0.0.1:5010", **given)


def test_flags_of_a_program_do_not_divide_its_cluster():
    parser = argparse.ArgumentParser()
    parser.add_argument("--group-count")
    parser.add_argument("--group-number")
    args = raft.parse_default_args(parser, ["-a", "127.0.0.1:5010", "--group-number", "0"])
    given = raft.settings_of(args)
    assert (given["group_count"], given["group_number"]) == (1, None)


def test_fields_keep_their_time_whatever_a_handler_has_stored_in_them(moving):
    source, target = moving
    for group in moving:
        group.store.agree(Agreement(4))
    source.router.touched = EditRecorder()
    source.run("hsetex {a}h px 100 fields 1 f v")
    source.store.find("{a}h")["f"] = (1, 2)
    take(source, target)
    assert target.run("hpttl {a}h fields 1 f") == [100]


def test_a_group_adopts_the_budget_of_scripts_only_at_its_level(moving):
    source, target = moving
    source.log("change", packb([SHARE, {BASE_STEPS: "200000"}]), False)
    content = content_of(source.store)
    assert BASE_STEPS.encode() not in content  # release 0.7 fails on a setting that it lacks
    for level, steps in ((7, 0), (8, 200_000)):
        target.store.agree(Agreement(level))
        target.log("adopt", encode(SharedState(source.state.directory, content, 200_000)))
        assert base_steps(target.store.databases) == steps


def test_no_slot_moves_to_a_group_that_has_yet_to_rise(moving):
    source, _ = moving
    links = Mock(call=AsyncMock(return_value=10))  # the target's level
    with pytest.raises(TryAgain, match="has yet to rise"):
        asyncio.run(Transfer(Mock(router=source.router), links, Mock()).run())
    assert links.call.await_count == 1


def test_a_program_gets_the_flags_behind_two_dashes():
    command = command_of(["app.py", "--", "--groups", "2"], ["-i", "1"], 1)
    assert command[1:] == ["app.py", "--groups", "2", "-i", "1"]
