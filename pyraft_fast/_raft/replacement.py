"""Decide when a long-silent member can be removed automatically.

A silent voter still counts, so it uses up one of the failures that the cluster can tolerate. It is
removed only after a replacement has joined and become a voter. Suppose node 3 of three is dead.
Nothing happens, because two voters would tolerate no failure either. Then node 4 joins. Removing
node 3 now leaves three voters that all respond.

A network partition looks the same as dead nodes. So a member is removed only if at least VOTERS_MIN
voters remain and they could lose one more. If two of five are cut off, neither is removed.
"""

from typing import Final

from pyraft_fast._raft.membership import Member
from pyraft_fast._raft.state import RaftState

VOTERS_MIN: Final = 3  # after the removal


def due(raft: RaftState, silent_ticks: int) -> Member | None:
    """The removable member that has been silent longest, if for at least `silent_ticks`.

    Silence is counted only from when this node became the leader.
    """
    log = raft.log
    if not raft.is_leader or raft.transferee or log.commit < raft.term_start:
        return None
    membership = log.membership
    if log.config_index > log.commit or membership.bootstrap:
        return None  # a change is in progress, or the cluster is still forming

    # Only replies count here. A peer may still accept our bytes although it cannot answer.
    recent = raft.ticks - raft.config.election_ticks_max
    answering = sum(peer.answered_tick > recent for peer in raft.voting_peers) + raft.is_voter

    found: Member | None = None
    since = raft.ticks - silent_ticks
    for member in membership.members:
        peer = raft.progress.get(member.nid)
        if peer is None or peer.contact_tick > since:
            continue
        left = len(membership.voters) - member.is_voter
        if left >= VOTERS_MIN and answering > left // 2 + 1:
            found, since = member, peer.contact_tick - 1
    return found
