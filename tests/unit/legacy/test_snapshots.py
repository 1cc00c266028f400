"""A node may write a snapshot while it replays an old log."""

from decimal import Decimal

import pytest

from pyraft_fast._server.snapshots.snapshot import write_at_level
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import Meta, read_items, read_meta
from pyraft_fast.errors import CommandError, SnapshotError
from tests.unit.commands.fake_node import at_level


def save(path, level, value):
    store = at_level(level).store
    store.put("wallet", {"gold": value})
    meta = Meta(1, 1, 1, 0, b"", {}, 1, agreement=store.agreement.encode(), level=level)
    write_at_level(path, meta, store.dump_items())
    return meta


@pytest.mark.parametrize("gold", [1, Decimal(1), 2**64])
def test_a_value_that_has_slipped_through_the_checks_of_level_9_is_saved(tmp_path, gold):
    path = str(tmp_path / "snapshot")
    assert save(path, 9, gold) == read_meta(path + TEMPORARY)
    assert len(list(read_items(path + TEMPORARY))) == 1


@pytest.mark.parametrize("level", [9, 10])
def test_no_snapshot_holds_a_value_that_its_level_reports_as_unstorable(tmp_path, level):
    """After a restart, a write to that key would fail that had succeeded when it first ran."""
    with pytest.raises((CommandError, SnapshotError)):
        save(str(tmp_path / "snapshot"), level, "\ud83d")
