"""The interface between the serving process and its consensus process, which runs Raft.

The server calls the methods of `Consensus`, and hears back through `ConsensusEvents`. Committed
entries and confirmed reads arrive as *records* in the ring: after the event `records`, the server
calls `take`, `release` and `sleep`. `link.child` implements this with a real process, and the test
cluster does so in memory.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch, Ready, RoleStatus


@dataclass(slots=True)
class ConsensusEvents:
    """Callbacks for messages from consensus. They run in the loop's thread."""

    ready: Callable[[Ready], None]
    role: Callable[[RoleStatus], None]
    resend: Callable[[], None]
    done: Callable[[int, Any, str, str], None]
    log: Callable[[int, str], None]
    fatal: Callable[[int, str], None]
    records: Callable[[], None]
    ended: Callable[[str], None]  # the process is gone; the text says how
    note: Callable[[str, bytes], None]  # from the node with that id
    report: Callable[[str, bytes], None]  # the same for a note that is known to report digests
    snapshot: Callable[[], None]  # consensus needs a new snapshot
    compute: Callable[[BatchToExecute], None]  # a batch for the leader's pipeline


@dataclass(slots=True)
class ConsensusRequest:
    """A request that consensus answers with DONE."""

    name: str
    fields: Sequence[Any] = ()


class ProposalSink(Protocol):
    """The part of consensus that accepts batches."""

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        """Send a batch, and return whether `add` can extend it. RESEND or a gap reports a loss."""

    def add(self, count: int, payload: bytes) -> bool:
        """Extend the last batch. Returns False if it has been taken or has no room."""

    def is_behind(self) -> bool:
        """Whether consensus has yet to read something that was sent."""


class Shortcut(NamedTuple):
    """Lets a program's own thread propose a batch, without waking the serving thread.

    `put` takes the arguments of `propose`, and writes them to shared memory. `wake` wakes
    consensus. Neither runs Python code, so no signal handler can interrupt the compiled
    `Proposer.send_direct`.
    """

    put: Callable[[int, int, int, bytes], int]
    wake: Callable[[], None]


class Consensus(ProposalSink, Protocol):
    """One running consensus process."""

    shortcut: Shortcut | None  # None if only the loop's thread can propose

    @property
    def pid(self) -> int:
        """Its process id."""

    def pass_on(self, *batches: BatchToExecute | ExecutedBatch) -> None:
        """Send batches to the leader to be executed, or executed ones to the log."""

    def read(self, context: int, by_lease: bool) -> None:
        """Ask for a read index, by the leader's lease if it holds one; may be lost."""

    def lease(self) -> tuple[int, int, int] | None:
        """This node's lease: (commit index, cluster clock, expiry by the steady clock), in ms.

        The expiry includes `_ipc.ring.SOLE_VOTER` on a sole voter, and a loan's horizon in
        `HORIZON_UNIT`s. All zeros means no lease. None means that it cannot be read right now.
        """

    def applied(self, index: int) -> None:
        """Report the applied index: at the start, and after each snapshot from the ring.

        Records follow from that index, and the snapshot's file may now be deleted.
        """

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        """Report that a snapshot is durable."""

    def fetch(self, index: int, nid: str) -> None:
        """Fetch a snapshot that covers entry `index` from node `nid`; see `pipe.Fetch`."""

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Move the log's clock ahead, and say whether it may follow this host's wall clock."""

    def set_has_waiters(self, has_waiters: bool) -> None:
        """Ask for each commit without delay, while local clients wait for others' writes."""

    def rename_log(self) -> None:
        """Have `*.log` files renamed to `*.wal`; see `pipe.RenameLog`."""

    def request(self, request_id: int, request: ConsensusRequest) -> None:
        """Ask for a membership change, a transfer, the status, or to leave the other nodes."""

    def send_note(self, nid: str, note: bytes, awaited: int = 0) -> None:
        """Send a note to node `nid`, or to all others if it is "". It may be lost."""

    def shutdown(self) -> None:
        """Ask the process to exit."""

    def take(self, bytes_max: int) -> Sequence[bytes | memoryview]:
        """Records that have arrived, valid until `release`."""

    def release(self) -> None:
        """Free the ring space of the records that were taken."""

    def sleep(self) -> bool:
        """Ask to be woken for the next record. Returns False if one has already arrived."""

    def kill(self) -> None:
        """End the process now and reap it."""

    def close(self) -> None:
        """Release descriptors and mappings after the process has ended."""
