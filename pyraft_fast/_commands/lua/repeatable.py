"""SCAN, MEMORY USAGE and OBJECT for scripts, with the same result on every node.

For clients these depend on what a node has cached and on how it stores its values. A script that
acted on such a result would make the nodes diverge.
"""

from collections.abc import Sequence, Sized
from itertools import islice
from typing import Any, Final

from pyraft_fast._commands.data.costs import string_bytes
from pyraft_fast._native._elements import HashOrder
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store import rules
from pyraft_fast._store.scans import HASHES, Scans, repeatable_page, whole_order
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import SortedSet, Stream
from pyraft_fast._store.words import (
    Handler,
    Words,
    arity_error,
    option,
    positive,
    raw,
    syntax_error,
)
from pyraft_fast.errors import CommandError

ELEMENT_STEPS: Final = 10  # to copy one name and put it in order
OVERHEAD_BYTES: Final = 56  # per key or element
STREAM_ENTRY_BYTES: Final = 200
SAMPLES: Final = 5


class ScriptScans(Scans):
    """The cursors of one script in one database. They work outside of the script, too.

    SCAN uses the database's index. In a collection, a script walks its own copy of the names, which
    it takes on its first call and whenever it starts over. `steps` is what the last call spent on
    that.
    """

    def __init__(self, store: Store) -> None:
        super().__init__(store)
        self._shared = store.scans
        self._copies: dict[Any, tuple[dict[Any, None], HashOrder]] = {}
        self.steps = 0

    def run(self, handler: Handler, context: Context, words: Words) -> object:
        """Run a command of the SCAN family with these cursors."""
        self.steps = 0
        shared, context.store.scans = context.store.scans, self
        try:
            return handler(context, words)
        finally:
            context.store.scans = shared

    def keys(self, cursor: int, count: int) -> tuple[int, Sequence[Any]]:
        if self._store.level < rules.INDEXED_SCANS:
            return super().keys(cursor, count)
        return self._shared.repeatable_keys(cursor, count)

    def _step(
        self, name: Any, source: dict[Any, Any], cursor: int, count: int
    ) -> tuple[int, Sequence[Any]]:
        if not 0 < cursor < HASHES or name not in self._copies:
            names = dict.fromkeys(source)
            self._copies[name] = names, whole_order(names)
            self.steps += ELEMENT_STEPS * len(names)
        names, order = self._copies[name]
        after, page = repeatable_page(order, names, cursor, count)
        return after, [member for member in page if member in source]


def memory_usage(context: Context, words: Words) -> int | None:
    """MEMORY USAGE, estimated from the content of a key alone. It always takes five samples."""
    if option(words[1]) != "USAGE":
        raise CommandError("This Redis command is not allowed from script")
    if len(words) < 3:
        raise arity_error("memory|usage")
    for at in range(3, len(words), 2):
        if option(words[at]) != "SAMPLES" or at + 1 == len(words):
            raise syntax_error()
        positive(words[at + 1], "syntax error")
    key = words[2]
    if context.store.kind(key) is None:
        return None
    size = string_bytes(context, key)
    return _text_bytes(key) + (_elements_bytes(context.store.find(key)) if size is None else size)


def _elements_bytes(value: Any) -> int:
    count = len(value) if isinstance(value, Sized) else 0
    if not count or isinstance(value, Stream):
        return count * STREAM_ENTRY_BYTES
    elements = value.members(0, min(count, SAMPLES)) if isinstance(value, SortedSet) else value
    sample = list(islice(elements, SAMPLES))
    values = [value[field] for field in sample] if isinstance(value, dict) else []
    return count * sum(map(_text_bytes, sample + values)) // len(sample)


def _text_bytes(value: object) -> int:
    if type(value) is RawText:
        return OVERHEAD_BYTES + value.size
    return OVERHEAD_BYTES + (len(raw(value)) if isinstance(value, str) else 0)


def check_object(words: Words) -> None:
    """Raise CommandError for the subcommands of OBJECT that report one node's use of a key."""
    if option(words[1]) in ("IDLETIME", "FREQ"):
        raise CommandError(
            f"OBJECT {option(words[1])} differs from node to node, so only read-only scripts may "
            "call it. Use EVAL_RO or the no-writes flag."
        )
