"""Lets a script work in proportion to the data that it finds.

Queues move their whole backlog in one script, so no fixed limit can tell work from an endless loop.
Each key adds to the budget once, by the size that it had before the script first named it. What the
script creates adds nothing, so an endless loop still ends.

One PFMERGE has a higher price than an element adds, and giving every element that much would let
an endless loop run a hundred times as long. So elements also fill an *allowance*, which pays only
for commands that do a bounded amount of work.

A string has no elements, but a script may walk it bit by bit. So a command at an offset in it
counts as an element if it gets further than all before it, in either direction. An endless loop
earns nothing that way while it stays in one place, nor beyond the string's end.

Counting a collection's elements is cheap. Weighing them takes a pass over all of them, which a
script that pops one job of a million must not pay for. So collections are weighed only once the
script has received many bytes.

All of this depends on replicated data only. Changing a number needs a new agreement level.
"""

from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.lua.sizes import count_elements, weigh
from pyraft_fast._native._entry import Packed
from pyraft_fast._native._keyspace import StringView
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import TreeNode

ELEMENT_STEPS: Final = 1000  # BullMQ takes about 400 to remove a job
BOUNDED_STEPS_MAX: Final = 20_000  # the most that one command takes from the allowance
ELEMENT_ALLOWANCE_STEPS: Final = 4 * BOUNDED_STEPS_MAX
ELEMENT_MEMORY_BYTES: Final = 512
BYTE_STEPS: Final = 4
BYTE_MEMORY_BYTES: Final = 4  # a text, a changed copy, and as much garbage
WALKED_BYTES_MIN: Final = 256  # the base pays for each bit of a shorter string many times over
UNWEIGHED_BYTES_MAX: Final = 16 * MIB  # of replies

# The keys that a script has named. The value is true for a collection that has yet to be weighed.
VisitedKeys = dict[str, bool]

# mypyc looks an imported name up at each use.
_PACKED: Final[type] = Packed
_TREE_NODE: Final[type] = TreeNode


class StringWalk:
    """The range of offsets that a script's commands have reached in one string."""

    def __init__(self, size_bytes: int) -> None:
        self._end = 8 * size_bytes
        self._lowest = self._end
        self._highest = -self._end

    def extend(self, word: str) -> bool:
        """Note an offset, which may count from the end. Returns whether it widens the range."""
        digits = word.removeprefix("#")  # BITFIELD counts in fields then
        if not (len(digits) < 16 and digits.isascii() and digits.removeprefix("-").isdigit()):
            return False
        offset = int(digits)
        if not -self._end <= offset < self._end or self._lowest <= offset <= self._highest:
            return False
        self._lowest, self._highest = min(self._lowest, offset), max(self._highest, offset)
        return True


