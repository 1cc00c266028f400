"""Leadership transfer (thesis section 3.10): catch the successor up, then tell it to campaign.

The leader refuses proposals in the meantime, so that the successor can catch up. The successor
skips the pre-vote, and the others vote even though they still hear a leader. If no newer term
appears within an election timeout, the leader aborts the transfer and carries on. See `leases` for
how late messages of an aborted transfer are handled.
"""

from typing import Final

from pyraft_fast._raft.base import compose
from pyraft_fast._raft.fitness import UNREPORTED
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.progress import REPLICATE, Progress
from pyraft_fast._raft.state import RaftState
from pyraft_fast.errors import MembershipError, TryAgain

SAME_DISTANCE_MS: Final = 5  # round trips that differ by no more than this count as equal


def start(raft: RaftState, nid: str) -> None:
    """Implement `Raft.transfer`."""
    if not raft.is_leader:
        raise TryAgain("this node is not the leader, so it cannot transfer leadership")
    if raft.transferee:
        if raft.transferee == nid:
            return
        raise TryAgain(f"the leadership is being transferred to {raft.transferee} already")
    if raft.log.commit < raft.term_start:
        raise TryAgain("the leader has not committed anything in its term yet")

    peer = _chosen(raft, nid)
    raft.transferee = peer.nid
    raft.transfer_elapsed = 0
    raft.report_changes()
    prompt_successor(raft)


def _chosen(raft: RaftState, nid: str) -> Progress:
    if not nid:
        best = best_successor(raft)
        if best is None:
            raise TryAgain("no other voter answers")
        return best
    if nid == raft.nid:
        raise MembershipError(f"node {nid} leads already")
    peer = raft.progress.get(nid)
    if peer is None or not peer.is_voter:
        raise MembershipError(f"node {nid} is not a voter")
    if not is_alive(raft, peer):
        raise TryAgain(f"node {nid} does not answer")
    return peer


def is_fit(raft: RaftState, peer: Progress) -> bool:
    """Whether the peer would take writes now if it led.

    A leader that hung was ready in its last report. That is why a report counts only if its sender
    has applied an entry of the current term.
    """
    said = raft.fitness.get(peer.nid, UNREPORTED)
    return is_ready(raft, peer) and said.takes_writes and said.applied >= raft.term_start


def is_ready(raft: RaftState, peer: Progress) -> bool:
    """Whether the peer answers, and has said that it can serve clients."""
    return is_alive(raft, peer) and raft.ready.get(peer.nid, False)


def is_alive(raft: RaftState, peer: Progress) -> bool:
    """Whether we have heard from the peer, or began to track it, within an election timeout."""
    return raft.ticks - peer.contact_tick < raft.config.election_ticks_max


def is_unready(raft: RaftState, nid: str) -> bool:
    """Whether `nid` is a voter that answers but is known not to be ready for clients."""
    peer = raft.progress.get(nid)
    if peer is None or not peer.is_voter:
        return False
    return is_alive(raft, peer) and not raft.ready.get(nid, True)


def best_successor(raft: RaftState, can_catch_up: bool = True) -> Progress | None:
    """Choose among the voters that answer: by fitness, priority, distance and length of log.

    A voter that has not said whether it is ready ranks above one that has said no. If there is no
    time to catch up, the longest log comes first, because a shorter one might lose the election.
    """
    alive = [peer for peer in raft.voting_peers if is_alive(raft, peer)]
    if alive and not can_catch_up:
        longest = max((peer.match, peer.next) for peer in alive)  # sent entries arrive first
        alive = [peer for peer in alive if (peer.match, peer.next) == longest]
    if not alive:
        return None

    highest = max(_rank(raft, peer) for peer in alive)
    candidates = [peer for peer in alive if _rank(raft, peer) == highest]
    near_ms = min(peer.round_trip_ms for peer in candidates) + SAME_DISTANCE_MS
    near = [peer for peer in candidates if peer.round_trip_ms <= near_ms]
    return max(near, key=lambda peer: (peer.match, peer.nid))


def _rank(raft: RaftState, peer: Progress) -> tuple[int, ...]:
    nid = peer.nid
    return (
        is_fit(raft, peer),
        raft.ready.get(nid, True),
        raft.fitness.get(nid, UNREPORTED).takes_writes,
        nid in raft.ready,
        raft.settings_of(nid).priority,
    )


def prompt_successor(raft: RaftState) -> None:
    """Tell the successor to campaign if it has the whole log, and no loan is running."""
    if raft.lender.loans:
        return
    peer = raft.progress.get(raft.transferee)
    if peer is not None and peer.state == REPLICATE and peer.match == raft.log.last:
        send_timeout_now(raft, peer)


def send_timeout_now(raft: RaftState, peer: Progress) -> None:
    """Tell `peer` to begin an election at once."""
    message = compose(raft, MessageKind.TIMEOUT_NOW, peer.nid, peer.incarnation)
    message.context = raft.lease.given_up
    raft.send_now.append(message)


def tick(raft: RaftState) -> None:
    """Tell the successor again, or give up after an election timeout."""
    raft.transfer_elapsed += 1
    peer = raft.progress.get(raft.transferee)
    is_late = raft.transfer_elapsed >= raft.config.election_ticks_max
    if is_late or peer is None or not peer.is_voter:
        raft.transferee = ""
        raft.lease.give_up_transfer(raft)
        raft.report_changes()
    elif raft.transfer_elapsed % raft.config.heartbeat_ticks == 0:
        prompt_successor(raft)
