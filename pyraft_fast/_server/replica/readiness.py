"""The one definition of "ready": this node answers clients now, and may stand in for another.

Probes, INFO and metrics ask `why_not`. The other nodes get a report every second and on each
change, for handing over leadership and for RAFT SHUTDOWN.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast._ipc.readiness import ReadinessReport
from pyraft_fast._server.replica.shard import Shard

RECHECK_SECONDS: Final = 0.05
PROGRESS_SECONDS: Final = 5.0  # between log lines during a replay


class Readiness:
    """Loop thread only, except for `why_not` and `info`."""

    def __init__(self, shard: Shard) -> None:
        self._shard = shard
        self._target = 0  # the last entry known to be committed
        # Under load a node always trails that a little. With targets of 500 and, a second later,
        # 900, it is behind only if it has not applied 500 by then.
        self._due = 0
        self._is_confirmed = False  # `_due` was set after the node last found a leader
        self._began: int | None = None  # the entry from which progress counts
        self._logged = shard.loop.time()
        self._reported: bool | None = None
        self._will_recheck = False
        self._holds_vote = False  # see "a restarted node" in `_raft.leases`

    def why_not(self) -> str:
        """Return why the node is not ready, or "" if it is."""
        shard = self._shard
        if shard.gate.closed is not None:
            return str(shard.gate.closed)
        if self.is_replaying:
            return self.progress()
        if shard.role.role == "joining":
            return "the node has not joined its cluster yet"
        if not shard.role.serving:
            return "no leader is known or reachable"
        if not (shard.is_current and self._is_confirmed and shard.proposer.serving):
            return "the node is checking that it is up to date"
        if indexing := shard.host.store.background_jobs.why_not_ready():
            return indexing
        if shard.rows.router.is_joining:
            return "the node's group has not joined the cluster yet"
        if shard.rows.router.topology.is_removed:
            return "the node's group has been removed from the cluster"
        roles = [one.role for one in shard.applier.members.members if one.nid == shard.host.nid]
        if "learner" in roles:
            return "the node has no vote yet"
        if "voter" in roles and self._holds_vote:
            return "the node has just started, and votes only after an election timeout"
        return "too many writes are queued" if shard.proposer.full else ""

    @property
    def is_replaying(self) -> bool:
        """Whether the node is loading data, or is behind the committed log."""
        shard = self._shard
        due = self._due if shard.is_current else self._target
        return shard.gate.loading or shard.applier.index < due

    def progress(self) -> str:
        """Describe how far a replay has come."""
        shard = self._shard
        if shard.guard.is_undecided:
            return "the node's data differ from another's, and no majority has confirmed them"
        if shard.gate.loading:
            is_blocked = shard.stall or shard.versions.foreign
            what = "cannot run commands in the log" if is_blocked else "is loading its data"
            return f"the node {what}"
        index, began = shard.applier.index, self._began or 0
        text = f"the node is replaying its log: entry {index:,}"
        if not began <= index < self._target:
            return text
        return f"{text} of {self._target:,} ({100 * (index - began) // (self._target - began)} %)"

    def info(self) -> dict[str, Any]:
        """Return the fields for INFO and metrics."""
        replaying, left = self.is_replaying, max(0, self._target - self._shard.applier.index)
        siblings = self._shard.rows.router.siblings  # a probe asks about the whole machine
        unready = self.why_not() or (siblings.why_not_ready() if siblings else "")
        return {
            "unready": unready, "replaying": replaying,
            "replay_remaining": left if replaying else 0,
        }  # fmt: skip

    def second_passed(self, status: dict[str, Any]) -> None:
        """Take the status that consensus gives every second."""
        shard, self._due, self._reported = self._shard, self._target, None
        self._take(status)
        if self.is_replaying and shard.loop.time() - self._logged >= PROGRESS_SECONDS:
            self._logged = shard.loop.time()
            shard.host.log_info(self.progress())

    def changed(self) -> None:
        """The role or `is_current` has changed. A node that was cut off may have missed a lot."""
        shard = self._shard
        if not (shard.role.serving and shard.is_current):
            self._is_confirmed = False
        if shard.role.serving and not self._is_confirmed:
            shard.ask_status(self._take)
        self.report()

    def _take(self, status: dict[str, Any]) -> None:
        shard = self._shard
        if shard.gate.loading:
            self._began = None
        elif self._began is None or not self.is_replaying:
            self._began = shard.applier.index
        # A follower's commit index ends with its own log, however far ahead the leader is.
        self._target = max(status.get("commit", 0), status.get("leader_applied", 0))
        if shard.role.serving and shard.is_current and not self._is_confirmed:
            self._due, self._is_confirmed = self._target, True
        self._holds_vote = status.get("vote_hold_ms", 0) > 0
        self.report()

    def report(self) -> None:
        """Tell the other nodes if readiness has changed."""
        shard, is_ready = self._shard, not self.why_not()
        follows = shard.role.leader_nid not in ("", shard.host.nid)
        if shard.consensus is None or not (follows or len(shard.applier.members.members) > 1):
            return
        if is_ready != self._reported:
            self._reported = is_ready
            shard.consensus.digests("", ReadinessReport(is_ready, shard.applier.index).encode())
        if self._is_confirmed and not (is_ready or self._will_recheck or shard.is_stopping):
            self._will_recheck = True
            shard.loop.call_later(RECHECK_SECONDS, self._recheck)

    def _recheck(self) -> None:
        self._will_recheck = False
        if self._holds_vote:  # the next regular status may be a second away
            self._shard.ask_status(self._take)
        self.report()
