"""Short histories of the pipeline's rules, without a loop, a log or a machine.

"a2" is batch 2 of node a. An entry's id is the name of its first batch, with a prime for each
earlier attempt, and the first state has the id "S". So "a2' on a1" is the second attempt at a2,
which was executed on the state that a1 leaves.
"""

from collections import Counter

from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._ipc.pipe import BatchToExecute
from pyraft_fast._native._entry import packb
from pyraft_fast._server.machine_writes.entry import PendingBatch, PendingEntry, received_batch
from pyraft_fast._server.machine_writes.pipeline import (
    EXPIRIES_MAX,
    IN_FLIGHT_BYTES_MAX,
    MachineWritePipeline,
)
from pyraft_fast._server.writes.sessions import FRESH, Sessions
from pyraft_fast._store.computed import ResultHeader
from pyraft_fast._store.results import answer_result, error_result, store_change
from pyraft_fast.errors import TryAgain

CALL = packb([0, "shop.add"])
CHECKSUMS = {"shop.add": 5}
WRITE_7 = NumberedWrite("client", 7, 10_000)


def batch(name: str) -> PendingBatch:
    return received_batch(BatchToExecute(ord(name[0]), 1, int(name[1:]), 1, 6, CALL))


def name_of(entry: PendingEntry) -> str:
    return f"{chr(entry.first.id.incarnation)}{entry.first.id.number}"


class Leader:
    """Plays the driver and the log. Each batch has one call, which changes one item."""

    def __init__(self) -> None:
        self.sessions = Sessions()
        self.pipeline = MachineWritePipeline(self.sessions)
        self.pipeline.leadership_changed(True)
        self.state_id = b"S"
        self.entries: dict[str, PendingEntry] = {}
        self._attempts: Counter[str] = Counter()

    def receives(self, names: str) -> None:
        for name in names.split():
            self.pipeline.batch_arrived(batch(name), False)

    def starts(self) -> PendingEntry | None:
        """Start the next batch that is no duplicate, and do not run its call yet."""
        pipeline = self.pipeline
        while (queued := pipeline.next_queued()) is not None:
            pipeline.dequeue()
            if not pipeline.is_duplicate(queued):
                queued.find_calls(CHECKSUMS, {})
                assert pipeline.admit(queued)
                entry = PendingEntry(queued)
                entry.begin(pipeline.next_base(self.state_id), 1, 0.0)
                pipeline.entry_started(entry)
                return entry
        return None

    def executes(self, until_ms=0, write=None, value="", seconds=0.0) -> list[str]:
        """Propose an entry for each batch that may start, and describe them."""
        proposed = []
        while (entry := self.starts()) is not None:
            name = name_of(entry)
            entry_id = name + "'" * self._attempts[name]
            self._attempts[name] += 1
            change = store_change("shop", {name: value}, {}, ())
            entry.add_result(answer_result(None, [change], []), write)
            entry.end_slice(False, until_ms)
            entry.seal(entry_id.encode(), seconds, 0)
            entry.propose()
            self.entries[entry_id] = entry
            proposed.append(f"{entry_id} on {entry.base.decode()}")
        return proposed

    def applies(self, entry_id: str) -> None:
        applied = self.entries[entry_id].first.id
        assert self.sessions.judge(applied.incarnation, applied.start, applied.number) == FRESH
        self.state_id = entry_id.encode()
        assert not self.pipeline.entries_applied(self.state_id)

    def skips(self, entry_id: str, time_ms: int = 0) -> bool:
        """Returns whether the pipeline starts over."""
        entry = self.entries[entry_id]
        return self.pipeline.entry_skipped(entry.first.id, entry.header, time_ms)

    def would_join(self) -> bool:
        """Whether the next batch may join the newest entry."""
        queued = self.pipeline.next_queued()
        queued.find_calls(CHECKSUMS, {})
        return self.pipeline.admit(queued) and bool(self.pipeline.entry_to_join(queued, False))


def leader_with(names: str) -> Leader:
    leader = Leader()
    leader.receives(names)
    return leader


def test_each_entry_builds_on_the_one_before() -> None:
    leader = leader_with("a1 a2")
    assert leader.executes() == ["a1 on S", "a2 on a1"]
    leader.applies("a1")
    assert not leader.pipeline.is_empty()
    leader.applies("a2")
    assert leader.pipeline.is_empty()


def test_a_call_sees_the_changes_that_are_not_applied_yet() -> None:
    leader = leader_with("a1 a2")
    leader.executes()
    leader.applies("a1")
    leader.receives("b1")
    assert leader.pipeline.changes_seen_by(leader.starts()) == [leader.entries["a2"].changes]


def test_nodes_take_turns() -> None:
    assert leader_with("a1 a2 a3 b1").executes() == ["a1 on S", "b1 on a1", "a2 on b1", "a3 on a2"]


