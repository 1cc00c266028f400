"""The digest comparer, tested on fake nodes that may or may not receive each other's reports."""

from pathlib import Path
from threading import RLock
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast._commands.gate import Gate
from pyraft_fast._native import _entry
from pyraft_fast._server.digests.comparer import (
    PAIRS_MAX,
    WAITING_MAX,
    DigestComparer,
    DigestReply,
    DigestReport,
    DigestRequest,
    decode,
    encode,
    first_difference,
)
from pyraft_fast._server.digests.running_digest import (
    ALL,
    COMMANDS_MAX,
    ENTRIES_MAX,
    OFF,
    SAMPLED,
    RunningDigest,
    Sum,
)
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._storage.snapshot import Meta, read_meta, write_snapshot
from pyraft_fast._store.store import Store
from pyraft_fast.errors import ProtocolError
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker
from tests.unit.server.dispatch_table_of import dispatch_table_of

WORDS = st.integers(0, 2**64 - 1)
SUMS = st.tuples(WORDS, WORDS)
PAIRS = st.lists(st.tuples(WORDS, WORDS), max_size=5)


class Machine:
    """A node's running digest and comparer. `do` applies an entry whose handlers stored `value`."""

    def __init__(self, nid: str, mode: str = ALL, voters: str = "123", learners: str = "") -> None:
        self.store = Store()
        self.nid = nid
        self.running_digest = RunningDigest(mode, self.store)
        self.comparer = DigestComparer(nid, self.running_digest)
        self.row = BoundCommand("put", self._put, {})
        self.members(voters, learners)

    def _put(self, _: Any, words: list[Any]) -> None:
        self.store.data["key"] = words[1]

    def members(self, voters: str, learners: str = "", reborn: str = "") -> None:
        self.comparer.members(
            (nid, 2 if nid in reborn else 1, nid in voters) for nid in voters + learners
        )

    def do(self, *values: object) -> None:
        for value in values:
            index = self.running_digest.index + 1
            if self.running_digest.every and index % self.running_digest.every == 0:
                self.running_digest.begin()
                self.running_digest.digested(self.row).function(None, ["put", value])
                self.running_digest.end(index)
            self.running_digest.index = index
        self.comparer.applied()

    def report(self) -> DigestReport:
        note = decode(encode(self.comparer.report()))
        assert isinstance(note, DigestReport)
        return note

    def receive(self, *others: Machine) -> None:
        for other in others:
            self.comparer.receive(other.nid, other.report())


def three(mode: str = ALL) -> tuple[Machine, Machine, Machine]:
    return Machine("1", mode), Machine("2", mode), Machine("3", mode)


def test_equal_nodes_agree() -> None:
    one, two, three_ = three()
    for machine in (one, two, three_):
        machine.do("a", "b", "c")
    one.receive(two)
    assert (one.comparer.agreed(), one.comparer.agreed_by_all()) == (3, 0)
    one.receive(three_)
    assert one.comparer.agreed_by_all() == 3
    assert not one.comparer.outvoted_by() and not one.comparer.differing()


def test_the_minority_node_is_outvoted_and_the_others_go_on() -> None:
    one, two, odd = three()
    for machine, value in ((one, "b"), (two, "b"), (odd, "c")):
        machine.do("a", value, "a")
    one.receive(odd)
    assert not one.comparer.outvoted_by(), "node 2 may agree"
    one.receive(two)
    assert not one.comparer.outvoted_by()
    assert [(nid, peer.differs) for nid, peer in one.comparer.differing().items()] == [("3", 2)]
    odd.receive(one)
    assert not odd.comparer.outvoted_by(), "node 2 may agree"
    odd.receive(two)
    assert odd.comparer.outvoted_by() == ["1", "2"]


def test_all_nodes_are_outvoted_if_all_differ() -> None:
    machines = three()
    for machine in machines:
        machine.do(machine.nid)
    for machine in machines:
        machine.receive(*(other for other in machines if other is not machine))
        assert machine.comparer.outvoted_by()


def test_both_nodes_are_outvoted_if_two_differ() -> None:
    one, two = Machine("1", voters="12"), Machine("2", voters="12")
    one.do("a")
    two.do("b")
    one.receive(two)
    assert one.comparer.outvoted_by(), "one of two is no majority"


def test_a_learner_is_judged_and_does_not_judge() -> None:
    voters = [Machine(nid, voters="12", learners="3") for nid in "12"]
    learner = Machine("3", voters="12", learners="3")
    for machine, value in zip([*voters, learner], "aab", strict=True):
        machine.do(value)
    learner.receive(voters[0])
    assert learner.comparer.outvoted_by(), "the other voter alone is no majority"
    voters[0].receive(learner)
    assert not voters[0].comparer.outvoted_by()
    assert list(voters[0].comparer.differing()) == ["3"]


