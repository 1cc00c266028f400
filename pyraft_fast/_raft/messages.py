"""Messages between nodes: one flat class, with a number for each kind.

Every message carries the sender's term, the latest cluster time it has seen (`clock_ms`), and both
nodes' incarnations, since a name alone does not identify a node. `sender` and `incarnation` come
from the connection, never from the message's bytes. Fields not listed here are 0.

    APPEND           index, log_term: the entry before `entries`; commit: the leader's
    APPEND_REPLY     flag: accepted
                     if so, index: the logs match up to here; hint: 1 to hear of commits at once
                     if not, index: the rejected one; hint, log_term: the last possible match
    HEARTBEAT        commit: capped at what the receiver is known to hold; flag: reply wanted;
                     context: the newest read round; hint: the leader's steady clock in ms;
                     index: transfers aborted in this term;
                     log_term: the receiver may commit up to here once its own disk has that much
    HEARTBEAT_REPLY  context, hint: echoed; index: the sender's last entry;
                     to ask for a loan, borrower_id; asked_ms: its steady clock
    PREVOTE          term: the one the sender would start; index, log_term: its last entry
    PREVOTE_REPLY    flag: granted, in which case term is the requested one
    VOTE             index, log_term: the sender's last entry; flag: part of a transfer,
                     in which case context is that of the TIMEOUT_NOW
    VOTE_REPLY       flag: granted; if so, hint: the voter's estimate of the cluster time
    READ             context: the sender's id for a bundle of reads; flag: a lease is enough
    READ_REPLY       flag: granted; index: apply up to here before reading; context: echoed;
                     hint: 1 if that index may not be committed yet
    SNAPSHOT         local only: the driver has a complete snapshot file on disk
                     index, log_term, membership, clock_ms: those of the snapshot
    TIMEOUT_NOW      campaign at once; context: transfers aborted before this one
    REMOVED          the receiver has been removed from the cluster
    LOAN             borrower_id, asked_ms: echoed; index: the leader's last entry;
                     length_ms: how long the loan lasts; clock_ms: the time for reads;
                     horizon_ms: the latest time that a read may get under this loan
    LOAN_RECALL      borrower_id
    LOAN_RETURN      borrower_id: one that the sender will not use again

A *transfer* hands the leadership to another node. Aborted ones are counted, so that their late
messages can be recognized. A *loan* lets a follower read under the leader's lease.

A message has ten numbers on the wire, so the fields of loans are second names: `borrower_id` is
`log_term`, `asked_ms` is `commit`, `length_ms` is `hint`, and `horizon_ms` is `context`.
"""

from collections.abc import Sequence
from enum import IntEnum
from typing import Final

from pyraft_fast._native import _wire
from pyraft_fast._native._wire import Message

__all__ = ["REPLIES", "Message", "MessageKind", "merge_acks"]


class MessageKind(IntEnum):
    """The kind of a message. These numbers are part of the wire format."""

    APPEND = 1
    APPEND_REPLY = 2
    HEARTBEAT = 3
    HEARTBEAT_REPLY = 4
    PREVOTE = 5
    PREVOTE_REPLY = 6
    VOTE = 7
    VOTE_REPLY = 8
    READ = 9
    READ_REPLY = 10
    SNAPSHOT = 11
    TIMEOUT_NOW = 12
    REMOVED = 13
    LOAN = 14
    LOAN_RECALL = 15
    LOAN_RETURN = 16


# The kinds that compiled code needs in every turn. An enum's members are slow to look up.
APPEND: Final = MessageKind.APPEND
APPEND_REPLY: Final = MessageKind.APPEND_REPLY
HEARTBEAT: Final = MessageKind.HEARTBEAT
HEARTBEAT_REPLY: Final = MessageKind.HEARTBEAT_REPLY
READ: Final = MessageKind.READ
READ_REPLY: Final = MessageKind.READ_REPLY
REMOVED: Final = MessageKind.REMOVED
SNAPSHOT_STORED: Final = MessageKind.SNAPSHOT

REPLIES: Final = frozenset(
    {
        MessageKind.APPEND_REPLY,
        MessageKind.HEARTBEAT_REPLY,
        MessageKind.PREVOTE_REPLY,
        MessageKind.VOTE_REPLY,
        MessageKind.READ_REPLY,
    }
)

_wire.register(kind for kind in MessageKind if kind is not MessageKind.SNAPSHOT)


def merge_acks(messages: Sequence[Message]) -> Sequence[Message]:
    """Drop append acknowledgements that the next one supersedes.

    If a follower stores entries 5, 6 and 7 in one write, it only needs to acknowledge 7. The leader
    then recomputes its commit index once instead of three times.
    """
    kept: list[Message] = []
    for message in messages:
        if kept and _supersedes(message, kept[-1]):
            kept[-1] = message
        else:
            kept.append(message)
    return kept


def _supersedes(message: Message, before: Message) -> bool:
    return (
        message.kind == before.kind == MessageKind.APPEND_REPLY
        and message.flag
        and before.flag
        and message.to == before.to
        and message.to_incarnation == before.to_incarnation
        and message.term == before.term
        and message.index >= before.index
    )
