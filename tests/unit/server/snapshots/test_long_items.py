"""A snapshot with long values is loaded in short steps."""

from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._keyspace import digest
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.snapshots import loader
from pyraft_fast._storage import snapshot
from pyraft_fast._store import codes
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast.errors import StorageError
from tests.unit.server.fake import FakeNode, first_level_log, running, service

META = snapshot.Meta(7, 40, 3, 1_700_000_000_123, b"", {}, 1)
LONG = 3000  # elements
STEP = 100
MAKERS = {
    "hash": lambda: {f"field {number}": f"{number}" for number in range(LONG)},
    "list": lambda: RedisList(f"item {number}" for number in range(LONG)),
    "set": lambda: RedisSet(f"member {number}" for number in range(LONG)),
    "sorted set": lambda: SortedSet((f"m{n}", n * 7919 % LONG / 2) for n in range(LONG)),
    "tree": lambda: TreeNode((f"a{n}", f"{n}") for n in range(LONG)),
    "list of a user": lambda: [["a", n] for n in range(LONG)],
    "tuples of a user": lambda: [("a", n) for n in range(LONG)],
}


@pytest.fixture(autouse=True)
def short(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the steps short."""
    monkeypatch.setattr(thresholds, "decoded_bytes_max", 1000)
    monkeypatch.setattr(thresholds, "decode_step_elements", STEP)
    monkeypatch.setattr(thresholds, "thaw_step_elements", STEP)
    monkeypatch.setattr(loader, "LENGTH_PER_SLICE", STEP)


def steps_of(node: FakeNode, path: str) -> list[int]:
    """Load a snapshot, and return the number of keys after each step."""
    found: list[int] = []

    def load() -> None:
        for _ in service(node).replica.log.loading_steps(path):
            found.append(len(node.data))

    node.in_loop(load)
    return found


def shown(store: Any) -> list[Any]:
    return [(key, type(value), digest(value), repr(value)) for key, value in store.data.items()]


@pytest.mark.from_source
@pytest.mark.parametrize("in_parts", [False, True])
@pytest.mark.parametrize("name", MAKERS)
def test_a_long_value_takes_many_steps_and_comes_back(
    tmp_path: Path, name: str, in_parts: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if in_parts:
        monkeypatch.setattr(snapshot, "SNAPSHOT_ITEM_BYTES_MAX", 3000)
        monkeypatch.setattr(snapshot, "SNAPSHOT_CHUNK_BYTES", 4000)
    store = Store()
    store.put("before", "1")
    store.put("long", MAKERS[name]())
    store.put("behind", "2")
    store.set_deadline("long", 1_800_000_000_000)
    path = str(tmp_path / "x.dat")
    snapshot.write_snapshot(path, META._replace(keys=3), store.dump_items())
    with running(tmp_path / "n", first_level_log()) as node:
        monkeypatch.setattr(Applier, "adopt", lambda self, meta: None)
        counts = steps_of(node, path)
        assert len(counts) >= LONG // STEP
        assert counts == sorted(counts), "keys come in order"
        assert counts.count(counts[-1]) < len(counts) / 2, "none before it is whole"
        assert shown(node.store) == shown(store)
        assert dict(node.store.deadlines) == {"long": 1_800_000_000_000}


@pytest.mark.parametrize(
    ("code", "value"),
    [
        (codes.SORTED_SET, ["m", 1.0, "odd"] * 99),
        (codes.SORTED_SET, ["m", "x"] * 200),
        (codes.SET, [["list"]] * 300),
        (99, ["x"] * 300),
    ],
)
def test_a_malformed_long_value_is_refused(tmp_path: Path, code: int, value: Any) -> None:
    path = str(tmp_path / "x.dat")
    snapshot.write_snapshot(path, META, [("k", code, value, None)])
    with running(tmp_path / "n") as node, pytest.raises(StorageError, match="type code"):
        steps_of(node, path)
