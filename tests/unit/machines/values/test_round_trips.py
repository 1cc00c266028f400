"""Keys and times that the log has no type for."""

import datetime as dt
from typing import Any
from zoneinfo import ZoneInfo, available_timezones

import pytest

from pyraft_fast import Machine, write
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.text_calls import as_text


def echoed(kind: Any, key: Any) -> str:
    """Send a dict with this key through the log, and return what the write received."""

    class Echo(Machine):
        @write
        def show(self, given: dict[kind, int]) -> str:
            return repr(given)

    with Cluster(Echo, nodes=1) as cluster:
        answer = cluster[Echo].show({key: 1})
    show = shape_of(Echo).methods["show"]
    assert Bench(Echo).command(show.pinned, *as_text(show, {key: 1})) == answer
    return answer


@pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")
@pytest.mark.parametrize(
    ("kind", "key"),
    [
        (float, 1.5), (float, float("inf")), (bool, True), (int | None, None),
        (bytes | None, None),
        (tuple[int, str], (1, "a")), (tuple[bytes, float], (b"\xff", 1.5)),
    ],
)  # fmt: skip
def test_an_argument_may_have_keys_that_the_log_lacks(kind: Any, key: Any) -> None:
    assert echoed(kind, key) == repr({key: 1})


@pytest.mark.parametrize(("kind", "key"), [(float | str, 1.5), (Any, True), (Any, (1,))])
def test_a_key_that_would_arrive_changed_is_refused(kind: Any, key: Any) -> None:
    with pytest.raises(CommandError, match="a dict's key must be"):
        echoed(kind, key)


def test_a_stored_time_keeps_its_named_zone() -> None:
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("no time zone database")
    twice = dt.datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    run = Bench(machine({"times": list[dt.datetime]}))
    run(lambda m: setattr(m, "times", [twice]))
    assert run(lambda m: repr(m.times)) == repr([twice])


def test_a_time_without_a_zone_keeps_its_fold() -> None:
    class Clock(Machine):
        times: list[dt.datetime]

        @write
        def note(self, time: dt.datetime) -> None:
            self.times.append(time)

        @write
        def last(self) -> dt.datetime | None:
            return self.times[-1]

    twice = dt.datetime(2026, 10, 25, 2, 30, fold=1)
    with Cluster(Clock, nodes=1) as cluster:
        cluster[Clock].note(twice)
        assert repr(cluster[Clock].last()) == repr(twice)
        assert cluster.command("clock.last") == "2026-10-25T02:30:00"


@pytest.mark.parametrize(("level", "fold"), [(4, 0), (5, 1)])
def test_an_entry_of_level_4_stores_no_fold(level: int, fold: int) -> None:
    run = Bench(machine({"times": list[dt.datetime]}), level=level)
    run(lambda m: m.times.append(dt.datetime(2026, 10, 25, 2, 30, fold=1)))
    assert run(lambda m: m.times[0].fold) == fold
