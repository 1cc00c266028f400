"""Builds a large collection with many small commands.

One RESTORE of a million elements would block every node for seconds. Between small commands, other
clients get their turn.

A `Value` is a pair of a type and its *plain* form, which consists of Python's own containers:

    list, set     the elements
    hash          a dict
    sorted set    [member, score, member, score, ...]
    stream        [state, groups, block, block, ...], as in `_store.stream_codes`
    record        a `TypedValue`: a handler's value whose parts keep their Python types

A stream's state begins with its last id, its highest deleted id, and the number of entries ever
added. Each id takes two places: milliseconds and sequence number. Blocks hold the entries. Groups
here are consumer groups: [name, last id, entries read, consumers, pending]. The last two are flat
lists, with a name and a time for each consumer, and five numbers for each pending entry.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import length_hint
from typing import Any, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.records import RECORD, TypedValue, collection_kind, dump_record
from pyraft_fast._native._streams import shown_id
from pyraft_fast._rdb.hashes import ExpiringFields
from pyraft_fast._rdb.payload import dump_value
from pyraft_fast._rdb.streams import count_entries, entries_of
from pyraft_fast._rdb.values import HASH, LIST, SET, SORTED_SET, STREAM, STRING, Value
from pyraft_fast._store.types import RedisList
from pyraft_fast._store.unstorable import parts

ADDING: Final = {LIST: "RPUSH", SET: "SADD", HASH: "HSET", SORTED_SET: "ZADD"}
COUNTING: Final = {LIST: "LLEN", SET: "SCARD", HASH: "HLEN", SORTED_SET: "ZCARD", STREAM: "XLEN"}
PIECE_BYTES: Final = MIB
STAGING_MS: Final = 3_600_000  # an interrupted import's half-built key expires after this
# The position of the pending entries in a consumer group's list. The consumers' active times may
# follow, which RESTORE does not take.
PENDING_AT: Final = 5
Command = list[Any]


def counting_command(value: Value) -> str:
    """The command that counts a collection's elements, or "" if it cannot go in pieces."""
    kind, plain = value
    if kind == RECORD:
        kind = collection_kind(plain.value) or STRING
    return COUNTING.get(kind, "")


def length_of(value: Value) -> int:
    """Count a collection's elements, as its command in COUNTING does."""
    kind, plain = value
    if kind == RECORD:
        return len(plain.value)
    if kind == STREAM:
        return sum(map(count_entries, plain[2:]))
    return len(plain) // 2 if kind == SORTED_SET else len(plain)


def words_in(value: Value) -> int:
    """Count the strings and numbers in a value: a measure of how long RESTORE takes."""
    kind, plain = value
    if kind == RECORD:
        return len(_leaves_of(plain.value))
    if kind == STREAM:
        return sum(map(len, plain)) + _pending_words(plain[1])
    return 1 if kind == STRING else len(plain) * (2 if kind == HASH else 1)


def pieces_of(key: str, value: Value) -> Iterator[list[Command]]:
    """Yield the commands that build `value` under a new key, one round trip at a time."""
    kind, plain = value
    if kind == RECORD:
        yield from _record_pieces(key, plain.value)
        return
    if kind == STREAM:
        yield from _stream_pieces(key, plain)
        return

    if kind == SORTED_SET:
        elements: Any = zip(map(repr, plain[1::2]), plain[::2], strict=True)
    else:
        elements = plain.items() if kind == HASH else zip(plain)
    for piece in _grouped(elements):
        yield [[ADDING[kind], key, *(word for element in piece for word in element)]]


def lifetimes_of(key: str, value: Value) -> Iterator[list[Command]]:
    """Yield the commands that give the fields of a hash their deadlines, a batch at a time.

    Only `ExpiringFields`, a kind of dict, and a `TypedValue` can have such deadlines.
    """
    ends_ms = value[1].ends_ms if isinstance(value[1], (ExpiringFields, TypedValue)) else {}
    return _grouped(["HPEXPIREAT", key, str(end), "FIELDS", "1", f] for f, end in ends_ms.items())


