"""Proposes the next agreement, normally as the leader.

Writes wait until the cluster has risen to `LEVEL_MIN`, and `why_too_old` says what holds that up.
"""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

from pyraft_fast._commands.upgrades import (
    NodeOffers,
    has_old_conversion,
)
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._server.host import Host
from pyraft_fast._server.upgrades.agreement import (
    can,
    next_agreement,
)
from pyraft_fast._server.upgrades.announcer import Announcer
from pyraft_fast._server.upgrades.owner import VersionOwner
from pyraft_fast._server.upgrades.peers import UNREPORTED
from pyraft_fast._store.agreement import (
    AGREE,
    LEVEL,
    LEVEL_MIN,
    NEEDS_RELEASE,
    Agreement,
    HandlerVersion,
    read_agreement,
)
from pyraft_fast._store.databases import COUNT
from pyraft_fast._store.rules import COMPUTED_WRITES, RANDOM_SEEDS
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words
from pyraft_fast.future import Future

AGAIN_SECONDS: Final = 2.0  # before a proposal is repeated


def do_agree(node: Context, words: Words) -> bool:
    """Apply `AGREE index agreement [seed]`, and return whether it took effect.

    This is a compare-and-set: it replaces only the agreement that entry `index` established. The
    new one gets the index of the current entry, which is `store.version`.
    """
    store = node.store
    if store.agreement.index != words[1]:
        return False  # it was made without knowing the newest one
    agreement = read_agreement(words[2])
    if agreement.level >= COMPUTED_WRITES and has_old_conversion(store):
        return False
    if len(words) > 3:
        store.databases.seed = words[3]
    store.agree(agreement._replace(index=store.version))
    return True


