"""The payloads that carry a handler's record with its types, for DUMP, RESTORE and imports.

Redis' format has only text, in which {"cents": 250, "paid": False} becomes "250" and "0". So such a
value also travels in the form that snapshots use, as the typed part of a payload (`_rdb.payload`):

    [type code, plain value, deadlines of fields, whether it continues the key's value]

An empty typed part says that the flat form is a string, which was stored as bytes.
"""

from collections.abc import Iterable
from itertools import chain
from typing import Any, Final, NamedTuple

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._native._keyspace import storable_with_enums
from pyraft_fast._rdb.hashes import END_MS_MAX
from pyraft_fast._rdb.payload import TYPED_MARK, seal, split_typed
from pyraft_fast._rdb.values import HASH, LIST, SET, STRING, Value
from pyraft_fast._rdb.writer import write_value
from pyraft_fast._store import codes
from pyraft_fast._store.types import ExpiringHash, RedisList, RedisSet, Stream
from pyraft_fast._store.unstorable import parts
from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import BadPayload, ProtocolError, StorageError

RECORD: Final = "record"  # the kind of a `Value` that holds a `TypedValue`
_CODES: Final = (codes.PLAIN, codes.LIST, codes.HASH, codes.SET, codes.TREE, codes.TAGGED)


class TypedValue(NamedTuple):
    """A value that Redis' format would change."""

    value: Any
    ends_ms: dict[Any, int]  # if it is a dict, the deadlines of its fields in epoch milliseconds
    continues: bool = False  # it is a later piece of a large collection


def collection_kind(value: object) -> str | None:
    """HASH, LIST or SET for a value that can be sent in pieces, otherwise None."""
    if type(value) is dict:
        return HASH
    if isinstance(value, (list, RedisList)):
        return LIST
    return SET if type(value) is RedisSet else None


def record_of(code: int, plain: Any, shift_ms: int) -> TypedValue | None:
    """Convert the result of `codes.freeze`. Returns None if Redis' format holds it exactly."""
    if _is_flat(code, plain):
        return None
    value = codes.thaw(code, plain)
    if type(value) is not ExpiringHash:
        return TypedValue(value, {})
    ends_ms = {}
    for field in value:
        if (deadline := value.deadline(field)) is not None:
            ends_ms[field] = deadline + shift_ms if deadline >= 0 else -deadline
    return TypedValue(dict(value), ends_ms)


def _is_flat(code: int, plain: Any) -> bool:
    if code in (codes.SORTED_SET, codes.STREAM):
        return True
    if code == codes.HASH:
        return bool(plain) and _are_texts(chain(plain, plain.values()))
    if code == codes.EXPIRING_HASH:
        return bool(plain) and _are_texts(chain(plain[::3], plain[1::3]))
    if code in (codes.PLAIN, codes.LIST, codes.SET) and isinstance(plain, list):
        return bool(plain) and _are_texts(plain)
    return code == codes.PLAIN and isinstance(plain, str)


def _are_texts(values: Iterable[object]) -> bool:
    return all(issubclass(kind, str) for kind in set(map(type, values)))


def dump_record(record: TypedValue, flat: Value | None = None) -> bytes:
    """Encode a payload. `flat` is the form for Redis, if it is to have one."""
    if type(record.value) is bytes:
        return seal([write_value(flat or (STRING, text(record.value)), 0), TYPED_MARK])
    typed = packb([*codes.freeze(record.value), record.ends_ms, record.continues])
    return seal([b"" if flat is None else write_value(flat, 0), TYPED_MARK, typed])


def restore_record(payload: bytes, is_legacy: bool = False) -> TypedValue | None:
    """Decode a payload, or return None if it has no typed part. Raises like `restore_value`."""
    found = split_typed(payload, is_legacy)
    if found is None:
        return None
    flat, typed = found
    if not typed and flat is not None and flat[0] == STRING:
        return TypedValue(raw(str(flat[1])), {})
    try:
        code, plain, ends_ms, continues = unpackb(typed)
        if code in _CODES:
            record = TypedValue(codes.thaw(code, plain), dict(ends_ms), continues is True)
            if _is_valid(record):
                return record
    except (
        ProtocolError,
        StorageError,
        TypeError,
        ValueError,
        LookupError,
        AttributeError,
    ) as error:
        raise BadPayload("its typed part is malformed") from error
    raise BadPayload("its typed part holds what cannot be restored")


def _is_valid(record: TypedValue) -> bool:
    """Anyone can send a payload, and what it holds must not break commands or snapshots."""
    if record.ends_ms and (type(record.value) is not dict or record.continues):
        return False
    if any(type(end_ms) is not int for end_ms in record.ends_ms.values()):
        return False
    return not _has_times(record.value) and storable_with_enums(record.value, False)


def _has_times(value: object) -> bool:
    """Whether a part of it holds times of another log. Only Redis' format converts those."""
    unseen = [value]
    while unseen:
        value = unseen.pop()
        if isinstance(value, (Stream, ExpiringHash)):
            return True
        unseen += [part for _, part in parts(value) if type(part) is not str]
    return False


def stored_value(record: TypedValue) -> object:
    """The value to store for a record."""
    if not record.ends_ms:
        return record.value
    flat = []
    for field, value in record.value.items():
        end_ms = record.ends_ms.get(field)
        flat += [field, value, None if end_ms is None else -max(1, min(end_ms, END_MS_MAX))]
    return ExpiringHash.of_flat(flat)
