"""Exchanges digests with the other nodes, and keeps clients away from data that may be wrong.

`RunningDigest` computes this node's digests, and `DigestComparer` compares them. This module adds
the messages and the timers. When it learns of a difference, it starts a search for the culprit and
tells `_server.repair`, which may hold the clients, have us compare afresh, or stop this node.

Two things can be held, independently of each other. *Clients* are held after a difference: while
our `is_undecided` is set, the replica admits no commands on the data. *Replies* are held routinely,
until a majority has the same outcome of the newest handler (`confirmations`).
"""

import asyncio
from collections.abc import Callable
from typing import Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.digests.comparer import (
    DigestComparer,
    DigestReport,
    DigestRequest,
    decode,
    encode,
)
from pyraft_fast._server.digests.confirmations import Confirmations
from pyraft_fast._server.digests.culprit import CulpritSearch
from pyraft_fast._server.digests.held_replies import REPLACED
from pyraft_fast._server.digests.marker import mark_diverged, restart_advice
from pyraft_fast._server.digests.peers import Peers
from pyraft_fast._server.digests.running_digest import OFF, RunningDigest
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._storage.disk import Disk
from pyraft_fast.errors import ProtocolError

logger = get_logger(__name__)

# The least time between reports in mode `sampled`. Each one wakes all processes of the cluster.
REPORT_SECONDS: Final = 0.1
# A halted node waits this long before it exits, so that all nodes can finish their culprit
# searches.
HALT_SECONDS: Final = 0.5
EXIT_DIVERGED: Final = 4
CURE: Final = (
    "A write handler must not use the clock, random or the order of a set (use node.now(), "
    "node.random and sorted() instead), and all nodes must have the same handlers, settings, time "
    "zone and kind of processor"
)