class Negotiator:
    """Decides when this node proposes an agreement, and which one.

    - Only an entry changes the agreement, and only if it names the agreement that it replaces.
    - The level never falls. It rises to `LEVEL_MIN` once a majority has reported that level, and no
      member a lower one. Waiting for all would let one dead node stop the writes.
    - Above `LEVEL_MIN`, every member must have reported that it knows the new level.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        system: System,
        announcer: Announcer,
        owner: VersionOwner,
    ) -> None:
        self.host = host
        self.loop = loop
        self.folder = settings.folder
        self._databases = settings.databases
        self._new_seed = system.new_seed
        self._announcer = announcer
        self._owner = owner
        self.leads = False
        self._is_young = False  # the cluster was founded after this node started
        # The `index` of the agreement that our last proposal replaces, and the loop's time at which
        # we may repeat that proposal. -1 matches no agreement, and so allows a proposal at once.
        self._proposed = (-1, 0.0)

    def lead(self, leads: bool, is_young: bool) -> None:
        """Set whether this node leads. A newly founded cluster (`is_young`) gets the top level."""
        self.leads, self._is_young = leads, is_young

    def follow_up(self) -> None:
        """Propose the migrations and the agreement that are due. Do not call it inside an entry."""
        # Migrations wait for LEVEL_MIN, but the rise in turn waits for one from an older log.
        if not COMPUTED_WRITES <= self.host.store.level < LEVEL_MIN:
            self._announcer.machines.drive(self.leads)
        self.consider()

    def propose_database_count(self) -> None:
        """As leader, replicate the configured number of databases, which all nodes must share."""
        store = self.host.store
        differs = store.databases.count != self._databases
        if self.leads and differs and store.level >= LEVEL_MIN:
            self._owner.write_ahead([COUNT, self._databases])

    def propose_shift(self, shift_ms: int) -> None:
        """Propose to record that the members' wall clocks are `shift_ms` ahead of the log's."""
        agreement = self.host.store.agreement
        self._offer(agreement, agreement._replace(shift_ms=shift_ms))

    def raise_level(self) -> None:
        """As the leader, propose the newest level. `LevelRise` says when that is safe."""
        agreement = self.host.store.agreement
        may_propose = self.leads and not self._is_in_flight()
        if may_propose and (changed := self._next_at(agreement, LEVEL)):
            self._offer(agreement, changed)

    def agree_early(self, key: str) -> HandlerVersion | None:
        """If the next agreement would allow a command, propose it now and return that version."""
        agreement = self.host.store.agreement
        changed = self._next(agreement)
        if changed is None or not isinstance(allowed := changed.commands.get(key), HandlerVersion):
            return None
        self._offer(agreement, changed)
        return allowed

    def consider(self) -> None:
        """Propose a new agreement if the nodes' programs call for one, and that is our job."""
        self._announcer.warn_conflicts()
        self._announcer.share_outline()

        agreement = self.host.store.agreement
        if not self._is_in_flight() and self._should_propose(agreement):
            self._offer_next(agreement)

    def _is_in_flight(self) -> bool:
        replaced_index, retry_at = self._proposed
        return replaced_index == self.host.store.agreement.index and self.loop.time() < retry_at

    def _should_propose(self, agreement: Agreement) -> bool:
        """Whether this node proposes agreements. The leader does, and in one case a follower."""
        if agreement.level < LEVEL_MIN:
            # A leader with an older release may be content with this level, so from COMPUTED_WRITES
            # on a follower proposes too. We must have caught up, because the level also looks this
            # low while the data are being loaded.
            may_propose = self.leads or agreement.level >= COMPUTED_WRITES
            return may_propose and self._announcer.is_current

        return self.leads

    def _offer_next(self, agreement: Agreement) -> None:
        if (changed := self._next(agreement)) is not None:
            self._offer(agreement, changed)

    def _next(self, agreement: Agreement) -> Agreement | None:
        """The agreement to propose, or None if the current one is right or has to stay."""
        # A member that has only just joined gets half a second to report, before we propose the
        # first agreement that allows writes.
        if self.why_too_old() or (
            agreement.level < LEVEL_MIN and self._announcer.peers.has_newcomers()
        ):
            return None

        # A cluster that this release has founded has no way back to keep open.
        is_new = self._is_young and not self._announcer.peers.has_seen_older
        if is_new and not self._announcer.peers.below(LEVEL):
            return self._next_at(agreement, LEVEL)
        return self._next_at(agreement, LEVEL_MIN)

    def _next_at(self, agreement: Agreement, level: int) -> Agreement | None:
        programs, silent = self._announcer.active_programs()
        level = max(level, agreement.level)
        return next_agreement(agreement, level, programs, silent, self.host.nid)

    def why_too_old(self) -> str:
        """Why a cluster that is below `LEVEL_MIN` cannot rise to it yet, or ""."""
        store, peers = self.host.store, self._announcer.peers
        if store.level >= LEVEL_MIN:
            return ""
        unknown = peers.below(LEVEL_MIN)
        if older := [nid for nid in unknown if peers.program_of(nid).level]:
            return (
                f"some nodes ({', '.join(older)}) run a release before 0.{LEVEL_MIN}; upgrade or "
                "remove them"
            )
        if self._is_young:
            return ""
        if has_old_conversion(store):
            return "a migration that is in the log has yet to finish"

        # A node that is still awaited may be running an older release, which the rise would stop.
        _, awaited = self._announcer.active_programs()
        voters = self._announcer.voters
        if awaited or (unknown and 2 * len(voters.difference(unknown)) <= len(voters)):
            return (
                f"the log must rise from level {store.level}, but some nodes "
                f"({', '.join(unknown)}) have not reported their release yet; start or remove them"
            )
        return ""

    def _offer(self, agreement: Agreement, changed: Agreement) -> None:
        """Propose to replace `agreement` with `changed`."""
        self._proposed = (agreement.index, self.loop.time() + AGAIN_SECONDS)
        words = [AGREE, agreement.index, changed.encode()]
        # From the level RANDOM_SEEDS on, commands' random numbers depend on a replicated seed. The
        # entry that reaches this level carries the first one.
        if agreement.level < RANDOM_SEEDS <= changed.level:
            words.append(self._new_seed())

        # An older release would accept a level that it does not know, and misread the log. So we
        # add a command that it lacks. It stops there, and the command's name tells it why.
        if changed.level > agreement.level and changed.level in NEEDS_RELEASE:
            self._owner.propose_agreement([NEEDS_RELEASE[changed.level]], words)
        else:
            self._owner.propose_agreement(words)

    def is_settling(self) -> bool:
        """Whether some commands may be refused now but become usable shortly.

        That is so while a member has not reported yet, or an agreement is on its way.
        """
        agreement = self.host.store.agreement
        if agreement.level < LEVEL_MIN or self._announcer.machines.is_due:
            return True
        silent = set(self._announcer.active_programs()[1])
        keys = [
            key
            for key in self._announcer.mine.offers
            if not self._announcer.machines.machine_of(key)
        ]
        known = [agreement.commands.get(key, ()) for key in keys]
        return any(
            not isinstance(handler_version, HandlerVersion) and silent.issuperset(handler_version)
            for handler_version in known
        )

    # For migrations. These methods implement `_commands.upgrades.MigrationHost`.

    def machine_offers(self) -> Mapping[str, NodeOffers]:
        """Return the classes of each active node. An awaited node is listed with none."""
        counted, silent = self._announcer.active_programs()
        return {nid: counted.get(nid, UNREPORTED).machines for nid in (*counted, *silent)}

    def propose(self, words: list[Any], on_dropped: Callable[[], None] | None = None) -> None:
        self._owner.write_ahead(words, on_dropped)

    def save(self, saved: Future, path: str) -> bool:
        return self._owner.save_copy(saved, path)

    def switched(self) -> None:
        """Let reads go on, now that a machine's switch to its next version has ended."""
        self._owner.update_serving()

    def overview(self) -> dict[str, Any]:
        """Describe the levels of the cluster and its nodes, and the versions of its handlers."""
        agreement = self.host.store.agreement
        levels = {
            nid: self._announcer.peers.program_of(nid).level
            for nid in self._announcer.peers.members
        }
        commands = agreement.commands.items()
        return {
            "level": agreement.level,
            "nodes": dict(sorted({**levels, self.host.nid: LEVEL}.items())),
            "handlers": {
                key: handler_version.version
                for key, handler_version in commands
                if isinstance(handler_version, HandlerVersion)
                and not self._announcer.machines.machine_of(key)
            },
            "definitions": {
                key: dict(self._announcer.functions.definitions.get(key, {}))
                for key, handler_version in commands
                if isinstance(handler_version, HandlerVersion)
                and can(self._announcer.mine.offers.get(key, ())[:1], handler_version)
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
            for program in self._announcer.active_programs()[0].values()
        ]
        return sorted(set.intersection(*by_node))
