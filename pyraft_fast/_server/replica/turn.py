"""A replica's turn: apply committed entries for a bounded time, and then send the replies.

Entries and confirmations of reads arrive as records in the ring. The replica calls `drain` when
there are new ones, and again after a load or a stall, during which applying pauses. Applying stops
after 10 ms, so that a backlog does not keep the node from its sockets. No reply leaves before the
monitor, which compares results between nodes, has seen its entry.

    drain ─► _confirm_reads, _apply_slice ─► _drain_some ─► the applier, record by record
          ─► monitor.turn, which compares and reports new digests
          ─► flush_replies

This module is compiled, and many of the replica's parts are not. So it calls them only when a field
shows that they have work. A turn for a lone SET then runs no interpreted code.
"""

import math
from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._ipc.ring import HORIZON_UNIT, SOLE_VOTER
from pyraft_fast._native import _entry
from pyraft_fast._native._entry import KIND_READ, header
from pyraft_fast._native._queues import Queue
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.apply.applier import NodeFailure
from pyraft_fast._server.consensus import Consensus
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.dispatch.interfaces import BlockedClients
from pyraft_fast._server.dispatch.requester import flush_all
from pyraft_fast._server.machine_writes.driver import MachineWriteDriver
from pyraft_fast._server.memory.expiry import Expiry
from pyraft_fast._server.reads.queue import Lease
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.cluster import ClusterSubsystem
from pyraft_fast._server.replica.log import LogSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext
from pyraft_fast._server.upgrades.programs import CannotApply

logger = get_logger(__name__)

SLICE_SECONDS: Final = 0.01  # how long a turn applies entries before it polls the sockets
TAKE_BYTES: Final = MIB // 4  # of records that are taken from the ring at a time
# The kinds of records that are log entries. KIND_NOOP is a new leader's first entry.
LOGGED: Final = (_entry.KIND_NOOP, _entry.KIND_COMMANDS, _entry.KIND_CONFIG)


