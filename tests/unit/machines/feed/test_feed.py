"""The change feed adds up to the state, however late or slow its readers are."""

import asyncio
import random
import threading
import tracemalloc
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import Machine, Node, write
from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._commands.declarations import declared
from pyraft_fast._store.agreement import Agreement, HandlerVersion
from pyraft_fast.errors import ConfigError, InvalidCursor, TryAgain, Uncertain
from pyraft_fast.machines._changes import Change, Changes
from pyraft_fast.machines._feed import feed as feeds
from pyraft_fast.machines._feed.feed import Feed, Position, read_position
from pyraft_fast.machines._values.table import Table
from tests.unit.legacy.log_runner import LogRunner

CLUSTER = 0xABCDEF


class Flags(Machine):
    flags: Table[str, list[int]]
    by_number: dict[int, bool]
    writes: int = 0

    @write
    def set(self, name: str, *values: int) -> None:
        self.flags[name] = list(values)
        if len(values) not in self.by_number:
            self.by_number[len(values)] = True
        self.writes += 1

    @write
    def remove(self, name: str) -> bool:
        return self.flags.pop(name, None) is not None

    @write
    def expire(self, name: str, seconds: float) -> None:
        if name in self.flags:
            self.flags.expire(name, seconds)


class Other(Machine):
    values: dict[str, int]

    @write
    def set(self, name: str, value: int) -> None:
        self.values[name] = value


class FeedNode(LogRunner):
    """A node that runs each command as its own log entry, and the readers of its change feed."""

    def __init__(self, folder: Path) -> None:
        node = Node("1", "127.0.0.1:5010", folder=str(folder), machines=[Flags, Other])
        super().__init__(node, is_called=True)
        self.feed: Feed = self.node.machines.feed
        self.feed.cluster = lambda: CLUSTER
        self.refusals = 0  # how many reads fail before one succeeds

    def pass_by(self, time_ms: int) -> None:
        """Advance the time with an entry that has no commands."""
        self.time_ms += time_ms
        self.node.store.begin(self.time_ms)

    def read(self, name: str, function: Callable[[], Any]) -> PendingRead:
        """Run a read, as an engine would."""
        look = PendingRead(name)
        self.refusals -= 1
        refusal = (TryAgain, Uncertain)[self.refusals % 2]("not now")
        look.set(refusal if self.refusals >= 0 else function())
        return look

    def changes(self, since: Position | str | None = None) -> Changes:
        at = None if since is None else read_position(since)
        return Changes(self.node.machines, Flags, self.read, at)

    def state(self) -> dict[str, Any]:
        """The whole state, as a new reader of the feed gets it."""
        return next(self.changes()).value  # type: ignore[no-any-return]


@pytest.fixture
def world(tmp_path: Path) -> Iterator[FeedNode]:
    yield FeedNode(tmp_path)


def rest(changes: Changes, world: FeedNode) -> list[Change]:
    """All changes that are available now."""
    world.feed.has_ended = True
    found = list(changes)
    world.feed.has_ended = False
    return found


def add(state: dict[str, Any], change: Change) -> dict[str, Any]:
    """The state after a change."""
    if change.field is None:
        return {name: dict(v) if isinstance(v, dict) else v for name, v in change.value.items()}
    if change.key is None:
        state[change.field] = change.value
    elif change.is_gone:
        del state[change.field][change.key]
    else:
        state[change.field][change.key] = change.value
    return state


def test_a_reader_gets_the_state_and_then_each_change(world: FeedNode) -> None:
    world("flags.set", "a", "1", "2")
    changes = world.changes()
    first = next(changes)
    assert (first.machine, first.field, first.key) == (Flags, None, None)
    assert first.value == {"flags": {"a": [1, 2]}, "by_number": {2: True}, "writes": 1}
    world("flags.set", "a", "3")
    world("other.set", "a", "3")
    world("flags.remove", "a")
    world("flags.remove", "a")
    found = rest(changes, world)
    entry = first.position.entry
    assert [(c.field, c.key, c.value, c.is_gone) for c in found] == [
        ("flags", "a", [3], False),
        ("by_number", 1, True, False),
        ("writes", None, 2, False),
        ("flags", "a", None, True),
    ]
    assert [c.position[1:] for c in found] == [(entry, 1), (entry, 2), (entry, 3), (entry + 2, 1)]


def test_the_expiry_of_an_item_is_a_change(world: FeedNode) -> None:
    world("flags.set", "a")
    world("flags.set", "b")
    changes = world.changes()
    state = add({}, next(changes))
    world("flags.expire", "b", "1")
    world("flags.expire", "a", "0.5")
    assert rest(changes, world) == []
    world.pass_by(2000)
    ends = rest(changes, world)
    assert [(c.key, c.value, c.is_gone) for c in ends] == [("a", None, True), ("b", None, True)]
    for change in ends:
        state = add(state, change)
    assert state == world.state()


