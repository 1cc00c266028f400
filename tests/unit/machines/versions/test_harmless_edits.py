"""Forty everyday edits of a program. Each must pass the check, and leave the data as they were."""

import sys
from types import ModuleType

import pytest

from pyraft_fast.testing import Cluster

PROGRAM = """
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import StrEnum
from typing import Annotated, Literal, NewType

import attrs
import msgspec
from pydantic import BaseModel, ConfigDict, Field, computed_field, field_validator

from pyraft_fast import Index, Machine, Stored, Timers, read, write

class State(StrEnum):
    NEW = "new"
    PAID = "paid"
    FAXED = "faxed"

@attrs.define
class Address:
    street: str
    city: str

class Line(msgspec.Struct):
    sku: str
    count: int = 1

class Customer(BaseModel):
    name: str = Field(max_length=20)
    email: str
    plan: Literal["free", "pro"] = "free"

@dataclass
class Order:
    customer: str
    cents: int
    lines: list[Line]
    address: Address
    state: State = State.NEW
    note: str = ""
    priority: int = 0

class Shop(Machine):
    orders: dict[str, Order]
    customers: dict[str, Customer]
    sold: int = 0
    timers: Timers
    by_customer: Index[Order] = Index("orders", "customer")

    @write
    def place(self, id: str, cents: int) -> None:
        self.customers["ann"] = Customer(name="Ann", email="ann@example.org")
        address = Address(street="High Street", city="Leeds")
        lines = [Line(sku="tea", count=2)]
        self.orders[id] = Order(customer="ann", cents=cents, lines=lines, address=address)
        self.sold += 1
        self.timers.after(3600, key=id).remind(id)

    @write
    def remind(self, id: str) -> None:
        self.sold += 100

    @write
    def cancel(self, id: str) -> None:
        del self.orders[id]

    @read
    def total(self) -> int:
        return self.sold

    @read
    def show(self, id: str) -> str:
        order = self.orders[id]
        who, line = self.customers[order.customer], order.lines[0]
        words = who.name, who.email, who.plan, line.sku, line.count, order.address.city
        return " ".join(map(str, (*words, order.cents, order.state.value, self.sold)))
"""

LAST_FIELD = "    priority: int = 0\n"
LAST_MODEL_FIELD = '    plan: Literal["free", "pro"] = "free"\n'
INDEX = '    by_customer: Index[Order] = Index("orders", "customer")\n'
CANCEL = "    @write\n    def cancel(self, id: str) -> None:\n        del self.orders[id]\n"


def after(text, addition):
    return {text: text + addition}


