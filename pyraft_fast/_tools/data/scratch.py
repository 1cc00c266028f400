"""Replays an AOF in memory, so that only the resulting keys are sent to the cluster.

Sending the commands themselves would be wrong. A logged FLUSHALL would delete the cluster's own
keys, a second import would repeat every INCR, and a key whose deadline was extended later in the
file would expire halfway through. Here the clock stands at 0, so nothing expires during the replay.
"""

import time
from collections.abc import Iterator
from typing import Final

from pyraft_fast._base.limits import DATABASES_MAX
from pyraft_fast._commands.data.dump import frozen, rdb_entries
from pyraft_fast._commands.gate import Gate
from pyraft_fast._native._routing import slot_of
from pyraft_fast._rdb.files import Entry, Key, RdbLibrary
from pyraft_fast._rdb.values import STRING
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.rng import SeededRandom
from pyraft_fast._store.selection import inside
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import TreeNode
from pyraft_fast._store.words import arity_error
from pyraft_fast._tools.data.aof_rewrite import emptied_slots, rewrite
from pyraft_fast.errors import RaftException
from pyraft_fast.worker.redis_worker import RedisWorker

KEY_SECOND: Final = frozenset({"bitop", "xgroup"})  # the key follows a subcommand
# These commands name no single key that could be blamed if they fail.
KEYLESS: Final = frozenset(
    {"cluster", "eval", "evalsha", "function", "script", "sflush", "swapdb", "trimslots"}
)
TIMED: Final = frozenset({"xclaim", "xgroup"})  # these record when a consumer was active


def _key_position(name: str) -> int:
    return 2 if name in KEY_SECOND else 1


class Scratch:
    """A private data set, on which the node's built-in commands run.

    Commands take this object for their node, so it has the attributes that they expect of one.
    Those are `store`, `command_gate`, `random`, and `worker`, which has the table of commands.

    A key that cannot be imported holds a placeholder with the reason. The placeholder follows the
    key through RENAME, and disappears with DEL or SET, so only problems that last are reported. It
    is a `TreeNode`, because Redis has no such type, and so no real value can be mistaken for one.
    """

    def __init__(self) -> None:
        self.store, self.command_gate = Store(), Gate()
        self.store.agree(Agreement(level=LEVEL))  # the newest behaviour of all commands
        self.store.databases.count = DATABASES_MAX
        self.random = SeededRandom(0)
        self.worker = RedisWorker()
        self.database = 0
        self._now_ms = time.time_ns() // 1_000_000
        self._skipped: dict[str, str] = {}  # commands that may have changed any key, and why

    def load(self, entry: Entry) -> None:
        """Add a key or library from the AOF's base."""
        if isinstance(entry, RdbLibrary):
            self.run(["function", "load", "replace", entry.code])
            return
        store = self.store.databases.enter(entry.database)

        # The store marks a deadline on the wall clock with a negative sign.
        deadline = -entry.end_ms if entry.end_ms else None
        if entry.trouble:
            store.load_thawed(entry.name, TreeNode(reason=entry.trouble), deadline)
        else:
            store.load_item(entry.name, *frozen(entry.value), deadline)

    def run(self, words: list[str]) -> None:
        """Replay a command. If it fails, its key is marked as not importable."""
        name = words[0].lower()
        if name == "select":
            self.database = self.store.databases.find(words[-1])
            return
        try:
            if (slots := emptied_slots(words)) is not None:
                self._empty(slots)
                return
            for command in rewrite(words):
                self._execute(command)
        except (RaftException, IndexError, ValueError) as error:
            self._fail(words, f"{name.upper():.40} in the AOF could not be replayed: {error}")

    def _empty(self, slots: set[int]) -> None:
        for store in self.store.databases.selectable():
            for key in [key for key in store.data if slot_of(key) in slots]:
                store.delete(key)

    def _execute(self, words: list[str]) -> None:
        name = words[0].lower()
        spec = self.worker.table.resolve(name)
        if spec is None:
            self._skipped[name] = "this command is not supported, and was skipped"
            raise ValueError("the command is not supported")
        if not spec.fits(words):
            raise arity_error(name)

        node = inside(self, self.database)  # a view whose `store` is that database
        if spec.docs.group == "hash" and node.store.data.kind(words[1]) is TreeNode:
            return  # a hash command would treat the placeholder as a hash
        if name not in TIMED:
            if isinstance(reply := spec.function(node, words), RaftException):
                raise reply
            return

        # These commands need the real time, at which the key may have expired. Hide its deadline.
        store, key = node.store, words[_key_position(name)]
        deadline, store.now_ms = store.deadlines.get(key), self._now_ms
        store.clear_ttl(key)
        try:
            spec.function(node, words)
        finally:
            store.now_ms = 0
            if deadline is not None:
                store.deadlines[key] = deadline

    def _fail(self, words: list[str], reason: str) -> None:
        """Put a placeholder under a failed command's key, or list the command if it has no key.

        The first reason stays, since later commands may fail only because of the placeholder.
        """
        name = words[0].lower()
        at = _key_position(name)
        data = self.store.databases.enter(self.database).data
        if name in KEYLESS or at >= len(words):
            self._skipped.setdefault(name, reason)
        elif not isinstance(data.get(words[at]), TreeNode):
            data[words[at]] = TreeNode(reason=reason)

    def databases(self) -> list[int]:
        return [int(store.number) for store in self.store.databases.selectable() if store.data]

    def entries(self) -> Iterator[Entry]:
        """Yield the result, including everything that cannot be imported."""
        for name, reason in self._skipped.items():
            yield Key(0, f"({name.upper()})", None, (STRING, ""), reason)

        for entry in rdb_entries(self.store.dump_items(), 0):
            if isinstance(entry, Key):
                store = self.store.databases.enter(entry.database)
                if entry.trouble:
                    entry = entry._replace(trouble=store.data[entry.name].get("reason", "a tree"))
                elif (ttl_ms := store.deadlines.get(entry.name, 0)) > 0:
                    # Old servers log some deadlines as durations. With our clock at 0, a positive
                    # deadline is that duration itself. It counts from the start of this import.
                    entry = entry._replace(end_ms=self._now_ms + ttl_ms)
            yield entry
