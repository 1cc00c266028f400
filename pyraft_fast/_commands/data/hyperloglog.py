"""HyperLogLogs: estimate the number of distinct elements to about 1 %, in at most 12 KB.

An element's hash selects one of 16,384 registers, which keeps the longest run of zeros seen in the
rest of the hash. The hash, registers and estimate match Redis, so values can move between the two.
A value has a 16-byte header ("HYLL", the encoding, three unused bytes, the cached count), followed
by the registers in the dense or the sparse encoding (`_hll`).

A HyperLogLog starts sparse and becomes dense for good at 3,000 bytes.
"""

import math
import struct
from collections.abc import Iterable, Iterator
from typing import Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.data.bits import bytes_of
from pyraft_fast._commands.data.strings import shown
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.spec import Commands
from pyraft_fast._native._hll import (
    encode_dense,
    histogram,
    merge_dense,
    merge_sparse,
)
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words, raw
from pyraft_fast.errors import CommandError, WrongType

COMMANDS: Final = Commands("hyperloglog")

ELEMENTS_BYTES_MAX: Final = 8 * MIB  # per command, which takes about a second

_PLACE_BITS: Final = 14
_REGISTERS: Final = 1 << _PLACE_BITS
_RUN_MAX: Final = 64 - _PLACE_BITS + 1
_HEADER_BYTES: Final = 16
_DENSE: Final = b"HYLL\0"
_SPARSE: Final = b"HYLL\1"
_SIZE: Final = _HEADER_BYTES + _REGISTERS * 6 // 8
_NOT_COUNTED: Final = bytes(7) + b"\x80"  # marks the cached count as stale
_EMPTY: Final = _SPARSE + bytes(3) + _NOT_COUNTED + b"\x7f\xff"  # one run of 16,384 zeros

_MASK: Final = 2**64 - 1
_SEED: Final = 0xADC83B19
_FACTOR: Final = 0xC6A4A7935BD1E995
_ELEMENT_BYTES: Final = 16  # charged for each element on top of its length


def _hash(data: bytes) -> int:
    """MurmurHash64A."""
    size = len(data)
    whole = size & ~7
    found = _SEED ^ (size * _FACTOR & _MASK)
    for (part,) in struct.iter_unpack("<Q", data[:whole]) if whole else ():
        part = part * _FACTOR & _MASK
        part = (part ^ part >> 47) * _FACTOR & _MASK
        found = (found ^ part) * _FACTOR & _MASK
    if size > whole:
        found = (found ^ int.from_bytes(data[whole:], "little")) * _FACTOR & _MASK
    found = (found ^ found >> 47) * _FACTOR & _MASK
    return found ^ found >> 47


def _union(values: Iterable[bytes]) -> bytearray:
    """The highest value of each register across these HyperLogLogs. Raises WrongType."""
    registers = bytearray(_REGISTERS)
    for data in values:
        merge = merge_sparse if data.startswith(_SPARSE) else merge_dense
        if not (data.startswith((_DENSE, _SPARSE)) and merge(registers, data[_HEADER_BYTES:])):
            raise WrongType("Key is not a valid HyperLogLog string value.")
    return registers


def _encode(store: Store, registers: bytearray, may_be_sparse: bool = True) -> bytes:
    sparse = store.behaviour.sparse(registers) if may_be_sparse else None
    magic, body = (_SPARSE, sparse) if sparse else (_DENSE, encode_dense(registers))
    return magic + bytes(3) + _NOT_COUNTED + body


def _runs(elements: Words) -> Iterator[tuple[int, int]]:
    """The register that each element selects, and the value it offers for that register."""
    words = [raw(shown(element)) for element in elements]
    size = sum(map(len, words)) + _ELEMENT_BYTES * len(words)
    if size > ELEMENTS_BYTES_MAX:
        raise CommandError(
            f"elements of {size} bytes, each with {_ELEMENT_BYTES} more, "
            f"are more than {ELEMENTS_BYTES_MAX}: add them with several commands"
        )
    for word in words:
        hashed = _hash(word)
        rest = hashed >> _PLACE_BITS | 1 << (_RUN_MAX - 1)
        yield hashed & (_REGISTERS - 1), (rest & -rest).bit_length()