def test_a_position_goes_on_where_it_stopped(world: FeedNode) -> None:
    next(world.changes())
    for number in range(5):
        world("flags.set", "a", number)
    everything = rest(world.changes(Position(CLUSTER, 1, 0)), world)
    assert len(everything) == 11
    for at, change in enumerate(everything):
        assert rest(world.changes(change.position), world) == everything[at + 1 :]
        assert rest(world.changes(str(change.position)), world) == everything[at + 1 :]
    elsewhere = everything[-1].position._replace(cluster=1)
    assert next(world.changes(elsewhere)).field is None
    for wrong in ("", "1-2", "x-1-1", (1, 2), 7):
        with pytest.raises(InvalidCursor, match="not a position"):
            read_position(wrong)  # type: ignore[arg-type]


def test_a_node_that_is_behind_repeats_nothing(world: FeedNode) -> None:
    """The reader comes from another node, which has applied more."""
    next(world.changes())
    world("flags.set", "a")
    ahead = Position(CLUSTER, world.node.store.version + 1, 1)
    changes = world.changes(ahead)
    assert rest(changes, world) == []
    world("flags.set", "a", "1")
    world("flags.set", "b")
    found = rest(changes, world)
    assert [c.position for c in found][:2] == [ahead._replace(place=2), ahead._replace(place=3)]
    assert found[-2].key == "b"


