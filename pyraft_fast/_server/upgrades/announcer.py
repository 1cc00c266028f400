"""Tells the other nodes what this program can run, and keeps track of what theirs can."""

import asyncio
import os
from typing import Final

from pyraft_fast._base.limits import NOTE_BYTES_MAX
from pyraft_fast._commands.upgrades import (
    MachineVersions,
    NodeOffers,
    RetiredMachines,
    VersionedMachines,
)
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.upgrades.agreement import (
    Offers,
    Program,
    encode,
    without_names,
    without_sources,
)
from pyraft_fast._server.upgrades.owner import VersionOwner
from pyraft_fast._server.upgrades.peers import UNREPORTED, PeerPrograms
from pyraft_fast._server.upgrades.programs import Functions
from pyraft_fast._server.upgrades.rollout import Rollout
from pyraft_fast._store.agreement import (
    LEVEL,
    Lacking,
)

NOTE_SPARE_BYTES: Final = 4096  # kept free in an announcement for its other fields
PROCESSOR: Final = os.uname().machine.replace("arm64", "aarch64")  # macOS has another name for it


def _fits_into_note(offers: Offers) -> bool:
    return len(encode(Program(LEVEL, offers))) <= NOTE_BYTES_MAX - NOTE_SPARE_BYTES


class Announcer:
    """The programs of all nodes, including this one. Every change to `mine` is announced."""

    def __init__(self, host: Host, loop: asyncio.AbstractEventLoop, owner: VersionOwner) -> None:
        self._host = host
        self._loop = loop
        self._owner = owner
        self._warned: set[str] = set()
        self.functions = Functions(host.worker_map)
        self.mine = Program(LEVEL, {})  # our announcement; LEVEL is the highest that we know
        self.peers = PeerPrograms(loop.time)
        self.voters: frozenset[str] = frozenset()  # their ids, which may include ours
        self.is_current = False  # the node has caught up with the log
        self.saved_level = 0  # as in `Program`

        machines: VersionedMachines | None = getattr(host, "machines", None)  # optional in a `Host`
        self.machines = MachineVersions() if machines is None else machines.versions
        self.rollout = Rollout(
            self.machines.releases, self.peers, loop.time, owner.send_note, self.warn
        )

    @property
    def has_others(self) -> bool:
        """Whether the cluster has other members."""
        return bool(self.peers.members)

    def set_current(self, is_current: bool) -> None:
        self.is_current = is_current

    def set_saved_level(self, level: int) -> None:
        if level != self.saved_level:
            self.saved_level = level
            self.announce()

    # This program

    def scan(self) -> Offers:
        """Read the handler tables, and return as much detail as fits into one note."""
        offers = self.functions.scan()
        if not _fits_into_note(offers):
            offers = without_names(offers)
            self.warn("this program has so many handlers that their code is compared less exactly")
        if not _fits_into_note(offers):
            offers = without_sources(offers)
            self.warn("this program has so many handlers that only the code they name is compared")
        return offers

    def offer(self, offers: Offers) -> bool:
        """Announce new offers. Returns False if they are too many, which stops the node."""
        self.mine = Program(LEVEL, offers, machines=self._examine_machines())
        if len(encode(self.mine)) > NOTE_BYTES_MAX:
            self._host.fail(
                f"this program has {len(offers)} write commands of its own, more than nodes "
                "can list to each other: shorten their names, or merge some of them",
                1,
            )
            return False
        self.announce()
        return True

    def retire_machines(self) -> None:
        """Become a node whose program has no machines. Their stored data stay as they are."""
        machines, worker = self.machines, self._host.worker_map[0]
        self.machines = RetiredMachines(machines)
        self._loop.call_soon(machines.drive, False)  # an entry is being applied now

        # Drop the classes and their commands in one step. An announcement with only the commands
        # would make the leader take them for plain handlers.
        offers = {key: one for key, one in self.mine.offers.items() if not machines.machine_of(key)}
        self.mine = Program(LEVEL, offers)
        for name in [spec.name for spec in worker.table.own_specs() if spec.machine]:
            del worker.handler[name]
        self.announce()

    def _examine_machines(self) -> NodeOffers:
        with self._host.data_lock:  # a thread of the program may be reading them
            return self.machines.examine()

    def update_machines(self) -> None:
        """Compare our classes with the stored machines, and announce any change."""
        machines = self._examine_machines()
        if machines != self.mine.machines:
            self.mine = self.mine._replace(machines=machines)
            self.announce()
        self.warn_conflicts()
        for warning in self.machines.warnings():
            self.warn(warning)

    # The other nodes

    def members(self, members: Members) -> None:
        """Take over a new membership, and announce this node to it."""
        self.peers.set_members(
            member.nid for member in members.members if member.nid != self._host.nid
        )
        self.voters = frozenset(member.nid for member in members.members if member.role == "voter")
        self.announce()

    def announce(self) -> None:
        """Announce this node's program, clock and memory use."""
        if self.peers.members:
            program = self._owner.describe(self.mine)
            program = program._replace(
                unheard=self.unheard(), processor=PROCESSOR, saved_level=self.saved_level
            )
            self._owner.send_note("", encode(program))
        self.rollout.share(self.mine.machines, self.is_current, again=True)

    def start_times(self) -> dict[str, int]:
        """The `Program.started_ms` of every member, including this one."""
        others = {nid: self.peers.program_of(nid).started_ms for nid in self.peers.members}
        return {**others, self._host.nid: self._owner.describe(self.mine).started_ms}

    def unheard(self) -> tuple[str, ...]:
        """Return the members that we have not heard from, and that should reply at once.

        The first writes of machines depend on the members' classes, and should not have to wait a
        second for the regular announcements. A program without machines asks nobody.
        """
        # Levels start at 1, so only members that have never reported are below it.
        return tuple(self.peers.below(1)) if self.mine.machines else ()

    def receive_outline(self, nid: str, note: bytes) -> None:
        """Take the outline of another node's classes. Raises ProtocolError."""
        self.rollout.receive(nid, note)
        self.share_outline()

    def share_outline(self) -> None:
        self.rollout.share(self.mine.machines, self.is_current)

    def receive(self, nid: str, program: Program) -> bool:
        """Take another node's announcement, and return whether its program has changed."""
        before = self.peers.program_of(nid)
        self.peers.receive(nid, program)
        if program.processor not in ("", PROCESSOR):
            self.warn(
                f"node {nid} runs on {program.processor}, and this node on {PROCESSOR}. Scripts "
                "and handlers may compute different numbers on them, and are then suspended; "
                "move all nodes to one kind of processor"
            )
        if before.memory.is_full != program.memory.is_full:
            self._owner.peer_memory_changed()

        has_other_classes = before.machines != program.machines
        if has_other_classes:
            self.rollout.forget(nid)
        if before is UNREPORTED or has_other_classes or self._host.nid in program.unheard:
            self.announce()  # it may have just started, and be waiting for our note
        if has_other_classes or (before.level, before.offers) != (program.level, program.offers):
            self._warn_of_other_code(nid, program)
            return True
        return False

    def active_programs(self) -> tuple[dict[str, Program], Lacking]:
        """The programs of the active nodes, and the nodes that we are still waiting for."""
        programs, silent = self.peers.active(self._host.store.level)
        return {self._host.nid: self.mine, **programs}, silent

    def nodes_without(self, key: str) -> list[str]:
        """The nodes that are not known to have a command."""
        counted, silent = self.active_programs()
        return [*silent, *(nid for nid, program in counted.items() if key not in program.offers)]

    # Warnings

    def _warn_of_other_code(self, nid: str, program: Program) -> None:
        """Warn about different code under the same stated version, which nothing else checks."""
        for name, offer in program.offers.items():
            if self.machines.machine_of(name):
                continue
            mine = self.mine.offers.get(name, ())
            for theirs in offer:
                has_number = any(own.version == theirs.version for own in mine)
                if has_number and not self.functions.has_code(name, theirs):
                    self.warn(
                        f"handler {name!r} has different code on node {nid}, but the same version "
                        f"{theirs.version}: if it changes the data differently, "
                        "give it a new version"
                    )

    def warn_conflicts(self) -> None:
        """Log the ways in which this program's classes do not fit the stored machines.

        We wait until the node has caught up, since a replay passes through outdated schemas.
        """
        if not self.is_current:
            return
        for conflict in self.machines.conflicts():
            self.warn(f"{conflict}. Its commands are refused")

    def warn(self, text: str) -> None:
        """Log a warning, once for each text."""
        if text not in self._warned:
            self._warned.add(text)
            self._host.log_warn(text)
