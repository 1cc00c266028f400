"""The serving loop's work per command: single rules, and random scripts on which the compiled code
must match its sources."""

import os
import subprocess
import sys
from typing import Any

import pytest

import tests
from pyraft_fast._commands.spec import WRITE, CommandSpec
from pyraft_fast._native import _entry
from pyraft_fast._native._resp import encode_command
from pyraft_fast._server.apply.applier import PIGGYBACKED, NodeFailure
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.connections.connection_state import WaitReason
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.rounds import Rounds
from pyraft_fast.errors import InvariantError, RaftException
from tests import ROOT
from tests.support.turn_digest import SEEDS, lower, play
from tests.support.turn_world import LOW_BOUNDS, ME, START, ScriptedNode


@pytest.mark.from_source
def test_compiled_modules_behave_like_their_sources() -> None:
    """Each script gives a digest of everything observable. The oracle is the digest from the Python
    sources, and a child process computes that of the compiled modules."""
    code = (
        "from pyraft_fast._server.clients.connections import connection\n"
        "assert connection.__file__.endswith('.so')\n"
        "from tests.support.turn_digest import SEEDS, play\n"
        "for seed in range(SEEDS): print(play(seed))"
    )
    env = {**os.environ, tests.SOURCES: "0"}
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, env=env, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr[-3000:]
    compiled = done.stdout.split()
    differs = [seed for seed in range(SEEDS) if play(seed) != compiled[seed]]
    assert not differs, f"of {SEEDS} scripts these take another way: {differs}"


def test_a_long_pipeline_is_taken_in_pieces() -> None:
    words = [["ping"], ["set", "ok"], ["get", "one"], ["get", "raft"]]
    data = b"".join(encode_command(words[number % 4]) for number in range(5000))
    world = ScriptedNode()
    world.come(0, data, [60_000] * 5)
    for _ in range(100):  # it stops reading now and then
        for step in (world.turn_ends, world.applied, world.settle):
            step()
        world.confirm(0, False)
        world.settle()
        world.come(0, b"", [60_000] * 5)
    assert world.slots[0].answered == 3750  # immediate replies are not counted
    assert not world.slots[0].waiting


# The log


def logged(world: ScriptedNode, **values: Any) -> None:
    """Add commands that return or raise their value. `world.log` records which ran, and where."""

    def function(node: Any, words: list[str]) -> Any:
        world.log.append((*words, world.applier.position))
        value = values[words[0]]
        if isinstance(value, BaseException):
            raise value
        return value

    for name in values:
        world.dispatch_table[name] = BoundCommand.for_calls(
            CommandSpec(name, kind=WRITE), function, {}
        )


def make_read(world: ScriptedNode, name: str) -> None:
    write = world.dispatch_table[name]
    world.dispatch_table[name] = write.as_read(write.function)


def ran(world: ScriptedNode) -> list[Any]:
    return [entry for entry in world.log if entry[0] in "abcdemrv"]


def test_the_log_runs_every_command_at_its_place() -> None:
    world = ScriptedNode()
    logged(world, a=1, b=RaftException("no"), c=SystemExit(2), d=ValueError())
    world.foreign([(0, [name]) for name in "abcda"])
    assert ran(world) == [(name, number) for number, name in enumerate("abcda")]
    assert (world.applier.index, world.applier.commands) == (1, 5)


@pytest.mark.parametrize("is_own", [False, True])
def test_a_handler_out_of_memory_stops_the_node(is_own: bool) -> None:
    world = ScriptedNode()
    logged(world, a=1, m=MemoryError(), d=3)
    commands: list[Any] = [(0, ["a"]), (0, ["m"]), (0, ["d"])]
    with pytest.raises(NodeFailure, match="out of memory in handler 'm'"):
        if is_own:
            for _, words in commands:
                world.proposer.write(world.call, words, 0)
            world.turn_ends()
            world.applied()
        else:
            world.foreign(commands)
    assert ran(world) == [("a", 0), ("m", 1)]
    assert world.call.waiting == (2 if is_own else 0)


