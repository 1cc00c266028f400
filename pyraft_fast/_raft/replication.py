"""The leader's half of replication: what it sends, and what the replies commit.

The leader pipelines entries to each peer, up to a window, and counts its own disk like any other.
An entry of the current term is committed once a majority has it on disk (`advance_commit`). If a
peer's log differs, each round trip skips a whole term (`_on_rejection`). `follower` has the other
half.

Once the leader's term is on disk, heartbeats wait neither for flow control nor for the disk. They
carry the commit index, the clocks and the newest read round. A leader that has not heard from a
majority for an election timeout steps down (thesis section 6.2).
"""

from pyraft_fast._base.limits import APPEND_ENTRIES_MAX, PROBE_BYTES_MAX
from pyraft_fast._native._entry import ANY_SENDER
from pyraft_fast._native._quorum import commit_index
from pyraft_fast._native._wire import Message
from pyraft_fast._raft import transfer
from pyraft_fast._raft.base import compose
from pyraft_fast._raft.log import UNKNOWN
from pyraft_fast._raft.membership import OBSERVER
from pyraft_fast._raft.messages import APPEND, HEARTBEAT
from pyraft_fast._raft.progress import PROBE, REPLICATE, SNAPSHOT, Progress
from pyraft_fast._raft.state import RaftState

# Sending


def update_peers(raft: RaftState) -> None:
    """Bring `raft.progress` in line with the current membership.

    A leaving member keeps receiving entries until its removal is committed, because it has clients
    too.
    """
    membership = raft.log.membership
    certain = raft.log.committed_membership()
    leaving = [
        member._replace(role=OBSERVER)
        for member in certain.members
        if membership.get(member.nid) is None
    ]

    peers: dict[str, Progress] = {}
    for member in (*membership.members, *leaving):
        if member.nid == raft.nid:
            continue
        peer = raft.progress.get(member.nid)
        # A node that is back with an empty disk must not inherit its predecessor's `match`.
        if peer is None or peer.incarnation != member.incarnation:
            peer = Progress(member.nid, member.incarnation, raft.log.last + 1, raft.ticks)
        peer.is_voter = member.is_voter
        peers[member.nid] = peer

    raft.progress, raft.peers = peers, list(peers.values())
    raft.voting_peers = [peer for peer in raft.peers if peer.is_voter]
    raft.reads.confirm(raft)  # a smaller majority may have answered already


def replicate(raft: RaftState) -> None:
    """Send each peer what it lacks, as far as flow control allows."""
    log = raft.log
    if not raft.is_term_durable:
        return  # after a restart, we could reuse this term for different entries

    reads = raft.reads
    if raft.lender.requests:
        reads.lend(raft)
    if raft.lender.loans:
        raft.lender.recall(raft)
    if reads.by_lease:
        reads.answer_by_lease(raft)
    if reads.waiting and reads.has_requests:
        reads.answer_voters(raft)
    if reads.waiting and reads.begin_round(raft):
        _ask_majority(raft)

    commit = log.commit
    notifies_all = raft.sends_commit or raft.config.commit_at_once
    raft.sends_commit = False
    for peer in raft.peers:
        state = peer.state
        if state is REPLICATE:
            if peer.next <= log.last or peer.must_check:
                _fill_window(raft, peer)

            # Delegate if the peer's clients wait for uncommitted entries that are on our disk.
            if max(commit, peer.delegated) < min(peer.awaits, log.stable):
                _delegate(raft, peer)

            # Spend a message on the commit index only if it is news, and is due; see `expect`.
            known = peer.commit_sent if notifies_all else max(peer.commit_sent, peer.delegated)
            is_awaited = notifies_all or peer.has_waiters or known < peer.awaits
            if is_awaited and known < commit and known < peer.match:
                send_heartbeat(raft, peer, False)
        elif state is PROBE and not peer.is_paused:
            _probe(raft, peer)


def _ask_majority(raft: RaftState) -> None:
    """Send a new read round to just enough voters: the ones that are likely to answer first.

    Among three, that saves half of the messages. If one fails, the next tick asks the others.
    """
    needed = (len(raft.voting_peers) + raft.is_voter) // 2 + 1 - raft.is_voter
    for peer in raft.voting_peers:
        better = 0
        for other in raft.voting_peers:
            better += _answers_sooner(other, peer)
        if better < needed:
            send_heartbeat(raft, peer, True)


def _answers_sooner(peer: Progress, other: Progress) -> bool:
    keeps_up, other_keeps_up = peer.state is REPLICATE, other.state is REPLICATE
    if keeps_up != other_keeps_up:
        return keeps_up
    if peer.read_round != other.read_round:
        return peer.read_round > other.read_round
    if peer.round_trip_ms != other.round_trip_ms:
        return peer.round_trip_ms < other.round_trip_ms
    return peer.incarnation < other.incarnation


