"""Typed machines on three real nodes, called by Redis clients and by the program itself."""

import random
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.e2e.cluster import PATIENT, Cluster, Node, cluster, eventually
from tests.e2e.commands import ask

PROGRAM = """
import threading

from dataclasses import dataclass
from typing import Annotated
from pyraft_fast import Machine, Stored, raft, read, write
from tests.unit.machines.orders import Orders, Stock

@dataclass
class Ticket:
    subject: Annotated[str, Stored(name="title")] = ""

class Desk(Machine):
    tickets: dict[int, Ticket]

    @write
    def open(self, id: int, ticket: Ticket) -> Ticket:
        return self.tickets.setdefault(id, ticket)

    @read
    def ticket(self, id: int) -> Ticket:
        return self.tickets[id]

node = raft.make_default_node(machines=[Orders, Stock, Desk])

def greet(node):
    while not node.shutdown_flag:
        try:
            return node.sync[Stock].put("greeting " + node.nid)
        except raft.RaftException:  # no leader for a moment
            node.shutdown_event.wait(0.1)

node.worker.handler["on_ready"] = greet
raise SystemExit(node.run())
"""

FIRST = """
from pyraft_fast import Machine, raft, read, write

class Prices(Machine):
    cents: dict[str, int]

    @write
    def put(self, item: str, price: int) -> int:
        self.cents[item] = price
        return 1

    @read
    def count(self) -> int:
        return len(self.cents)

if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Prices]).run())
"""
SECOND = """
import first
from pyraft_fast import Machine, raft, read, write

class Prices(Machine, version=2, earlier=[first.Prices]):
    cents: dict[str, int]
    euros: dict[str, float]

    def migrate(self, version: int) -> None:
        for item, price in self.cents.items():
            self.euros[item] = price / 100
        self.cents.clear()

    @write
    def put(self, item: str, price: int) -> int:
        self.euros[item] = price / 100
        return 2

    @read
    def count(self) -> int:
        return len(self.euros)

    @read
    def euro(self, item: str) -> float:
        return self.euros[item]

raise SystemExit(raft.make_default_node(machines=[Prices]).run())
"""


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("shop")
    program = folder / "shop.py"
    program.write_text(PROGRAM)
    made = Cluster(folder, 3, [str(program)])
    try:
        yield made.start("--digests", "all", *PATIENT)
    finally:
        made.cleanup()


def state_of(client: redis.Redis) -> list[Any]:
    return [client.execute_command("orders.all"), client.execute_command("stock.all")]


def greetings_of(shop: Cluster, node: Node) -> int:
    """How many greetings of this node are in stock. A node adds one after each start."""
    with shop.leader().client() as client:
        stock = client.execute_command("stock.all")
    return int(dict(zip(stock[::2], stock[1::2], strict=True)).get(f"greeting {node.nid}", 0))


def test_all_nodes_have_the_same_state_also_from_a_snapshot(shop: Cluster) -> None:
    """The leader is the oracle. A follower is killed halfway through the random writes, and must
    end with the leader's state after it has caught up."""
    rng = random.Random(7)
    clients = [node.client() for node in shop.nodes]
    for number in range(600):
        client = rng.choice(clients)
        order, item = f"order {rng.randrange(50)}", rng.choice(["pen", "ink"])
        words = rng.choice(
            [
                ["stock.put", item, 3],
                ["orders.add", order, item, 1, "red", "blue"],
                ["orders.ship", order],
                ["orders.forget", order, 0.01],
            ]
        )
        try:
            client.execute_command(*words)
        except redis.ResponseError as error:
            assert "SOLDOUT" in str(error) or "KeyError" in str(error), error
        if number == 300:
            away = shop.follower()
            away.kill()
            leader = shop.leader()
            leader.client().execute_command("CHECKPOINT")
            clients = [node.client() for node in shop.running()]
    before = greetings_of(shop, away)
    away.start()
    shop.wait_ready()
    # Its greeting is a write, which must not land between the reads that are compared.
    eventually(lambda: greetings_of(shop, away) > before, what=shop.tails)
    state = state_of(shop.leader().client())
    assert state[0]
    assert all(state_of(node.client()) == state for node in shop.nodes)


def test_a_program_asks_its_own_machines(shop: Cluster) -> None:
    greetings = {f"greeting {node.nid}" for node in shop.nodes}
    with shop.nodes[0].client() as client:
        eventually(lambda: greetings <= set(client.execute_command("stock.all")[::2]))


def test_a_caller_waits_at_another_node_until_there_is_something(shop: Cluster) -> None:
    leader, follower = shop.leader(), shop.follower()
    with leader.client() as one, follower.client() as other:
        while one.execute_command("stock.take_one", 0):
            pass
        connection = other.connection_pool.get_connection()
        connection.send_command("stock.take_one", 60)
        eventually(lambda: leader.client() and follower.info("clients")["blocked_clients"] == "1")
        one.execute_command("stock.put", "late")
        assert connection.read_response() == "late"


def test_a_version_in_a_redis_clients_call_changes_nothing(shop: Cluster) -> None:
    """The leader runs a follower's write, and must still read its arguments as text."""
    follower = next(node for node in shop.nodes if node is not shop.leader())
    with follower.client() as client:
        ticket = '{"subject": "no power"}'
        assert client.execute_command("DESK.OPEN@1", 1, ticket) == ["subject", "no power"]
        transaction = client.pipeline().execute_command("desk.open@1", 2, ticket)
        assert transaction.execute() == [["subject", "no power"]]
        until_ms = int(time.time() * 1000) + 30_000
        client.execute_command("RAFT.ONCE", "desk", 1, until_ms, "DESK.OPEN@1", 3, ticket)
        for id in (1, 2, 3):
            assert client.execute_command("DESK.TICKET@1", id) == ["subject", "no power"]


