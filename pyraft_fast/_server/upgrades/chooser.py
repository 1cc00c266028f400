"""Chooses the code that runs a logged command.

A node normally stalls at a foreign handler (`apply_stall`). It runs the log with other code than
the agreed version in only three cases:

    may_accept        an operator has accepted that the results may change
    begin_probation   the edit may be harmless, and no other node has the data
    set_comparing     the node replays its log under `pyraft-fast dev`

In the last two, it still stalls if an entry's outcome differs from that of the first run. So they
need level 13, below which the outcomes of handlers are not compared.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Final

from pyraft_fast._commands.acl.entries import do_change as do_change_users
from pyraft_fast._commands.acl.users import DELETE as DELETE_USERS
from pyraft_fast._commands.acl.users import SET as SET_USER
from pyraft_fast._commands.admin.shared_settings import SHARE, do_share
from pyraft_fast._commands.data.once import is_programs
from pyraft_fast._commands.data.watch_entries import do_exec, do_unwatch, do_watch
from pyraft_fast._commands.declarations import STAND_IN, declare
from pyraft_fast._commands.growth import MEMORY_IS_FULL, do_memory_is_full
from pyraft_fast._commands.spec import CONNECTION, SPECS
from pyraft_fast._commands.upgrades import (
    COMPUTED_STEP,
    MIGRATE,
)
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.host import Host
from pyraft_fast._server.upgrades.announcer import Announcer
from pyraft_fast._server.upgrades.negotiator import do_agree
from pyraft_fast._server.upgrades.owner import VersionOwner
from pyraft_fast._server.upgrades.programs import Function, lacking
from pyraft_fast._store.agreement import (
    AGREE,
    NEEDS_RELEASE,
    HandlerVersion,
    Lacking,
    key_of,
    unpinned,
)
from pyraft_fast._store.computed import PART, do_part
from pyraft_fast._store.counters import RAISE, do_raise
from pyraft_fast._store.databases import COUNT
from pyraft_fast._store.entries import do_count, do_full_check, do_repair, do_resume
from pyraft_fast._store.full_checks import FULL_CHECK
from pyraft_fast._store.repairs import REPAIR, RESUME
from pyraft_fast._store.rules import HANDLER_OUTCOMES
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.ttl_pause import EXTEND, do_extend
from pyraft_fast._store.watches import EXEC, UNWATCH, WATCH
from pyraft_fast._store.words import Words
from pyraft_fast.errors import TryAgain


def refusal(name: str, nids: Iterable[str]) -> TryAgain:
    """The error for a command that some nodes cannot run."""
    shown = sorted(nids)
    nodes = f"node{'s' if len(shown) > 1 else ''} {', '.join(shown)}"
    verb = "do" if len(shown) > 1 else "does"
    return TryAgain(
        f"'{name}' was not executed: {nodes} {verb} not have it, or with other code; it can be "
        "used when all nodes run the same program"
    )


class Chooser:
    """Makes a logged command mean the same on every node, by following the agreement.

    `logged` returns None rather than other code, except in the three cases above.
    """

    def __init__(
        self,
        host: Host,
        settings: Settings,
        system: System,
        announcer: Announcer,
        owner: VersionOwner,
    ) -> None:
        self._host = host
        self._folder = settings.folder
        self._disk = system.disk
        self._announcer = announcer
        self._owner = owner
        self._system = SYSTEM | {RAISE: partial(do_raise, announcer.machines.executor)}
        self.foreign: dict[str, HandlerVersion] = {}  # agreed on, and not in this program
        # By key: the versions that the log has run since the last snapshot began, and that a
        # restart would therefore need.
        self.used: dict[str, int] = {}

        # The ways in which the log may run with other code than the agreed version.
        self._accepts_changes = settings.accept_changes  # by itself, only for a single node
        self.is_lenient = False  # changes are accepted to end a stall, as for RAFT.ACCEPT
        self._is_comparing = False
        self.on_probation: dict[str, HandlerVersion] = {}  # agreed versions whose edits may run

        # By key: the agreed versions that we lack, and for which our newest function has run.
        self.accepted: dict[str, HandlerVersion] = {}
        # The keys in `accepted` whose handler, or code that it refers to by name, has changed. For
        # the others, the edit may be harmless. The replay tools report the two kinds separately.
        self.surely_edited: set[str] = set()

    @property
    def may_accept(self) -> bool:
        """Whether the log may run with other results than it had before."""
        return self.is_lenient or (self._accepts_changes and not self._announcer.peers.members)

    def accept_changes(self) -> None:
        """Act as under `--accept-changes`."""
        self._accepts_changes = True

    def set_lenient(self, is_lenient: bool) -> None:
        """Let our newest handlers stand in for the agreed versions, or end that."""
        self.is_lenient = is_lenient
        self.find_foreign()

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
        edit then lies in source that only the wider fingerprint `source` covers. Only outcomes can
        show that it is harmless, so the answer is no at a level without them.
        """
        handler_version = self.foreign.get(key)
        if handler_version is None or self._host.store.level < HANDLER_OUTCOMES:
            return False
        return self._find_similar(key, handler_version) is not None

    def _find_similar(self, key: str, handler_version: HandlerVersion) -> Function | None:
        """Find a function that matches a version if the fingerprint `source` is ignored."""
        return (
            self._announcer.functions.find(key, handler_version.without_source())
            if handler_version.source
            else None
        )

    def begin_probation(self) -> None:
        """Let the handlers that `may_be_unchanged` run the log, while their outcomes match."""
        for key in filter(self.may_be_unchanged, self.foreign):
            self.on_probation[key] = self.foreign[key]
            self._announcer.warn(
                f"code that handler {key!r} may depend on has changed since the log was written, "
                "and no other node has the data: its logged commands run with the new code"
            )
        self.find_foreign()

    def begin(self, cluster: int) -> None:
        """Start when consensus has opened its files. The subclass in `_legacy` needs `cluster`."""
        self.find_foreign()

    def agreed(self) -> None:
        """React to a new agreement. A probation ends when its version is no longer agreed."""
        agreed = self._in_force()
        self.on_probation = {
            key: old for key, old in self.on_probation.items() if agreed.get(key) == old
        }
        self.find_foreign()

    def forget_used(self) -> None:
        """Start `used` afresh, because a snapshot covers the log so far."""
        self.used.clear()

    def find_foreign(self) -> None:
        """Recompute `foreign` after a change to the program or the agreement.

        The same changes can affect which classes fit the stored machines, so it checks those too.
        """
        self._announcer.update_machines()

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
            self._owner.update_loading()

    def _warn_if_edited(self, key: str, agreed: HandlerVersion) -> None:
        """Warn if a handler is foreign because it was edited without a new version number."""
        numbers = [offered.version for offered in self._announcer.mine.offers.get(key, ())]
        may_run = is_under_dev() or self.may_be_unchanged(key)
        if agreed.version in numbers and self._fits(key, agreed) and not may_run:
            self._announcer.warn(
                f"handler {key!r} has changed since the log was written, but still has "
                f"version {agreed.version}: its logged commands will not run with the new "
                "code; if it changes the data differently, give it a new version"
            )

    def _in_force(self) -> Mapping[str, HandlerVersion | Lacking]:
        return self._host.store.agreement.commands

    def _fits(self, key: str, handler_version: HandlerVersion) -> bool:
        """False for the command of a class that does not fit the stored state."""
        offer = self._announcer.mine.machines.get(self._announcer.machines.machine_of(key), {}).get(
            handler_version.version
        )
        return offer is None or offer.is_usable

    def _find(self, key: str, handler_version: HandlerVersion) -> Function | None:
        """The function for the agreed version of a command, or for its edit on probation."""
        function = (
            self._announcer.functions.find(key, handler_version)
            if self._fits(key, handler_version)
            else None
        )
        if function is None and self.on_probation.get(key) == handler_version:
            function = self._find_similar(key, handler_version)
        return function

    def _substitute(self, key: str) -> Function | None:
        """Our newest function for a command, if it may run in place of the agreed one."""
        return (
            self._announcer.functions.newest(key)
            if self.may_accept or self._is_compared(key)
            else None
        )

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
        has_outcomes = self._is_comparing and self._host.store.level >= HANDLER_OUTCOMES
        return has_outcomes and not self._announcer.machines.machine_of(key)

    def is_computed(self, target: int, name: str) -> bool:
        """Whether one node has run this logged command, so that the others only store its result.

        That is so for the writes of machines, and for the steps of a migration that carry their
        results (COMPUTED_STEP).
        """
        agreement, key = self._host.store.agreement, unpinned(name.lower())
        if target == SYSTEM_TARGET:
            return name == COMPUTED_STEP
        # Our program may lack the machine, so we go by the name: it is in the main worker, has a
        # dot, and is neither a handler nor built in. `unpinned` has removed a version such as "@2".
        return target <= 0 and key not in agreement.commands and is_programs(agreement, key)

    def logged(self, target: int, name: str, own: Function | None) -> Function | None:
        """The function for a logged command, or None if this node lacks it.

        If the agreement refuses the command, the result is a function that fails on every node.
        `own` is the function in the handler table, which only the subclass in `_legacy` uses.
        """
        agreement = self._host.store.agreement
        if target == SYSTEM_TARGET:
            return self._step(name) if name.startswith(MIGRATE) else self._system.get(name)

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
            raise TryAgain(
                str(self._announcer.machines.refusal(key) or refusal(low, handler_version or ()))
            )

        declare(refused, STAND_IN)
        return refused

    def _step(self, name: str) -> Function:
        """The handler for a step of a migration. Raises CannotApply."""
        function = self._announcer.machines.step_handler(name, self.may_accept)
        # The name is MIGRATE, which may be followed by a machine and its version. "" and "0" are
        # the defaults for those two. The applier is inside the entry by now, hence `is_begun`.
        _, machine, version, *_ = *name.split(), "", "0"
        if function is None:
            handler_version = HandlerVersion(int(version), 0, True)
            raise lacking(
                self._host.store.version, f"machine {machine!r}", handler_version, is_begun=True
            )
        if machine:
            self.used[f"{machine}.{MIGRATE}"] = int(version)
        return function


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
