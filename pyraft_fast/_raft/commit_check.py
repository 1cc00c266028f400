"""Check that the leader's log contains everything that is committed on this node.

Raft guarantees this as long as nodes keep what they acknowledged. But a majority can lose entries:
in the weaker sync modes if its machines lose power together, and in any mode if someone restores
old copies of its files. It may then elect a leader that lacks committed entries.

A node that notices has no safe way to continue. Accepting the leader's entries would undo writes
that it has applied and answered. Claiming to agree would make the leader count entries that this
node does not have. So it stops with an explanation, and the others carry on.
"""

from pyraft_fast._raft.log import UNKNOWN
from pyraft_fast._raft.messages import Message
from pyraft_fast._raft.state import RaftState
from pyraft_fast.errors import LostEntries


def compare(raft: RaftState, message: Message) -> None:
    """Raise LostEntries if an APPEND message contradicts the committed entries.

    Checking the last committed index it covers is enough: logs that agree on an entry's index and
    term also agree on everything before it.
    """
    entries = message.entries
    index = min(message.index + len(entries), raft.log.commit)
    place = index - message.index
    check_term(raft, index, entries[place - 1].term if place else message.log_term)


def check_term(raft: RaftState, index: int, term: int) -> None:
    """Raise LostEntries unless committed entry `index` has `term`, as it does on the leader."""
    log = raft.log
    here = log.term(index)
    if here == UNKNOWN:  # compacted; it cannot be newer than the last committed entry
        here = min(term, log.term(log.commit))
    if here == term:
        return
    raise LostEntries(
        f"entry {index} of term {here} is committed here, but the log of node {raft.leader}, which "
        f"leads term {raft.term}, has one of term {term} in its place: a majority has lost what it "
        "had acknowledged. That happens when files of a node are put back from an older copy or a "
        "virtual machine is reset, and with --fsync everysec and never when hosts lose power. "
        "This node must not go on with data that the cluster no longer has. To give it the "
        "cluster's data, move all its files out of its folder and start it with -e; to keep its "
        "data instead, stop all nodes and make a new cluster of it with `pyraft-fast recover`"
    )
