"""Fetches a snapshot for a stalled node (`upgrades.apply_stall`).

A node that has stalled at entry 50 needs a *source*: a node that has applied entry 50. Usually
there is one, and we ask consensus to fetch its snapshot.

If there is none, waiting would never end. So stalled nodes send each other `Stuck` notes, and
choose the one that got furthest among those that can go on. That node keeps its own data, and
becomes the source for the others. It does so:

- by itself, if a repair declared the data of a node that has since lost them, and no confirmed
  result of a handler is lost with those;
- with an operator's consent (RAFT.ACCEPT or `--accept-changes`), if the log now has other results
  than those that were acknowledged.

The log cannot reproduce accepted results, so that node serves only once a snapshot has them.

A `Stuck` note soon expires, so each `poll` repeats ours. It has the entry, an address and a *rank*:

    CANNOT_GO_ON    the node lacks the handler, or has stopped in the middle of the entry
    NEEDS_CONSENT   it could go on with its own data, if an operator allows that
    MAY_GO_ON       it could, and has `--accept-changes`; or it runs under `pyraft-fast dev`, and
                    has never run the entry (`may_take_new_code`)
"""

import asyncio
import shlex
from collections.abc import Callable, Iterable
from typing import Any, Final

from pyraft_fast._config.address import parse_address
from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.cluster.availability import Availability, Standing
from pyraft_fast._server.digests.peers import CANNOT_GO_ON, MAY_GO_ON, NEEDS_CONSENT, Stuck
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast._server.upgrades.apply_stall import dev_advice
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._store.repairs import nothing_to_accept
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future

POLL_SECONDS: Final = 0.1
ASK_SECONDS: Final = 2.0  # between requests for a snapshot
ASKS_PER_SOURCE: Final = 5  # before the next source is tried
SOURCE_SECONDS: Final = 3.0  # for a node with the data to show up
HELP_SECONDS: Final = 15.0  # before advice is logged even though no majority is stuck
KEPT: Final = "no node has the declared data any more, so this node's are kept"


class Overruled(CannotApply):
    """A repair has declared other data than this node's."""


class HarmlesslyOverruled(Overruled):
    """The same, if this node has every result of a handler that a client may know."""


def nodes(nids: Iterable[str]) -> str:
    """Name some nodes in a message."""
    shown = sorted(nids)
    return f"node{'s' if len(shown) > 1 else ''} {', '.join(shown)}"


def accept_command(address: str) -> str:
    """The shell command by which an operator lets the data of the node at `address` count."""
    host, port = parse_address(address)
    return shlex.join(["redis-cli", "-h", host, "-p", str(port), "RAFT.ACCEPT"])


