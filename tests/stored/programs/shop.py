"""A program with the handlers and machines that the release of level `STORED_LEVEL` offers."""

import os
from dataclasses import dataclass, field
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum
from typing import Annotated, Dict, List, Literal, Optional, Union
from uuid import UUID, uuid4

from pyraft_fast import raft

LEVEL = int(os.environ["STORED_LEVEL"])
FEE = 3
NEVER = 2_000_000_000  # seconds
machines, typed_handlers = [], []


def with_fee(amount):
    return int(amount) + FEE


def deposit(node, words):
    account = node.data.setdefault(words[1], {"sum": 0, "log": [], "photo": b"\xff\x00"})
    account["sum"] += with_fee(words[2])
    account["log"].append([words[2], 1.5, None, True])
    return account["sum"]


def stamp(node, words):
    import json
    from zlib import crc32

    node.data[words[1]] = json.dumps([node.now(), crc32(words[1].encode())])
    return True


def draw(node, words):
    node.data[words[1]] = [node.random.random(), node.random.randrange(10**9), node.now()]
    node.set_ttl(words[1], node.now() + NEVER)
    return True


def show(node, words):
    return ascii(node.data.get(words[1]))


if LEVEL >= 2:
    from pyraft_fast import Machine, Table, read, write
    from pyraft_fast.ready import Config, Limits, Locks, Queue, Schedule

    class State(Enum):
        OPEN = "open"
        PAID = "paid"

    @dataclass
    class Line:
        item: str
        price: Decimal
        count: Optional[int] = None

    @dataclass
    class Order:
        id: UUID
        buyer: str
        placed: datetime
        lines: List[Line] = field(default_factory=list)
        state: State = State.OPEN
        receipt: bytes = b""

    class Shop(Machine):
        orders: Table[str, Order]
        takings: dict[date, Decimal]
        # Python 3.14 changed the `repr` of these unions, which old fingerprints include.
        limit: Optional[int] = None
        label: Union[int, str, None] = None
        note: str | None = None
        last: Optional[Line] = None
        ratings: Dict[str, List[Optional[float]]]
        sizes: dict[str, list[int | None]]
        mode: Literal["day", "night"] | None = None
        audits: int = 0

        @write
        def order(self, name: str, buyer: str, price: Decimal) -> int:
            line = Line("tea", price, len(self.orders) or None)
            id = UUID(int=self.random.getrandbits(128))
            placed = datetime(2026, 12, 1 + len(self.orders), tzinfo=timezone.utc)
            self.orders[name] = Order(id, buyer, placed, [line])
            self.orders.expire(name, NEVER)
            self.limit, self.label, self.note, self.last = len(name), name, "späti €", line
            self.ratings[name], self.sizes[name], self.mode = [None, 0.5], [1, None], "day"
            return len(self.orders)

        @write
        def pay(self, name: str) -> None:
            import hashlib

            order = self.orders[name]
            order.state, order.receipt = State.PAID, hashlib.sha256(name.encode()).digest()
            day = order.placed.date()
            self.takings[day] = self.takings.get(day, Decimal(0)) + order.lines[0].price

        @write
        def audit(self) -> int:
            """Change every order, and change it back at the next audit."""
            for name in list(self.orders):
                self.orders[name].buyer = self.orders[name].buyer.swapcase()
            self.audits += 1
            return self.audits

        @read
        def all(self) -> list[tuple[str, Order]]:
            return sorted(self.orders.items())

        @read
        def show(self) -> str:
            tables = [sorted(one.items()) for one in (self.takings, self.ratings, self.sizes)]
            return ascii([tables, self.limit, self.label, self.note, self.last, self.mode])

    class Mail(Queue):
        pass

    machines += [Shop, Config, Limits, Locks, Mail, Schedule]

if LEVEL >= 3:
    from pyraft_fast import Index

    @dataclass
    class Book:
        author: str
        year: int

    class Library(Machine):
        books: Table[str, Book]
        featured: Union[str, int] = 0
        by_year: Index[Book] = Index("books", "year")

        @write
        def add(self, title: str, author: str, year: int) -> int:
            self.books[title] = Book(author, year)
            self.featured = title
            return self.by_year.count()

        @read
        def since(self, year: int) -> list[Book]:
            return self.by_year.values(low=year)

    machines += [Library]

