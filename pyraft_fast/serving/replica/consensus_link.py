"""What the serving loop expects of its consensus process, whoever plays it.

`child.ConsensusChild` is the real one; tests hand in one that answers in the same process. The
loop gives it an `Events` to call back, always from the loop's own thread.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol

from pyraft_fast.link.pipe import Ready, RoleFact
from pyraft_fast.serving.replica.propose import ProposalSink


@dataclass(slots=True)
class Events:
    """Who is told what consensus says."""

    ready: Callable[[Ready], None]
    role: Callable[[RoleFact], None]
    resend: Callable[[], None]
    done: Callable[[int, Any, str, str], None]
    log: Callable[[int, str], None]
    fatal: Callable[[int, str], None]
    records: Callable[[], None]
    ended: Callable[[str], None]  # the process is gone; the text says how
    digests: Callable[[str, bytes], None]  # from the guard of that node
    snapshot: Callable[[], None]  # there is none that could be sent to others


@dataclass(slots=True)
class Request:
    """Something asked of consensus that DONE will answer."""

    name: str
    fields: Sequence[Any] = ()


class Consensus(ProposalSink, Protocol):
    """The way to one running consensus process."""

    @property
    def pid(self) -> int:
        """Its process id."""

    def read(self, context: int, by_lease: bool) -> None:
        """Ask for a read index, by the leader's lease if it holds one; may be lost."""

    def lease(self) -> tuple[int, int, int] | None:
        """The lease this node holds: (commit index, cluster clock, until when by the steady clock,
        in ms), zeros for none; None when it cannot be told now.
        """

    def applied(self, index: int) -> None:
        """Say up to where this side has the data: once at first, and records from there on follow;
        then whenever a snapshot out of the ring is loaded, whose file may go from now on.
        """

    def snapshot_taken(self, path: str, index: int, term: int) -> None:
        """A snapshot is durable."""

    def fetch(self, index: int) -> None:
        """This side cannot apply entry `index`: get a snapshot that holds it from another node, and
        go on behind that one. Asked again, another node is tried.
        """

    def clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Say which time it is: see `clocks`."""

    def attend(self, is_so: bool) -> None:
        """Say whether clients wait here for what others write: then each commit is told at once."""

    def request(self, request_id: int, request: Request) -> None:
        """Ask for a membership change, a transfer, the status, or to leave the other nodes."""

    def digests(self, nid: str, note: bytes) -> None:
        """Pass a note on to the guard of node `nid`, of all other nodes if ""; may be lost."""

    def shutdown(self) -> None:
        """End."""

    def take(self, bytes_max: int) -> Sequence[Any]:
        """Records that have arrived, valid until `release`."""

    def release(self) -> None:
        """Give the room of what was taken back."""

    def sleep(self) -> bool:
        """Say that this side waits to be told; False when something arrived meanwhile."""

    def kill(self) -> None:
        """End the process now and reap it."""

    def close(self) -> None:
        """Give back descriptors and mappings; the process is gone."""
