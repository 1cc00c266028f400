"""Agrees with the other nodes on usable commands, and picks the code for each log entry.

`Versions` connects the rest of this package to the shard. It has three jobs:

1. It announces this node's program and receives the others' (`refresh`, `announce`, `receive`).
2. It proposes the next agreement, normally as the leader (`consider`).
3. It chooses the function for a command. `dispatch` refuses a new write that some nodes cannot run,
   before it reaches the log. `logged` picks the agreed version for a committed one.

A node normally stalls at a foreign handler (`apply_stall`). It runs the log with other code than
the agreed version in only three cases:

    may_accept      an operator has accepted that the results may change
    begin_trial     the edit may be harmless, and no other node has the data
    set_comparing   the node replays its log under `pyraft-fast dev`

In the last two, it still stalls if an entry's *outcome*, the digest of its changes, differs from
that of the first run (`digests.outcomes`).

Levels below `LEVEL_MIN` are only replayed. Writes wait until the cluster has risen to it, and
`why_too_old` says what holds that up.

Callers
-------
The shard calls `refresh` at its start, and `begin` when consensus has opened its files. After that
it reports events (`members`, `lead`, `receive`, `caught_up_changed`), and calls `tick` every
second. It also sets `accepts_changes`, `databases` and `is_current`. The *dispatch table*, which
caches the function for each command name, calls the methods of the last section to look one up. It
calls `agreed` when an entry has changed the agreement.

Machines
--------
`self.machines` does the corresponding work for machines. A migration ends the use of the old class
with one log entry, the *switch*, and writes wait while that is on its way.

    machine_of(key)       the name of a command's machine, or "" for a handler
    examine()             our classes by machine and version, and whether each fits the stored data
    active_version(key)   the version of the class that runs this command now
    refusal(key)          an error if the stored data keep this node from running it, or None
    is_due                all nodes are ready for a migration that has not happened yet
    drive(leads)          starts the due migrations on a leader, and stops driving them otherwise
    step(name, ...)       the function for a migration's entry, or None if we lack its class

`self._functions` has our own functions: `find` returns the one that matches a version, and `newest`
the one that the program prefers. `peers.below(level)` lists the members that have not reported at
least that level. Members that have never reported count as level 0.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pyraft_fast._base.limits import DIGESTS_BYTES_MAX
from pyraft_fast._commands.acl.entries import do_change as do_change_users
from pyraft_fast._commands.acl.users import DELETE as DELETE_USERS
from pyraft_fast._commands.acl.users import SET as SET_USER
from pyraft_fast._commands.admin.shared_settings import SHARE, do_share
from pyraft_fast._commands.data.once import is_programs
from pyraft_fast._commands.data.watch_entries import do_exec, do_unwatch, do_watch
from pyraft_fast._commands.growth import MEMORY_IS_FULL, do_memory_is_full
from pyraft_fast._commands.spec import CONNECTION, SPECS, Source, level_of, mark
from pyraft_fast._commands.state.agreement import (
    AGREE,
    LEVEL,
    LEVEL_MIN,
    NEEDS_RELEASE,
    Agreement,
    HandlerVersion,
    Lacking,
    key_of,
    read_agreement,
    unpinned,
)
from pyraft_fast._commands.state.computed import PART, do_part
from pyraft_fast._commands.state.databases import COUNT, COUNT_FIRST
from pyraft_fast._commands.state.entries import do_count, do_full_check, do_repair, do_resume
from pyraft_fast._commands.state.full_checks import FULL_CHECK
from pyraft_fast._commands.state.repairs import REPAIR, RESUME
from pyraft_fast._commands.state.rules import RANDOM_SEEDS
from pyraft_fast._commands.state.store import Context
from pyraft_fast._commands.state.ttl_pause import EXTEND, do_extend
from pyraft_fast._commands.state.watches import EXEC, UNWATCH, WATCH
from pyraft_fast._commands.targets import SYSTEM_TARGET
from pyraft_fast._commands.upgrades import (
    COMPUTED_STEP,
    MIGRATE,
    MachineVersions,
    NodeOffers,
    RetiredMachines,
    VersionedMachines,
    is_converting,
)
from pyraft_fast._commands.words import Words
from pyraft_fast._ipc.system import OS
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.upgrades.agreement import (
    Offers,
    Program,
    can,
    decode,
    encode,
    next_agreement,
    without_names,
    without_sources,
)
from pyraft_fast._server.upgrades.peers import UNREPORTED, PeerPrograms
from pyraft_fast._server.upgrades.programs import Function, Functions, lacking
from pyraft_fast._server.upgrades.rollout import PREFIX as OUTLINE_PREFIX
from pyraft_fast._server.upgrades.rollout import Rollout
from pyraft_fast._storage.disk import OS_DISK, Disk
from pyraft_fast.errors import ProtocolError, RaftException, TryAgain
from pyraft_fast.future import Future

logger = get_logger(__name__)

AGAIN_SECONDS: Final = 2.0  # before a proposal is repeated
NAMES_SHOWN: Final = 10
NOTE_SPARE_BYTES: Final = 4096  # kept free in an announcement for its other fields
PROCESSOR: Final = os.uname().machine.replace("arm64", "aarch64")  # macOS has another name for it


@dataclass(slots=True)
class VersionOwner:
    """Callbacks into the other parts of a shard."""

    write_ahead: Callable[[list[Any]], None]  # proposes a system command ahead of waiting writes
    send_note: Callable[[str, bytes], None]  # to one node, or to all others for ""
    update_loading: Callable[[], None]  # decides again whether clients get LOADING
    update_serving: Callable[[], None]  # decides again whether writes may be proposed
    agreement_changed: Callable[[], None]
    peer_memory_changed: Callable[[], object]
    is_loading: Callable[[], bool]  # whether a snapshot is being loaded
    save_copy: Callable[[Future, str], bool]  # writes a snapshot for a migration
    describe: Callable[[Program], Program]  # adds clock, memory and the time of the start
    new_seed: Callable[[], bytes] = OS.new_seed


def refusal(name: str, nids: Iterable[str]) -> TryAgain:
    """The error for a command that some nodes cannot run."""
    shown = sorted(nids)
    nodes = f"node{'s' if len(shown) > 1 else ''} {', '.join(shown)}"
    verb = "do" if len(shown) > 1 else "does"
    return TryAgain(
        f"'{name}' was not executed: {nodes} {verb} not have it, or with other code; it can be "
        "used when all nodes run the same program"
    )


def needs_upgrade(name: str, older: list[str], silent: list[str]) -> TryAgain:
    """The error for a command that needs a level which some nodes are not known to have."""
    if older:
        return TryAgain(
            f"'{name}' was not executed: some nodes run an older release ({', '.join(older)}); it "
            "can be used when all are upgraded"
        )
    return TryAgain(
        f"'{name}' was not executed: some nodes have not reported their release yet "
        f"({', '.join(silent)}); try again when all have started"
    )


def _fits_into_note(offers: Offers) -> bool:
    # Despite its name, DIGESTS_BYTES_MAX limits notes of all kinds.
    return len(encode(Program(LEVEL, offers))) <= DIGESTS_BYTES_MAX - NOTE_SPARE_BYTES


def do_agree(node: Context, words: Words) -> bool:
    """Apply `AGREE index agreement [seed]`, and return whether it took effect.

    This is a compare-and-set: it replaces only the agreement that entry `index` established. The
    new one gets the index of the current entry, which is `store.version`.
    """
    store = node.store
    if store.agreement.index != words[1]:
        return False  # it was made without knowing the newest one
    agreement = read_agreement(words[2])
    if store.level < LEVEL_MIN <= agreement.level and is_converting(store):
        # A migration from below LEVEL_MIN is still converting items. At the new level, it would
        # convert the remaining ones in another way, so the level must wait.
        return False
    if len(words) > 3:
        store.databases.seed = words[3]
    store.agree(agreement._replace(index=store.version))
    return True


class Versions:
    """One node's side of the agreement. Loop thread only, except for `changed`.

    A command of the program is *agreed* (it has a version), *refused* (some nodes lack it) or,
    on one node, *foreign* (it is agreed, but this program cannot run it).

    - Only an entry changes the agreement, and only if it names the agreement that it replaces.
    - The level never falls. It rises only when needed. Above `LEVEL_MIN`, every member must have
      reported that it knows the new level.
    - A logged command means the same on every node: `logged` follows the replicated agreement. It
      returns None rather than other code, except in the three cases at the top of this module.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        owner: VersionOwner,
        folder: str,
        disk: Disk = OS_DISK,
    ) -> None:
        self._disk = disk
        self.host = host
        self.loop = loop
        self.owner = owner
        self._functions = Functions(host.worker_map)
        self.mine = Program(LEVEL, {})  # our announcement; LEVEL is the highest that we know
        self.foreign: dict[str, HandlerVersion] = {}  # agreed on, and not in this program

        # The ways in which the log may run with other code than the agreed version.
        self.accepts_changes = False  # `--accept-changes`; by itself, only for a single node
        # Changes are accepted until this node has caught up. `repair.reload` and `apply_stall` set
        # this to end a stall, as for RAFT.ACCEPT, and `repair.reload` clears it.
        self.is_lenient = False
        self._is_comparing = False  # see `set_comparing`
        # By key: the agreed versions that we lack, and for which our newest function has run.
        self.accepted: dict[str, HandlerVersion] = {}
        # The keys in `accepted` whose handler, or code that it refers to by name, has changed. For
        # the others, the edit may be harmless. The replay tools report the two kinds separately.
        self.surely_edited: set[str] = set()
        self.on_trial: dict[str, HandlerVersion] = {}  # agreed versions whose edits are on trial

        self._leads = False
        self.databases = COUNT_FIRST  # how many this node's settings ask for
        self._is_young = False  # the cluster was founded after this node started
        # By key: the versions that the log has run, and that a restart would therefore need. The
        # dispatch table clears this when a snapshot begins.
        self.used: dict[str, int] = {}
        self.peers = PeerPrograms(loop.time)
        self.is_current = False  # the node has caught up with the log
        self._is_stale = True  # a table changed since `refresh`
        # The `index` of the agreement that our last proposal replaces, and the loop's time at which
        # we may repeat that proposal. -1 matches no agreement, and so allows a proposal at once.
        self._proposed = (-1, 0.0)
        self._asked_level = LEVEL_MIN  # the highest level that this node has needed
        self._warned: set[str] = set()
        self.folder = folder

        machines: VersionedMachines | None = getattr(host, "machines", None)  # optional in a `Host`
        self.machines: MachineVersions = (
            MachineVersions() if machines is None else machines.versions
        )
        self.machines.attach(self)
        self.executor = self.machines.executor
        self.rollout = Rollout(
            self.machines.releases, self.peers, loop.time, owner.send_note, self._warn
        )

    @property
    def has_others(self) -> bool:
        """Whether the cluster has other members."""
        return bool(self.peers.members)

    @property
    def may_accept(self) -> bool:
        """Whether the log may run with other results than it had before."""
        return self.is_lenient or (self.accepts_changes and not self.peers.members)

    def set_comparing(self, is_comparing: bool) -> None:
        """Allow or forbid edited handlers in a replay under `pyraft-fast dev`.

        `digests.outcomes` allows them up to the last entry whose outcome it has on record. After
        that entry, nothing would notice if they stored other data than the agreed code.
        """
        if is_comparing != self._is_comparing:
            self._is_comparing = is_comparing
            self.find_foreign()

    def may_be_unchanged(self, key: str) -> bool:
        """Whether a foreign handler may still do the same as the agreed version.

        That is so if its own code, and all that it refers to by name, is unchanged (`reach`). The
        edit then lies in source that only the wider fingerprint `source` covers.
        """
        handler_version = self.foreign.get(key)
        return handler_version is not None and self._find_similar(key, handler_version) is not None

    def _find_similar(self, key: str, handler_version: HandlerVersion) -> Function | None:
        """Find a function that matches a version if the fingerprint `source` is ignored."""
        return (
            self._functions.find(key, handler_version.without_source())
            if handler_version.source
            else None
        )

    def begin_trial(self) -> None:
        """Let the handlers that `may_be_unchanged` run the log, while their outcomes match."""
        for key in filter(self.may_be_unchanged, self.foreign):
            self.on_trial[key] = self.foreign[key]
            self._warn(
                f"code that handler {key!r} may depend on has changed since the log was written, "
                "and no other node has the data: its logged commands run with the new code"
            )
        self.find_foreign()

    def begin(self, cluster: int) -> None:
        """Start when consensus has opened its files. The subclass in `_legacy` needs `cluster`."""
        self.find_foreign()

    # This program

    def changed(self) -> None:
        """Report that a handler table changed. Thread-safe."""
        self._is_stale = True
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.loop.call_soon_threadsafe(self.refresh)

    def refresh(self) -> None:
        """Update this node's offers if its handler tables have changed."""
        if not self._is_stale:
            return
        self._is_stale = False

        # The announcement must fit into one note. If it does not, drop the newest fingerprints.
        offers = self._functions.scan()
        if not _fits_into_note(offers):
            offers = without_names(offers)
            self._warn("this program has so many handlers that their code is compared less exactly")
        if not _fits_into_note(offers):
            offers = without_sources(offers)
            self._warn("this program has so many handlers that only the code they name is compared")

        if offers != self.mine.offers:
            self.mine = Program(LEVEL, offers, machines=self._examine_machines())
            if len(encode(self.mine)) > DIGESTS_BYTES_MAX:
                self.host.fail(
                    f"this program has {len(offers)} write commands of its own, more than nodes "
                    "can list to each other: shorten their names, or merge some of them",
                    1,
                )
                return
            self.announce()
            self.consider()
        self.find_foreign()

    def retire_machines(self) -> None:
        """Become a node whose program has no machines. Their stored data stay as they are."""
        machines, worker = self.machines, self.host.worker_map[0]
        self.machines = RetiredMachines(machines)
        self.loop.call_soon(machines.drive, False)  # an entry is being applied now

        # Drop the classes and their commands in one step. An announcement with only the commands
        # would make the leader take them for plain handlers.
        offers = {key: one for key, one in self.mine.offers.items() if not machines.machine_of(key)}
        self.mine = Program(LEVEL, offers)
        for name in [spec.name for spec in worker.table.own_specs() if spec.machine]:
            del worker.handler[name]
        self.announce()

    def agreed(self) -> None:
        """React to a new agreement."""
        agreed = self._in_force()
        # A trial ends when the version that it stands in for is no longer the agreed one.
        self.on_trial = {key: old for key, old in self.on_trial.items() if agreed.get(key) == old}
        self.find_foreign()
        if self._leads:
            self.loop.call_soon(self._follow_up)
        self._propose_database_count()
        self.owner.agreement_changed()

    def _examine_machines(self) -> NodeOffers:
        with self.host.data_lock:  # a thread of the program may be reading them
            return self.machines.examine()

    def find_foreign(self) -> None:
        """Recompute `foreign` after a change to the program or the agreement.

        The same changes can affect which classes fit the stored machines, so it checks those too.
        """
        self._update_machines()

        had_foreign = bool(self.foreign)
        self.foreign.clear()  # in place, because the applier holds a reference
        for key, handler_version in self._in_force().items():
            if isinstance(handler_version, HandlerVersion) and not (
                self._find(key, handler_version) or self._substitute(key)
            ):
                self.foreign[key] = handler_version
                self._warn_if_edited(key, handler_version)
        if had_foreign != bool(self.foreign):
            # A follower with a foreign handler answers LOADING. It may stall at any moment, and a
            # write that it had accepted would then take effect elsewhere without a reply from here.
            self.owner.update_loading()

    def _update_machines(self) -> None:
        """Compare our classes with the stored machines, and announce any change."""
        machines = self._examine_machines()
        if machines != self.mine.machines:
            self.mine = self.mine._replace(machines=machines)
            self.announce()
        self._warn_conflicts()
        for warning in self.machines.warnings():
            self._warn(warning)

    def _warn_if_edited(self, key: str, agreed: HandlerVersion) -> None:
        """Warn if a handler is foreign because it was edited without a new version number."""
        numbers = [offered.version for offered in self.mine.offers.get(key, ())]
        may_run = is_under_dev() or self.may_be_unchanged(key)
        if agreed.version in numbers and self._fits(key, agreed) and not may_run:
            self._warn(
                f"handler {key!r} has changed since the log was written, but still has "
                f"version {agreed.version}: its logged commands will not run with the new "
                "code; if it changes the data differently, give it a new version"
            )

    def _in_force(self) -> Mapping[str, HandlerVersion | Lacking]:
        return self.host.store.agreement.commands

    def _fits(self, key: str, handler_version: HandlerVersion) -> bool:
        """False for the command of a class that does not fit the stored state."""
        offer = self.mine.machines.get(self.machines.machine_of(key), {}).get(
            handler_version.version
        )
        return offer is None or offer.is_usable

    def _find(self, key: str, handler_version: HandlerVersion) -> Function | None:
        """The function for the agreed version of a command, or for its edit that is on trial."""
        function = (
            self._functions.find(key, handler_version) if self._fits(key, handler_version) else None
        )
        if function is None and self.on_trial.get(key) == handler_version:
            function = self._find_similar(key, handler_version)
        return function

    def _substitute(self, key: str) -> Function | None:
        """Our newest function for a command, if it may run in place of the agreed one."""
        return self._functions.newest(key) if self.may_accept or self._is_compared(key) else None

    def _choose(self, key: str, handler_version: HandlerVersion) -> Function | None:
        """The function that a logged command is about to run. Records the use of a substitute."""
        function = self._find(key, handler_version)
        if function is None and (function := self._substitute(key)) is not None:
            self.accepted[key] = handler_version
            if self._find_similar(key, handler_version) is None:
                self.surely_edited.add(key)
        return function

    def _is_compared(self, key: str) -> bool:
        """Whether an edited handler may run because its outcomes are checked against a record."""
        has_outcomes = self._is_comparing and self.host.store.outcome.is_on
        return has_outcomes and not self.machines.machine_of(key)

    # The other nodes

    def members(self, members: Members) -> None:
        """Take over a new membership, and announce this node to it."""
        self.peers.set_members(
            member.nid for member in members.members if member.nid != self.host.nid
        )
        self.announce()

    def announce(self) -> None:
        """Announce this node's program, clock and memory use."""
        if self.peers.members:
            program = self.owner.describe(self.mine)
            program = program._replace(unheard=self._unheard(), processor=PROCESSOR)
            self.owner.send_note("", encode(program))
        self.rollout.share(self.mine.machines, self.is_current, again=True)

    def start_times(self) -> dict[str, int]:
        """The `Program.started_ms` of every member, including this one."""
        others = {nid: self.peers.program_of(nid).started_ms for nid in self.peers.members}
        return {**others, self.host.nid: self.owner.describe(self.mine).started_ms}

    def _unheard(self) -> tuple[str, ...]:
        """Return the members that we have not heard from, and that should reply at once.

        The first writes of machines depend on the members' classes, and should not have to wait a
        second for the regular announcements. A program without machines asks nobody.
        """
        # Levels start at 1, so only members that have never reported are below it.
        return tuple(self.peers.below(1)) if self.mine.machines else ()

    def propose_shift(self, shift_ms: int) -> None:
        """Propose to record that the members' wall clocks are `shift_ms` ahead of the log's."""
        agreement = self.host.store.agreement
        self._offer(agreement, agreement._replace(shift_ms=shift_ms))

    def receive(self, nid: str, note: bytes) -> bool:
        """Handle a note from another node. Returns False if it is about something else."""
        try:
            if note.startswith(OUTLINE_PREFIX):
                self.rollout.receive(nid, note)
                self.rollout.share(self.mine.machines, self.is_current)
                return True
            program = decode(note)
        except ProtocolError as error:
            logger.warning("node %s: %s", nid, error)
            return True
        if program is None:
            return False

        before = self.peers.program_of(nid)
        self.peers.receive(nid, program)
        if program.processor not in ("", PROCESSOR):
            self._warn(
                f"node {nid} runs on {program.processor}, and this node on {PROCESSOR}. Scripts "
                "and handlers may compute different numbers on them, and are then suspended; "
                "move all nodes to one kind of processor"
            )
        if before.memory.is_full != program.memory.is_full:
            self.owner.peer_memory_changed()

        has_other_classes = before.machines != program.machines
        if has_other_classes:
            self.rollout.forget(nid)
        if before is UNREPORTED or has_other_classes or self.host.nid in program.unheard:
            self.announce()  # it may have just started, and be waiting for our note
        if has_other_classes or (before.level, before.offers) != (program.level, program.offers):
            self._warn_of_other_code(nid, program)
            self._follow_up()
        return True

    def _warn_of_other_code(self, nid: str, program: Program) -> None:
        """Warn about different code under the same stated version, which nothing else checks."""
        for name, offer in program.offers.items():
            if self.machines.machine_of(name):
                continue
            mine = self.mine.offers.get(name, ())
            for theirs in offer:
                # A version is offered twice if an earlier release has read its marks differently.
                same = [own for own in mine if own.version == theirs.version]
                if same and not any(own.has_code_of(theirs) for own in same):
                    self._warn(
                        f"handler {name!r} has different code on node {nid}, but the same version "
                        f"{theirs.version}: if it changes the data differently, "
                        "give it a new version"
                    )

    def _warn_conflicts(self) -> None:
        """Log the ways in which this program's classes do not fit the stored machines.

        We wait until the node has caught up, since a replay passes through outdated schemas.
        """
        if not self.is_current:
            return
        for conflict in self.machines.conflicts():
            self._warn(f"{conflict}. Its commands are refused")
        # These ask whether removed and added fields are really renames.
        for question in self.machines.questions():
            self._warn(question)

    def _warn(self, text: str) -> None:
        """Log a warning, once for each text."""
        if text not in self._warned:
            self._warned.add(text)
            self.host.log_warn(text)

    def _active_programs(self) -> tuple[dict[str, Program], Lacking]:
        """The programs of the active nodes, and the nodes that we are still waiting for."""
        programs, silent = self.peers.active(self.host.store.level)
        return {self.host.nid: self.mine, **programs}, silent

    # Agreeing

    def lead(self, leads: bool, is_young: bool) -> None:
        """Set whether this node leads. A newly founded cluster (`is_young`) gets the top level."""
        self._leads, self._is_young = leads, is_young
        # Our proposal of a level has not been applied yet. Repeat it without the usual delay, so
        # that it gets into the log ahead of the writes that wait for it.
        if self._asked_level > self.host.store.level:
            self._proposed = (-1, 0.0)
        if self._unheard():  # the note from this node's start may have found no link yet
            self.announce()
        self._recheck_machines()
        self._follow_up()

    def caught_up_changed(self) -> None:
        """React to a change of `is_current`.

        The classes are checked at once. If we waited for the next tick, a readiness probe could
        pass on a node that cannot read its data.
        """
        if self.is_current:
            self._recheck_machines()
        self.consider()

    def _recheck_machines(self) -> None:
        """Check again whether our classes fit the data, unless a snapshot is only half loaded.

        New entries may have filled a field that one of them cannot read.
        """
        if self.mine.machines and not self.owner.is_loading():
            self.find_foreign()

    def _follow_up(self) -> None:
        """Propose the migrations and the agreement that are due. Do not call it inside an entry."""
        self.machines.drive(self._leads)
        self.consider()

    def tick(self) -> None:
        """Do the periodic work, about once a second."""
        self._recheck_machines()
        self.announce()
        self._follow_up()
        self._propose_database_count()

    def _propose_database_count(self) -> None:
        """As leader, replicate the configured number of databases, which all nodes must share."""
        store = self.host.store
        differs = store.databases.count != self.databases
        if self._leads and differs and store.level >= LEVEL_MIN:
            self.owner.write_ahead([COUNT, self.databases])

    def consider(self) -> None:
        """Propose a new agreement if the nodes' programs call for one, and that is our job."""
        self._warn_conflicts()
        self.rollout.share(self.mine.machines, self.is_current)

        agreement = self.host.store.agreement
        replaced_index, retry_at = self._proposed
        is_in_flight = replaced_index == agreement.index and self.loop.time() < retry_at
        if not is_in_flight and self._should_propose(agreement):
            self._offer_next(agreement)

    def _should_propose(self, agreement: Agreement) -> bool:
        """Whether this node proposes agreements. The leader does, and in two cases a follower."""
        if agreement.level < LEVEL_MIN:
            # A leader with an older release would stay at this level, where we take no writes. So a
            # follower proposes too, unless all members are known to be as new as we are. We must
            # have caught up, because the level also looks this low while the data are being loaded.
            return self.is_current and (self._leads or not self.is_known(LEVEL))

        # A command that needs a higher level calls `need` only once, on the node that receives it.
        # The leader does not know of that, so the follower repeats its own proposal. It must hear a
        # majority (`+ 1` counts itself), since the proposal leaves out the nodes that it cannot
        # hear.
        active, _ = self._active_programs()
        has_majority = 2 * len(active) > len(self.peers.members) + 1
        return self._leads or (has_majority and self._asked_level > agreement.level)

    def _offer_next(self, agreement: Agreement) -> None:
        if (changed := self._next(agreement)) is not None:
            self._offer(agreement, changed)

    def _next(self, agreement: Agreement) -> Agreement | None:
        """The agreement to propose, or None if the current one is right or has to stay."""
        # A member that has only just joined gets half a second to report, before we propose the
        # first agreement that allows writes.
        if self.why_too_old() or (agreement.level < LEVEL_MIN and self.peers.has_newcomers()):
            return None

        # Go no higher than needed, so that nodes can return to their previous release.
        level = max(agreement.level, LEVEL_MIN)
        wanted_level = LEVEL if self._is_young else self._asked_level
        higher = range(level + 1, wanted_level + 1)
        level = max(filter(self.is_known, higher), default=level)
        return next_agreement(agreement, level, *self._active_programs(), self.host.nid)

    def why_too_old(self) -> str:
        """Why a cluster that is below `LEVEL_MIN` cannot rise to it yet, or ""."""
        if self.host.store.level >= LEVEL_MIN or self._is_young:
            return ""
        if is_converting(self.host.store):
            return "a migration that an earlier release began has yet to finish"
        silent = ", ".join(self.peers.below(LEVEL_MIN))
        return silent and (
            f"the log has the format of release 0.{self.host.store.level}, and some nodes "
            f"({silent}) have not reported that they run 0.{LEVEL_MIN} or later; start, upgrade or "
            "remove them"
        )

    def is_known(self, level: int) -> bool:
        """Whether all members, including absent ones, have reported at least this level."""
        return not self.peers.below(level)

    def _offer(self, agreement: Agreement, changed: Agreement) -> None:
        """Propose to replace `agreement` with `changed`."""
        self._proposed = (agreement.index, self.loop.time() + AGAIN_SECONDS)
        words = [AGREE, agreement.index, changed.encode()]
        # From the level RANDOM_SEEDS on, commands' random numbers depend on a replicated seed. The
        # entry that reaches this level carries the first one.
        if agreement.level < RANDOM_SEEDS <= changed.level:
            words.append(self.owner.new_seed())
        self.owner.write_ahead(words)

        # An older release would accept a level that it does not know, and misread the log. So we
        # add a command that it lacks. It stops there, and the command's name tells it why.
        if changed.level > max(agreement.level, LEVEL_MIN):
            self.owner.write_ahead([NEEDS_RELEASE[changed.level]])

    # For migrations. These methods implement `_commands.upgrades.MigrationHost`.

    def machine_offers(self) -> Mapping[str, NodeOffers]:
        """Return the classes of each active node. An awaited node is listed with none."""
        counted, silent = self._active_programs()
        return {nid: counted.get(nid, UNREPORTED).machines for nid in (*counted, *silent)}

    def propose(self, words: list[Any]) -> None:
        self.owner.write_ahead(words)

    def save(self, saved: Future, path: str) -> bool:
        return self.owner.save_copy(saved, path)

    def switched(self) -> None:
        """Let reads go on, now that a machine's switch to its next version has ended."""
        self.owner.update_serving()

    def overview(self) -> dict[str, Any]:
        """Describe the levels of the cluster and its nodes, and the versions of its handlers."""
        agreement = self.host.store.agreement
        levels = {nid: self.peers.program_of(nid).level for nid in self.peers.members}
        commands = agreement.commands.items()
        return {
            "level": agreement.level,
            "nodes": dict(sorted({**levels, self.host.nid: LEVEL}.items())),
            "handlers": {
                key: handler_version.version
                for key, handler_version in commands
                if isinstance(handler_version, HandlerVersion) and not self.machines.machine_of(key)
            },
            # Checksums of each handler's source, if our preferred version (`[:1]`) is the agreed
            # one.
            "definitions": {
                key: dict(self._functions.definitions.get(key, {}))
                for key, handler_version in commands
                if isinstance(handler_version, HandlerVersion)
                and can(self.mine.offers.get(key, ())[:1], handler_version)
            },
            "stated_versions": {key: self._stated_by_all(key) for key in agreement.commands},
            "refused": {
                key: [*handler_version]
                for key, handler_version in commands
                if not isinstance(handler_version, HandlerVersion)
            },
        }

    def _stated_by_all(self, key: str) -> list[int]:
        """The versions of a handler that every active node declares with `@version`."""
        by_node = [
            {
                handler_version.version
                for handler_version in program.offers.get(key, ())
                if handler_version.stated
            }
            for program in self._active_programs()[0].values()
        ]
        return sorted(set.intersection(*by_node))

    # Choosing the function for a command

    def dispatch(self, target: int, name: str, function: Function) -> Function | RaftException:
        """The function that the log will run for a new write, or the error that refuses it.

        `target` is the worker's offset, and `function` the one in its handler table. If the write
        needs a new agreement, this proposes that too.
        """
        self.refresh()  # first, so that a new agreement precedes this command in the log
        agreement = self.host.store.agreement
        key = key_of(target, name)
        if key not in self.mine.offers:  # a built-in command
            return self.need(level_of(name), name) or function
        if agreement.level < LEVEL_MIN:
            return function  # it waits behind the agreement that raises the level
        if self.machines.machine_of(key):
            return self._dispatch_to_machine(key, function)

        # Our preferred version may not be agreed yet, as when the program has just added the
        # handler. If the next agreement allows the command, we put that into the log ahead of it.
        handler_version = agreement.commands.get(key)
        if not isinstance(handler_version, HandlerVersion) or not can(
            self.mine.offers[key][:1], handler_version
        ):
            changed = self._next(agreement)
            if changed is not None and isinstance(changed.commands.get(key), HandlerVersion):
                self._offer(agreement, changed)
                handler_version = changed.commands[key]
        if isinstance(handler_version, HandlerVersion):
            return self._functions.find(key, handler_version) or refusal(name, [self.host.nid])
        # Here `handler_version` is the tuple of the nodes that lack the command, or None.
        return refusal(name, handler_version or self._nodes_without(key))

    def _dispatch_to_machine(self, key: str, newest: Function) -> Function | RaftException:
        """Like `dispatch`, for a machine's write, which the leader's write pipeline will run."""
        if not self.peers.members and self.machines.is_due:
            # A single node logs its migration before this write, so the new class will run it.
            return newest
        # This is a stated version, so it matches by its number alone.
        active = HandlerVersion(self.machines.active_version(key), 0, True)
        return self.machines.refusal(key) or self._functions.find(key, active) or newest

    def is_computed(self, target: int, name: str) -> bool:
        """Whether one node has run this logged command, so that the others only store its result.

        That is so for the writes of machines, and for the steps of a migration that carry their
        results (COMPUTED_STEP).
        """
        agreement, key = self.host.store.agreement, unpinned(name.lower())
        if target == SYSTEM_TARGET:
            return name == COMPUTED_STEP
        # Our program may lack the machine, so we go by the name: it is in the main worker, has a
        # dot, and is neither a handler nor built in. `unpinned` has removed a version such as "@2".
        return target <= 0 and key not in agreement.commands and is_programs(agreement, key)

    def need(self, level: int, name: str) -> RaftException | None:
        """Propose the level that a command needs, or return why that is not possible yet."""
        agreement = self.host.store.agreement
        if level <= max(agreement.level, LEVEL_MIN):
            return None
        if unknown := self.peers.below(level):
            older = [nid for nid in unknown if self.peers.program_of(nid).level]
            return needs_upgrade(name, older, unknown)
        self._asked_level = max(self._asked_level, level)
        self._offer_next(agreement)
        return None

    def want(self, level: int) -> None:
        """Propose a level as soon as all members are known to have it."""
        self._asked_level = max(self._asked_level, level)
        self.consider()

    def _nodes_without(self, key: str) -> list[str]:
        """The nodes that are not known to have a command."""
        counted, silent = self._active_programs()
        return [*silent, *(nid for nid, program in counted.items() if key not in program.offers)]

    def elsewhere(self, target: int, name: str) -> RaftException | None:
        """The error for a name that this node does not have, if others do."""
        self.refresh()
        key = key_of(target, name.lower())
        counted, _ = self._active_programs()
        if any(key in program.offers for program in counted.values()):
            return refusal(name.lower(), self._nodes_without(key))
        return None

    def logged(self, target: int, name: str, own: Function | None) -> Function | None:
        """The function for a logged command, or None if this node lacks it.

        If the agreement refuses the command, the result is a function that fails on every node.
        `own` is the function in the handler table, which only the subclass in `_legacy` uses.
        """
        agreement = self.host.store.agreement
        if target == SYSTEM_TARGET:
            return self._step(name) if name.startswith(MIGRATE) else SYSTEM.get(name)

        low = name.lower()
        key = key_of(target, low)
        handler_version = agreement.commands.get(key)
        if isinstance(handler_version, HandlerVersion):
            self.used[key] = handler_version.version
            return self._choose(key, handler_version)

        # The agreement has no version, so this is a built-in command, or else it is refused.
        # Commands that act on a client's connection cannot run from the log.
        ours = SPECS.get(low)
        if (
            handler_version is None
            and ours is not None
            and ours.kind != CONNECTION
            and ours.level <= agreement.level
        ):
            return ours.function

        def refused(node: object, words: Words) -> None:
            # Always raise TryAgain, whatever this node's reason is. RAFT.ONCE decides by an error's
            # class whether to store it for retries, so different classes would give the nodes
            # different data. The text may differ.
            raise TryAgain(str(self.machines.refusal(key) or refusal(low, handler_version or ())))

        mark(refused, source=Source.BUILT_IN)
        return refused

    def _step(self, name: str) -> Function:
        """The handler for a step of a migration. Raises CannotApply."""
        function = self.machines.step_handler(name, self.may_accept)
        # The name is MIGRATE, which may be followed by a machine and its version. "" and "0" are
        # the defaults for those two. The applier is inside the entry by now, hence `is_begun`.
        _, machine, version, *_ = *name.split(), "", "0"
        if function is None:
            handler_version = HandlerVersion(int(version), 0, True)
            raise lacking(
                self.host.store.version, f"machine {machine!r}", handler_version, is_begun=True
            )
        if machine:
            self.used[f"{machine}.{MIGRATE}"] = int(version)
        return function

    def is_settling(self) -> bool:
        """Whether some commands may be refused now but become usable shortly.

        That is so while a member has not reported yet, or an agreement is on its way.
        """
        agreement = self.host.store.agreement
        if agreement.level < LEVEL_MIN or self.machines.is_due:
            return True
        silent = set(self._active_programs()[1])
        keys = [key for key in self.mine.offers if not self.machines.machine_of(key)]
        known = [agreement.commands.get(key, ()) for key in keys]
        # Look for a handler that is not listed yet, or is refused only because of awaited nodes.
        return any(
            not isinstance(handler_version, HandlerVersion) and silent.issuperset(handler_version)
            for handler_version in known
        )

    def info(self) -> dict[str, object]:
        """The fields for INFO."""
        processors = {self.peers.program_of(nid).processor for nid in self.peers.members}
        agreement = self.host.store.agreement
        refused = [
            name
            for name, handler_version in agreement.commands.items()
            if not isinstance(handler_version, HandlerVersion)
        ]
        return {
            "level": agreement.level,
            "level_known": LEVEL,
            "machines": self.machines.summaries(),
            **self.machines.standing(),
            "processors": sorted({PROCESSOR, *processors} - {""}),
            "commands_refused": refused[:NAMES_SHOWN],
            "versions_needed": [f"{key}/{self.used[key]}" for key in sorted(self.used)],
        }


# The handlers of the commands that nodes themselves put into the log, under SYSTEM_TARGET.
SYSTEM: Final[dict[str, Function]] = {
    AGREE: do_agree,
    **dict.fromkeys(NEEDS_RELEASE.values(), lambda node, words: None),
    REPAIR: do_repair,
    RESUME: do_resume,
    FULL_CHECK: do_full_check,
    PART: do_part,
    EXTEND: do_extend,
    MEMORY_IS_FULL: do_memory_is_full,
    WATCH: do_watch,
    UNWATCH: do_unwatch,
    EXEC: do_exec,
    COUNT: do_count,
    SHARE: do_share,
    SET_USER: do_change_users,
    DELETE_USERS: do_change_users,
}
