"""Every second, a node compares its machines with the stored state only if that could matter."""

from collections.abc import Iterator
from dataclasses import dataclass
from unittest.mock import MagicMock, patch

import pytest

from pyraft_fast import Index
from pyraft_fast._server.upgrades.negotiator import Negotiator
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast.machines._versions.jobs import recording
from pyraft_fast.machines._versions.planning import plan
from tests.unit.machines.bench import Bench, machine
from tests.unit.server.lone_versions import versions_of

TOO_LARGE_FOR_FLOAT = 2**60 + 1


@dataclass
class Item:
    price: int


@pytest.fixture
def plans() -> Iterator[MagicMock]:
    with (
        patch.object(plan, "ReleasePlan", wraps=plan.ReleasePlan) as made,
        patch.object(Negotiator, "follow_up"),
    ):
        yield made


def recorded(kind: type) -> Bench:
    return Bench(machine({"t": dict[str, kind]})).migrate()


def ticking(bench: Bench) -> Versions:
    versions = versions_of(bench.node)
    versions.refresh()
    versions.tick()
    return versions


def store(bench: Bench, value: object) -> None:
    """Apply an entry in which a node with another class has stored a value."""
    bench.store.databases.enter("m.t").data["a"] = value
    bench.store.version += 1


def is_usable(versions: Versions) -> bool:
    return versions.announcer.mine.machines["m"][1].is_usable


def test_a_recorded_class_is_not_compared_again_after_writes(plans: MagicMock) -> None:
    bench = recorded(int)
    versions = ticking(bench)
    assert plans.called
    plans.reset_mock()
    with patch.object(recording, "history_of") as history_of:
        for value in range(3):
            store(bench, value)
            versions.tick()
    assert not plans.called and not history_of.called


@pytest.mark.parametrize(("kind", "value"), [(str, 1), (float, TOO_LARGE_FOR_FLOAT)])
def test_an_unrecorded_class_is_compared_again_only_after_an_entry(
    plans: MagicMock, kind: type, value: int
) -> None:
    bench = Bench(machine({"t": dict[str, kind]}), before=recorded(int))
    versions = ticking(bench)
    plans.reset_mock()
    versions.tick()
    assert is_usable(versions) and not plans.called

    store(bench, value)
    versions.tick()
    assert not is_usable(versions)


def test_a_class_is_compared_again_when_another_is_recorded(plans: MagicMock) -> None:
    bench = recorded(int)
    versions = ticking(bench)
    other = Bench(machine({"t": dict[str, str]}), before=bench)
    for words in other.versions.local_entries():
        other.versions.apply(other.node, words)
        bench.versions.apply(bench.node, words)
    store(bench, "text")
    versions.tick()
    assert not is_usable(versions)


def test_a_stopped_index_is_started_again_without_a_comparison(plans: MagicMock) -> None:
    bench = Bench(machine({"t": dict[str, Item]}, {"by_price": Index("t", "price")})).migrate()
    bench(lambda m: m.t.update(a=Item(1)))
    versions = ticking(bench)
    bench.lineage.stop_indexes()
    assert not bench.store.background_jobs.indexing
    plans.reset_mock()
    versions.tick()
    assert bench.store.background_jobs.indexing and not plans.called
