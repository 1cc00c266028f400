"""The result of a machine's write, and its form in the log. No other module knows that form.

The leader runs a write and makes a `Result`. Every node reads it from the log as a `LoggedResult`,
and stores its changes.

In the log, a result is `[kind, answer, deltas]`. Each *delta* is `[store_name, items, deadlines,
removed]`, the changes to one store. The answer is packed once, by the node that runs the call.

A change set is applied as a whole. Any other entry may mix calls with Redis' commands, and is
applied one command at a time (`computed`). A call's *position* is its place among the entry's
commands.
"""

from collections.abc import Collection
from typing import Any, Final, TypeAlias

import msgpack  # type: ignore[import-untyped, unused-ignore]
from msgspec.msgpack import encode

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._keyspace import storable
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import pack_plain, unpack_plain

# The kinds of results. The call has returned after changing something (ANSWER) or nothing (SAME),
# has raised (ERROR), or blocks its caller until the state changes (WAIT).
ANSWER, SAME, ERROR, WAIT = range(4)
# msgpack's bytes for an array of two, an array with a 32-bit length, and None. The results are
# encoded already, so `pack_change_set` writes the arrays around them by hand.
PAIR: Final = b"\x92"
ARRAY_32: Final = b"\xdd"
NIL: Final = b"\xc0"

# An item as its store holds it: a string, a number or bytes. None stands for a removed one.
Stored: TypeAlias = Any
# The forms in the log, which other modules only pass on.
Delta: TypeAlias = list[Any]
ResultFields: TypeAlias = list[Any]
# For each call that was sent with RAFT.ONCE, by its position: the session, number and other
# `NumberedWrite.fields` under which every node records its answer for retries.
UsedNumbers: TypeAlias = dict[int, list[Any]]


class StoreChange:
    """One call's changes to the store `store_name`.

    `items` has the new values by key, with None for a deleted item. `deadlines` has the new times
    of expiry. A key in `removed` was deleted during the call, so if it was set again, it moves to
    the end of its table.

    Two things keep a change short in the log: a long value may be a patch, and `is_cleared` stands
    for the removal of all earlier items.

    A *patch* is a list of new pieces and of `[start, end]` slices of the old value.
    """

    store_name: str
    items: dict[str, Stored]
    deadlines: dict[str, int | None]
    removed: Collection[str]
    is_cleared: bool


def store_change(
    store_name: str, items: dict[str, Stored], deadlines: dict[str, Any], removed: Collection[str]
) -> StoreChange:
    """Make a change. In compiled code, a function is cheaper than a constructor."""
    change = StoreChange.__new__(StoreChange)
    change.store_name = store_name
    change.items = items
    change.deadlines = deadlines
    change.removed = removed
    change.is_cleared = False
    return change


# On the node that runs a call


class Result:
    """The bytes for the log, the changes that later calls must see, and the answer or error."""

    data: bytes
    changes: list[StoreChange]
    answer: Any
    is_error: bool


def make_delta(change: StoreChange, items: dict[str, Stored], removed: list[str] | None) -> Delta:
    """Build the logged form of a change, with shortened `items` and `removed`.

    If `removed` is None, the store is cleared first.
    """
    return [change.store_name, items, change.deadlines, removed]


def answer_result(answer: object, changes: list[StoreChange], deltas: list[Delta]) -> Result:
    """The result of a call that has returned."""
    kind = ANSWER if changes else SAME
    return _result([kind, _pack_answer(answer), deltas], changes, answer)


def error_result(error: RaftException, packed_error: bytes) -> Result:
    """The result of a call that has failed."""
    result = _result([ERROR, packed_error, []], [], error)
    result.is_error = True
    return result


def wait_result(wait: Any) -> Result:
    """The result of a call that has returned a `Wait`."""
    # Waiting callers with the same `share` compete for the same items (see `LoggedWait`). If the
    # program has named one, it is a tuple, and we log it. Otherwise it is the text of the call's
    # words, which every node can rebuild.
    line = wait.share if type(wait.share) is tuple else None
    packed = pack_plain([wait.keys, wait.seconds, wait.otherwise, line])
    return _result([WAIT, packed, []], [], wait)


def _result(fields: ResultFields, changes: list[StoreChange], answer: object) -> Result:
    result = Result.__new__(Result)
    result.data = _pack_any(fields)
    result.changes = changes
    result.answer = answer
    result.is_error = False
    return result


