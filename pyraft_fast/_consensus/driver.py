"""The driver, which feeds events to the Raft core and carries out the resulting work.

Frames, ticks and finished writes go into the core as they arrive, and schedule a turn. The turn
adds the batches in the mailbox, and calls `take()` once. So whatever has arrived together shares
one write to the disk.

    frames, ticks ───┐                 ┌─► 1. lease notice
    finished writes ─┼─► core ─ take() ┼─► 2. links        `send_now`
    mailbox, pipe ───┘                 ├─► 3. ring         committed entries, answers to reads
                                       └─► 4. log writer   term, vote and new entries
                                               └─ once synced: `persisted`, then `send_after_sync`

A write takes several turns. Here entry 8 is committed in a cluster of three:

    leader                                  follower
    takes a batch, and makes it entry 8
    sends 8, and starts to write it ──────► writes 8, and holds back its reply
    its write ends: one copy of three       its write ends
    two copies: 8 is committed ◄─────────── sends the reply
    puts 8 into the ring

The leader sends before it writes, so the two syncs overlap (thesis section 10.2.1). That is safe
because its own copy counts only from `persisted` on. If its disk is slow, the two followers make
a majority without it.

A vote waits for the disk as the follower's reply does. If the power fails before that sync, no
other node has seen the vote, so it does not matter whether the restarted node remembers it.

Snapshots, and the files that they replace, are the business of `snapshots.keeper`.

Use the driver only in the consensus process's loop, and call `wake` after giving `raft` an input.
To stop, call `return_loan`, close the links, call `rest`, wait for `is_published`, and `close`.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Sequence
from typing import Final

from pyraft_fast._consensus.distance_watch import DistanceWatch
from pyraft_fast._consensus.event_loop import poller_of
from pyraft_fast._consensus.lease_notice import LeaseNotice
from pyraft_fast._consensus.log.writer import AfterJob, CallJob, write_job
from pyraft_fast._consensus.membership.readiness import PeerReadiness
from pyraft_fast._consensus.membership.rollback_detector import RollbackDetector
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.resend import Resender
from pyraft_fast._consensus.scheduler import Scheduler
from pyraft_fast._consensus.serving_side import BatchIntake, NoteRelay
from pyraft_fast._consensus.snapshots.keeper import SnapshotKeeper
from pyraft_fast._consensus.ticker import TICK_MS, TickCounter
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import (
    REFUSED_REMOVED,
    REMOVED_TEXT,
    Hello,
    Refusal,
)
from pyraft_fast._consensus.transport.large_messages import Transfers
from pyraft_fast._consensus.transport.peers import LinkTarget
from pyraft_fast._consensus.transport.proposals import Proposal, decode_forward, encode_forward
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._consensus.transport.silence import SilenceWatch
from pyraft_fast._native._entry import KIND_COMMANDS
from pyraft_fast._native._queues import Queue
from pyraft_fast._native._system import give_back_memory
from pyraft_fast._native._wire import (
    Frame,
    HardState,
    Message,
    decode_message,
    encode_frame,
    encode_message,
)
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.messages import APPEND_REPLY, MessageKind, merge_acks
from pyraft_fast._raft.work import PeerSettings, RaftWork, Role, SnapshotState, SoftState
from pyraft_fast.errors import check

TICK_SECONDS: Final = TICK_MS / 1000
SLOW_TICKS: Final = 100  # the interval of housekeeping
AGED_TICKS: Final = 3  # rounds of housekeeping before entries may leave memory
_MESSAGE: Final = FrameType.MESSAGE
_NOTE: Final = FrameType.NOTE


class Driver:
    """A running member: connects the core with the log writer, the links and the ring."""

    def __init__(self, parts: MemberParts) -> None:
        self.raft = parts.raft
        self.clock = parts.clock
        self.system = parts.system
        self._host = parts.host
        self._me = parts.host.identity
        self._loop = asyncio.get_running_loop()
        self._poller = poller_of(parts.system)

        # The turn
        self._turn_due = False
        self._turn_callback = self._turn
        self._waiters: list[asyncio.Future[None]] = []

        # The disk
        self.disk = parts.writer
        self._wal = parts.wal
        self._hard = self.raft.hard
        self._writing: Queue[RaftWork] = Queue()  # one for each job that calls `_written`
        self._written_callback = self._written
        self._durable: Sequence[Message] = ()  # messages whose writes are now on disk
        self.snapshots = SnapshotKeeper(parts, self.wake)
        self._disk_space = self.snapshots.disk_space
        self.disk.attach_driver(on_full=self._disk_space.full, on_reported=self._send_durable)

        # The serving process
        self._serving = parts.serving
        self._mailbox = parts.mailbox
        self.intake = BatchIntake(parts.mailbox, self._me.incarnation, self.propose)
        self.publisher = parts.publisher
        self._notice = LeaseNotice(self.raft, self.publisher.ring)
        self._resender = Resender(self.raft, parts.links, parts.serving, self._loop)
        self._is_refused = False  # our own core has refused one of our batches
        self._soft: SoftState | None = None
        self._reported: tuple[str, int, str, str, bool] | None = None
        self._is_removal_unreported = False  # removed, but the last entries must be published first

        # The other nodes
        self._links = parts.links
        self._server = parts.server
        self._followed: tuple[Membership, Membership] | None = None
        # The caller of each peer's newest link, even if that link has closed.
        self.callers: dict[str, Caller] = {}
        self._silence = SilenceWatch(self._links, self.callers)
        self._distances = DistanceWatch(self.raft, parts.host.log)
        self.transfers = Transfers(self.raft, self._links)
        self.readiness = PeerReadiness(self.raft)
        self._notes = NoteRelay(parts, self.readiness)
        self.rollback_detector = RollbackDetector(self.raft)

        # Time and housekeeping
        self._ticks = TickCounter(TICK_SECONDS, self._poller.time())
        self._ticks_to_slow = SLOW_TICKS
        self._lasts = deque([0], AGED_TICKS)  # the last index at each recent round of housekeeping
        self._has_released = False  # freed memory could be returned to the system
        self._scheduler = Scheduler(self.raft.log, parts.system.set_batch)
        self._timer = self._poller.timer(self._tick)
        self._timer.set(self._ticks.sleep(1))

        self._update_links()
        self._disk_space.check()
        self.wake()

    # The turn

    def wake(self) -> None:
        """Schedule a turn after all events that are ready now."""
        if not self._turn_due:
            self._turn_due = True
            self._poller.call_soon(self._turn_callback)

    def _turn(self) -> None:
        """Give the core all that has arrived, and carry out its work in the order drawn above."""
        # Collect the inputs. A leader's log write may end without waking us, so check whether it
        # has. `_turn_due` is cleared only afterwards, or these inputs would schedule a second turn.
        self.disk.listen()
        self.intake.take()
        self._notes.take()
        request = self._mailbox.take_read()
        if request:
            self.read(request >> 1, request & 1 == 1)
        self._turn_due = False

        # The clock is read after the inputs, so that the lease covers them.
        self.raft.steady_ms = self._poller.steady_ms()
        work = self.raft.take()

        # Serving must see that a lease has ended before any message that ends it is sent.
        self._notice.show()
        if work.send_now:
            self._send(work.send_now)
        if self._are_links_stale():
            self._update_links()

        for read in work.reads:
            self.publisher.add_read(read.context, read.index, read.clock_ms)
        for context in work.failed_reads:
            self.publisher.add_failed_read(context)
        if self.raft.borrower.is_holding(self.raft):
            self.publisher.expect(work.commit)  # the loan is of no use until that is applied
        self.publisher.pump(work.commit, self.raft.log)

        if (
            work.role_change is not None
            or work.membership is not None
            or self._is_removal_unreported
        ):
            self._report_role(work.role_change)
        if self._is_refused and self.raft.accepts:
            self._is_refused = False
            self._serving.resend()

        # The disk comes after the links and the ring, because a small write may block this loop.
        # Clients whose entries are already committed would otherwise wait for it too.
        if work.needs_disk():
            self._write(work)
        for nid in work.wants_snapshot:
            self.snapshots.send(nid)

        if self._ticks.slept and self._rest_ticks() == 1:  # the next tick has something to do
            self._tick()
        self._wake_waiters()

    def _send(self, outgoing: Sequence[Message]) -> None:
        for message in outgoing:
            if not self._links.send(message.to, encode_message(message)) and message.entries:
                self.raft.unreachable(message.to)
                self.wake()  # others may be needed instead

    def pump(self) -> None:
        """Publish committed entries, because there are new ones or the ring has room again."""
        self._notice.show()
        self.publisher.pump(self.raft.log.commit, self.raft.log)

    def changed(self) -> asyncio.Future[None]:
        """A future that completes after the next turn."""
        waiter: asyncio.Future[None] = self._loop.create_future()
        self._waiters.append(waiter)
        return waiter

    def _wake_waiters(self) -> None:
        if self._waiters:
            waiters = self._waiters
            self._waiters = []
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(None)

    # The disk: a message waits there until the writes that it vouches for are synced

    def _write(self, work: RaftWork) -> None:
        """Queue the writes of `work`, and hold back its messages until they are on disk."""
        if work.snapshot is not None:
            self._reset(work.snapshot, work.state or self._hard)

        entries = work.entries
        waiting = work.send_after_sync
        if work.state is not None:
            self._hard = work.state

        # There may be nothing to write, and still a reason to wait. If entry 8 arrives twice, the
        # second reply vouches for the first write, which may not have ended yet.
        if work.state is None:
            if self.disk.is_idle():
                self._send_synced(waiting)
            elif waiting:
                self._writing.append(work)
                self.disk.submit(AfterJob(self._written_callback))
            return

        job = write_job(self._hard, [], 0, self._written_callback)
        for entry in entries:
            job.first_index = job.first_index or entry.index
            job.records.append(entry.record)

        # Only a leader with peers must not block: it has heartbeats and replies to handle.
        job.may_wait = not self.raft.is_leader or not self.raft.peers
        job.is_quiet = not waiting and self.raft.awaits_replies()
        self._writing.append(work)
        self.disk.submit(job)

    def _written(self) -> None:
        """Continue with the oldest `RaftWork`, which is on disk now."""
        work = self._writing.popleft()
        waiting = work.send_after_sync
        self._durable = [*self._durable, *waiting] if self._durable else waiting

        if work.entries:
            entry = work.entries[-1]
            self.raft.persisted(entry.index, entry.term)
            if self.raft.log.commit > self.publisher.published:
                self.pump()  # publish now, ahead of the rest of this turn's input
            if self.raft.is_leader or self.raft.log.commit > work.commit:
                self.wake()

    def _send_durable(self) -> None:
        """Send the messages that were waiting for the disk, merging acknowledgements."""
        if self._durable:
            durable = self._durable
            self._durable = ()
            self._send_synced(durable if len(durable) == 1 else merge_acks(durable))

    def _send_synced(self, outgoing: Sequence[Message]) -> None:
        """Send messages that vouch for the disk, unless they claim more than it has reported."""
        stable = self.raft.log.stable
        for message in outgoing:
            is_ack = message.kind is APPEND_REPLY and message.term == self.raft.term
            if is_ack and message.index > stable:
                check(False, "an acknowledged entry is on disk", message.index, stable)
        self._send(outgoing)

    def _reset(self, snapshot: SnapshotState, hard: HardState) -> None:
        """Have the log on disk start over, behind a snapshot that the core has installed."""
        self.disk.submit(
            CallJob(lambda: self._wal.reset(snapshot.index, snapshot.term, hard), lambda: None)
        )

    # Inputs: each one goes into the core and schedules a turn

    def peer_frame(self, caller: Caller, frame: Frame) -> None:
        """Handle a frame from another member. Raises ProtocolError."""
        self._catch_up_ticks()
        nid = caller.nid
        caller.heard_at = self._poller.time()

        if frame.type == _MESSAGE:
            self.raft.step(decode_message(nid, caller.incarnation, self.raft.nid, frame))
            self.wake()
        elif frame.type == _NOTE:
            if self._notes.arrived(nid, frame, caller.heard_at):
                self.wake()
        elif frame.type == FrameType.FORWARD:
            self._forwarded(nid, decode_forward(frame))
        elif frame.type == FrameType.FORWARD_REFUSED:
            self._resender.later()
        else:
            self.snapshots.peer_frame(nid, frame)

    def peer_part(self, caller: Caller) -> None:
        """Part of a frame has arrived, which shows that its link and its sender are alive."""
        caller.heard_at = self._poller.time()
        self.transfers.on_partial(caller)

    def _forwarded(self, nid: str, proposal: Proposal) -> None:
        if proposal.time_ms:  # another node's clock must not move the log's
            proposal.time_ms = min(proposal.time_ms, self.clock.now())
        if self.raft.leader != self._me.nid or not self._propose(proposal):
            self._links.send(nid, [encode_frame(FrameType.FORWARD_REFUSED, {})])

    def send_note(self, nid: str, note: bytes, awaited: int = 0) -> None:
        """Send a note to member `nid`, or to all others if ""."""
        self._notes.send(nid, note, awaited)
        if awaited:
            self.wake()

    def propose(self, proposal: Proposal) -> None:
        """Propose a batch from our serving process, or forward it to the leader.

        If no node accepts it, the batch is dropped. RESEND follows when one can.
        """
        leader = self.raft.leader
        if self.raft.is_leader:
            self._is_refused = not self._propose(proposal) or self._is_refused
        elif leader:
            self._links.send(leader, encode_forward(proposal))

    def _propose(self, proposal: Proposal) -> bool:
        if proposal.code:
            self._serving.compute(proposal)
            return True
        took = self.raft.propose(
            KIND_COMMANDS,
            proposal.payload,
            proposal.count,
            proposal.incarnation,
            proposal.start,
            proposal.batch,
            proposal.time_ms or self.clock.now(),
        )
        self.wake()
        return took

    def read(self, context: int, by_lease: bool) -> None:
        """Request a read index for the serving process."""
        self._catch_up_ticks()
        self.raft.read(context, by_lease)
        self._notice.asked(by_lease)
        self.wake()

    def propose_change(self, op: str, nid: str, addr: str, incarnation: int) -> int:
        """Call `Raft.propose_change` and schedule a turn."""
        index = self.raft.propose_change(op, nid, addr, incarnation, self.clock.now())
        self.wake()
        return index

    def set_clock(self, follows_wall: bool, advance_ms: int) -> None:
        """Adjust the cluster clock as the serving process asks; see `clock`."""
        self.clock.adjust(follows_wall, advance_ms)
        if self.raft.is_leader:
            self.raft.observe_time(self.clock.now())  # so that later reads see the new time

    # Time

    def _tick(self) -> None:
        self._pass_time(self._due())

    def _catch_up_ticks(self) -> None:
        """Read the clock before an event, and deliver the ticks that the timer slept through."""
        if not self._ticks.slept:
            self.raft.steady_ms = self._poller.steady_ms()
            return
        count = self._due()
        if count:  # this moves the timer, so a follower's never fires while heartbeats arrive
            self._pass_time(count)

    def _due(self) -> int:
        """Read the clocks, and return the number of ticks since the last call."""
        self.raft.steady_ms = self._poller.steady_ms()
        return self._ticks.due(self._poller.time())

    def _pass_time(self, count: int) -> None:
        self.transfers.tick()
        for _ in range(count):
            self.raft.tick(self.clock.now())
        if count:
            self.wake()

        self._ticks_to_slow -= max(count, 1)
        if self._ticks_to_slow <= 0:
            self._ticks_to_slow = SLOW_TICKS
            self._keep_house()

        self._notice.tick(count)
        self._scheduler.tick(count)
        self._timer.set(self._ticks.sleep(self._rest_ticks()))

    def _rest_ticks(self) -> int:
        return 1 if self._notice.is_wanted() else self.raft.rest_ticks()

    def _keep_house(self) -> None:
        """Run the checks that are due once a second."""
        self.snapshots.check_transfers()
        self._silence.check()
        self.rollback_detector.record_progress()
        self.readiness.expire(self._poller.time())
        self._disk_space.check()
        self._distances.check()
        self._release_old()

    def _release_old(self) -> None:
        """Evict entries that are a few seconds old. They can still be read from disk."""
        log = self.raft.log
        lasts = self._lasts
        is_at_rest = log.last == lasts[-1]
        lasts.append(log.last)
        if log.release(min(lasts[0], self.publisher.published)):
            self._has_released = True
        if self._has_released and is_at_rest:
            self._has_released = False
            give_back_memory()

    # The links

    def _are_links_stale(self) -> bool:
        followed = self._followed
        return (
            followed is None
            or followed[0] is not self.raft.log.membership
            or followed[1] is not self.raft.log.committed_membership()
        )

    def _update_links(self) -> None:
        """Keep links to all members, and to callers that we do not know as members yet."""
        me = self._me
        membership = self.raft.membership
        certain = self.raft.committed_membership
        self._followed = (membership, certain)
        members = (*certain.members, *membership.members)  # leaving nodes must still be notified
        targets = {m.nid: LinkTarget(m.nid, m.addr, m.incarnation) for m in members}

        for nid, caller in self._server.callers().items():
            if caller.incarnation in certain.removed:
                self._server.drop(nid)
                continue
            known = targets.get(nid)
            is_same = known is not None and known.incarnation == caller.incarnation
            if not is_same and caller.incarnation not in membership.removed:
                # It joined or rejoined after the end of our log, and may even be the leader now.
                targets[nid] = LinkTarget(nid, caller.addr, caller.incarnation)

        targets.pop(me.nid, None)
        self._links.follow(targets.values())

    def link_up(self, nid: str) -> None:
        """Resume everything that was waiting for the link to `nid`."""
        self._notes.link_up(nid)
        self._silence.link_up(nid)
        self.snapshots.link_up(nid)
        self._report_role(None)
        if nid == self.raft.leader:
            self._serving.resend()

    def link_down(self, nid: str) -> None:
        """Tell the core and the serving process that the link to `nid` is down."""
        self._silence.link_down(nid)
        self._report_role(None)
        self.raft.unreachable(nid)
        self.wake()

    def link_refused(self, nid: str, refusal: Refusal) -> None:
        """If a member refused this node because it was removed, tell the core."""
        if refusal.code == REFUSED_REMOVED:
            member = self.raft.membership.get(nid)
            me = self._me
            removed = Message(
                MessageKind.REMOVED,
                nid,
                me.nid,
                self.raft.term,
                incarnation=0 if member is None else member.incarnation,
                to_incarnation=me.incarnation,
            )
            self.raft.step(removed)
            self.wake()

    def judge(self, hello: Hello) -> Refusal | None:
        """Check a member's greeting against its history, and adopt its settings if it may link."""
        nid = hello.caller.nid
        before = self.callers.get(nid)
        silence = self._poller.time() - (0.0 if before is None else before.heard_at)
        refusal = self.rollback_detector.judge(hello, self._server.callers().get(nid), silence)
        if refusal is None:
            said = hello.start_info
            self.raft.peer_settings[nid] = PeerSettings(
                said.lease_ms, said.priority, said.commits_alone
            )
        return refusal

    def caller_up(self, caller: Caller) -> None:
        """Note that a node has connected, and dial it at the address it gave."""
        caller.heard_at = self._poller.time()
        self.callers[caller.nid] = caller
        self._update_links()
        self.readiness.forget(caller.nid)
        self._links.greeted(caller.nid, caller.addr)
        self._silence.called_again(caller.nid)

    def address_of(self, nid: str) -> str:
        """The address of `nid`, or "". A greeting is more recent than the membership."""
        if nid == self._me.nid:
            return self._me.addr
        caller = self.callers.get(nid)
        if caller is not None:
            return caller.addr
        member = self.raft.membership.get(nid)
        return "" if member is None else member.addr

    def queued_bytes(self, nid: str) -> int:
        """Bytes that wait on the link to `nid`."""
        return self._links.queued_bytes(nid)

    # Reports to the serving process

    @property
    def role(self) -> str:
        """The node's role, as users see it."""
        return Role.JOINING.value if self._soft is None else self._soft.role

    @property
    def is_published(self) -> bool:
        """Whether all committed entries are in the ring."""
        return self.publisher.has_published(self.raft.log.commit)

    def _report_role(self, soft: SoftState | None) -> None:
        """Report our role to the serving process, and ask it to resend batches if necessary."""
        before = self._soft
        now = self._soft = soft or before
        if now is None:
            return

        membership = self.raft.membership
        addr = self.address_of(now.leader)
        can_serve = (
            now.role != Role.REMOVED and membership.is_complete and self._reaches_enough(now.leader)
        )
        reported = (now.role, now.term, now.leader, addr, can_serve)

        self._is_removal_unreported = now.role == Role.REMOVED and not self.is_published
        if reported != self._reported and not self._is_removal_unreported:
            self._reported = reported
            self._serving.role(*reported)
        if now.role == Role.REMOVED and (before is None or before.role != now.role):
            self._host.log(logging.WARNING, REMOVED_TEXT)

        # If the term, the leader or its willingness to accept batches has changed, some may have
        # been dropped. Resending is safe: a batch that is logged twice takes effect only once.
        if before is not None and before[1:] == now[1:]:
            return
        self._resender.reset_backoff()
        is_open = now.accepts if now.leader == self._me.nid else bool(now.leader)
        if is_open and self._reaches(now.leader):
            self._is_refused = False
            self._resender.now()

    def _reaches(self, nid: str) -> bool:
        return nid == self._me.nid or self._links.is_up(nid)

    def _reaches_enough(self, leader: str) -> bool:
        """Whether the links allow a write to reach `leader`, and from there a majority.

        If not, the write should wait in the serving process, where it can still be refused with the
        guarantee that it did not run.
        """
        if leader != self._me.nid:
            return bool(leader) and self._links.is_up(leader)
        voters = self.raft.membership.voters
        return 2 * sum(self._reaches(voter.nid) for voter in voters) > len(voters)

    def log(self, level: int, text: str) -> None:
        """Log a message."""
        self._host.log(level, text)

    # Stopping

    def return_loan(self) -> None:
        """Return a loan before the links close, so that no write waits for it to end."""
        self.raft.borrower.leave(self.raft)
        if self.raft.send_now:
            self._turn()

    def rest(self) -> None:
        """Stop ticking, so that this node does not campaign after closing its links."""
        self._timer.cancel()
        self._ticks.sleep(1)  # otherwise an event would catch up on ticks, and set the timer again
        self.wake()

    def close(self) -> None:
        """Stop processing events."""
        self._timer.cancel()
        self._resender.close()
        self.snapshots.close()
        self._turn_due = True
