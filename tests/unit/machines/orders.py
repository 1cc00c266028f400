"""Typical machines, as a program would define them."""

from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum

from pyraft_fast import Machine, RaftException, Table, read, write


class State(Enum):
    NEW = "new"
    SHIPPED = "shipped"


@dataclass
class Order:
    item: str
    amount: int
    at: datetime
    state: State = State.NEW
    tags: set[str] = field(default_factory=set)


class SoldOut(RaftException):
    code = "SOLDOUT"


class Stock(Machine):
    """How many there are."""

    amounts: Table[str, int]

    @write
    def put(self, item: str, amount: int = 1) -> int:
        """Adds to what is there."""
        self.amounts[item] = self.amounts.get(item, 0) + amount
        return self.amounts[item]

    @write
    def take(self, item: str, amount: int) -> int:
        if self.amounts.get(item, 0) < amount:
            raise SoldOut(f"no {amount} of {item}")
        self.amounts[item] -= amount
        return self.amounts[item]

    @write(waits=True)
    def take_one(self, seconds: float = 0) -> str | None:
        for item, amount in self.amounts.items():
            if amount:
                self.amounts[item] -= 1
                return item
        return self.wait(seconds)

    @read(waits=True)
    def await_some(self, item: str, seconds: float, amount: int = 1) -> int:
        there = self.amounts.get(item, 0)
        return there if there >= amount else self.wait(seconds)

    @read
    def hope(self) -> None:
        self.wait()

    @write
    def forget(self, item: str, seconds: float) -> None:
        self.amounts.expire(item, seconds)

    @read
    def all(self) -> dict[str, int]:
        return self.amounts


class Orders(Machine):
    """What people ordered."""

    orders: Table[str, Order]
    shipped: int = 0
    names: list[str] = []  # noqa: RUF012 - the state of a machine

    @write
    def add(self, id: str, item: str, amount: int, *tags: str) -> bool:
        """Takes an order."""
        if id in self.orders:
            return False
        self.orders[id] = Order(item, amount, self.now, tags=set(tags))
        self.names.append(id)
        return True

    @write
    def put(self, id: str, order: Order) -> None:
        self.orders[id] = order

    @write
    def ship(self, id: str) -> Order:
        order = self.orders[id]
        order.state = State.SHIPPED
        self.shipped += 1
        self.other(Stock).take(order.item, order.amount)
        return order

    @write
    def forget(self, id: str, seconds: float) -> None:
        self.orders.expire(id, seconds)

    @read
    def get(self, id: str) -> Order | None:
        """One order."""
        return self.orders.get(id)

    @read
    def all(self) -> dict[str, Order]:
        return dict(self.orders)

    @read
    def spoil(self, id: str) -> None:
        self.orders[id].amount = 0

    @read
    def count(self) -> tuple[int, int, list[str]]:
        return len(self.orders), self.shipped, self.names
