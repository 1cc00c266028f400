"""Each window of a name counts by itself, and no number switches a limit off."""

from collections.abc import Iterator

import pytest

from pyraft_fast.errors import CommandError
from pyraft_fast.ready import Limits
from pyraft_fast.ready.limits import WINDOWS_MAX
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Limits, nodes=1) as cluster:
        yield cluster


@pytest.mark.parametrize("long", [3600, None])
@pytest.mark.parametrize("limit", [3, 7])
def test_two_limits_of_one_name_both_hold(cluster: Cluster, long: int | None, limit: int) -> None:
    use, granted = cluster[Limits].use, []
    for _ in range(4):
        passed = [
            use("ann", 3, 1).is_granted and use("ann", limit, long).is_granted for _ in "abcde"
        ]
        granted.append(sum(passed))
        cluster.pass_time(1)
    assert granted == ([3, 3, 1, 0] if limit == 7 else [3, 0, 0, 0])


def test_units_are_given_back_to_one_window_or_to_all(cluster: Cluster) -> None:
    limits = cluster[Limits]
    limits.use("ann", 10, 60, amount=4)
    limits.use("ann", 99, 600, amount=9)
    assert [limits.give_back("ann"), limits.give_back("ann", 2, seconds=60)] == [8, 1]
    assert [limits.amount("ann", seconds) for seconds in (60, 600, 5, None)] == [1, 8, 0, 8]
    cluster.pass_time(601)
    databases = cluster.node.store.databases
    assert not any(databases.enter(f"limits.{name}").data for name in Limits.__annotations__)


def test_a_limit_may_count_down_to_midnight(cluster: Cluster) -> None:
    for seconds, left in ((900, 2), (600, 1), (300, 0), (86_400, 2)):
        assert cluster[Limits].use("ann", 3, seconds).left == left
        cluster.pass_time(300)


def test_odd_numbers_do_not_lift_a_limit(cluster: Cluster) -> None:
    use = cluster[Limits].use
    assert [use("ann", 5, 60, amount).left for amount in (3, 0)] == [2, 2]
    with pytest.raises(CommandError, match="cannot be negative"):
        use("ann", 5, 60, -1)
    with pytest.raises(CommandError, match="cannot be negative"):
        cluster[Limits].give_back("ann", -1)
    assert cluster[Limits].amount("ann") == 3
    with pytest.raises(CommandError, match="longer than 0 seconds"):
        use("ann", 5, 0)
    for number in range(WINDOWS_MAX):
        use("bob", 5, 60 + 10 * number)
    with pytest.raises(CommandError, match="pass the same `seconds`"):
        use("bob", 5, 1000)


@pytest.mark.parametrize(("level", "amounts"), [(10, [30, 20, 20]), (9, [0, 0, 30])])
def test_units_are_given_back_by_the_seconds_until_midnight(level: int, amounts: list[int]) -> None:
    write = Bench(Limits, level=level)
    write.store.begin(1_000_000)
    write(lambda limits: limits.use("ann", 100, 40_000, amount=30))
    write.store.begin(1_600_000)
    assert amounts == [
        write(lambda limits: limits.amount("ann", 39_400)),
        write(lambda limits: limits.give_back("ann", 10, 39_400)),
        write(lambda limits: limits.amount("ann")),
    ]


def test_units_of_an_ended_window_do_not_go_to_a_longer_one(cluster: Cluster) -> None:
    limits = cluster[Limits]
    limits.use("ann", 99, 600, amount=9)
    limits.use("ann", 10, 60, amount=4)
    cluster.pass_time(540)
    assert (limits.give_back("ann", 4, seconds=60), limits.amount("ann")) == (0, 9)


def test_a_handlers_entry_of_level_12_may_have_a_negative_amount() -> None:
    run = Bench(Limits, level=12)
    run.store.tracker.is_applying = True
    assert run.directly(lambda m: [m.use("ann", 5, 60, n).left for n in (3, -1, -9)]) == [2, 3, 5]
