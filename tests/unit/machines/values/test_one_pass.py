"""`write` and `read` agree with `lower` and `lift`, which hold the rules."""

import os
import subprocess
import sys
from dataclasses import dataclass, field, make_dataclass

import pytest
from msgspec import DecodeError

from pyraft_fast import Index
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import STORE
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import pack_plain, pack_words, unpack_plain, unpack_words
from tests.e2e.cluster import ROOT
from tests.e2e.released import released
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.programs.scope import exactly
from tests.unit.machines.values import generated
from tests.unit.machines.values.ways import form_of

SEEDS = [range(60), pytest.param(range(60, 3000), marks=pytest.mark.long)]


@pytest.mark.parametrize("seeds", SEEDS)
def test_generated_values_get_the_same_bytes_and_come_back_the_same(seeds):
    for seed in seeds:
        kind, values = generated.drawn(seed)
        form = form_of(list[kind])
        stored = form.keep(values)
        assert stored == encode(form.root.lower(values, STORE)), seed
        assert exactly(form.fetch(stored)) == exactly(form.root.lift(decode(stored), noting())), (
            seed
        )

        reply = pack_plain(form.reply(values, True, True))
        expected = exactly(form.take(unpack_plain(reply)))
        if form.traits.packs_answers:
            packed = form.pack_reply(values) or PackedAnswer(reply)
            for answer in (packed, unpack_plain(packed.data), PackedAnswer(reply)):
                assert exactly(form.take(answer)) == expected, seed

        words = pack_plain([form.word(values)])
        assert pack_words(unpack_words(words, 1)) == words, seed


@pytest.mark.long
def test_generated_rows_have_the_bytes_and_the_index_order_of_release_7(tmp_path):
    def histories(python, path):
        command = [python, "-m", generated.__name__, "400"]
        env = os.environ | {"PYTHONPATH": path, "PYTHONHASHSEED": "1"}
        return subprocess.check_output(command, cwd=tmp_path, env=env, text=True).splitlines()

    old = released(7)
    earlier = histories(old.python, f"{old.env['PYTHONPATH']}:{ROOT}")
    assert len(earlier) == 400
    for ours, theirs in zip(histories(sys.executable, str(ROOT)), earlier, strict=True):
        assert ours == theirs


@dataclass
class Line:
    item: str
    amount: int = 1


@dataclass
class Order:
    first: Line | None
    lines: list[Line] = field(default_factory=list)


def outcome(function, *arguments):
    notes = noting()
    try:
        return function(*arguments, notes), notes.has_unknown, notes.lacks_default
    except DecodeError as error:
        return str(error)


@pytest.mark.parametrize(
    "line",
    [
        {"amount": 2, "item": "pen"},
        {"item": "pen"},
        {"item": "pen", "colour": "red"},
        {"item": "pen", "amount": 2, "colour": "red"},
        {"item": "pen", "amount": "many"},
        ["pen", 2],
    ],
)
def test_the_data_of_another_release_are_noticed_at_any_depth(line):
    form = form_of(Order)
    for data in ({"first": line, "lines": []}, {"first": None, "lines": [vars(Line("a")), line]}):
        assert outcome(form.fetch, encode(data)) == outcome(form.root.lift, decode(encode(data)))


def test_bytes_that_are_cut_short_or_too_long_are_refused():
    form = form_of(Order)
    stored = form.keep(Order(Line("pen", 1000), [Line("ink")]))
    for damaged in [stored + b"\0", *(stored[:size] for size in range(len(stored)))]:
        with pytest.raises(DecodeError):
            form.fetch(damaged)


def test_a_field_in_a_slot_of_a_base_class_is_set():
    base = make_dataclass("Base", [("id", int)], slots=True)
    kind = make_dataclass("Mixed", [("name", str)], bases=(base,))
    form = form_of(kind)
    assert form.fetch(form.keep(kind(1, "a"))) == kind(1, "a")


def test_an_index_follows_a_row_through_changes_of_other_fields():
    run = Bench(machine({"t": dict[int, Line]}, {"by_amount": Index("t", "amount")}))
    run(lambda m: m.t.update({1: Line("pen", 5), 2: Line("ink", 6)}))
    for name, value, order in [("item", "x", [1, 2]), ("amount", 7, [2, 1]), ("item", "", [2, 1])]:
        run(lambda m: m.by_amount.keys() and setattr(m.t[1], name, value))  # noqa: B023
        assert run(lambda m: m.by_amount.keys()) == order
    run(lambda m: m.t.pop(1))
    assert run(lambda m: m.by_amount.keys()) == [2]
