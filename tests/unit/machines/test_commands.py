"""Commands of typed machines, as clients and programs call them."""

import contextlib
import inspect
import socket
from typing import Any, ClassVar

import msgspec
import pytest

from pyraft_fast import Machine, RaftNode, read, write
from pyraft_fast.errors import CommandError, ConfigError, RaftException
from pyraft_fast.testing import Cluster
from tests.unit.machines.orders import Order, Orders, SoldOut, State, Stock
from tests.unit.machines.staged import Staged


@pytest.fixture
def run() -> Staged:
    return Staged(Orders, Stock)


def test_words_become_values_and_answers_become_words(run: Staged) -> None:
    assert run("orders.add", "a", "pen", "3", "red", "blue") == 1
    at = run.cluster.now.isoformat()
    assert run("orders.add", "a", "pen", "3") == 0
    assert run("orders.get", "a") == {
        "item": "pen", "amount": 3, "at": at.replace("+00:00", "Z"), "state": "new",
        "tags": ["blue", "red"],
    }  # fmt: skip
    assert run("orders.get", "b") is None
    assert run("orders.count") == (1, 0, ["a"])


def test_only_what_msgspec_takes_for_a_number_is_one(run: Staged) -> None:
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


def test_a_value_with_parts_is_json(run: Staged) -> None:
    run("orders.put", "a", '{"item":"pen","amount":2,"at":"2026-01-01T00:00:00Z"}')
    assert run("orders.get", "a")["amount"] == 2


def test_each_item_lies_under_a_key_of_its_own(run: Staged) -> None:
    run("orders.add", "a", "pen", "3")
    run("orders.add", "b", "ink", "1")
    state = run.state()
    assert list(state["orders.orders"]) == ["a", "b"]
    assert set(state["orders"]) == {"names"}
    assert run.node.data == {}


def test_a_fetched_item_may_be_changed_in_place(run: Staged) -> None:
    run("stock.put", "pen", "5")
    run("orders.add", "a", "pen", "3")
    assert run("orders.ship", "a")["state"] == "shipped"
    assert run("orders.get", "a")["state"] == "shipped"
    assert run("orders.count")[1] == 1
    assert run.state()["stock.amounts"] == {"pen": 2}


def test_an_exception_leaves_nothing_half_done(run: Staged) -> None:
    run("orders.add", "a", "pen", "3")
    before = run.state()
    with pytest.raises(SoldOut, match="no 3 of pen"):
        run("orders.ship", "a")
    assert run.state() == before
    assert run("orders.get", "a")["state"] == "new"


def test_an_argument_of_the_wrong_type_is_refused_and_stores_nothing(run: Staged) -> None:
    with pytest.raises(CommandError, match=r"orders.add: amount must be int, not 'three'"):
        run("orders.add", "a", "pen", "three")
    with pytest.raises(CommandError, match=r"orders.put: order must be Order"):
        run("orders.put", "a", "pen")
    assert run.state() == {}


def test_a_read_may_change_its_own_copy(run: Staged) -> None:
    run("orders.add", "a", "pen", "3")
    assert len({repr(run("orders.spoil", "a")) for _ in range(40)}) == 1
    assert run("orders.get", "a")["amount"] == 3


def test_items_expire(run: Staged) -> None:
    run("orders.add", "a", "pen", "3")
    run("orders.forget", "a", "10")
    run.cluster.pass_time(9)
    assert run("orders.get", "a")
    run.cluster.pass_time(1)
    assert run("orders.get", "a") is None
    assert run("orders.add", "a", "pen", "3") == 1


def test_a_program_gets_values(run: Staged) -> None:
    orders = run.node.sync[Orders]
    assert orders.add("a", "pen", amount=3) is True
    order = orders.get("a")
    assert order == Order("pen", 3, run.cluster.now)
    assert orders.get("b") is None
    assert orders.count() == (1, 0, ["a"])
    orders.put("b", Order("ink", 1, order.at, State.SHIPPED, {"x"}))
    assert orders.all()["b"].tags == {"x"}
    with pytest.raises(TypeError, match="missing a required argument: 'item'"):
        orders.add("a")  # type: ignore[call-arg]
    with pytest.raises(RaftException):
        orders.ship("a")