class Turn:
    """Drives the parts that work on every entry. Loop thread only, except for `lease`."""

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        checks: CheckSubsystem,
        paths: PathSubsystem,
        log: LogSubsystem,
        cluster: ClusterSubsystem,
        expiry: Expiry,
        machine_writes: MachineWriteDriver,
    ) -> None:
        loop, store = context.loop, context.host.store
        self._monotonic = context.system.monotonic
        self.drain_soon = DeferredCall(loop, self.drain)
        self.flush_soon = DeferredCall(loop, self.flush_replies)
        # True while this node is elected, but has not yet applied an entry of its term.
        # `roles.show` checks for that entry, and then makes the node's role "leader".
        self.is_role_pending = False
        self.has_waiters = False  # consensus knows that clients wait for what others write
        self._deadline: tuple[int, float] = (-1, 0)  # an index, and the earliest expiry at it
        self._taken: Queue[Any] = Queue()  # unapplied records, which point into the ring
        self._state = context.state
        self._senders_to_flush = context.senders_to_flush
        self._output = paths.output
        self._applier = log.applier
        self._store = store
        self._lock = paths.read_queue.lock
        self._roles = cluster.roles
        self._availability = cluster.availability
        self._loader = log.loader
        self._monitor = checks.monitor
        self._running_digest = checks.monitor.running_digest
        self._stall = agreement.stall
        self._machine_writes = machine_writes
        self._reader = paths.reader
        self._expiry = expiry
        self._saving = log.saving
        self._changes = store.changes
        self._channels = store.channels
        self._outcomes = checks.outcomes
        self._dispatch_table = agreement.dispatch_table

    def forget(self) -> None:
        """Drop the records that were taken, because their ring is about to be closed."""
        self._taken.clear()

    def consensus_started(self) -> None:
        """Note that the new consensus process has not been told of any waiting clients."""
        self.has_waiters = False

    def set_role_pending(self, is_pending: bool) -> None:
        """Say whether a reported role waits for an entry of its term before it is shown."""
        self.is_role_pending = is_pending

    def _may_apply(self) -> bool:
        """Whether to take records. A stalled node does so only to get the snapshot it asked for."""
        return self._state.is_whole() and (self._stall.error is None or self._stall.is_fetching)

    # For the read queue

    def read(self, context: int, by_lease: bool) -> None:
        """Ask consensus for a round. Its answer comes as a record with the number `context`."""
        if self._state.consensus is not None:
            self._state.consensus.read(context, by_lease)

    def lease(self) -> Lease | None:
        """Return the lease for reads without a round, if our data are at its commit index."""
        consensus = self._state.consensus  # the caller may be in another thread
        # This is (commit index, cluster's clock, packed end), from shared memory.
        shown = None if consensus is None else consensus.lease()
        if shown is None:
            return None
        index, clock_ms, packed = shown
        if index != self._applier.index:
            return None

        # One number holds the lease's end, a flag, and the *horizon* of a lease that a follower has
        # borrowed: how far the leader's clock may get ahead of `clock_ms`. If a key expires within
        # that time, the leader might hide it while we still show it, so the read needs a round.
        #     packed = is_sole_voter * SOLE_VOTER + horizon_ms * HORIZON_UNIT + end_ms
        is_sole_voter = packed >= SOLE_VOTER
        horizon_ms = packed % SOLE_VOTER // HORIZON_UNIT
        if horizon_ms and not self._is_unchanged_until(index, clock_ms + horizon_ms):
            return None
        return clock_ms, packed % HORIZON_UNIT, is_sole_voter

    def _is_unchanged_until(self, index: int, until_ms: int) -> bool:
        """Whether the data are those of entry `index`, and nothing in them expires by then."""
        if self._applier.applying or self._state.is_loading or self._stall.error is not None:
            return False
        return until_ms < self._next_deadline_ms(index)

    def _next_deadline_ms(self, index: int) -> float:
        """The earliest deadline in the data, or infinity. It is looked up once per entry."""
        if self._deadline[0] != index:
            with self._lock:
                # The lookup changes the heaps of deadlines, so a signal handler's read must not
                # start a second one. It finds this 0 instead, and does without the lease.
                self._deadline = (index, 0)
                deadline = self._store.databases.next_deadline_ms()
                self._deadline = (index, math.inf if deadline is None else deadline)
        return self._deadline[1]

    # Applying

    def drain(self) -> None:
        """Take and apply records for at most a time slice, then answer."""
        if not self._may_apply():
            return  # `drain` is called again after the load or apply stall

        index = self._applier.index
        consensus = self._state.consensus
        has_entries = consensus is not None and not self._confirm_reads(consensus)
        if has_entries or self._running_digest.needs_monitor:
            with self._lock:  # the program's threads see no entry before it is checked
                self._apply_slice()
                # Outcomes are checked before any answer leaves.
                if self._running_digest.needs_monitor:
                    self._monitor.turn()
            if self._state.is_halted:
                return

        if self.is_role_pending:
            self._roles.show()
        self.flush_replies()

        # Start the work that the new entries have made due.
        if self._machine_writes.is_busy:
            self._machine_writes.run()
        # An entry removes only so many expired keys, so another entry may be needed now.
        if self._applier.index != index and self._store.removed != self._expiry.removed:
            self._expiry.applied()
        if self._applier.log_bytes >= self._saving.check_at_bytes:
            self._saving.write_if_due()

    def run_machine_writes(self) -> None:
        """Run the calls that this node has just queued in its own pipeline.

        They wait for a turn if anything is left to apply, since a call may read a key whose SET
        another node has acknowledged. They also wait if a command is running.
        """
        consensus = self._state.consensus
        is_free = not (self._taken.size or self._reader.reading or self._reader.alone)
        if is_free and consensus is not None and self._may_apply() and consensus.sleep():
            self._output.send()  # since a call may be slow
            self._machine_writes.run()
        else:
            self.drain_soon()

    def _apply_failed(self, error: Exception) -> None:
        """Stand still before an entry that this program cannot run. Other errors are fatal."""
        index = self._applier.index
        if isinstance(error, CannotApply):
            self._applier.resume_after(error.index - 1)
            self._stall.begin(error)
            self._availability.update_loading()
        elif isinstance(error, NodeFailure):
            self._state.fail(str(error), 1)
        else:
            logger.error("applying the log failed after entry %d", index, exc_info=error)
            self._state.fail(f"applying the log failed after entry {index}: {error!r}", 1)

    def _confirm_reads(self, consensus: Consensus) -> bool:
        """Take the answers to reads that come before any entry. Returns whether that was all.

        They change no data, so they need no lock. `release` frees their space in the ring. `sleep`
        asks to be woken for the next record, and returns False if one has arrived already.
        """
        try:
            taken = self._take(consensus)
            while taken.size and header(taken.at(0)).kind == KIND_READ:
                self._applier.record(taken.popleft())
            if taken.size:
                return False
            consensus.release()
            return consensus.sleep()
        except Exception as error:
            self._apply_failed(error)
            return True  # the node has failed or stalled, so there is nothing more to apply

    def _take(self, consensus: Consensus) -> Queue[Any]:
        """The next records from the ring."""
        if not self._taken.size:
            for record in consensus.take(TAKE_BYTES):
                self._taken.append(record)
        return self._taken

    def _apply_slice(self) -> None:
        """Apply records for one time slice, and then run the callbacks that they have deferred."""
        until = self._monotonic() + SLICE_SECONDS
        # Observers of changes add callbacks to this ordered set, to run once per slice.
        deferred = self._changes.deferred = {}
        try:
            while self._state.consensus is not None:
                if not self._drain_some(self._state.consensus, until):
                    break
                if self._monotonic() > until:
                    self.drain_soon()
                    break
        except Exception as error:
            self._apply_failed(error)

        self._changes.deferred = None
        for call in deferred:
            call()
        if self._outcomes.unwritten:
            self._outcomes.write()

    def apply_remaining(self) -> None:
        """Apply and answer everything left in the ring."""
        if self._state.consensus is not None and self._state.is_whole():
            self.drain_rest(self._state.consensus)
            self.flush_replies()

    def drain_rest(self, consensus: Consensus) -> None:
        """Apply all records left in the ring, when consensus ends or the node stops or is removed.

        Entries that we cannot run stay in the log. Unlike in `_apply_slice`, observers of changes
        are woken at once, and outcomes stay unwritten until the next slice or `outcomes.close`.
        """
        with self._lock:
            try:
                while self._may_apply() and self._drain_some(consensus, math.inf):
                    continue
            except Exception as error:
                self._apply_failed(error)
            if not self._state.has_failed:
                self._monitor.turn()

    def _drain_some(self, consensus: Consensus, until: float) -> bool:
        """Apply one portion of the ring. Returns False if nothing more can be applied."""
        applier = self._applier
        stall = self._stall
        taken = self._take(consensus)
        while taken.size and not self._state.is_loading:
            if self._dispatch_table.waits.waiters:
                self._apply_watched(taken.at(0), self._dispatch_table.waits)
            else:
                self._apply(taken.at(0))
            taken.popleft()  # only now, so that an entry which causes a stall can be tried again
            applier.give_way()  # may yield the processor to other processes

            # A check or a repair may have left an action for the end of the entry. That action may
            # raise CannotApply, which begins a stall.
            if stall.after_entry is not None:
                stall.run_after_entry()
            # This is set if the record has offered a snapshot. We load it only if it is newer.
            if applier.snapshot_wanted is not None:
                path, index = applier.take_wanted_snapshot()
                if index > applier.index:
                    self._loader.load(path, consensus)
                elif consensus is self._state.consensus:
                    # Consensus offers no other snapshot until it hears this.
                    consensus.applied(applier.index)
            elif taken.size and self._monotonic() > until:  # short entries can be slow to apply
                return True

        if not taken.size:  # even during a load: the next record may be a long time coming
            consensus.release()
        return not (self._state.is_loading or consensus.sleep())

    def _apply(self, record: bytes | memoryview) -> None:
        if self._stall.is_fetching:
            self._pass_over(record)
        else:
            self._applier.record(record)

    def _apply_watched(self, record: bytes | memoryview, waits: BlockedClients) -> None:
        """Apply a record, and wake the callers that wait for a key that it touched."""
        waits.start_tracking()
        try:
            self._apply(record)
        finally:
            hits = waits.stop_tracking()
        waits.touched(hits)

    def _pass_over(self, record: bytes | memoryview) -> None:
        """Process a record during a stall in which this node has asked another for a snapshot.

        Log entries are dropped, since the snapshot will cover them. If consensus sends the log
        again from our index instead, the stall is over.
        """
        head = header(record)
        error = self._stall.error
        # A snapshot record without a term names no file, and makes the log start over.
        starts_over = head.kind == _entry.KIND_SNAPSHOT and not head.term
        if error and starts_over and head.index == self._applier.index:
            if error.is_applied:  # the stall began after that entry had run, so skip it
                self._applier.resume_after(head.index + 1)
            self._stall.end()
            self._availability.update_loading()
        elif not (error and head.kind in LOGGED):
            self._applier.record(record)

    def flush_replies(self) -> None:
        """Send the answers, and let connections resume their held commands."""
        self._output.take_turn()
        flush_all(self._senders_to_flush)
        self._output.end_turn()

        # A follower may hear of other nodes' commits a little late. While clients here wait for
        # changes, we ask consensus to get each one at once. Those are subscribers, clients that
        # cache keys, a program that follows a machine's changes (a *feed*), and blocked commands.
        is_heard = self._channels.clients or self._changes.tracking.clients
        has_waiters = bool(is_heard or self._changes.has_feed or self._dispatch_table.waits.waiters)
        if has_waiters != self.has_waiters and self._state.consensus is not None:
            self.has_waiters = has_waiters
            self._state.consensus.set_has_waiters(has_waiters)
