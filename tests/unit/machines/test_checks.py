"""Nondeterministic writes in machines: when they are detected, and by which check."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from email.utils import formatdate
from pathlib import Path

import pytest

from pyraft_fast import Machine, RaftNode, read, write
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines.guard import ImpureWrite, uninstall
from pyraft_fast.machines.purity import pure
from tests.unit.machines.log_runner import Bench
from tests.unit.machines.orders import Orders, Stock

PRICES = {"pen": 3}
Make = Callable[..., Bench]


class Hasty(Machine):
    times: dict[str, float]
    tags: set[str]

    @write
    def stamp(self, id: str) -> None:
        self.times[id] = time.time()

    @write
    def first(self) -> str:
        return next(iter(self.tags))

    @read
    def age(self, id: str) -> float:
        return time.time() - self.times[id]


class Grown(Machine, version=2):
    at: float = 0

    @write
    def price(self, item: str) -> int:
        return PRICES[item]

    def migrate(self, version: int) -> None:
        self.at = time.time()


@pure(reason="only logs how long it took")
@contextmanager
def timed() -> Iterator[None]:
    start = time.perf_counter()
    yield
    logging.getLogger("orders").debug("took %.3f s", time.perf_counter() - start)


class Timed(Machine):
    amount: int = 0

    @write
    def add(self) -> int:
        with timed():
            self.amount += 1
        return self.amount

    @write
    def stamp(self) -> str:
        with timed():
            return formatdate()


class Letters(Machine):
    """Its library reads the clock, which its own code does not show."""

    sent: dict[str, list[str]]

    @write
    def send(self, id: str) -> None:
        self.sent[id] = [formatdate()]

    @read
    def date(self) -> str:
        return formatdate()


@pytest.fixture
def make(tmp_path: Path) -> Iterator[Make]:
    """A factory for nodes that never start."""

    def make(*machines: type[Machine], check: bool = False) -> Bench:
        node = RaftNode(
            "1", "127.0.0.1:5010", folder=tmp_path, machines=machines, check_machines=check
        )
        return Bench(node)

    yield make
    uninstall()


def test_a_program_with_an_impure_write_does_not_start(make: Make) -> None:
    for _ in range(2):  # the second attempt fails too
        with pytest.raises(ConfigError) as refused:
            make(Hasty)
        first, stamp = str(refused.value).splitlines()
        assert first.startswith(
            "hasty.first depends on the order of self.tags (tests/unit/machines/"
        )
        assert stamp.startswith("hasty.stamp uses time.time() (tests/unit/machines/test_checks.py:")


def test_a_migration_is_checked_like_a_write(make: Make) -> None:
    with pytest.raises(ConfigError, match=r"^grown.migrate uses time.time\(\) [^\n]*$"):
        make(Grown)


def test_writes_are_checked_at_run_time_on_request(make: Make) -> None:
    run = make(Letters, check=True)
    with pytest.raises(ImpureWrite, match=r"^letters.send uses .* \(test_checks.py:\d+"):
        run("letters.send", "a")
    assert run.state() == {}
    assert run("letters.date"), "a read runs on one node alone"

    run = make(Letters)
    run("letters.send", "a")
    assert run.state()


def test_an_exempt_function_passes_the_static_and_the_runtime_check(make: Make) -> None:
    run = make(Timed, check=True)
    assert run("timed.add") == 1
    with pytest.raises(ImpureWrite, match=r"^timed.stamp uses"):
        run("timed.stamp")


def test_reads_are_checked_for_changes_on_request(make: Make) -> None:
    run = make(Orders, Stock, check=True)
    run("orders.add", "a", "pen", "3")
    with pytest.raises(CommandError, match=r"orders.spoil changes orders.orders\['a'\] in place"):
        run("orders.spoil", "a")
