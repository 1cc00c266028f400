"""Exchanges digests with the other nodes, and stops this node if its data have diverged.

It connects `running_digest` and `digests` to the serving loop. A diverged node stops serving at
once, and asks the others which command made the difference. After HALT_SECONDS it fails with a
message that names the entry and the handler. Its files are kept.

If two of three nodes differ while the third is down, neither knows which is right. Both go on
applying the log but serve no clients, until the third returns and decides.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Any, Final, Protocol

from pyraft_fast._server.divergence.digests import (
    PAIRS_MAX,
    DigestReply,
    DigestReport,
    DigestRequest,
    Judge,
    StopReason,
    decode,
    encode,
    first_command,
    first_difference,
)
from pyraft_fast._server.divergence.held_replies import HeldReplies
from pyraft_fast._server.divergence.marker import mark_diverged, way_on
from pyraft_fast._server.divergence.running_digest import ALL, ENTRIES_MAX, Track
from pyraft_fast._server.host import Host
from pyraft_fast._server.replica.members import Members
from pyraft_fast.errors import ProtocolError

logger = logging.getLogger(__name__)

REPORT_SECONDS: Final = 0.1  # between notes in mode `sampled`: each wakes every process there is
HALT_SECONDS: Final = 0.5  # between serving nothing and stopping: time to ask, and to be asked
UNDECIDED_SECONDS: Final = 0.5  # for the other voters to take sides, before clients are held
EXIT_DIVERGED: Final = 4
NAMES_SHOWN: Final = 10
CURE: Final = (
    "A write must not use the clock, random or the order of a set (node.now(), node.random and "
    "sorted() are there for that), and all nodes must have the same code, settings, time zone and "
    "kind of processor"
)


class GuardOwner(Protocol):
    """The shard, as its guard sees it."""

    def send_note(self, nid: str, note: bytes) -> None: ...
    def halt(self) -> None: ...
    def update_loading(self) -> None: ...
    def arm(self) -> None: ...
    def fail(self, text: str, status: int) -> None: ...


class Guard:
    """Loop thread only. `halted` from the moment this node is known to be wrong."""

    def __init__(
        self,
        host: Host,
        mode: str,
        loop: asyncio.AbstractEventLoop,
        owner: GuardOwner,
        folder: str,
    ) -> None:
        self.track = Track(mode, host.store)
        self.judge = Judge(host.nid, self.track)
        self.halted = False
        self.is_undecided = False  # it may be this node that is wrong
        self.agreed = 0  # in mode `all`: the highest index a majority is known to agree up to
        self.holder: HeldReplies | None = None
        if mode == ALL:
            self.holder = HeldReplies(
                loop, lambda: self.track.index, lambda: self.agreed, owner.arm
            )
        self._host = host
        self._loop = loop
        self._owner = owner
        self._folder = folder
        self._reported_at = 0.0  # loop time of the last note about this node
        self._will_report = self._will_decide = False
        self._judged = 0  # the index at the last `turn`
        self._warned: set[str] = set()
        self._verdict: StopReason | None = None
        self._culprit = ""

    def members(self, members: Members) -> None:
        """The membership changed."""
        self.judge.members(
            (member.nid, member.incarnation, member.role == "voter") for member in members.members
        )
        self.track.has_peers = not self.judge.alone
        self._changed()

    def turn(self) -> bool:
        """Compare and report newly applied entries, before any reply is sent.

        Returns False if the node must not send replies any more.
        """
        track = self.track
        if track.every and track.index != self._judged and not self.halted:
            self._judged = track.index
            judge = self.judge
            waited = judge.waits
            if waited:
                judge.applied()
            if judge.is_asked_for_all or (track.fresh and self._is_due()):
                self._send_report()
            elif track.has_new_outcomes and not self._will_report:
                self._will_report = True
                wait = self._reported_at + REPORT_SECONDS - self._loop.time()
                self._loop.call_later(max(wait, 0.0), self._send_outcomes)
            if waited or self.holder is not None:
                self._changed()
        return not self.halted

    def _is_due(self) -> bool:
        """Whether to report now. Reports are batched unless replies are waiting for them."""
        return self.holder is not None or self._loop.time() - self._reported_at >= REPORT_SECONDS

    def _send_outcomes(self) -> None:
        self._will_report = False
        if self.track.has_new_outcomes:
            self.tick()

    def tick(self) -> None:
        """Repeat our report about once a second, since notes can be lost."""
        if not self.halted:
            self._send_report()

    def _send_report(self) -> None:
        self._reported_at = self._loop.time()
        if self.judge.alone:
            self.track.take_fresh(0)
        else:
            self._owner.send_note("", encode(self.judge.report()))

    def receive(self, nid: str, data: bytes) -> None:
        """Handle a note from another node."""
        try:
            note = decode(data)
        except ProtocolError as error:
            logger.warning("node %s: %s", nid, error)
            return
        if isinstance(note, DigestReport):
            if not self.halted:
                self.judge.receive(nid, note)
                self._changed()
        elif isinstance(note, DigestRequest):
            self._answer(nid, note)
        elif note is not None and self.halted:
            self._answered(nid, note)

    def _changed(self) -> None:
        """Act on new information: release replies, warn, or halt."""
        if self.track.mode == ALL:
            self.agreed = self.judge.agreed()
        differing = self.judge.differing()
        if differing:
            verdict = self.judge.verdict()
            if verdict is not None and not self.halted:
                self._halt(verdict)
                return
            for nid in differing.keys() - self._warned:
                self._warn(nid, differing[nid].differs)
        self._warned &= differing.keys()
        if self.is_undecided:
            self._decide()
        elif differing and not self._will_decide and self.judge.is_undecided():
            self._will_decide = True
            self._loop.call_later(UNDECIDED_SECONDS, self._decide)
        if self.holder is not None:
            self.holder.release()

    def _decide(self) -> None:
        """Hold clients while no majority confirms this node's data, and resume them afterwards."""
        self._will_decide = False
        if self.halted or self.is_undecided == self.judge.is_undecided():
            return
        self.is_undecided = not self.is_undecided
        if self.is_undecided:
            self._host.log_error(
                f"data differ from those of {_nodes(sorted(self.judge.differing()))}, and too few "
                "voters are running to tell which are right; no clients are served until the "
                "missing voters are started or replaced"
            )
        else:
            self._host.log_info("a majority has confirmed this node's data; serving clients again")
        self._owner.update_loading()

    def stop(self) -> None:
        """Drop all unconfirmed replies, because the node is stopping."""
        if self.holder is not None:
            self.holder.drop()

    def sweep(self, now: float) -> bool:
        """Drop replies that were held too long. Returns whether any are still held."""
        if self.holder is None:
            return False
        self.holder.sweep(now)
        return not self.holder.idle

    def _warn(self, nid: str, index: int) -> None:
        self._warned.add(nid)
        self._host.log_warn(
            f"node {nid} has differed from this node since entry {index} or earlier; "
            f"a majority agrees with this node up to entry {self.judge.agreed()}"
        )

    # The end

    def _halt(self, verdict: StopReason) -> None:
        self.halted = True
        self._verdict = verdict
        self._owner.halt()
        # The others must know what this node had, or they could not judge themselves.
        self._send_report()
        text = f"data differ from those of {_nodes(verdict.others)} at entry {verdict.index}"
        self._host.log_error(f"{text}; no longer serving clients")
        try:
            mark_diverged(self._folder, self._host.nid, text)
        except OSError as error:  # the sums in the next snapshot still show it
            self._host.log_error(f"cannot write the divergence marker: {error.strerror}")
        low = verdict.index if verdict.exact else verdict.agreed + 1
        self._ask(low, verdict.index)
        self._loop.call_later(HALT_SECONDS, self._stop)

    def _ask(self, low: int, high: int) -> None:
        if self._verdict is not None:
            for nid in self._verdict.others:
                self._owner.send_note(nid, encode(DigestRequest(low, high)))

    def _answer(self, nid: str, ask: DigestRequest) -> None:
        details = self.track.details(ask.low) if ask.low == ask.high else None
        commands = [] if details is None else list(details.digests)
        pairs = self.track.between(ask.low, ask.high, PAIRS_MAX)
        self._owner.send_note(nid, encode(DigestReply(ask.low, ask.high, pairs, commands)))

    def _answered(self, nid: str, answer: DigestReply) -> None:
        verdict = self._verdict
        if verdict is None or self._culprit:
            return
        if not verdict.exact:
            mine = self.track.between(answer.low, answer.high, ENTRIES_MAX)
            index = first_difference(mine, answer.pairs)
            if index:
                self._verdict = verdict._replace(index=index, exact=True)
                self._ask(index, index)
            elif len(answer.pairs) == PAIRS_MAX:
                self._owner.send_note(
                    nid, encode(DigestRequest(answer.pairs[-1][0] + 1, answer.high))
                )
        elif answer.low == answer.high == verdict.index:
            details = self.track.details(verdict.index)
            place = -1 if details is None else first_command(details.digests, answer.commands)
            if details is not None and place >= 0:
                is_whole = self.track.is_sampled(verdict.index)  # the details list each command
                where = f" (command {place + 1} of the entry)" if is_whole else ""
                self._culprit = (
                    f"handler {details.names[place]!r}{where} had a different result here than on "
                    f"{_nodes(verdict.others)}"
                )

    def _stop(self) -> None:
        verdict = self._verdict
        if verdict is not None:
            self._owner.fail(self._text(verdict), EXIT_DIVERGED)

    def _text(self, verdict: StopReason) -> str:
        where = f"entry {verdict.index}"
        if not verdict.exact:
            where += f" or an earlier one, after entry {verdict.agreed}"
        return (
            f"this node's data differ from those of {_nodes(verdict.others)} since {where}: "
            f"{self._what(verdict)}. {CURE}. {way_on(self._folder, self._host.nid)}"
        )

    def _what(self, verdict: StopReason) -> str:
        if self._culprit:
            return self._culprit
        low = verdict.index if verdict.exact else verdict.agreed + 1
        names = self.track.names_between(low, verdict.index)
        if not names:
            return "the handler that caused it can no longer be identified"
        shown = ", ".join(map(repr, names[:NAMES_SHOWN]))
        more = "" if len(names) <= NAMES_SHOWN else f" and {len(names) - NAMES_SHOWN} more"
        return (
            f"one of its handlers {shown}{more} had a different result here than on "
            f"{_nodes(verdict.others)}"
        )

    def info(self) -> dict[str, Any]:
        """What INFO shows of the guard."""
        judge = self.judge
        return {
            "digests": self.track.mode,
            "digests_count": self.track.count,
            "digests_agreed": judge.agreed() if self.track.every else 0,
            "digests_agreed_by_all": judge.agreed_by_all() if self.track.every else 0,
            "digests_differing": sorted(judge.differing()),
        }


def _nodes(nids: list[str]) -> str:
    return f"node{'s' if len(nids) > 1 else ''} {', '.join(nids)}"