@pytest.mark.parametrize("mode", [SAMPLED, ALL])
def test_reports_that_come_early_wait_for_the_entry(mode: str) -> None:
    one, two, odd = three(mode)
    for number in range(40):
        one.do(number)
        two.do(number)
        odd.comparer.receive("1", one.report())
        odd.comparer.receive("2", two.report())
    assert not odd.comparer.outvoted_by() and odd.comparer.agreed() == 0
    odd.do(*range(15), "other", *range(16, 33))
    assert odd.comparer.outvoted_by() and odd.comparer.differing()["1"].differs == 16


def test_late_reports_from_before_a_repair_do_not_count() -> None:
    one, _, odd = three()
    one.do("a", "b")
    odd.do("c")
    late = odd.report()
    one.comparer.receive("3", late)
    one.comparer.forget()
    one.comparer.receive("3", late)
    assert not one.comparer.differing()


def test_a_lost_report_shows_in_the_sums() -> None:
    one, two, odd = three()
    for machine in (one, two, odd):
        machine.do("a")
    odd.receive(one, two)
    for machine, value in ((one, "b"), (two, "b"), (odd, "c")):
        machine.do(value)
        machine.report()  # which is lost
        machine.do("a")
    odd.receive(one, two)
    peer = odd.comparer.differing()["1"]
    assert odd.comparer.outvoted_by() and (peer.agreed, peer.differs) == (1, 3)


def test_modes_compare_what_they_share() -> None:
    sampled, every = Machine("1", SAMPLED, "12"), Machine("2", ALL, "12")
    for machine in (sampled, every):
        machine.do(*range(20))
    sampled.receive(every)
    every.receive(sampled)
    assert sampled.comparer.agreed_by_all() == every.comparer.agreed_by_all() == 20
    assert sampled.comparer.is_asked_for_all
    every.do(20, "other")
    sampled.do(20, 21)
    every.receive(sampled)
    assert not every.comparer.outvoted_by(), "entry 22 is not sampled"
    for machine, values in ((sampled, range(22, 31)), (every, range(22, 31))):
        machine.do(*values)
    every.do("other")
    sampled.do("one")
    every.receive(sampled)
    assert every.comparer.outvoted_by() and every.comparer.differing()["1"].differs == 32


def test_a_node_that_digests_nothing_cannot_object() -> None:
    every, off = Machine("1", ALL, "12"), Machine("2", OFF, "12")
    every.do("a")
    assert every.comparer.agreed() == 0
    every.receive(off)
    assert every.comparer.agreed() == 1
    off.receive(every)
    assert not off.comparer.outvoted_by()


def test_sums_outlive_a_restart_from_a_snapshot() -> None:
    one, two, odd = three()
    for machine, value in ((one, "b"), (two, "b"), (odd, "c")):
        machine.do("a", value)
    again = Machine("3")
    again.running_digest.replace(2, odd.running_digest.saved())
    again.receive(one, two)
    assert again.comparer.outvoted_by()
    cured = Machine("3")
    cured.running_digest.replace(2, one.running_digest.saved())
    cured.receive(one, two)
    assert not cured.comparer.outvoted_by() and cured.comparer.agreed_by_all() == 2


@pytest.mark.parametrize("mode", [SAMPLED, ALL])
def test_sums_with_other_beginnings_are_compared_from_the_first_common_index(mode: str) -> None:
    one, two = Machine("1", mode, "12"), Machine("2", mode, "12")
    one.do(*range(100))
    two.running_digest.replace(100, ())  # a snapshot without sums
    one.receive(two)
    assert one.comparer.agreed_by_all() == 100
    for machine in (one, two):
        machine.do(*range(100, 120))
    one.report()
    two.report()
    one.receive(two)
    two.receive(one)
    assert one.comparer.agreed_by_all() == two.comparer.agreed_by_all() == 120
    one.do(*range(120, 140))
    two.do(*range(120, 127), "other", *range(128, 140))
    one.report()  # which is lost
    two.report()
    one.receive(two)
    assert one.comparer.outvoted_by()


def test_a_snapshot_of_another_mode_keeps_what_both_have() -> None:
    sampled = Machine("1", SAMPLED, "12")
    sampled.do(*range(40))
    every = Machine("2", ALL, "12")
    every.running_digest.replace(40, sampled.running_digest.saved())
    assert every.running_digest.sampled == sampled.running_digest.sampled
    assert every.running_digest.all == (40, 0)
    every.receive(sampled)
    assert every.comparer.agreed_by_all() == 40


def test_a_node_that_is_set_up_anew_is_believed_again() -> None:
    one, two, odd = three()
    for machine, value in ((one, "a"), (two, "a"), (odd, "b")):
        machine.do(value)
    one.receive(two, odd)
    assert list(one.comparer.differing()) == ["3"]
    one.members("123", reborn="3")
    assert not one.comparer.differing()
    one.receive(odd)
    fresh = Machine("3")
    fresh.running_digest.replace(1, one.running_digest.saved())
    fresh.do("c")
    one.do("c")
    one.receive(fresh)
    assert not one.comparer.differing(), "its sums agree from the beginning of the log"


