"""Runs a machine's write on one node, and stores its result on every node.

A result is `[kind, answer, deltas]`. Each delta is `[title, changes, deadlines, removed]` for one
store, with their meaning in a `StoreView`. Two things keep it short: a long value may be a
patch, and `removed` is None if all items were removed. Storing a result needs none of the program's
code, not even the machine's class.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial
from itertools import filterfalse
from threading import get_ident
from typing import Any, Final

import msgpack  # type: ignore[import-untyped, unused-ignore]

from pyraft_fast._commands import running_loop
from pyraft_fast._commands.blocking import Wait, anything
from pyraft_fast._commands.state.agreement import unpinned
from pyraft_fast._commands.state.computed import Executor, Interrupted, Result
from pyraft_fast._commands.state.copies import copied
from pyraft_fast._commands.state.rng import SeededRandom
from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._keyspace import get_untracked, storable
from pyraft_fast._native._resp import encode
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.machines._execution.patches import LENGTH_MIN, apply_patch, make_patch
from pyraft_fast.machines._execution.raised import pack_error, unpack_error
from pyraft_fast.machines._state.in_flight import InFlight
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.transaction import MachineTransaction, StoreView
from pyraft_fast.machines._state.views import SPARE
from pyraft_fast.protocol._plain import pack_plain, unpack_plain
from pyraft_fast.protocol.replies import as_data

ANSWER, SAME, ERROR, WAIT = range(4)  # kinds of results; SAME answers without a change
CLEARED_ITEMS_MIN: Final = 32


class MachineExecutor(Executor):
    """See the base class. `find_part` gives the part that stands for a store now, if any."""

    def __init__(
        self, transaction: MachineTransaction, find_part: Callable[[str], StoreView | None]
    ) -> None:
        Executor.__init__(self)
        self._transaction = transaction
        self._in_flight = InFlight(transaction)
        self._find_part = find_part
        self.sole_parts: dict[str, StoreView] = {}  # of machines with only one class
        self.writes: dict[str, Callable[[Any], Any]] = {}  # each finds its `CommandRun`
        self.steps: Any = None  # `Registry`
        self._rng = SeededRandom(0)
        self._calls = self._seeded = 0
        self._watches_unknown = self._has_met_unknown = False

    @property
    def random(self) -> SeededRandom:
        """The random generator of the call that is being computed."""
        if self._seeded != self._calls:
            self._seeded = self._calls
            self._rng.seed((self._transaction.store.now_ms << 20) + self._calls % (1 << 20))
        return self._rng

    # Computing

    def begin(self, in_flight: list[Any]) -> None:
        self._transaction.thread = get_ident()
        self._in_flight.begin(in_flight)
        running_loop.hidden.hide()

    def end(self) -> tuple[bool, int]:
        running_loop.hidden.restore()
        self._watches_unknown = False
        return self._in_flight.end()

    def run(self, words: list[Any], failure: Callable[[str, BaseException], Any]) -> Result:
        transaction, name = self._transaction, words[0]
        transaction.captured = []
        self._calls += 1
        try:
            find = self.writes.get(name) or self.writes.get(unpinned(name.lower()))
            transaction.notes.seal(copied)
            try:
                if find is None:
                    answer = self.steps.compute_switch(words)
                elif self._watches_unknown:
                    answer = self._write_tentatively(find(words), words)
                else:
                    answer = find(words).write(None, words)
            finally:
                transaction.notes.unseal()
            if type(answer) is Wait:
                return packb([WAIT, _pack_wait(answer), []]), [], answer
            if find is not None and not _is_small(answer):
                _check_sendable(name, answer)
            changes, deltas = transaction.captured, []
            for change in changes:
                overlay = transaction.overlay_of(change[0])
                # A migration may rename tables, so its overlays do not show what it has changed.
                is_short = find is not None
                deltas.append(self._delta(overlay, change) if is_short else _in_full(*change))
            data = _pack_any([ANSWER if changes else SAME, _pack_answer(answer), deltas])
        except Interrupted:
            raise
        except MemoryError:
            error: Any = CommandError(f"{name} ran out of memory, and has changed nothing")
        except RaftException as raised:
            error = raised
        except BaseException as raised:  # SystemExit too
            error = failure(unpinned(name.lower()), raised)
        else:
            self._in_flight.add(changes)
            return data, changes, answer
        finally:
            transaction.captured = None
        return _failed(error)

    def watch_unknown(self) -> None:
        self._watches_unknown, self._has_met_unknown = True, False

    def has_met_unknown(self) -> bool:
        return self._has_met_unknown

    def _write_tentatively(self, run: Any, words: list[Any]) -> Any:
        run.is_tentative = True
        try:
            return run.write(None, words)
        finally:
            run.is_tentative = False
            self._has_met_unknown = run.has_met_unknown

    def abort(self, error: Any) -> Result:
        self._transaction.captured = None
        self._transaction.end()  # the interruption may have struck while it cleaned up
        with contextlib.suppress(RuntimeError):
            self._transaction.notes.unseal()
        return _failed(error)

    def _delta(self, overlay: Overlay, change: Any) -> list[Any]:
        """One store's changes as they go into the log."""
        title, items, deadlines, removed = change
        if len(removed) >= CLEARED_ITEMS_MIN and overlay.count() <= len(removed):
            overlay.walk()
            if removed.issuperset(overlay.names(False)):
                return [title, _without_removals(items), deadlines, None]
        logged = items
        for name, stored in items.items():
            if (type(stored) is bytes or type(stored) is str) and len(stored) >= LENGTH_MIN:
                old = overlay.find(name)
                if type(old) is type(stored):
                    logged = dict(items) if logged is items else logged
                    logged[name] = make_patch(old, stored)
        moved = []
        for name in removed:
            if items.get(name) is not None:
                moved.append(name)
        if overlay.is_timed or overlay.ends:
            for name in items:  # an item that has expired may still be in the store, in its place
                if overlay.deadline_of(name) is not None and not overlay.has(name):
                    moved.append(name)
        return [title, logged, deadlines, moved]

    # Applying

    def apply(
        self, words: list[Any], data: bytes, error: Any, is_awaited: bool
    ) -> tuple[Any, bool]:
        kind, answer, deltas = unpackb(data)
        if words[0] == COMPUTED_STEP:
            values = None if kind == ERROR else _unpack_answer(answer)
            self.steps.finish_switch(words, values, partial(self.store, deltas))
            return None, bool(deltas)
        self.store(deltas)
        return self.answer(words, kind, answer, error, is_awaited), bool(deltas)

    def answer(self, words: list[Any], kind: int, packed: Any, error: Any, is_awaited: bool) -> Any:
        if kind == WAIT:
            return self._unpack_wait(packed, words)
        if kind == SAME:
            self.idle.add(unpinned(words[0].lower()))
        elif kind == ANSWER and self.idle:
            self.idle.discard(unpinned(words[0].lower()))
        return self.value_of(kind, packed, error, is_awaited)

    def value_of(self, kind: int, packed: Any, error: Any, is_awaited: bool) -> Any:
        if kind == ERROR:
            return unpack_error(packed, is_awaited) if error is None else error
        value = _unpack_answer(packed)
        return as_data(value) if type(value) is dict else value

    def store(self, deltas: list[Any]) -> None:
        databases = self._transaction.databases
        for title, items, deadlines, removed in deltas:
            view = self.sole_parts.get(title)
            if view is None:
                view = self._find_part(title)
            is_spare = view is None and title.endswith(SPARE)
            if view is None:
                view = StoreView(title, self._transaction)
            try:
                if removed is None:
                    view.removed.update(view.data)
                    view.changes.update(dict.fromkeys(filterfalse(items.__contains__, view.data)))
                elif removed:
                    view.removed.update(removed)
                for name, stored in items.items():
                    is_patch = type(stored) is list
                    view.changes[name] = (
                        apply_patch(get_untracked(view.data, name), stored) if is_patch else stored
                    )
                if deadlines:
                    view.deadlines.update(deadlines)
                if deadlines or view.ends:
                    databases.enter(title)  # sets the store's clock to the entry's time
                if databases.is_digesting:
                    take = getattr(view, "take")  # noqa: B009 - a cpdef method
                    databases.change(title, "machines", take)
                else:
                    view.take(view.store)
            finally:
                view.forget()
            if is_spare:  # until now, the converted values have hidden those that the call wrote
                for derived in self._transaction.views.get(title.removesuffix(SPARE), ()):
                    derived.update(items)

    def _unpack_wait(self, packed: bytes, words: list[Any]) -> Wait:
        keys, seconds, otherwise, line = _unpack_answer(packed)
        find = self.writes.get(unpinned(words[0].lower()))
        room = anything if find is None else partial(self._room, find, words)
        return Wait(keys, seconds, as_data(otherwise), True, room, line or str(words))

    def _room(self, find: Callable[[Any], Any], words: list[Any], key: Any, value: Any) -> int:
        """1 if a blocked write could finish now, or should get an error."""
        try:
            return int(not isinstance(self.dry_run(find(words).dry_run, words), Wait))
        except Exception:
            return 1


