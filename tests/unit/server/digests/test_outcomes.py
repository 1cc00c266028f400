"""Outcomes of a program's commands and of scripts: what they cover, and what a replay does."""

import contextlib
import os
import shlex
import sys
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from pyraft_fast import Machine, write
from pyraft_fast._commands.data import strings
from pyraft_fast._commands.lua.script_run import ScriptRun
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._native import _entry
from pyraft_fast._server.digests.comparer import DigestReport
from pyraft_fast._server.digests.running_digest import SAMPLED
from pyraft_fast._server.process.shutdown import ShutdownSequence
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._server.upgrades.programs import Functions
from pyraft_fast._storage.outcomes import RECORD_BYTES
from pyraft_fast._store.agreement import AGREE, LEVEL, Agreement
from pyraft_fast._store.script_cache import sha_of
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast.machines._machines import Machines
from tests.unit.server.fake import FakeLog, FakeNode, eventually, raise_level, service
from tests.unit.server.fake_peers import of_three, receive

pytestmark = pytest.mark.from_source

OUTSIDE = {"fee": 1}  # stands for a setting of the node
LARGE = 1000


def fee() -> int:
    return OUTSIDE["fee"]


class Bank(Machine):
    paid: dict[str, int]
    notes: dict[str, str]

    @write
    def pay(self, id: str) -> None:
        self.paid[id] = 100 - fee()

    @write
    def note(self, id: str) -> None:
        self.notes[id] = f"{'x' * 50_000}{fee()}{'x' * 50_000}"

    @write
    def check(self, id: str) -> None:
        if fee() > 1:
            raise TimeoutError

    @write
    def stamp(self, id: str) -> None:
        self.paid[id] = int(datetime(2030, 1, 1).timestamp())


def do_assign(node: Any, words: Any) -> None:
    node.data[words[1]] = [*range(LARGE), fee(), *range(LARGE)]


def do_many(node: Any, words: Any) -> None:
    for number in range(3 * LARGE):
        node.data[f"key{number}"] = fee() if number == 2 * LARGE else 0


def do_fill(node: Any, words: Any) -> None:
    node.data["shop"] = {"prices": {f"item{number}": 0 for number in range(LARGE)}}


def do_price(node: Any, words: Any) -> None:
    node.data["shop"]["prices"][words[1]] = fee()


def do_expire(node: Any, words: Any) -> None:
    node.store.set_deadline("shop", 10**15 + fee())


def do_total(node: Any, words: Any) -> int:
    """Only the order of its steps, and its answer, depend on the setting."""
    node.data["total"] = 0
    for step in (1, 2, 3) if fee() == 1 else (3, 2, 1):
        node.data["total"] += step
    if fee() == 1:
        node.data.get("shop")
    return fee()


def do_recurse(node: Any, words: Any) -> None:
    def deeper(depth: int) -> int:
        try:
            return deeper(depth + 1)
        except RecursionError:
            return depth

    node.data["depth"] = deeper(0)


HANDLERS = do_assign, do_many, do_fill, do_price, do_expire, do_total, do_recurse
SCRIPT = "EVAL \"return redis.call('hset', 'h', 'f', math.random(1e9))\" 0"


@pytest.fixture(autouse=True)
def setting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(OUTSIDE, "fee", 1)
    monkeypatch.setattr(ScriptRun, "draw", lambda self: fee())  # another processor


@contextlib.contextmanager
def started(folder: Path, log: FakeLog, **settings: Any) -> Iterator[FakeNode]:
    """A node with the bank and the handlers. It ends without a last snapshot, as in a crash."""
    node = FakeNode(folder, log, **settings)
    node.machines = Machines(node)
    node.machines.add(Bank)
    for handler in HANDLERS:
        node.worker.handler[handler.__name__[3:]] = [handler, "we", 0, 1]
    node.engine.start()
    try:
        yield node
    finally:
        with patch.object(ShutdownSequence, "_write_last", ShutdownSequence._end):
            node.engine.stop()


def log_at(level: int, folder: Path) -> FakeLog:
    """A log that an earlier release has begun with the same bank."""
    log, batch, node = FakeLog(), _entry.Batch(), FakeNode(folder, FakeLog())
    Machines(node).add(Bank)
    for handler in HANDLERS:
        node.worker.handler[handler.__name__[3:]] = [handler, "we", 0, 1]
    offers = Functions(node.worker_map).scan().items()
    commands = {name: offer[0] for name, offer in offers}
    batch.add([AGREE, 0, Agreement(level=level, commands=commands).encode()], SYSTEM_TARGET)
    log.append(batch.take(), 1)
    return log


def crash_after(folder: Path, *commands: str, level: int = 4, **settings: Any) -> FakeLog:
    """Follow a leader. At level 4 a replay runs the writes of machines again."""
    log = log_at(level, folder)
    for command in ("fill", *commands):
        log.append_commands(shlex.split(command))
    log.role = FOLLOWER
    assert replay(folder, log, **settings) == ("", "")
    return log


