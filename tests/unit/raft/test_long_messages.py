"""Messages that take longer than an election, and entries too long for a probe."""

from pyraft_fast._base.limits import PROBE_BYTES_MAX
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.progress import PROBE
from pyraft_fast._raft.replication import on_partial_message
from tests.unit.raft.single import CONFIG, accept, lead, message, obey, propose, raft_of, tick, to


def test_a_probe_brings_no_long_entry_however_often_heartbeats_are_answered() -> None:
    raft = lead(raft_of())
    propose(raft, bytes(PROBE_BYTES_MAX + 1))
    assert raft.progress["2"].state == PROBE
    obey(raft)
    accept(raft, "2", raft.log.last - 1)  # it has the term's first entry, which is short
    (sent,) = to(obey(raft).send_now, "2", MessageKind.APPEND)
    assert [each.index for each in sent.entries] == [raft.log.last]
    raft.unreachable("2")
    for _ in range(3):
        raft.step(message(MessageKind.HEARTBEAT_REPLY, "2", raft.term, index=raft.log.last - 1))
        (sent,) = to(obey(raft).send_now, "2", MessageKind.APPEND)
        assert not sent.entries
    accept(raft, "2", raft.log.last - 1)
    (sent,) = to(obey(raft).send_now, "2", MessageKind.APPEND)
    assert [each.index for each in sent.entries] == [raft.log.last], "now it is known to follow"


def test_a_leader_whose_long_message_moves_goes_on_leading() -> None:
    raft = lead(raft_of())
    obey(raft)
    for _ in range(4 * CONFIG.election_ticks_max):
        on_partial_message(raft, "2", 2)
        tick(raft)
    assert raft.is_leader
    for _ in range(2 * CONFIG.election_ticks_max):
        on_partial_message(raft, "2", 22)  # another incarnation of that node
        tick(raft)
    assert not raft.is_leader


def test_a_follower_does_not_call_for_an_election_while_the_leaders_message_comes() -> None:
    raft = raft_of()
    raft.step(message(MessageKind.HEARTBEAT, "2", 1))
    for _ in range(4 * CONFIG.election_ticks_max):
        on_partial_message(raft, "2", 2)
        tick(raft)
    assert not [m for m in obey(raft).send_now if m.kind == MessageKind.PREVOTE]
    heard = raft.lease.contact_tick
    for _ in range(2 * CONFIG.election_ticks_max):
        on_partial_message(raft, "3", 3)  # not the leader
        tick(raft)
    assert [m for m in obey(raft).send_now if m.kind == MessageKind.PREVOTE]
    assert raft.lease.contact_tick == heard, "nothing is promised for less than a message"