def _delegate(raft: RaftState, peer: Progress) -> None:
    """Let a follower commit what is on the leader's disk, as soon as its own disk has it too.

    Among three voters those two disks are a majority. A write from that follower's clients then
    takes one round trip instead of two, because its acknowledgement needs no answer.

    The follower may now be ahead of the leader, so reads must wait for `raft.delegated`, and the
    lease is void until then. That would slow down lease reads, so they take precedence.
    """
    log = raft.log
    if len(raft.voting_peers) > 2 or not (raft.is_voter and peer.is_voter):
        return
    # The follower cannot check the rules for older terms, open membership changes or loans.
    if log.commit < max(raft.term_start, log.config_index):
        return
    if raft.lender.loans or raft.ticks < raft.reads.lease_wanted_until_tick:
        return

    if raft.settings_of(peer.nid).commits_alone:
        raft.delegated = peer.delegated = log.stable
        send_heartbeat(raft, peer, False)


def part_from(raft: RaftState, peer: Progress) -> None:
    """Send a removed node the log up to its removal, unless it lags far behind.

    This lets its clients learn the outcome of their commands. These are the last messages it gets,
    so only their size is limited and not their number.
    """
    config = raft.config
    while (
        peer.state is REPLICATE
        and transfer.is_alive(raft, peer)
        and peer.inflight_bytes < config.inflight_bytes_max
    ):
        _send_append(raft, peer, config.append_bytes_max)
        if peer.next > raft.log.config_index:
            return


def expect(raft: RaftState, incarnation: int, index: int) -> None:
    """Note that a peer's clients are waiting for entry `index`, so its commit is urgent.

    The other peers learn of the commit with the next entries or after a tick. That saves a busy
    leader a message and a busy follower a turn.
    """
    for peer in raft.peers:
        if incarnation == peer.incarnation or incarnation == ANY_SENDER:
            peer.awaits = max(peer.awaits, index)


def _fill_window(raft: RaftState, peer: Progress) -> None:
    config = raft.config
    last = raft.log.last
    while (
        peer.next <= last
        and peer.inflight < config.inflight_messages_max
        and peer.inflight_bytes < config.inflight_bytes_max
    ):
        if not _send_append(raft, peer, config.append_bytes_max):
            return

    # An empty append costs little, and is rejected if an earlier one was lost.
    if peer.must_check:
        peer.must_check = False
        _send_append(raft, peer, 0)


def _probe(raft: RaftState, peer: Progress) -> None:
    """Send one message, and pause until the peer replies.

    The message is kept small, because every heartbeat reply may trigger another probe.
    """
    if _send_append(raft, peer, min(PROBE_BYTES_MAX, raft.config.append_bytes_max)):
        peer.is_paused = True


def _send_append(raft: RaftState, peer: Progress, bytes_max: int) -> bool:
    """Send entries starting at `peer.next`. Returns False if the peer needs a snapshot."""
    log = raft.log
    begin = peer.next
    previous = begin - 1
    term = log.term(previous)
    entries = log.read(begin, begin + APPEND_ENTRIES_MAX, bytes_max) if bytes_max else ()
    if term == UNKNOWN or (bytes_max and not entries and begin <= log.last):
        peer.move(SNAPSHOT)
        raft.wants_snapshot.append(peer.nid)
        return False

    last, size = previous, 0
    for entry in entries:
        if not size and entry.size > PROBE_BYTES_MAX and peer.state is PROBE:
            entries = ()  # hold back a large entry until we know where the logs match
            break
        last, size = entry.index, size + entry.size

    # Move on without waiting for the reply (thesis section 10.2.2). A probe does not, because it
    # is only a guess at where the logs agree.
    if entries and peer.state is REPLICATE:
        peer.sent(last, size)

    peer.commit_sent = min(log.commit, last)
    message = compose(raft, APPEND, peer.nid, peer.incarnation)
    message.index, message.log_term = previous, term
    message.commit = log.commit
    message.entries = entries
    raft.send_now.append(message)
    return True


def send_heartbeat(raft: RaftState, peer: Progress, must_answer: bool) -> None:
    """Send the clocks, the read round, and a commit index that the peer is known to hold.

    A heartbeat does not compare the logs. If the peer matches up to 7 and has a deposed leader's
    entry at 8, a commit index of 9 would make it apply that entry. So it is sent 7.

    A peer that is being probed gets 0. In the weaker sync modes it may have lost entries that it
    accepted, and have older ones in their place.
    """
    commit = min(peer.match, raft.log.commit) if peer.state is REPLICATE else 0
    peer.commit_sent = commit
    if must_answer:
        peer.asked_round = raft.reads.number

    message = compose(raft, HEARTBEAT, peer.nid, peer.incarnation)
    message.index = raft.lease.given_up
    message.log_term = peer.delegated
    message.commit = commit
    message.flag = must_answer
    message.hint = raft.steady_ms
    message.context = raft.reads.number
    raft.send_now.append(message)


