"""Stalls a node whose program cannot run a log entry.

An example: a program is killed, and started again without its handler `price`, or with another
version of it. Entry 50 of the log says `price tea 100`. Running other code, or none, would change
acknowledged data. So the node stands still at entry 49:

1. The program may add the handler a moment later, as it does after `start()`. Then it goes on.
2. If another node has applied the entry, this one fetches a snapshot from it. If none has, because
   all were killed and restarted with another program, an operator decides (`repair.reload`).
3. A single node exits, and says which handler is missing and what to do.

A handler's fingerprint also covers source that merely might affect it, such as every statement that
changes a dict which it reads. An edit there may be harmless. So if nothing else differs and no node
has the data, the new code gets a *probation*: it runs the log for as long as each entry has the
outcome that was recorded when it first ran. There is no probation below level 13.

Steps 2 and 3 also apply if an entry has another outcome in a replay (`digests.outcomes`), and
step 2 if a repair replaces this node's data (`repair`).
"""

import asyncio
from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.envelope import inner_name, is_wrapped
from pyraft_fast._commands.signed_names import unsigned
from pyraft_fast._native import _entry
from pyraft_fast._output.development import ACCEPT_ADVICE, PUT_BACK_ADVICE, is_under_dev
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._server.upgrades.programs import CannotApply, lacking
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._store.agreement import HandlerVersion, key_of
from pyraft_fast._store.targets import SYSTEM_TARGET, table_offset_of
from pyraft_fast._store.watches import EXEC

POLL_SECONDS: Final = 0.05  # between checks for the handler
OTHERS_SECONDS: Final = 0.5  # before other nodes are asked for a snapshot
PROBATION_SECONDS: Final = 2.5  # for one of them to offer it, before new code is tried
ALONE_SECONDS: Final = 5.0  # before a node without others gives up
ACCEPT: Final = (
    "Or accept the new results in place of the acknowledged ones: start with --accept-changes"
)
UNSTATED: Final = HandlerVersion(1, 0, False)  # for `lacking`, if the version is not known


def dev_advice(can_go_on: bool) -> str:
    """Return the advice for a stall under `pyraft-fast dev`.

    If the edited program can go on, we advise accepting its results. We suggest putting the earlier
    program back only otherwise, since the edit may have fixed a call that hung.
    """
    return ACCEPT_ADVICE if can_go_on else PUT_BACK_ADVICE


def check_known(index: int, record: bytes | memoryview, foreign: dict[str, HandlerVersion]) -> None:
    """Raise CannotApply if an entry has one of the commands that only other nodes can run.

    This also looks inside transactions, and inside RAFT.ONCE, which wraps a command to make retries
    safe. It runs before the entry is applied, since a node that stops halfway can go on only from a
    snapshot.
    """
    for target, words in _entry.decode_record(record):
        if (target, words[0]) == (SYSTEM_TARGET, EXEC):
            # `words[2]` lists the transaction's writes. Outside database 0, each has its target
            # before its name.
            names = [write[1] if isinstance(write[0], int) else write[0] for write in words[2]]
            keys = [key_of(0, unsigned(name).lower()) for name in names]
        elif is_wrapped(words):
            keys = [key_of(0, unsigned(inner_name(words)).lower())]
        else:
            keys = [key_of(table_offset_of(target), unsigned(words[0]).lower())]
        for key in keys:
            if key in foreign:
                raise lacking(index, key, foreign[key])


