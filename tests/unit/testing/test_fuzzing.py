"""Hypothesis generates sequences of commands. A failing one is shrunk and printed as a test."""

import datetime as dt
import subprocess
import sys
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple
from uuid import UUID

import attrs
import msgspec
import pydantic
import pytest
from hypothesis import find, given
from hypothesis import strategies as st

from pyraft_fast import Index, Machine, Page, read, write
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster, Fails, commands, fuzz
from pyraft_fast.testing._steps import Step, code_of
from pyraft_fast.testing._values import values_of
from tests.support.samples import examples
from tests.unit.machines.library import Library
from tests.unit.testing.mistakes import Anything
from tests.unit.testing.shop import Broken, Kind, Leaking, Line, Queue, Shop


def test_a_program_that_is_right_passes() -> None:
    fuzz(Shop, invariant=lambda cluster: cluster[Shop].count() >= 0, examples=examples(100))


@pytest.mark.long
def test_an_exception_is_shrunk_to_the_shortest_sequence() -> None:
    with pytest.raises(Fails) as failed:
        fuzz(Broken)
    assert str(failed.value) == (
        "ZeroDivisionError: division by zero\n\n"
        "def test_again(cluster):\n"
        "    cluster[Broken].put('a', Line(kind=Kind.PEN, amount=1))\n"
        "    cluster[Broken].put('a', Line(kind=Kind.PEN, amount=1))\n"
        "    cluster[Broken].average('a')"
    )
    assert isinstance(failed.value.__cause__, ZeroDivisionError)


@pytest.mark.long
def test_callers_that_wait_are_part_of_the_sequence() -> None:
    with pytest.raises(Fails) as failed:
        fuzz(Queue)
    text = str(failed.value).partition("(cluster):\n")[2]
    assert text in (
        "    cluster[Queue].put('a')\n    cluster[Queue].take(0)",
        "    cluster.later[Queue].take(0)\n    cluster[Queue].put('a')",
    )
    with pytest.raises(Fails) as failed:
        fuzz(Queue, invariant=lambda cluster: cluster[Queue].count() == 0, values={int: st.just(1)})
    assert str(failed.value).count("\n") == 4


@pytest.mark.long
def test_an_invariant_is_checked_after_each_step() -> None:
    def is_sound(cluster: Cluster) -> bool:
        return cluster[Leaking].count() >= 0

    with pytest.raises(Fails) as failed:
        fuzz(Leaking, invariant=is_sound)
    text = "the invariant does not hold\n\ndef test_again(cluster):\n    cluster[Leaking].refund(1)"
    assert str(failed.value) == text


def test_a_machine_that_is_not_deterministic_passes() -> None:
    fuzz(Anything, examples=5)


@pytest.mark.long
def test_arguments_may_be_chosen() -> None:
    seen: set[int] = set()

    def look(cluster: Cluster) -> None:
        seen.add(cluster[Leaking].count())

    own = {"amount": st.just(5), Line: st.just(Line(Kind.PEN, 5)), "owner": st.just("x")}
    fuzz(Leaking, invariant=look, values=own, examples=20)
    assert {one % 5 for one in seen} == {0}
    assert len(seen) > 2


@pytest.mark.long
@given(commands(Shop))
def test_sequences_can_be_used_in_tests_of_hypothesis(steps: list[Step]) -> None:
    with Cluster(Shop) as cluster:
        for step in steps:
            try:
                step.run(cluster)
            except Exception as error:
                assert isinstance(error, KeyError)


class Point(msgspec.Struct):
    x: int
    y: int = 0


class Pair(NamedTuple):
    left: int
    right: str


@pytest.mark.parametrize(
    "kind",
    [
        str, int, float, bool, bytes, Any, None, dt.datetime, dt.date, dt.time, dt.timedelta,
        Decimal, UUID, Kind, Line, Point, Pair, list[int], set[str], frozenset[int],
        dict[str, Line], tuple[int, str], tuple[int, ...], int | None, Literal["a", "b"],
        list, dict,
    ],
)  # fmt: skip
def test_every_type_of_arguments_has_values(kind: Any) -> None:
    """The oracle is msgspec: each generated value must convert to plain data and back to the type
    without a change."""

    @given(values_of(kind))
    def look(value: Any) -> None:
        plain = msgspec.to_builtins(value, builtin_types=(bytes,))
        assert msgspec.convert(plain, kind, strict=False) == value

    look()


