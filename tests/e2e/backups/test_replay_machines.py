"""`pyraft-fast replay` on the log of a real node whose program has machines."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Node, eventually
from tests.e2e.replayed_shop import Shop

PROGRAM = """
from dataclasses import dataclass
from pyraft_fast import Machine, raft, read, write

PRICE = 2

@dataclass
class Order:
    item: str
    amount: int
    state: str = "new"
    price: int = 0

class Orders(Machine):
    orders: dict[str, Order]
    shipped: int = 0
    picture: bytes = b""

    @write
    def add(self, id: str, item: str, amount: int) -> bool:
        self.orders[id] = Order(item, amount, price=amount * PRICE)
        return True

    @write
    def ship(self, id: str) -> Order:
        order = self.orders[id]
        order.state = "shipped"
        self.shipped += 1
        return order

    @write
    def draw(self, picture: bytes) -> None:
        self.picture = picture

if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Orders]).run())
"""


class Orders(Shop):
    def program(self, old: str = "", new: str = "") -> str:
        assert PROGRAM.count(old) == 1 or not old
        self.count += 1
        path = self.folder.parent / f"program{self.count}.py"
        path.write_text(PROGRAM.replace(old, new) if old else PROGRAM)
        return str(path)


@pytest.fixture(scope="module")
def orders(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Orders]:
    """The files of a node that ran the program and was killed after a snapshot."""
    folder: Path = tmp_path_factory.mktemp("orders")
    path = folder / "program.py"
    path.write_text(PROGRAM)
    node = Node("1", folder / "n1", program=[str(path)])
    try:
        node.start()
        eventually(lambda: node.info()["raft_role"] == "leader", what=node.text)
        with node.client() as client:
            for number in range(20):
                client.execute_command("orders.add", f"o{number}", "pen", number)
            client.execute_command("orders.ship", "o3")
            client.execute_command("orders.draw", "a")
            client.execute_command("raft", "snapshot")
            client.execute_command("orders.ship", "o4")
        node.kill()
        yield Orders(node.folder, node.port)
    finally:
        node.cleanup()


def test_the_same_machines_come_to_the_same_state(orders: Orders) -> None:
    done = orders.replay("--program", orders.program())
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith("Nothing differs: entries 1 to ")
    done = orders.replay("--program", orders.program(), "--before", orders.program())
    assert (done.returncode, done.stderr) == (0, "")


def test_changed_code_makes_no_difference_since_the_log_has_the_results(orders: Orders) -> None:
    changed = orders.program("PRICE = 2", "PRICE = 3")
    for before in ((), ("--before", orders.program())):
        done = orders.replay("--program", changed, *before)
        assert (done.returncode, done.stderr) == (0, "")
        assert "writes of machines: the log holds their results" in done.stdout