def test_strangers_and_old_entries_are_ignored() -> None:
    one, two = Machine("1", voters="12"), Machine("2", voters="12")
    one.do(*range(ENTRIES_MAX + 100))
    two.do("other")
    one.comparer.receive("9", two.report())
    one.receive(two)
    assert not one.comparer.outvoted_by(), "entry 1 is long forgotten"
    assert one.comparer.agreed() == 0


def test_the_history_of_digests_is_bounded() -> None:
    one, two = Machine("1", voters="12"), Machine("2", voters="12")
    for number in range(2 * ENTRIES_MAX):
        two.do(number)
        one.receive(two)
    (peer,) = one.comparer._peers.values()
    assert len(peer.early) == ENTRIES_MAX and len(peer.waiting) == WAITING_MAX
    assert len(two.running_digest._known) == ENTRIES_MAX
    assert len(encode(DigestReport(ALL, 1, (0, 2**64 - 1), None, [(2**64 - 1,) * 2] * PAIRS_MAX)))
    running_digest = one.running_digest
    for index in range(1, 40):
        running_digest.begin()
        for _ in range(4096):
            running_digest.digested(one.row).function(None, ["put", 1])
        running_digest.end(index)
    assert sum(len(log) // 2 for log in running_digest._details.values()) <= COMMANDS_MAX
    assert running_digest.details(39) is not None and running_digest.details(1) is None


def test_a_handler_that_is_replaced_while_it_is_looked_up_runs_no_more() -> None:
    worker = MergedWorker(None, BaseWorker(), RedisWorker())
    host: Any = SimpleNamespace(nid="1", worker_map={0: worker}, store=Store(), data_lock=RLock())
    host.command_gate = Gate()
    rows, running_digest = dispatch_table_of(host), RunningDigest(ALL, host.store)
    for replaced in (False, True):
        version = rows.version
        row = rows.find_at(0, "set")
        assert row is not None
        if replaced:  # by another thread
            worker.handler["set"] = [lambda node, words: None, "we", 2, 2]
        rows.cache_digested("set", running_digest.digested(row), version)
        assert list(rows.digested) == ([] if replaced else ["set"])


def test_expired_keys_count() -> None:
    one, two = Machine("1", voters="12"), Machine("2", voters="12")
    two.store.set_deadline("gone", 5)
    for machine in (one, two):
        machine.running_digest.begin()
        machine.store.begin(10)
        machine.running_digest.end(1)
        machine.running_digest.index = 1
    one.receive(two)
    assert one.comparer.outvoted_by()


@given(st.sampled_from([OFF, SAMPLED, ALL]), WORDS, SUMS, SUMS | st.none(), PAIRS)
def test_reports_come_back_as_they_were(
    mode: str, index: int, sampled: Sum, every: Sum | None, pairs: list[tuple[int, int]]
) -> None:
    report = DigestReport(mode, index, sampled, every, pairs)
    assert decode(encode(report)) == report


@given(WORDS, WORDS, PAIRS, st.lists(WORDS, max_size=5))
def test_questions_and_answers_come_back_as_they_were(
    low: int, high: int, pairs: list[tuple[int, int]], commands: list[int]
) -> None:
    for note in (DigestRequest(low, high), DigestReply(low, high, pairs, commands)):
        assert decode(encode(note)) == note


MALFORMED: list[Any] = [
    None, 7, [], [0], [9, 1, 0, 0], [0, 1, 3, 5, [0, 0], []], [0, 1, 0, -1, [0, 0], []],
    [0, 1, 0, 1, [0], []], [0, 1, 0, 1, [0, 0], [1]], [0, 1, 0, 1, "x", []], [1, 1, "a", 2],
    [2, 1, 0, 1, [], [1.5]], [2, 1, 0, 1, []], [0, 1, 0, 1, [0, 2**70 - 1][:1], []],
]  # fmt: skip


@pytest.mark.parametrize("value", MALFORMED, ids=repr)
def test_malformed_notes_are_refused(value: Any) -> None:
    with pytest.raises(ProtocolError):
        decode(_entry.packb(value))


def test_the_first_differing_entry_is_found() -> None:
    assert first_difference([(1, 5), (2, 6), (3, 7)], [(2, 6), (3, 8), (4, 1)]) == 3
    assert first_difference([(1, 5)], [(2, 5)]) == 0


def test_snapshots_carry_the_sums_and_old_ones_have_none(tmp_path: Path) -> None:
    meta = Meta(1, 2, 3, 4, b"", {}, 0, digests=(0, 2**64 - 1, 5, 6))
    write_snapshot(str(tmp_path / "raft_1_1_2.dat"), meta, [])
    assert read_meta(str(tmp_path / "raft_1_1_2.dat")).digests == meta.digests
    assert Meta(1, 2, 3, 4, b"", {}, 0).digests == ()
