"""Keeps announcing, agreeing and choosing in step, and admits new writes of the program."""

import asyncio
import contextlib
from typing import Final

from pyraft_fast._commands.spec import level_of
from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._server.host import Host
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._server.upgrades.agreement import (
    Offers,
    can,
    decode,
)
from pyraft_fast._server.upgrades.announcer import PROCESSOR, Announcer
from pyraft_fast._server.upgrades.chooser import Chooser, refusal
from pyraft_fast._server.upgrades.negotiator import Negotiator
from pyraft_fast._server.upgrades.owner import VersionOwner
from pyraft_fast._server.upgrades.programs import Function
from pyraft_fast._store.agreement import (
    LEVEL,
    LEVEL_MIN,
    UNFINISHED_UPGRADE,
    HandlerVersion,
    key_of,
)
from pyraft_fast._store.rules import COMPUTED_WRITES
from pyraft_fast.errors import RaftException, TryAgain

NAMES_SHOWN: Final = 10


class Versions:
    """One node's side of the agreement. Loop thread only, except for `changed`.

    A change to the program reaches the other nodes and the log before any write that needs it.
    """

    # A subclass in `_legacy` replaces this, to replay the logs of old releases.
    chooser_class = Chooser

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        system: System,
        state: ReplicaState,
        owner: VersionOwner,
    ) -> None:
        self._host = host
        self._loop = loop
        self._state = state
        self._owner = owner
        self._is_stale = True  # a table changed since `refresh`
        self._basis: object = None  # of the machines, when `tick` last checked them
        self.announcer = Announcer(host, loop, owner)
        self.negotiator = Negotiator(host, loop, settings, system, self.announcer, owner)
        self.chooser = self.chooser_class(host, settings, system, self.announcer, owner)
        self.machines.attach(self.negotiator)
        self.executor = self.machines.executor

    @property
    def machines(self) -> MachineVersions:
        """The program's machines. Another object takes their place if they are retired."""
        return self.announcer.machines

    @property
    def offers(self) -> Offers:
        """The versions of each handler that this program can run."""
        return self.announcer.mine.offers

    def changed(self) -> None:
        """Report that a handler table changed. Thread-safe."""
        self._is_stale = True
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self.refresh)

    def refresh(self) -> None:
        """Update this node's offers if its handler tables have changed."""
        if not self._is_stale:
            return
        self._is_stale = False

        offers = self.announcer.scan()
        if offers != self.offers:
            if not self.announcer.offer(offers):
                return
            self.negotiator.consider()
        self.chooser.find_foreign()

    def agreed(self) -> None:
        """React to an entry that has changed the agreement."""
        self.chooser.agreed()
        if self.negotiator.leads:
            self._loop.call_soon(self.negotiator.follow_up)
        self.negotiator.propose_database_count()
        self._owner.agreement_changed()

    def receive_program(self, nid: str, note: bytes) -> None:
        """Take another node's announcement. Raises ProtocolError."""
        if self.announcer.receive(nid, decode(note)):
            self.negotiator.follow_up()

    def lead(self, leads: bool, is_young: bool) -> None:
        """React to a change of role; see `Negotiator.lead`."""
        self.negotiator.lead(leads, is_young)
        if self.announcer.unheard():  # the note from this node's start may have found no link yet
            self.announcer.announce()
        self._recheck_machines()
        self.negotiator.follow_up()

    def set_current(self, is_current: bool) -> None:
        """Note that the node has caught up with the log, or has fallen behind."""
        self.announcer.set_current(is_current)
        self._loop.call_soon(self._current_changed)

    def _current_changed(self) -> None:
        # If we waited for the next tick, a probe could pass on a node that cannot read its data.
        if self.announcer.is_current:
            self._recheck_machines()
        self.negotiator.consider()

    def _recheck_machines(self) -> None:
        """Check again whether our classes fit the data, unless a snapshot is only half loaded.

        New entries may have filled a field that one of them cannot read.
        """
        if self.announcer.mine.machines and not self._state.is_loading:
            self.chooser.find_foreign()

    def tick(self) -> None:
        """Do the periodic work, about once a second."""
        if self.announcer.mine.machines and not self._state.is_loading:
            self._follow_machines()
        self.announcer.announce()
        self.negotiator.follow_up()
        self.negotiator.propose_database_count()

    def _follow_machines(self) -> None:
        """Check the machines again if the result could differ. Most seconds bring nothing new."""
        with self._host.data_lock:  # a thread of the program may be reading them
            basis = self.machines.basis(self._host.store.version), self.chooser.may_accept
            if basis == self._basis:
                self.machines.start_indexes()
                return
        self._basis = basis
        self._recheck_machines()

    # New writes

    def dispatch(self, target: int, name: str, function: Function) -> Function | RaftException:
        """The function that the log will run for a new write, or the error that refuses it.

        `target` is the worker's offset, and `function` the one in its handler table. If the write
        needs a new agreement, this proposes that too.
        """
        self.refresh()  # first, so that a new agreement precedes this command in the log
        agreement = self._host.store.agreement
        key = key_of(target, name)
        if key not in self.offers:  # a built-in command
            if level_of(name) <= max(agreement.level, LEVEL_MIN):
                return function
            return TryAgain(f"'{name}' was not executed: {UNFINISHED_UPGRADE}")
        if agreement.level < COMPUTED_WRITES:
            return function  # it waits behind the agreement that raises the level
        if self.machines.machine_of(key):
            return self._dispatch_to_machine(key, function)

        # Our preferred version may not be agreed yet, as when the program has just added the
        # handler. If the next agreement allows the command, we put that into the log ahead of it.
        handler_version = agreement.commands.get(key)
        if not isinstance(handler_version, HandlerVersion) or not can(
            self.offers[key][:1], handler_version
        ):
            handler_version = self.negotiator.agree_early(key) or handler_version
        if isinstance(handler_version, HandlerVersion):
            return self.announcer.functions.find(key, handler_version) or refusal(
                name, [self._host.nid]
            )
        # Here `handler_version` is the tuple of the nodes that lack the command, or None.
        return refusal(name, handler_version or self.announcer.nodes_without(key))

    def _dispatch_to_machine(self, key: str, newest: Function) -> Function | RaftException:
        """Like `dispatch`, for a machine's write, which the leader's write pipeline will run."""
        if not self.announcer.peers.members and self.machines.is_due:
            # A single node logs its migration before this write, so the new class will run it.
            return newest
        # This is a stated version, so it matches by its number alone.
        active = HandlerVersion(self.machines.active_version(key), 0, True)
        return self.machines.refusal(key) or self.announcer.functions.find(key, active) or newest

    def elsewhere(self, target: int, name: str) -> RaftException | None:
        """The error for a name that this node does not have, if others do."""
        self.refresh()
        key = key_of(target, name.lower())
        counted, _ = self.announcer.active_programs()
        if any(key in program.offers for program in counted.values()):
            return refusal(name.lower(), self.announcer.nodes_without(key))
        return None

    def info(self) -> dict[str, object]:
        """The fields for INFO."""
        processors = {
            self.announcer.peers.program_of(nid).processor for nid in self.announcer.peers.members
        }
        agreement = self._host.store.agreement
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
            "versions_needed": [f"{key}/{used}" for key, used in sorted(self.chooser.used.items())],
        }
