"""The lease that a leader publishes, so that reads need not ask for it."""

from pyraft_fast._raft.leases import TICK_LATE_MS
from pyraft_fast._raft.reads import NO_LEASE
from tests.unit.raft.lease_holder import LEASE_MS, SENT_MS, leased, ready
from tests.unit.raft.single import accept, led_alone, members, obey, raft_of, tick


def test_a_shown_lease_covers_what_is_committed_until_it_ends() -> None:
    raft = leased(raft_of())
    shown = raft.reads.by_lease_now(raft)
    assert (shown.commit, shown.until_ms) == (raft.log.commit, SENT_MS + LEASE_MS)
    assert shown.clock_ms >= raft.log.read(shown.commit, shown.commit + 1, 1)[0].time_ms


def test_the_published_clock_never_goes_back() -> None:
    raft = leased(raft_of())
    before = raft.reads.by_lease_now(raft).clock_ms
    raft.reads.clock_ms = before + 7  # given with an answer
    assert raft.reads.by_lease_now(raft).clock_ms == before + 7


def test_a_node_without_a_lease_publishes_none() -> None:
    assert ready(raft_of()).reads.by_lease_now(raft_of()) == NO_LEASE
    raft = leased(raft_of())
    raft.transfer("2")
    assert raft.reads.by_lease_now(raft) == NO_LEASE
    raft = leased(raft_of())
    raft.become_follower(raft.term + 1, "")
    assert raft.reads.by_lease_now(raft) == NO_LEASE


def test_the_lease_of_a_sole_voter_ends_soon_after_the_next_tick_is_due() -> None:
    """Otherwise the time that reads see would stop whenever the node is paused."""
    raft = led_alone()
    raft.steady_ms = SENT_MS
    tick(raft, now_ms=7000)
    raft.steady_ms += 500
    until_ms = SENT_MS + raft.config.tick_ms + TICK_LATE_MS
    lease = raft.reads.by_lease_now(raft)
    assert (lease.commit, lease.clock_ms, lease.until_ms) == (raft.log.commit, 7000, until_ms)
    assert (lease.is_sole, lease.horizon_ms) == (True, 0)


def test_a_voter_is_sole_until_it_appends_a_promotion() -> None:
    raft = raft_of(membership=members(1, learners=1))
    while not raft.is_leader or raft.log.commit < raft.term_start:
        tick(raft)
        obey(raft)
    accept(raft, "2", raft.log.last)
    assert raft.reads.by_lease_now(raft).is_sole
    raft.propose_change("promote", "2", "", 0, 1000)
    assert not raft.reads.by_lease_now(raft).is_sole


def test_the_lease_of_one_among_several_voters_is_not_sole() -> None:
    raft = leased(raft_of())
    assert not raft.reads.by_lease_now(raft).is_sole
