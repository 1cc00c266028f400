"""Which keys are evicted when memory runs out, and the command that removes them."""

import random
from collections import Counter
from typing import Any

import pytest

from pyraft_fast._commands.data.eviction import Policy, do_evict
from pyraft_fast._config.settings import POLICIES
from pyraft_fast._native._memory import Rng, UsageHandler, Uses, sample
from pyraft_fast._store.store import Store
from pyraft_fast.errors import CommandError
from tests.unit.commands.fake_node import FakeNode

KEYS = 2000


def store_of(count: int) -> Store:
    store = Store()
    for at in range(count):
        store.data[f"k{at}"] = "v"
    return store


def used(uses: Uses, hot: range, rounds: int, seed: int) -> None:
    """Simulate accesses over time, nine in ten of them to hot keys."""
    rng = random.Random(seed)
    for _ in range(rounds):
        uses.now += 1
        for _ in range(200):
            at = rng.choice(hot) if rng.random() < 0.9 else rng.randrange(KEYS)
            uses.used(f"k{at}")


@pytest.mark.parametrize("name", ["allkeys-lru", "allkeys-lfu"])
@pytest.mark.parametrize("seed", range(3))
def test_hot_keys_stay(name: str, seed: int) -> None:
    """Eviction samples keys, so the bound is statistical. Blind eviction would keep about half of
    the hot keys, and we demand more than 85 %."""
    hot = range(KEYS // 10)
    store, policy, rng = store_of(KEYS), Policy.of(name), random.Random(seed)
    uses = Uses(policy.how == "lfu", 1, seed)
    uses.fit(KEYS)
    used(uses, hot, 50, seed)
    while len(store.data) > KEYS // 2:  # evict half of the keys; a tenth of all are hot
        for key in policy.choose(store, 20, 5, uses, rng)[store]:
            del store.data[key]
    left = sum(f"k{at}" in store.data for at in hot)
    assert left > 0.85 * len(hot), left


def add_keys(store: Store, prefix: str, count: int, deadline_ms: int) -> None:
    for at in range(count):
        store.data[f"{prefix}{at}"] = "v"
        store.set_deadline(f"{prefix}{at}", deadline_ms)


def evict(main: Store, name: str, uses: Uses, rounds: int) -> None:
    rng = random.Random(1)
    for _ in range(rounds):
        for store, keys in Policy.of(name).choose(main, 4, 5, uses, rng).items():
            for key in keys:
                store.delete(key)


@pytest.mark.parametrize("name", [name for name in POLICIES if name[-3:] in ("lru", "lfu", "ttl")])
@pytest.mark.parametrize("small", [0, 1])
def test_a_small_database_keeps_its_better_keys(name: str, small: int) -> None:
    main, uses = Store(), Uses(name.endswith("lfu"), 1, 1)
    sessions, pages = main.databases.enter(small), main.databases.enter(1 - small)
    add_keys(sessions, "session", 100, 9_000_000)
    add_keys(pages, "page", KEYS, 8_000_000)
    main.begin(5_000_000)
    for key in sessions.data:
        uses.used(key, small)
    evict(main, name, uses, KEYS // 8)
    assert len(sessions.data) == 100
    assert len(pages.data) < 0.55 * KEYS


@pytest.mark.parametrize("name", [name for name in POLICIES if name != "noeviction"])
@pytest.mark.parametrize("small", [0, 1])
def test_databases_with_equal_keys_lose_equal_shares(name: str, small: int) -> None:
    main = Store()
    add_keys(main.databases.enter(small), "session", 100, 9_000_000)
    add_keys(main.databases.enter(1 - small), "page", KEYS, 9_000_000)
    evict(main, name, Uses(name.endswith("lfu"), 1, 1), KEYS // 8)
    assert 35 < len(main.databases.enter(small).data) < 70


def test_a_frequently_used_key_outranks_a_more_recent_one() -> None:
    uses = Uses(True, 1, 5)
    for _ in range(500):
        uses.used("often")
    uses.now += 2
    uses.used("once")
    assert uses.worth("often") > uses.worth("once") > uses.worth("never")
    uses.now += 300
    assert uses.worth("often") == 0, "that was long ago"


def test_recorded_uses_survive_the_growth_of_their_table() -> None:
    uses = Uses(False, 7, 1)
    uses.used("a")
    uses.fit(100_000)
    assert (uses.places, uses.worth("a")) == (131_072, 7)
    uses.fit(10**9)
    assert uses.places == 1 << 24, "bounded"


def test_keys_that_expire_soon_are_evicted_first() -> None:
    store = store_of(100)
    for at in range(50):
        store.set_deadline(f"k{at}", 1_000_000 + at)
    chosen = Policy.of("volatile-ttl").choose(store, 5, 64, None, random.Random(3))[store]
    assert set(chosen) == {f"k{at}" for at in range(len(chosen))}


@pytest.mark.parametrize("name", [name for name in POLICIES if name.startswith("volatile")])
def test_keys_without_a_deadline_stay(name: str) -> None:
    store = store_of(100)
    policy = Policy.of(name)
    assert policy.choose(store, 10, 5, Uses(False, 1, 1), random.Random(1)) == {}
    store.set_deadline("k7", 5)
    assert policy.choose(store, 10, 5, Uses(False, 1, 1), random.Random(1)) == {store: ["k7"]}


def test_samples_are_of_all_keys_also_between_gaps() -> None:
    data: dict[Any, int] = {str(at): at for at in range(10_000)}
    for at in range(10_000):
        if at % 1000:
            del data[str(at)]
    found = Counter(sample(data, 5000, Rng(9)))
    assert found.keys() == data.keys()
    assert max(found.values()) < 2 * min(found.values())
    assert sample({}, 5, Rng(1)) == sample({7: 7}, 5, Rng(1)) == []


def test_evict_removes_what_it_names(node: FakeNode) -> None:
    store: Store = node.store
    for key in "abc":
        store.put(key, "v")
    store.set_deadline("a", 10**15)
    assert do_evict(node, ["raft.evict", "volatile", "a", "b", "x"]) == 1
    assert list(store.data) == ["b", "c"]
    assert do_evict(node, ["raft.evict", "allkeys", "b", "b"]) == 1
    assert (list(store.data), store.changes.evicted) == (["c"], 2)
    with pytest.raises(CommandError, match="syntax error"):
        do_evict(node, ["raft.evict", "some", "c"])


def test_uses_never_change_what_a_command_answers(node) -> None:
    node.run("set", "a", "1")
    uses = Uses(False, 9, 1)

    def answer(node: Any, words: Any) -> Any:
        return len(words)

    assert UsageHandler(answer, uses, None)(node, ["get", "a"]) == 2
    assert uses.worth("a") == 9
    assert UsageHandler(answer, uses, None)(node, ["get", []]) == 2
    for _ in range(1000):  # what lies behind the only word is no key
        assert UsageHandler(lambda *_: 2, uses, None)(node, ["queue.waiting"]) == 2
    assert UsageHandler(answer, uses, lambda words: words[9])(node, ["get"]) == 1


def test_a_script_uses_the_keys_that_it_does_not_declare(node) -> None:
    node.run("mset", "read", "1", "unused", "1")
    uses = Uses(False, 7, 1)
    node.store.changes.track_uses(uses)
    uses.now = 9
    node.run("eval", "redis.call('get', 'read') redis.call('set', 'written', 1)", "0")
    assert uses.worth("read") == uses.worth("written") == 9 > uses.worth("unused")


def test_a_new_key_starts_with_a_low_count_whatever_came_before(node) -> None:
    uses = Uses(True, 1, 1)
    node.store.changes.track_uses(uses)
    get = UsageHandler(lambda *_: None, uses, None)
    node.run("mset", "popular", "1", "page", "1")
    for _ in range(100):
        get(node, ["get", "popular"])
        get(node, ["get", "page"])
    node.run("raft.evict", "allkeys", "page")
    assert uses.worth("page") == 0
    for number in range(20_000):
        get(node, ["get", "page"])
        uses.used(f"rare{number}")
    uses.used("page")
    assert uses.worth("popular") > uses.worth("page") == 5
    assert uses.worth("popular", 1) == 0, "that is another database's key"
