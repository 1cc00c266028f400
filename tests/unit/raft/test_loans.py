"""Loans on a single core: late, repeated and missing messages."""

from pyraft_fast._native._entry import KIND_COMMANDS
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.reads import NO_LEASE
from tests.unit.raft.lease_holder import LEASE_MS, SENT_MS, beat, leased
from tests.unit.raft.single import CONFIG, accept, kinds, message, obey, raft_of, tick, to

ID = 77


def ask(raft: Raft, borrower_id: int = ID) -> list[Message]:
    """Have node 3 ask for a loan, and return the loans that it is sent."""
    raft.step(
        message(
            MessageKind.HEARTBEAT_REPLY,
            "3",
            raft.term,
            index=raft.log.last,
            hint=raft.steady_ms,
            log_term=borrower_id,
            commit=900,
        )
    )
    return to(obey(raft).send_now, "3", MessageKind.LOAN)


def lender() -> Raft:
    """A leader that has lent to node 3 at SENT_MS."""
    raft = leased(raft_of())
    accept(raft, "3", raft.log.last)
    assert ask(raft)
    return raft


def is_write_committed(raft: Raft) -> bool:
    """Propose an entry that the leader and node 2 store, and return whether that commits it."""
    raft.propose(KIND_COMMANDS, b"", 1, 0, 0, 0, 1000)
    obey(raft)
    accept(raft, "2", raft.log.last)
    return raft.log.commit == raft.log.last


def requester(seed: int = 1) -> tuple[Raft, Message]:
    """A follower that asks for a loan at 900 ms, and the loan of 30 ms that would answer it."""
    raft = raft_of(term=1, seed=seed)
    raft.steady_ms = 900
    raft.read(1, by_lease=True)
    raft.step(message(MessageKind.HEARTBEAT, "2", 1, flag=True))
    (reply,) = to(obey(raft).send_now, "2", MessageKind.HEARTBEAT_REPLY)
    fields = {"log_term": reply.log_term, "commit": reply.commit, "hint": 30, "context": 5000}
    return raft, message(MessageKind.LOAN, "2", 1, **fields)


def test_a_commit_waits_for_the_holder() -> None:
    raft = lender()
    assert not is_write_committed(raft)
    accept(raft, "3", raft.log.last)
    assert raft.log.commit == raft.log.last


def test_a_commit_waits_until_the_loan_of_a_silent_holder_ends() -> None:
    raft = lender()
    is_write_committed(raft)
    for at_ms, is_committed in ((SENT_MS + LEASE_MS - 1, False), (SENT_MS + LEASE_MS, True)):
        raft.steady_ms = at_ms
        tick(raft)
        assert (raft.log.commit == raft.log.last) is is_committed


def test_a_late_return_does_not_end_a_newer_loan() -> None:
    raft = lender()
    beat(raft, SENT_MS + 20)
    assert ask(raft, ID + 1)
    raft.step(message(MessageKind.LOAN_RETURN, "3", raft.term, log_term=ID))
    assert not is_write_committed(raft)
    raft.step(message(MessageKind.LOAN_RETURN, "3", raft.term, log_term=ID + 1))
    assert raft.log.commit == raft.log.last


def test_a_membership_change_waits_for_a_holder_that_has_its_entry() -> None:
    raft = lender()
    index = raft.propose_change("demote", "2", "", 0, 1000)
    assert to(obey(raft).send_now, "3", MessageKind.LOAN_RECALL)
    accept(raft, "3", index)
    tick(raft, CONFIG.heartbeat_ticks)
    assert not ask(raft, ID + 1)
    assert raft.log.commit < index
    raft.step(message(MessageKind.LOAN_RETURN, "3", raft.term, log_term=ID))
    assert raft.log.commit == index


def test_a_lost_recall_is_repeated_at_the_next_tick() -> None:
    raft = lender()
    raft.transfer("2")
    assert kinds(obey(raft).send_now) == ["LOAN_RECALL"]
    assert not obey(raft).send_now
    tick(raft)
    assert to(obey(raft).send_now, "3", MessageKind.LOAN_RECALL)


def test_frequent_requests_do_not_pile_up_loans() -> None:
    raft = lender()
    assert not any(ask(raft) for _ in range(20))


def test_a_node_that_has_not_asked_is_sent_nothing_about_loans() -> None:
    raft = lender()
    raft.transfer("2")
    tick(raft, CONFIG.heartbeat_ticks)
    assert {m.kind for m in obey(raft).send_now if m.to == "2"} == {MessageKind.HEARTBEAT}


def test_a_follower_without_a_loan_returns_none_when_it_leaves() -> None:
    raft, _ = requester()
    raft.borrower.leave(raft)
    assert not obey(raft).send_now


def test_a_holder_counts_from_its_request_and_leaves_out_a_third() -> None:
    raft, loan = requester()
    raft.steady_ms = 915
    raft.step(loan)
    assert raft.reads.by_lease_now(raft).until_ms == 920


def test_a_restarted_node_ignores_a_loan_to_its_former_self() -> None:
    (_, loan), (restarted, _) = requester(), requester(seed=2)
    restarted.step(loan)
    assert restarted.reads.by_lease_now(restarted) == NO_LEASE
