"""The subsystem that runs the writes of machines, and deals with calls that hang or crash."""

from collections.abc import Callable
from typing import Any

from pyraft_fast._server.machine_writes.driver import MachineWriteDriver
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.cluster import ClusterSubsystem
from pyraft_fast._server.replica.log import LogSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext, Subsystem
from pyraft_fast._server.time_limits.call_supervisor import CallSupervisor
from pyraft_fast._server.time_limits.leader_watch import LeaderWatch
from pyraft_fast._server.time_limits.watchdog import Watchdog
from pyraft_fast._server.time_limits.watches import ReadWatch, WriteWatch


class MachineSubsystem(Subsystem):
    """Owns the pipeline's `driver`, and the time limits of calls."""

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        paths: PathSubsystem,
        log: LogSubsystem,
        cluster: ClusterSubsystem,
        resume_log: Callable[[], None],
    ) -> None:
        host, settings, link, system = context.host, context.settings, context.link, context.system
        executor = agreement.versions.executor

        writes = self._writes = WriteWatch(host, link, system, paths.proposer.pipeline_is_busy)
        reads = ReadWatch(settings, executor, log.runs_replicated)
        self.supervisor = CallSupervisor(
            host,
            settings,
            executor,
            link,
            writes,
            reads,
            lambda: cluster.roles.reported.term,
            system,
        )
        executor.guard_with(self.supervisor)
        self.watchdog = Watchdog(host, settings, system, writes, reads, self.supervisor.clear_mark)

        self.driver = MachineWriteDriver(
            context.loop,
            system,
            cluster.standing,
            paths.pipeline,
            log.applier,
            paths.reader,
            self.supervisor,
            make_failure=agreement.dispatch_table.make_failure,
            apply_soon=resume_log,
        )
        self.leader_watch = LeaderWatch(
            host,
            paths.proposer,
            link,
            cluster.roles,
            cluster.availability,
            cluster.events,
            # A node that is in a slow call sends the note BUSY, which `LeaderWatch` receives so as
            # not to mistake that node for a hung leader. `handoff` needs the news too: in a
            # rollout, it waits for a newer node to execute a batch, and must then wait longer.
            on_busy=self.driver.handoff.extend_pause,
            catch_up=paths.reader.catch_up,
        )

    @property
    def hung(self) -> str:
        """Describe the write in which the serving thread is stuck, or return "". Thread-safe."""
        return self._writes.hung

    @property
    def was_leader_busy(self) -> bool:
        return self.leader_watch.was_leader_busy

    def begin(self) -> None:
        self.supervisor.open()  # looks for a call in which the previous process has crashed

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        self.supervisor.second_passed()
        self.leader_watch.second_passed(peers)

    def info(self) -> dict[str, Any]:
        return {
            # Commands that have hung or crashed a node, whose calls are tried in a fork first.
            "commands_isolated": self.supervisor.suspects.guilty_commands(),
            "stage_times": {**self.driver.times},  # of machines' writes, by command
        }

    def reset_stats(self) -> None:
        self.driver.times.clear()

    def stop(self) -> None:
        self.driver.stop()
        self.supervisor.close()
