"""A call never sees the context variables or the decimal settings that an earlier one has left."""

import decimal
from contextvars import ContextVar

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast._commands import call_context
from pyraft_fast.testing import Cluster

LEFT = ContextVar("left", default="")
CHANGES = {
    "prec": lambda: setattr(decimal.getcontext(), "prec", 3),
    "rounding": lambda: setattr(decimal.getcontext(), "rounding", decimal.ROUND_UP),
    "flag": lambda: decimal.Decimal(1) / 3,
    "trap": lambda: decimal.getcontext().traps.__setitem__(decimal.Inexact, True),
    "context": lambda: decimal.setcontext(decimal.BasicContext),
    "variable": lambda: LEFT.set("something"),
}


def surroundings():
    return f"{decimal.getcontext()} {LEFT.get()}"


class Careless(Machine):
    @read
    def look(self, change: str) -> list[str]:
        before = surroundings()
        CHANGES[change]()
        return [before, surroundings()]

    @write
    def touch(self, change: str, fails: bool) -> str:
        before = surroundings()
        CHANGES[change]()
        if fails:
            raise ValueError("on purpose")
        return before


@pytest.mark.parametrize("change", CHANGES)
def test_a_call_finds_nothing_of_the_previous_one(change):
    with Cluster(Careless, nodes=1) as cluster:
        careless = cluster[Careless]
        clean, changed = careless.look(change)
        assert changed != clean
        assert careless.look(change)[0] == clean
        assert careless.touch(change, False) == clean
        with pytest.raises(ValueError, match="on purpose"):
            careless.touch(change, True)
        assert careless.look(change)[0] == clean


def test_this_python_lets_calls_share_a_decimal_context():
    """Otherwise each call would silently pay for a copy."""
    assert call_context.check_decimal_bytes()
