"""The result of a machine's write, and its form in the log. No other module knows that form.

The leader runs a write and makes a `Result`. The other nodes read it from the log as a
`LoggedResult`, and store its changes. A `Result` is such a `LoggedResult` too, and equals the one
in its bytes. So the leader need not decode what it has encoded.

In the log, a result is `[kind, answer, deltas]`. Each delta is `[store_name, items, deadlines,
removed]`, the changes to one store. The answer is packed once, by the node that runs the call.

A change set is applied as a whole. Any other entry may mix calls with Redis' commands, and is
applied one command at a time (`computed`). A call's *position* is its place among the entry's
commands.
"""

from collections.abc import Collection
from typing import Any, TypeAlias

import msgpack  # type: ignore[import-untyped, unused-ignore]
from msgspec.msgpack import encode

from pyraft_fast._native._entry import packb, unpackb, untrack
from pyraft_fast._native._keyspace import storable
from pyraft_fast._native._msgpack import Writer, new_writer
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import pack_plain, unpack_plain

# The kinds of results. The call has returned after changing something (ANSWER) or nothing (SAME),
# has raised (ERROR), or blocks its caller until the state changes (WAIT).
ANSWER, SAME, ERROR, WAIT = range(4)

# An item as its store holds it: a string, a number or bytes. None stands for a removed one.
Stored: TypeAlias = Any
# For each call that was sent with RAFT.ONCE, by its position: the session, number and other
# `NumberedWrite.fields` under which every node records its answer for retries.
UsedNumbers: TypeAlias = dict[int, list[Any]]


class StoreChange:
    """One call's changes to the store `store_name`.

    `items` has the new values by key, with None for a deleted item. `deadlines` has the new times
    of expiry. A key in `removed` was deleted during the call, so if it was set again, it moves to
    the end of its table.

    A change that was shortened for the log is a *delta*. Its long values may be patches, `removed`
    has only the keys that move, and `is_cleared` stands for the removal of all earlier items.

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


def clearing_change(change: StoreChange, items: dict[str, Stored]) -> StoreChange:
    """The delta that removes all earlier items of a change's store, and then sets `items`."""
    delta = store_change(change.store_name, items, change.deadlines, ())
    delta.is_cleared = True
    return delta


class LoggedResult:
    """A result as the log has it. Its answer stays `packed` until a caller needs the value."""

    is_error: bool
    is_wait: bool
    packed: Any
    deltas: list[StoreChange]
    changed_before: int  # how many earlier calls of the entry have changes; 0 in a change set

    def fill(self, kind: int, packed: object, deltas: list[StoreChange]) -> None:
        """Set the fields. In compiled code, this is cheaper than a constructor."""
        self.is_error = kind == ERROR
        self.is_wait = kind == WAIT
        self.packed = packed
        self.deltas = deltas
        self.changed_before = 0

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


# On the node that runs a call


class Result(LoggedResult):
    """Adds the bytes for the log, the whole changes that later calls see, and the answer itself."""

    data: bytes
    changes: list[StoreChange]
    answer: Any


def answer_result(answer: object, changes: list[StoreChange], deltas: list[StoreChange]) -> Result:
    """The result of a call that has returned. `deltas` are its `changes`, shortened for the log."""
    return _result(ANSWER if changes else SAME, answer, _pack_answer(answer), changes, deltas)


def error_result(error: RaftException, packed_error: bytes) -> Result:
    """The result of a call that has failed."""
    return _result(ERROR, error, packed_error, [], [])


def wait_result(wait: Any) -> Result:
    """The result of a call that has returned a `Wait`."""
    # Waiting callers with the same `share` compete for the same items (see `LoggedWait`). If the
    # program has named one, it is a tuple, and we log it. Otherwise it is the text of the call's
    # words, which every node can rebuild.
    line = wait.share if type(wait.share) is tuple else None
    return _result(WAIT, wait, pack_plain([wait.keys, wait.seconds, wait.otherwise, line]), [], [])


def _result(
    kind: int, answer: object, packed: object, changes: list[StoreChange], deltas: list[StoreChange]
) -> Result:
    out = new_writer(_pack_uncommon, False)
    out.begin_array(3)
    out.put_number(kind)
    out.put(packed)
    out.begin_array(len(deltas))
    is_exact = True
    for delta in deltas:
        is_exact &= _put_delta(out, delta)

    untrack(changes)
    for change in changes:
        untrack(change)
        untrack(change.items)

    result = Result.__new__(Result)
    result.data = out.finish()
    result.changes = changes
    result.answer = answer
    result.fill(kind, packed, deltas if is_exact else unpack_result(result.data).deltas)
    if not result.is_error:  # a traceback may lead back to it
        untrack(result)
    return result


