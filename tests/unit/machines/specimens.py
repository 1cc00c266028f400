"""A machine with each kind of type that release 0.8 stores or describes in its own way.

Both releases can run this file: as a node, or with `call ADDRESS KEY...` as a client.
"""

import sys
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from enum import Enum
from ipaddress import IPv6Address
from typing import Annotated, Any, Literal, NamedTuple, Self, TypeAliasType, TypeVar, Union
from uuid import UUID

from pydantic import BaseModel, Field
from typing_extensions import TypedDict

from pyraft_fast import Index, Machine, Timers, raft, read, write
from pyraft_fast.client import Client

T = TypeVar("T")
Several = TypeAliasType("Several", list[T], type_params=(T,))
Rate = Enum("Rate", {"REDUCED": Decimal("0.07"), "FULL": Decimal("0.19")})
Size = Enum("Size", {"A4": "a4", "CUSTOM": 0})
Mixed = Enum("Mixed", {"PAIR": (1, 2), "HALF": 0.5, "RAW": b"ab", "LONG": timedelta(days=400)})


class Step(BaseModel):
    full_name: str = Field(alias="fullName")
    raw: bytes = b"abcd"
    is_done: bool = True
    id: UUID | int = 0


class Open(BaseModel, extra="allow"):
    is_new: bool = True


class Terms(BaseModel):
    accepted: Literal[True]


class Folder(BaseModel):
    children: list[Self] = []


class Drive(BaseModel):
    folders: list[Folder] = Field(min_length=1)


class Comment(BaseModel):
    replies: list[Comment] = []


class Message(TypedDict):
    content: str | Iterable[dict[str, str]]


class Cell(NamedTuple):
    rate: Rate


@dataclass
class Payment:
    cents: int


@dataclass
class Refund:
    cents: int


@dataclass
class Invoice:
    payments: list[Payment]
    rate: Rate

    def __post_init__(self) -> None:
        self.first = self.payments[0]


STEP = Step(fullName="ann", id=UUID(int=7))
SPECIMENS: dict[str, tuple[Any, Any]] = {
    "iterable": (Iterable[Step], [STEP]),
    "optional": (Iterable[int] | None, [1, 2]),
    "ordered": (OrderedDict[int, Step], OrderedDict([(2, STEP), (1, STEP)])),
    "message": (Message, {"content": [{"text": "hi"}]}),
    "objects": (dict[str, object], {"a": [1.5, None, {"b": True}]}),
    "enum": (list[Mixed], [*Mixed]),
    "enum_keys": (dict[Rate, int], {Rate.FULL: 1}),
    "literal": (Union[Literal[Rate.FULL], int], 5),  # noqa: UP007
    "terms": (Terms, Terms(accepted=True)),
    "open": (Open, Open(note="a")),
    "drive": (Drive, Drive(folders=[Folder(children=[Folder()])])),
    "quoted": (Comment, Comment()),
    "alias": (Several[Cell], [Cell(Rate.FULL)]),
    "nested": (Annotated[Payment | Refund, "inner"] | dict[str, Any], Refund(5)),
    "lists": (list[Payment] | list[Refund], [Refund(5)]),
    "hook": (Invoice, Invoice([Payment(5)], Rate.FULL)),
}
KEYS: dict[str, Any] = {"by_size": Size.A4, "by_address": IPv6Address("2001:db8::1")}


class Shelf(Machine):
    timers: Timers
    by_size: dict[Size, int]
    by_address: dict[IPv6Address, int]
    preset: OrderedDict[str, Step] = OrderedDict(a=STEP)  # noqa: RUF012
    rated = Index("hook", "rate")

    @write
    def fill(self, key: str) -> None:
        for name, (_, value) in SPECIMENS.items():
            getattr(self, name)[key] = value
            getattr(self.timers.after(3600, key=f"{name} {key}"), f"put_{name}")(key, value)
        for name, item in KEYS.items():
            getattr(self, name)[item] = 1

    @write
    def ring(self) -> None:
        for timer in self.timers.values():
            timer.due = self.now

    @read
    def waiting(self) -> int:
        return len(self.timers)

    @write
    def check(self) -> int:
        for name, (_, value) in SPECIMENS.items():
            assert all(item == value for item in getattr(self, name).values()), name
        assert all(getattr(self, name) == {item: 1} for name, item in KEYS.items())
        assert self.preset == {"a": STEP}
        return self.rated[Rate.FULL].count()


def _commands(name: str, kind: Any) -> dict[str, Any]:
    def put(self: Any, key: str, value: kind) -> kind:
        getattr(self, name)[key] = value
        return value

    def get(self: Any, key: str) -> kind:
        return getattr(self, name)[key]

    return {f"put_{name}": write(put), f"get_{name}": read(get)}


_body: dict[str, Any] = {"__annotations__": {}}
for _name, (_kind, _) in SPECIMENS.items():
    _body["__annotations__"][_name] = dict[str, _kind]
    _body |= _commands(_name, _kind)
Specimens: Any = type("Specimens", (Shelf,), _body)


def call(address: str, key: str, *earlier: str) -> None:
    """Store all values under a new key, and read those under earlier ones."""
    with Client(address) as client:
        shelf = client[Specimens]
        shelf.fill(key)
        for name, (_, value) in SPECIMENS.items():
            assert getattr(shelf, f"put_{name}")(key, value) == value, name
            for other in (key, *earlier):
                assert getattr(shelf, f"get_{name}")(other) == value, name
        assert shelf.check() == 1 + len(earlier)


if __name__ == "__main__":
    if sys.argv[1] == "call":
        call(*sys.argv[2:])
    else:
        raise SystemExit(raft.make_default_node(machines=[Specimens]).run())