def replay(folder: Path, log: FakeLog, **settings: Any) -> tuple[str, str]:
    """Returns why the node stopped, and its warnings about outcomes."""
    with started(folder, log, **settings) as node:
        eventually(
            lambda: node.failures or service(node).replica.log.applier.index == len(log.records)
        )
        failure = node.in_loop(lambda: node.failures[0][0] if node.failures else "")
        return failure, "\n".join(line for line in node.lines if "outcome" in line)


FOLLOWER = RoleStatus("follower", 1, "2", "127.0.0.1:2", True)
MACHINE_WRITES = ["bank.pay a", "bank.note a", "bank.check a", "RAFT.ONCE s 1 2000000 bank.pay a"]
HANDLER_WRITES = ["assign a", "many", "price item500", "expire"]


def test_a_replay_with_the_same_outcomes_is_silent(tmp_path: Path) -> None:
    log = crash_after(tmp_path, *MACHINE_WRITES, *HANDLER_WRITES, SCRIPT)
    size = (tmp_path / "raft_1.outcomes").stat().st_size
    assert replay(tmp_path, log) == ("", "")
    assert (tmp_path / "raft_1.outcomes").stat().st_size == size


@pytest.mark.parametrize("command", MACHINE_WRITES)
def test_a_single_node_stops_if_a_machine_replays_differently(tmp_path: Path, command: str) -> None:
    log = crash_after(tmp_path, command)
    OUTSIDE["fee"] = 20
    failure, _ = replay(tmp_path, log)
    name = next(word for word in command.split() if word.startswith("bank."))
    assert f"in entry {len(log.records)} of the log, {name!r} has another outcome" in failure
    assert "--accept-changes" in failure
    OUTSIDE["fee"] = 1
    assert replay(tmp_path, log) == ("", ""), "the first remedy works"


def test_a_replay_of_level_5_runs_no_write_of_a_machine(tmp_path: Path) -> None:
    log = FakeLog()
    with started(tmp_path, log) as node, node.client() as client:
        assert not any(str(client.ask(command)).startswith("-") for command in MACHINE_WRITES)
    del OUTSIDE["fee"]
    assert replay(tmp_path, log) == ("", "")


def test_accepted_changes_stay_accepted(tmp_path: Path) -> None:
    log = crash_after(tmp_path, "bank.pay a")
    OUTSIDE["fee"] = 20
    failure, warnings = replay(tmp_path, log, accept_changes=True)
    assert not failure and "'bank.pay' has another outcome" in warnings
    assert replay(tmp_path, log) == ("", "")


def test_accepted_results_are_served_only_once_a_snapshot_has_them(tmp_path: Path) -> None:
    log = FakeLog()
    with started(tmp_path, log) as node, node.client() as client:
        client.ask("assign a")
    OUTSIDE["fee"] = 20
    failures = []

    def fail(writer: SnapshotWriter, *_: object) -> None:
        failures.append("no room")
        writer._finish("no room")

    with contextlib.ExitStack() as full_disk:
        full_disk.enter_context(patch.object(SnapshotWriter, "start", fail))
        with started(tmp_path, log, accept_changes=True) as node, node.client() as client:
            eventually(lambda: failures)
            assert client.ask("SET b 1").startswith("-LOADING")
            full_disk.close()
            eventually(lambda: client.ask(f"LINDEX a {LARGE}") == 20)
            assert service(node).saving.index > 0


def test_a_changed_time_zone_is_noticed(tmp_path: Path) -> None:
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "UTC")
            time.tzset()
            log = crash_after(tmp_path, "bank.stamp a")
            patch.setenv("TZ", "JST-9")
            time.tzset()
            assert "'bank.stamp' has another outcome" in replay(tmp_path, log)[0]
    finally:
        time.tzset()


def test_a_single_node_stops_if_a_script_replays_differently(tmp_path: Path) -> None:
    log = FakeLog()
    with started(tmp_path, log) as node, node.client() as client:
        fields = " ".join(f"{number} 0" for number in range(LARGE))
        raise_level(node)
        assert client.ask(f"HSET h f 0 {fields}", SCRIPT) == [LARGE + 1, 0]
    OUTSIDE["fee"] = 20
    assert f"'script {sha_of(SCRIPT.split(chr(34))[1])}' has" in replay(tmp_path, log)[0]


@pytest.mark.parametrize("command", HANDLER_WRITES)
def test_a_single_node_stops_if_a_handler_replays_differently(tmp_path: Path, command: str) -> None:
    log = crash_after(tmp_path, command, level=LEVEL)
    OUTSIDE["fee"] = 20
    failure, _ = replay(tmp_path, log)
    assert f"{command.split()[0]!r} has another outcome" in failure
    assert "--accept-changes" in failure
    assert not replay(tmp_path, log, accept_changes=True)[0]


