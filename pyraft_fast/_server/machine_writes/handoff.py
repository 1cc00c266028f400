"""Lets another node execute a batch while a new version of the user's program is rolled out.

Suppose the new version adds the field `paid` to `Order`. An old leader could lose that field, so a
write should run on code that knows it:

- A leader whose program has only added fields runs the calls of older nodes itself.
- An older leader runs a batch until a call meets a field that it does not know. It then drops the
  results, and *delegates* the batch to a newer node. Later calls of that command go there at once.
- If the leader lacks a command, or differs in another way, it *returns* the batch to its sender.

Either request is a *handoff*. It travels as a log entry that every node skips. So by the time the
chosen node sees it, that node has applied all earlier changes. It executes the batch in its own
pipeline, and proposes the results, which are checked like any others. The leader starts no other
batch until they are applied, or until that node has been silent for a second.
"""

import asyncio
from collections.abc import Callable
from enum import Enum, auto
from typing import Final

from pyraft_fast._ipc.pipe import BatchToExecute
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.machine_writes.entry import (
    BatchId,
    PendingBatch,
    PendingEntry,
    Proposal,
    batch_id,
    own_batch,
    received_batch,
)
from pyraft_fast._server.machine_writes.pipeline import MachineWritePipeline
from pyraft_fast._server.upgrades.rollout import Rollout
from pyraft_fast._server.writes.batches import SentBatch
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.computed import Delegation, ResultHeader

SILENCE_SECONDS_MAX: Final = 1.0


class ExecutingNode(Enum):
    """The node that has to execute a batch."""

    THIS_NODE = auto()
    SENDER = auto()
    NEWER_NODE = auto()


THIS_NODE: Final = ExecutingNode.THIS_NODE
SENDER: Final = ExecutingNode.SENDER
NEWER_NODE: Final = ExecutingNode.NEWER_NODE


class Handoff:
    """Both ends of a handoff. `rollout` knows the nodes' programs; `run_soon` wakes the driver."""

    def __init__(
        self,
        nid: str,
        loop: asyncio.AbstractEventLoop,
        pipeline: MachineWritePipeline,
        proposer: Proposer,
        applier: Applier,
        rollout: Rollout,
        run_soon: Callable[[], None],
    ) -> None:
        self._nid = nid
        self._loop = loop
        self._pipeline = pipeline
        self._proposer = proposer
        self._applier = applier
        self._rollout = rollout
        self._run_soon = run_soon
        self._paused_until = 0.0

    # On the leader

    def choose_node(self, batch: PendingBatch) -> ExecutingNode:
        """Decide who executes a tallied batch, and give it a newer node to fall back on, if any."""
        if not self._pipeline.is_leader:  # the leader has chosen us
            return THIS_NODE

        rollout = self._rollout
        checksum = batch.sent_checksum
        is_own = batch.id.incarnation == self._applier.incarnation
        has_our_schema = is_own or checksum == batch.schema_checksum
        if not (rollout.others and batch.calls) or batch.changes_meaning:
            return THIS_NODE if has_our_schema else SENDER

        names = [call.words[0] for call in batch.calls]
        if not (has_our_schema or rollout.is_newer_here(names, checksum)):
            return SENDER
        if batch.fits_in_header():
            batch.choose_newer_node(rollout.newer_node(names, checksum))
            if batch.newer_nid and rollout.has_met_unknown(names):
                return NEWER_NODE
        return THIS_NODE

    def return_to_sender(self, entry: PendingEntry, entry_id: bytes) -> Proposal:
        """Pause, and return the proposal that asks a batch's own node to execute it."""
        return self._pause_for(entry, entry.first.id, ResultHeader(entry_id))

    def delegate(self, entry: PendingEntry, entry_id: bytes) -> Proposal:
        """Pause, and return the proposal that carries a batch to its newer node."""
        batch = entry.first
        delegation = Delegation(
            batch.newer_nid,
            batch.id.incarnation,
            batch.id.start,
            batch.id.number,
            batch.count,
            batch.sent_checksum,
            batch.payload,
        )
        header = ResultHeader(entry_id, results=packb([*delegation]))

        # We name the entry after the newer node, because consensus tells a node at once when one of
        # its own entries is committed. No session has the start 0, so it matches no real batch.
        incarnations = {member.nid: member.incarnation for member in self._applier.members.members}
        return self._pause_for(entry, batch_id(incarnations.get(batch.newer_nid, 0), 0, 0), header)

    def _pause_for(self, entry: PendingEntry, name: BatchId, header: ResultHeader) -> Proposal:
        self.extend_pause()
        self._loop.call_later(SILENCE_SECONDS_MAX, self._check_pause, entry)
        return entry.hand_off(name, header)

    def extend_pause(self) -> None:
        """Keep waiting, because the other node has reported that it is busy with a slow call."""
        self._paused_until = self._loop.time() + SILENCE_SECONDS_MAX

    def _check_pause(self, entry: PendingEntry) -> None:
        if not entry.is_handed_off():
            return
        if self._loop.time() < self._paused_until:
            self._loop.call_at(self._paused_until, self._check_pause, entry)
            return

        if entry.first.newer_nid:
            self._rollout.shun(entry.first.newer_nid)
        self._pipeline.handoff_timed_out()
        self._run_soon()

    # On every node that finds a handoff in the log

    def receive(self, name: BatchId, header: ResultHeader, term: int) -> bool:
        """Queue the batch if this node has to execute it. Returns whether it has to."""
        batch = self._delegated_batch(header) if header.results else self._returned_batch(name)
        if batch is None or term != self._applier.term or self._pipeline.is_leader:
            return False
        self._pipeline.handoff_arrived(batch)
        return True

    def _delegated_batch(self, header: ResultHeader) -> PendingBatch | None:
        sent = Delegation._make(unpackb(header.results))
        self._note_if_ours(batch_id(sent.incarnation, sent.start, sent.batch))
        return received_batch(BatchToExecute(*sent[1:])) if sent.nid == self._nid else None

    def _returned_batch(self, name: BatchId) -> PendingBatch | None:
        pending = None if self._pipeline.is_leader else self._note_if_ours(name)
        return None if pending is None else own_batch(name.incarnation, name.start, pending)

    def _note_if_ours(self, name: BatchId) -> SentBatch | None:
        """If a batch that was handed off is pending on this node, tell our router and return it."""
        if name.incarnation != self._applier.incarnation or name.start != self._proposer.start:
            return None
        pending = self._proposer.find_sent(name.number)
        if pending is not None:
            self._proposer.router.batch_handed_off(name.number)
        return pending