def test_readers_of_any_pace_come_to_the_same_state(
    world: FeedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The oracle is the whole state, as a new reader gets it. A reader that keeps up gets the whole
    state only once, and one that falls out of the buffer gets it again."""
    monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 20)
    rng = random.Random(7)
    readers = [(world.changes(), pace) for pace in (1.0, 0.3, 0.05, 0.01)]
    states: list[dict[str, Any]] = [{} for _ in readers]
    wholes = [0] * len(readers)

    def take(number: int, changes: Changes) -> None:
        for change in rest(changes, world) if wholes[number] else [next(changes)]:
            wholes[number] += change.field is None
            states[number] = add(states[number], change)

    for _ in range(1500):
        name = rng.choice("abcdefgh")
        match rng.randrange(5):
            case 0:
                world("flags.remove", name)
            case 1:
                world("flags.expire", name, rng.choice(["0.001", "0.01", "5"]))
            case 2:
                world("other.set", name, "1")
            case _:
                world("flags.set", name, *[1] * rng.randrange(3))
        for number, (changes, pace) in enumerate(readers):
            if rng.random() < pace:
                world.refusals = rng.randrange(3)
                take(number, changes)
        assert len(world.feed._buffer) <= 20
    world.refusals = 0
    for number, (changes, _) in enumerate(readers):
        take(number, changes)
        assert states[number] == world.state()
    assert wholes[0] == 1
    assert wholes[-1] >= 3


def test_values_are_bounded_too(world: FeedNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feeds, "FEED_BYTES_MAX", 1000)
    changes = world.changes()
    next(changes)
    for number in range(50):
        world("flags.set", "a", *range(number, number + 100))
    assert world.feed._bytes <= 1000
    assert next(changes).field is None


def test_a_backlog_keeps_what_its_reader_has_yet_to_read(
    world: FeedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 5)
    roomy, tight = (
        Changes(world.node.machines, Other, world.read, None, backlog_bytes=size)
        for size in (100 * feeds.CHANGE_BYTES, 10 * feeds.CHANGE_BYTES)
    )
    assert [next(roomy).field, next(tight).field] == [None, None]

    def fill(count: int) -> None:
        for number in range(count):
            world("other.set", "a", str(number))

    fill(100)
    assert [change.value for change in rest(roomy, world)] == [*range(100)]
    fill(1)
    assert len(world.feed._buffer) == 10  # `tight` has not noticed yet that it fell behind
    assert next(tight).field is None
    del tight
    fill(100)
    assert [change.field for change in rest(roomy, world)] == [None]
    del roomy
    fill(20)
    assert len(world.feed._buffer) == 5


def test_data_from_elsewhere_are_a_change_of_everything(world: FeedNode) -> None:
    world("flags.set", "a")
    changes = world.changes()
    next(changes)
    world.node.store.version += 100
    world.node.store.changes.on_replaced()
    assert next(changes).value["writes"] == 1


def test_a_state_of_an_earlier_version_is_reported_in_the_current_one(tmp_path: Path) -> None:
    class Names(Machine, name="names"):
        names: dict[str, str]

        @write
        def put(self, key: str, name: str) -> None:
            self.names[key] = name

    class Lists(Machine, name="names", version=2, earlier=[Names]):
        lists: dict[str, list[str]]
        names: dict[str, str]

        @write
        def put(self, key: str, *names: str) -> None:
            self.lists[key] = list(names)

        def migrate(self, version: int) -> None:
            for key, name in self.names.items():
                self.lists[key] = [name]
            self.names.clear()

    world = FeedNode(tmp_path)
    world.node.machines.add(Lists)
    stated = declared(world.node.get_handler_func("names.put")).stated  # type: ignore[arg-type]
    assert stated is not None
    stated.earlier[1](world.node, ["names.put", "a", "ann"])
    world.node.store.agree(Agreement(2, {"names.put": HandlerVersion(2, 0, True)}))
    changes = Changes(world.node.machines, Lists, world.read, None)
    state = add({}, next(changes))
    assert state == {"lists": {"a": ["ann"]}, "names": {}}
    world("names.put", "b", "bob", "bill")
    changed = rest(changes, world)
    assert {(c.field, c.key) for c in changed} == {("lists", "a"), ("lists", "b"), ("names", "a")}


def test_the_feed_records_nothing_without_readers(world: FeedNode) -> None:
    world("flags.set", "a")
    assert world.node.machines._transaction.feed is None
    assert not world.feed._buffer


def test_readers_wait_and_end_with_the_node(world: FeedNode) -> None:
    found: list[Change] = []
    begun = threading.Event()

    def follow() -> None:
        for change in world.changes():
            found.append(change)
            begun.set()

    async def follow_too() -> list[Change]:
        return [change async for change in world.changes()]

    seen: list[list[Change]] = []
    threads = [
        threading.Thread(target=follow),
        threading.Thread(target=lambda: seen.append(asyncio.run(follow_too()))),
    ]
    # An engine runs one read at a time. `FeedNode.read` has no lock, so the readers start in turn.
    threads[0].start()
    assert begun.wait(30)
    threads[1].start()
    while len(world.feed._waiting) < 2:
        begun.wait(0.001)
    world("flags.set", "a")
    while len(world.feed._waiting) < 2:
        begun.wait(0.001)
    world.feed.end()
    for thread in threads:
        thread.join(30)
    assert [change.field for change in found] == [None, "flags", "by_number", "writes"]
    assert seen == [found]
    assert not world.feed._waiting


def test_a_reader_may_resume_after_a_timeout(world: FeedNode) -> None:
    async def follow() -> None:
        changes = world.changes()
        await anext(changes)
        for _ in range(3):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(changes), 0.01)
            assert not world.feed._waiting
        world("flags.remove", "a")
        world("flags.set", "a")
        assert (await anext(changes)).key == "a"

    asyncio.run(follow())


def lazy_state(world: FeedNode) -> Any:
    return next(Changes(world.node.machines, Flags, world.read, None, is_lazy=True)).value


def test_a_lazy_state_equals_the_plain_one_and_stays_as_it_was(world: FeedNode) -> None:
    world("flags.set", "a", "1")
    lazy, plain = lazy_state(world), world.state()
    world("flags.set", "a", "2", "3")
    assert lazy == plain == {"flags": {"a": [1]}, "by_number": {1: True}, "writes": 1}
    assert 1 in lazy["by_number"] and "1" not in lazy["by_number"]
    newer = lazy_state(world)
    assert newer["flags"] == {"a": [2, 3]}
    world("flags.expire", "a", "1")
    world.pass_by(2000)
    assert lazy_state(world)["flags"] == {}


def test_readers_cannot_change_what_others_see(world: FeedNode) -> None:
    world("flags.set", "a", "1")
    lazy, plain = lazy_state(world), world.state()
    lazy["flags"]["a"].append(2)
    plain["flags"]["a"].append(3)
    plain["by_number"].clear()
    assert lazy == world.state() == {"flags": {"a": [1]}, "by_number": {1: True}, "writes": 1}


def test_further_lazy_readers_take_no_memory_per_item(world: FeedNode) -> None:
    for number in range(5000):
        world("flags.set", str(number), "1")
    states = [lazy_state(world)]
    tracemalloc.start()
    try:
        states += [lazy_state(world) for _ in range(4)]
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes < 5000 * 8
    assert [len(state["flags"]) for state in states] == [5000] * 5


def test_a_reader_can_follow_one_dict(world: FeedNode) -> None:
    world("flags.set", "a", "1")
    flags = world.changes().of(lambda state: state.flags)
    found = [next(flags)]
    world("flags.set", "b", "2", "3")
    world("flags.remove", "a")
    found += [next(flags), asyncio.run(flags.__anext__())]
    assert [(one.items, one.gone, one.is_whole) for one in found] == [
        ({"a": [1]}, (), True),
        ({"b": [2, 3]}, (), False),
        ({}, ("a",), False),
    ]
    with pytest.raises(ConfigError, match="The machine has flags, by_number"):
        world.changes().of(lambda state: state.writes)