def test_answers_and_steps_on_the_way_are_no_outcome(tmp_path: Path) -> None:
    log = crash_after(tmp_path, "total", level=LEVEL)
    OUTSIDE["fee"] = 20
    assert replay(tmp_path, log) == ("", "")


def test_recursion_ends_at_the_same_depth_whatever_the_node_is_doing(tmp_path: Path) -> None:
    with started(tmp_path, FakeLog()) as node, node.client() as client:
        raise_level(node)
        assert client.ask("recurse") is None
        alone = node.data["depth"]
        with node.client() as blocked:
            blocked.send("BLPOP nothing 0")  # entries are now applied through one more frame
            eventually(lambda: service(node).waits.waiters)
            client.ask("recurse")
        assert node.data["depth"] == alone > sys.getrecursionlimit() - 20


@pytest.mark.parametrize("fails_first", [False, True])
def test_an_unexpected_exception_in_a_built_in_command_is_an_outcome(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fails_first: bool
) -> None:
    def broken(*_: Any) -> None:
        raise ZeroDivisionError

    log = FakeLog()
    with monkeypatch.context() as patch:
        if fails_first:
            patch.setattr(strings, "integer", broken)
        with started(tmp_path, log) as node, node.client() as client:
            raise_level(node)
            client.ask("INCRBY number 5")
            node.in_loop(lambda: service(node).replica.second_passed([]))
    if not fails_first:
        monkeypatch.setattr(strings, "integer", broken)
    assert "has another outcome" in replay(tmp_path, log)[0]


def test_a_cluster_below_level_4_records_nothing(tmp_path: Path) -> None:
    log = log_at(3, tmp_path)
    log.role = FOLLOWER
    log.append_commands(shlex.split(SCRIPT))
    with started(tmp_path, log) as node:
        eventually(lambda: "h" in node.data)
        assert node.store.level == 3
        node.in_loop(lambda: service(node).replica.second_passed([]))
        assert service(node).replica.checks.monitor.running_digest.sampled[1] == 0
    assert not list(tmp_path.glob("*.outcomes*"))


def cut(path: Path) -> None:
    os.truncate(path, path.stat().st_size - 1)


def flip(path: Path) -> None:
    data = bytearray(path.read_bytes())
    for at in range(RECORD_BYTES - 10, len(data), RECORD_BYTES):
        data[at] ^= 1
    path.write_bytes(data)


@pytest.mark.parametrize("damage", [cut, flip, Path.unlink])
def test_damaged_records_raise_no_alarm(tmp_path: Path, damage: Callable[[Path], None]) -> None:
    log = crash_after(tmp_path, "bank.pay a", "bank.pay b")
    damage(tmp_path / "raft_1.outcomes")
    assert replay(tmp_path, log) == ("", "")
    OUTSIDE["fee"] = 20
    assert replay(tmp_path, log)[0], "the replay has recorded the outcomes again"


def test_entries_that_replace_lost_ones_raise_no_alarm(tmp_path: Path) -> None:
    log = crash_after(tmp_path, "bank.pay a", "SET plain 1", "bank.pay b", fsync="everysec")
    del log.records[-3:]
    log.term += 1
    log.append_commands(["set", "plain", "2"])
    log.append_commands(["bank.pay", "c"])
    log.append_commands(["bank.pay", "d"])
    assert replay(tmp_path, log) == ("", "")


def test_snapshots_keep_the_files_small(tmp_path: Path) -> None:
    with started(tmp_path, FakeLog()) as node, node.client() as client:
        raise_level(node)
        for _ in range(4):
            for _ in range(20):
                client.ask("total")
            node.engine.requests.checkpoint().get(10)
    read_at_start = [path for path in tmp_path.glob("*.outcomes*") if path.suffix != ".history"]
    kept = sum(path.stat().st_size for path in read_at_start) // RECORD_BYTES
    assert 20 <= kept < 40


def report_of(node: FakeNode, wrong: int = 0) -> DigestReport:
    running_digest = service(node).replica.checks.monitor.running_digest
    since, total = running_digest.sampled
    return DigestReport(SAMPLED, running_digest.index, (since, total ^ wrong), None, [])


def test_two_nodes_that_differ_serve_nobody_until_the_third_decides(tmp_path: Path) -> None:
    log = crash_after(tmp_path, "SET key value", level=LEVEL)
    log.role = FakeLog().role
    of_three(log)
    with started(tmp_path, log) as node, node.client() as client:
        assert client.ask("GET key") == "value"
        receive(node, "2", node.in_loop(lambda: report_of(node, wrong=1)))
        eventually(lambda: any("too few voters are running" in line for line in node.lines))
        assert node.in_loop(service(node).readiness.why_not).startswith("the node's data differ")
        client.send("GET key")
        eventually(lambda: service(node).front.gate.loading)
        receive(node, "3", node.in_loop(lambda: report_of(node)))
        assert client.reply() == "value" and not node.failures
