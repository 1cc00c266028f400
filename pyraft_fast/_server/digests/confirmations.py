"""Gets a majority to confirm this node's results, and confirms those of the others.

    node 1   applies entry 50, holds the reply, and sends its sums to node 2 as a *request*
    node 2   applies entry 50 at once, and answers with its own sums at that entry
    node 1   finds them equal, and sends the reply

Only a node with held output asks, and it asks just enough voters. The others go on applying the log
in large steps, and are confirmed by the regular reports. While handlers run in quick succession, a
request also covers the next entries, so that their reports come without being asked for.

A follower always asks the leader, which is the first to know that an entry is committed. Another
follower may learn that only with the next tick, up to 10 ms later.

A node that sends a report *vouches* for its results, since the receiver may then answer clients. If
the nodes later turn out to differ, `ties` has to know who may have done so. A report can therefore
*exclude* members, who compare it as usual, but do not count it towards a confirmation:

- A voter that has been silent for seconds is excluded until it is heard again. So a tie does not
  have to wait for a node that was already down.
- A node that has testified in a tie excludes everybody, and confirms nothing itself, until the
  repair. Its testimony would otherwise go out of date. Reports that it has made before leave ahead
  of the testimony, even if they are still in the mailbox (`_ipc`).
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from pyraft_fast._server.digests.comparer import DigestComparer, DigestReport, encode
from pyraft_fast._server.digests.held_replies import HeldReplies
from pyraft_fast._server.digests.peers import REPORT_SECONDS
from pyraft_fast._server.digests.running_digest import OFF, RunningDigest
from pyraft_fast._server.digests.ties import ROWS_MAX, Testimony
from pyraft_fast._server.state import ReplicaState

ASK_ALL_SECONDS: Final = 0.02  # that a reply waits, before every sweep asks all voters
CLOSE_ENTRIES: Final = 4  # from one handler to the next, for a request to look ahead
AHEAD_ENTRIES: Final = 32  # that it then covers; they are applied at once, even without handlers
REQUESTS_MAX: Final = 64  # that we keep from a node that is ahead of us


class Confirmations:
    """Owns the `holder` of this node's output. Loop thread only.

    `arm` starts the timer that calls `sweep`. `recorded_index` returns the last entry that an
    earlier run of this node has applied.
    """

    def __init__(
        self,
        nid: str,
        loop: asyncio.AbstractEventLoop,
        state: ReplicaState,
        running_digest: RunningDigest,
        comparer: DigestComparer,
        arm: Callable[[], None],
        recorded_index: Callable[[], int],
    ) -> None:
        self._nid, self._loop, self._state = nid, loop, state
        self._running_digest, self._comparer = running_digest, comparer
        self._arm, self._recorded_index = arm, recorded_index
        self.holder = HeldReplies(loop, self._ask_quickest)
        self.requests: dict[str, list[int]] = {}  # by node: the entries that it has asked about
        self._standing: dict[str, int] = {}  # by node: the last entry that its request covers
        self._answered = 0  # the last entry that was reported to those nodes
        self._held_index = self._asked_until = 0  # the last entry with held output, and covered
        self._heard_at: dict[str, float] = {}  # by voter: the time of its last report
        self._absent: dict[str, int] = {}  # by excluded voter: the last entry vouched for to it
        self._has_testified = False
        self._leader = ""

    def follow(self, leader: str) -> None:
        """Take note of the leader's id, which is "" if it is unknown."""
        self._leader = leader

    def members_changed(self) -> None:
        """Follow the comparer's members. A sole voter is a majority, and so holds nothing."""
        voters, now = self._comparer.voters, self._loop.time()
        others = [nid for nid in voters if nid != self._nid]
        self._heard_at = {nid: self._heard_at.get(nid, now) for nid in others}
        self._absent = {nid: index for nid, index in self._absent.items() if nid in others}
        self._running_digest.tell_due(self.holder.require if others else None)

    # This node's output

    def release(self) -> None:
        """Send the output that is confirmed now."""
        if self.holder.is_active and not self._has_testified:
            self.holder.confirm(self._comparer.confirmed())

    def _ask_quickest(self) -> None:
        self._arm()
        index, before = self._running_digest.index, self._held_index
        self._held_index = index
        if self._comparer.is_asked_for_all:
            return  # all nodes report every entry anyway
        if index > self._asked_until:
            is_close = before > 0 and index - before <= CLOSE_ENTRIES
            self._asked_until = index + AHEAD_ENTRIES * is_close
            nids = self._comparer.quickest_voters()
            if self._leader in self._heard_at and self._leader not in nids:
                nids.append(self._leader)
            self._ask(nids)

    def _ask(self, nids: Iterable[str]) -> None:
        index = self._running_digest.index
        until = max(index, self._asked_until)
        note = self._note(index, until)
        for nid in nids:
            self._send(nid, note, until)

    def _send(self, nid: str, note: bytes, awaited: int) -> None:
        if note and self._state.consensus is not None:
            self._state.consensus.send_note(nid, note, awaited)

    def sweep(self, now: float) -> bool:
        """Ask again, or give up on the oldest output. Returns whether any is still held."""
        self.holder.sweep(now)
        if self.holder.waited_seconds(self._loop.time()) >= ASK_ALL_SECONDS:
            self._ask(self._heard_at)
        return not self.holder.idle

    # The others' output

    def receive(self, nid: str, report: DigestReport) -> None:
        """Take note of a member's report."""
        if nid in self._heard_at:
            self._heard_at[nid] = self._loop.time()
            if self._absent and not self._has_testified:
                self._absent.pop(nid, None)
        if report.until:
            self._standing[nid] = report.until
            self._running_digest.await_until(report.until)
            indexes = self.requests.setdefault(nid, [])
            indexes[REQUESTS_MAX - 1 :] = [report.index]
            self.answer()

    def answer(self) -> None:
        """Answer the requests about entries that are applied, with one report for each node."""
        applied, newest = self._running_digest.index, self._running_digest.due
        if newest > self._answered:
            for nid, until in list(self._standing.items()):
                if until > self._answered:
                    self.requests.setdefault(nid, []).append(newest)
                else:
                    del self._standing[nid]
            self._answered = newest

        for nid, indexes in list(self.requests.items()):
            if due := [index for index in indexes if index <= applied]:
                # The asking node could not compare sums of an entry that it has yet to apply.
                self._send(nid, self._note(max(due), 0) or self._note(applied, 0), 0)
                indexes[:] = [index for index in indexes if index > applied]
            if not indexes:
                del self.requests[nid]

    def _note(self, index: int, until: int) -> bytes:
        """Encode a report of the sums at `index`. It is empty if we cannot tell them."""
        mode = self._running_digest.mode
        # An earlier release may ask before it has heard that our digests are paused.
        sums = ((0, 0), None) if mode == OFF else self._running_digest.sums_at(index)
        if sums is None or self._state.is_partial() or self._state.is_halted:
            return b""
        return encode(DigestReport(mode, index, sums[0], sums[1], [], self.excluded(), until))

    def excluded(self) -> list[str]:
        """The members that must not count our next report."""
        if self._has_testified or self._running_digest.is_paused:
            return self._comparer.others()
        return [*self._absent] if self._running_digest.due else []

    def exclude_silent(self) -> None:
        """Stop vouching to the voters that seem to be down."""
        since = self._loop.time() - REPORT_SECONDS
        for nid, heard_at in self._heard_at.items():
            if heard_at < since and nid not in self._absent:
                self._absent[nid] = max(self._running_digest.index, self._recorded_index())

    # Ties

    def testify(self) -> Testimony:
        """Describe what this node may have helped to confirm, and add nothing to that."""
        self._has_testified = True
        running_digest, settled = self._running_digest, self._comparer.settled()
        return Testimony(
            index=running_digest.index,
            due=running_digest.due,
            settled=settled,
            sums=[*running_digest.saved_at(settled)],
            totals=running_digest.totals_from(settled)[-ROWS_MAX:],
            absent=self._absent,
        )

    def end_tie(self) -> None:
        """Vouch and confirm again, because the difference is gone."""
        self._has_testified = False