def test_a_call_tells_its_parameters_as_a_function_does(run: Staged) -> None:
    for call, is_awaited in ((run.node[Stock].put, True), (run.node.sync[Stock].put, False)):
        assert str(inspect.signature(call)) == "(item: str, amount: int = 1) -> int"
        assert call.__doc__ == "Adds to what is there."
        assert inspect.iscoroutinefunction(call) == is_awaited


def test_a_caller_waits_until_what_its_command_has_looked_at_changes(run: Staged) -> None:
    taken, awaited = (
        run.cluster.later[Stock].take_one(5),
        run.cluster.later[Stock].await_some("ink", 5),
    )
    assert not taken.done()
    run("stock.put", "pen")
    assert (taken.get(), awaited.done()) == ("pen", False)
    run("stock.put", "ink")
    assert awaited.get() == 1


def test_a_command_that_waits_says_so(run: Staged) -> None:
    with pytest.raises(CommandError, match=r"stock.hope has to wait: mark it @read\(waits=True\)"):
        run("stock.hope")


def test_an_invalid_machine_is_refused_when_the_node_is_made(tmp_path: Any) -> None:
    class Socket(Machine):
        links: dict[str, socket.socket]

        @read
        def get(self) -> None: ...

    class Unnamed(Machine):
        @write
        def put(self, key) -> None: ...  # type: ignore[no-untyped-def]

    def refused(*kinds: type[Machine]) -> str:
        with pytest.raises(ConfigError) as error:
            RaftNode("1", "127.0.0.1:5010", folder=tmp_path, machines=kinds)
        return str(error.value)

    assert "Socket.links: a socket cannot be stored" in refused(Socket)
    assert "annotate the type of 'key'" in refused(Unnamed)
    with pytest.raises(ConfigError, match=r"Clock.now: Machine already uses that name"):

        class Clock(Machine):
            now = 3


def test_a_dict_of_the_state_can_be_stored_as_a_whole() -> None:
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

    run = Staged(Tags)
    assert run("tags.tag", "pen", "red", "blue") == 1
    run("tags.tag", "ink", "black")
    assert run("tags.old", "pen") == {"pen": ["blue", "red"]}


def test_a_class_may_have_constants() -> None:
    class Prices(Machine):
        euros: ClassVar[dict[str, int]] = {"pen": 2}
        sold: dict[str, int]

        @write
        def sell(self, item: str) -> int:
            self.sold[item] = self.euros[item]
            return len(self.sold.keys() - {"ink"})

    run = Staged(Prices)
    assert run("prices.sell", "pen") == 1


def test_a_variable_of_one_process_cannot_be_set(run: Staged) -> None:
    class Memory(Machine):
        count: int = 0

        @write
        def put(self) -> None:
            self.seen = True

    run.cluster.handlers.add(Memory)
    with pytest.raises(AttributeError, match="Memory has no field 'seen'"):
        run("memory.put")


def test_a_write_that_swallows_its_wait_is_still_undone() -> None:
    class Stock(Machine):
        left: int = 0

        @write(waits=True)
        def take(self) -> bool | None:
            self.left -= 1
            with contextlib.suppress(BaseException):
                self.wait(0)
            return True

        @read
        def get(self) -> int:
            return self.left

    with Cluster(Stock) as cluster:
        assert (cluster[Stock].take(), cluster[Stock].get()) == (None, 0)


def test_capitals_never_name_another_write() -> None:
    class Roads(Machine):
        @write
        def strasse(self) -> str:
            return "ss"

        @write
        def straße(self) -> str:
            return "ß"

    run = Staged(Roads)
    assert [run(name) for name in ("ROADS.STRASSE", "ROADS.STRAßE")] == ["ss", "ß"]


@pytest.mark.parametrize("number", [2**63, 2**64 - 1, 2**64, -(2**63), -(2**63) - 1])
def test_an_answer_near_64_bits_arrives_unchanged(number: int) -> None:
    class Numbers(Machine):
        @write
        def take(self) -> int:
            return number

    assert Staged(Numbers)("numbers.take") == number
