"""Removed nodes are notified once their removal is committed, and then stay silent.

A node that lags may never receive the entry that removes it, and would start elections forever. So
any node that knows of the committed removal answers its messages with REMOVED.
"""

from pyraft_fast._raft.base import compose
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.state import RaftState
from pyraft_fast._raft.work import Role


def notice_own_removal(raft: RaftState) -> None:
    """Stop for good if this node's removal is committed."""
    if raft.incarnation in raft.log.committed_membership().removed:
        _leave(raft)


def on_removed(raft: RaftState, message: Message) -> None:
    """Stop for good because a member reports that this node was removed."""
    if message.to_incarnation == raft.incarnation:
        _leave(raft)


def _leave(raft: RaftState) -> None:
    if not raft.is_removed:
        raft.become_follower(raft.term, "")
        raft.move(Role.REMOVED)


def notify_removed(raft: RaftState, nid: str, incarnation: int) -> None:
    """Tell a node that it was removed."""
    raft.send_now.append(compose(raft, MessageKind.REMOVED, nid, incarnation))
