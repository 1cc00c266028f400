"""SCAN's guarantee: it returns every element that is present from its first call to its last."""

import random
from random import Random
from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.scans import repeatable_page, whole_order
from pyraft_fast._store.store import Store
from tests.support.samples import sample
from tests.support.twins import released_scans
from tests.unit.commands.fake_node import FakeNode, at_level, shown

CURSOR_MAX = 2**53  # integers up to here are exact in clients that use doubles


def walk(node: FakeNode, *words: str) -> list[Any]:
    """Everything that a full scan returns, in order."""
    cursor, found = "0", []
    for _ in range(10_000):
        cursor, part = shown(node.ask(*words, cursor, "COUNT", "10"))
        found += part
        if cursor == "0":
            return found
    raise AssertionError("the cursor never ends")


class Replica:
    """One of several nodes with the same data. With `is_released`, it runs release 0.1."""

    def __init__(self, level: int, is_released: bool = False) -> None:
        self.store = Store()
        self.level = level
        self.released = released_scans.ScanCache() if is_released else None
        self.agree()

    def agree(self) -> None:
        self.store.agree(Agreement(level=self.level))

    def apply(self, version: int, keys: list[str], gone: list[str]) -> None:
        self.store.version = version
        for key in gone:
            self.store.delete(key)
        for key in keys:
            self.store.put(key, "v")

    def restart(self) -> None:
        """Restart as if from a snapshot, which keeps the keys in order."""
        old, self.store = self.store, Store()
        self.agree()
        self.store.version = old.version
        for key in old.data:
            self.store.put(key, "v")
        if self.released:
            self.released = released_scans.ScanCache()

    def scan(self, cursor: int, count: int) -> tuple[int, list[str]]:
        if self.released:
            return self.released.step(self.store.data, self.store.version, cursor, count)
        after, keys = self.store.scans.keys(cursor, count)
        return after, list(keys)


class Walk:
    """A client that takes its cursor from node to node, and starts again when the scan ends."""

    def __init__(self, data: dict[str, str]) -> None:
        self.cursor = 0
        self.stayed = set(data)
        self.found: set[str] = set()


def step(walk: Walk, replica: Replica, count: int) -> bool:
    """Make one call, and return whether the scan ended. If so, assert that it missed no key."""
    walk.cursor, keys = replica.scan(walk.cursor, count)
    walk.found.update(keys)
    if walk.cursor:
        return False
    assert walk.stayed <= walk.found, f"{len(walk.stayed - walk.found)} were missed"
    return True


@pytest.mark.parametrize("mixed", [False, True])
@pytest.mark.parametrize("seed", sample(6, range(30)))
def test_no_scan_misses_a_key_that_stays(
    seed: int, mixed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This holds across nodes, restarts and changes, however few keys are ordered at a time.

    Each `Walk` starts with all keys, and strikes out those that are deleted. The scan must return
    the rest.
    """
    rng = Random(seed)
    monkeypatch.setattr(thresholds, "scan_step_keys", rng.choice([5, 40, 300, 10_000]))
    replicas = [Replica(1 if mixed else 2, mixed and nid == 0) for nid in range(3)]
    size, version = rng.choice([30, 400, 2000]), 1
    names = [f"{rng.choice(['k', 'ü', ''])}{at}" for at in range(2 * size)]
    for replica in replicas:
        replica.apply(version, names[:size], [])
    walks = [Walk(replicas[0].store.data) for _ in range(3)]
    ended = steps = 0
    while ended < 6:
        steps += 1
        assert steps < 50_000, "the cursors never end"
        if rng.random() < 0.3:
            version += 1
            some = rng.choices(names, k=rng.choice([1, 2, 5]))
            gone, new = some[::2], some[1::2]
            new += rng.sample(gone, k=len(gone) // 3)  # these are there before and after
            for replica in replicas:
                replica.apply(version, new, gone)
            for one in walks:
                one.stayed -= set(gone) - set(new)
        for replica in replicas:  # as serving does, all the time
            replica.store.background_jobs.do_some()
        if rng.random() < 0.02:
            rng.choice(replicas).restart()
        if mixed and rng.random() < 0.002:
            mixed = False  # the last old node has left
            replicas[0] = Replica(2)
            replicas[0].store.data.update(replicas[1].store.data)
            for replica in replicas:
                replica.level = 2
                replica.agree()
        at = rng.randrange(3)
        if step(walks[at], rng.choice(replicas), rng.choice([1, 10, 50])):
            walks[at] = Walk(replicas[0].store.data)
            ended += 1
        assert mixed or walks[at].cursor <= CURSOR_MAX


def test_scans_return_all_members_of_a_large_collection(node: FakeNode) -> None:
    names = [f"m{at}" for at in range(2000)]
    node.run("sadd", "s", *names)
    node.run("hset", "h", *[word for name in names for word in (name, "v")])
    node.run("zadd", "z", *[word for name in names for word in ("1", name)])
    assert sorted(walk(node, "sscan", "s")) == sorted(names)
    assert sorted(walk(node, "hscan", "h")[::2]) == sorted(names)
    assert sorted(walk(node, "zscan", "z")[::2]) == sorted(names)
    assert len(node.run("sscan", "s", "0")[1]) < 50


def test_a_few_long_elements_come_in_pages() -> None:
    node = at_level(8)
    fields = [f"task:{number}" for number in range(100)]
    for field in fields:
        node.run("hset", "long", field, "x" * 2000)
        node.run("hset", "short", field, "x")
    assert len(node.run("hscan", "short", "0", "count", "10")[1]) == 200
    assert len(node.run("hscan", "long", "0", "count", "10")[1]) <= 40
    assert sorted(walk(node, "hscan", "long")[::2]) == sorted(fields)


def test_a_scripts_pages_do_not_depend_on_the_history_of_the_index() -> None:
    """The oracle sorts all keys afresh for each page, while the node keeps its order up to date as
    keys come and go."""
    rng, node, cursor = random.Random(1), FakeNode(), 0
    for turn in range(150):
        for number in range(rng.choice([1, 30, 300])):
            node.data[f"key:{turn}:{number}"] = "1"
        for key in rng.sample(list(node.data), len(node.data) // 20):
            del node.data[key]
        if len(node.data) > 1 and rng.random() < 0.3:
            node.data.popitem()
        names = dict.fromkeys(node.data)
        expected = repeatable_page(whole_order(names), names, cursor, 20)
        assert node.store.scans.repeatable_keys(cursor, 20) == expected
        cursor = expected[0]