# Each edit maps pieces of the program to their replacements.
EDITS = {
    "add docstrings": after("class Order:\n", '    """An order."""\n')
    | after("class Customer(BaseModel):\n", '    """A customer."""\n')
    | after("class Shop(Machine):\n", '    """The shop."""\n'),
    "add a read": after(CANCEL, "    @read\n    def count(self) -> int: return len(self.orders)\n"),
    "add a write": after(CANCEL, "    @write\n    def reset(self) -> None: self.sold = 0\n"),
    "remove a write": {CANCEL: ""},
    "add a check to a write": {
        "        self.sold += 1\n": "        self.sold += 1\n        assert cents > 0\n"
    },
    "add an optional parameter": {
        "id: str, cents: int)": "id: str, cents: int, gift: bool = False)"
    },
    "give a parameter a default": {"id: str, cents: int)": "id: str, cents: int = 100)"},
    "let a parameter be None": {"cancel(self, id: str)": "cancel(self, id: str | None)"},
    "add a method and a property to a record": after(
        LAST_FIELD,
        "    def is_large(self): return self.cents > 999\n"
        "    @property\n    def euros(self) -> float: return self.cents / 100\n",
    ),
    "add an optional field": after(LAST_FIELD, "    shipped: datetime | None = None\n"),
    "add a list field": after(LAST_FIELD, "    tags: list[str] = field(default_factory=list)\n"),
    "add a field in the middle": {
        '    note: str = ""\n': '    gift: bool = False\n    note: str = ""\n'
    },
    "add a field to a model": after(LAST_MODEL_FIELD, "    born: date | None = None\n"),
    "add a field to a struct": after("    count: int = 1\n", '    price: Decimal = Decimal("0")\n'),
    "add a dict and a counter": after(INDEX, "    stock: dict[str, int]\n    visits: int = 0\n"),
    "remove a field with a default": {'    note: str = ""\n': ""},
    "reorder fields": {"    street: str\n    city: str\n": "    city: str\n    street: str\n"},
    "change a default": {"priority: int = 0": "priority: int = 5"},
    "give a required field a default": {"    city: str\n": '    city: str = "York"\n'},
    "let a text be None": {"note: str =": "note: str | None ="},
    "turn an int into a float": {"priority: int = 0": "priority: float = 0"},
    "rename a field": {"note: str =": 'remark: Annotated[str, Stored(name="note")] ='},
    "rename a record's class": {"Address": "PostalAddress"},
    "move fields into a base class": {
        "class Customer(BaseModel):\n": "class Person(BaseModel):\n",
        "    email: str\n": "class Customer(Person):\n    email: str\n",
    },
    "name types with an alias and a NewType": {
        "class State(": 'type Cents = int\nOrderId = NewType("OrderId", str)\nclass State(',
        "    cents: int\n": "    cents: Cents\n",
        "dict[str, Order]": "dict[OrderId, Order]",
    },
    "add an enum's member": after('    FAXED = "faxed"\n', '    SENT = "sent"\n'),
    "remove an enum's unused member": {'    FAXED = "faxed"\n': ""},
    "add a choice to a Literal": {'"free", "pro"]': '"free", "team", "pro"]'},
    "loosen a constraint": {"max_length=20": "max_length=200"},
    "tighten a constraint that all items meet": {"max_length=20": "min_length=1, max_length=10"},
    "describe a model's field": {
        "    email: str\n": '    email: str = Field(description="For bills", examples=["a@b.c"])\n'
    },
    "add a validator": after(
        LAST_MODEL_FIELD,
        '    @field_validator("email")\n    @classmethod\n    def has_at(cls, value):\n'
        '        assert "@" in value\n        return value\n',
    ),
    "add a computed field": after(
        LAST_MODEL_FIELD,
        "    @computed_field\n    @property\n    def initial(self) -> str: return self.name[0]\n",
    ),
    "configure a model": after(
        "class Customer(BaseModel):\n",
        "    model_config = ConfigDict(from_attributes=True, validate_assignment=True)\n",
    ),
    "give a dataclass slots and keywords": {
        "@dataclass\n": "@dataclass(slots=True, kw_only=True)\n"
    },
    "freeze records": {"@attrs.define": "@attrs.frozen", "Struct)": "Struct, frozen=True)"},
    "check a record as it is made": after(
        LAST_FIELD, "    def __post_init__(self):\n        assert self.cents >= 0\n"
    ),
    "add an index": after(
        INDEX, '    by_state: Index[Order] = Index("orders", "state", "cents")\n'
    ),
    "remove an index": {INDEX: ""},
    "add a unique index over unique data": after(
        INDEX, '    by_email: Index[Customer] = Index("customers", "email", unique=True)\n'
    ),
}


def shop_of(text, module_name, monkeypatch):
    module = ModuleType(module_name)
    monkeypatch.setitem(sys.modules, module_name, module)
    exec(text, vars(module))
    return module.Shop


@pytest.mark.parametrize("edit", EDITS)
def test_a_harmless_edit_passes_and_can_be_rolled_back(edit, monkeypatch):
    text = PROGRAM
    for piece, replacement in EDITS[edit].items():
        assert piece in text
        text = text.replace(piece, replacement)
    old, new = shop_of(PROGRAM, "shop", monkeypatch), shop_of(text, "moved_shop", monkeypatch)

    with Cluster(old, nodes=1) as cluster:
        cluster[old].place("a", 250)
        assert cluster.plan(new)["refused"] == []
        cluster.upgrade(new)
        assert cluster[new].show("a") == "Ann ann@example.org free tea 2 Leeds 250 new 1"

        cluster[new].place("b", 300)
        cluster.pass_time(3600)
        assert cluster[new].total() == 202

        assert cluster.plan(old)["refused"] == []
        cluster.upgrade(old)
        assert cluster[old].show("b") == "Ann ann@example.org free tea 2 Leeds 300 new 202"