def _leaves_of(value: object) -> list[object]:
    """The keys and scalars in a record, at all depths."""
    leaves: list[object] = [*value] if isinstance(value, dict) else []
    for _, part in parts(value):
        leaves += _leaves_of(part)
    return leaves or [value]


def _record_pieces(key: str, value: Any) -> Iterator[list[Command]]:
    """Send a record as several RESTOREs, since HSET and the like would turn its parts into text.

    Each payload but the first is marked to extend the key's value instead of replacing it.
    """
    make = RedisList if isinstance(value, RedisList) else type(value)
    elements = value.items() if make is dict else value
    for number, piece in enumerate(_grouped(elements, _leaves_of)):
        payload = dump_record(TypedValue(make(piece), {}, continues=number > 0))
        yield [["RESTORE", key, STAGING_MS, payload, "REPLACE"]]


def _grouped(
    rows: Iterable[Any], words_of: Callable[[Any], Sequence[Any]] = tuple
) -> Iterator[list[Any]]:
    """Split rows into lists within the limits on words and bytes. An oversized row goes alone."""
    piece: list[Any] = []
    words = nbytes = 0
    for row in rows:
        row_words = words_of(row)
        size = sum(map(length_hint, row_words))  # like `len`, but 0 for a number
        if piece and (
            words + len(row_words) > thresholds.import_piece_words or nbytes + size > PIECE_BYTES
        ):
            yield piece
            piece, words, nbytes = [], 0, 0
        piece.append(row)
        words += len(row_words)
        nbytes += size
    if piece:
        yield piece


def _stream_pieces(key: str, plain: list[Any]) -> Iterator[list[Command]]:
    """Restore an empty stream with its groups, add the entries, then set the counters."""
    state, groups, *blocks = plain
    claims: list[Command] = []
    if _pending_words(groups) > thresholds.import_piece_words:
        ids = {entry[0] for block in blocks for entry in entries_of(block)}
        groups = [_move_to_claims(key, group, ids, claims) for group in groups]

    # The state starts as zeros, since XADD accepts only ids above the stream's last one.
    yield [["RESTORE", key, 0, dump_value((STREAM, [[0] * len(state), groups]))]]
    entries = (entry for block in blocks for entry in entries_of(block))
    yield from _grouped(["XADD", key, shown_id(entry[0]), *entry[1:]] for entry in entries)
    yield from _grouped(claims)

    last, deleted = f"{state[0]}-{state[1]}", f"{state[2]}-{state[3]}"
    yield [["XSETID", key, last, "ENTRIESADDED", state[4], "MAXDELETEDID", deleted]]


def _pending_words(groups: list[list[Any]]) -> int:
    return sum(len(group[PENDING_AT]) for group in groups)


def _move_to_claims(key: str, group: list[Any], ids: set[int], claims: list[Command]) -> list[Any]:
    """Append an XCLAIM to `claims` for each pending entry, and return the group without those.

    This keeps a long list of pending entries out of the first RESTORE. `ids` are the stream's
    entries. A pending entry that was deleted from the stream cannot be claimed, and so it stays.
    """
    *head, consumers, pending = group[: PENDING_AT + 1]
    kept = []
    for at in range(0, len(pending), 5):
        ms, sequence, consumer, time_ms, count = delivery = pending[at : at + 5]
        if ms << 64 | sequence in ids:  # in memory, an id is one integer of 128 bits
            claim = ["XCLAIM", key, head[0], consumers[2 * consumer], "0", f"{ms}-{sequence}"]
            claim += ["TIME", str(time_ms), "RETRYCOUNT", str(count), "FORCE", "JUSTID"]
            claims.append(claim)
        else:
            kept += delivery
    return [*head, consumers, kept]