@attrs.define
class Coupon:
    _code: str


class Payment(pydantic.BaseModel):
    amount: Decimal
    tip: Decimal = pydantic.Field(gt=5000, decimal_places=2)
    card: str = pydantic.Field(pattern="^[0-9]{4}$", alias="card-number")
    name: str = pydantic.Field(min_length=8)
    kinds: list[Kind] = pydantic.Field(min_length=5)
    receipt: pydantic.HttpUrl
    at: pydantic.AwareDatetime

    @pydantic.field_validator("amount")
    @classmethod
    def is_not_negative(cls, amount):
        if amount < 0:
            raise ValueError("negative")
        return amount


class Till(Machine):
    payments: list[Payment]

    @write
    def pay(self, payment: Payment, coupon: Coupon) -> None:
        self.payments.append(payment)
        assert payment.amount != Decimal("1.10")


@pytest.mark.long
def test_models_get_valid_values_and_are_shown_as_code_that_runs() -> None:
    with pytest.raises(Fails) as failed:
        fuzz(Till, steps_max=3)
    names = {**globals(), "HttpUrl": pydantic.HttpUrl, "datetime": dt}
    exec(str(failed.value).rpartition("\n\n")[2], names)
    with Cluster(Till) as cluster, pytest.raises(AssertionError, match=r"1\.10"):
        names["test_again"](cluster)


class Account(msgspec.Struct):
    iban: str

    def __post_init__(self):
        if self.iban != "DE02":
            raise ValueError("wrong check digits")


class Bank(Machine):
    @write
    def open(self, account: Account) -> None:
        raise RuntimeError("it has run")


def test_a_command_without_valid_arguments_is_reported() -> None:
    with pytest.warns(UserWarning, match=r"no valid arguments for Bank\.open"):
        fuzz(Bank, examples=1)
    with pytest.raises(Fails, match="it has run"):
        fuzz(Bank, values={"iban": st.just("DE02")}, steps_max=3)


class Directory(Machine):
    users: dict[str, str]
    by_id: Index[str] = Index.by_key("users")

    @read
    def page(self, after: str) -> Page[str]:
        return self.by_id.page(after=after, limit=20)


class Strict(Machine):
    @read
    def check(self) -> None:
        raise CommandError("wrong argument")


def test_a_made_up_cursor_is_no_fault_of_the_program() -> None:
    fuzz(Directory, examples=5)


def test_a_command_error_fails_unless_it_is_allowed() -> None:
    fuzz(Strict, examples=5, raises=(CommandError,))
    with pytest.raises(Fails, match="wrong argument"):
        fuzz(Strict, examples=5)


def test_a_limited_integer_gets_values_between_its_bounds() -> None:
    kind = Annotated[int, msgspec.Meta(ge=100, lt=200)]
    assert 110 < find(values_of(kind), lambda number: 110 < number < 190) < 190


def test_values_are_shown_as_code() -> None:
    value = {"a": [Line(Kind.INK), (1,), {2}], "b": Point(1), "c": set()}
    wanted = "{'a': [Line(kind=Kind.INK, amount=1), (1,), {2}], 'b': Point(x=1, y=0), 'c': set()}"
    assert code_of(value) == wanted


def test_a_missing_hypothesis_is_reported_with_the_install_command() -> None:
    code = "import sys; sys.modules['hypothesis'] = None; from pyraft_fast.testing import *; fuzz()"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    assert done.returncode == 1
    assert "ImportError: fuzz generates commands with hypothesis" in done.stderr
    assert "pip install hypothesis" in done.stderr


def test_keyword_only_parameters_are_passed_by_name() -> None:
    with pytest.raises(Fails, match=r"cluster\[Library\].add\('a', 'a', line=0\)"):
        fuzz(Library, invariant=lambda cluster: not cluster[Library].summary()[0])


@pytest.mark.parametrize("steps_max", [1, 2])
def test_a_short_sequence_still_runs_commands(steps_max: int) -> None:
    with pytest.raises(Fails, match="it has run"):
        fuzz(Bank, values={"iban": st.just("DE02")}, steps_max=steps_max)
