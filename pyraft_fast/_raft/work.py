"""The interface between the Raft core and its driver: configuration in, work out.

In each turn, the driver passes its inputs to Raft, calls `take()`, and carries out the `RaftWork`:

1. Send `send_now`. These messages may be reordered or lost.
2. Write `snapshot` (the log restarts after it), and then `state` together with `entries`. An entry
   whose index is already on disk replaces that entry and all later ones.
3. Once this and all earlier work is synced, send `send_after_sync`. If there were entries, call
   `persisted(index, term)` for the last one.

Work must be written and reported in the order it was taken. The driver may take much more while
the disk is busy. `commit`, `reads` and the remaining fields can be used at once.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from pyraft_fast._base.limits import (
    APPEND_BYTES_MAX,
    INFLIGHT_BYTES_MAX,
    INFLIGHT_MESSAGES_MAX,
    UNCOMMITTED_BYTES_MAX,
)
from pyraft_fast._native._wire import Entry, HardState, Message
from pyraft_fast._raft.membership import Membership

DEFAULT_PRIORITY: Final = 1


class Role(StrEnum):
    """A node's role in its term.

    LEARNER and JOINING exist only for display: they describe a follower that has no vote, or is not
    a member yet.
    """

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"
    LEARNER = "learner"
    JOINING = "joining"
    REMOVED = "removed"


class RaftConfig(NamedTuple):
    """The settings of one node. Times are in ticks, and message limits are per peer.

    - A node campaigns after hearing no leader for a random number of ticks between
      `election_ticks_min` and `election_ticks_max`. A leader steps down after hearing no majority
      for `election_ticks_max`.
    - `tick_ms` is the length of a tick. The cluster clock and leases depend on it.
    - With `commit_at_once`, peers learn of every commit immediately. Otherwise that applies only to
      commits their clients wait for, and the rest follow with the next entries or tick.
    - A leader with `uncommitted_bytes_max` of uncommitted entries refuses proposals until half of
      them are committed.
    - `former_promise_ticks` is the longest promise that the node may have made before it started,
      perhaps with other settings. `promise_ticks_max` is the longest that its next run would know
      of. See `leases`.
    - Leadership moves to the fit voter with the highest `priority`; see `placement`.
    - A leader puts `noop_payload` into the entry that begins its term. Raft does not read it.
    """

    nid: str
    incarnation: int
    heartbeat_ticks: int = 5
    election_ticks_min: int = 30
    election_ticks_max: int = 60
    append_bytes_max: int = APPEND_BYTES_MAX
    inflight_messages_max: int = INFLIGHT_MESSAGES_MAX
    inflight_bytes_max: int = INFLIGHT_BYTES_MAX
    tick_ms: int = 10
    uncommitted_bytes_max: int = UNCOMMITTED_BYTES_MAX
    commit_at_once: bool = False
    former_promise_ticks: int = 0
    promise_ticks_max: int = 2**32
    priority: int = DEFAULT_PRIORITY
    noop_payload: bytes = b""

    @property
    def lease_ms(self) -> int:
        """The longest lease that may rest on this node, from when the heartbeat was sent.

        Start with its promise. Subtract three ticks, because ticks are coarse and a late
        timer counts two at once. Then subtract a fifth for clock drift. By default that gives (30 -
        3) * 10 ms * 0.8 = 216 ms.
        """
        ticks = min(self.election_ticks_min, self.promise_ticks_max)
        return max(0, (ticks - 3) * 8) * self.tick_ms // 10


class ConfigFields:
    """A copy of a RaftConfig, for compiled code, which reads a named tuple's fields slowly."""

    def __init__(self, config: RaftConfig) -> None:
        for name in (*config._fields, "lease_ms"):
            setattr(self, name, getattr(config, name))


class PeerSettings:
    """The settings that another node has reported.

    `lease_ms` is the longest lease that may rest on its answers to heartbeats. `commits_alone`
    means that it can commit entries before the leader does; see `replication._delegate`.
    """

    def __init__(
        self, lease_ms: int = 0, priority: int = DEFAULT_PRIORITY, commits_alone: bool = False
    ) -> None:
        self.lease_ms = lease_ms
        self.priority = priority
        self.commits_alone = commits_alone


UNKNOWN_SETTINGS: Final = PeerSettings()


class SoftState(NamedTuple):
    """The state that users see, reported whenever it changes.

    `leader` is a nid or "". `accepts` means that this node leads and accepts proposals. When either
    changes, earlier proposals may have been lost and must be sent again.
    """

    role: str
    term: int
    leader: str
    accepts: bool


class ReadState:
    """A read may be answered from a state that has applied `index`, at cluster time `clock_ms`."""

    context: int
    index: int
    clock_ms: int


def read_state(context: int, index: int, clock_ms: int) -> ReadState:
    """Make a ReadState. A constructor would take the numbers as objects."""
    read = ReadState.__new__(ReadState)
    read.context, read.index, read.clock_ms = context, index, clock_ms
    return read


@dataclass(slots=True)
class SnapshotState:
    """A snapshot, already on disk, after which the log restarts."""

    index: int
    term: int
    membership: Membership


class RaftWork:
    """The driver's tasks for the latest inputs. The module docstring gives the order.

    `state` is None if nothing needs writing. Entries up to `commit` may be published. `role_change`
    and `membership` (the one in force) are None if unchanged. `wants_snapshot` lists the peers that
    need a snapshot; report each outcome with `Raft.snapshot_sent`.
    """

    commit: int
    state: HardState | None
    entries: Sequence[Entry]
    snapshot: SnapshotState | None
    send_now: Sequence[Message]
    send_after_sync: Sequence[Message]
    reads: Sequence[ReadState]
    failed_reads: Sequence[int]
    role_change: SoftState | None
    membership: Membership | None
    wants_snapshot: Sequence[str]

    def needs_disk(self) -> bool:
        """Whether there is anything to write, or to send after pending writes."""
        return self.state is not None or bool(self.send_after_sync)


def no_work(commit: int) -> RaftWork:
    """A `RaftWork` with nothing to do."""
    work = RaftWork.__new__(RaftWork)
    work.commit = commit
    work.state = work.snapshot = work.role_change = work.membership = None
    work.entries = work.send_now = work.send_after_sync = ()
    work.reads = work.failed_reads = work.wants_snapshot = ()
    return work