def _add(store: Store, data: bytes, elements: Words) -> bytes | None:
    """A HyperLogLog with elements added, or None if that changes nothing. Raises WrongType."""
    if data.startswith(_DENSE) and len(data) == _SIZE:
        return _add_dense(data, elements)
    registers = _union([data])
    is_new = False
    for place, run in _runs(elements):
        if registers[place] < run:
            registers[place] = run
            is_new = True
    return _encode(store, registers) if is_new else None


def _add_dense(data: bytes, elements: Words) -> bytes | None:
    changed = bytearray(data)
    changed.append(0)  # registers are read two bytes at a time, including the last one
    is_new = False
    for place, run in _runs(elements):
        at, shift = divmod(8 * _HEADER_BYTES + 6 * place, 8)
        both = changed[at] | changed[at + 1] << 8
        if both >> shift & 63 < run:
            both = both & ~(63 << shift) | run << shift
            changed[at], changed[at + 1] = both & 255, both >> 8
            is_new = True
    if not is_new:
        return None
    changed[8:_HEADER_BYTES] = _NOT_COUNTED
    del changed[-1]
    return bytes(changed)


def _estimate(registers: bytearray) -> int:
    """Estimate the number of elements from the registers (Ertl, arXiv:1702.01284)."""
    counts = histogram(registers)
    total = _REGISTERS * _tau((_REGISTERS - counts[_RUN_MAX]) / _REGISTERS)
    for run in range(_RUN_MAX - 1, 0, -1):
        total = (total + counts[run]) * 0.5
    total += _REGISTERS * _sigma(counts[0] / _REGISTERS)
    return math.floor(0.721347520444481703680 * _REGISTERS * _REGISTERS / total + 0.5)


def _sigma(x: float) -> float:
    if x == 1:
        return math.inf
    y, z, before = 1.0, x, -1.0
    while z != before:
        x *= x
        before = z
        z += x * y
        y += y
    return z


def _tau(x: float) -> float:
    if x in (0, 1):
        return 0.0
    y, z, before = 1.0, 1 - x, -1.0
    while z != before:
        x = math.sqrt(x)
        before = z
        y *= 0.5
        z -= (1 - x) * (1 - x) * y
    return z / 3


def _adds_nothing(context: Context, words: Words) -> object:
    """Answer 0 without the log if no register would change."""
    value = context.store.find(words[1])
    if value is not None and _add(context.store, bytes_of(value), words[2:]) is None:
        return 0
    return NotImplemented


@COMMANDS.write(
    "PFADD key [element ...]",
    "2.8.9",
    "Adds elements to a HyperLogLog.",
    level=2,
    idle=_adds_nothing,
    fast=True,
    key_flags="RW insert",
    argument_steps=300,
    repeatable=True,
    events=events.if_counted("pfadd"),
)
def do_pfadd(context: Context, words: Words) -> int:
    store = context.store
    old = store.find_for_write(words[1])
    changed = _add(store, _EMPTY if old is None else bytes_of(old), words[2:])
    if old is not None and changed is None:
        return 0
    store.data.keep(words[1], changed or _encode(store, bytearray(_REGISTERS)))
    return 1


@COMMANDS.read(
    "PFCOUNT key ...", "2.8.9", "Estimates how many elements were added.", argument_steps=20_000
)
def do_pfcount(context: Context, words: Words) -> int:
    found = [context.store.find(key) for key in dict.fromkeys(words[1:])]
    return _estimate(_union(bytes_of(value) for value in found if value is not None))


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
    registers = _union(map(bytes_of, values))
    all_sparse = all(bytes_of(value).startswith(_SPARSE) for value in values)
    store.data.keep(words[1], _encode(store, registers, all_sparse))
    return True
