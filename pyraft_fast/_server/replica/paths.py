"""The subsystem that holds this node's reads and writes until they can be answered."""

from typing import Any, Protocol

from pyraft_fast._ipc.pipe import Ready
from pyraft_fast._server.dispatch.output import OutputStage
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.machine_writes.pipeline import MachineWritePipeline
from pyraft_fast._server.machine_writes.routing import BatchRouter
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext, Subsystem
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._server.writes.sessions import Sessions
from pyraft_fast.errors import RaftException


class PathOwner(Protocol):
    """What this subsystem needs from those after it."""

    def resume_senders(self) -> None:
        """Go on with the clients whose commands had to wait."""


class PathSubsystem(Subsystem):
    """Owns the write path and the read path."""

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        checks: CheckSubsystem,
        owner: PathOwner,
    ) -> None:
        loop, senders, sweep_soon = context.loop, context.senders_to_flush, context.sweep_soon
        self._link = context.link
        self._dispatch_table = agreement.dispatch_table

        router = BatchRouter(agreement.versions.executor.schema_checksums)
        self.proposer = Proposer(loop, senders, owner.resume_senders, sweep_soon, router)
        self.sessions = Sessions()
        self.pipeline = MachineWritePipeline(self.sessions)

        level = context.settings.reads
        self.read_queue = ReadQueue(loop, senders, level, sweep_soon, context.system)
        self.output = OutputStage(loop)
        self.reader = Reader(
            context.host,
            self.proposer,
            self.read_queue,
            self._dispatch_table.stopwatch,
            self.output,
        )
        checks.monitor.holder.attach(self.reader.hold_output)

    def consensus_ready(self, ready: Ready) -> None:
        consensus = self._link.process
        shortcut = None if consensus is None else consensus.shortcut
        self.proposer.new_session(ready.start, consensus, shortcut)

    def members_changed(self, members: Members) -> None:
        self.read_queue.set_voters(members.voter_count)

    def snapshot_loaded(self) -> None:
        self._dispatch_table.waits.all_touched()  # any key that a BLPOP awaits may have changed

    def info(self) -> dict[str, Any]:
        return {
            **{f"reads_{level}": count for level, count in self.read_queue.reads.items()},
            "pending_batches": self.proposer.pending_batches,
            "other_stats": (self._dispatch_table.unknown, self.proposer.refused),
        }

    def figures(self) -> dict[str, Any]:
        return {
            "commits": self.proposer.flow.commits,  # times from sending writes to applying them
            "rounds": self.read_queue.round_times,  # times to confirm that reads are fresh
        }

    def reset_stats(self) -> None:
        self.read_queue.reset_stats()
        self.proposer.refused.reset()
        self.proposer.flow.commits.reset()

    def is_awaited(self) -> bool:
        return self.proposer.is_awaited or not self.read_queue.idle or bool(self.reader.postponed)

    def refuse_unsent(self, error: RaftException) -> None:
        """Answer every read, and every write that has not left this node, with `error`."""
        self.proposer.refuse_unsent(error)
        self.read_queue.refuse_all(error)
        self.reader.go_on(error)  # fails the reads that were waiting for a load to end
