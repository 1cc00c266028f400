"""When automatic snapshots are due."""

import time
from itertools import pairwise
from pathlib import Path

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.handlers.databases import database_0
from pyraft_fast._server.snapshots import policy, replay_cost
from pyraft_fast._server.snapshots.policy import LogGrowth, bytes_left, share_of_limit
from tests.unit.server.fake import FakeLog, eventually, running, service

LOG_MAX = 1200


def start_seconds(nid: str, members: str, commands_per_second: int) -> list[int]:
    """When a node starts its snapshots, under steady writes."""
    starts, commands = [], 0
    for second in range(10 * LOG_MAX // commands_per_second):
        commands += commands_per_second
        assert commands <= LOG_MAX
        share = share_of_limit(nid, members, second * 1000)
        if bytes_left(LogGrowth(commands, 0, 0, 0), 0, LOG_MAX, share) <= 0:
            starts.append(second)
            commands = 0
    return starts


@pytest.mark.parametrize("members", ["ab", "cab"])
def test_nodes_take_turns(members: str) -> None:
    starts = sorted(second for nid in members for second in start_seconds(nid, members, 1))
    assert len(starts) >= 10 * len(members)
    assert min(later - earlier for earlier, later in pairwise(starts)) >= 15


def test_nodes_start_at_different_entries_if_the_log_grows_fast() -> None:
    assert len({start_seconds(nid, "abc", 100)[0] for nid in "abc"}) == 3


def test_a_single_node_uses_its_whole_limit() -> None:
    assert start_seconds("a", "a", 1)[0] == LOG_MAX - 1


@pytest.mark.parametrize(
    ("seconds", "snapshot_mib", "log_max", "is_due"),
    [
        (4, 0, None, False),
        (5, 0, None, True),
        (19, 1000, None, False),
        (21, 1000, None, True),
        (99, 0, 1000, False),
    ],
)
def test_a_snapshot_is_due_when_replaying_costs_more_than_loading(
    seconds: float, snapshot_mib: int, log_max: int | None, is_due: bool
) -> None:
    left = bytes_left(LogGrowth(10, MIB, 10, seconds), snapshot_mib * MIB, log_max, 1)
    assert (left <= 0) == is_due


@pytest.mark.parametrize("commands", [["TOIL"], ["SELECT 1", "TOIL"], ["MULTI", "TOIL", "EXEC"]])
def test_slow_writes_lead_to_a_snapshot_and_slow_reads_do_not(
    commands: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(policy, "REPLAY_SECONDS_MIN", 0.1)
    monkeypatch.setattr(replay_cost, "UPDATE_SECONDS", 0)
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        node.worker.handler["toil"] = [database_0(lambda *_: time.sleep(0.1)), "we", 0, 0]
        node.worker.handler["ponder"] = [lambda *_: time.sleep(0.1), "r", 0, 0]
        saving = service(node).saving

        def forks_after(*lines: str) -> int:
            for line in lines:
                client.ask(line)
            node.in_loop(saving.write_if_due)
            return saving.writer.forks

        assert forks_after("SET k 1", "PONDER") == 0
        assert forks_after(*commands) == 1
        eventually(lambda: log.snapshots)
        assert forks_after("SET k 2") == 1
