"""Which rule handles which kind of message, in each role."""

from collections.abc import Callable
from typing import Final

from pyraft_fast._raft import election, follower, replication
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.state import RaftState
from pyraft_fast._raft.work import Role

Handler = Callable[[RaftState, Message], None]


def _ignore(raft: RaftState, message: Message) -> None:
    """Drop a late reply to a request that no longer matters."""


_ALWAYS: Final[dict[MessageKind, Handler]] = {
    MessageKind.PREVOTE: election.on_prevote,
    MessageKind.VOTE: election.on_vote,
}
_FOLLOWING: Final[dict[MessageKind, Handler]] = {
    **_ALWAYS,
    MessageKind.APPEND: follower.on_append,
    MessageKind.HEARTBEAT: follower.on_heartbeat,
    MessageKind.LOAN: follower.on_loan,
    MessageKind.LOAN_RECALL: follower.on_loan_recall,
    MessageKind.READ: follower.refuse_read,
    MessageKind.READ_REPLY: follower.on_read_reply,
    MessageKind.TIMEOUT_NOW: election.on_timeout_now,
}
_HANDLERS: Final[dict[Role, dict[MessageKind, Handler]]] = {
    Role.FOLLOWER: _FOLLOWING,
    Role.PRE_CANDIDATE: {**_FOLLOWING, MessageKind.PREVOTE_REPLY: election.on_prevote_reply},
    Role.CANDIDATE: {**_FOLLOWING, MessageKind.VOTE_REPLY: election.on_vote_reply},
    Role.LEADER: {
        **_ALWAYS,
        MessageKind.APPEND: follower.on_second_leader,
        MessageKind.HEARTBEAT: follower.on_second_leader,
        MessageKind.APPEND_REPLY: replication.on_append_reply,
        MessageKind.HEARTBEAT_REPLY: replication.on_heartbeat_reply,
        MessageKind.LOAN_RETURN: replication.on_loan_return,
        MessageKind.READ: replication.on_read,
    },
    Role.REMOVED: {},
}
_KINDS_MAX: Final = max(MessageKind) + 1
TABLE: Final[dict[Role, list[Handler]]] = {
    role: [
        handlers.get(MessageKind(kind), _ignore) if kind else _ignore for kind in range(_KINDS_MAX)
    ]
    for role, handlers in _HANDLERS.items()
}