def tick(raft: RaftState) -> None:
    """Send heartbeats when they are due, or step down if no majority responds."""
    raft.sends_commit = True
    raft.heartbeat_elapsed += 1
    if raft.heartbeat_elapsed < raft.config.heartbeat_ticks:
        # If a read round is still open, ask the voters that `_ask_majority` left out.
        for peer in raft.voting_peers:
            if raft.reads.rounds.size and peer.asked_round < raft.reads.number:
                send_heartbeat(raft, peer, True)
        return

    raft.heartbeat_elapsed = 0
    if raft.ticks - _majority_contact_tick(raft) >= raft.config.election_ticks_max:
        raft.become_follower(raft.term, "")
        return
    if not raft.is_term_durable:
        return  # do not reveal a term until our own vote is on disk

    raft.lender.on_heartbeat_due(raft)
    for peer in raft.peers:
        send_heartbeat(raft, peer, True)


def rest_ticks(raft: RaftState) -> int:
    """See `Raft.rest_ticks`."""
    log = raft.log
    if log.commit < log.last or raft.transferee or raft.reads.rounds.size:
        return 1
    for peer in raft.peers:
        is_even = peer.state is REPLICATE and peer.match == log.last == peer.commit_sent
        if not is_even:
            return 1
    if not raft.peers:
        return raft.config.election_ticks_min  # alone: nobody waits for a heartbeat
    return max(1, raft.config.heartbeat_ticks - raft.heartbeat_elapsed)


def _majority_contact_tick(raft: RaftState) -> int:
    """The latest tick since which we have heard from a majority."""
    ticks = raft.tally
    for peer in raft.voting_peers:
        ticks.append(peer.contact_tick)
    if raft.is_voter:
        ticks.append(raft.ticks)
    return commit_index(ticks)


# Replies


def on_append_reply(raft: RaftState, message: Message) -> None:
    """Handle a peer's acknowledgement or rejection of an APPEND."""
    peer = raft.progress.get(message.sender)
    if peer is None:
        return

    peer.contact_tick = peer.answered_tick = raft.ticks
    peer.is_answering = True
    if not message.flag:
        _on_rejection(raft, peer, message)
        return

    peer.has_waiters = message.hint != 0
    index = message.index
    if index > raft.log.last:
        return  # committed there but lost here; that node will stop (see `commit_check`)

    # Replies may be repeated or reordered, so an acknowledgement never lowers `match`.
    is_new = index > peer.match
    if is_new:
        peer.accepted(index)
    if peer.state is REPLICATE:
        if not is_new:
            return
    elif index == peer.match and index >= raft.log.first - 1:
        # We know where the logs agree, and still have the entries from there on.
        if peer.state == SNAPSHOT:
            peer.move(PROBE)
        peer.move(REPLICATE)

    if is_new and peer.is_voter:
        advance_commit(raft)
        if raft.transferee and raft.transferee == peer.nid:
            transfer.prompt_successor(raft)  # it may have caught up with this answer


def _on_rejection(raft: RaftState, peer: Progress, message: Message) -> None:
    """Move `peer.next` back after a rejected APPEND, skipping whole terms (paper section 5.3).

    For example, with each entry shown as its term:

        index     1  2  3  4  5  6  7  8  9
        leader    1  1  3  3  3  5  5  5  5
        follower  1  1  2  2  2  2
                     ^           ^        ^
                  agreed       hint    refused

    The leader sends what follows index 9. The follower rejects that, and hints at its last entry
    that could match: index 6, of term 2. Terms never decrease, so all its earlier entries have a
    term of at most 2, and the leader's entries 3 to 6 cannot match them. The next APPEND therefore
    follows index 2 and succeeds. Going back one entry at a time would take seven rejections.

    The follower chooses its hint in the same way, which helps when its terms are the higher ones:

        index     1  2  3  4  5  6  7
        leader    1  1  2  2  2  2  5
        follower  1  1  2  4  4  4
                        ^        ^
                      hint    refused
    """
    refused = message.index
    if peer.state == SNAPSHOT:
        return
    if peer.state is REPLICATE:
        if refused < peer.match:
            return  # stale: the peer has matched a later index since
        peer.move(PROBE)
        if refused == peer.match:
            return  # probably stale, too; if not, the probe will be rejected
    elif refused != peer.next - 1:
        return

    hint = min(message.hint, refused - 1)
    if refused <= peer.match:
        # The peer has lost entries that it acknowledged. Lowering `match` is always safe.
        peer.match = min(peer.match, hint)

    agreed = raft.log.find_agreement(hint, message.log_term, 0)
    peer.next = max(peer.match, min(refused - 1, agreed)) + 1
    peer.is_paused = False


