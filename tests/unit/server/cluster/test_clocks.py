"""The cluster's time: what the majority of wall clocks say, and how a leader uses that."""

from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast._server.cluster.clocks import (
    MOVED_MS,
    TOGETHER_MS,
    WARN_SECONDS,
    Clocks,
    majority_shift,
)
from tests.sim.loop import HandLoop

HOUR = 3_600_000


@pytest.mark.parametrize(
    ("shifts", "voters", "said"),
    [
        ({"1": HOUR}, 1, HOUR),
        ({"1": 5, "2": -3, "3": HOUR}, 3, 5),
        ({"1": 0, "2": HOUR}, 2, None),
        ({"1": 0}, 3, None),
        ({"1": 0, "2": HOUR, "3": -HOUR}, 3, None),
        ({"1": 0, "2": 10, "3": HOUR, "4": HOUR + 1, "5": HOUR + 2}, 5, HOUR + 1),
    ],
)
def test_the_clock_shift_is_that_of_a_majority(
    shifts: dict[str, int], voters: int, said: int | None
) -> None:
    assert majority_shift(shifts, voters) == said


@given(st.lists(st.integers(-HOUR, HOUR), min_size=1, max_size=7), st.integers(-5, 5))
def test_one_wrong_clock_decides_nothing(right: list[int], spread: int) -> None:
    """A minority of clocks has no effect, whatever they say."""
    shifts = {str(at): spread * at for at in range(len(right) + 1)}
    wrong = {f"wrong {at}": value for at, value in enumerate(right)}
    said = majority_shift({**shifts, **wrong}, len(shifts) + len(wrong))
    assert said is not None
    assert min(shifts.values()) - TOGETHER_MS <= said <= max(shifts.values()) + TOGETHER_MS


class Leader:
    """A leader's `Clocks`, and a record of its actions."""

    def __init__(self, others: dict[str, int], **status: Any) -> None:
        self.store = SimpleNamespace(level=2, shift_ms=0, now_ms=1)
        self.others, self.died = others, {}
        self.clock: list[tuple[bool, int]] = []
        self.shifts: list[int] = []
        self.warned: list[str] = []
        self.loop = HandLoop()
        self.status = {
            "clock_ms": 50, "steady_ms": 20, "clock_shift_ms": 0, "clock_is_sure": True, **status
        }  # fmt: skip
        host: Any = SimpleNamespace(store=self.store, log_warn=self.warned.append)
        link: Any = SimpleNamespace(
            ask_status=lambda tell: tell(self.status),
            set_clock=lambda *clock: self.clock.append(clock),
        )
        versions: Any = SimpleNamespace(
            announcer=SimpleNamespace(
                announce=lambda: None, peers=SimpleNamespace(shifts=self.reported)
            ),
            negotiator=SimpleNamespace(propose_shift=self.shifts.append),
        )
        self.clocks = Clocks(
            host, self.loop, link, versions.announcer, versions.negotiator, lambda: None
        )
        self.clocks.set_voters(len(others) + 1)
        self.clocks.role_changed(True, True)

    def reported(self, since: float) -> dict[str, int]:
        alive = (nid for nid in self.others if self.died.get(nid, self.loop.now) > since)
        return {nid: self.others[nid] for nid in alive}


@pytest.mark.parametrize("is_dead", [False, True])
def test_only_clocks_that_are_off_at_the_same_time_are_a_majority(is_dead: bool) -> None:
    leader = Leader({"2": 0, "3": HOUR})
    leader.died = {"3": leader.loop.now} if is_dead else {}
    leader.status["clock_shift_ms"] = HOUR
    for _ in range(2):
        leader.loop.now += 1
        leader.clocks.update_status(leader.status)
    assert leader.shifts == ([] if is_dead else [HOUR])


def test_a_clock_that_jumps_is_corrected_and_time_goes_on() -> None:
    leader = Leader({})
    assert leader.clocks.is_settled and leader.clock == [(False, 0)] * len(leader.clock)
    leader.status["clock_shift_ms"] = -HOUR
    leader.clocks.update_status(leader.status)
    assert leader.shifts == [-HOUR]
    assert all(clock == (False, 0) for clock in leader.clock)


def test_one_wrong_clock_of_three_is_named_and_nothing_else() -> None:
    leader = Leader({"2": HOUR, "3": MOVED_MS // 2})
    assert leader.clocks.is_settled and not leader.shifts
    leader.loop.now += WARN_SECONDS
    leader.clocks.update_status(leader.status)
    (line,) = leader.warned
    assert "node 2 is 3600.0 s ahead" in line


def test_no_clock_is_blamed_while_the_log_is_replayed() -> None:
    leader = Leader({"2": HOUR, "3": 0})
    leader.loop.now += WARN_SECONDS
    leader.clocks.update_status(leader.status, is_replaying=True)
    assert not leader.warned


def test_a_shift_that_is_under_way_is_not_blamed_on_a_clock() -> None:
    leader = Leader({}, clock_shift_ms=HOUR)
    (leader.store.shift_ms,) = leader.shifts
    leader.loop.now += WARN_SECONDS
    leader.clocks.update_status(leader.status)
    assert not leader.warned


def test_a_rebooted_machine_follows_the_clocks_of_the_others() -> None:
    leader = Leader({"2": HOUR, "3": HOUR + 3}, clock_is_sure=False, clock_shift_ms=9 * HOUR)
    assert leader.clocks.is_settled
    assert leader.clock[-1] == (False, HOUR + 3) and not leader.shifts


def test_a_downtime_that_has_just_been_added_is_not_blamed_on_a_clock() -> None:
    leader = Leader({}, clock_is_sure=False, clock_shift_ms=HOUR)
    assert leader.clock[-1] == (False, HOUR) and not leader.warned


def test_without_a_majority_it_waits_a_moment_and_serves_then() -> None:
    leader = Leader({"2": HOUR}, clock_is_sure=False)
    leader.clocks.set_voters(3)
    assert not leader.clocks.is_settled and not leader.clock
    leader.loop.now += WARN_SECONDS + 1
    leader.clocks.update_status(leader.status)
    assert leader.clocks.is_settled and leader.clock == [(False, 0)]


def test_at_level_1_the_leader_goes_by_its_wall_clock() -> None:
    leader = Leader({"2": HOUR})
    leader.store.level = 1
    leader.clocks.agreed()
    assert leader.clock[-1] == (True, 0)


def test_nodes_that_have_yet_to_hear_of_the_clusters_time_do_not_count() -> None:
    """In a new cluster this may be true of most nodes, whose log clock is still near 0."""
    leader = Leader({"2": 1_800_000_000_000, "3": 1_800_000_000_005})
    assert leader.clocks.is_settled and not leader.shifts
    assert not leader.warned