def test_replies_go_to_the_sender_of_each_command() -> None:
    world = ScriptedNode()
    logged(world, a="A", r="R", v=ValueError("odd"), e=RaftException("no"))
    make_read(world, "r")
    line, call = world.slots[0], world.call
    line.send(["a", "1"], ["r", "1"], ["v", "1"])
    for name in "ae":
        world.proposer.write(call, [name], 0)
    world.turn_ends()
    world.applied()
    assert bytes(line.out) == (
        b"$1\r\nA\r\n$1\r\nR\r\n-ERR handler 'v' failed: ValueError: odd\r\n"
    )
    assert [entry[-1] for entry in ran(world)] == [0, PIGGYBACKED | 1, 1, 2, 3]
    told = [entry[-1] for entry in world.log if entry[0] == "call"]
    assert told == ["A", ("RaftException", "no")]
    assert world.senders_to_flush == [line, call]
    assert (line.waiting, line.answered, call.waiting, line.needs_flush) == (0, 3, 0, True)


def test_a_piggybacked_read_that_runs_out_of_memory_fails_alone() -> None:
    """Like any read, it has changed nothing, and other nodes do not run it."""
    world = ScriptedNode()
    logged(world, a="A", m=MemoryError())
    make_read(world, "m")
    line = world.slots[0]
    line.send(["a", "1"], ["m", "1"])
    world.turn_ends()
    world.applied()
    assert bytes(line.out).startswith(b"$1\r\nA\r\n-ERR handler 'm' failed: MemoryError")


@pytest.mark.parametrize(
    ("names", "text"),
    [("aa", "an op for each command"), ("", "a command for each op")],
    ids=["more", "less"],
)
def test_an_entry_of_this_node_holds_what_was_sent(names: str, text: str) -> None:
    world = ScriptedNode()
    logged(world, a=1)
    world.proposer.write(world.call, ["a"], 0)
    world.turn_ends()
    batch = _entry.Batch()
    for name in names:
        batch.add([name], 0)
    with pytest.raises(InvariantError, match=text):
        world.record(ME, START, 1, batch.count, batch.take())


def test_a_copy_of_an_entry_changes_nothing_and_a_gap_is_an_error() -> None:
    world = ScriptedNode()
    world.foreign([(0, ["set", "ok"])])
    record = _entry.seal(_entry.KIND_COMMANDS, 1, 1, 10, 0, 0, 0, 0, b"")
    world.applier.record(record)
    assert (world.applier.index, world.applier.commands) == (1, 1)
    with pytest.raises(InvariantError, match="no gap in the log"):
        world.applier.record(_entry.seal(_entry.KIND_COMMANDS, 3, 1, 10, 0, 0, 0, 0, b""))
    assert world.applier.index == 1


# Reads


def test_reads_of_a_pipeline_all_count_in_their_group() -> None:
    world = ScriptedNode()
    commands = [["get", "ok"], ["ping"], ["sum", "ok"], ["get", "ok"]]
    line, group = world.slots[0], world.rounds.open
    line.send(*commands)
    assert (group.count, group.requesters, line.waiting) == (3, [line], 3)
    world.turn_ends()
    line.send(*commands)
    assert (group.count, world.rounds.open.count, line.waiting) == (3, 3, 6)
    world.confirm(0, False)
    world.settle()
    assert (line.waiting, line.answered, line.queued) == (3, 3, 3)


@pytest.mark.parametrize(("second", "is_sent"), [(0, True), (1, False)])
def test_a_batch_waits_for_the_end_of_the_turn_only_if_clients_alternate(second, is_sent):
    world = ScriptedNode()
    world.turn_ends()
    world.slots[0].dispatcher.data_received(encode_command(["ping"]))
    world.slots[second].dispatcher.data_received(encode_command(["set", "ok"]))
    assert bool(world.given) == is_sent
    world.turn_ends()
    assert len(world.given) == 1


def test_reads_are_taken_while_there_is_no_room_for_writes() -> None:
    world = ScriptedNode()
    world.proposer.flow.is_full = True
    line = world.slots[0]
    line.send(["get", "ok"], ["get", "ok"], ["set", "ok"], ["get", "ok"])
    # It keeps the write, and takes nothing after it.
    assert (line.waiting, line.state.wait) == (3, WaitReason.PROPOSER)


def test_a_change_of_level_in_a_pipeline_counts_from_there() -> None:
    world = ScriptedNode()
    line = world.slots[0]
    line.send(["level", "ok", "2"], *[["get", "ok"]] * 6)
    assert (world.rounds.open.count, line.waiting, line.answered) == (0, 0, 6)  # asked once
    world.levels[2].is_current = None
    line.send(["get", "ok"], ["get", "ok"], ["level", "ok", "1"], ["get", "ok"])
    assert (world.rounds.open.count, line.waiting, line.state.wait) == (2, 2, WaitReason.ANSWERS)
    world.turn_ends()
    world.confirm(0, False)
    world.settle()
    assert (world.rounds.open.count, line.waiting, line.answered) == (0, 0, 9)