class ApplyStall:
    """Handles a `CannotApply` until the log can continue. Loop thread only.

    The object is true while the node is stalled. It calls `on_known` when the entry can run after
    all, and calls `find_data` at each poll while it needs a snapshot from another node.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        state: ReplicaState,
        versions: Versions,
        on_known: Callable[[], None],
        find_data: Callable[[CannotApply], None],
    ) -> None:
        self._loop = loop
        self._state = state
        self._versions = versions
        self._on_known = on_known
        self._find_data = find_data
        self.error: CannotApply | None = None
        self._since = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self.is_fetching = False  # we have asked for a snapshot, and skip entries until it comes
        self.after_entry: Callable[[], None] | None = None
        self._may_have_run: Callable[[int], bool] = lambda index: True

    def __bool__(self) -> bool:
        return self.error is not None

    def begin(self, error: CannotApply) -> None:
        """Start waiting at the entry that raised `error`."""
        self.error = error
        self._state.set_inside_entry(error.is_begun)
        self._since = self._loop.time()
        self._check()

    def begin_fetch(self) -> None:
        self.is_fetching = True

    def know_earlier_runs(self, may_have_run: Callable[[int], bool]) -> None:
        """Take the test of whether an earlier run of this node may have applied an index."""
        self._may_have_run = may_have_run

    def defer(self, action: Callable[[], None]) -> None:
        """Run `action` when the current entry is complete. It may raise CannotApply."""
        self.after_entry = action

    def run_after_entry(self) -> None:
        """An entry has been applied: call `after_entry`, once."""
        after_entry, self.after_entry = self.after_entry, None
        if after_entry is not None:
            after_entry()

    def end(self) -> None:
        """Stop waiting, because the log can continue or the node is stopping."""
        self.error = None
        self.is_fetching = False
        self._state.set_inside_entry(False)
        if self._timer is not None:
            self._timer.cancel()

    def may_take_new_code(self, error: CannotApply) -> bool:
        """Whether an edited handler may run this entry, because the entry has never run here.

        This applies only under `pyraft-fast dev`. An example is a call that hung, and whose handler
        has been mended since. If all voters say so, no client has had a reply from this entry or a
        later one, so no acknowledged result can change.
        """
        if error.is_begun or not is_under_dev():
            return False
        return error.name in self._versions.announcer.mine.offers and not self._may_have_run(
            error.index
        )

    def _is_probation_due(self, error: CannotApply, waited_seconds: float) -> bool:
        """Whether the edit may be harmless, and no other node has offered the data in time."""
        if (
            error.is_begun
            or self.is_fetching
            or not self._versions.chooser.may_be_unchanged(error.name)
        ):
            return False
        return waited_seconds > PROBATION_SECONDS or not self._versions.announcer.has_others

    def _check(self) -> None:
        """Try the ways out of a stall, in the order at the top of this module. This polls."""
        error = self.error
        if error is None:
            return
        self._timer = self._loop.call_later(POLL_SECONDS, self._check)

        # Once a fetch has begun, entries have been skipped, so we cannot simply continue.
        self._versions.refresh()
        is_known = error.name not in self._versions.chooser.foreign and not error.is_begun
        if is_known and not self.is_fetching:
            self.end()
            self._on_known()
            return

        # The delays give the program time to add the handler. That cannot help a begun entry.
        waited_seconds = self._loop.time() - self._since
        if self._is_probation_due(error, waited_seconds):
            # This takes the handler out of `foreign`, so the next poll resumes the log.
            self._versions.chooser.begin_probation()
        elif self._versions.announcer.has_others:
            if waited_seconds > OTHERS_SECONDS or error.is_begun:
                self._find_data(error)
        elif self.may_take_new_code(error):
            # Allow the newest code in place of the agreed version. The next poll then resumes.
            self._versions.chooser.set_lenient(True)
        elif waited_seconds > ALONE_SECONDS or error.is_begun:
            self._give_up(error)

    def _give_up(self, error: CannotApply) -> None:
        """Stop a single node, with advice for its operator."""
        self.end()
        if is_under_dev():
            can_go_on = error.is_applied or error.name in self._versions.announcer.mine.offers
            advice = dev_advice(can_go_on)
        else:
            advice = f"{error.cure}. {ACCEPT}"
        self._state.fail(f"{error}. {advice}", 1)