class Budget:
    """The steps and the memory that a script gets on top of the base, from `begin` to `end`."""

    def __init__(self, store: Store) -> None:
        # These describe the current database.
        self._store = store
        self._keys: VisitedKeys = {}
        self._unlisted_count = 0  # the keys that the first KEYS or SCAN adds
        # The same for those that the script has left.
        self._left: dict[Store, tuple[VisitedKeys, int]] = {}
        self._moved: set[str] = set()  # names that the script may have filled in any database

        self._walks: dict[str, StringWalk] = {}  # by key, for strings that are long enough to count

        self.element_count = 0
        self.steps = 0
        self.memory_bytes = 0
        self._is_weighing = False
        self._unweighed_bytes_left = 0
        self._added_bytes = 0  # what writes were given before the weighing, less what they returned

    def begin(self, store: Store, base_steps: int) -> None:
        """Start with nothing on top of the base."""
        self._store = store
        self._unlisted_count = len(store.data)
        self.element_count = 0
        self.steps = 0
        self.memory_bytes = 0
        self._is_weighing = False
        # Work on the bytes that arrive before the weighing may take half of the base.
        self._unweighed_bytes_left = min(UNWEIGHED_BYTES_MAX, base_steps // (2 * BYTE_STEPS))
        self._added_bytes = 0

    def end(self) -> None:
        """Forget the script's keys."""
        self._keys.clear()
        if self._left:
            self._left.clear()
        if len(self._moved) > 0:
            self._moved.clear()
        if self._walks:
            self._walks.clear()

    def add(self, element_count: int, size_bytes: int) -> None:
        """Allow for work on this much data."""
        self.element_count += element_count
        self.steps += ELEMENT_STEPS * element_count + BYTE_STEPS * size_bytes
        self.memory_bytes += ELEMENT_MEMORY_BYTES * element_count + BYTE_MEMORY_BYTES * size_bytes

    def visit(self, key: str, may_create: bool) -> None:
        """Count a key that a command is about to use, unless it has been counted."""
        store, keys = self._store, self._keys
        if key in keys:
            return

        value = store.get_raw(key)  # it may have expired, but then all nodes still have it
        if value is None:
            # Count it as empty, or the next command would earn steps for what this one creates.
            if may_create:
                keys[key] = False
            return

        is_packed = type(value) is _PACKED
        kind = store.data.kind(key) if is_packed else type(value)
        is_moved = len(self._moved) > 0 and key in self._moved
        if kind is _TREE_NODE or is_moved:  # trees are created without naming a key
            keys[key] = False
        elif kind is str or kind is bytes:
            keys[key] = False
            size_bytes = StringView(value).size if is_packed else weigh(value)
            self.add(1, size_bytes)
            if size_bytes >= WALKED_BYTES_MIN:
                self._walks[key] = StringWalk(size_bytes)
        else:
            keys[key] = not self._is_weighing
            if is_packed:
                value = store.data.peek(key, value, ())
            self.add(1 + count_elements(value), weigh(value) if self._is_weighing else 0)

    def reach(self, key: str, offset: object) -> None:
        """Count a command that works at an offset in a string, be that in bits or in bytes."""
        walk = self._walks.get(key)
        if walk is not None and walk.extend(str(offset)):
            self.steps += ELEMENT_STEPS

    def list_keys(self) -> None:
        """Count the names in the database, for KEYS or SCAN."""
        self.add(self._unlisted_count, 0)
        self._unlisted_count = 0

    def select(self, store: Store) -> None:
        """Go on in another database."""
        self._left[self._store] = self._keys, self._unlisted_count
        self._store = store
        if store in self._left:
            self._keys, self._unlisted_count = self._left.pop(store)
        else:
            self._keys = {}
            self._unlisted_count = max(0, len(store.data) - len(self._moved))

    def _visited(self) -> list[tuple[Store, VisitedKeys]]:
        """The keys that the script has named, in each database."""
        left = [(store, keys) for store, (keys, _) in self._left.items()]
        return [(self._store, self._keys), *left]

    def follow(self, name: str, words: list[str]) -> None:
        """Keep track of data that a command has put under another name or into another database."""
        if name != "swapdb" and name != "move" and words[1] in self._walks:
            walk = self._walks[words[1]]
            self._walks[words[2]] = walk  # the two names share it, so copies earn nothing more
        if name == "swapdb":
            self._start_weighing()
            for _, keys in self._visited():
                self._moved.update(keys)
                keys.clear()
        elif name == "move":
            self._moved.add(words[1])
        elif name == "copy":
            self._moved.add(words[2])
        elif self._keys.get(words[1]):
            self._keys[words[2]] = True

    def note_write(self, words: list[Any]) -> None:
        """Note the bytes that a write may have added, which the weighing has to leave out."""
        for place in range(2, len(words)):
            self._added_bytes += weigh(words[place])

    def note_reply(self, reply: Any, size_bytes: int, is_write: bool) -> None:
        """Note a command's reply. That of a write may be data that no key holds any more."""
        if self._is_weighing:
            return
        self._unweighed_bytes_left -= size_bytes
        if self._unweighed_bytes_left < 0:
            if is_write:
                self._added_bytes -= weigh(reply)  # it may have been too long to encode
            self._start_weighing()
        elif is_write:
            self._added_bytes -= size_bytes

    def _start_weighing(self) -> None:
        if self._is_weighing:
            return
        self._is_weighing = True
        size_bytes = 0
        for store, keys in self._visited():
            for key, is_unweighed in keys.items():
                if is_unweighed:
                    size_bytes += weigh(store.peek(key))
        self.add(0, max(0, size_bytes - self._added_bytes))
