"""A release is compared with the records inside a type that pydantic stores as a whole."""

from enum import IntEnum
from typing import Annotated

import pytest
from pydantic import Field, Secret, create_model

from pyraft_fast import Stored
from pyraft_fast._tools.replay.forecast import machine_forecast
from tests.unit.machines.bench import Bench, machine


def card(name="Card", **edits):
    fields = {
        "holder": (str, ""),
        "limit": (int, 0),
        "kind": (IntEnum("Kind", "DEBIT CREDIT"), 1),
        "bank": (create_model("Bank", city=(str, "")) | None, None),
    }
    return create_model(name, **{name: one for name, one in (fields | edits).items() if one})


def wallet(kind, before=None, **options):
    return Bench(machine({"t": dict[str, Secret[kind]]}), before=before, **options)


def filled(**options):
    old = card()
    bench = wallet(old, **options).migrate()
    bench(lambda m: m.t.update(a=Secret[old](old(holder="ann"))))
    return bench


def is_refused(bench):
    return bool(machine_forecast(bench.store, bench.versions)["refused"])


@pytest.mark.parametrize(
    "edits",
    [
        {"holder": None, "owner": (str, "")},
        {"holder": None, "owner": (Annotated[str, Stored(name="holder")], "")},
        {"holder": (str, Field("", alias="owner"))},
        {"limit": (bool, False)},
        {"pin": (str, ...)},
        {"kind": (IntEnum("Kind", "CREDIT DEBIT"), 1)},
        {"bank": (create_model("Bank", town=(str, "")) | None, None)},
    ],
)
def test_an_edit_that_pydantic_would_misread_is_refused(edits):
    assert is_refused(wallet(card(**edits), filled()))


@pytest.mark.parametrize(
    "edits",
    [
        {"name": "Plastic"},
        {"pin": (str, "")},
        {"limit": (int | None, 0)},
        {"holder": None, "owner": (str, Field("", alias="holder"))},
        {"kind": (IntEnum("Kind", "DEBIT CREDIT PREPAID"), 1)},
    ],
)
def test_a_harmless_edit_passes_and_can_be_rolled_back(edits):
    new = wallet(card(**edits), filled())
    assert not is_refused(new)
    assert not is_refused(wallet(card(), new.migrate()))


def test_the_records_are_described_from_level_12_on():
    old = filled(level=11)
    assert not old.lineage.entry.labels
    new = wallet(card(), old).migrate()
    assert new(lambda m: m.t["a"].get_secret_value().holder) == "ann"
    assert is_refused(wallet(card(holder=None, owner=(str, "")), new))
