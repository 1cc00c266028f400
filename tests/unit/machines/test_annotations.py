"""A program means the same however Python evaluates its annotations, and with lazy imports."""

import importlib
import sys

import pytest

from pyraft_fast import raft
from pyraft_fast._commands.fingerprint import module_tree
from pyraft_fast._commands.handlers.signatures import HandlerSignature
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.shape import shape_of
from tests.unit.machines.bench import Bench

FUTURE = "from __future__ import annotations\n"
PARTS = """
from dataclasses import dataclass
from enum import Enum

Json = int | str | list["Json"] | dict[str, "Json"]
type Cents = int

class Size(Enum):
    SMALL = 1

@dataclass
class Event:
    payload: Json

@dataclass
class Box[T]:
    item: T
"""
PROGRAM = """
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple, NotRequired, TypedDict

import msgspec
import pydantic

from pyraft_fast import Index, Machine, Timers, converts, raft, read, write
LAZY from decimal import Decimal
LAZY from pyraft_fast.raft import Key
LAZY from parts import Box, Cents, Event, Size

if TYPE_CHECKING:
    from elsewhere import Connection, Node, Words

class Line(NamedTuple):
    size: Size
    price: Decimal

class Note(TypedDict):
    text: str
    author: NotRequired[str]

class Part(msgspec.Struct):
    inner: Part | None = None

class User(pydantic.BaseModel, extra="allow"):
    name: str
    _connection: Connection

@dataclass
class Order(Event):
    user: str
    lines: list[Line]
    note: Note
    part: Part
    box: Box[Cents]
    replaces: Order | None = None

    def __post_init__(self: Node) -> None: ...

class Old(Machine, name="shop"):
    total: float = 0.0

    @write
    def fill(self) -> None:
        self.total = 1.5

class Shop(Machine, name="shop", version=2, earlier=[Old]):
    total: Cents = 0
    orders: dict[str, Order]
    users: dict[str, User]
    by_user: Index[Order] = Index("orders", "user")
    timers: Timers[Shop]

    @converts("total")
    @staticmethod
    def to_cents(old: float) -> Cents:
        return round(old * 100)

    @write
    def add(self, id: str, price: Decimal, tags: list[str] = []) -> Size:
        line = Line(Size.SMALL, price)
        self.orders[id] = Order({"a": [1]}, "ann", [line], {"text": "x"}, Part(Part()), Box(3))
        self.users["ann"] = User(name="Ann", age=7)
        self.timers.after(60, key=id).add(id, price)
        return Size.SMALL

    @read
    def count(self, user: str) -> int:
        return self.by_user[user].count()

@raft.write_handler
def pay(node: Node, key: Key, amount: Decimal, tip: Cents | None = None) -> Connection: ...

def plain(node: Node, words: Words) -> Connection: ...

@raft.version(2, earlier={1: plain})
def later(node: Node, words: Words) -> Connection: ...
"""
STYLES = {
    "future": (FUTURE, ""),
    "deferred": ("", ""),
    "lazy": ("", "lazy "),
    "future and lazy": (FUTURE, "lazy "),
}


@pytest.fixture
def load(tmp_path, monkeypatch):
    pytest.importorskip("pydantic")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.syspath_prepend(tmp_path)

    def load(style, text=PROGRAM):
        header, lazy = STYLES[style]
        (tmp_path / "parts.py").write_text(header + PARTS)
        (tmp_path / "program.py").write_text(header + text.replace("LAZY ", lazy))
        forget()
        return importlib.import_module("program")

    def forget():
        for name in ("parts", "program"):
            sys.modules.pop(name, None)
        module_tree.cache_clear()

    yield load
    forget()


def stored_by(program):
    """The schema and the items of the program's machine, after a migration and a write."""
    old = Bench(program.Old).migrate()
    old(lambda shop: shop.fill())
    bench = Bench(program.Shop, before=old).migrate()
    bench(lambda shop: shop.add("a", program.Decimal("9.50")))
    assert bench(lambda shop: (shop.count("ann"), shop.total, len(shop.timers))) == (1, 150, 1)
    stores = {store.number: [*store.dump_items()] for store in bench.store.databases.others()}
    assert stores["shop.orders"]
    return bench.lineage.newest.current.schema, stores


@pytest.mark.parametrize("style", ["deferred", "lazy", "future and lazy"])
def test_a_machine_stores_the_same_schema_and_bytes(load, style):
    assert stored_by(load(style)) == stored_by(load("future"))


@pytest.mark.parametrize("style", STYLES)
def test_a_handler_takes_the_same_arguments(load, style):
    assert HandlerSignature(load(style).pay).parameters == [
        ("str", True, None),
        ("Decimal", False, None),
        ("int", False, None),
    ]


@pytest.mark.parametrize("style", ["future", "deferred"])
@pytest.mark.parametrize("needed", ["total: Cents", "id: str", "old: float"])
def test_a_machine_is_told_to_import_the_types_that_it_needs(load, style, needed):
    program = load(style, PROGRAM.replace(needed, f"{needed} | Connection"))
    with pytest.raises(ConfigError, match=r"'Connection'.*available in its module at run time"):
        shape_of(program.Shop)


@pytest.mark.parametrize("style", ["future", "deferred"])
def test_a_handler_is_told_to_import_the_types_that_it_needs(load, style):
    program = load(style, PROGRAM.replace("amount: Decimal", "amount: Connection"))
    with pytest.raises(TypeError, match="the type of amount must be imported"):
        HandlerSignature(program.pay)


def test_a_handler_takes_aliases_of_its_types():
    type Account = raft.Key
    type Maybe = Account | None

    def pay(node, account: Account, other: Maybe = None): ...

    assert HandlerSignature(pay).parameters == [("str", True, None)] * 2
