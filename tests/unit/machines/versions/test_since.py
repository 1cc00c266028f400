"""A call is served exactly if the classes vouch that it has the same meaning."""

from typing import Any

import pytest

from pyraft_fast import Timers, write
from pyraft_fast.errors import CommandError, ConfigError, TryAgain
from tests.unit.machines.bench import Bench, machine


def paying(version: int, since: int | None, *earlier: Any) -> Any:
    def pay(self, amount: int) -> int:
        return amount

    body = {"pay": write(since=since)(pay)}
    return machine({"timers": Timers}, body, version=version, earlier=earlier)


def step_back(base: Any, *earlier: Any) -> Any:
    return type("M", (base,), {}, name="m", version=4, earlier=earlier)


def call(bench: Bench, name: str) -> Any:
    return bench.versions.executor.writes["m.pay"]([name, 1]).write(None, [name, 1])


def pins(bench: Bench) -> list[int]:
    """The versions whose callers are served."""
    found = []
    for version in range(1, 5):
        try:
            found += [version] * call(bench, f"m.pay@{version}")
        except CommandError, TryAgain:
            continue
    return found


def test_a_later_class_vouches_for_an_unmarked_one_before_the_switch() -> None:
    second = paying(2, None)
    assert pins(before := Bench(second).migrate()) == [2]
    assert pins(Bench(paying(3, 1, second), before=before)) == [1, 2]


def test_an_earlier_class_vouches_for_its_callers_after_the_switch() -> None:
    assert pins(Bench(paying(3, 2, paying(2, 1))).migrate()) == [1, 2, 3]
    assert pins(Bench(paying(3, None, paying(2, 1))).migrate()) == [3]


def test_an_inherited_since_does_not_cover_the_version_that_is_stepped_back_from() -> None:
    second = paying(2, 1)
    third = paying(3, None, second)
    before = Bench(third).migrate()
    during = Bench(step_back(second, third), before=before)
    with pytest.raises(TryAgain):
        call(during, "m.pay@1")
    assert pins(during.migrate()) == pins(Bench(step_back(second)).migrate()) == [1, 2, 4]
    assert pins(Bench(step_back(second, paying(3, 2, second))).migrate()) == [1, 2, 3, 4]
    before(lambda m: m.timers.after(60).pay(500))
    with pytest.raises(CommandError, match="wait for 'pay' of version 3"):
        Bench(step_back(second, third), before=before).migrate()


def vouching(version: int, since: Any, *earlier: Any, own_since: int | None = None) -> Any:
    """Like `paying`, with `since` on the class."""
    body = {"pay": vars(paying(version, own_since))["pay"]}
    return machine({"timers": Timers}, body, version=version, since=since, earlier=earlier)


def test_a_class_states_since_for_all_its_commands_on_both_sides_of_the_switch() -> None:
    first = paying(1, None)
    before = Bench(first).migrate()
    before(lambda m: m.timers.after(60).pay(500))  # without `since`, it would stop the migration
    during = Bench(vouching(2, 1, first), before=before)
    assert during.lineage.newest.methods["m.pay"].pinned == "m.pay@1"
    assert pins(during) == [1]
    assert pins(during.migrate()) == [1, 2]


def test_the_since_of_a_command_overrides_that_of_its_class() -> None:
    assert pins(Bench(vouching(3, 1, own_since=3)).migrate()) == [3]
    assert pins(Bench(vouching(3, 2, own_since=1)).migrate()) == [1, 2, 3]


def test_the_since_of_a_class_covers_the_commands_that_it_inherits() -> None:
    first = paying(1, None)
    second = type("M", (first,), {}, name="m", version=2, since=1, earlier=[first])
    assert pins(Bench(second).migrate()) == [1, 2]


def test_the_since_of_a_base_class_does_not_cover_an_override() -> None:
    second = vouching(2, 1)
    body = {"pay": vars(paying(3, None))["pay"]}
    assert pins(Bench(type("M", (second,), body, name="m", version=3)).migrate()) == [3]


def test_the_since_of_a_class_does_not_cover_the_version_that_is_stepped_back_from() -> None:
    second = vouching(2, 1)
    assert pins(Bench(step_back(second, paying(3, None, second))).migrate()) == [1, 2, 4]


@pytest.mark.parametrize("since", [0, 3, "1"])
def test_the_since_of_a_class_must_be_one_of_its_versions(since: Any) -> None:
    with pytest.raises(ConfigError, match="since must be a version from 1 to 2"):
        Bench(vouching(2, since))
