"""An operator's requests: membership, leadership, snapshots, backups, purges and the log.

They come from admin commands and from the program's threads, but the parts that answer them belong
to the serving loop. So each request is passed to that loop, and its answer comes back in a future.
"""

from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.process.engine_calls import EngineCalls
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.snapshots.backups import STUCK_SECONDS_MAX
from pyraft_fast.future import Future


class OperatorRequests:
    """Any thread may ask. A request fails with TryAgain unless the node runs in this process."""

    def __init__(self, calls: EngineCalls) -> None:
        self._calls = calls

    def change(self, op: str, nid: str, addr: str = "") -> Future:
        """Change the membership, and answer True.

        `op` is add, observe, remove, promote, demote or address.
        """
        return self._ask("change", op, nid, addr)

    def transfer(self, nid: str = "") -> Future:
        """Hand leadership to `nid` ("": the best successor).

        The new leader stays even if another node has a higher configured priority.
        """
        future = Future(("transfer", nid))
        return self._calls.in_loop_soon(
            future, lambda service: service.link.choose_leader(future, nid)
        )

    def step_down(self) -> Future:
        """Hand leadership to the best successor. We may get it back if our priority is higher."""
        return self._ask("transfer", "")

    def hold_handlers(self, holds: bool) -> None:
        """Make new writes of the program's handlers wait, or let them go on.

        `shared_node.farewell` holds them before `save_for_next_release`. A write after that
        snapshot would be replayed by the next release of the program, whose handler may differ.
        """

        def hold(service: NodeService) -> None:
            service.front.gate.hold_handlers(holds)

        self._calls.in_loop_soon(Future(("hold",)), hold)

    def save_for_next_release(self) -> Future:
        """Write the snapshot that a clean stop would write now, if any."""
        future = Future(("snapshot",))

        def save(service: NodeService) -> None:
            if service.replica.log.needs_last_snapshot():
                service.saving.want(future, None)
            else:
                future.set(None)

        return self._calls.in_loop_soon(future, save)

    def status(self) -> Future:
        """Fetch the current state of consensus as a dict, whereas INFO's may be a second old."""
        return self._ask("status")

    def await_rise(self) -> Future:
        """Answer with the level once it is the newest; see `LevelRise.wait`."""
        future = Future(("upgrade",))
        return self._calls.in_loop_soon(
            future, lambda service: service.replica.agreement.await_rise(future)
        )

    def read_entries(self, index: int) -> Future:
        """Ask consensus for committed entries; see `LogExport.read`."""
        return self._ask("entries", index)

    def read_outcomes(self, first: int, last: int) -> Future:
        """Read the digests of what handlers and scripts did in the entries `first` to `last`."""
        future = Future(("outcomes",))

        def read(service: NodeService) -> None:
            outcomes = service.replica.checks.outcomes
            future.set(outcomes.export(first, last))

        return self._calls.in_loop_soon(future, read)

    def survey_remains(self) -> Future:
        """Find the copies of deleted data that a purge may leave; see `Purge.survey`."""
        future = Future(("purge",))

        def survey(service: NodeService) -> None:
            timer_counts = service.replica.agreement.timer_counts()
            service.saving.purge.survey(future, service.front.dispatch_table.router, timer_counts)

        return self._calls.in_loop_soon(future, survey)

    def start_purge(self, index: int) -> Future:
        """Begin to remove from the files what the entries up to `index` have deleted."""
        future = Future(("purge",))

        def start(service: NodeService) -> None:
            service.saving.purge.start(index)
            future.set(True)

        return self._calls.in_loop_soon(future, start)

    def purge_status(self) -> Future:
        """Return the state of the latest purge, and its step or its error."""
        future = Future(("purge",))
        return self._calls.in_loop_soon(
            future, lambda service: future.set([*service.saving.purge.status])
        )

    def begin_backup(self) -> Future:
        """Start a backup for a client to download. The answer is its name."""
        future = Future(("backup",))
        return self._calls.in_loop_soon(
            future, lambda service: service.saving.backups.begin(future)
        )

    def read_backup(self, name: str, offset: int) -> Future:
        """Read a piece of a backup; see `Backups.read`."""
        future = Future(("backup",))

        def read(service: NodeService) -> None:
            # If the disk or consensus hangs, an unfinished backup fails with this reason.
            why_stuck = service.readiness.why_stuck_for(STUCK_SECONDS_MAX)
            service.saving.backups.read(future, name, offset, why_stuck)

        return self._calls.in_loop_soon(future, read)

    def checkpoint(self, filename: str | None = None) -> Future:
        """Write a snapshot, and copy it to `filename` if given. The answer is the path."""
        future = Future(("checkpoint",))
        return self._calls.in_loop_soon(
            future, lambda service: service.saving.want(future, filename)
        )

    def snapshot(self) -> Future:
        """Write a snapshot for a client, which gets True in place of the path."""
        asked = Future(("checkpoint",))
        self.checkpoint().add_done_callback(
            lambda done: asked.set(done.value if isinstance(done.value, BaseException) else True)
        )
        return asked

    def _ask(self, name: str, *fields: object) -> Future:
        future, request = Future((name, *fields)), ConsensusRequest(name, fields)
        return self._calls.in_loop_soon(future, lambda service: service.link.ask(future, request))
