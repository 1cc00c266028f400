"""A machine with each kind of index, in two versions, for the tests of selections."""

from dataclasses import dataclass, field
from datetime import date
from enum import Enum

from pyraft_fast import Index, Machine, Table, converts, raft, write

type Key = tuple[int, str]


class State(Enum):
    OPEN = 1
    PAID = 2


@dataclass
class Order:
    customer: str | None
    state: State = State.OPEN
    due: date | None = None
    tags: list[str] = field(default_factory=list)
    cents: int = 0

    @property
    def is_large(self) -> bool:
        return self.cents >= 50


class Shop(Machine, name="shop"):
    orders: Table[Key, Order]
    by_customer: Index[Order] = Index("orders", "customer", "state", "due")
    by_tag: Index[Order] = Index("orders", "tags")
    tagged: Index[Order] = Index("orders", "customer", "tags")
    by_size: Index[Order] = Index("orders", "is_large")
    by_key: Index[Order] = Index.by_key("orders")
    nicknames: Table[str, str]
    by_nickname: Index[str] = Index("nicknames")
    by_name: Index[str] = Index.by_key("nicknames")

    @write
    def put(self, orders: list[tuple[Key, Order]], fails: bool = False) -> None:
        for key, order in orders:
            self.orders.set(key, order, keep_expiry=False)
        if fails:
            raise ValueError("undone")

    @write
    def replace(self, orders: list[tuple[Key, Order]]) -> None:
        self.orders.clear()
        self.orders.update(orders)

    @write
    def hand_over(self, key: Key, customer: str | None) -> None:
        self.orders[key].customer = customer

    @write
    def remove(self, key: Key) -> None:
        del self.orders[key]

    @write
    def expire(self, key: Key, seconds: float) -> None:
        self.orders.expire(key, seconds)

    @write
    def name(self, name: str, nickname: str) -> None:
        self.nicknames[name] = nickname
        self.nicknames.expire(name, 1)


class Dearer(Shop, name="shop", version=2, since=1, earlier=[Shop]):
    @converts("orders")
    @staticmethod
    def double(old: Order) -> Order:
        old.cents *= 2
        return old


@raft.write_handler
def hand_over_twice(node, number: int, letter: str, first: str, second: str, fails: bool) -> None:
    for customer in first, second:
        node.call("shop.hand_over", f'[{number},"{letter}"]', customer)
    if fails:
        raise ValueError("undone")
