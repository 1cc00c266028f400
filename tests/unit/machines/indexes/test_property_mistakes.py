"""A node does not start with an index over a property that depends on more than its item."""

import importlib
import sys
from textwrap import indent

import pytest

from pyraft_fast.machines._refusal import refusal_of_machines

PROGRAM = """
import itertools, logging, random, re, threading, time, uuid
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, date, datetime
from pyraft_fast import Index, Machine, read

log = logging.getLogger(__name__)
IDS = itertools.count()
LOCAL = threading.local()
zone = ContextVar("zone", default=0)
pattern = None

def today():
    return date.today()

@dataclass
class Line:
    due: date
    @property
    def is_late(self) -> bool:
        return self.due < today()
    @property
    def year(self) -> int:
        return self.due.year

@dataclass
class Invoice:
    due: datetime
    lines: list[Line]
    def age(self):
        return datetime.now(UTC) - self.due
    @property
    def rank(self) -> int:
{body}

class Billing(Machine):
    invoices: dict[str, Invoice]
    by_rank: Index[Invoice] = Index("invoices", {fields})
    @read
    def ping(self) -> None: ...
"""
CLOCK = "reads the clock"
REFUSED = {
    "return self.due < datetime.now(UTC)": CLOCK,
    "if self.due.date() < today():\n    return 1\nreturn 0": CLOCK,
    "rank = 0\nif time.time() > self.due.timestamp():\n    rank = 1\nreturn rank": CLOCK,
    "return self.age().days": CLOCK,
    "return time.monotonic() > 60": CLOCK,
    "return sum(line.is_late for line in self.lines)": CLOCK,
    "return random.randrange(9)": "draws a random value",
    "return uuid.uuid4().int": "makes a random id",
    "return next(IDS)": "uses a counter",
    "return self.due.hour + zone.get()": "reads a context variable",
    "return self.due.hour + LOCAL.zone": "reads a value of its thread",
}
ALLOWED = [
    "return self.due.year + sum(line.year for line in self.lines)",
    "return datetime.fromtimestamp(self.due.timestamp(), UTC) < datetime(2030, 1, 1, tzinfo=UTC)",
    "return random.Random(self.due.year).randrange(9)",
    "started = time.monotonic()\nlog.debug('%f', time.monotonic() - started)\nreturn 1",
    "global pattern\npattern = pattern or re.compile('1')\nreturn len(pattern.findall('12'))",
    "return time.time() > 0  # raft: allow",
]


@pytest.fixture
def refusal(tmp_path, monkeypatch):
    """A function that returns the refusal of the program with this body of the property."""
    monkeypatch.syspath_prepend(tmp_path)

    def refusal(body, fields="'rank'"):
        text = PROGRAM.format(body=indent(body, " " * 8), fields=fields)
        (tmp_path / "billing_machines.py").write_text(text)
        importlib.invalidate_caches()
        return refusal_of_machines([importlib.import_module("billing_machines").Billing])

    yield refusal
    del sys.modules["billing_machines"]


@pytest.mark.parametrize(("body", "what"), REFUSED.items())
def test_a_mistake_in_an_indexed_property_is_found(refusal, body, what):
    assert refusal(body).startswith(f"Billing.by_rank uses the property rank, which {what}")


@pytest.mark.parametrize("body", ALLOWED)
def test_a_property_that_resembles_a_mistake_is_allowed(refusal, body):
    assert refusal(body) == ""


@pytest.mark.parametrize("fields", ["'due', 'rank'", "'due', sums='rank'", "'lines.is_late'"])
def test_later_fields_sums_and_inner_records_are_searched_too(refusal, fields):
    assert "Index the stored time instead" in refusal("return today().year", fields)


def test_a_property_without_an_index_may_read_the_clock(refusal):
    assert refusal("return today().year", "'due'") == ""