def _check_sendable(name: str, answer: Any) -> None:
    """Raise CommandError for an answer that a connection could not carry."""
    reply = encode(answer, 3)
    if reply[0] == ord("-"):
        why = reply.decode(errors="replace").rpartition("cannot be sent: ")[2].strip()
        name = unpinned(name.lower())
        raise CommandError(f"{name} was undone, because its answer cannot be sent: {why}")


def _failed(error: RaftException) -> Result:
    return _pack_any([ERROR, pack_error(error), []]), [], error


def _in_full(title: str, items: Any, deadlines: Any, removed: Any) -> list[Any]:
    return [title, items, deadlines, [*removed]]


def _without_removals(items: dict[str, Any]) -> dict[str, Any]:
    return {name: stored for name, stored in items.items() if stored is not None}


def _pack_wait(wait: Wait) -> Any:
    line = wait.share if type(wait.share) is tuple else None
    return _pack_answer([wait.keys, wait.seconds, wait.otherwise, line])


def _pack_any(value: Any) -> bytes:
    """Like `packb`, without its limit on the size."""
    try:
        return packb(value)
    except CommandError:
        data: bytes = msgpack.packb(value, unicode_errors="surrogateescape")
        return data


def _is_small(answer: Any) -> bool:
    """Whether an answer is None or an int of 64 bits, which logs and connections take as it is."""
    return answer is None or (type(answer) is int and storable(answer))


def _pack_answer(answer: Any) -> Any:
    """An answer in the log's types. It has more: tuples, any keys, and numbers of any size."""
    if _is_small(answer):
        return answer
    if type(answer) is str and answer.isascii():
        return _pack_any(answer)
    return pack_plain(answer)


def _unpack_answer(packed: Any) -> Any:
    return unpack_plain(packed) if type(packed) is bytes else packed
