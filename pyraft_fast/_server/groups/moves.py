"""The log entries that move slots from a source group to a target group.

    source                                  target
    plan      the move is queued
    export    an attempt begins     ---->   import    its keys will be hidden
                                    ---->   put ...   the keys, then their changes
    freeze    commands stop         ---->   put       the last changes. This is the decision:
                                                      the target serves the slots from here on
    finish    commands get MOVED
    drop ...  the old keys go

The source may `abort` an attempt until it is frozen. After that, only the target's log can end it:
`settle` either reports that the slots were taken, or makes sure that they never will be.

Any of these may arrive late or twice, so each names its attempt. An entry that raises has not
changed the state.
"""

from typing import Final

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast._base.limits import MOVES_MAX
from pyraft_fast._native._routing import keys_in
from pyraft_fast._server.groups.chunks import Chunk, delete_names, put_chunk
from pyraft_fast._server.groups.edits import take_parts
from pyraft_fast._server.groups.slots import NONE, Slots
from pyraft_fast._server.groups.state import (
    CANCELLED,
    COPYING,
    FAILED,
    FROZEN,
    QUEUED,
    SUCCESS,
    Attempt,
    Claim,
    Import,
    Move,
    Number,
    State,
    merged,
)
from pyraft_fast._store.store import Store
from pyraft_fast.errors import CommandError, TryAgain

ATTEMPTS_MAX: Final = 10
FLUSHED: Final = "the keys were flushed"


def can_import(state: State, slots: Slots) -> bool:
    """Whether a group is ready for slots. Old copies of their keys would undo deletions."""
    return state.incoming is None and not slots & (state.owned | state.stale)


