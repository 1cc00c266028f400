"""Leaves a batch to another node, while a program is rolled out.

Code that knows the added fields must run a write (`upgrades.rollout`):

- A leader that has added fields runs the calls of older nodes.
- If a call on an older leader meets such fields, the leader *delegates* the batch to a newer node.
- If the leader lacks a command, or differs in another way, it *returns* the batch to its own node.

A batch is delegated or returned through the log, so that its node has all earlier changes. The
leader pauses until the result arrives.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.state.computed import Delegation, ResultHeader
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.machine_writes.entry import HANDED_OFF, Key, Staged
from pyraft_fast._server.writes.propose import Proposer

RETURNED_SECONDS: Final = 1.0  # that the leader pauses for such a batch


class Handoff:
    """Both ends of that. `give_up` gets a batch whose node has been silent for too long."""

    def __init__(
        self,
        nid: str,
        loop: asyncio.AbstractEventLoop,
        applier: Applier,
        proposer: Proposer,
        give_up: Callable[[Staged], None],
    ) -> None:
        self._nid = nid
        self._loop = loop
        self._applier = applier
        self._proposer = proposer
        self._give_up = give_up
        self._paused_until = 0.0

    # On the leader

    def give_back(self, staged: Staged, entry_id: bytes) -> ExecutedBatch:
        """Return a batch to its own node, by the entry that this makes."""
        return self._pause_for(staged, staged.key, ResultHeader(entry_id))

    def delegate(self, staged: Staged, entry_id: bytes) -> ExecutedBatch:
        """Like `give_back`, for a newer node. Whatever the calls have done here is dropped."""
        batch = staged.batch
        delegation = Delegation(
            staged.newer_nid, *staged.key, batch.count, batch.code, batch.payload
        )
        staged.drop_results()
        header = ResultHeader(entry_id, results=packb([*delegation]))
        # Consensus tells a node at once that an entry with its incarnation is committed. No session
        # has the start 0, so no node takes this entry for a batch of its own that was returned.
        incarnations = {member.nid: member.incarnation for member in self._applier.members.members}
        return self._pause_for(staged, (incarnations.get(staged.newer_nid, 0), 0, 0), header)

    def _pause_for(self, staged: Staged, key: Key, header: ResultHeader) -> ExecutedBatch:
        staged.enter(HANDED_OFF)
        staged.is_barrier = True
        staged.header = header
        staged.entry = ExecutedBatch(*key, 1, 0, header.encode())
        self.extend_pause()
        self._loop.call_later(RETURNED_SECONDS, self._end_pause, staged)
        return staged.entry

    def extend_pause(self) -> None:
        """The other node is still at work."""
        self._paused_until = self._loop.time() + RETURNED_SECONDS

    def _end_pause(self, staged: Staged) -> None:
        if staged.phase != HANDED_OFF:
            return
        if self._loop.time() < self._paused_until:
            self._loop.call_at(self._paused_until, self._end_pause, staged)
        else:
            self._give_up(staged)

    # On every node that applies such an entry

    def receive(self, key: Key, header: ResultHeader, leads: bool) -> BatchToExecute | None:
        """The batch that the leader has returned or delegated, if this node has to compute it."""
        own_session = self._applier.incarnation, self._proposer.start
        if header.results:
            delegation = Delegation._make(unpackb(header.results))
            if (delegation.incarnation, delegation.start) == own_session:
                self._proposer.returned(delegation.batch)  # it then gathers larger batches
            nid, *batch = delegation
            return BatchToExecute(*batch) if nid == self._nid else None  # type: ignore[arg-type]
        incarnation, start, number = key
        if (incarnation, start) != own_session or leads:
            return None
        pending = self._proposer.returned(number)
        if pending is None:
            return None
        return pending.as_batch(*key)
