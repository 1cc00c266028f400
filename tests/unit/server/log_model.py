"""A minimal, independent model of how a log changes the data.

It knows sessions, members, time and a few commands, and keeps the state after every entry and every
command. It shares only the record encoding with the product.
"""

from collections import defaultdict
from typing import Any, NamedTuple

from pyraft_fast._native import _entry
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.types import RedisList

CLUSTER = 9
UNKNOWN = "nosuchcommand"  # no node in these tests has a handler for it


class State(NamedTuple):
    """The state after an entry."""

    data: dict[str, Any]
    deadlines: dict[str, int]
    sessions: dict[int, tuple[int, int]]
    membership: bytes
    term: int
    time_ms: int
    place: int  # the number of commands that have taken effect


class Done(NamedTuple):
    """A command that took effect, with its place and its reply."""

    place: int
    words: tuple[str, ...]
    reply: Any


class LogModel:
    """Applies records in order. A place is the number of commands that took effect."""

    def __init__(self) -> None:
        self.data: dict[str, Any] = {}
        self.deadlines: dict[str, int] = {}
        self.sessions: dict[int, tuple[int, int]] = {}
        self.membership = b""
        self.place = 0
        self.states = [State({}, {}, {}, b"", 0, 0, 0)]
        self.history: dict[str, list[tuple[int, Any]]] = defaultdict(lambda: [(0, None)])
        self.done: list[Done] = []

    @property
    def index(self) -> int:
        return len(self.states) - 1

    def take(self, record: bytes) -> None:
        """Apply the next entry."""
        head = _entry.header(record)
        assert head.index == self.index + 1
        for key in [key for key, due in self.deadlines.items() if due <= head.time_ms]:
            del self.deadlines[key]
            self._put(key, None)
        if head.kind == _entry.KIND_CONFIG:
            self.membership = record[_entry.HEADER_SIZE : head.length]
            members = {member[2] for member in _entry.unpackb(self.membership)[1]}
            self.sessions = {who: at for who, at in self.sessions.items() if who in members}
        elif head.kind == _entry.KIND_COMMANDS and self._is_next(head) and head.count:
            for _, words in _entry.CommandDecoder(record).take(head.count):
                self.place += 1
                reply = self._carry_out(words, head.time_ms)
                self.done.append(Done(self.place, tuple(words), reply))
        copy = {key: list(v) if isinstance(v, list) else v for key, v in self.data.items()}
        self.states.append(
            State(
                copy,
                dict(self.deadlines),
                dict(self.sessions),
                self.membership,
                head.term,
                head.time_ms,
                self.place,
            )
        )

    def _is_next(self, head: Any) -> bool:
        if not head.incarnation:
            return True
        start, last = self.sessions.get(head.incarnation, (0, 0))
        if (head.start, head.batch) != (start, last + 1) and (
            head.start <= start or head.batch > 1
        ):
            return False
        self.sessions[head.incarnation] = (head.start, head.batch)
        return True

    def _put(self, key: str, value: Any) -> None:
        if value is None:
            self.data.pop(key, None)
        else:
            self.data[key] = value
        seen = list(value) if isinstance(value, list) else value
        self.history[key].append((self.place, seen))

    def _carry_out(self, words: list[Any], time_ms: int) -> Any:
        if words[0] == UNKNOWN:
            return None
        name, key, *rest = words
        old = self.data.get(key)
        if name == "set":
            self.deadlines.pop(key, None)
            if len(rest) > 1:
                self.deadlines[key] = time_ms + int(rest[2])
            self._put(key, rest[0])
            return "OK"
        if name == "setnx":
            if old is None:
                self._put(key, rest[0])
            return int(old is None)
        if name == "append":
            self._put(key, (old or "") + rest[0])
            return len(self.data[key])
        if name == "incr":
            self._put(key, str(int(old or 0) + 1))
            return int(self.data[key])
        if name == "rpush":
            self._put(key, [*(old or []), rest[0]])
            return len(self.data[key])
        if name == "lpop":
            if old:
                self._put(key, old[1:] or None)
            return old[0] if old else None
        assert name == "del", name
        self.deadlines.pop(key, None)
        if old is not None:
            self._put(key, None)
        return int(old is not None)

    def values(self, key: str, low: int, high: int) -> list[Any]:
        """All values that `key` had from place `low` to place `high`."""
        found = []
        for place, value in self.history[key]:
            if place > high:
                break
            if place <= low:
                found.clear()
            found.append(value)
        return found

    def write_snapshot(self, path: str, index: int) -> None:
        """Write the snapshot that another node would have taken at `index`."""
        state = self.states[index]
        meta = Meta(
            CLUSTER,
            index,
            state.term,
            state.time_ms,
            state.membership,
            state.sessions,
            len(state.data),
            agreement=Agreement(LEVEL).encode(),
        )
        plain = [
            (key, freeze(RedisList(v) if isinstance(v, list) else v), state.deadlines.get(key))
            for key, v in state.data.items()
        ]
        write_snapshot(path, meta, [(key, *frozen, due) for key, frozen, due in plain])