class Moves:
    """Applies these entries to one group."""

    def __init__(self, store: Store, state: State) -> None:
        self.store = store
        self.state = state

    # The source

    def do_plan(self, wanted: list[tuple[Number, Slots]]) -> None:
        """Queue moves to these groups: all of them, or none."""
        state, staying, now_ms = self.state, self.state.staying, self.store.wall_ms
        if len(state.outgoing) + len(wanted) > MOVES_MAX:
            raise CommandError(f"a group can have at most {MOVES_MAX} unfinished moves")

        for target, slots in wanted:
            if slots - state.owned:
                raise CommandError(f"this group does not own the slots {slots - state.owned}")
            if slots - staying:
                raise CommandError(f"the slots {slots - staying} are already being moved")
            if not self._is_target(target):
                raise CommandError("the target must be another group that is not being removed")
            staying -= slots

        for target, slots in wanted:
            state.planned += 1
            name = node_id(f"{state.token} move {state.planned}")
            state.queue.append(
                Move(name, state.number, target, slots, now_ms, now_ms, attempts_left=ATTEMPTS_MAX)
            )

    def _is_target(self, number: int) -> bool:
        listing = self.state.directory.groups.get(number)
        return listing is not None and not listing.is_leaving and number != self.state.number

    def do_deal(self, number: Number) -> None:
        """Queue the move of a founding group's share."""
        if slots := self.state.shares.get(number, NONE) & self.state.staying:
            self.do_plan([(number, slots)])
        self.state.shares.pop(number, None)

    def do_export(self) -> int:
        """Begin an attempt at the first queued move. Returns its number, or 0 for none."""
        state = self.state
        if state.export is not None or not state.queue:
            return 0
        move = state.queue.pop(0)
        if not self._is_target(move.target):
            self._record(move, FAILED, "the target was removed")
            return 0

        state.attempts += 1
        move.phase, move.updated_ms = COPYING, self.store.wall_ms
        move.attempts_left -= 1
        epoch = 1 + max(claim.epoch for claim in state.claims)
        state.export = Attempt(move, state.token, state.attempts, epoch, self.store.now_ms)
        return state.attempts

    def _exporting(self, number: int, phase: str) -> Attempt | None:
        export = self.state.export
        return export if export and (export.number, export.move.phase) == (number, phase) else None

    def do_freeze(self, number: int) -> None:
        """Stop serving the slots."""
        export = self._exporting(number, COPYING)
        if export is None:
            raise TryAgain("the attempt has ended")

        for store in self.store.databases.selectable():
            store.catch_up()  # the target must learn of keys that reads have seen expire
            for watch, keys in store.watches.dump():
                if keys_in(keys, export.move.slots.flags):
                    store.watches.end(watch)
        export.move.phase = FROZEN

    def do_abort(self, number: int, message: str, may_retry: bool) -> None:
        """End an attempt, unless it is frozen."""
        if export := self._exporting(number, COPYING):
            self._retry(export.move, message, may_retry)

    def do_finish(self, number: int, is_taken: bool, message: str, may_retry: bool) -> None:
        """End a frozen attempt as the target's log has decided."""
        state, export = self.state, self._exporting(number, FROZEN)
        if export is None:
            return
        if not is_taken:
            self._retry(export.move, message, may_retry)
            return
        state.export = None
        state.owned -= export.move.slots
        self._discard(export.move.slots)
        self._succeed(export)

    def _retry(self, move: Move, message: str, may_retry: bool) -> None:
        self.state.export = None
        if move.message == CANCELLED:
            self._record(move, CANCELLED)
        elif may_retry and move.attempts_left:
            move.phase, move.message = QUEUED, message
            self.state.queue.append(move)
        else:
            self._record(move, FAILED, message)

    def do_cancel(self) -> None:
        """Cancel all moves from this group. A frozen one may still succeed."""
        state = self.state
        if not state.outgoing:
            raise CommandError("No migrations ongoing")
        while state.queue:
            self._record(state.queue.pop(0), CANCELLED)
        if state.export is not None:
            state.export.move.message = CANCELLED
            self.do_abort(state.export.number, "", False)

    # The target

    def do_import(self, attempt: Attempt) -> None:
        """Get ready for an attempt's keys."""
        state = self.state
        if self._importing(attempt.token, attempt.number):
            return
        if attempt.number <= state.closed.get(attempt.token, 0):
            raise TryAgain("the attempt has ended")
        if not can_import(state, attempt.move.slots):
            raise TryAgain("the target is busy with another move")
        state.closed[attempt.token] = attempt.number
        state.incoming = Import(attempt, self.store.now_ms - attempt.clock_ms)

    def _importing(self, token: str, number: int) -> Import | None:
        incoming = self.state.incoming
        if incoming and (incoming.attempt.token, incoming.attempt.number) == (token, number):
            return incoming
        return None

    def do_put(self, token: str, number: int, place: int, chunk: Chunk, is_last: bool) -> None:
        """Store the next chunk, and take the slots if it is the last one."""
        state, incoming = self.state, self._importing(token, number)
        if incoming is None or place > incoming.chunks:
            raise TryAgain("the target has ended the attempt")
        # `Links` repeats a call whose answer was lost, and an edit such as RPUSH must run once.
        if place < incoming.chunks:
            return

        put_chunk(self.store, chunk, incoming.ahead_ms)
        incoming.chunks += 1
        incoming.attempt.move.updated_ms = self.store.wall_ms
        if is_last:
            state.incoming, state.taken[token] = None, number
            state.owned |= incoming.attempt.move.slots
            self._succeed(incoming.attempt)

    def do_settle(self, token: str, number: int, message: str) -> bool:
        """Return whether an attempt has succeeded. If it has not, it never will."""
        state = self.state
        # The attempt's `import` may still be on its way, and has to be refused when it arrives.
        state.closed[token] = max(number, state.closed.get(token, 0))
        if incoming := self._importing(token, number):
            state.incoming = None
            take_parts(self.store)
            self._discard(incoming.attempt.move.slots)
            self._record(incoming.attempt.move, FAILED, message)
        return state.taken.get(token) == number

    # Both

    def interrupt(self) -> None:
        """End the running attempts, because all keys are about to be flushed."""
        export, incoming = self.state.export, self.state.incoming
        if export is not None:
            if export.move.phase == FROZEN:
                raise TryAgain("slots are moving to another group")
            self.do_abort(export.number, FLUSHED, True)
        if incoming is not None:
            self.do_settle(incoming.attempt.token, incoming.attempt.number, FLUSHED)

    def do_drop(self, version: int, names: list[bytes], is_last: bool) -> None:
        """Delete stale keys, unless the stale slots have changed since the keys were listed."""
        if version != self.state.stale_version:
            raise TryAgain("the stale slots have changed")
        delete_names(self.store, names)
        if is_last:
            self.state.stale = NONE
            self.state.stale_version += 1

    def _discard(self, slots: Slots) -> None:
        self.state.stale |= slots
        self.state.stale_version += 1

    def _succeed(self, attempt: Attempt) -> None:
        claim = Claim(attempt.epoch, attempt.move.target, attempt.move.slots)
        self.state.claims = merged([*self.state.claims, claim])
        self._record(attempt.move, SUCCESS)

    def _record(self, move: Move, outcome: str, message: str = "") -> None:
        move.phase, move.message, move.updated_ms = outcome, message, self.store.wall_ms
        self.state.history = [move, *self.state.history][:MOVES_MAX]