if LEVEL >= 4:
    from pydantic import BaseModel, Field

    from pyraft_fast import Leases

    class Guest(BaseModel):
        name: str = Field(alias="fullName")
        nights: int = Field(default=1, gt=0)
        room: Optional[int] = None

    class Hotel(Machine):
        guests: dict[tuple[str, int], Guest]
        keys: Leases[str, str]

        @write
        def check_in(self, name: str, nights: int) -> None:
            self.guests[name, nights] = Guest(fullName=name, nights=nights)
            self.keys[name] = f"key {nights}"
            self.keys.expire(name, NEVER)

        @read
        def show(self) -> str:
            guests = [(key, guest.model_dump()) for key, guest in sorted(self.guests.items())]
            return ascii([guests, sorted(self.keys.items())])

    machines += [Hotel]

if LEVEL >= 5:
    from zoneinfo import ZoneInfo

    from pyraft_fast import Timers
    from pyraft_fast.ready import TypedQueue

    @dataclass
    class Reminder:
        number: int
        due: datetime
        id: UUID = field(default_factory=uuid4)

    class Reminders(Machine):
        waiting: dict[str, Reminder]
        rung: list[str]
        timers: Timers
        by_number: Index[Reminder] = Index("waiting", "number", unique=True)

        @write
        def add(self, name: str, number: int) -> None:
            due = datetime(2099, 7, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))
            self.waiting[name] = Reminder(number, due)
            self.timers.at(due, key=name).ring(name)
            self.timers.after(0, key=f"{name} now").ring(f"{name} now")

        @write
        def ring(self, name: str) -> None:
            self.rung.append(name)

        @write
        def hurry(self) -> None:
            for timer in self.timers.values():
                timer.due = self.now

        @read
        def pending(self) -> int:
            return len(self.timers)

        @read
        def rings(self) -> list[str]:
            return sorted(self.rung)

        @read
        def show(self) -> str:
            found = [(one.number, str(one.due), one.id) for one in self.by_number.values()]
            return ascii([found, [(key, self.timers[key].due) for key in sorted(self.timers)]])

    class Parcels(TypedQueue[Line]):
        pass

    machines += [Reminders, Parcels]

if LEVEL >= 6:
    from pyraft_fast import Stored

    @dataclass
    class Card:
        number: Annotated[str, Stored(name="pan")]

    @dataclass
    class Cash:
        amount: Decimal

    class Till(Machine):
        payments: Annotated[dict[int, Union[Card, Cash]], Stored(name="paid")]

        @write
        def take(self, number: int) -> None:
            self.payments[number] = Card(str(number))
            self.payments[-number] = Cash(Decimal(number) / 8)

        @read
        def show(self) -> str:
            return ascii(sorted(self.payments.items()))

    machines += [Till]

if LEVEL >= 8:

    @raft.write_handler
    def enrol(node, key: raft.Key, fee: Decimal, age: Optional[int] = None):
        import base64

        token = base64.b32encode(node.random.randbytes(10)).decode()
        node.data[key] = {"token": token, "fee": str(fee), "age": age, "place": (1, 2.5)}
        node.call("rpush", f"{key}:log", token)
        if LEVEL >= 10:
            node.data[key].update(fee=fee, born=date(1990, 2, 3), id=UUID(int=7), large=10**30)
        return token

    @raft.read_handler
    def member(node, key: raft.Key):
        return ascii(node.data.get(key))

    typed_handlers += [enrol, member]

options = {"machines": machines, "handlers": typed_handlers}
node = raft.make_default_node(**{name: value for name, value in options.items() if value})
if "STORED_GROUPS" not in os.environ:  # groups refuse handlers that name no key
    node.worker.handler["deposit"] = [deposit, "we", 2, 2]
    node.worker.handler["stamp"] = [stamp, "we", 1, 1]
    node.worker.handler["draw"] = [draw, "we", 1, 1]
    node.worker.handler["show"] = [show, "r", 1, 1]

if __name__ == "__main__":
    raise SystemExit(node.run())
