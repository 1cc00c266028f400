"""Runs the simulator over a few hundred seeds, and tests its own guarantees."""

import os
import subprocess
import sys
from itertools import product
from typing import Any

import pytest

from pyraft_fast._storage.disk import OsDisk
from pyraft_fast.errors import InvariantError, StorageError
from tests import ROOT
from tests.sim import Options, Violation, checks, clients, features, simulate
from tests.sim.consumers import Consumers
from tests.sim.disk import PHASES
from tests.sim.histories import Histories
from tests.sim.listeners import Listeners
from tests.sim.loop import Clock, PowerLoss, Process, World
from tests.sim.nemesis import FAULTS
from tests.sim.queues import Queues
from tests.sim.run import KINDS, Simulation
from tests.sim.shape import Shape
from tests.sim.system import SimWalWriter
from tests.sim.watchers import Watchers
from tests.support.samples import IS_LONG, sample
from tests.unit.raft.invariants import Broken

pytestmark = pytest.mark.from_source

SEEDS = 200 if IS_LONG else 2
CRASHES = {
    *map(" ".join, product(("power loss", "kill"), PHASES, ("write", "sync"))),
    *(f"power loss {phase} rename" for phase in PHASES),
}
FINGERPRINT = """
import hashlib
from tests.sim import Options, simulate
for seed in (3, 24):
    report = simulate(seed, Options(trace=True))
    lines = hashlib.sha256("\\n".join(report.trace).encode()).hexdigest()
    print(seed, report.hash, report.steps, lines)
"""


def command(*arguments: str, hash_seed: str = "0") -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
    line = [sys.executable, *arguments]
    return subprocess.run(line, cwd=ROOT, env=environment, capture_output=True, text=True)


@pytest.mark.timeout(600)
def test_seeds_are_clean() -> None:
    """The oracles are the simulator's own checks, which `tests.sim` describes."""
    found = command("-m", "tests.sim", "--seeds", str(SEEDS), "--jobs", "2", "--features", "")
    assert found.returncode == 0, found.stderr
    assert any(line.startswith(f"{SEEDS} seeds, ") for line in found.stdout.splitlines())
    if IS_LONG:  # that many seeds must also draw every kind of fault
        counted = {line[12:] for line in found.stdout.splitlines() if line[:10].strip().isdigit()}
        assert set(FAULTS) <= counted


@pytest.mark.parametrize("seed", range(1, 101 if IS_LONG else 3))
def test_seeds_with_random_features_are_clean(seed: int) -> None:
    """The oracles are the simulator's own checks; `simulate` raises if one of them fails."""
    assert simulate(seed, Options(features=None)).features


def test_pairs_that_never_met_are_named() -> None:
    seen = features.pairs(features.FEATURES) - {frozenset(("timers", "users"))}
    assert features.unseen(seen - features.EXCLUSIVE) == ["timers + users"]


def shape_with(fault: str) -> Shape:
    return Shape(weights={fault: 1}, pace=0.05, segment_bytes=4096, log_max=20, levels=("lease",))


def faults_missed(fault: str, wanted: set[str], seeds: int) -> set[str]:
    """Run busy clusters with only one kind of fault, until all `wanted` have been counted."""
    for seed in range(1, seeds + 1):
        shape = shape_with(fault)
        simulation = Simulation(seed, Options(), shape)
        world = simulation.world
        with simulation.running():
            simulation.found()
            world.run(2.0, simulation.operator.is_settled)
            simulation.clients.begin(shape.clients, shape.keys, shape.think)
            simulation.nemesis.begin()
            while wanted and world.now < 4.0:
                world.run(world.now + 0.05)
                wanted = wanted - simulation.faults.keys()
        if not wanted:
            break
    return wanted


@pytest.mark.parametrize("fault", sample(8, FAULTS))
def test_each_kind_of_fault_strikes(fault: str) -> None:
    assert not faults_missed(fault, {fault}, seeds=10)


@pytest.mark.long
def test_crashes_strike_in_each_phase_of_a_write_and_a_sync() -> None:
    assert not faults_missed("crash point", CRASHES, seeds=50)


@pytest.mark.long
def test_whole_runs_are_clean_after_each_of_those_crashes() -> None:
    """Ordinary seeds draw some of them only once in fifty runs."""
    missed = set(CRASHES)
    for seed in range(1, 51):
        missed -= Simulation(seed, Options(), shape_with("crash point")).run().faults.keys()
        if not missed:
            break
    assert not missed


def test_a_power_loss_while_a_process_handles_an_error_does_not_end_the_run() -> None:
    """A node that stops for an error may still use its disk, as when it deletes a snapshot."""
    world, seen = World(1), []
    process = Process(world, "node", Clock())

    def lose_power(error: BaseException) -> None:
        seen.append(type(error))
        raise PowerLoss

    process.on_error = lose_power
    process.soon(lambda: 1 / 0)
    world.harness.after(1, seen.append, "later")
    world.run(2)
    assert seen == [ZeroDivisionError, "later"]


