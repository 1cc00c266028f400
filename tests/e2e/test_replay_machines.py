"""`pyraft-fast replay` on the log of a real node whose program has machines."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Node, eventually
from tests.e2e.replayed_shop import Shop
from tests.support.manual import blocks

REPLAYED = blocks("testing-programs.md", "text")[2]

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


def test_changed_state_is_shown_by_its_fields(orders: Orders) -> None:
    done = orders.replay("--program", orders.program("PRICE = 2", "PRICE = 3"))
    assert done.returncode == 1, done.stderr
    assert "Code that changed since the log was written: orders.add" in done.stdout
    assert "orders.add wrote 18 of the keys last" in done.stdout  # an amount of 0 still costs 0
    assert "orders.add o1 pen 1\n    orders.orders['o1']['price']: 2 -> 3\n" in done.stdout
    assert "orders.ship o3\n    orders.orders['o3']['price']: 6 -> 9\n" in done.stdout
    for line in REPLAYED.splitlines():  # as the page shows it
        assert re.sub(r"entry \d+", "", line).strip() in done.stdout
    done = orders.replay("--program", orders.program("picture = picture", "picture = b'b'"))
    assert "orders.draw a\n    orders.picture: b'a' -> b'b'\n" in done.stdout


def test_commands_of_both_programs_are_compared(orders: Orders) -> None:
    changed = orders.program("self.shipped += 1", "self.shipped += 2")
    done = orders.replay("--program", changed, "--before", orders.program())
    assert done.returncode == 1, done.stderr
    assert "orders.ship: 2 of 2 do something else" in done.stdout
    assert "orders.ship o4\n    orders.shipped: 2 -> 4\n" in done.stdout
