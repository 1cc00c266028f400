"""Decides whether this node is *ready*: it answers clients now, and may stand in for another.

A node that merely runs may still be replaying its log, or have a stuck disk. A load balancer must
not send it clients, and a rolling restart must not stop the next node yet. Probes, INFO and metrics
all ask `why_not`. The other nodes get a report every second and on each change, for handing over
leadership and for RAFT SHUTDOWN.

Most of the evidence is in the status that the consensus process gives every second. Trouble with
the disk or with that process counts only when it has lasted for a few seconds.

A node at `maxmemory` or under CLIENT PAUSE is still ready, since it serves reads and votes. It is
not *fit* to lead, however, and says so in the `Candidacy` that goes with each report.

In a status, `last` is the end of this node's log, `stable` the last entry on its disk, and `commit`
its commit index. `wal.groups` counts the finished writes to the log file.
"""

from collections import deque
from typing import Any, Final

from pyraft_fast._ipc.readiness import DISK_FULL, DISK_STUCK, NOT_STORED, Candidacy, ReadinessReport
from pyraft_fast._output.progress import time_left
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.cluster import ClusterSubsystem
from pyraft_fast._server.replica.log import LogSubsystem
from pyraft_fast._server.replica.memory import MemorySubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext

RECHECK_SECONDS: Final = 0.05
STUCK_SECONDS: Final = 3  # of a consensus process or a disk, before the node is not ready
PROGRESS_SECONDS: Final = 5.0  # between log lines during a replay
RATE_SECONDS: Final = 30  # over which the time left for receiving the log is estimated