def is_small(answer: object) -> bool:
    """Whether an answer is None or an int of 64 bits, which logs and connections take as it is."""
    return answer is None or (type(answer) is int and storable(answer))


def _pack_answer(answer: object) -> object:
    """Pack an answer into bytes, unless it is small.

    Answers need their own encoding, because the log's has no tuples, arbitrary keys or huge
    numbers.
    """
    if is_small(answer):
        return answer
    if type(answer) is PackedAnswer:
        return answer.data
    # ASCII text needs none of that, so the log's encoder will do.
    if type(answer) is str and answer.isascii():
        return _pack_any(answer)
    return pack_plain(answer)


def _pack_any(value: object) -> bytes:
    """Like `packb`, without its limit on the size."""
    try:
        return packb(value)
    except CommandError:
        data: bytes = msgpack.packb(value, unicode_errors="surrogateescape")
        return data


def pack_results(results: dict[int, Result]) -> bytes:
    """Encode the results of an entry that is no change set. They come by position, as they ran.

    Each gets the number of earlier calls that have changed something. A node that has stored fewer
    when it comes to a result knows that the result does not hold.
    """
    pairs = {}
    changed_before = 0
    for position, result in results.items():
        pairs[position] = changed_before, result.data
        if result.changes:
            changed_before += 1
    return encode(pairs)


def pack_change_set(count: int, results: dict[int, Result], numbers: UsedNumbers) -> bytes:
    """Encode the results of an entry of `count` calls. Those that have not run get nil."""
    pieces = [NIL] * count
    for position, result in results.items():
        pieces[position] = result.data
    start = PAIR + ARRAY_32 + count.to_bytes(4, "big")
    return b"".join([start, *pieces, packb(numbers)])


# On every node


class LoggedResult:
    """A result from the log. Its answer stays `packed` until a caller needs the value."""

    is_error: bool
    is_wait: bool
    packed: Any
    changes: list[StoreChange]
    changed_before: int  # how many earlier calls of the entry have changes; 0 in a change set

    def value(self) -> Any:
        """The answer of a call that has returned."""
        return unpack_plain(self.packed) if type(self.packed) is bytes else self.packed

    def packed_answer(self) -> PackedAnswer:
        """The answer still in bytes, for a caller that decodes it into its own types."""
        return PackedAnswer(self.packed if type(self.packed) is bytes else packb(self.packed))

    def logged_wait(self) -> LoggedWait:
        """Decode the result of a call that has to wait."""
        return LoggedWait(*unpack_plain(self.packed))


class LoggedWait:
    """The logged fields of a `blocking.Wait`, with which a call blocks its caller.

    The call runs again when one of `keys` is touched. After `seconds`, unless that is None, the
    caller gets `otherwise` as its answer. Callers with the same `line`, which `Wait` calls `share`,
    compete for the same items. It is None unless the program has named one.
    """

    def __init__(
        self, keys: Collection[object], seconds: float | None, otherwise: object, line: object
    ) -> None:
        self.keys = keys
        self.seconds = seconds
        self.otherwise = otherwise
        self.line = line


def read_result(fields: ResultFields) -> LoggedResult:
    """Make a result from its decoded fields. This modifies them, so pass them only once."""
    kind, packed, deltas = fields
    result = LoggedResult.__new__(LoggedResult)
    result.is_error = kind == ERROR
    result.is_wait = kind == WAIT
    result.packed = packed
    result.changed_before = 0
    # Each delta becomes a change in its place, which saves a list for every call.
    result.changes = deltas
    for at in range(len(deltas)):
        store_name, items, deadlines, removed = deltas[at]
        change = store_change(store_name, items, deadlines, removed or ())
        change.is_cleared = removed is None
        deltas[at] = change
    return result


def unpack_result(data: bytes) -> LoggedResult:
    """Decode `Result.data`."""
    return read_result(unpackb(data))


def unpack_results(data: bytes) -> dict[int, LoggedResult]:
    """The reverse of `pack_results`."""
    results = {}
    for position, (changed_before, packed) in unpackb(data).items():
        result = unpack_result(packed)
        result.changed_before = changed_before
        results[position] = result
    return results


def unpack_change_set(data: bytes) -> tuple[list[ResultFields | None], UsedNumbers]:
    """The reverse of `pack_change_set`. Pass each result to `read_result`, once."""
    results, numbers = unpackb(data)
    return results, numbers
