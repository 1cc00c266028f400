"""The follower's half of replication.

A follower accepts entries only after an index at which both logs agree (thesis section 3.5). It
truncates conflicting entries, and replies once the new ones are on disk. A node that hears of two
leaders in one term stops.
"""

from pyraft_fast._native._wire import Message
from pyraft_fast._raft import commit_check, removal
from pyraft_fast._raft.base import compose
from pyraft_fast._raft.messages import APPEND_REPLY, HEARTBEAT_REPLY
from pyraft_fast._raft.state import RaftState
from pyraft_fast._raft.work import SnapshotState
from pyraft_fast.errors import LostVote, check


def follow_leader(raft: RaftState, message: Message) -> None:
    """Follow the sender as this term's leader, and reset the election timer."""
    if raft.leader != message.sender or not raft.is_follower:
        if raft.leader not in ("", message.sender):
            raise _two_leaders(raft, message.sender)
        raft.become_follower(raft.term, message.sender)
    raft.election_elapsed = 0
    raft.lease.contact_tick = raft.ticks


def on_append(raft: RaftState, message: Message) -> None:
    """Append the entries if our log contains the one before them; otherwise reject them."""
    follow_leader(raft, message)
    log = raft.log
    previous = message.index

    # If the message starts among committed entries, which may be compacted here, tell the leader
    # to continue after them.
    if previous < log.commit:
        commit_check.compare(raft, message)
        _accept_append(raft, message.sender, message.incarnation, log.commit)
        return

    if previous > log.last or log.term(previous) != message.log_term:
        if previous == log.commit:
            commit_check.compare(raft, message)
        _reject_append(raft, message)
        return

    entries = message.entries
    last = previous + len(entries)
    if entries:
        _merge_entries(raft, message)

    # The logs are known to agree only up to `last`. What follows may be a deposed leader's.
    commit = min(message.commit, last)
    if commit > log.commit:
        raft.commit_to(commit)
    _accept_append(raft, message.sender, message.incarnation, last)


def _merge_entries(raft: RaftState, message: Message) -> None:
    log = raft.log
    entries = message.entries
    membership = log.membership

    # Truncate only at a real conflict. If a late message brings 5 and 6 when we have 5 to 9,
    # cutting after 6 would drop three entries that the leader may have counted for a commit.
    skip = 0
    if message.index < log.last:
        for entry in entries:
            if entry.index > log.last:
                break
            if log.term(entry.index) != entry.term:
                log.truncate(entry.index - 1)
                break
            skip += 1

    for entry in entries[skip:] if skip else entries:
        log.append(entry)

    entry = entries[-1]
    raft.clock_ms = max(raft.clock_ms, entry.time_ms)
    if log.membership is not membership:  # the index may be the same, so compare objects
        raft.adopt_membership()


def _accept_append(raft: RaftState, nid: str, incarnation: int, index: int) -> None:
    reply = compose(raft, APPEND_REPLY, nid, incarnation)
    reply.flag = True
    reply.index = index
    reply.hint = raft.has_waiters or raft.borrower.is_holding(raft)
    # Even a reply that adds no entry waits, since an earlier write up to `index` may be pending.
    raft.send_after_sync.append(reply)


def _reject_append(raft: RaftState, message: Message) -> None:
    log = raft.log
    reply = compose(raft, APPEND_REPLY, message.sender, message.incarnation)
    reply.index = message.index
    reply.hint = log.find_agreement(message.index - 1, message.log_term, log.commit)
    reply.log_term = max(log.term(reply.hint), 0)
    raft.send_now.append(reply)


def on_heartbeat(raft: RaftState, message: Message) -> None:
    """Renew the promise to the leader, advance the commit index, and reply if asked to."""
    follow_leader(raft, message)
    raft.lease.promise(raft.term, message.index)

    commit = min(message.commit, raft.log.last)
    if commit > raft.log.commit:
        raft.commit_to(commit)
    if message.log_term > raft.delegated:
        raft.delegated = message.log_term
        commit_delegated(raft)

    if message.flag:
        reply = compose(raft, HEARTBEAT_REPLY, message.sender, message.incarnation)
        reply.index = raft.log.last
        reply.hint, reply.context = message.hint, message.context
        borrower_id = raft.borrower.request_id(raft)
        if borrower_id:
            reply.borrower_id, reply.asked_ms = borrower_id, raft.steady_ms
        raft.send_now.append(reply)


def commit_delegated(raft: RaftState) -> None:
    """Commit what is on our disk and on the leader's, if it allows; see `replication._delegate`.

    Only the leader makes entries of its term. So if we have one there, the logs match up to it.
    """
    index = min(raft.delegated, raft.log.stable)
    if index > raft.log.commit and raft.log.term(index) == raft.term:
        raft.commit_to(index)


def on_loan(raft: RaftState, message: Message) -> None:
    """Hold the loan that the leader has granted."""
    raft.borrower.on_loan(message)


def on_loan_recall(raft: RaftState, message: Message) -> None:
    """Return the loans that the leader asks for."""
    raft.borrower.give_back(raft, message.borrower_id)


def on_read_reply(raft: RaftState, message: Message) -> None:
    """Handle the leader's answer to READ. A granted index is always in the leader's own term."""
    if message.flag and message.index <= raft.log.commit:
        commit_check.check_term(raft, message.index, message.term)
    elif message.hint:
        raft.reads.postponed.append(message)
        return
    elif message.flag and raft.leader and raft.log.term(message.index) == message.term:
        raft.commit_to(message.index)  # or the read would wait for this node's own disk
    raft.reads.on_reply(message)


def refuse_read(raft: RaftState, message: Message) -> None:
    """Refuse a READ from a node that mistakes this one for the leader."""
    raft.reads.refuse(raft, message)


def install_snapshot(raft: RaftState, message: Message) -> None:
    """Continue from a received snapshot that is now on disk, if it is ahead of our commit index."""
    log = raft.log
    index = message.index
    membership = message.membership

    if not raft.is_leader and index > log.commit:
        check(membership is not None, "a snapshot holds the membership", message)
        raft.clock_ms = max(raft.clock_ms, message.clock_ms)
        if message.log_term > raft.term or not raft.is_follower:
            raft.become_follower(max(raft.term, message.log_term), "")

        # If the log reaches the snapshot, keep it: we may have acknowledged the entries after it.
        if log.term(index) == message.log_term:
            raft.commit_to(index)  # we have the entries, and the snapshot proves them committed
        elif membership is not None:
            log.restart(index, message.log_term, membership)
            raft.set_snapshot(SnapshotState(index, message.log_term, membership))
            raft.adopt_membership()
            removal.notice_own_removal(raft)

    if raft.leader and raft.leader != raft.nid:
        _accept_append(raft, raft.leader, raft.known.get(raft.leader, 0), log.commit)


def on_second_leader(raft: RaftState, message: Message) -> None:
    """Stop, because another node claims to lead the term that this node leads."""
    raise _two_leaders(raft, message.sender)


def _two_leaders(raft: RaftState, other: str) -> LostVote:
    """Build the fatal error for two leaders: different entries may now share an index and term."""
    return LostVote(
        f"nodes {raft.leader} and {other} both lead term {raft.term}, so some node has voted for "
        "both. That happens when its files are put back from an older copy, or when it runs twice. "
        "Their data may differ, so this node must not go on. Find the node whose files were "
        "replaced or copied, empty its folder, and start the others again"
    )
