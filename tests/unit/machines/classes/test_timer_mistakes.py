"""The first mistakes with timers get a message with the fix, and that fix works."""

import re
from typing import Any

import pytest

from pyraft_fast import Machine, Timers, write
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster


class Forgetful(Machine):
    rung: int = 0

    @write
    def plan(self) -> None:
        self.timers.after(5).ring()

    @write
    def ring(self) -> int:
        self.rung += 1
        return self.rung

    @write
    def ask_a_text(self) -> None:
        "text".timers.after(5)


class Bell(Forgetful):
    timers: Timers

    @write
    def run(self, code: str) -> None:
        eval(code, {"self": self, "seconds": 5, "time": self.now})


def test_undeclared_timers_are_explained(cluster: Cluster) -> None:
    with pytest.raises(AttributeError, match="add the field `timers: Timers` to Forgetful"):
        cluster[Forgetful].plan()
    with pytest.raises(AttributeError) as raised:
        cluster[Forgetful].ask_a_text()
    assert str(raised.value) == "'str' object has no attribute 'timers'"

    cluster[Bell].plan()  # this class has followed the advice
    cluster.pass_time(6)
    assert cluster[Bell].ring() == 2


def test_undeclared_timers_are_explained_in_a_migration(cluster: Cluster) -> None:
    class Next(Forgetful, name="forgetful", version=2, earlier=[Forgetful]):
        def migrate(self, version: int) -> None:
            self.timers.after(5).ring()

    cluster[Forgetful].ring()
    with pytest.raises(CommandError, match="add the field `timers: Timers` to Next"):
        cluster.upgrade(Next)


def test_timers_that_the_program_makes_itself_are_explained() -> None:
    with pytest.raises(TypeError, match="write only `timers: Timers`"):
        Timers()


@pytest.mark.parametrize(
    ("mistake", "kind"),
    [
        ("after(5, self.ring)", TypeError),
        ("after(5, 'ring', times=2)", TypeError),
        ("after(5, callback=self.ring)", TypeError),
        ("after(self.ring, 5)", TypeError),
        ("after(self.ring)", TypeError),
        ("at(time, self.ring)", TypeError),
        ("at(self.ring)", CommandError),
    ],
)
def test_a_write_as_an_argument_is_answered_with_the_right_call(
    cluster: Cluster, mistake: str, kind: Any
) -> None:
    with pytest.raises(kind) as raised:
        cluster[Bell].run(f"self.timers.{mistake}")

    (advice,) = re.findall(r"self\.timers\..*", str(raised.value))
    cluster[Bell].run(advice.replace("...", ""))
    cluster.pass_time(6)
    assert cluster[Bell].ring() == 2


def test_calling_the_result_of_after_is_explained(cluster: Cluster) -> None:
    with pytest.raises(TypeError, match="write is called by its name"):
        cluster[Bell].run("self.timers.after(5)(self.ring)")
