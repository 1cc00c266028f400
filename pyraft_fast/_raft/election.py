"""Elections: who may campaign, who gets a vote, and how other terms are handled.

Before a node raises its term, it asks whether it could win (PreVote, thesis section 9.6). The
question does not change the receiver's term, vote or timer. A vote goes to the term's first
candidate whose log is at least as up to date (3.6.1), and is on disk before it is sent.

A node that hears from a leader, or may have heard from one just before a restart, ignores both
kinds of request (4.2.3; see `leases`). The exceptions are requests from that leader or from its
chosen successor. A request with an old term is answered with the current one, which the sender
might otherwise never learn.

Suppose the power fails between a vote and its sync (3.8). A and C both campaign for term 5, each
with its own vote, so B decides:

                                 B's memory     B's disk     B sends
    A's request arrives          5, vote A      4            nothing yet
    the power fails                             4
    B restarts                   4              4            no vote for 300 ms (see `leases`)
    C's request arrives late     5, vote C      4            nothing yet
    the write is synced          5, vote C      5, vote C    its vote, and C leads term 5

B has voted twice, but nobody ever saw the first vote. Had B replied before the sync, A and C would
both lead term 5. Had the power failed just after the sync, B would remember A and refuse C.

A candidate's vote for itself needs the same care, so its requests wait for the disk too. A sole
voter sends no requests. It leads at once, but sends no entry or heartbeat until its term is on disk
(`is_term_durable`).
"""

from pyraft_fast._native._entry import KIND_NOOP
from pyraft_fast._native._quorum import vote_result
from pyraft_fast._native._wire import Entry, Message
from pyraft_fast._raft import replication
from pyraft_fast._raft.base import compose
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.state import RaftState
from pyraft_fast._raft.work import Role
from pyraft_fast.errors import check

_WON = 1
_LOST = -1


def tick(raft: RaftState) -> None:
    """Advance the election timer of a node that is not the leader."""
    raft.election_elapsed += 1
    raft.reads.expire(raft, raft.ticks - raft.config.election_ticks_max)

    if _is_alone(raft):
        campaign(raft, is_transfer=False)  # nobody else to wait for
    elif raft.election_elapsed >= raft.election_timeout and raft.ticks >= raft.lease.vote_hold:
        if _may_campaign(raft):
            start_prevote(raft)
        else:
            raft.set_leader("")
            raft.restart_election_timer()


def rest_ticks(raft: RaftState) -> int:
    """See `Raft.rest_ticks`.

    Once the leader is overdue, a node counts ticks one by one, so that its election does not
    coincide with another node's.
    """
    rest = 2 * raft.config.heartbeat_ticks
    is_led = raft.is_follower and len(raft.leader) > 0 and raft.election_elapsed < rest
    return min(rest, raft.config.election_ticks_min - rest) if is_led else 1


def _is_alone(raft: RaftState) -> bool:
    """Whether this node is the sole voter, and so need not wait for an election timeout.

    Until that is committed, the other voter may hold a loan from before this node's restart.
    """
    if not raft.is_voter or raft.leader or not raft.is_follower:
        return False
    return len(raft.membership.voters) == 1 and len(raft.committed_membership.voters) <= 1


def _is_up_to_date(raft: RaftState, message: Message) -> bool:
    """Whether the sender's log is at least as up to date as ours (thesis section 3.6.1)."""
    log = raft.log
    if message.log_term != log.last_term:
        return message.log_term > log.last_term
    return message.index >= log.last


def _may_campaign(raft: RaftState) -> bool:
    """Whether this node is a voter, or was one until a change that is not committed yet.

    In the second case its log may be needed to commit that change (thesis section 4.2.2), but its
    own vote does not count.
    """
    if raft.is_voter:
        return True
    if raft.log.config_index <= raft.log.commit:
        return False
    me = raft.log.committed_membership().get(raft.nid)
    return me is not None and me.is_voter and me.incarnation == raft.incarnation