def on_own_disk(raft: RaftState) -> None:
    """React to entries reaching the leader's own disk."""
    if not raft.is_term_durable and raft.log.stable >= raft.term_start:
        raft.is_term_durable = True
    if raft.is_voter:
        advance_commit(raft)


def advance_commit(raft: RaftState) -> None:
    """Commit the highest entry that a majority has on disk, if it is from the current term.

    A majority is not enough for an entry from an earlier term (thesis section 3.6.2). Here A leads
    term 4, and each entry is shown as its term:

        index  1  2  3          index  1  2  3
        A      1  2  4          A      1  2  4
        B      1  2             B      1  2  4
        C      1  3             C      1  3
        commit stays 1          commit becomes 3

    On the left, A and B both have entry 2. But if A fails, C can win B's vote, because its last
    term is higher, and overwrite that entry. On the right, B would refuse to vote for C. Entry 3 is
    safe, and so is everything before it.

    Followers that hold a loan must have the entry too.
    """
    matches = raft.tally
    for peer in raft.voting_peers:
        matches.append(peer.match)
    # The leader sends entries while it writes them (10.2.1), so only its synced ones count.
    if raft.is_voter:
        matches.append(raft.log.stable)

    index = raft.lender.limit_commit(raft, commit_index(matches))
    if index > raft.log.commit and index >= raft.term_start:
        raft.commit_to(index)
        raft.reads.confirm(raft)  # a round may have waited for delegated entries


def on_heartbeat_reply(raft: RaftState, message: Message) -> None:
    """Note that a peer is alive: resume probing, extend the lease and confirm read rounds."""
    peer = raft.progress.get(message.sender)
    if peer is None:
        return

    peer.contact_tick = peer.answered_tick = raft.ticks
    peer.is_answering = True
    peer.is_paused = False

    if peer.state is REPLICATE:
        # Suspect a lost message if entries are outstanding and none was acknowledged since the
        # last heartbeat, or if the peer's log has shrunk.
        is_stalled = peer.match < peer.next - 1 and peer.match == peer.stalled_at
        peer.must_check = peer.must_check or is_stalled or message.index < peer.match
    peer.stalled_at = peer.match

    # `hint` echoes when we sent the heartbeat. Counting from the reply's arrival instead would let
    # a slow network stretch the lease beyond the peer's promise.
    if peer.answered_ms < message.hint <= raft.steady_ms:
        peer.measure(raft.steady_ms - message.hint)
        peer.answered_ms = message.hint
        peer.lease_ms = raft.settings_of(peer.nid).lease_ms
        peer.clock_ms = message.clock_ms

    if message.asks_for_loan():
        raft.lender.requests[peer.nid] = message

    # Only the echoed round is confirmed. A later one may have begun after the peer answered.
    if peer.is_voter and message.context > peer.read_round:
        peer.read_round = message.context
        raft.reads.confirm(raft)


def on_loan_return(raft: RaftState, message: Message) -> None:
    """Stop waiting for a holder that has returned its loans."""
    raft.lender.on_return(message)
    _after_loans(raft)


def expire_loans(raft: RaftState) -> None:
    """Stop waiting for holders whose loans have ended."""
    if raft.lender.expire(raft):
        _after_loans(raft)


def _after_loans(raft: RaftState) -> None:
    advance_commit(raft)
    transfer.prompt_successor(raft)


def on_partial_message(raft: RaftState, nid: str, incarnation: int) -> None:
    """Count progress on a partly transferred message as a sign of life from that node.

    Heartbeats may be stuck behind a large message. That should neither start an election nor make
    the leader step down.
    """
    if raft.known.get(nid) != incarnation:
        return
    peer = raft.progress.get(nid)
    if raft.is_leader and peer is not None:
        peer.contact_tick = raft.ticks
    elif raft.leader == nid:
        raft.election_elapsed = 0


def on_lost_messages(peer: Progress) -> None:
    """Resend everything after `peer.match` once the peer responds again."""
    if peer.state is REPLICATE:
        peer.move(PROBE)
    if peer.state is PROBE:
        peer.is_paused = True


def forget(peer: Progress) -> None:
    """Stop counting the peer's acknowledgements, because it has lost those entries."""
    peer.match = 0
    peer.move(PROBE)


def end_snapshot(raft: RaftState, peer: Progress, ok: bool) -> None:
    """Probe the peer after a snapshot transfer. If that failed, wait for a sign of life first."""
    peer.move(PROBE)
    if ok:
        peer.next = raft.log.last + 1
    peer.is_paused = not ok


def on_read(raft: RaftState, message: Message) -> None:
    """Queue another node's request for a read index."""
    reads = raft.reads
    reads.has_requests = True
    asks = reads.by_lease if message.flag else reads.waiting
    asks.append((message.sender, message.incarnation, message.context))