def test_redis_commands_do_not_reach_the_state(shop: Cluster) -> None:
    with shop.leader().client() as client:
        client.execute_command("stock.put", "kept")
        client.flushall()
        assert client.keys() == []
        assert "kept" in client.execute_command("stock.all")
        docs = client.execute_command("COMMAND DOCS", "orders.get")
        assert "One order." in str(docs)


def test_a_machine_is_upgraded_node_by_node(tmp_path: Path) -> None:
    for name, text in (("first", FIRST), ("second", SECOND)):
        (tmp_path / f"{name}.py").write_text(text)
    with cluster(tmp_path, 3, *PATIENT, program=[str(tmp_path / "first.py")]) as made:
        written = 0

        def put() -> int:
            nonlocal written
            with rng.choice(made.nodes).client() as client:
                answer = int(client.execute_command("prices.put", f"item {written}", 250))
            written += 1
            return answer

        rng = random.Random(3)
        assert put() == 1
        for node in made.nodes:
            assert node.stop() == 0
            node.program = [str(tmp_path / "second.py")]
            node.start()
            made.wait_ready()
            assert [put() for _ in range(20)] == [1] * 20 or node is made.nodes[-1]
        eventually(lambda: put() == 2, what=made.tails)
        for node in made.nodes:
            with node.client() as client:
                assert client.execute_command("prices.count") == written
                assert client.execute_command("prices.euro", "item 0") == "2.5"


SLOW = """
import os, time
from pyraft_fast import Machine, raft, write

class Reports(Machine):
    count: int = 0

    @write
    def make(self, seconds: float, path: str) -> int:
        with open(path, "a") as file:
            print(os.getpid(), file=file)
        time.sleep(seconds)
        self.count += 1
        return self.count

raise SystemExit(raft.make_default_node(machines=[Reports]).run())
"""


@pytest.mark.long
def test_a_write_that_is_slower_than_the_timeout_runs_once_and_is_answered(tmp_path: Path) -> None:
    (tmp_path / "slow.py").write_text(SLOW)
    with cluster(tmp_path, 3, *PATIENT, program=[str(tmp_path / "slow.py")]) as made:
        leader, runs = made.leader(), tmp_path / "runs"
        with next(one for one in made.nodes if one is not leader).client() as client:
            assert client.execute_command("reports.make", 3, str(runs)) == 1
        assert len(runs.read_text().split()) == 1 and made.leader() is leader


STOPPING = """
import os, signal
from pyraft_fast import Machine, Timers, raft, read, write

class Seats(Machine):
    timers: Timers

    @write
    def hold(self) -> None:
        self.timers.after(0.2, key="a").release()

    @write
    def release(self) -> None:
        node.shutdown()
        raise KeyError("a")

    @read
    def failures(self) -> int:
        return self.timers["a"].failures

node = raft.make_default_node(machines=[Seats])
raise SystemExit(node.run())
"""


@pytest.mark.long
def test_a_timer_that_stops_its_node_costs_no_other(tmp_path: Path) -> None:
    (tmp_path / "stopping.py").write_text(STOPPING)
    with cluster(tmp_path, 3, *PATIENT, program=[str(tmp_path / "stopping.py")]) as made:
        with made.follower().client() as client:
            client.execute_command("seats.hold")
            eventually(lambda: client.execute_command("seats.failures") >= 3, what=made.tails)
        eventually(lambda: len(made.running()) == 2, what=made.tails)


DEPENDENT = """
import os
from pyraft_fast import Machine, raft, write

class Coupons(Machine):
    @write
    def use(self) -> int:
        return 1

class Bills(Machine):
    count: int = 0

    @write
    def add(self) -> int:
        self.count += self.other(Coupons).use()
        return self.count

class NewCoupons(Coupons, name="coupons", version=2, earlier=[Coupons]): ...

class NewBills(Bills, name="bills", version=2, earlier=[Bills]):
    def migrate(self, version: int) -> None:
        self.count = self.other(NewCoupons).use() * 100 // (self.count - 1)

machines = [NewCoupons, NewBills] if os.environ.get("IS_NEW") else [Coupons, Bills]
raise SystemExit(raft.make_default_node(machines=machines).run())
"""


def test_a_machine_stays_while_the_migrate_that_needs_its_new_version_would_fail(
    tmp_path: Path,
) -> None:
    def versions() -> list[int]:
        return [one["version"] for one in ask(node, "RAFT.VERSIONS")["machines"].values()]

    (tmp_path / "bills.py").write_text(DEPENDENT)
    with cluster(tmp_path, 1, program=[str(tmp_path / "bills.py")]) as made:
        (node,) = made.nodes
        assert ask(node, "bills.add") == 1
        node.stop()
        node.env = {"IS_NEW": "1"}
        node.start()
        eventually(lambda: "ZeroDivisionError" in node.text(), what=node.text)
        assert versions() == [1, 1]
        assert ask(node, "bills.add") == 2
        eventually(lambda: versions() == [2, 2], what=node.text)
