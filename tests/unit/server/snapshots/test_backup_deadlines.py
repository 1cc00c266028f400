"""What happens to a backup's deadlines in a cluster that is started from it."""

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.restore import import_snapshot
from pyraft_fast._storage import names, snapshot
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._store.agreement import Agreement

DAY_MS = 86_400_000


def test_deadlines_are_kept_when_the_clocks_of_the_clusters_differ(tmp_path):
    """The old cluster's clock is a day behind the wall clock."""
    backup = str(tmp_path / f"backup{names.SNAPSHOT}")
    agreement = Agreement(level=2, shift_ms=DAY_MS, index=3).encode()
    meta = snapshot.Meta(
        7, 9, 2, time_ms=1_000_000, membership=b"", sessions={}, keys=3, agreement=agreement
    )
    ends_ms = 1_000_000 + DAY_MS + 5_000  # by the wall clock
    items = [
        ("in 5 s", 0, "value", 1_005_000),
        ("at a date", 0, "value", -ends_ms),
        ("never", 0, "value", None),
    ]
    snapshot.write_snapshot(backup, meta, items)
    new = Settings("new", "127.0.0.1:1", folder=str(tmp_path / "new"))

    assert import_snapshot(backup, new)

    path = NodeFile.LOAD.path(new.folder, "new")
    assert snapshot.verify_snapshot(path).time_ms == 1_000_000 + DAY_MS
    found = {item.key: item.deadline_ms for item in snapshot.read_items(path)}
    assert found == {"in 5 s": ends_ms, "at a date": -ends_ms, "never": None}
