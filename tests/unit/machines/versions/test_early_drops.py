"""The last release of "add, fill, drop" may meet data that have missed the one before."""

from dataclasses import make_dataclass
from typing import Annotated

import pytest

from pyraft_fast import Stored
from pyraft_fast._tools.replay.forecast import forecast
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.local import LocalContext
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


def test_a_drop_beside_a_new_field_is_reported_and_its_data_are_saved(old, snapshots):
    new = dropping(old, CENTS)
    (warning,) = new.versions.warnings()
    assert "deletes t[].euros from m, but these data have never had m.t[].cents" in warning

    assert b"euros" not in new.migrate()(lambda m: m.t.data["a"])
    assert [b"euros" in seat for seat in snapshots] == [True]
    assert not new.versions.warnings()


def test_the_check_before_a_deploy_gives_the_same_warning(old):
    new = dropping(old, CENTS)
    (warning,) = new.versions.warnings()
    assert forecast(new.store, new.versions, {})["warnings"] == [warning]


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
