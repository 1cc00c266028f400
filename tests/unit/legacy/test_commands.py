"""Commands of typed machines at level 2, where every node runs a write from the log."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

from pyraft_fast import Machine, RaftNode, read, write
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.declarations import declared
from pyraft_fast._store.agreement import Agreement, HandlerVersion
from tests.unit.legacy.log_runner import NOW_MS, LogRunner
from tests.unit.machines.orders import Orders, SoldOut, Stock


@pytest.fixture(params=[False, True], ids=["log", "call"])
def run(tmp_path: Any, request: pytest.FixtureRequest) -> Iterator[LogRunner]:
    node = RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Orders, Stock])
    yield LogRunner(node, request.param)


def test_a_command_that_finds_nothing_lets_its_caller_wait(run: LogRunner) -> None:
    nothing = run("stock.take_one", "5")
    assert isinstance(nothing, Wait)
    assert nothing.seconds == 5
    run("stock.put", "pen")
    assert run("stock.take_one") == "pen"


def test_a_caller_waits_for_what_its_command_has_looked_at(run: LogRunner) -> None:
    run("stock.put", "pen", "1")
    nothing = run("stock.await_some", "ink", "5")
    assert isinstance(nothing, Wait)
    notes = run.node.store.tracker
    notes.listeners.ask(dict.fromkeys(nothing.keys))
    run("stock.put", "pen", "1")
    assert not notes.listeners.take_hits(), "another item"
    run("stock.put", "ink", "1")
    assert notes.listeners.take_hits()
    assert run("stock.await_some", "ink", "5") == 1


def test_a_new_end_is_no_change_and_belongs_to_its_command_alone(run: LogRunner) -> None:
    run("stock.put", "pen", "1")
    run("stock.put", "ink", "1")
    nothing = run("stock.await_some", "pen", "5", "2")
    notes = run.node.store.tracker
    notes.listeners.ask(dict.fromkeys(nothing.keys))
    run("stock.forget", "pen", "10")
    run("stock.forget", "pen", "10")
    assert not notes.listeners.take_hits()
    assert run("stock.put", "ink", "0") == 1
    run.time_ms += 10_000
    assert run("stock.await_some", "ink", "0") == 1
    assert notes.listeners.take_hits(), "it came to its end"


def test_at_level_2_the_first_write_migrates(tmp_path: Any) -> None:
    class Old(Machine, name="prices"):
        cents: dict[str, int]

        @write
        def set(self, item: str, price: int) -> None:
            self.cents[item] = price

    class Prices(Machine, name="prices", version=2, earlier=[Old]):
        cents: dict[str, int]
        euros: dict[str, float]

        def migrate(self, version: int) -> None:
            assert version == 1
            for item, price in self.cents.items():
                self.euros[item] = price / 100
            self.cents.clear()

        @write
        def set(self, item: str, price: float) -> None:
            self.euros[item] = price

        @read
        def get(self, item: str) -> float:
            return self.euros[item]

    run = LogRunner(RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Prices]))
    stated = declared(run.node.get_handler_func("prices.set")).stated
    assert stated is not None
    assert stated.number == 2
    run.node.store.begin(NOW_MS)
    stated.earlier[1](run.node, ["prices.set", "pen", "250"])  # while some nodes lack version 2
    assert run.state() == {"prices.cents": {"pen": 250}}
    run.node.store.agree(Agreement(2, {"prices.set": HandlerVersion(2, 0, True)}))
    assert run("prices.get", "pen") == 2.5
    assert run.state() == {"prices.cents": {"pen": 250}}
    run("prices.set", "ink", "4.5")
    assert run.state() == {"prices": {"@version": 2}, "prices.euros": {"pen": 2.5, "ink": 4.5}}


def test_words_become_values_and_answers_become_words(run: LogRunner) -> None:
    assert run("orders.add", "a", "pen", "3", "red", "blue") == 1
    assert run("orders.add", "a", "pen", "3") == 0
    at = datetime.fromtimestamp((NOW_MS + 1) / 1000, UTC).isoformat()
    assert run("orders.get", "a") == {
        "item": "pen", "amount": 3, "at": at.replace("+00:00", "Z"), "state": "new",
        "tags": ["blue", "red"],
    }  # fmt: skip
    assert run("orders.get", "b") is None
    assert run("orders.count") == (1, 0, ["a"])


def test_an_exception_leaves_nothing_half_done(run: LogRunner) -> None:
    run("orders.add", "a", "pen", "3")
    before = run.state()
    with pytest.raises(SoldOut, match="no 3 of pen"):
        run("orders.ship", "a")
    assert run.state() == before
    assert run("orders.get", "a")["state"] == "new"