def _put_delta(out: Writer, delta: StoreChange) -> bool:
    """Encode a delta. Returns whether decoding it surely gives the same names and values."""
    out.begin_array(4)
    out.put(delta.store_name)
    is_exact = _put_items(out, delta.items) & _put_items(out, delta.deadlines)
    if delta.is_cleared:
        out.put(None)
    elif not delta.removed:
        out.begin_array(0)
    else:
        out.begin_array(len(delta.removed))
        for name in delta.removed:  # they are among the items
            out.put(name)
    return is_exact


def _put_items(out: Writer, items: dict[str, Any]) -> bool:
    out.begin_map(len(items))
    is_exact = True
    for name, stored in items.items():
        out.put(name)
        out.put(stored)
        is_exact &= _is_exact(name) and _is_exact(stored)
    return is_exact


def _is_exact(value: object) -> bool:
    """Whether a name or a stored value surely comes out of the log as it went in.

    A subclass loses its class there. Other text than ASCII may change too: "\\udcc3\\udca9" stands
    for two bytes that are no text by themselves, and comes out as one letter.
    """
    if type(value) is str:
        text = value
        return text.isascii()
    if type(value) is list:  # a patch, or one of its slices
        for piece in value:  # noqa: SIM110 - a cdef function cannot have a generator
            if not _is_exact(piece):
                return False
        return True
    kind = type(value)
    return value is None or kind is bytes or kind is int or kind is float or kind is bool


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
        return _pack_uncommon(answer)
    return pack_plain(answer)


def _pack_uncommon(value: object) -> bytes:
    """Like `packb`, without its limit on the size."""
    try:
        return packb(value)
    except CommandError:
        data: bytes = msgpack.packb(value, unicode_errors="surrogateescape")
        return data


def pack_results(positions: list[int], results: list[Result | None]) -> bytes:
    """Encode the results of an entry that is no change set, in the order in which they ran.

    Each gets the number of earlier calls that have changed something. A node that has stored fewer
    when it comes to a result knows that the result does not hold.
    """
    pairs = {}
    changed_before = 0
    for position, result in zip(positions, results, strict=True):
        if result is not None:
            pairs[position] = changed_before, result.data
            if result.changes:
                changed_before += 1
    return encode(pairs)


def pack_change_set(results: list[Result | None], numbers: UsedNumbers) -> bytes:
    """Encode the results of an entry that has nothing but calls. None: the call has not run."""
    out = new_writer(_pack_uncommon, False)
    out.begin_array(2)
    out.begin_array(len(results))
    for result in results:
        if result is None:
            out.put(None)
        else:
            out.put_encoded(result.data)
    out.begin_map(len(numbers))
    for position, fields in numbers.items():
        out.put(position)
        out.begin_array(len(fields))
        for field in fields:
            out.put(field)
    return out.finish()


# On the other nodes


def _read_result(fields: list[Any]) -> LoggedResult:
    kind, packed, deltas = fields
    # Each delta replaces its fields, which saves a list for every call.
    for at in range(len(deltas)):
        store_name, items, deadlines, removed = deltas[at]
        delta = store_change(store_name, items, deadlines, removed or ())
        delta.is_cleared = removed is None
        deltas[at] = delta
    result = LoggedResult.__new__(LoggedResult)
    result.fill(kind, packed, deltas)
    return result


def unpack_result(data: bytes) -> LoggedResult:
    """Decode `Result.data`."""
    return _read_result(unpackb(data))


def unpack_results(data: bytes) -> dict[int, LoggedResult]:
    """The reverse of `pack_results`."""
    results = {}
    for position, (changed_before, packed) in unpackb(data).items():
        result = unpack_result(packed)
        result.changed_before = changed_before
        results[position] = result
    return results


def unpack_change_set(data: bytes) -> tuple[list[LoggedResult | None], UsedNumbers]:
    """The reverse of `pack_change_set`."""
    results, numbers = unpackb(data)
    return [None if fields is None else _read_result(fields) for fields in results], numbers
