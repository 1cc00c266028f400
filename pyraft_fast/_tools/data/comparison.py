"""Compares what an import brings with what the cluster has under the same names.

Payloads of DUMP differ between servers even for equal values, so both sides are decoded.
"""

import re
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from typing import Final, NamedTuple

from pyraft_fast._commands.data.records import RECORD, dump_record, restore_record
from pyraft_fast._rdb.payload import FOOTER_BYTES, is_empty, restore_libraries, restore_value
from pyraft_fast._rdb.streams import entries_of
from pyraft_fast._rdb.values import HASH, SET, SORTED_SET, STREAM, Value
from pyraft_fast._store.words import raw
from pyraft_fast._tools.data.deadlines import GONE
from pyraft_fast._tools.data.pieces import PENDING_AT
from pyraft_fast.client._batches import Batches
from pyraft_fast.errors import CommandError, NoPerm, RaftException

# A server without PEXPIRETIME gives a slightly different deadline each time.
DEADLINE_SLACK_MS: Final = 1000
# Finds the name in a library's first line, as in "#!lua name=mylib".
LIBRARY_NAME: Final = re.compile(rb"""#!.*?\sname=["']?(\w+)""", re.IGNORECASE)


class Incoming(NamedTuple):
    """A key of the source. `end_ms` is 0 for no deadline, and `value` may be a reply of DUMP."""

    key: str
    end_ms: int
    value: Value | bytes


class Found(Enum):
    """The cluster's key of the same name."""

    MISSING = auto()
    SAME = auto()
    DIFFERENT = auto()


def compare(client: Batches, keys: Sequence[Incoming]) -> list[Found]:
    """Look the keys up in the cluster, in one batch. Raises RaftException."""
    if not keys:
        return []
    ends_ms = client.batch([["PEXPIRETIME", one.key] for one in keys])
    payloads = client.batch([["DUMP", one.key] for one in keys])
    return list(map(_judge, keys, ends_ms, payloads))


def _judge(incoming: Incoming, end_ms: int | RaftException, payload: object) -> Found:
    if isinstance(end_ms, RaftException):
        raise end_ms
    if isinstance(payload, NoPerm):
        raise payload
    if end_ms == GONE or payload is None:
        return Found.MISSING
    if isinstance(payload, RaftException):  # no import could have stored what DUMP refuses
        return Found.DIFFERENT
    has_same_end = abs(max(end_ms, 0) - incoming.end_ms) <= DEADLINE_SLACK_MS
    return Found.SAME if has_same_end and _holds(_bytes(payload), incoming) else Found.DIFFERENT


def _holds(payload: bytes, incoming: Incoming) -> bool:
    value = incoming.value
    try:
        if isinstance(value, bytes):
            if value[:-FOOTER_BYTES] == payload[:-FOOTER_BYTES]:
                return True
            value = decoded(value)
        return _comparable(value) == _comparable(decoded(payload))
    except CommandError:
        return False


def decoded(payload: bytes) -> Value:
    """Decode a reply of DUMP, which may hold a handler's record. Raises CommandError."""
    record = restore_record(payload)
    return restore_value(payload) if record is None else (RECORD, record)


def _comparable(value: Value) -> object:
    """A value without what depends on the server, such as the order of a set."""
    kind, plain = value
    if kind == RECORD:
        return dump_record(plain)
    if kind == SET:
        return kind, set(plain)
    if kind == SORTED_SET:
        return kind, dict(zip(plain[::2], plain[1::2], strict=True))
    if kind == HASH:
        return kind, plain, getattr(plain, "ends_ms", {})
    if kind == STREAM:
        state, groups, *blocks = plain
        # A pending entry has five numbers, of which the first two are its id.
        places = {one[0]: (one[1:3], one[PENDING_AT][::5], one[PENDING_AT][1::5]) for one in groups}
        return kind, state[:2], places, [entry for block in blocks for entry in entries_of(block)]
    return value


def libraries_by_name(codes: Iterable[bytes]) -> dict[str, bytes]:
    """Index the source code of function libraries."""
    return {match[1].decode(): code for code in codes if (match := LIBRARY_NAME.match(code))}


def differing_libraries(client: Batches, codes: Sequence[bytes]) -> list[str]:
    """The names of the libraries for which the cluster has other code. Raises RaftException."""
    payload = _bytes(client.command("FUNCTION", "DUMP")) if codes else b""
    if not payload or is_empty(payload):
        return []
    known = libraries_by_name(restore_libraries(payload))
    incoming = libraries_by_name(codes)
    return [name for name, code in incoming.items() if known.get(name, code) != code]


def _bytes(reply: object) -> bytes:
    return reply if isinstance(reply, bytes) else raw(str(reply))
