"""The wrong code in docs/pitfalls.md loses data as the page says, and the right code does not."""

import asyncio
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

from pyraft_fast import Machine, RaftNode, read, write
from pyraft_fast.client import Client
from pyraft_fast.errors import Unavailable, Uncertain
from pyraft_fast.ready import Queue
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import LOOPBACK, WAIT_SECONDS, free_port
from tests.support.manual import example, run_async

CARTS: dict[str, list[str]] = {}


class WrongPassword(Exception):
    pass


class Order(BaseModel):
    owner: str = ""
    state: str = "new"


class Orders(Machine):
    orders: dict[str, Order]
    carts: dict[str, list[str]]
    failures: dict[str, int]

    @write
    def run(self, code: str, optimize: int = 0) -> Any:
        """Run lines of the page as the body of a write."""
        self.failures.setdefault("ann", 0)
        order = self.orders.setdefault("a", Order())
        names = {**globals(), "self": self, "order": order, "id": "a", "cents": 0}
        names.update(items=["pen"], name="ann")
        source = "def body():\n" + textwrap.indent(code, "    ")
        exec(compile(source, "pitfalls.md", "exec", optimize=optimize), names)
        return names["body"]()

    @write
    def ship(self, id: str) -> None:
        self.orders[id].state = "shipped"

    @read
    def get(self, id: str) -> Order:
        return self.orders[id]


class Seats(Machine):
    owners: dict[str, str]
    sold: int = 0

    @read
    def owner(self, seat: str) -> str | None:
        return self.owners.get(seat)

    @write
    def assign(self, seat: str, name: str) -> int:
        self.owners[seat] = name
        self.sold += 1
        return self.sold

    @write
    def book(self, seat: str, name: str) -> None:
        if seat not in self.owners:
            self.assign(seat, name)


class Wallet(Machine):
    paid: int = 0

    @write
    def pay(self, cents: int) -> int:
        self.paid += cents
        return self.paid


class Mail(Queue):
    pass


def halves(words: str) -> list[str]:
    """The wrong and the right half of an example."""
    code = example("pitfalls.md", words).strip()
    return code.split("\n\n" if "\n\n" in code else "\n")


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    machines = [Orders, Seats, Wallet, Mail]
    address = f"{LOOPBACK}:{free_port()}"
    with RaftNode("1", address, folder=tmp_path / "n1", machines=machines) as node:
        yield node


def test_a_global_dict_starts_empty_in_a_new_process(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(Orders) as cluster:
        for code in halves("CARTS"):
            cluster[Orders].run(code)
        monkeypatch.setitem(globals(), "CARTS", {})  # as on the next leader
        cluster.change_leader()
        assert cluster[Orders].run("return [id in CARTS, id in self.carts]") == [False, True]


def test_an_exception_undoes_the_count_of_failures() -> None:
    wrong, right = halves("WrongPassword")
    with Cluster(Orders) as cluster:
        assert cluster[Orders].run(right) is False
        with pytest.raises(WrongPassword):
            cluster[Orders].run(wrong)
        assert cluster[Orders].run("return self.failures[name]") == 1


def test_an_optimized_python_skips_only_the_assertion() -> None:
    wrong, right = halves("assert cents")
    with Cluster(Orders) as cluster:
        cluster[Orders].run(wrong, optimize=1)
        with pytest.raises(ValueError, match="positive"):
            cluster[Orders].run(right, optimize=1)


def test_a_return_value_is_a_copy(node: RaftNode) -> None:
    node.sync[Orders].run("pass")
    for code, state in zip(halves("order.state"), ("new", "shipped"), strict=True):
        asyncio.run(run_async(code, {"node": node, "Orders": Orders}))
        assert node.sync[Orders].get("a").state == state


@pytest.mark.parametrize(("half", "sold"), [(0, 2), (1, 1)], ids=["wrong", "right"])
def test_two_calls_can_sell_a_seat_twice(half: int, sold: int) -> None:
    async def race(seats: Any) -> None:
        both_have_read = asyncio.Event()
        readers = []

        class Caller:
            assign, book = staticmethod(seats.assign), staticmethod(seats.book)

            async def owner(self, seat: str) -> str | None:
                readers.append(owner := await seats.owner(seat))
                if len(readers) == 2:
                    both_have_read.set()
                await both_have_read.wait()
                return owner

        code = halves("seats.assign")[half]
        await asyncio.gather(*(run_async(code, {"seats": Caller()}) for _ in range(2)))

    with Cluster(Seats) as cluster:
        asyncio.run(asyncio.wait_for(race(cluster.node[Seats]), WAIT_SECONDS))
        assert cluster[Seats].assign("b2", "bob") == sold + 1


def test_a_repeated_call_pays_twice(node: RaftNode) -> None:
    wrong, right = halves("except Unavailable")

    class LosesTheFirstAnswer:
        async def pay(self, cents: int) -> None:
            if await node[Wallet].pay(cents) == cents:
                raise Uncertain("the answer was lost")

    names = {"Wallet": Wallet, "Unavailable": Unavailable}
    asyncio.run(run_async(wrong, {**names, "node": {Wallet: LosesTheFirstAnswer()}}))
    assert node.sync[Wallet].pay(0) == 1000
    asyncio.run(run_async(right, {**names, "node": node}))
    assert node.sync[Wallet].pay(0) == 1500


def test_only_a_queue_keeps_a_job_that_was_taken(node: RaftNode) -> None:
    wrong, right = halves("BLPOP")
    with Client(node.addr) as client:
        names = {"client": client, "Mail": Mail}
        client.command("RPUSH", "mail", "ann")
        exec(wrong, names)
        assert (names["job"], client.command("LLEN", "mail")) == (["mail", "ann"], 0)

        client[Mail].put("ann")
        exec(right, names)
        assert client[Mail].give_back(names["job"].id, names["job"].attempt)
        assert client[Mail].take().body == "ann"