def test_a_refused_group_answers_with_its_error() -> None:
    world = ScriptedNode()
    line = world.slots[0]
    line.send(["get", "ok"], ["get", "ok"])
    world.turn_ends()
    world.front.gate.loading = True  # an error needs no data
    world.confirm(0, True)
    world.settle()
    assert line.answered == 2
    assert ("line 0", "write", b"-CLUSTERDOWN no majority\r\n" * 2) in world.log
    assert not [entry for entry in world.log if entry[0] == "host"]
    assert not world.front.reader.reading


def test_reads_of_a_turn_are_in_one_group_with_each_origin_once_in_a_row() -> None:
    world = ScriptedNode()
    one, two, _ = world.slots
    begun: list[Any] = []
    rounds = Rounds("linearizable", begun.append)
    group = rounds.open
    for requester in (one, one, two, one):
        assert rounds.join(requester) is group
    assert (begun, group.requesters, group.count) == ([group], [one, two, one], 4)
    assert rounds.take() is group
    other = rounds.open
    one.read_mode.rounds = rounds
    one.send(["get", "ok"], ["get", "ok"])
    assert (begun, other.requesters, other.count) == ([group, other], [one], 2)


def test_reads_go_on_behind_an_answer_past_the_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    lower(monkeypatch, LOW_BOUNDS)
    world = ScriptedNode()
    line = world.slots[0]
    line.read_mode = world.levels[1]  # its reads run at once
    most = LOW_BOUNDS["pipeline_commands_max"]
    words = [["set", "huge"], *[["ping"]] * (most - 1), *[["get", "ok"]] * 3]
    world.come(0, b"".join(map(encode_command, words)), [4000])
    assert (line.waiting, line.state.wait, line.answered) == (1, WaitReason.ANSWERS, 0)
    world.turn_ends()
    world.applied()  # its reply alone exceeds the pause limit
    world.settle()
    assert (line.is_answered(), line.answered, line.is_reading) == (True, 4, True)


BIG_READS = 12  # 300 bytes each; together they exceed every lowered output limit


@pytest.mark.parametrize("level", [0, 1])
@pytest.mark.parametrize(
    "words",
    [
        [["set", "ok"], *[["get", "big"]] * BIG_READS],
        [*[["get", "big"]] * BIG_READS, ["set", "ok"]],
        [["set", "ok"], ["get", "big"]] * BIG_READS,
        [["once", "nil"], *[["get", "big"]] * BIG_READS],
    ],
    ids=["behind", "before", "between", "behind one taken for idle"],
)
def test_reads_around_a_write_wait_for_a_slow_client(
    monkeypatch: pytest.MonkeyPatch, words: list[list[str]], level: int
) -> None:
    lower(monkeypatch, {**LOW_BOUNDS, "pipeline_commands_max": 100})
    world = ScriptedNode()
    line = world.slots[0]
    line.read_mode = world.levels[level]
    world.stall(0)
    world.come(0, b"".join(map(encode_command, words)), [4000])
    for _ in range(3 * BIG_READS):
        for step in (world.turn_ends, world.applied, world.settle):
            step()
        world.confirm(0, False)
        world.settle()
        most = LOW_BOUNDS["output_bytes_pause"] + 300 * (LOW_BOUNDS["batch_reads_max"] + 1)
        assert line.client.unread <= most + 100
        world.drain(0)
        world.stall(0)
    assert (line.answered, line.is_answered()) == (len(words), True)
    ran = [entry[1] for entry in world.log if entry[0] == "host"]
    assert ran == words


def test_a_few_reads_are_piggybacked_on_the_write_before_them() -> None:
    world = ScriptedNode()
    most = bounds.batch_reads_max
    words = [["set", "ok"], *[["get", "ok"]] * most]
    world.slots[0].send(*words)
    assert len(world.proposer.open.ops) == len(words)
    assert (world.rounds.open.count, world.slots[0].piggybacks) == (0, most)


def test_a_waiting_reader_is_marked_once_when_its_group_is_confirmed() -> None:
    world = ScriptedNode()
    one, two, three = world.slots
    for line in (one, three):
        line.send(["get", "ok"])
    group = world.rounds.open
    group.requesters[:] = [one, two, one, three]  # two was answered in another way
    three.wake([])
    senders_to_flush: list[Any] = []
    group.confirm(senders_to_flush)
    assert (senders_to_flush, group.requesters, group.confirmed) == ([one], [], True)
    assert (one.needs_flush, two.needs_flush) == (True, False)
