"""A program whose machine holds many pydantic models, with three indexes."""

import random
import time
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

from pydantic import BaseModel

from pyraft_fast import Index, Machine, raft, read, write


class Order(BaseModel):
    """Ten fields of everyday types."""

    number: int
    customer: UUID
    email: str
    status: Literal["new", "paid", "sent"]
    created: datetime
    total: Decimal
    amount: int
    is_gift: bool
    note: str | None
    tags: list[str]


class Shop(Machine):
    """The indexed fields are random, which makes them the slowest to sort."""

    orders: dict[int, Order]
    by_email: Index[Order] = Index("orders", "email", unique=True)
    by_status: Index[Order] = Index("orders", "status", "created")
    by_customer: Index[Order] = Index("orders", "customer", "created")

    @write
    def fill(self, first: int, count: int) -> None:
        rng, start = random.Random(first), datetime(2026, 1, 1, tzinfo=UTC)
        for number in range(first, first + count):
            self.orders[number] = Order(
                number=number,
                customer=UUID(int=rng.getrandbits(16) << 100),
                email=f"{rng.getrandbits(32):x}.{number}@example.org",
                status=rng.choice(["new", "paid", "sent"]),
                created=start + timedelta(seconds=rng.random() * 3e7),
                total=Decimal("12.50"),
                amount=3,
                is_gift=False,
                note="Leave it at the door.",
                tags=["pen", "ink"],
            )

    @read
    def lists(self) -> int:
        indexes = self.by_email, self.by_status, self.by_customer
        return sum(len(index.page(limit=20).items) for index in indexes)

    @read
    def time_loop(self) -> float:
        began = time.thread_time()
        sum(order.amount for order in self.orders.values())
        return time.thread_time() - began

    @write
    def time_write_loop(self) -> float:
        return self.time_loop()

    @read
    def time_decoding(self) -> float:
        table: Any = self.orders  # a `StoredDict`, which no public name lets us decode directly
        began = time.thread_time()
        sum(order.amount for order in map(table.form.fetch, dict.values(table.data)))
        return time.thread_time() - began


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Shop]).run())