class DivergenceMonitor:
    """Compares this node with the others, and holds its clients. Loop thread only.

    It calls into the replica through five functions:

    - `arm` starts the timer that calls `sweep`.
    - `recorded_index` returns the last entry that an earlier run has applied.
    - `on_wrong` must discard all replies that have not been sent yet.
    - `on_hold_changed` says that `is_undecided` has changed.
    - `on_difference` says that some node differs. It is called repeatedly while that lasts.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        disk: Disk,
        link: Link,
        state: ReplicaState,
        arm: Callable[[], None],
        recorded_index: Callable[[], int],
        on_wrong: Callable[[], None],
        on_hold_changed: Callable[[], None],
        on_difference: Callable[[], None],
    ) -> None:
        self.running_digest = RunningDigest(settings.digests, host.store)
        self.comparer = DigestComparer(host.nid, self.running_digest)
        self.search = CulpritSearch(self.running_digest, link.send_note)
        self.peers = Peers(loop.time)
        self._on_difference = on_difference
        self._on_wrong = on_wrong
        self._on_hold_changed = on_hold_changed

        self.is_undecided = False  # clients are held, because this node may be wrong
        self.confirmations = Confirmations(
            host.nid, loop, state, self.running_digest, self.comparer, arm, recorded_index
        )
        self.holder = self.confirmations.holder

        self._host = host
        self._loop = loop
        self._link, self._state = link, state
        self._folder, self._disk = settings.folder, disk
        self._reported_at = 0.0  # the loop's time at our last report
        self._will_report = False  # a timer for `_send_late` is running
        self._compared_index = 0  # the index at the last `turn`
        self._warned: set[str] = set()  # the differing nodes that we have logged
        self._awaited = 0  # the entry up to which a majority must agree before clients are served
        self._has_dropped = False  # `on_wrong` has been called during this hold

    def members(self, members: Members) -> None:
        """Compare with these members from now on. The majority may change with them."""
        self.comparer.members(
            (member.nid, member.incarnation, member.role == "voter") for member in members.members
        )
        self.running_digest.members_changed(self.comparer.alone)
        self.confirmations.members_changed()
        self._changed()

    def turn(self) -> None:
        """Compare and report newly applied entries, before any reply is sent."""
        running_digest, comparer = self.running_digest, self.comparer
        # `every` is the sampling interval, and is 0 in mode `off`.
        if (
            running_digest.every
            and running_digest.index != self._compared_index
            and not self._state.is_halted
        ):
            self._compared_index = running_digest.index
            self.confirmations.answer()
            waited = comparer.waits  # some reports are about entries that we had not applied yet
            if waited:
                comparer.applied()

            # If any node is in mode `all`, its replies wait for our report, so we send it at once.
            # Otherwise one report covers all entries of REPORT_SECONDS.
            if comparer.is_asked_for_all or (running_digest.fresh and self._is_due()):
                self._send_report()
            elif (
                running_digest.fresh or running_digest.has_new_outcomes
            ) and not self._will_report:
                self._will_report = True
                wait = self._reported_at + REPORT_SECONDS - self._loop.time()
                self._loop.call_later(max(wait, 0.0), self._send_late)

            # A node in mode `off` agrees with anything, so our progress may complete a majority.
            if waited or OFF in comparer.modes:
                self._changed()

        # To save time, the replica skips this method while the flag is off. A new digest or a
        # report from another node turns it on again.
        is_awaited = comparer.is_asked_for_all or bool(self.confirmations.requests)
        running_digest.monitor_ran(comparer.waits or is_awaited)

    def _is_due(self) -> bool:
        """Whether the last report is old enough for another."""
        return self._loop.time() - self._reported_at >= REPORT_SECONDS

    def _send_late(self) -> None:
        """Send the report that `turn` has put off, unless another has covered its entries."""
        self._will_report = False
        if self.running_digest.fresh or self.running_digest.has_new_outcomes:
            self.tick()

    def tick(self) -> None:
        """Repeat our report and our questions about once a second, since notes can be lost."""
        if not self._state.is_halted:
            self.confirmations.exclude_silent()
            self._send_report()
            self._release_if_confirmed()  # a sole voter gets no report that would do it
        if not self.search.names:
            for nid, peer in self.comparer.differing().items():
                self.search.begin(nid, peer)

    def _send_report(self) -> None:
        self._reported_at = self._loop.time()
        if self.comparer.alone:
            self.running_digest.take_fresh(0)  # discards them, or they would pile up
        elif not self._state.is_partial():
            self._link.send_note("", encode(self.comparer.report(self.confirmations.excluded())))

    def receive(self, nid: str, data: bytes) -> None:
        """Handle another node's note about digests."""
        try:
            note = decode(data)
        except ProtocolError as error:
            logger.warning("node %s: %s", nid, error)
            return

        if isinstance(note, DigestReport):
            self.peers.reported(nid, note.index)
            if not self._state.is_halted:
                self.confirmations.receive(nid, note)
                self.comparer.receive(nid, note)
                self.running_digest.report_arrived()
                self._changed()
        elif isinstance(note, DigestRequest):
            self.search.answer(nid, note)
        elif self._warned:  # a reply to our search matters only while some node differs
            self.search.receive(nid, note)

    def _changed(self) -> None:
        """Act on new information: warn of a difference, or release clients and replies."""
        comparer = self.comparer
        if self._state.is_halted or self._state.is_partial():
            return

        differing = comparer.differing()
        if differing:
            for nid in sorted(differing.keys() - self._warned):
                self._warn(nid, differing[nid].differs)
                self.search.begin(nid, differing[nid])
            self._warned = set(differing)
            self._on_difference()
        else:
            # We may have testified about a difference that we never warned of, during a stall.
            self.confirmations.end_tie()
            if self._warned or self.search.index:
                self._warned.clear()
                self.search.clear()
        self._release_if_confirmed()
        self.confirmations.release()

    def _release_if_confirmed(self) -> None:
        """End a `hold` if a majority has confirmed the data, and no newer difference is open."""
        if not self.is_undecided or self._state.is_partial():
            return
        if self.comparer.agreed() >= self._awaited and not self.comparer.is_undecided():
            self.is_undecided = self._has_dropped = False
            self._host.log_info("a majority has confirmed this node's data; serving clients again")
            self._on_hold_changed()

    def _warn(self, nid: str, index: int) -> None:
        self._host.log_warn(
            f"node {nid} has differed from this node since entry {index} or earlier; "
            f"a majority agrees with this node up to entry {self.comparer.agreed()}"
        )

    def hold(self, *, is_wrong: bool) -> None:
        """Serve no clients until a majority has confirmed the data as they are now.

        Pass `is_wrong` if it is already certain that no majority has these data, or that a repair
        replaces them. Replies that have not been sent yet are then discarded.
        """
        self._awaited = self.running_digest.index
        if is_wrong and not self._has_dropped:
            self._has_dropped = True
            self._on_wrong()
        if not self.is_undecided:
            self.is_undecided = True
            self._on_hold_changed()

    def forget(self) -> None:
        """Compare afresh from this entry on, because some node's data are being replaced."""
        self.comparer.forget()
        self.search.clear()
        self._warned.clear()
        self.peers.forget_stuck()
        self.confirmations.end_tie()
        self._loop.call_soon(self.tick)

    def snapshot_loaded(self, has_handlers: bool) -> None:
        """Start again with other data. `has_handlers` says that handlers may have made them."""
        self.holder.drop(REPLACED)  # the data behind those replies can no longer be confirmed
        self.running_digest.require_confirmation(self.running_digest.index, has_handlers)
        self.forget()

    def halt(self, text: str, describe: Callable[[], str]) -> None:
        """Stop serving at once, write the divergence marker, and exit after HALT_SECONDS.

        `text` must fit after "this node's". `describe` says where the difference began. It is
        called just before the exit, when the culprit search has had time to finish.
        """

        def stop() -> None:
            advice = restart_advice(self._folder, self._host.nid)
            reason = f"this node's {text}: {describe()}. {CURE}. {advice}"
            self._state.fail(reason, EXIT_DIVERGED)

        self.hold(is_wrong=True)
        self._state.halt()
        self._host.log_error(f"{text}; no longer serving clients")
        try:
            mark_diverged(self._folder, self._host.nid, text, self._disk)
        except OSError as error:  # the sums in the next snapshot still show it
            self._host.log_error(f"cannot write the divergence marker: {error.strerror}")
        self._loop.call_later(HALT_SECONDS, stop)

    def stop(self) -> None:
        """Drop all unconfirmed replies, because the node is stopping."""
        self.holder.drop()

    def sweep(self, now: float) -> bool:
        """Drop replies that were held too long. Returns whether any are still held."""
        return self.confirmations.sweep(now)

    def info(self) -> dict[str, object]:
        """Return the fields about digests and repairs for INFO."""
        comparer, is_on = self.comparer, self.running_digest.mode != OFF
        return {
            "digests": self.running_digest.mode,
            "digests_count": self.running_digest.count,
            "digests_agreed": comparer.agreed() if is_on else 0,
            "digests_agreed_by_all": comparer.agreed_by_all() if is_on else 0,
            "digests_differing": sorted(comparer.differing()),
            **self._host.store.databases.repairs.info(),
        }
