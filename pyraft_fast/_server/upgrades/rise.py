"""Raises the level once all members of all groups have this release.

After the rise, the previous release cannot read a node's files. So each node first saves a snapshot
that the previous release can restore. With two nodes, the rise to level 13 goes like this:

    node 1                              node 2
    announces that it knows level 13    restarts with this release, and announces the same
    saves before-level13-1.dat
    announces that it has saved         saves before-level13-2.dat
                                        announces that it has saved
    as the leader, proposes level 13

The nodes of a group save in turn, so that a lack of memory does not hit a majority at once. Groups
learn how far the others are from their reports, and each leader raises its own group.
"""

import asyncio
import os
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from pyraft_fast._base.limits import ANSWER_SECONDS_MAX
from pyraft_fast._server.host import Host
from pyraft_fast._server.upgrades.announcer import Announcer
from pyraft_fast._server.upgrades.negotiator import Negotiator
from pyraft_fast._server.upgrades.owner import VersionOwner
from pyraft_fast._server.upgrades.peers import UNREPORTED
from pyraft_fast._storage.names import before_level_name
from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN, GroupLevels
from pyraft_fast.errors import RaftException, TryAgain
from pyraft_fast.future import Future

POLL_SECONDS: Final = 0.05
RETRY_SECONDS: Final = 60.0  # after a snapshot has failed


class LevelRise:
    """One node's part in the rise. Loop thread only.

    `other_groups` returns what the other groups have reported, by their numbers.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        announcer: Announcer,
        negotiator: Negotiator,
        other_groups: Callable[[], Mapping[int, GroupLevels]],
        owner: VersionOwner,
    ) -> None:
        self._host = host
        self._loop = loop
        self._announcer = announcer
        self._negotiator = negotiator
        self._other_groups = other_groups
        self._owner = owner
        self._is_saving = False
        self._retry_at = 0.0

    def advance(self) -> None:
        """Take the step that is due, if any. Do not call it inside an entry."""
        if not (LEVEL_MIN <= self._host.store.level < LEVEL and self._announcer.is_current):
            return
        groups = [self.levels(), *self._other_groups().values()]
        if any(group.known < LEVEL for group in groups):
            # If a member has gone back, our snapshot will be outdated by the time it returns.
            self._announcer.set_saved_level(0)
        elif all(group.saved >= LEVEL for group in groups):
            self._negotiator.raise_level()
        elif self._is_our_turn():
            self._save()

    def levels(self) -> GroupLevels:
        """How far this node's group is."""
        peers, agreed = self._announcer.peers, self._host.store.level
        known = min([LEVEL, *(peers.program_of(nid).level for nid in peers.members)])
        saved = min(self._saved_levels().values())
        return GroupLevels(max(known, agreed), max(saved, agreed), agreed)

    def _saved_levels(self) -> dict[str, int]:
        """The level for which each member has saved. A silent one may be going back, and has 0."""
        peers = self._announcer.peers
        heard = {nid: program for nid, (program, _) in peers.recent().items()}
        others = {nid: heard.get(nid, UNREPORTED).saved_level for nid in peers.members}
        return {**others, self._host.nid: self._announcer.saved_level}

    def _unsaved(self) -> list[str]:
        return sorted(nid for nid, level in self._saved_levels().items() if level < LEVEL)

    def _silent(self) -> list[str]:
        peers = self._announcer.peers
        return sorted(peers.members.keys() - peers.recent().keys())

    def _is_our_turn(self) -> bool:
        is_next = self._unsaved()[:1] == [self._host.nid] and not self._silent()
        return is_next and not self._is_saving and self._loop.time() >= self._retry_at

    def _save(self) -> None:
        # A snapshot that had to wait could start after the rise, and replace a good file.
        if self._owner.can_save_now():
            self._is_saving = True
            saved = Future(("snapshot",))
            name = before_level_name(self._host.nid, LEVEL)
            self._owner.save_copy(saved, os.path.join(self._negotiator.folder, name))
            self._await_save(saved)

    def _await_save(self, saved: Future) -> None:
        if not saved.done():  # another thread answers it
            self._loop.call_later(POLL_SECONDS, self._await_save, saved)
            return
        self._is_saving = False
        if isinstance(saved.value, RaftException):
            self._retry_at = self._loop.time() + RETRY_SECONDS
            self._host.log_warn(f"the rise to level {LEVEL} waits for a snapshot: {saved.value}")
            return
        self._host.log_info(f"saved {saved.value}, which the previous release can restore")
        self._announcer.set_saved_level(LEVEL)
        self.advance()

    # For operators

    def delay(self) -> str:
        """Say what the rise waits for, or return "" if all groups have the newest level."""
        if cause := next(self._causes(), ""):
            return f"the rise to level {LEVEL} waits for {cause}"
        return ""

    def _causes(self) -> Iterator[str]:
        """Yield what the rise waits for, beginning with whatever needs an operator."""
        groups, peers = self._other_groups(), self._announcer.peers
        is_behind = self._host.store.level < LEVEL
        if is_behind and (silent := self._silent()):
            yield f"{_nodes(silent)} to be started or removed"
        if is_behind and (older := peers.below(LEVEL)):
            yield f"{_nodes(older)} to be upgraded"
        for number, group in groups.items():
            if group.known < LEVEL:
                yield f"all members of group {number} to run this release"
        if is_behind and (unsaved := self._unsaved()):
            yield f"node {unsaved[0]} to save a snapshot"
        for number, group in groups.items():
            if group.agreed < LEVEL:
                yield f"group {number}"
        if is_behind:
            yield "the leader"

    def wait(self, answer: Future) -> None:
        """Answer with the level once all groups have risen, or else say what holds them up."""
        deadline = self._loop.time() + ANSWER_SECONDS_MAX

        def look() -> None:
            if not (delay := self.delay()):
                answer.set(self._host.store.level)
            elif self._loop.time() >= deadline:
                answer.set(TryAgain(delay))
            else:
                self._loop.call_later(POLL_SECONDS, look)

        look()


def _nodes(nids: list[str]) -> str:
    return f"node {nids[0]}" if len(nids) == 1 else f"the nodes {', '.join(nids)}"
