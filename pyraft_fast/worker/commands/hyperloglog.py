"""HyperLogLogs: how many different elements were added, within about a percent, in 12 KB.

A hash of each element chooses one of 16384 registers, which keeps the longest run of zeros that
was seen in the rest of such hashes. Hash, registers and estimate are those of Redis, so both count
alike, and a value of one is good for the other: a header of 16 bytes ("HYLL", encoding, three that
are not used, the last count), and 6 bits for each register. What is written has this dense form.
The sparse one, of registers that are mostly 0, is read.
"""

from __future__ import annotations

import math
import struct
from functools import cache
from typing import Any, Final

from pyraft_fast.errors import CommandError, WrongType
from pyraft_fast.limits import MIB
from pyraft_fast.worker.commands.bits import bytes_of
from pyraft_fast.worker.commands.strings import shown
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.records import Commands
from pyraft_fast.worker.words import Words, raw

COMMANDS: Final = Commands("hyperloglog")

ELEMENTS_BYTES_MAX: Final = 8 * MIB  # of one command: about a second

_PLACE_BITS: Final = 14
_REGISTERS: Final = 1 << _PLACE_BITS
_RUN_MAX: Final = 64 - _PLACE_BITS + 1
_HEADER_BYTES: Final = 16
_DENSE, _SPARSE = 0, 1
_SIZE: Final = _HEADER_BYTES + _REGISTERS * 6 // 8
_NOT_COUNTED: Final = bytes(7) + b"\x80"  # in place of the last count, which is out of date
_EMPTY: Final = (b"HYLL" + bytes(4) + _NOT_COUNTED).ljust(_SIZE, b"\0")

_MASK: Final = 2**64 - 1
_SEED: Final = 0xADC83B19
_FACTOR: Final = 0xC6A4A7935BD1E995
_ELEMENT_BYTES: Final = 16  # what an element costs besides its own bytes, in bytes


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


def _checked(value: Any) -> bytes:
    """A stored HyperLogLog in its dense form. Raises WrongType."""
    data = bytes_of(value)
    if len(data) >= _HEADER_BYTES and data.startswith(b"HYLL"):
        if data[4] == _DENSE and len(data) == _SIZE:
            return data
        if data[4] == _SPARSE:
            return _EMPTY[:_HEADER_BYTES] + _packed(_of_sparse(data[_HEADER_BYTES:]))
    raise WrongType("Key is not a valid HyperLogLog string value.")


def _of_sparse(codes: bytes) -> bytes:
    """The registers, a byte each, of the sparse form.

    It is made of runs: 00 and 6 bits of zeros, 01 and 14 bits of zeros, 1, 5 bits of value and 2
    of length. Lengths and values are one more than they say.
    """
    registers = bytearray()
    at = 0
    while at < len(codes) and len(registers) <= _REGISTERS:
        code = codes[at]
        if code & 0x80:
            registers += bytes(((code >> 2 & 31) + 1,)) * ((code & 3) + 1)
        elif code & 0x40:
            at += 1
            registers += bytes(((code & 63) << 8 | codes[min(at, len(codes) - 1)]) + 1)
        else:
            registers += bytes((code & 63) + 1)
        at += 1
    if len(registers) != _REGISTERS:
        raise WrongType("Key is not a valid HyperLogLog string value.")
    return bytes(registers)


@cache
def _moves(shift: int, mask: int) -> bytes:
    """For `bytes.translate`: a byte shifted (to the right if negative) and masked."""
    return bytes((b << shift if shift > 0 else b >> -shift) & mask for b in range(256))


def _moved(data: bytes, shift: int, mask: int) -> int:
    """Each byte shifted and masked, all as one integer."""
    return int.from_bytes(data.translate(_moves(shift, mask)), "little")


def _registers(data: bytes) -> bytes:
    """The registers of the dense form, a byte each. Three bytes hold four of them."""
    first, second, third = (data[_HEADER_BYTES + at :: 3] for at in range(3))
    parts = (
        _moved(first, 0, 63),
        _moved(first, -6, 3) | _moved(second, 2, 60),
        _moved(second, -4, 15) | _moved(third, 4, 48),
        _moved(third, -2, 63),
    )
    return _woven(parts, _REGISTERS)


