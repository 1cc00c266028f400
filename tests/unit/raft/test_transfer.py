"""Leadership transfer: thesis section 3.10."""

import pytest

from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.transfer import best_successor, is_unready
from pyraft_fast._raft.work import Role
from pyraft_fast.errors import MembershipError, TryAgain
from tests.unit.raft.cluster import Cluster
from tests.unit.raft.single import CONFIG, accept, lead, members, message, obey, raft_of, tick, to


def test_3_10_the_leadership_moves_to_the_chosen_voter_at_once() -> None:
    cluster = Cluster(3)
    leader = cluster.elect("1")
    leader.raft.transfer("3")
    leader.turn()
    cluster.settle()
    successor = cluster.leader()
    assert successor is not None
    assert successor.nid == "3"
    assert leader.raft.role is Role.FOLLOWER
    assert leader.roles[-1] == "follower"


@pytest.mark.parametrize("nid", [None, ""])
def test_3_10_without_a_name_the_most_caught_up_voter_is_chosen(nid: str | None) -> None:
    cluster = Cluster(3)
    leader = cluster.elect("1")
    cluster.isolate("3")
    cluster.propose(leader)
    cluster.heal()
    leader.raft.transfer(nid)
    assert leader.raft.transferee == "2"


@pytest.mark.parametrize(
    ("ready", "chosen"),
    [({"2": True}, "2"), ({"3": False}, "2"), ({"2": False, "3": False}, "3")],
)
def test_a_ready_voter_is_preferred_to_a_longer_log(ready: dict[str, bool], chosen: str) -> None:
    cluster = Cluster(3)
    leader = cluster.elect("1")
    cluster.isolate("2")
    cluster.propose(leader)
    leader.raft.ready.update(ready)
    leader.raft.transfer(None)
    assert leader.raft.transferee == chosen
    assert best_successor(leader.raft, can_catch_up=False) is leader.raft.progress["3"]


def test_a_leader_that_cannot_wait_prefers_the_voter_to_which_it_has_sent_more() -> None:
    raft = Cluster(3).elect("1").raft
    raft.ready["3"] = True
    raft.progress["2"].next += 1
    assert best_successor(raft) is raft.progress["3"]
    assert best_successor(raft, can_catch_up=False) is raft.progress["2"]


def test_3_10_the_successor_is_brought_up_to_date_first() -> None:
    raft = lead(raft_of())
    obey(raft)
    accept(raft, "2", 1)
    obey(raft)
    raft.transfer("3")
    assert not to(obey(raft).send_now, "3", MessageKind.TIMEOUT_NOW)
    accept(raft, "3", 1)
    tick(raft, CONFIG.heartbeat_ticks)
    assert to(obey(raft).send_now, "3", MessageKind.TIMEOUT_NOW)


def test_3_10_proposals_are_refused_during_a_transfer() -> None:
    raft = lead(raft_of())
    obey(raft)
    accept(raft, "2", 1)
    obey(raft)
    raft.transfer("2")
    work = obey(raft)
    assert work.role_change is not None
    assert (work.role_change.role, work.role_change.accepts) == ("leader", False)
    assert not raft.propose(2, b"", 1, 0, 0, 0, 1000)
    with pytest.raises(TryAgain, match="being transferred"):
        raft.propose_change("remove", "3", "", 0, 1000)


def test_3_10_a_transfer_is_given_up_after_an_election_timeout() -> None:
    raft = lead(raft_of())
    obey(raft)
    accept(raft, "2", 1)
    obey(raft)
    raft.transfer("2")
    obey(raft)
    for _ in range(CONFIG.election_ticks_max):
        raft.step(message(MessageKind.HEARTBEAT_REPLY, "2", raft.term))
        tick(raft)
    work = obey(raft)
    assert work.role_change is not None
    assert work.role_change.accepts
    assert raft.propose(2, b"", 1, 0, 0, 0, 1000)


