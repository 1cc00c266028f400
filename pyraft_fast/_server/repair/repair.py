"""Ends a difference between nodes by declaring in the log whose data count.

    a minority differs   A node of the majority declares its data. A handler or script that does
                         this twice within an hour is suspended. For other causes, the second time
                         stops the outvoted node.
    no majority agrees   The nodes hold their clients and tell each other that they are stuck. When
                         a majority is stuck, a node that has every confirmed result declares its
                         data and suspends the culprit (`digests.ties`). If only a silent voter
                         can tell which node that is, they wait for it, or for RAFT.ACCEPT.

Any voter declares if the leader has not done so in time. The first entry takes effect. Each node
that applies it checks whether it has the declared data. If not, it keeps a snapshot for inspection,
and stands still until it has loaded them (`reload`). Snapshots carry the digest sums, so data from
a wrong source show up as another difference.
"""

import asyncio
from collections.abc import Collection
from functools import partial
from itertools import starmap
from typing import Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.cluster.availability import Availability, Standing
from pyraft_fast._server.cluster.events import Events
from pyraft_fast._server.digests.monitor import CURE
from pyraft_fast._server.digests.peers import Stuck
from pyraft_fast._server.digests.ties import judge
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.repair.reload import (
    HELP_SECONDS,
    KEPT,
    POLL_SECONDS,
    HarmlesslyOverruled,
    Overruled,
    Reload,
    accept_command,
    nodes,
)
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast._server.upgrades.programs import has_command
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.repairs import RECURS_MS, RESUME, SCRIPTS, Declaration, Side
from pyraft_fast.future import Future

UNDECIDED_SECONDS: Final = 0.5  # that we wait for a majority, before clients are held
TIE_SECONDS: Final = 3.0  # that we wait for silent voters, before we say that we are stuck
LEADER_SECONDS: Final = 0.3  # before the leader declares: time to find the culprit
FOLLOWER_SECONDS: Final = 1.0  # before another voter does
AGAIN_SECONDS: Final = 2.0  # before a declaration is repeated
VALID_MS: Final = 5000  # for a declaration to reach the log
REMIND_SECONDS: Final = 600.0