def _may_vote(raft: RaftState) -> bool:
    """A node that has never seen a membership has no history to base a vote on."""
    return bool(raft.known)


# Requesting votes


def start_prevote(raft: RaftState) -> None:
    """Ask the voters whether this node could win an election."""
    if raft.role is Role.CANDIDATE:
        raft.move(Role.FOLLOWER)
    raft.set_leader("")
    if raft.is_follower:
        raft.move(Role.PRE_CANDIDATE)

    raft.restart_election_timer()
    raft.votes = {raft.nid: True}
    if _count_votes(raft) == _WON:
        campaign(raft, is_transfer=False)
        return

    # This promises nothing, so it need not wait for the disk.
    raft.send_now += _vote_requests(raft, MessageKind.PREVOTE, raft.term + 1, False, 0)


def campaign(raft: RaftState, is_transfer: bool, given_up: int = 0) -> None:
    """Start a new term as a candidate.

    `is_transfer` means that the old leader asked for it. `given_up` is the number of transfers that
    leader had aborted before.
    """
    raft.move(Role.CANDIDATE)
    raft.set_leader("")
    # After a restart some terms are left out; `rollback_detector.term_skip` says why.
    raft.set_vote(raft.term + 1 + raft.term_skip, raft.nid)
    raft.restart_election_timer()

    raft.votes = {raft.nid: True}
    if _count_votes(raft) == _WON:
        _become_leader(raft)
        raft.is_term_durable = False  # no reply proves that our own vote is on disk
        return

    raft.send_after_sync += _vote_requests(raft, MessageKind.VOTE, raft.term, is_transfer, given_up)


def _vote_requests(
    raft: RaftState, kind: MessageKind, term: int, flag: bool, context: int
) -> list[Message]:
    requests = []
    for member in raft.log.membership.voters:
        if member.nid != raft.nid:
            request = compose(raft, kind, member.nid, member.incarnation)
            request.term, request.flag, request.context = term, flag, context
            request.index, request.log_term = raft.log.last, raft.log.last_term
            requests.append(request)
    return requests


def _count_votes(raft: RaftState) -> int:
    """Count the current voters' answers: 1 if won, -1 if lost, 0 if undecided."""
    voters = raft.log.membership.voters
    answers = [raft.votes[member.nid] for member in voters if member.nid in raft.votes]
    granted = sum(answers)
    return vote_result(granted, len(answers) - granted, len(voters))


def _become_leader(raft: RaftState) -> None:
    """Take office and append a no-op, whose commit also commits all earlier entries."""
    raft.move(Role.LEADER)
    raft.set_leader(raft.nid)
    raft.votes = {}
    raft.heartbeat_elapsed = 0
    raft.transferee = ""

    raft.lease.begin()
    raft.lender.begin(raft)
    raft.is_term_durable = True
    raft.reads.number = 0
    raft.progress = {}
    replication.update_peers(raft)

    # Until this entry is committed, the leader's commit index may be behind its predecessor's.
    # So reads, leases, transfers and membership changes all wait for `term_start`.
    index = raft.log.last + 1
    raft.term_start = index
    raft.log.append(
        Entry.make(KIND_NOOP, index, raft.term, raft.clock_ms, raft.config.noop_payload)
    )


# Handling requests and replies


def _answer(raft: RaftState, message: Message, kind: MessageKind, term: int, flag: bool) -> Message:
    answer = compose(raft, kind, message.sender, message.incarnation)
    answer.term, answer.flag = term, flag
    return answer


def on_prevote(raft: RaftState, message: Message) -> None:
    """Tell the sender whether it would get our vote. This promises and changes nothing."""
    granted = message.term > raft.term and _may_vote(raft) and _is_up_to_date(raft, message)
    term = message.term if granted else raft.term
    raft.send_now.append(_answer(raft, message, MessageKind.PREVOTE_REPLY, term, granted))


