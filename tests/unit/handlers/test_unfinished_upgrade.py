"""A handler stores a Decimal while the cluster is still at level 9, which cannot store one."""

from contextlib import suppress
from decimal import Decimal

import pytest

from pyraft_fast._server.snapshots.snapshot import write_in_oldest_format
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import Meta, read_items, read_meta
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import CommandError, SnapshotError
from tests.unit.commands.fake_node import at_level, in_entry


def convert(node, words):
    for wallet in node.store.data["wallets"].values():
        wallet["gold"] = Decimal(wallet["gold"])


def assign(node, words):
    node.store.data["price"] = Decimal(1)


@pytest.mark.parametrize("handler", [convert, assign])
@pytest.mark.parametrize("count", [3, 20, 100])
@pytest.mark.parametrize("level", [9, 10])
def test_the_log_advises_the_upgrade_and_never_pruning(caplog, handler, count, level):
    node = at_level(level)
    store = node.store
    store.put("wallets", {str(number): {"gold": number} for number in range(count)})
    with in_entry(store):
        with suppress(TypeError):
            writing(handler, store, "pay")(node, ["pay"])
        store.databases.full_checks.run(store, ["wallets"])
    assert ("RAFT.UPGRADE" in caplog.text) == (level == 9)
    assert "PRUNE" not in caplog.text


@pytest.mark.parametrize(("gold", "level"), [(1, 9), (Decimal(1), 10), (2**64, 10)])
def test_a_snapshot_has_the_format_that_its_values_need(tmp_path, gold, level):
    store, path = at_level(9).store, str(tmp_path / "snapshot")
    store.put("wallet", {"gold": gold})
    meta = Meta(1, 1, 1, 0, b"", {}, 1, agreement=store.agreement.encode(), level=9)
    write_in_oldest_format(path, meta, store.dump_items())
    assert read_meta(path + TEMPORARY) == meta._replace(level=level)
    assert len(list(read_items(path + TEMPORARY))) == 1


@pytest.mark.parametrize("level", [9, 10])
def test_no_snapshot_holds_a_value_that_its_level_reports_as_unstorable(tmp_path, level):
    """After a restart, a write to that key would fail that had succeeded when it first ran."""
    store = at_level(level).store
    store.put("posts", {"text": "\ud83d"})
    meta = Meta(1, 1, 1, 0, b"", {}, 1, agreement=store.agreement.encode(), level=level)
    with pytest.raises((CommandError, SnapshotError)):
        write_in_oldest_format(str(tmp_path / "snapshot"), meta, store.dump_items())