class Reload:
    """Chooses where a stalled node gets its data, and fetches them. Loop thread only."""

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        link: Link,
        standing: Standing,
        availability: Availability,
        saving: SnapshotScheduler,
        resume_log: Callable[[], None],
    ) -> None:
        self._host, self._loop, self._settings, self._link = host, loop, settings, link
        self._state, self._roles, self._stall = standing.state, standing.roles, standing.stall
        self._versions, self._peers = standing.versions, standing.monitor.peers
        self._availability, self._resume_log = availability, resume_log
        self._saving = saving
        self._snapshot: Future | None = None  # the one that is saving accepted results
        self._error: CannotApply | None = None  # the stall that the following fields refer to
        self._since = self._ask_at = 0.0  # when the stall began, and when to ask next
        self._asks = 0
        self._keeps_own_data = False  # this node keeps its own data, and needs no source
        self._voters: list[str] = []  # as consensus knows them; the applied log may be older
        self._last_logged = ""  # the last message, which polling must not repeat
        self._stuck: set[str] = set()  # the other voters that stood still at the last poll
        self._quiet_until = 0.0  # no advice is logged before then

    def begin(self) -> None:
        """Under `--accept-changes`, a single node takes new results without ever stalling."""
        if self._settings.accept_changes:
            self._availability.set_unsaved_results(True)

    def poll(self, error: CannotApply) -> None:
        """Take the next step to end a stall. `ApplyStall` calls this many times a second."""
        now = self._loop.time()
        if self._state.is_ending():
            return
        if error is not self._error:
            self._error = error
            self._since = self._ask_at = now
            self._asks = 0
            self._keeps_own_data = False
            self._log_once(self._host.log_warn, f"{error}; getting the data from the other nodes")

        mine = Stuck(self._rank(error), error.index, self._settings.addr)
        self._link.send_note("", mine.encode())

        sources = [self._host.nid] if self._keeps_own_data else self._peers.sources(error.index)
        if not sources:
            self._wait_for_source(error, mine, now)
        elif now >= self._ask_at:
            self._fetch(error.index, sources, now)

    def _rank(self, error: CannotApply) -> int:
        """Say whether this node could go on with its own data. A higher rank is chosen first."""
        if not self._can_go_on(error):
            return CANNOT_GO_ON
        has_consent = self._settings.accept_changes or self._stall.may_take_new_code(error)
        return MAY_GO_ON if has_consent else NEEDS_CONSENT

    def _fetch(self, index: int, sources: list[str], now: float) -> None:
        """Ask for a snapshot that includes `index`, trying the sources in turn.

        If the source is this node, consensus delivers the log again from that entry instead.
        """
        self._stall.begin_fetch()
        source = sources[self._asks // ASKS_PER_SOURCE % len(sources)]
        if self._roles.reported.role == "leader" and source != self._host.nid:
            self._link.transfer("")  # hands the leadership to any other voter
        self._link.fetch(index, source)
        self._resume_log()  # entries are skipped until the snapshot arrives
        self._ask_at = now + ASK_SECONDS
        self._asks += 1

    def _wait_for_source(self, error: CannotApply, mine: Stuck, now: float) -> None:
        """Watch which voters are stuck, and choose one if no source shows up in time."""
        self._link.ask_status(self._take_voters)
        stuck = self._peers.stuck(self._voters)

        # A node that is no longer stuck may have got RAFT.ACCEPT, and will soon be a source.
        # Advice in that gap would tell the operator to send RAFT.ACCEPT to a second node.
        if self._stuck - stuck.keys():
            self._quiet_until = now + SOURCE_SECONDS
        self._stuck = set(stuck)

        if now - self._since >= SOURCE_SECONDS and self._voters:
            self._choose(error, {**stuck, self._host.nid: mine})

    def _take_voters(self, status: dict[str, Any]) -> None:
        self._voters = status.get("voters", [])

    def _can_go_on(self, error: CannotApply) -> bool:
        """Whether this node could continue the log without a snapshot.

        It can if it has finished the entry, or if it has not begun it and has some version of the
        handler. An entry that is half applied can be neither finished nor run again.
        """
        offers = self._versions.offers
        return error.is_applied or (not error.is_begun and error.name in offers)

    def _choose(self, error: CannotApply, stuck: dict[str, Stuck]) -> None:
        """Go on with our own data if this node is chosen and may do so, or else log advice.

        Nodes that have the same notes make the same choice, so it takes no further message.
        """
        stuck = {nid: note for nid, note in stuck.items() if nid in self._voters}
        # Notes compare by rank, and then by the entry at which their nodes have stalled.
        best, best_nid = max(((note, nid) for nid, note in stuck.items()), default=(Stuck(), ""))
        is_majority = len(stuck) > len(self._voters) // 2
        is_chosen = is_majority and best_nid == self._host.nid

        # `--accept-changes` on one node is enough. Under `pyraft-fast dev`, a node is also willing
        # if it has never run the entry. That is safe only if no other voter has run it either.
        are_all_willing = all(stuck.get(voter, Stuck()).rank >= MAY_GO_ON for voter in self._voters)
        may_accept = best.rank >= MAY_GO_ON and (self._settings.accept_changes or are_all_willing)

        if is_chosen and may_accept:
            self.accept()
        elif is_chosen and isinstance(error, HarmlesslyOverruled):
            # The declared data are lost, so ours replace them without an operator's consent. A time
            # of 0 makes the next poll call `_fetch` at once, with this node as its source.
            self._host.log_error(KEPT)
            self.allow_snapshot()
            self._keeps_own_data, self._ask_at = True, 0.0
        elif are_all_willing and is_under_dev():
            return  # the chosen node is about to go on
        elif self._is_advice_due(error, is_majority):
            self._advise(error, best, silent=set(self._voters) - stuck.keys())

    def _advise(self, error: CannotApply, best: Stuck, silent: set[str]) -> None:
        """Log the operator's options. One of the `silent` voters may still have the data."""
        text = f"{error}, and no running node has the data. "
        if silent:
            text += f"First start {nodes(silent)}, if you can. "

        can_go_on = best.rank != CANNOT_GO_ON
        text += dev_advice(can_go_on) if is_under_dev() else error.cure
        if can_go_on and not is_under_dev():
            command = accept_command(best.address)
            text += f". Or accept the new results in place of the acknowledged ones: `{command}`"
        self._log_once(self._host.log_error, text)

    def _is_advice_due(self, error: CannotApply, is_majority: bool) -> bool:
        if not is_majority:
            wait_seconds = HELP_SECONDS
        elif isinstance(error, HarmlesslyOverruled):
            wait_seconds = SOURCE_SECONDS + 1  # by then, the chosen node has gone on by itself
        else:
            wait_seconds = SOURCE_SECONDS
        return self._loop.time() >= max(self._since + wait_seconds, self._quiet_until)

    def allow_snapshot(self) -> None:
        """Change the values that no snapshot can hold, because a repair needs one from this node.

        A handler may have left an object that we cannot encode inside a large container. Such
        objects are replaced with their text.
        """
        databases = self._host.store.databases
        for store in databases.selectable():
            databases.full_checks.replace_with_texts(store)

    def _log_once(self, log: Callable[[str], None], text: str) -> None:
        if text != self._last_logged:
            self._last_logged = text
            log(text)

    def accept(self) -> None:
        """Run the rest of the log with this program, whatever its results. This is RAFT.ACCEPT.

        Raises CommandError if the node has not stalled, if it cannot go on, or if another node
        still has the acknowledged data.
        """
        error = self._stall.error
        if error is None:
            nothing_to_accept()
        if sources := self._peers.sources(error.index):
            raise CommandError(f"this node is getting the acknowledged data from {nodes(sources)}")
        if not self._can_go_on(error):
            raise CommandError(f"{error}, so there are no new results to accept. {error.cure}")

        self._host.log_warn(f"{error}; accepting the new results, which the other nodes will load")
        self.allow_snapshot()
        self._error, self._keeps_own_data, self._ask_at = error, True, 0.0
        self._versions.chooser.set_lenient(True)
        self._snapshot = None  # one that has begun already lacks these results
        self._availability.set_unsaved_results(True)

    def second_passed(self) -> None:
        """Once the node has caught up, end the effect of `accept`, and save its results."""
        if self._stall or not self._availability.is_current:
            return
        if self._versions.chooser.is_lenient:
            self._versions.chooser.set_lenient(False)
        if self._availability.has_unsaved_results and self._snapshot is None:
            self._snapshot = Future(("snapshot",))
            self._snapshot.add_serving_callback(self._snapshot_ended)
            self._saving.want(self._snapshot, None)

    def _snapshot_ended(self, snapshot: Future) -> None:
        """Let clients in, or have `second_passed` try again."""
        if snapshot is not self._snapshot or self._state.is_ending():
            return
        self._snapshot = None
        if not isinstance(snapshot.value, Exception):
            self._availability.set_unsaved_results(False)
            return
        text = f"no clients are served until the accepted results are saved: {snapshot.value}"
        self._log_once(self._host.log_error, text)
        if not self._versions.announcer.has_others:
            self.allow_snapshot()
