"""Agrees with the other nodes on usable commands, and picks the code for each log entry.

Each node announces its program (`agreement.Program`) every second and after each change. The leader
proposes the resulting agreement (`_commands.state.agreement`). A command that some nodes lack is
refused before it reaches the log.

`foreign` lists agreed commands that this program cannot run. `apply_stall` handles entries that
contain one.

From level 5 on, the writes of machines need no agreement, because only one node runs them. Below it
every node does, so a machine whose code is new or changed waits for that level.

At level 1 the log records no versions. Instead, a small file records the program that the node has
run so far (`_before`). If the program changes, the leader moves the cluster to level 2.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from pyraft_fast._commands.acl.entries import do_change as do_change_users
from pyraft_fast._commands.acl.users import DELETE as DELETE_USERS
from pyraft_fast._commands.acl.users import SET as SET_USER
from pyraft_fast._commands.admin.machine_state import summaries
from pyraft_fast._commands.admin.shared_settings import SHARE, do_share
from pyraft_fast._commands.data.once import is_programs
from pyraft_fast._commands.data.watch_entries import do_exec, do_unwatch, do_watch
from pyraft_fast._commands.spec import CONNECTION, SPECS, Source, declared, level_of, mark
from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.agreement import (
    AGREE,
    LEVEL,
    MACHINES,
    SYSTEM_OFFSET,
    Agreement,
    Lacking,
    Meaning,
    key_of,
    plain_value,
    read_agreement,
    read_value,
    unpinned,
)
from pyraft_fast._commands.state.computed import PART, do_part
from pyraft_fast._commands.state.databases import COUNT, COUNT_FIRST, do_count
from pyraft_fast._commands.state.repairs import REPAIR, do_repair
from pyraft_fast._commands.state.store import Context
from pyraft_fast._commands.state.ttl_pause import EXTEND, do_extend
from pyraft_fast._commands.state.watches import EXEC, UNWATCH, WATCH
from pyraft_fast._commands.upgrades import (
    COMPUTED_STEP,
    MIGRATE,
    MachineVersions,
    NodeOffers,
    early_pin,
    is_converting,
)
from pyraft_fast._commands.words import Words
from pyraft_fast._limits import DIGESTS_BYTES_MAX
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.link.memory_status import MemoryStatus
from pyraft_fast._server.upgrades.agreement import (
    LEGACY,
    Commands,
    Program,
    agree,
    can,
    decode,
    encode,
    fitting,
)
from pyraft_fast._server.upgrades.programs import Function, Functions, lacking
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK, Disk
from pyraft_fast._storage.small_files import read_small, write_small
from pyraft_fast.errors import ProtocolError, RaftException, TryAgain
from pyraft_fast.future import Future

logger = logging.getLogger(__name__)

SILENT_SECONDS: Final = 10.0  # before a silent node is left out of agreements
LEGACY_SECONDS: Final = 3.0  # of digests without a program, before a node counts as level 1
SHIFT_SECONDS: Final = 3.0  # for which a reported clock is valid
MEMORY_SECONDS: Final = 3.0  # for which reported memory use is valid
AGAIN_SECONDS: Final = 2.0  # before a proposal is repeated
NAMES_SHOWN: Final = 10


@dataclass(slots=True)
class VersionOwner:
    """Callbacks into the other parts of a shard. The defaults serve where there is no cluster."""

    write_ahead: Callable[[list[Any]], None] = lambda words: None
    send_note: Callable[[str, bytes], None] = lambda nid, note: None
    update_loading: Callable[[], None] = lambda: None
    update_serving: Callable[[], None] = lambda: None
    agreement_changed: Callable[[], None] = lambda: None
    peer_memory_changed: Callable[[], object] = lambda: None
    save_copy: Callable[[Future, str], bool] = lambda saved, path: False  # `MigrationHost.save`
    describe: Callable[[Program], Program] = lambda program: program  # adds clock and memory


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


def do_agree(node: Context, words: Words) -> bool:
    """Apply `AGREE index agreement`, if the current agreement is still that of entry `index`."""
    store = node.store
    if store.agreement.index != words[1]:
        return False  # it was made without knowing the newest one
    agreement = read_agreement(words[2])
    is_rising = store.level < rules.COMPUTED_WRITES <= agreement.level
    if is_rising and is_converting(store):
        return False  # the two levels convert items in different ways
    store.agree(agreement._replace(index=store.version))
    return True


class Versions:
    """One node's side of the agreement. Loop thread only, except for `changed`."""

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
        self._path = names.joined(folder, names.program_name(host.nid))
        self._cluster = 0
        self._before: dict[str, Meaning] = {}
        self.loop = loop
        self.owner = owner
        self._functions = Functions(host.worker_map)
        self.mine = Program(LEVEL, {})
        self.foreign: dict[str, Meaning] = {}  # agreed on, and not in this program
        self.accepts_changes = False  # run the log through changed code, whatever it does
        self.is_lenient = False  # the same in a cluster, until this node has caught up
        self.accepted: dict[str, Meaning] = {}  # commands that were accepted with changed code
        self._leads = False
        self.databases = COUNT_FIRST  # how many this node's settings ask for
        self._is_young = False  # the cluster was founded after this node started
        self.used: dict[str, int] = {}  # versions used in the log since the newest snapshot
        self._others: dict[str, float] = {}  # the other members, and when we learned of them
        self._received: dict[str, tuple[Program, float]] = {}
        self._mute: dict[str, float] = {}  # since when each node has sent only digests
        self._is_stale = True  # a table changed since `refresh`
        self._proposed = (-1, 0.0)  # the agreement that it builds on, and when to retry
        self._asked_level = 1
        self._warned: set[str] = set()
        self.folder = folder
        self.has_migrated = False  # a step was applied; the shard resets it
        machines = getattr(host, "machines", None)
        self.machines: MachineVersions = (
            MachineVersions() if machines is None else machines.versions
        )
        self.machines.attach(self)
        self.executor = self.machines.executor

    @property
    def has_others(self) -> bool:
        """Whether the cluster has other members."""
        return bool(self._others)

    @property
    def may_accept(self) -> bool:
        """Whether the log may run with other results than it had before."""
        return self.is_lenient or (self.accepts_changes and not self._others)

    # What the log means at level 1

    def begin(self, cluster: int) -> None:
        """Load the record of which program has run this cluster's log."""
        self._cluster = cluster
        match read_small(self._path, self._disk):
            case [int(noted), dict(commands)] if noted == cluster != 0:
                with contextlib.suppress(TypeError, ValueError):
                    meaning = {str(name): read_value(value) for name, value in commands.items()}
                    self._before = {
                        name: agreed
                        for name, agreed in meaning.items()
                        if isinstance(agreed, Meaning) and not self.machines.machine_of(name)
                    }
        self.find_foreign()

    def _keep(self) -> None:
        """Note the commands that are new to the log."""
        new = {name: offer[0].at(1) for name, offer in self.mine.offers.items()}
        if (
            self.host.store.level < rules.AGREEMENTS
            and self._cluster
            and new.keys() - self._before.keys()
        ):
            self._before = {**new, **self._before}
            meaning = {name: plain_value(agreed) for name, agreed in self._before.items()}
            write_small(self._path, [self._cluster, meaning], self._disk)

    def forget_before(self) -> None:
        """Run the log with the current program, as the other nodes' older release does."""
        self._before = {}
        self.find_foreign()

    @property
    def has_new_others(self) -> bool:
        """Whether any other member is known to support agreements."""
        return any(program.level >= rules.AGREEMENTS for program, _ in self._received.values())

    def _in_force(self) -> Mapping[str, Meaning | Lacking]:
        agreement = self.host.store.agreement
        return self._before if agreement.level < rules.AGREEMENTS else agreement.commands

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
        offers = self._functions.scan()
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

    def agreed(self) -> None:
        """React to a new agreement."""
        self.find_foreign()
        if self._leads and self.mine.machines:
            self.loop.call_soon(self._follow_up)
        self._count_databases()
        self.owner.agreement_changed()

    def _examine_machines(self) -> NodeOffers:
        with self.host.data_lock:  # a thread of the program may be reading them
            return self.machines.examine()

    def find_foreign(self) -> None:
        """Recompute `foreign` after a change to the program or the agreement."""
        machines = self._examine_machines()
        if machines != self.mine.machines:
            self.mine = self.mine._replace(machines=machines)
            self.announce()
        for conflict in self.machines.conflicts():
            self._warn(f"{conflict}. Its commands are refused")
        for warning in self.machines.warnings():
            self._warn(warning)
        before = bool(self.foreign)
        self.foreign.clear()  # in place, because the applier holds a reference
        for key, meaning in self._in_force().items():
            if isinstance(meaning, Meaning) and self._find(key, meaning) is None:
                self.foreign[key] = meaning
                versions = [meaning.version for meaning in self.mine.offers.get(key, ())]
                if meaning.version in versions and self._fits(key, meaning):
                    self._warn(
                        f"handler {key!r} has changed since the log was written, but still has "
                        f"version {meaning.version}: its logged commands will not run with the new "
                        "code; if it changes the data differently, give it a new version"
                    )
        if before != bool(self.foreign):
            self.owner.update_loading()

    def _fits(self, key: str, meaning: Meaning) -> bool:
        """False for the command of a class that does not fit the stored state."""
        offer = self.mine.machines.get(self.machines.machine_of(key), {}).get(meaning.version)
        return offer is None or offer.is_usable or self.host.store.level < rules.MACHINE_CATALOG

    def _find(self, key: str, meaning: Meaning) -> Function | None:
        """The function for the agreed version of a command, or None."""
        function = self._functions.find(key, meaning) if self._fits(key, meaning) else None
        if function is None and self.may_accept:
            function = self._functions.newest(key)
            if function is not None:
                self.accepted[key] = meaning
        return function

    # Others

    def members(self, members: Members) -> None:
        """The membership changed."""
        self._cluster = members.cluster or self._cluster
        now = self.loop.time()
        nids = {member.nid for member in members.members} - {self.host.nid}
        self._others = {nid: self._others.get(nid, now) for nid in nids}
        self._received = {nid: received for nid, received in self._received.items() if nid in nids}
        self.announce()

    def announce(self) -> None:
        """Announce this node's program, clock and memory use."""
        if self._others:
            self.owner.send_note("", encode(self.owner.describe(self.mine)))

    def level_of(self, nid: str) -> int:
        """The level that another member knows, or 0 if it has not reported."""
        return self._received[nid][0].level if nid in self._received else 0

    def reachable(self, level: int) -> list[str]:
        """The other members that reported recently and know this level."""
        return [nid for nid in self.fills() if self._received[nid][0].level >= level]

    def shifts(self) -> dict[str, int]:
        """The clock shifts that other members reported recently; see `clocks`."""
        now = self.loop.time()
        return {
            nid: program.shift_ms
            for nid, (program, at) in self._received.items()
            if program.shift_ms is not None and now - at < SHIFT_SECONDS
        }

    def fills(self) -> dict[str, tuple[MemoryStatus, float]]:
        """Other members' recent memory reports, with their times; see `memory`."""
        now = self.loop.time()
        return {
            nid: (program.memory, at)
            for nid, (program, at) in self._received.items()
            if now - at < MEMORY_SECONDS
        }

    def propose_shift(self, shift_ms: int) -> None:
        """Correct the distance between the log's clock and the members' wall clocks."""
        agreement = self.host.store.agreement
        self._offer(agreement, agreement._replace(shift_ms=shift_ms))

    def receive(self, nid: str, note: bytes) -> bool:
        """Handle a note from another node. Returns False if it is about digests."""
        now = self.loop.time()
        try:
            program = decode(note)
        except ProtocolError as error:
            logger.warning("node %s: %s", nid, error)
            return True
        if program is None:
            self.on_digest(nid)
            return False
        before = self._received.get(nid)
        self._mute.pop(nid, None)
        self._received[nid] = (program, now)
        if (LEGACY if before is None else before[0]).memory.is_full != program.memory.is_full:
            self.owner.peer_memory_changed()
        if before is None or before[0][:2] != program[:2] or before[0].machines != program.machines:
            if before is None:
                self.announce()  # it may have just started, and be waiting for our note
            self._compare(nid, program)
            self._follow_up()
        return True

    def on_digest(self, nid: str) -> None:
        """Treat a node as level 1 if it keeps sending digests but no program."""
        now, announced = self.loop.time(), self._received.get(nid)
        if announced is not None and now - announced[1] <= LEGACY_SECONDS:
            return
        if now - self._mute.setdefault(nid, now) > LEGACY_SECONDS:
            self._received[nid] = (LEGACY, now)

    def _compare(self, nid: str, program: Program) -> None:
        """Warn about different code under the same stated version, which nothing else checks."""
        is_computed = self.host.store.level >= rules.COMPUTED_WRITES
        for name, offer in program.offers.items():
            if is_computed and self.machines.machine_of(name):
                continue
            mine = {meaning.version: meaning for meaning in self.mine.offers.get(name, ())}
            for theirs in offer:
                own = mine.get(theirs.version)
                if own is not None and not own.has_code_of(theirs):
                    self._warn(
                        f"handler {name!r} has different code on node {nid}, but the same version "
                        f"{theirs.version}: if it changes the data differently, "
                        "give it a new version"
                    )

    def _warn(self, text: str) -> None:
        if text not in self._warned:
            self._warned.add(text)
            self.host.log_warn(text)

    def _counted(self) -> tuple[dict[str, Program], Lacking]:
        """The programs of the active nodes, and the nodes that we are still waiting for."""
        now, level = self.loop.time(), self.host.store.agreement.level
        counted = {self.host.nid: self.mine}
        silent = []
        for nid, since in self._others.items():
            announced = self._received.get(nid)
            if announced is None:
                if now - since < SILENT_SECONDS:
                    silent.append(nid)
            elif now - announced[1] < SILENT_SECONDS and announced[0].level >= level:
                counted[nid] = announced[0]
        return counted, tuple(sorted(silent))

    # Agreeing

    def lead(self, leads: bool, is_young: bool) -> None:
        """Set whether this node leads. A newly founded cluster (`is_young`) gets the top level."""
        self._leads, self._is_young = leads, is_young
        if self._asked_level > self.host.store.level:  # repeat that ahead of the waiting writes
            self._proposed = (-1, 0.0)
        self._keep()
        if self.mine.machines:
            self.find_foreign()  # the log may have filled a field that this class cannot read
        if leads and not self._others and self.machines.is_due:
            # The agreement that the migration needs is proposed last, and so goes in front of it.
            self.machines.drive(True)
            self._proposed = (-1, 0.0)
        self._follow_up()

    def _follow_up(self) -> None:
        """Propose the migrations and the agreement that are due. Not while an entry is applied."""
        if not self._leads or self.host.store.level >= rules.MACHINE_CATALOG:
            self.machines.drive(self._leads)
        self.consider()

    def tick(self) -> None:
        """Do the periodic work, about once a second."""
        if self.mine.machines:
            self.find_foreign()
        self.announce()
        self._follow_up()
        self._count_databases()

    def _count_databases(self) -> None:
        """As leader, replicate the configured number of databases, which all nodes must share."""
        store = self.host.store
        differs = store.databases.count != self.databases
        if self._leads and differs and store.level >= rules.DATABASES:
            self.owner.write_ahead([COUNT, self.databases])

    def consider(self) -> None:
        """As leader, propose a new agreement if the nodes' programs call for one.

        Any node that hears a majority repeats its request for a level. The first one expires if
        there is no leader, and a command that was admitted once does not ask again.
        """
        agreement = self.host.store.agreement
        is_asking = self._asked_level > agreement.level
        if not (self._leads or (is_asking and 2 * len(self._counted()[0]) > len(self._others) + 1)):
            return
        if self._proposed[0] == agreement.index and self.loop.time() < self._proposed[1]:
            return
        changed = self._next(agreement)
        if changed is not None:
            self._offer(agreement, changed)

    def _next(self, agreement: Agreement) -> Agreement | None:
        """The agreement to propose, or None if the current one is right."""
        commands = self._agree(agreement.level)
        wanted = LEVEL if self._is_young else self._asked_level
        if self.host.store.databases.enter(MACHINES).data:
            wanted = max(wanted, rules.MACHINE_CATALOG)
        if agreement.level < rules.COMPUTED_WRITES and self.is_known(rules.COMPUTED_WRITES):
            if is_converting(self.host.store):
                wanted = min(wanted, agreement.level)
            elif self.machines.is_due or self._changed_writes(self._counted()[0]):
                wanted = max(wanted, rules.COMPUTED_WRITES)
        apart = any(not isinstance(meaning, Meaning) for meaning in commands.values()) or any(
            not can(self.mine.offers.get(key, ())[:1], meaning)
            for key, meaning in self._before.items()
        )
        if apart:
            wanted = max(wanted, rules.AGREEMENTS)
        # Go no higher than needed, so that nodes can return to their previous release.
        higher = range(agreement.level + 1, wanted + 1)
        level = max(filter(self.is_known, higher), default=agreement.level)
        if level < rules.AGREEMENTS or (
            level == agreement.level and commands == agreement.commands
        ):
            return None
        return agreement._replace(level=level, commands=self._agree(level))

    def _agree(self, level: int) -> Commands:
        """The meanings that commands should have at a level."""
        counted, silent = self._counted()
        named = {name for program in counted.values() for name in program.machines}
        versions = {name: self.machines.stored_version(name) for name in named}
        keys = {key for program in counted.values() for key in program.offers}
        stored = {key: versions[name] for key in keys if (name := self._machine_of(key)) in named}
        programs = {nid: fitting(program, stored, level) for nid, program in counted.items()}
        now = self.host.store.agreement.commands
        if level >= rules.COMPUTED_WRITES:
            now = {
                key: meaning for key, meaning in now.items() if self._machine_of(key) not in named
            }
        commands = agree(now, programs, silent, self.host.nid)
        # An older release has checked that the code is deterministic, if it runs that code too.
        is_checked = any(program.level < rules.COMPUTED_WRITES for program in counted.values())
        if level < rules.COMPUTED_WRITES and not is_checked:
            older = tuple(sorted(self._older(rules.COMPUTED_WRITES))) or (self.host.nid,)
            commands.update(dict.fromkeys(self._changed_writes(counted) & commands.keys(), older))
        return commands

    def _changed_writes(self, programs: Mapping[str, Program]) -> set[str]:
        """The writes of machines that some node has with other code than the log has run."""
        agreed, found = self.host.store.agreement.commands, set()
        in_use = {
            self._machine_of(key) for key, meaning in agreed.items() if isinstance(meaning, Meaning)
        }
        for program in programs.values():
            for key, offer in program.offers.items():
                meaning, machine = agreed.get(key), self._machine_of(key)
                is_ours = machine in in_use and self.machines.is_built_in(key)
                if is_ours and not isinstance(meaning, Meaning):
                    continue  # a write that came with this release must not close the way back
                if machine in program.machines and not (
                    isinstance(meaning, Meaning)
                    and any(self._is_unchanged(key, offered, meaning) for offered in offer)
                ):
                    found.add(key)
        return found

    def _is_unchanged(self, key: str, offered: Meaning, agreed: Meaning) -> bool:
        is_trusted = offered.has_code_of(agreed) or self.machines.is_built_in(key)
        return is_trusted and offered.is_same(agreed)

    def _machine_of(self, key: str) -> str:
        """The machine of a write command; judged by its name if only other nodes have it."""
        return self.machines.machine_of(key) if key in self.mine.offers else key.rpartition(".")[0]

    def is_known(self, level: int) -> bool:
        """Whether all members, including absent ones, have reported at least this level."""
        return not self._older(level)

    def _older(self, level: int) -> list[str]:
        """The members that are not known to know that level."""
        unknown = (LEGACY, 0.0)
        return [nid for nid in self._others if self._received.get(nid, unknown)[0].level < level]

    def _offer(self, agreement: Agreement, changed: Agreement) -> None:
        self._proposed = (agreement.index, self.loop.time() + AGAIN_SECONDS)
        self.owner.write_ahead([AGREE, agreement.index, changed.encode()])

    # For migrations; see `upgrades.MigrationHost`

    def machine_offers(self) -> Mapping[str, NodeOffers]:
        counted, silent = self._counted()
        return {nid: counted.get(nid, LEGACY).machines for nid in (*counted, *silent)}

    def propose(self, words: list[Any]) -> None:
        self.owner.write_ahead(words)

    def save(self, saved: Future, path: str) -> bool:
        return self.owner.save_copy(saved, path)

    def switched(self) -> None:
        self.owner.update_serving()

    def overview(self) -> dict[str, Any]:
        agreement = self.host.store.agreement
        levels = {nid: self.level_of(nid) for nid in self._others}
        commands = agreement.commands.items()
        return {
            "level": agreement.level,
            "nodes": dict(sorted({**levels, self.host.nid: LEVEL}.items())),
            "handlers": {
                key: meaning.version
                for key, meaning in commands
                if isinstance(meaning, Meaning) and not self.machines.machine_of(key)
            },
            "refused": {
                key: [*meaning] for key, meaning in commands if not isinstance(meaning, Meaning)
            },
        }

    # What a command means

    def dispatch(self, offset: int, name: str, function: Function) -> Function | RaftException:
        """The function that the log will run for a new write, or the error that refuses it."""
        self.refresh()  # first, so that a new agreement precedes this command in the log
        agreement = self.host.store.agreement
        level = declared(function).level if declared(function).machine else 1
        if agreement.level < rules.AGREEMENTS and level_of(name) == level == 1:
            return function
        if level > agreement.level:  # a program's command on a cluster that is upgraded
            error = self._ask(level, name)
            if error is not None:
                return error
        key = key_of(offset, name)
        if key not in self.mine.offers:
            return self.need(max(level, level_of(name)), name) or function
        meaning, is_machine = agreement.commands.get(key), bool(self.machines.machine_of(key))
        if is_machine and agreement.level >= rules.COMPUTED_WRITES:
            return self._computed(key, function)
        if not isinstance(meaning, Meaning) or not can(self.mine.offers[key][:1], meaning):
            changed = self._next(agreement)  # the entry in front of this command may allow it
            now = None if changed is None else changed.commands.get(key)
            if changed is not None and is_machine and changed.level >= rules.COMPUTED_WRITES:
                self._offer(agreement, changed)
                return self._computed(key, function)
            if changed is not None and isinstance(now, Meaning):
                self._offer(agreement, changed)
                meaning = now
        if not self._others and is_machine and self.machines.is_due:
            return function  # the migration goes into the log first, or the log refuses this
        if isinstance(meaning, Meaning):
            error = (
                self.machines.refusal(key, meaning.version)
                if agreement.level >= rules.AGREEMENTS
                else None
            )
            return error or self._functions.find(key, meaning) or refusal(name, [self.host.nid])
        return self._refusal(key, name, meaning or self._without(key))

    def _computed(self, key: str, newest: Function) -> Function | RaftException:
        """`dispatch` for a write that the stage will run."""
        if not self._others and self.machines.is_due:
            return newest  # the migration goes into the log first
        active = Meaning(self.machines.active_version(key), 0, True)
        return self.machines.refusal(key) or self._functions.find(key, active) or newest

    def is_computed(self, offset: int, name: str) -> bool:
        """Whether a logged command stands for a result in its entry's header."""
        agreement, key = self.host.store.agreement, unpinned(name.lower())
        if offset == SYSTEM_OFFSET:
            return name == COMPUTED_STEP
        return offset <= 0 and key not in agreement.commands and is_programs(agreement, key)

    def _refusal(self, key: str, name: str, nids: Iterable[str]) -> RaftException:
        """The error for a write that is not agreed on, because of the state or of these nodes."""
        error, machine = self.machines.refusal(key), self.machines.machine_of(key)
        version = self.machines.stored_version(machine) if machine else 0
        for nid in nids if version and error is None else ():
            known = self._received.get(nid, (LEGACY,))[0].machines.get(machine, {})
            if known and not (version in known and known[version].is_usable):
                what = (
                    "does not fit its data" if version in known else f"knows {str([*known])[1:-1]}"
                )
                return TryAgain(
                    f"'{name}' was not executed: {machine} has version {version}; the program on "
                    f"node {nid} {what}"
                )
        return error or refusal(name, nids)

    def need(self, level: int, name: str) -> RaftException | None:
        """Propose the level that a command needs, or return why that is not possible yet."""
        agreement = self.host.store.agreement
        if level <= agreement.level:
            return None
        error = self._ask(level, name)
        changed = None if error is not None else self._next(agreement)
        if changed is not None:
            self._offer(agreement, changed)
        return error

    def want(self, level: int) -> None:
        """Propose a level as soon as all members are known to have it."""
        self._asked_level = max(self._asked_level, level)
        self.consider()

    def _ask(self, level: int, name: str) -> RaftException | None:
        """Request this level for the next agreement, or return why that is not possible yet."""
        unknown = sorted(self._older(level))
        if unknown:
            return needs_upgrade(name, [nid for nid in unknown if nid in self._received], unknown)
        self._asked_level = max(self._asked_level, level)
        return None

    def _without(self, key: str) -> list[str]:
        """The nodes that are not known to have a command."""
        counted, silent = self._counted()
        return [*silent, *(nid for nid, program in counted.items() if key not in program.offers)]

    def elsewhere(self, offset: int, name: str) -> RaftException | None:
        """The error for a name that this node does not have, if others do."""
        self.refresh()
        key = key_of(offset, name.lower())
        counted, _ = self._counted()
        if any(key in program.offers for program in counted.values()):
            return refusal(name.lower(), self._without(key))
        return None

    def logged(self, offset: int, name: str, own: Function | None) -> Function | None:
        """The function for a logged command, or None if this node lacks it.

        `own` is the function in the handler table.
        """
        agreement = self.host.store.agreement
        if offset == SYSTEM_OFFSET:
            return self._step(name) if name.startswith(MIGRATE) else SYSTEM.get(name)
        if agreement.level < rules.AGREEMENTS:
            before = self._before.get(key_of(offset, name.lower()))
            return own if before is None else self._find(key_of(offset, name.lower()), before)
        low = name.lower()
        key = key_of(offset, low)
        meaning = agreement.commands.get(key)
        is_early = not offset and key != low and agreement.level < rules.MACHINE_CATALOG
        if isinstance(meaning, Meaning) and not is_early:
            self.used[key] = meaning.version
            return self._find(key, meaning)
        ours = SPECS.get(low)
        if (
            meaning is None
            and ours is not None
            and ours.kind != CONNECTION
            and ours.level <= agreement.level
        ):
            return ours.function

        def refused(node: object, words: Words) -> None:
            if is_early or isinstance(meaning, Meaning):
                raise early_pin(agreement, low)
            # The text may differ between nodes, but not the class: RAFT.ONCE acts on it.
            raise TryAgain(str(self._refusal(key, low, meaning or ())))

        mark(refused, source=Source.BUILT_IN)
        return refused

    def _step(self, name: str) -> Function:
        """The handler for a step of a migration. Raises CannotApply."""
        function = self.machines.step(name, self.may_accept)
        _, machine, version, *_ = *name.split(), "", "0"
        if function is None:
            meaning = Meaning(int(version), 0, True)
            raise lacking(self.host.store.version, f"machine {machine!r}", meaning, is_begun=True)
        if machine:
            self.used[f"{machine}.{MIGRATE}"] = int(version)
        self.has_migrated = True
        return function

    def is_settling(self, is_young: bool) -> bool:
        """Whether some commands may be refused now but become usable shortly.

        That is so while a member has not reported yet, or an agreement is on its way. At level 1,
        an existing cluster (not `is_young`) makes no agreement until a new feature is used.
        """
        if not self.mine.offers:
            return False
        if self.machines.is_due:
            return True
        agreement = self.host.store.agreement
        silent = set(self._counted()[1])
        if agreement.level < rules.AGREEMENTS:
            return is_young and silent.issuperset(self._older(rules.AGREEMENTS))
        keys = [key for key in self.mine.offers if self.machines.refusal(key) is None]
        if agreement.level >= rules.COMPUTED_WRITES:
            keys = [key for key in keys if not self.machines.machine_of(key)]
        known = [agreement.commands.get(key, ()) for key in keys]
        return any(
            not isinstance(meaning, Meaning) and silent.issuperset(meaning) for meaning in known
        )

    def info(self) -> dict[str, object]:
        """The fields for INFO."""
        agreement = self.host.store.agreement
        refused = [
            name for name, meaning in agreement.commands.items() if not isinstance(meaning, Meaning)
        ]
        return {
            "level": agreement.level,
            "level_known": LEVEL,
            "machines": summaries(self.host),
            "commands_refused": refused[:NAMES_SHOWN],
            "versions_needed": [f"{key}/{self.used[key]}" for key in sorted(self.used)],
        }


SYSTEM: Final[dict[str, Function]] = {
    AGREE: do_agree,
    REPAIR: do_repair,
    PART: do_part,
    EXTEND: do_extend,
    WATCH: do_watch,
    UNWATCH: do_unwatch,
    EXEC: do_exec,
    COUNT: do_count,
    SHARE: do_share,
    SET_USER: do_change_users,
    DELETE_USERS: do_change_users,
}
