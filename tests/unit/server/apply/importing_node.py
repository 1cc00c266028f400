"""A node that prints what it imports while it applies an entry, or in a forked child.

Run it with an address and a folder. It has a process of its own, because pytest has loaded most
modules already. The program itself imports two, which shows that both places are watched.
"""

import os
import sys
import time
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal

from pyraft_fast import Index, Machine, Node, Table, Timers, converts, raft, read, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast.errors import TryAgain


@dataclass
class Order:
    price: Decimal
    at: datetime


class Shop(Machine):
    orders: Table[int, Order]
    counts: dict[int, int]
    timers: Timers
    by_price = Index("orders", "price")

    @write
    def add(self, number: int) -> Order:
        self.orders[number] = Order(Decimal(number), datetime.now(UTC))
        self.orders.expire(number, 3600)
        self.counts[number] = self.by_price.count()
        return self.orders[number]

    @write
    def fail(self) -> None:
        raise LookupError("sold out")

    @read
    def total(self) -> int:
        return sum(self.counts.values())


class NewShop(Shop, name="shop", version=2, earlier=[Shop]):
    @converts("counts")
    @staticmethod
    def doubled(count: int) -> int:
        return 2 * count

    def migrate(self, version: int) -> None:
        self.counts[0] = max(self.counts.values())  # a walk, which takes a forked child
        if os.getpid() != PARENT:
            import __hello__  # noqa: F401


@raft.write_handler
def note(node, key: raft.Key, amount: int) -> int:
    import colorsys  # noqa: F401

    node.data[key] = {"amounts": [amount, node.random.random()]}
    return node.call("incrby", "sum", amount)


def report(event, arguments):
    if event == "import" and (os.getpid() != PARENT or node.store.tracker.is_applying):
        os.write(1, f"{arguments[0]}\n".encode())


def node_with(machine):
    return Node("1", sys.argv[1], folder=sys.argv[2], machines=[machine], handlers=[note])


if __name__ == "__main__":
    PARENT = os.getpid()
    thresholds.migrated_items_max = 5
    node = node_with(Shop)
    sys.addaudithook(report)
    with node:
        for number in range(20):
            node.sync[Shop].add(number)
        assert isinstance(node.request("shop.fail"), Exception)
        node.call("note", "key", 5)
        node.retrying().sync.call("eval", "return redis.call('zadd', 'z', 1, cjson.encode({}))", 0)
        node.call("save")
        node.call("note", "key", 6)  # the next start loads the snapshot, and replays this

    with (node := node_with(NewShop)):
        while isinstance(node.request("shop.total"), TryAgain):
            time.sleep(0.01)
        node.sync[NewShop].add(20)