def test_a_resent_batch_runs_neither_in_flight_nor_afterwards() -> None:
    leader = leader_with("a1")
    leader.executes()
    leader.receives("a1")
    assert leader.executes() == []
    leader.applies("a1")
    leader.receives("a1")
    assert leader.executes() == []


def test_a_stale_result_makes_all_entries_start_over_once() -> None:
    leader = leader_with("a1 b1")
    leader.executes(until_ms=1000)
    assert leader.skips("a1", time_ms=1001)
    assert leader.executes() == ["a1' on S", "b1' on a1'"]
    assert not leader.skips("b1")


def test_entries_start_over_as_soon_as_something_else_changes_the_state() -> None:
    leader = leader_with("a1")
    leader.executes()
    leader.state_id = b"T"
    assert leader.pipeline.entries_applied(b"T")
    assert leader.executes() == ["a1' on T"]


def test_a_batch_whose_results_expired_runs_with_the_clock_ahead() -> None:
    leader = leader_with("a1")
    leader.executes(until_ms=1000, seconds=0.1)
    leader.skips("a1", time_ms=1090)
    assert leader.starts().first.ahead_ms == 125


def test_a_batch_whose_results_always_expire_is_left_to_its_node() -> None:
    leader = leader_with("a1")
    for attempt in range(EXPIRIES_MAX):
        assert leader.executes(until_ms=1000)
        leader.skips("a1" + "'" * attempt, time_ms=1000)
    assert leader.pipeline.is_empty()


def test_a_session_with_a_gap_is_dropped_and_the_others_go_on() -> None:
    leader = leader_with("a2 b1 a3")
    leader.executes()
    leader.skips("a2")
    assert leader.executes() == ["b1' on S"]


def test_a_late_batch_closes_its_gap() -> None:
    leader = leader_with("a2 a1")
    leader.executes()
    leader.skips("a2")
    assert leader.executes() == ["a1' on S", "a2' on a1'"]


def test_a_retry_is_recognized_until_the_first_attempt_is_skipped() -> None:
    leader = leader_with("a1")
    leader.executes(write=WRITE_7)
    leader.receives("b1")
    retry = leader.starts()
    assert leader.pipeline.is_number_in_flight(retry, WRITE_7)
    assert not leader.pipeline.is_number_in_flight(retry, NumberedWrite("client", 8, 10_000))
    leader.skips("a1")
    assert not leader.pipeline.is_number_in_flight(leader.starts(), WRITE_7)


def test_a_write_that_did_not_happen_keeps_its_number() -> None:
    leader = leader_with("a1")
    entry = leader.starts()
    entry.add_result(error_result(TryAgain("not now"), b""), WRITE_7)
    assert not leader.pipeline.is_number_in_flight(entry, WRITE_7)


def test_a_change_of_leader_drops_even_half_a_batch() -> None:
    leader = leader_with("a1 a2")
    leader.starts()
    leader.pipeline.leadership_changed(False)
    leader.receives("a1")
    assert leader.pipeline.is_empty()


def test_lost_proposals_are_repeated_without_running_their_calls() -> None:
    leader = leader_with("a1")
    leader.executes()
    assert leader.pipeline.proposals_lost() == [leader.entries["a1"].proposal]
    assert leader.executes() == []


def test_large_changes_in_flight_hold_back_the_next_batch() -> None:
    leader = leader_with("a1 b1")
    assert leader.executes(value="x" * IN_FLIGHT_BYTES_MAX) == ["a1 on S"]
    leader.applies("a1")
    assert leader.executes() == ["b1 on a1"]


def test_a_batch_joins_an_open_entry_only_in_its_turn() -> None:
    for second, joins in (("a2", True), ("b1", True), ("b2", False)):
        leader = leader_with(f"a1 {second}")
        assert leader.pipeline.calls_finished(leader.starts(), False)
        assert leader.pipeline.newest().is_open()
        assert leader.would_join() == joins


def test_a_repeated_batch_gets_an_entry_of_its_own() -> None:
    leader = leader_with("a1")
    leader.executes()
    leader.skips("a1")
    assert not leader.pipeline.calls_finished(leader.starts(), False)


def test_a_handoff_holds_up_all_batches_until_its_node_is_given_up() -> None:
    leader = leader_with("a1 a2 b1")
    entry = leader.starts()
    entry.hand_off(entry.first.id, ResultHeader(b"handoff"))
    assert leader.executes() == []
    leader.pipeline.handoff_timed_out()
    assert leader.executes() == ["b1 on S"]


def test_a_slow_timer_ends_only_its_own_round() -> None:
    leader = leader_with("a1 a2")
    leader.pipeline.timer_was_slow(leader.starts())
    leader.pipeline.batch_arrived(batch("a3"), True)
    leader.pipeline.timer_round_began()
    leader.pipeline.batch_arrived(batch("a4"), True)
    assert [leader.starts().first.skips_timers for _ in range(3)] == [True, True, False]
