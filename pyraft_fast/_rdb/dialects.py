"""Tells the RDB types of Redis and Valkey apart.

A new RDB version adds types, and leaves the old ones as they are. So we read any version, and
refuse only a type that we do not know. But both projects have gone on counting from 22: type 24 is
a hash in Redis, and a set in Valkey 10. Valkey's own versions begin at 80.
"""

from typing import Final

from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.values import STRING, Value, read_value
from pyraft_fast.errors import BadPayload

VALKEY_9_0: Final = 80  # its only type of its own is 22, which `read_value` knows
PATH_HASH: Final = 23  # the lowest type that means something else in later versions of Valkey


def is_later_valkey(version: int) -> bool:
    """Whether the types and opcodes that only Redis has may mean something else."""
    return version > VALKEY_9_0


def read_in_dialect(reader: RdbReader, form: int, version: int, shift_ms: int = 0) -> Value:
    """Like `read_value`, for a file or payload of this RDB version."""
    if form < PATH_HASH or not is_later_valkey(version):
        return read_value(reader, form, shift_ms)
    if form != PATH_HASH:
        raise BadPayload(f"a value has the unknown type {form} of Valkey")

    reader.mark_unsupported("it is a path hash, a type that is not supported")
    for _ in range(reader.length()):
        reader.blob()  # the path, followed by its fields and values
        for _ in range(2 * reader.length()):
            reader.blob()
    return STRING, ""