class Readiness:
    """Decides and reports whether the node is ready.

    Loop thread only, except for `why_not` and `info`.
    """

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        checks: CheckSubsystem,
        paths: PathSubsystem,
        log: LogSubsystem,
        cluster: ClusterSubsystem,
        memory: MemorySubsystem,
    ) -> None:
        self._host = context.host
        self._loop = context.loop
        self._settings = context.settings
        self._state = context.state
        self._link = context.link
        self._versions = agreement.versions
        self._stall = agreement.stall
        self._router = agreement.dispatch_table.router
        self._monitor = checks.monitor
        self._gate = paths.reader.gate
        self._proposer = paths.proposer
        self._applier = log.applier
        self._roles = cluster.roles
        self._availability = cluster.availability
        self._memory = memory.limit

        # From the latest status of consensus
        self._is_disk_full = False
        self._lacks_room = False  # for the leader's snapshot
        self._receiving = ""  # says how far a snapshot from another node has come
        self._received_index = 0  # the last entry of this node's log
        self._target_index = 0  # the last entry known to be committed

        # From the status of a second ago
        self._stable_index = 0  # the last entry on disk
        self._commit_index = 0
        # This is `wal.groups` if a write to the log was under way, and otherwise -1. The same count
        # a second later means that this write has still not finished.
        self._writing_after = -1

        # For how long each kind of trouble has lasted
        self._unanswered_seconds = 0  # consensus has sent no status
        self._disk_late_seconds = 0
        self._uncommitted_seconds = 0  # the log has entries to commit, and none was committed
        self._starved_seconds = 0  # the log lacks committed entries, and has not grown
        self._disputed_seconds = 0  # some slots have two owners or none

        # Under load a node always trails its target a little. With targets of 500 and, a second
        # later, 900, it is behind only if it has not applied 500 by then.
        self._due_index = 0
        self._is_confirmed = False  # `_due_index` was set after the node last found a leader

        # For reports
        self._missing_counts: deque[int] = deque(maxlen=RATE_SECONDS)  # entries, once a second
        self._first_index: int | None = None  # the entry from which progress counts
        self._logged_at = self._loop.time()
        self._reported: tuple[bool, bool] | None = None  # the last report: (ready, fit)
        self._will_recheck = False
        # True while a restarted node refuses to vote. It may have promised a lease before it
        # stopped.
        self._holds_vote = False

    def why_not(self) -> str:
        """Return why the node is not ready, or "" if it is."""
        return self.own_reason() or (
            NOT_STORED if self._uncommitted_seconds >= STUCK_SECONDS else ""
        )

    def own_reason(self) -> str:
        """Like `why_not`, without the case that the whole cluster commits nothing.

        Other nodes hear only of these reasons. A leader does not hand over to a node that reports
        that it is not ready. If a faulty leader commits nothing, and all nodes reported that, it
        could hand over to none of them.
        """
        if self._gate.closed is not None:
            return str(self._gate.closed)
        if stuck := self._why_stuck():
            return stuck
        if self._lacks_room:
            return "the node's disk has no room for the leader's snapshot"

        if self.is_replaying:
            return self.progress()
        if self._roles.current.role == "joining":
            return "the node has not joined its cluster yet"
        if not self._roles.current.serving:
            return "no leader is known or reachable"
        # A log whose level is below LEVEL_MIN takes no writes. Only a node that has caught up can
        # tell, since a later entry may raise the level.
        if self._availability.is_current and (too_old := self._versions.negotiator.why_too_old()):
            return too_old
        if not (self._availability.is_current and self._is_confirmed and self._proposer.serving):
            return "the node is checking that it is up to date"
        # Some reads have to wait while a background job builds the index that they use.
        if indexing := self._host.store.background_jobs.why_not_ready():
            return indexing

        if self._router.is_joining:
            return "the node's group has not joined the cluster yet"
        if self._router.topology.is_removed:
            return "the node's group has been removed from the cluster"
        roles = [
            member.role for member in self._applier.members.members if member.nid == self._host.nid
        ]
        # Without a vote, this node could not make up the majority while the next one restarts.
        if "learner" in roles:
            return "the node has no vote yet"
        if "voter" in roles and self._holds_vote:
            return "the node has just started, and votes only after an election timeout"
        return "too many writes are queued" if self._proposer.flow.is_full else ""

    @property
    def is_consensus_stuck(self) -> bool:
        """Whether that process has been silent for seconds, so its last status is outdated."""
        return self._unanswered_seconds > STUCK_SECONDS and not self._gate.loading

    def _why_stuck(self) -> str:
        """Name the consensus process or the disk if it is stuck, or return "".

        The disk needs its own check, because a leader can go on committing on its followers' disks.
        """
        if self.is_consensus_stuck:
            return "the node's consensus process does not answer"
        if self._disk_late_seconds < STUCK_SECONDS:
            return ""
        return DISK_FULL if self._is_disk_full else DISK_STUCK

    def why_stuck_for(self, seconds: int) -> str:
        """Name the disk or the consensus process if it has been stuck for that long."""
        return (
            self._why_stuck()
            if max(self._disk_late_seconds, self._unanswered_seconds) >= seconds
            else ""
        )

    @property
    def is_replaying(self) -> bool:
        """Whether the node is loading data, or is behind the committed log."""
        # Only a node that has caught up once is allowed to trail by a second; see `_due_index`.
        due = self._due_index if self._availability.is_current else self._target_index
        return self._gate.loading or self._applier.index < due

    @property
    def _takes_writes(self) -> bool:
        """Whether this node would take writes as the leader.

        We check our own memory rather than the gate, which also refuses writes while the current
        leader is full.
        """
        is_paused = self._gate.paused_until > self._gate.clock()
        # If our machines' classes do not fit the stored data, the program's tasks that run on the
        # leader would fail here.
        is_misfit = self._versions.machines.conflicts()
        return not (self._memory.fill.is_over or self._is_disk_full or is_paused or is_misfit)

    def progress(self) -> str:
        """Explain why `is_replaying` is true: name the obstacle, or say how far the node is."""
        if self._receiving:
            return f"the node is {self._receiving}"
        if self._monitor.is_undecided:
            return "the node's data differ from another's, and no majority has confirmed them"
        if self._gate.loading:
            is_blocked = self._stall or self._versions.chooser.foreign
            what = "cannot run commands in the log" if is_blocked else "is loading its data"
            return f"the node {what}"
        if self._starved_seconds >= STUCK_SECONDS:
            return "the node is behind: it waits for a snapshot, or the leader cannot hear it"

        index = self._applier.index
        began = self._first_index or 0
        if self._target_index - self._received_index > max(0, self._received_index - index):
            # More entries have yet to arrive than to be applied, so the link sets the pace.
            entries = f"entry {self._received_index:,} of {self._target_index:,}"
            return f"the node is receiving the log from the leader: {entries}{self._time_left()}"
        text = f"the node is replaying its log: entry {index:,}"
        if not began <= index < self._target_index:
            return text
        percent = 100 * (index - began) // (self._target_index - began)
        return f"{text} of {self._target_index:,} ({percent} %)"

    def _time_left(self) -> str:
        """Estimate when the whole log will have arrived. Returns "" unless the gap is closing."""
        missing = self._missing_counts.copy()
        if not missing or missing[-1] >= missing[0]:
            return ""
        gained_entries = missing[0] - missing[-1]
        sampled_seconds = len(missing) - 1
        return f", {time_left(missing[-1] * sampled_seconds / gained_entries)}"

    def _disputed(self) -> str:
        """The slots with two owners or none. Only a leader can tell, since a follower may lag."""
        state = self._router.state
        leads = self._roles.current.role == "leader"
        return str(self._router.topology.disputed(state)) if state is not None and leads else ""

    def info(self) -> dict[str, object]:
        """Return the fields for INFO and metrics."""
        replaying = self.is_replaying
        left = max(0, self._target_index - self._applier.index)
        # With `--groups`, one server runs a node of each group. A probe asks about all of them.
        siblings = self._router.siblings
        unready = self.why_not() or (siblings.why_not_ready() if siblings else "")
        # A deposed leader misses the latest moves of slots, and so may see a dispute where there is
        # none. We allow two of the longest election timeouts and a second for it to step down.
        is_lasting = self._disputed_seconds > 1 + 2 * self._settings.election_ms[1] / 1000
        disputed = self._disputed() if is_lasting and not unready else ""
        return {
            "unready": unready,
            "replaying": replaying,
            "slots_disputed": disputed,
            "replay_remaining": left if replaying else 0,
        }

    def status_requested(self) -> None:
        """Count a second in which consensus owes us a status."""
        self._unanswered_seconds += 1
        # The count includes the request that is just being sent, hence the 1.
        if self._unanswered_seconds == STUCK_SECONDS + 1 and (stuck := self._why_stuck()):
            self._host.log_warn(f"{stuck}; restart the node if that lasts")

    def second_passed(self, status: dict[str, Any]) -> None:
        """Take the status that consensus gives every second."""
        self._due_index = self._target_index
        self._reported = None  # notes may be lost, so repeat the report
        stable = status.get("stable", 0)
        last = status.get("last", 0)

        # The disk is late if it has stored none of the waiting entries in this second, or lacks
        # some that were committed a second ago. It is also late if the same write is still pending,
        # which catches writes that move no index, such as that of a vote.
        is_late = self._stable_index == stable < last or stable < self._commit_index
        writing_after = status["wal"]["groups"] if status.get("is_writing") else -1
        is_late = is_late or self._writing_after == writing_after >= 0
        self._writing_after = writing_after

        # A good second lowers the count by one, and to STUCK_SECONDS at most. After a hang of 10 s
        # it goes to 3 and then 2, so the node is ready only after two good seconds.
        eased = max(0, min(self._disk_late_seconds - 1, STUCK_SECONDS))
        self._disk_late_seconds = self._disk_late_seconds + 1 if is_late else eased

        commit = status.get("commit", 0)
        before = self._commit_index
        self._uncommitted_seconds = self._uncommitted_seconds + 1 if before == commit < last else 0
        self._commit_index = commit
        self._starved_seconds = (
            self._starved_seconds + 1 if self._stable_index == last < self._target_index else 0
        )
        self._disputed_seconds = self._disputed_seconds + 1 if self._disputed() else 0
        self._stable_index = stable
        self._unanswered_seconds = 0

        self._read_status(status)
        if last < self._target_index and self.is_replaying and not self._receiving:
            self._missing_counts.append(self._target_index - last)
        else:
            self._missing_counts.clear()

        if is_late and self._disk_late_seconds == STUCK_SECONDS and not self._is_disk_full:
            self._host.log_warn(f"{self._why_stuck()} to the log; the node is not ready meanwhile")
        is_due = self._loop.time() - self._logged_at >= PROGRESS_SECONDS
        if is_due and self.is_replaying and not self._receiving:  # consensus logs a transfer
            self._logged_at = self._loop.time()
            self._host.log_info(self._why_stuck() or self.progress())

    def changed(self) -> None:
        """Check again after a change of role or availability.

        A node that was cut off may have missed a lot, so it is not ready before a fresh status.
        """
        if not (self._roles.current.serving and self._availability.is_current):
            self._is_confirmed = False
        if self._roles.current.serving and not self._is_confirmed:
            self._link.ask_status(self._read_status)
        self.report()

    def _read_status(self, status: dict[str, Any]) -> None:
        """Take a regular or an extra status. Unlike `second_passed`, this counts no seconds."""
        if self._gate.loading:
            self._first_index = None
        elif self._first_index is None or not self.is_replaying:
            self._first_index = self._applier.index
        # A follower's commit index ends with its own log, however far ahead the leader is.
        self._target_index = max(status.get("commit", 0), status.get("leader_applied", 0))
        if self._roles.current.serving and self._availability.is_current and not self._is_confirmed:
            self._due_index = self._target_index
            self._is_confirmed = True
        self._received_index = status.get("last", 0)
        self._holds_vote = status.get("vote_hold_ms", 0) > 0
        self._is_disk_full = status.get("is_disk_full", False)
        self._lacks_room = status.get("lacks_room", False)
        self._receiving = status.get("receiving", "")
        self.report()

    def report(self) -> None:
        """Tell the other nodes if readiness or fitness has changed."""
        is_ready = not self.own_reason()
        follows = self._roles.current.leader_nid not in ("", self._host.nid)
        # A sole member has nobody to tell. A joining node knows its leader before the members.
        if self._link.process is None or not (follows or len(self._applier.members.members) > 1):
            return
        if (is_ready, self._takes_writes) != self._reported:
            self._reported = is_ready, self._takes_writes
            # The recipient "" stands for all other nodes.
            self._link.send_note(
                "", Candidacy(self._takes_writes, self._settings.priority).encode()
            )
            self._link.send_note("", ReadinessReport(is_ready, self._applier.index).encode())

        # The node may be ready in a moment, and the others should not wait a second to hear it.
        if self._is_confirmed and not (is_ready or self._will_recheck or self._state.is_stopping):
            self._will_recheck = True
            self._loop.call_later(RECHECK_SECONDS, self._recheck)

    def _recheck(self) -> None:
        self._will_recheck = False
        if self._holds_vote:  # the next regular status may be a second away
            self._link.ask_status(self._read_status)
        self.report()