def test_3_10_the_word_to_go_is_repeated_if_it_may_be_lost() -> None:
    raft = lead(raft_of())
    obey(raft)
    accept(raft, "2", 1)
    obey(raft)
    raft.transfer("2")
    assert to(obey(raft).send_now, "2", MessageKind.TIMEOUT_NOW)
    tick(raft, CONFIG.heartbeat_ticks)
    assert to(obey(raft).send_now, "2", MessageKind.TIMEOUT_NOW)


def test_3_10_others_vote_for_the_successor_although_they_hear_the_leader() -> None:
    raft = raft_of(term=1)
    raft.step(message(MessageKind.HEARTBEAT, "2", 1))
    raft.step(message(MessageKind.VOTE, "3", 2, flag=True))
    assert raft.vote == "3"
    leading = lead(raft_of())
    leading.step(message(MessageKind.VOTE, "3", leading.term + 1, index=1, log_term=1, flag=True))
    assert (leading.role, leading.vote) == (Role.FOLLOWER, "3")


def test_3_10_a_successor_asks_nobody_before_it_campaigns() -> None:
    raft = raft_of(term=1)
    raft.step(message(MessageKind.HEARTBEAT, "2", 1))
    raft.step(message(MessageKind.TIMEOUT_NOW, "2", 1))
    work = raft.take()
    assert not work.send_now
    assert [(m.kind, m.flag) for m in work.send_after_sync] == [(MessageKind.VOTE, True)] * 2


def test_3_10_a_transfer_to_a_node_that_cannot_lead_is_refused() -> None:
    raft = lead(raft_of(membership=members(3, 1)))
    with pytest.raises(TryAgain, match="not committed anything"):
        raft.transfer("2")
    obey(raft)
    accept(raft, "2", 1)
    for nid in ("1", "4", "nobody"):
        with pytest.raises(MembershipError):
            raft.transfer(nid)
    with pytest.raises(TryAgain, match="not the leader"):
        raft_of().transfer("2")
    tick(raft, CONFIG.election_ticks_max - 1)
    raft.step(message(MessageKind.HEARTBEAT_REPLY, "2", raft.term))
    tick(raft, 2)
    with pytest.raises(TryAgain, match="does not answer"):
        raft.transfer("3")


def test_3_10_only_one_transfer_runs_at_a_time() -> None:
    raft = lead(raft_of())
    obey(raft)
    accept(raft, "2", 1)
    raft.transfer("2")
    raft.transfer("2")
    with pytest.raises(TryAgain, match="already"):
        raft.transfer("3")


def test_3_10_nothing_written_during_a_transfer_is_lost() -> None:
    """The leader accepts 16 writes, and none once the transfer has begun. The commit index must
    pass them all, and another node must lead."""
    for seed in range(20):
        cluster = Cluster(3, seed=seed)
        leader = cluster.wait_for_leader()
        indexes = []
        for n in range(30):
            if leader.propose(b"%d" % n):
                indexes.append(leader.raft.log.last)
            if n == 15:
                leader.raft.transfer(None)
                leader.turn()
        cluster.run(5)
        assert len(indexes) == 16
        assert cluster.wait_for_leader() is not leader
        assert cluster.invariants.commit > indexes[-1]


def test_3_10_the_successor_goes_with_the_answer_that_completes_it() -> None:
    """Under load, a transfer always begins with entries in flight. It waits for no heartbeat."""
    raft = lead(raft_of())
    obey(raft)
    accept(raft, "2", 1)
    accept(raft, "3", 1)
    obey(raft)
    assert raft.propose(2, b"", 1, 0, 0, 0, 1000)
    obey(raft)
    raft.transfer("3")
    assert not to(obey(raft).send_now, "3", MessageKind.TIMEOUT_NOW)
    accept(raft, "2", 2)
    assert not to(obey(raft).send_now, "3", MessageKind.TIMEOUT_NOW)
    accept(raft, "3", 2)
    assert to(obey(raft).send_now, "3", MessageKind.TIMEOUT_NOW)


def test_only_a_voter_that_has_said_so_is_unready() -> None:
    raft = Cluster(4).elect("1").raft
    raft.ready.update({"2": False, "3": True, "gone": False})
    assert [nid for nid in ("", "1", "2", "3", "4", "gone") if is_unready(raft, nid)] == ["2"]