def on_vote(raft: RaftState, message: Message) -> None:
    """Give this term's vote to the first candidate whose log is up to date."""
    # A repeated request gets the vote again. The lease is checked here too, because a node may
    # have learned of this term from another message while its promise still runs.
    is_free = raft.vote == message.sender or (
        not raft.vote and not raft.leader and not raft.lease.forbids_vote(raft, message)
    )

    if is_free and _may_vote(raft) and _is_up_to_date(raft, message):
        if raft.role is Role.PRE_CANDIDATE:
            raft.become_follower(raft.term, "")
        if not raft.vote:
            check(raft.is_follower, "followers vote", raft.nid, raft.role)
            raft.set_vote(raft.term, message.sender)
        raft.restart_election_timer()
        answer = _answer(raft, message, MessageKind.VOTE_REPLY, raft.term, True)
        answer.hint = raft.estimate_ms
        raft.send_after_sync.append(answer)
    else:
        raft.send_now.append(_answer(raft, message, MessageKind.VOTE_REPLY, raft.term, False))


def on_prevote_reply(raft: RaftState, message: Message) -> None:
    """Count a pre-vote, and campaign if a majority is in favour."""
    if message.flag and message.term == raft.term:
        return  # granted for a term that has begun since
    _count(raft, message)
    verdict = _count_votes(raft)
    if verdict == _WON:
        campaign(raft, is_transfer=False)
    elif verdict == _LOST:
        raft.become_follower(raft.term, "")


def on_vote_reply(raft: RaftState, message: Message) -> None:
    """Count a vote, and become the leader if a majority is in favour."""
    _count(raft, message)
    raft.estimate_ms = max(raft.estimate_ms, message.hint)
    verdict = _count_votes(raft)
    if verdict == _WON:
        _become_leader(raft)
    elif verdict == _LOST:
        raft.become_follower(raft.term, "")


def _count(raft: RaftState, message: Message) -> None:
    raft.votes.setdefault(message.sender, message.flag)


def on_timeout_now(raft: RaftState, message: Message) -> None:
    """Campaign at once because the leader asks for it (thesis section 3.10)."""
    if raft.lease.forbids_campaign(raft, message):
        return
    if _may_campaign(raft) and raft.role in (Role.FOLLOWER, Role.PRE_CANDIDATE):
        campaign(raft, is_transfer=True, given_up=message.context)


# Terms


def accepts_newer_term(raft: RaftState, message: Message) -> bool:
    """Adopt a message's newer term if appropriate. Returns whether to process the message."""
    kind = message.kind

    # A pre-vote, and a reply that grants one, name a term that has not begun. Adopting it would
    # cause the very disruption that PreVote is there to prevent.
    if kind == MessageKind.PREVOTE:
        return not raft.lease.forbids_vote(raft, message)
    if kind == MessageKind.PREVOTE_REPLY and message.flag:
        return raft.role is Role.PRE_CANDIDATE and message.term == raft.term + 1

    # A forbidden request must not even raise our term, since that would depose a working leader.
    if kind == MessageKind.VOTE:
        if raft.lease.forbids_vote(raft, message):
            return False
        raft.lease.release(raft, message)

    is_from_leader = kind in (MessageKind.APPEND, MessageKind.HEARTBEAT, MessageKind.TIMEOUT_NOW)
    raft.become_follower(message.term, message.sender if is_from_leader else "")
    return True


def on_older_term(raft: RaftState, message: Message) -> None:
    """Answer a request from an old term with the current term. Old replies are dropped."""
    kind = message.kind
    if kind in (MessageKind.APPEND, MessageKind.HEARTBEAT):
        answer = _answer(raft, message, MessageKind.HEARTBEAT_REPLY, raft.term, False)
        raft.send_now.append(answer)
    elif kind == MessageKind.PREVOTE:
        answer = _answer(raft, message, MessageKind.PREVOTE_REPLY, raft.term, False)
        raft.send_now.append(answer)
    elif kind == MessageKind.VOTE:
        answer = _answer(raft, message, MessageKind.VOTE_REPLY, raft.term, False)
        raft.send_now.append(answer)
    elif kind == MessageKind.READ:
        raft.reads.refuse(raft, message)