class Repair:
    """One node's part in repairs. Loop thread only.

        agreeing ─► differing ─► due ─► declared ─► agreeing, or stalled until `reload` is done

    - *Differing:* `_check` runs ten times a second. `_undecided_at` is set while no majority is on
      this node's side. Clients are held after UNDECIDED_SECONDS of that, or when it is outvoted.
    - *Due:* since `_due_at`, this node's data could be declared. After a short wait it proposes
      that, and repeats the proposal until some node's declaration is applied.
    - A declaration counts only with the next number and before its deadline, so just one applies.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        link: Link,
        standing: Standing,
        availability: Availability,
        reload: Reload,
        events: Events,
        saving: SnapshotScheduler,
    ) -> None:
        self._host, self._loop, self._settings, self._link = host, loop, settings, link
        self._state, self._roles, self._stall = standing.state, standing.roles, standing.stall
        self._versions, self._clocks = standing.versions, standing.clocks
        self._monitor, self._comparer = standing.monitor, standing.monitor.comparer
        self._availability, self._reload = availability, reload
        self._events, self._saving = events, saving
        self._repairs = host.store.databases.repairs
        self._will_check = False  # a call of `_check` is scheduled
        self._undecided_at: float | None = None  # since when no majority is on this node's side
        self._due_at: float | None = None  # since when this node could declare
        self._awaited: Collection[str] = ()  # the silent voters that alone can end a tie
        self._is_advised = False  # the operator has been told how to end this tie
        self._is_accepted = False  # and has chosen this node's data
        # When a majority last overruled us without a culprit, and when we last warned of a repair.
        self._outvoted_at = self._reminded_at = -float("inf")

    def begin(self) -> None:
        """Act on repair entries from now on. Tools that replay a node's files do not call this."""
        self._repairs.attach_node(on_entry=self._on_entry, accept=self._accept)
        self._reload.begin()

    def _accept(self) -> None:
        """Let this node's data count, at the risk of acknowledged results. This is RAFT.ACCEPT."""
        if not self._awaited:
            self._reload.accept()
            return
        self._host.log_warn(f"no longer waiting for {nodes(self._awaited)}; these data will count")
        self._is_accepted = True

    def second_passed(self) -> None:
        """End the suspensions that are over, and remind the operator of uncleared repairs."""
        self._reload.second_passed()
        if self._roles.current.role == "leader" and self._availability.is_current:
            self._resume_after_restarts()
        if is_under_dev():  # after each edit, we would warn of a mistake that has been fixed
            return
        if (
            self._availability.is_current
            and self._loop.time() - self._reminded_at >= REMIND_SECONDS
        ):
            info = self._repairs.info()
            if info["repairs_uncleared"]:
                self._warn_of_repair(info["last_repair"])

    def _resume_after_restarts(self) -> None:
        """As leader, propose to end the suspensions whose cause a restart may have removed."""
        start_times = self._versions.announcer.start_times()

        def has_gone(nid: str, started_ms: int) -> bool:
            # The time is 0 for a member that has not reported to this leader yet. It may still be
            # the same process.
            return nid not in start_times or start_times[nid] not in (0, started_ms)

        for name, suspension in self._repairs.suspensions().items():
            if any(all(starmap(has_gone, side.items())) for side in suspension.sides):
                self._host.log_info(f"nodes have been restarted, so {name!r} may run again")
                self._link.propose_control([RESUME, name, suspension.encode()])

    def _warn_of_repair(self, text: str) -> None:
        """Log the warning about a repair, and start the time until the next reminder."""
        self._reminded_at = self._loop.time()
        self._host.log_error(
            f"data were repaired: {text}. {CURE}. Check the data, and send RAFT.REPAIR "
            "CLEAR to end this warning"
        )

    # Declaring

    @property
    def _is_enabled(self) -> bool:
        return self._settings.on_divergence == "repair"

    def differs(self) -> None:
        """React to the news that some node differs, and start polling with `_check`.

        If this node is outvoted, it stops serving right here, before the turn sends any reply.
        """
        monitor, others = self._monitor, self._comparer.outvoted_by()
        if others and self._is_enabled:
            monitor.hold(is_wrong=True)
        elif others:
            monitor.tick()  # the others need our last report to find out where they stand
            describe = partial(monitor.search.describe, [*self._comparer.differing().values()])
            monitor.halt(f"data differ from those of {nodes(others)}", describe)

        if not self._will_check:
            self._will_check = True
            self._loop.call_soon(self._check)

    def _check(self) -> None:
        """Declare when it is time. This polls while a node differs, or clients are held."""
        now = self._loop.time()
        is_unresolved = bool(self._comparer.differing()) or self._monitor.is_undecided
        self._will_check = is_unresolved and not self._state.is_ending()
        if self._will_check:
            self._loop.call_later(POLL_SECONDS, self._check)
        if self._monitor.is_undecided:
            self._monitor.tick()  # clients are waiting, so report more often than once a second

        is_due = self._update_standing(now)
        wait_seconds = LEADER_SECONDS if self._roles.current.role == "leader" else FOLLOWER_SECONDS
        if not (is_due and self._host.nid in self._comparer.voters and self._is_enabled):
            self._due_at = None
        elif self._due_at is None:
            self._due_at = now
        elif now - self._due_at >= wait_seconds:
            self._declare(is_majority=self._undecided_at is None)

    def _update_standing(self, now: float) -> bool:
        """Update `_undecided_at`, and return whether this node's data could be declared.

        They could if a majority has confirmed them past every difference, or is deadlocked.
        """
        differing = self._comparer.differing()
        self._awaited = ()
        has_usable_data = not (self._stall or self._state.is_partial())
        if not (self._will_check and differing and has_usable_data):
            self._end_tie()
            return False

        if self._comparer.is_undecided():
            if self._undecided_at is None:
                self._undecided_at = now
            return self._may_break_tie(now - self._undecided_at)

        self._end_tie()
        return self._comparer.agreed() >= max(peer.differs for peer in differing.values())

    def _end_tie(self) -> None:
        self._undecided_at = None
        self._is_advised = self._is_accepted = False

    def _may_break_tie(self, waited: float) -> bool:
        """Act on `waited` seconds without a majority. Return whether this node's data may count.

        Suppose nodes 1 and 2 differ, and node 3 is down. After UNDECIDED_SECONDS both hold their
        clients. After TIE_SECONDS they tell each other that they are stuck, with their testimony.
        A node that is already outvoted has nobody to wait for, and says so at once.
        """
        monitor, comparer = self._monitor, self._comparer
        if waited >= UNDECIDED_SECONDS and not monitor.is_undecided:
            self._host.log_error(
                f"data differ from those of {nodes(comparer.differing())}, and too few voters are "
                "running to tell which are right; no clients are served until that is decided"
            )
            monitor.hold(is_wrong=False)

        if waited < TIE_SECONDS and not comparer.outvoted_by():
            return False
        # A testimony holds until the repair, so a node that wants none gives none.
        mine = monitor.confirmations.testify() if self._is_enabled else None
        self._link.send_note("", Stuck().encode(mine))

        others = [nid for nid in comparer.voters if nid != self._host.nid]
        if mine is None or len(others) == len(comparer.voters):  # only voters declare
            return False
        if 1 + len(monitor.peers.stuck(others)) <= len(comparer.voters) // 2:
            return False
        verdict = judge(mine, monitor.running_digest, others, monitor.peers.testimonies(others))
        self._awaited = verdict.awaited
        if verdict.awaited and waited >= HELP_SECONDS and not self._is_advised:
            self._advise()
        return verdict.may_count or self._is_accepted

    def _advise(self) -> None:
        self._is_advised = True
        self._host.log_error(
            f"a handler's result differs on {nodes(self._comparer.differing())}, and clients may "
            f"have been given that one. First start {nodes(self._awaited)}, if you can. Or accept "
            f"this node's result in its place: `{accept_command(self._settings.addr)}`"
        )

    def _declare(self, is_majority: bool) -> None:
        """Propose that this node's data count. `is_majority` says that a majority has them."""
        if self._host.store.level < LEVEL_MIN:  # at such a level, the log takes no new writes
            self._due_at = None
            return
        # The proposal may be lost. A time in the future makes `_check` repeat it that much later.
        self._due_at = self._loop.time() + AGAIN_SECONDS

        culprit = self._culprit()

        # A majority's data are declared as of the last entry that it has agreed on. If we have
        # gone wrong since, the nodes that have confirmed a later result must not be overruled.
        running_digest = self._monitor.running_digest
        at = min(self._comparer.agreed(), running_digest.index)
        if not (is_majority and running_digest.saved_at(at)):
            at = running_digest.index

        declaration = Declaration(
            number=self._repairs.count + 1,
            deadline_ms=self._clocks.now_ms() + VALID_MS,
            nid=self._host.nid,
            at=at,
            sums=[*running_digest.saved_at(at)],
            is_majority=is_majority,
            culprit=culprit,
            text=self._describe(is_majority, culprit),
            sides=self._sides(),
        )
        # A control entry does not queue behind clients' writes, which may wait for this repair.
        self._link.propose_control(declaration.words())

    def _describe(self, is_majority: bool, culprit: str) -> str:
        """Tell the operator what differed, and what `Repairs.record` is going to suspend."""
        differing = self._comparer.differing()
        cause = self._monitor.search.describe([*differing.values()])
        if is_majority:
            text = f"{cause} on {nodes(differing)}, so the majority's data count"
            if self._repairs.is_suspect(culprit):
                text += f"; {culprit!r} was suspended, because it has differed before"
        else:
            nid = self._host.nid
            text = f"{cause}, and no majority agreed, so node {nid} declared that its data count"
            if culprit:
                text += f"; {culprit!r} was suspended"
        return text

    def _sides(self) -> list[Side]:
        """Return the nodes that agree with this one and those that differ, with their start times.

        A node that has not reported its result is on neither side. If a changed setting is the
        cause, that node may have been restarted with it already, and `_resume_after_restarts` would
        wait forever for another restart.
        """
        differing = self._comparer.differing()
        if not differing:
            return []
        agreeing = self._comparer.agreeing(max(peer.differs for peer in differing.values()))
        start_times = self._versions.announcer.start_times()
        return [{nid: start_times.get(nid, 0) for nid in side} for side in (agreeing, differing)]

    def _is_offered(self, name: str) -> bool:
        """Whether the program has a write of this name, in any of its handler tables."""
        return has_command(self._versions.offers, name)

    def _culprit(self) -> str:
        """Return the handler or script that differed first, or "" if there is none to suspend.

        Built-in commands are never suspended. Neither are the writes of machines, since one node
        runs them and the others only store the results.
        """
        found, versions = self._monitor.search.names, self._versions
        first = found[0] if found else ""
        if self._is_offered(first):
            return "" if versions.machines.machine_of(first) else first

        # An entry that is digested in full lists a script twice: as "eval", and after all other
        # commands by its SHA-1. So the name that we need may not be the first.
        return next((name for name in found if name.startswith(SCRIPTS)), "")

    # Applying

    def _on_entry(self, declaration: Declaration) -> None:
        """Put off our reaction until the applier has finished the declaration's entry."""
        self._stall.defer(partial(self._applied, declaration))

    def _applied(self, declaration: Declaration) -> None:
        """Act on a declaration. Raises Overruled, which stalls the node, if it has other data."""
        monitor, index = self._monitor, self._monitor.running_digest.index
        # We have other data if we know that the declaring node differs from us, or if our sums at
        # its index are not the declared ones. A difference that began after a majority's index is
        # left to the next repair.
        running_digest, at, sums = monitor.running_digest, declaration.at, declaration.sums
        is_later = declaration.is_majority and running_digest.matches(at, sums)
        is_wrong = declaration.nid in self._comparer.differing() and not is_later
        is_wrong = is_wrong or running_digest.differs(at, sums)
        has_confirmed_results = running_digest.due <= self._comparer.settled()

        monitor.forget()
        self._end_tie()
        self._due_at = None
        self._warn_of_repair(declaration.text)
        self._events.note_applied(f"data were repaired at entry {index}")

        if (
            is_wrong and not self._versions.announcer.has_others
        ):  # the declaring node was removed meanwhile
            self._host.log_error(KEPT)
            is_wrong = False
        # Data that no majority had are served only when enough nodes have loaded them. With digests
        # off, `every` is 0 and nothing could confirm our data, so we do not hold.
        if monitor.running_digest.every and (is_wrong or not declaration.is_majority):
            monitor.hold(is_wrong=is_wrong)

        # Our data count, so write a snapshot. The overruled nodes need one, and without it our own
        # next start would run the culprit again, perhaps with another result.
        if not is_wrong:
            # `allow_snapshot` changes values that cannot be stored. That is safe only if the other
            # nodes are going to load our data.
            if not declaration.is_majority:
                self._reload.allow_snapshot()
            self._loop.call_soon(self._saving.want, Future(("snapshot",)), None)
            return

        # We are overruled. If no handler or script is to blame, the fault may lie in this node,
        # and another repair would not cure it. So the second time within RECURS_MS stops it.
        now = self._loop.time()
        if declaration.is_majority and not declaration.culprit:
            if now - self._outvoted_at < RECURS_MS / 1000:
                monitor.halt("data differ from the majority's again", lambda: declaration.text)
            self._outvoted_at = now

        # Keep a copy of our results, which helps the operator to find the cause.
        path = NodeFile.DISCARDED.path(self._settings.folder, self._host.nid)
        self._reload.allow_snapshot()
        self._saving.write_aside(path)
        text = f"entry {index} of the log replaces this node's data, which are kept in {path}"
        cure = "If you have changed the code or a setting, undo that on one node and start it"
        overruled = HarmlesslyOverruled if has_confirmed_results else Overruled
        raise overruled(text, index, is_begun=True, is_applied=True, cure=cure)
