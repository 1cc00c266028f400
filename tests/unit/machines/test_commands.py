"""Commands of typed machines, run as they would be from the log."""

from __future__ import annotations

import asyncio
import inspect
import socket
import sys
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any, ClassVar

import msgspec
import pytest

from pyraft_fast import Machine, RaftNode, read, write
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.spec import declared
from pyraft_fast._commands.state.agreement import Agreement, Meaning
from pyraft_fast.errors import CommandError, ConfigError, RaftException
from pyraft_fast.future import Future
from tests.unit.machines.log_runner import NOW_MS, Bench
from tests.unit.machines.orders import Order, Orders, SoldOut, State, Stock


@pytest.fixture(params=[False, True], ids=["log", "call"])
def run(tmp_path: Any, request: pytest.FixtureRequest) -> Iterator[Bench]:
    node = RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Orders, Stock])
    yield Bench(node, request.param)


def test_words_become_values_and_answers_become_words(run: Bench) -> None:
    assert run("orders.add", "a", "pen", "3", "red", "blue") == 1
    assert run("orders.add", "a", "pen", "3") == 0
    at = datetime.fromtimestamp((NOW_MS + 1) / 1000, timezone.utc).isoformat()
    assert run("orders.get", "a") == {
        "item": "pen", "amount": 3, "at": at.replace("+00:00", "Z"), "state": "new",
        "tags": ["blue", "red"],
    }  # fmt: skip
    assert run("orders.get", "b") is None
    assert run("orders.count") == (1, 0, ["a"])


def test_only_what_msgspec_takes_for_a_number_is_one(run: Bench) -> None:
    """This holds even though common numbers are parsed without msgspec."""
    for word in (
        "3", "-3", "0", "9" * 18, str(2**63 - 1), "3.0", "1e3",
        "007", "+3", " 3", "1_0", "", "٣", "x",
    ):  # fmt: skip
        try:
            number = msgspec.convert(word, int, strict=False)
        except msgspec.ValidationError:
            with pytest.raises(CommandError, match="amount must be int, not"):
                run("stock.put", "pen", word)
        else:
            assert run("stock.put", f"item {word}", word) == number


def test_a_value_with_parts_is_json(run: Bench) -> None:
    run("orders.put", "a", '{"item":"pen","amount":2,"at":"2026-01-01T00:00:00Z"}')
    assert run("orders.get", "a")["amount"] == 2


def test_each_item_lies_under_a_key_of_its_own(run: Bench) -> None:
    run("orders.add", "a", "pen", "3")
    run("orders.add", "b", "ink", "1")
    state = run.state()
    assert list(state["orders.orders"]) == ["a", "b"]
    assert set(state["orders"]) == {"names"}
    assert run.node.data == {}


def test_a_fetched_item_may_be_changed_in_place(run: Bench) -> None:
    run("stock.put", "pen", "5")
    run("orders.add", "a", "pen", "3")
    assert run("orders.ship", "a")["state"] == "shipped"
    assert run("orders.get", "a")["state"] == "shipped"
    assert run("orders.count")[1] == 1
    assert run.state()["stock.amounts"] == {"pen": 2}


def test_an_exception_leaves_nothing_half_done(run: Bench) -> None:
    run("orders.add", "a", "pen", "3")
    before = run.state()
    with pytest.raises(SoldOut, match="no 3 of pen"):
        run("orders.ship", "a")
    assert run.state() == before
    assert run("orders.get", "a")["state"] == "new"


def test_an_argument_of_the_wrong_type_is_refused_and_stores_nothing(run: Bench) -> None:
    with pytest.raises(CommandError, match=r"orders.add: amount must be int, not 'three'"):
        run("orders.add", "a", "pen", "three")
    with pytest.raises(CommandError, match=r"orders.put: order must be Order"):
        run("orders.put", "a", "pen")
    assert run.state() == {}


def test_a_read_may_change_its_own_copy(run: Bench) -> None:
    run("orders.add", "a", "pen", "3")
    assert len({repr(run("orders.spoil", "a")) for _ in range(40)}) == 1
    assert run("orders.get", "a")["amount"] == 3


def test_items_expire(run: Bench) -> None:
    run("orders.add", "a", "pen", "3")
    run("orders.forget", "a", "10")
    run.time_ms += 9_000
    assert run("orders.get", "a")
    run.time_ms += 1_000
    assert run("orders.get", "a") is None
    assert run("orders.add", "a", "pen", "3") == 1


def test_a_command_that_finds_nothing_lets_its_caller_wait(run: Bench) -> None:
    nothing = run("stock.take_one", "5")
    assert isinstance(nothing, Wait)
    assert nothing.seconds == 5
    run("stock.put", "pen")
    assert run("stock.take_one") == "pen"


def test_a_program_gets_values(run: Bench) -> None:
    def submit(words: list[Any]) -> Future:
        answered = Future(words)
        answered.set(run(*words))
        return answered

    run.node.engine.submit = submit
    orders = run.node.sync[Orders]
    assert orders.add("a", "pen", amount=3) is True
    order = orders.get("a")
    assert order == Order("pen", 3, datetime.fromtimestamp((NOW_MS + 1) / 1000, timezone.utc))
    assert orders.get("b") is None
    assert orders.count() == (1, 0, ["a"])
    orders.put("b", Order("ink", 1, order.at, State.SHIPPED, {"x"}))
    assert orders.all()["b"].tags == {"x"}
    with pytest.raises(TypeError, match="missing a required argument: 'item'"):
        orders.add("a")  # type: ignore[call-arg]
    with pytest.raises(RaftException):
        orders.ship("a")


