"""The last release of "add, fill, drop" may meet data that have missed the one before."""

from dataclasses import make_dataclass
from typing import Annotated

import pytest

from pyraft_fast import Stored
from pyraft_fast._tools.replay.forecast import forecast
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.jobs.local import LocalContext
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import holding

EUROS, CENTS = ("euros", int, 0), ("cents", int | None, None)


def deployed(before, *fields, **options):
    seat = make_dataclass("Seat", [*fields, ("note", str, "")])
    return Bench(machine({"t": dict[str, seat]}, **options), before=before)


def dropping(before, *fields):
    return deployed(before, *fields, drops=["t[].euros"])


@pytest.fixture
def old():
    seat = make_dataclass("Seat", [EUROS, ("note", str, "")])
    return holding(seat, seat(9))


@pytest.fixture
def snapshots(monkeypatch):
    """The stored seat at the time of each snapshot."""
    saved = []

    def back_up(context, occasion, is_small):
        saved.append(context.lineage.newest.tables["t"].data["a"])
        yield 0.0

    monkeypatch.setattr(LocalContext, "back_up", back_up)
    return saved


def test_a_drop_beside_a_new_field_is_refused_by_the_check_and_by_a_node(old):
    new = dropping(old, CENTS)
    (refusal,) = forecast(new.store, new.versions, {})["refused"]
    assert "deletes m.t[].euros, but these data have never had m.t[].cents" in refusal
    assert new.versions.conflicts() == [refusal]
    assert b"euros" in new(lambda m: m.t.data["a"])


@pytest.mark.parametrize("drops", [[], ["t[].euros"]])
def test_the_last_step_is_refused_until_every_item_is_filled(old, drops):
    added = deployed(old, EUROS, CENTS).migrate()
    added(lambda m: m.t.update(b={"euros": 2, "cents": 200}))
    with pytest.raises(CommandError) as refusal:
        deployed(added, ("cents", int | None), drops=drops).migrate()
    problem = "m.t[].euros would be removed, but t[].cents is still None, as in t['a']"
    assert f"{problem}; fill it first" in str(refusal.value)

    # With its default, the field may well be None. The plan shows it if no item has a value.
    for key, is_shown in ("c", False), ("b", True):
        added(lambda m, key=key: m.t.pop(key, None))
        last = deployed(added, CENTS, drops=drops)
        found = forecast(last.store, last.versions, {})
        assert not found["refused"]
        assert ("1 item, all null" in str(found["changes"])) == is_shown


def test_a_field_may_be_added_while_a_drop_that_has_run_is_still_listed(old):
    assert dropping(dropping(old).migrate(), CENTS).migrate()(lambda m: m.t["a"].cents) is None


def test_a_drop_that_looks_harmless_saves_its_data_too(old, snapshots):
    unfilled = dropping(deployed(old, EUROS, CENTS).migrate(), CENTS)
    unrelated = dropping(old, ("cents", Annotated[int, Stored(name="cents")], 0))
    for new in (unfilled, unrelated, dropping(old), dropping(deployed(old).migrate())):
        assert not new.versions.warnings()
        new.migrate()
    assert [b"euros" in seat for seat in snapshots] == [True] * 4


def test_a_drop_with_nothing_to_delete_saves_no_snapshot(old, snapshots):
    done = dropping(old).migrate()
    snapshots.clear()
    for before in (None, deployed(None, EUROS).migrate(), done):
        dropping(before, CENTS).migrate()
    assert not snapshots


def test_a_new_field_without_a_default_refuses_only_data_that_have_never_had_it(old):
    with pytest.raises(CommandError, match="cents"):
        dropping(old, ("cents", int | None)).migrate()

    filled = deployed(old, EUROS, CENTS).migrate()
    filled(lambda m: setattr(m.t["a"], "cents", 900))
    assert dropping(filled, ("cents", int | None)).migrate()(lambda m: m.t["a"].cents) == 900