def _packed(registers: bytes) -> bytes:
    """What `_registers` took apart."""
    first, second, third, fourth = (registers[at::4] for at in range(4))
    parts = (
        _moved(first, 0, 63) | _moved(second, 6, 192),
        _moved(second, -2, 15) | _moved(third, 4, 240),
        _moved(third, -4, 3) | _moved(fourth, 2, 252),
    )
    return _woven(parts, _SIZE - _HEADER_BYTES)


def _woven(parts: tuple[int, ...], size: int) -> bytes:
    """The first byte of each part, then the second of each."""
    woven = bytearray(size)
    for at, part in enumerate(parts):
        woven[at :: len(parts)] = part.to_bytes(size // len(parts), "little")
    return bytes(woven)


def _with(data: bytes, elements: Words) -> bytes | None:
    """The dense form with elements added; None if that changes nothing."""
    words = [raw(shown(element)) for element in elements]
    size = sum(map(len, words)) + _ELEMENT_BYTES * len(words)
    if size > ELEMENTS_BYTES_MAX:
        raise CommandError(
            f"elements of {size} bytes, each with {_ELEMENT_BYTES} more, "
            f"are more than {ELEMENTS_BYTES_MAX}: add them with several commands"
        )
    changed = bytearray(data)
    changed.append(0)  # the last register has a byte behind it, too
    is_new = False
    for word in words:
        hashed = _hash(word)
        rest = hashed >> _PLACE_BITS | 1 << (_RUN_MAX - 1)
        run = (rest & -rest).bit_length()
        place = (hashed & (_REGISTERS - 1)) * 6
        at, shift = _HEADER_BYTES + (place >> 3), place & 7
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


def _highest(values: list[bytes]) -> bytes:
    """The higher one of each register."""
    top = int.from_bytes(b"\x80" * _REGISTERS, "little")
    highest = 0
    for value in values:
        other = int.from_bytes(_registers(value), "little")
        is_lower = ((other | top) - highest & top) >> 7  # 1 where `highest` is not above
        mask = is_lower * 127
        highest = other & mask | highest & ~mask
    return highest.to_bytes(_REGISTERS, "little")


def _estimate(registers: bytes) -> int:
    """How many elements make such registers (Ertl, arXiv:1702.01284)."""
    counts = [registers.count(run) for run in range(_RUN_MAX + 1)]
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


def _adds_nothing(node: Any, words: Words) -> Any:
    """0 where all elements have been counted."""
    value = node.store.find(words[1])
    if value is not None and _with(_checked(value), words[2:]) is None:
        return 0
    return NotImplemented


@COMMANDS.write(
    "PFADD key [element ...]",
    "2.8.9",
    "Adds elements to a HyperLogLog.",
    level=2,
    idle=_adds_nothing,
)
def do_pfadd(node: Any, words: Words) -> int:
    store: Store = node.store
    old = store.find_for_write(words[1])
    changed = _with(_EMPTY if old is None else _checked(old), words[2:])
    if old is not None and changed is None:
        return 0
    store.data.keep(words[1], _EMPTY if changed is None else changed)
    return 1


@COMMANDS.read("PFCOUNT key ...", "2.8.9", "Estimates how many elements were added.")
def do_pfcount(node: Any, words: Words) -> int:
    found = [node.store.find(key) for key in dict.fromkeys(words[1:])]
    values = [_checked(value) for value in found if value is not None]
    return _estimate(_highest(values)) if values else 0


@COMMANDS.write(
    "PFMERGE destination [source] ...",
    "2.8.9",
    "Merges HyperLogLogs into the first.",
    level=2,
    access="RW R",
)
def do_pfmerge(node: Any, words: Words) -> bool:
    store: Store = node.store
    found = [store.find_for_write(key) for key in dict.fromkeys(words[1:])]
    values = [_checked(value) for value in found if value is not None]
    merged = _EMPTY[:_HEADER_BYTES] + _packed(_highest(values))
    store.data.keep(words[1], merged)
    return True