@pytest.mark.long
def test_a_run_uses_no_real_disk_and_leaves_no_descriptors(monkeypatch: pytest.MonkeyPatch) -> None:
    """Storage functions default to the real disk, so a caller could forget to pass its own."""
    used: list[str] = []
    for name in ("create", "open", "stat", "rename", "unlink", "listdir", "free_bytes"):
        monkeypatch.setattr(OsDisk, name, lambda *_, name=name, **__: used.append(name))
    monkeypatch.setattr(Histories, "check", lambda _: None)  # it runs `restore` on real copies
    before = len(os.listdir("/proc/self/fd"))
    simulate(24)
    assert not used
    assert len(os.listdir("/proc/self/fd")) <= before


@pytest.mark.long
def test_a_seed_decides_everything() -> None:
    """Two processes with different hash seeds produce the same run, to the last line."""
    one, other = (command("-c", FINGERPRINT, hash_seed=seed) for seed in ("1", "2"))
    assert one.returncode == 0, one.stderr
    assert one.stdout == other.stdout


def test_a_violation_tells_how_to_replay_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """If nothing is ever synced, a node soon acknowledges entries that a crash then loses."""
    write = SimWalWriter.write
    monkeypatch.setattr(
        SimWalWriter, "write", lambda writer, fd, data, at, _: write(writer, fd, data, at, False)
    )
    with pytest.raises(Violation) as caught:
        for seed in range(1, 6):
            simulate(seed, Options(lines=30))
    violation = caught.value
    text = str(violation)
    assert f"python -m tests.sim --replay {violation.seed}" in text
    assert "starts" in text or "says" in text
    assert 1 <= len(violation.trace) <= 30
    assert violation.step > 0


def violation_in(seeds: int) -> str:
    with pytest.raises(Violation) as caught:
        for seed in range(1, seeds + 1):
            simulate(seed)
    return caught.value.text


def test_a_rule_on_an_answer_ends_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    """The rule is checked in a callback, whose exceptions are normally only logged."""
    monkeypatch.setattr(clients, "FAILURES", ())
    assert "an error a client may see" in violation_in(5)


@pytest.mark.parametrize("error", [StorageError("no such luck"), InvariantError("it is odd")])
def test_a_node_that_does_not_come_up_needs_a_reason(
    monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    """A node fails the third time that it opens its log."""
    opens: dict[str, int] = {}
    open_log = checks.open_checked_wal

    def opened(folder: str, *arguments: Any, **named: Any) -> Any:
        opens[folder] = opens.get(folder, 0) + 1
        if opens[folder] == 3:
            raise error
        return open_log(folder, *arguments, **named)

    monkeypatch.setattr(checks, "open_checked_wal", opened)
    text = violation_in(5)
    assert checks.STOPPED in text and str(error) in text


@pytest.mark.long
def test_a_fault_excuses_no_other_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    """A failed sync may stop a node, but here the node gives a different reason."""
    monkeypatch.setattr(checks.CheckedWal, "lost", lambda *_: InvariantError("it is odd"))
    with pytest.raises(Broken, match=f"{checks.STOPPED}.*it is odd"):
        for seed in range(1, 6):
            Simulation(seed, Options(), Shape(weights={"failed sync": 1}, levels=("lease",))).run()


@pytest.mark.long
def test_a_seed_can_be_replayed() -> None:
    found = command("-m", "tests.sim", "--replay", "1", "--features", "timers")
    assert found.returncode == 0, found.stderr
    assert "seed 1: all well" in found.stdout
    assert "leads term" in found.stdout


def test_each_kind_of_clients_gets_something_to_judge() -> None:
    played = {}
    for kinds in (tuple(name for name in KINDS if name != "machines"), ("machines",)):
        simulation = Simulation(2, Options(seconds=0.5, kinds=kinds))
        simulation.run()
        played |= {(kind.name, kind.is_calm): kind for kind in simulation.kinds.played}
    assert len(played) == 2 * len(KINDS)
    queues, streams = played["queues", True], played["streams", True]
    messages, transactions = played["messages", True], played["transactions", True]
    assert isinstance(queues, Queues) and any(pop.element for pop in queues.pops)
    assert isinstance(streams, Consumers) and {"new", "ack"} <= {one.what for one in streams.steps}
    assert isinstance(messages, Listeners) and any(one.texts for one in messages.subscriptions)
    assert isinstance(transactions, Watchers) and any(transactions.steps.values())
    assert any(
        isinstance(answer, list) for _, _, answer in played["machines", True].booked.values()
    )
