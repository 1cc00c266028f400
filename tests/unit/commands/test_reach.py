"""Which changes to a program change the fingerprint of one command, and which do not."""

import importlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyraft_fast._commands import fingerprint, reach
from pyraft_fast._commands.reach import reach_of

RATES = """
from decimal import Decimal
BASE = 2
FEE = Decimal("0.5") * BASE
TAX = 19

from functools import wraps
def capped(method):
    @wraps(method)
    def wrapper(*args, **kwargs):
        return min(method(*args, **kwargs), 7000)
    return wrapper

from contextlib import contextmanager
@contextmanager
def traced():
    yield
"""
ORDER = """
@dataclass
class Order:
    item: str
    count: int = 1

    def total(self) -> int:
        return self.count * 100

    def label(self) -> str:
        return self.item.title()
"""
SHOP = f"""
import os
from dataclasses import dataclass
from pyraft_fast import Machine, read, write
import rates
from rates import FEE

LOW, HIGH = 1, 9
MODE = os.environ.get("MODE")
order = "a global with the name of a local"
{ORDER}
def spare(shop):
    return shop.SPARE

class Bank(Machine):
    def room(self) -> int:
        return 1000

class Base(Machine):
    def _round(self, cents: int) -> int:
        return cents // 5 * 5

class Shop(Base):
    orders: dict[str, "Order"]
    notes: dict[str, str]
    DISCOUNT = 3
    SPARE = 50

    @property
    def _limit(self) -> int:
        return HIGH

    @write
    def price(self, id: str) -> int:
        order = self.orders[id]  # it must exist
        cents = order.total() - self.DISCOUNT + int(FEE) + rates.TAX + bool(MODE)
        bank = self.other(Bank)
        return min(self._round(cents), self._limit, bank.room(), spare(self), order.count)

    @read
    def count(self) -> int:
        return len(self.notes)
"""
Measure = Callable[..., int]


@pytest.fixture
def measure(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Measure]:
    """Import a release of the shop, with edits, and return the fingerprint of `price`."""
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def forget() -> None:
        for name in ("shop", "store", "rates", "models"):
            sys.modules.pop(name, None)
        fingerprint.module_tree.cache_clear()
        reach._globals_of.cache_clear()
        importlib.invalidate_caches()

    def measure(*edits: tuple[str, str], name: str = "shop") -> int:
        files = {name: SHOP, "rates": RATES, "models": f"from dataclasses import dataclass{ORDER}"}
        for old, new in edits:
            path = name if old in files[name] else "rates"
            assert old in files[path]
            files[path] = files[path].replace(old, new)
        for module, text in files.items():
            (tmp_path / f"{module}.py").write_text(text)
        forget()
        kind = importlib.import_module(name).Shop
        return reach_of(kind.price.method, kind)

    yield measure
    forget()


CHANGES = {
    "a helper method of a base class": ("// 5 * 5", "// 10 * 10"),
    "a class constant": ("DISCOUNT = 3", "DISCOUNT = 20"),
    "a method of another machine": ("return 1000", "return 999"),
    "a constant that a function reads": ("SPARE = 50", "SPARE = 60"),
    "a property": ("return HIGH", "return LOW"),
    "a constant in a tuple": ("LOW, HIGH = 1, 9", "LOW, HIGH = 1, 8"),
    "an imported constant": ('"0.5"', '"0.6"'),
    "a constant behind an imported one": ("BASE = 2", "BASE = 3"),
    "a constant of a module": ("TAX = 19", "TAX = 7"),
    "the name of a setting": ('get("MODE")', 'get("OTHER")'),
    "a method of a stored type": ("count * 100", "count * 120"),
    "a default of a stored type": ("count: int = 1", "count: int = 2"),
    "a field of a stored type": ("count: int = 1", "count: int = 1\n    note: str = ''"),
    "the type of a key": ('dict[str, "Order"]', 'dict[int, "Order"]'),
}
HARMLESS = {
    "a comment": [("# it must exist", "")],
    "a new field": [("    DISCOUNT", "    coupons: dict[str, int]\n    DISCOUNT")],
    "another field's type": [("notes: dict[str, str]", "notes: dict[str, int]")],
    "another command": [("len(self.notes)", "len(self.notes) + 1")],
    "an unused method of a stored type": [(".title()", ".upper()")],
    "an unused global": [("a global with", "another global with")],
    "the order of fields": [
        ("    notes: dict[str, str]\n", ""),
        ("    orders: dict", "    notes: dict[str, str]\n    orders: dict"),
    ],
    "a moved dataclass": [(ORDER, "from models import Order")],
    "a dataclass named by its module": [(ORDER, "import models"), ('"Order"', "models.Order")],
    "a constant named by its module": [("int(FEE)", "int(rates.FEE)")],
    "a star import": [("from rates import FEE", "from rates import *")],
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_that_the_command_reaches_counts(measure: Measure, change: str) -> None:
    assert 0 != measure(CHANGES[change]) != measure()


@pytest.mark.parametrize("change", HARMLESS)
def test_a_change_that_alters_no_outcome_does_not_count(measure: Measure, change: str) -> None:
    assert 0 != measure(*HARMLESS[change]) == measure()


@pytest.mark.parametrize("decorators", ["capped", "traced()", "traced() capped", "capped traced()"])
def test_decorators_of_other_modules_hide_no_change(measure: Measure, decorators: str) -> None:
    lines = "".join(f"    @rates.{name}\n" for name in decorators.split())
    decorate = "    def price", f"{lines}    def price"
    before = measure(decorate)
    assert 0 != measure(decorate, ("- self.DISCOUNT", "+ self.DISCOUNT")) != before
    assert measure(decorate, ("# it must exist", "")) == before
    assert (measure(decorate, ("7000", "8000")) != before) == ("capped" in decorators)


def test_the_name_of_the_module_does_not_count(measure: Measure) -> None:
    assert measure(name="store") == measure()


def test_values_that_differ_between_nodes_do_not_count(
    measure: Measure, monkeypatch: pytest.MonkeyPatch
) -> None:
    choice = 'os.environ.get("MODE")', 'Order("a") if "MODE" in os.environ else None'
    edits = (ORDER, ""), ("LOW, HIGH", ORDER + "LOW, HIGH"), choice
    before = measure(*edits)
    monkeypatch.setenv("MODE", "fast")
    assert measure(*edits) == before


def test_a_command_without_source_has_no_fingerprint() -> None:
    names: dict[str, Callable[..., None]] = {}
    exec("def price(node, words): pass", {"__name__": "notebook"}, names)
    assert reach_of(names["price"]) == 0
