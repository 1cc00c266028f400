"""The first snapshot of a new cluster has all data of its source, with the right times."""

import time
from pathlib import Path
from typing import Any

from pyraft_fast._server.process.restore import Backup, restore, write_first
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.pyraft_files import TTL_KEY
from pyraft_fast._storage.snapshot import Item, Meta, read_items, read_meta, write_snapshot
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import EXPIRING_HASH, LIST, PLAIN, WATCH
from pyraft_fast._store.store import Store
from pyraft_fast.ready import Locks
from tests.unit.machines.bench import Bench


def first_path(folder: Path) -> str:
    return NodeFile.LOAD.path(str(folder), "1")


def restored(folder: Path, items: Any, time_ms: int = 1000, behind_ms: int = 0) -> list[Item]:
    path = str(folder / "backup")
    meta = Meta(7, 9, 1, time_ms, b"", {}, 0, agreement=Agreement(LEVEL).encode())
    write_snapshot(path, meta, items)
    restore(Backup(path, behind_ms=behind_ms), str(folder), "1")
    return list(read_items(first_path(folder)))


def test_only_the_watches_of_old_clients_are_left_out(tmp_path: Path) -> None:
    before, after = ("a", PLAIN, "1", None), ("b", PLAIN, "2", None)
    assert restored(tmp_path, [before, ([1, 1, 1], WATCH, ["a"], None), after]) == [before, after]


def test_a_key_keeps_its_lifetime_if_the_old_clocks_were_slow(tmp_path: Path) -> None:
    (item,) = restored(tmp_path, [("a", PLAIN, "1", 6000)], time_ms=1000, behind_ms=500)
    assert (read_meta(first_path(tmp_path)).time_ms, item.deadline_ms) == (1500, 6500)


def test_so_does_a_field_unless_it_ends_at_a_date(tmp_path: Path) -> None:
    fields = ["lifetime", "1", 6000, "date", "1", -6000, "lasting", "1", None]
    (item,) = restored(tmp_path, [("a", EXPIRING_HASH, fields, None)], behind_ms=500)
    assert item.value[2::3] == [6500, -6000, None]


def test_fencing_tokens_grow_even_if_the_old_clocks_were_ahead(tmp_path: Path) -> None:
    ahead_ms = int(time.time() + 3600) * 1000
    items = restored(tmp_path, Bench(Locks).migrate().store.dump_items(), time_ms=ahead_ms)
    token = max(item.value for item in items if type(item.value) is int)
    assert token >= 1000 * ahead_ms


def test_a_snapshot_of_pyraft_keeps_its_types_and_deadlines(tmp_path: Path) -> None:
    path = tmp_path / "backup"
    path.write_text(repr({"text": "ab", "jobs": ["a", "b"], TTL_KEY: {"text": 4_000_000_000.5}}))
    restore(Backup(str(path)), str(tmp_path), "1")
    assert list(read_items(first_path(tmp_path))) == [
        ("text", PLAIN, "ab", 4_000_000_000_500),
        ("jobs", LIST, ["a", "b"], None),
    ]


def test_the_initial_values_of_a_program_begin_at_the_present(tmp_path: Path) -> None:
    store = Store()
    store.put("a", "1")
    began_ms = int(time.time()) * 1000
    write_first(store, str(tmp_path), "1")
    assert began_ms <= read_meta(first_path(tmp_path)).time_ms <= time.time() * 1000
    assert list(read_items(first_path(tmp_path))) == [("a", PLAIN, "1", None)]