def test_a_call_tells_its_parameters_as_a_function_does(run: Bench) -> None:
    for call, is_awaited in ((run.node[Stock].put, True), (run.node.sync[Stock].put, False)):
        assert str(inspect.signature(call)) == "(item: str, amount: int = 1) -> int"
        assert call.__doc__ == "Adds to what is there."
        knows_marks = inspect if sys.version_info >= (3, 12) else asyncio
        assert knows_marks.iscoroutinefunction(call) == is_awaited


def test_a_caller_waits_for_what_its_command_has_looked_at(run: Bench) -> None:
    run("stock.put", "pen", "1")
    nothing = run("stock.await_some", "ink", "5")
    assert isinstance(nothing, Wait)
    notes = run.node.store.tracker
    notes.ask(dict.fromkeys(nothing.keys))
    run("stock.put", "pen", "1")
    assert not notes.take_hits(), "another item"
    run("stock.put", "ink", "1")
    assert notes.take_hits()
    assert run("stock.await_some", "ink", "5") == 1


def test_a_new_end_is_no_change_and_belongs_to_its_command_alone(run: Bench) -> None:
    run("stock.put", "pen", "1")
    run("stock.put", "ink", "1")
    nothing = run("stock.await_some", "pen", "5", "2")
    notes = run.node.store.tracker
    notes.ask(dict.fromkeys(nothing.keys))
    run("stock.forget", "pen", "10")
    run("stock.forget", "pen", "10")
    assert not notes.take_hits()
    handler = run.node.get_handler_func("stock.put")
    assert declared(handler).idle(run.node, ["stock.put", "ink", "0"]) == 1
    run.time_ms += 10_000
    assert run("stock.await_some", "ink", "0") == 1
    assert notes.take_hits(), "it came to its end"


def test_a_command_that_waits_says_so(run: Bench) -> None:
    with pytest.raises(CommandError, match=r"stock.hope has to wait: mark it @read\(waits=True\)"):
        run("stock.hope")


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

    run = Bench(RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Prices]))
    stated = declared(run.node.get_handler_func("prices.set")).stated
    assert stated is not None
    assert stated.number == 2
    run.node.store.begin(NOW_MS)
    stated.earlier[1](run.node, ["prices.set", "pen", "250"])  # while some nodes lack version 2
    assert run.state() == {"prices.cents": {"pen": 250}}
    run.node.store.agree(Agreement(2, {"prices.set": Meaning(2, 0, True)}))
    assert run("prices.get", "pen") == 2.5
    assert run.state() == {"prices.cents": {"pen": 250}}
    run("prices.set", "ink", "4.5")
    assert run.state() == {"prices": {"@version": 2}, "prices.euros": {"pen": 2.5, "ink": 4.5}}


def test_an_invalid_machine_is_refused_when_the_node_is_made(tmp_path: Any) -> None:
    class Socket(Machine):
        links: dict[str, socket.socket]

        @read
        def get(self) -> None: ...

    class Unnamed(Machine):
        @write
        def put(self, key) -> None: ...  # type: ignore[no-untyped-def]

    class Variable(Machine):
        cache = {}  # noqa: RUF012

        @read
        def get(self) -> None: ...

    def refused(*kinds: type[Machine]) -> str:
        with pytest.raises(ConfigError) as error:
            RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=kinds)
        return str(error.value)

    assert "Socket.links: a socket cannot be stored" in refused(Socket)
    assert "annotate the type of 'key'" in refused(Unnamed)
    assert "Variable.cache would not be replicated" in refused(Variable)
    with pytest.raises(ConfigError, match=r"Clock.now: Machine already uses that name"):

        class Clock(Machine):
            now = 3


def test_a_dict_of_the_state_can_be_stored_as_a_whole(tmp_path: Any) -> None:
    """This works even if its type contains sets, which are sorted first."""

    class Tags(Machine):
        tags: dict[str, set[str]]
        before: dict[str, dict[str, set[str]]]

        @write
        def tag(self, item: str, *tags: str) -> int:
            self.tags[item] = set(tags)
            self.before[item] = self.tags
            return len(self.before[item])

        @read
        def old(self, item: str) -> dict[str, set[str]]:
            return self.before[item]

    run = Bench(RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Tags]))
    assert run("tags.tag", "pen", "red", "blue") == 1
    run("tags.tag", "ink", "black")
    assert run("tags.old", "pen") == {"pen": ["blue", "red"]}


def test_a_class_may_have_constants(tmp_path: Any) -> None:
    class Prices(Machine):
        euros: ClassVar[dict[str, int]] = {"pen": 2}
        sold: dict[str, int]

        @write
        def sell(self, item: str) -> int:
            self.sold[item] = self.euros[item]
            return len(self.sold.keys() - {"ink"})

    run = Bench(RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=[Prices]))
    assert run("prices.sell", "pen") == 1


def test_a_variable_of_one_process_cannot_be_set(run: Bench) -> None:
    class Memory(Machine):
        count: int = 0

        @write
        def put(self) -> None:
            self.seen = True

    run.node.machines.add(Memory)
    with pytest.raises(AttributeError, match="Memory has no field 'seen'"):
        run("memory.put")
