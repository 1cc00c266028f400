"""Between records that no client awaits, the applier yields the CPU, but not most of the time."""

from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._ipc.system import System
from pyraft_fast._server.apply.applier import RUN_SECONDS, Applier
from pyraft_fast._server.digests.running_digest import ALL, SAMPLED, RunningDigest
from pyraft_fast._server.dispatch.command_stats import Stopwatch
from pyraft_fast._store.store import Store

pytestmark = pytest.mark.from_source


class Processor:
    """A fake clock and CPU. `away` is how long each yield lasts."""

    def __init__(self) -> None:
        self.now = 100.0
        self.away = 0.0
        self.yields = 0

    def monotonic(self) -> float:
        return self.now

    def sched_yield(self) -> None:
        self.yields += 1
        self.now += self.away


@pytest.fixture
def processor() -> Processor:
    return Processor()


def applier_of(
    processor: Processor,
    proposer: bool = True,
    gate: bool = True,
    mode: str = SAMPLED,
    answered: bool = False,
) -> Applier:
    host: Any = SimpleNamespace(store=Store(), data_lock=None)
    waiting: Any = SimpleNamespace(idle=proposer, senders_to_flush=[object()] if answered else [])
    reading: Any = SimpleNamespace(idle=gate)
    rows: Any = SimpleNamespace(
        stopwatch=Stopwatch(), executor=None, command_stats={}, value_filter=None
    )
    system = System(monotonic=processor.monotonic, yield_cpu=processor.sched_yield)
    track = RunningDigest(mode, host.store)
    return Applier(host, rows, waiting, reading, lambda: None, track, system=system)


def run(applier: Applier, processor: Processor, seconds: float) -> int:
    """Count how often the applier yields during this many seconds of work."""
    before, worked = processor.yields, 0.0
    while worked < seconds:
        processor.now += RUN_SECONDS / 10
        worked += RUN_SECONDS / 10
        applier.give_way()
    return processor.yields - before


def test_the_applier_yields_once_per_time_slice(processor: Processor) -> None:
    assert run(applier_of(processor), processor, 100 * RUN_SECONDS) in range(80, 102)


def test_the_applier_works_for_as_long_as_it_was_descheduled(processor: Processor) -> None:
    processor.away = 50 * RUN_SECONDS
    assert run(applier_of(processor), processor, 100 * RUN_SECONDS) in range(2, 4)


@pytest.mark.parametrize(
    "state",
    [{"proposer": False}, {"gate": False}, {"mode": ALL}, {"answered": True}],
    ids=["a write waits", "a read waits", "others wait for its digests", "an answer is to leave"],
)
def test_the_applier_does_not_yield_while_a_client_waits(
    state: dict[str, Any], processor: Processor
) -> None:
    assert run(applier_of(processor, **state), processor, 100 * RUN_SECONDS) == 0


def test_the_applier_does_not_yield_while_another_node_awaits_a_confirmation(
    processor: Processor,
) -> None:
    applier = applier_of(processor)
    applier._running_digest.await_until(2)
    applier.resume_after(2)
    assert run(applier, processor, 10 * RUN_SECONDS) == 0
    applier.resume_after(3)
    assert run(applier, processor, 10 * RUN_SECONDS) > 0
