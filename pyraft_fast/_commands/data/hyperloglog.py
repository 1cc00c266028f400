"""HyperLogLogs: estimate the number of distinct elements to about 1 %, in at most 12 KB.

An element's hash selects one of 16,384 registers, which keeps the longest run of zeros seen in the
rest of the hash. The hash, registers and estimate match Redis, so values can move between the two.
A value has a 16-byte header ("HYLL", the encoding, three unused bytes, the cached count), followed
by the registers in the dense or the sparse encoding (`_hll`).

A HyperLogLog starts sparse and becomes dense for good at 3,000 bytes.
"""

from functools import lru_cache
from typing import Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.data.bits import bytes_of
from pyraft_fast._commands.data.strings import shown
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.notifications import events
from pyraft_fast._native._hll import (
    add,
    add_dense,
    encode_dense,
    estimate,
    merge_dense,
    merge_sparse,
)
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words, raw
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("hyperloglog")

ELEMENTS_BYTES_MAX: Final = 8 * MIB  # per command
CACHED_COUNTS_MAX: Final = 256  # each keeps a value of up to 12 KB alive

_REGISTERS: Final = 1 << 14
_HEADER_BYTES: Final = 16
_DENSE: Final = b"HYLL\0"
_SPARSE: Final = b"HYLL\1"
_SIZE: Final = _HEADER_BYTES + _REGISTERS * 6 // 8
_NOT_COUNTED: Final = bytes(7) + b"\x80"  # marks the cached count as stale
_EMPTY: Final = _SPARSE + bytes(3) + _NOT_COUNTED + b"\x7f\xff"  # one run of 16,384 zeros
_ELEMENT_BYTES: Final = 16  # charged for each element on top of its length


def _union(values: list[object]) -> bytearray:
    """The highest value of each register across these HyperLogLogs. Raises WrongType."""
    registers = bytearray(_REGISTERS)
    for value in values:
        data = bytes_of(value)
        merge = merge_sparse if data.startswith(_SPARSE) else merge_dense
        if not (data.startswith((_DENSE, _SPARSE)) and merge(registers, data[_HEADER_BYTES:])):
            raise WrongType("Key is not a valid HyperLogLog string value.")
    return registers


def _encode(store: Store, registers: bytearray, may_be_sparse: bool = True) -> bytes:
    sparse = store.behaviour.sparse(registers) if may_be_sparse else None
    magic, body = (_SPARSE, sparse) if sparse else (_DENSE, encode_dense(registers))
    return magic + bytes(3) + _NOT_COUNTED + body


def _elements(words: Words) -> list[bytes]:
    """The elements of PFADD."""
    elements = [raw(shown(words[at])) for at in range(2, len(words))]
    size = sum(len(element) + _ELEMENT_BYTES for element in elements)
    if size > ELEMENTS_BYTES_MAX:
        raise CommandError(
            f"elements of {size} bytes, each with {_ELEMENT_BYTES} more, "
            f"are more than {ELEMENTS_BYTES_MAX}: add them with several commands"
        )
    return elements


def _add(store: Store, data: bytes, words: Words) -> bytes | None:
    """A HyperLogLog after PFADD, or None if that changes nothing. Raises WrongType."""
    if len(data) != _SIZE or not data.startswith(_DENSE):
        registers = _union([data])
        return _encode(store, registers) if add(registers, _elements(words)) else None
    changed = add_dense(data, _elements(words))
    if changed is None:
        return None
    changed[8:_HEADER_BYTES] = _NOT_COUNTED
    return bytes(changed)


@lru_cache(maxsize=CACHED_COUNTS_MAX)
def _count(data: bytes) -> int:
    """Redis caches the count in the value. A read of ours runs on one node, and so must not."""
    return estimate(_union([data]))


def _adds_nothing(context: Context, words: Words) -> object:
    """Answer 0 without the log if no register would change."""
    value = context.store.find(words[1])
    if value is not None and _add(context.store, bytes_of(value), words) is None:
        return 0
    return NotImplemented


@COMMANDS.write(
    "PFADD key [element ...]",
    "2.8.9",
    "Adds elements to a HyperLogLog.",
    level=2,
    noop=_adds_nothing,
    fast=True,
    key_flags="RW insert",
    argument_steps=300,
    repeatable=True,
    events=events.if_counted("pfadd"),
)
def do_pfadd(context: Context, words: Words) -> int:
    store = context.store
    old = store.find_for_write(words[1])
    changed = _add(store, _EMPTY if old is None else bytes_of(old), words)
    if old is not None and changed is None:
        return 0
    store.data.keep(words[1], changed or _encode(store, bytearray(_REGISTERS)))
    return 1


@COMMANDS.read(
    "PFCOUNT key ...", "2.8.9", "Estimates how many elements were added.", argument_steps=20_000
)
def do_pfcount(context: Context, words: Words) -> int:
    found = [context.store.find(key) for key in dict.fromkeys(words[1:])]
    values = [value for value in found if value is not None]
    return _count(bytes_of(values[0])) if len(values) == 1 else estimate(_union(values))


@COMMANDS.write(
    "PFMERGE destination [source] ...",
    "2.8.9",
    "Merges HyperLogLogs into the first.",
    level=2,
    access="RW R",
    key_flags="RW insert",
    argument_steps=20_000,
    events=events.always("pfadd"),
)
def do_pfmerge(context: Context, words: Words) -> bool:
    store = context.store
    found = [store.find_for_write(key) for key in dict.fromkeys(words[1:])]
    values = [value for value in found if value is not None]
    registers = _union(values)
    all_sparse = all(bytes_of(value).startswith(_SPARSE) for value in values)
    store.data.keep(words[1], _encode(store, registers, all_sparse))
    return True
