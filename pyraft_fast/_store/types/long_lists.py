"""A list of thousands of elements, most of which are stored packed.

The object itself is a deque that holds the tail. All other elements are in `middle`: first those in
`front`, then a series of blocks. A block is a packed value (`_keyspace.packed_list`), or a list if
its elements cannot be packed. A packed element costs its length plus one byte.

Handlers see a RedisList. Digests and snapshots do not distinguish the two either.
"""

import sys
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, SupportsIndex

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._elements import (
    ListIterator,
    Middle,
    between,
    long_length,
    long_pop,
    long_popleft,
    long_push,
    long_push_first,
    places_of,
)
from pyraft_fast._native._entry import Packed, packb, packed_has, unpacked, unpacked_part
from pyraft_fast._native._keyspace import block_has_numbers, guard, packed_list, spliced_block
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.types.lists import RedisList
from pyraft_fast.errors import CommandError

_size = deque.__len__  # these deque methods see only the tail
_clear = deque.clear
_del = deque.__delitem__
_extend = deque.extend
_get = deque.__getitem__
_insert = deque.insert
_iter = deque.__iter__
_pop = deque.pop
_reversed = deque.__reversed__
_set = deque.__setitem__

Block = Any  # Packed, or a list


def opened(block: Block) -> list[Any]:
    """The elements of a block; a copy if it is packed."""
    items: list[Any] = unpacked(block)[1] if type(block) is Packed else block
    return items


def opened_part(block: Block, start: int, stop: int) -> list[Any]:
    """`opened(block)[start:stop]`, without decoding the other elements."""
    items: list[Any] = (
        unpacked_part(block, start, stop) if type(block) is Packed else block[start:stop]
    )
    return items


def _packed_forms(wanted: object, as_bytes: bytes | None) -> list[bytes]:
    """The bytes of which a packed block has one if it holds a text, or none for other values."""
    if type(wanted) not in (str, RawText):
        return []
    try:
        return [packb(wanted)] if as_bytes is None else [packb(wanted), packb(as_bytes)]
    except CommandError:  # a str that cannot be packed may still be in a list
        return []


@guard
class LongList(RedisList):
    """A RedisList whose middle is packed."""

    __slots__ = ("middle",)

    def __init__(self, items: Iterable[object] = ()) -> None:
        super().__init__()
        self.middle = Middle(thresholds.list_block_elements)
        self.extend(items)

    # The ends. `append` is inherited from deque, and `pack_last` follows once the tail is long.

    __len__ = long_length
    push_last = long_push  # appends an element and returns the new length
    push_first = long_push_first
    popleft = long_popleft
    pop = long_pop  # type: ignore[assignment]  # a parameter has no name there

    def pack_last(self) -> None:
        """Pack most of the tail into blocks."""
        items = list(_iter(self))
        _clear(self)
        size = self.middle.block_size
        end = max(0, len(items) - size) // size * size
        for start in range(0, end, size):
            self._add_block(items[start : start + size])
        _extend(self, items[end:])

    def _add_block(self, items: list[object]) -> None:
        self.middle.blocks.append(packed_list(items))
        self.middle.sizes.append(len(items))
        self.middle.inner += len(items)

    def extend(self, iterable: Iterable[object]) -> None:
        """Append the elements of `iterable`."""
        _extend(self, self._elements_to_add(iterable))
        if _size(self) >= 2 * self.middle.block_size:
            self.pack_last()

    def appendleft(self, value: object) -> None:
        """Put an element in front."""
        self.push_first(value)

    def pack_first(self) -> None:
        """Pack the last elements of `front` into a block."""
        middle = self.middle
        front = middle.front
        items = list(front)
        front.clear()
        front.extend(items[: -middle.block_size])
        middle.blocks.appendleft(packed_list(items[-middle.block_size :]))
        middle.sizes.appendleft(middle.block_size)

    def extendleft(self, iterable: Iterable[object]) -> None:
        """Prepend the elements of `iterable` one by one, as a deque does."""
        for value in self._elements_to_add(iterable):
            self.push_first(value)

    def open_first(self) -> bool:
        """Refill the empty `front` from the first block. Returns False if there are no blocks."""
        middle = self.middle
        if not middle.blocks:
            return False
        middle.front.extend(opened(middle.blocks.popleft()))
        middle.sizes.popleft()
        return True

    def pop_at(self, index: SupportsIndex) -> Any:
        """The slow path of `pop`, for anything but the last element of the tail."""
        middle, at = self.middle, index.__index__()
        if at == 0:
            return self.popleft()
        if at != -1:
            value = self[at]
            del self[at]
            return value
        if not _size(self):
            if middle.blocks:
                _extend(self, opened(middle.blocks.pop()))
                middle.inner -= middle.sizes.pop()
            elif middle.front:
                middle.inner -= 1
                return middle.front.pop()
        return _pop(self)

    def keep(self, start: int, stop: int) -> None:
        """Keep only `self[start:stop]`. Both are from 0 to the length."""
        self.middle.changes += 1
        behind = len(self) - stop
        while start:
            if not self.middle.front and self.middle.sizes and self.middle.sizes[0] <= start:
                self.middle.blocks.popleft()
                start -= self._less(self.middle.sizes.popleft())
            else:
                self.popleft()
                start -= 1
        while behind:
            if not _size(self) and self.middle.sizes and self.middle.sizes[-1] <= behind:
                self.middle.blocks.pop()
                behind -= self._less(self.middle.sizes.pop())
            else:
                self.pop()
                behind -= 1

    def _less(self, count: int) -> int:
        self.middle.inner -= count
        return count

    def clear(self) -> None:
        """Remove all elements."""
        self.middle.changes += 1
        _clear(self)
        self.middle.front.clear()
        self.middle.blocks.clear()
        self.middle.sizes.clear()
        self.middle.inner, self.middle.is_even = 0, True

    # The whole list

    def __iter__(self) -> Iterator[Any]:
        middle = self.middle
        blocks = chain.from_iterable(map(opened, middle.blocks))
        return ListIterator(self, chain(middle.front, blocks, _iter(self)), 1, middle)

    def __reversed__(self) -> Iterator[Any]:
        middle = self.middle
        blocks = chain.from_iterable(reversed(opened(block)) for block in reversed(middle.blocks))
        quick = chain(_reversed(self), blocks, reversed(middle.front))
        return ListIterator(self, quick, -1, middle)

    def copy(self) -> LongList:
        """A shallow copy. Packed blocks are immutable, so they are shared."""
        twin = LongList()
        _extend(twin, _iter(self))
        twin.middle.front = self.middle.front.copy()
        twin.middle.blocks.extend(
            list(block) if type(block) is list else block for block in self.middle.blocks
        )
        twin.middle.sizes = self.middle.sizes.copy()
        twin.middle.inner, twin.middle.is_even = self.middle.inner, self.middle.is_even
        return twin

    __copy__ = copy

    def unpacked_elements(self) -> Iterator[Any]:
        """The elements that are not in packed blocks. Those hold only scalars."""
        blocks = [block for block in self.middle.blocks if type(block) is list]
        return chain(self.middle.front, *blocks, _iter(self))

    def __contains__(self, value: object) -> bool:
        return bool(self.places(value, 1, len(self), False))

    def count(self, value: object) -> int:
        """How many elements equal `value`."""
        return len(self.places(value, len(self), len(self), False))

    def index(
        self, value: object, start: SupportsIndex = 0, stop: SupportsIndex = sys.maxsize
    ) -> int:
        """The index of the first element equal to `value`. Raises ValueError if there is none."""
        if start.__index__() != 0 or stop.__index__() < len(self):
            return list(self).index(value, start, stop)
        for place in self.places(value, 1, len(self), False):
            return place
        raise ValueError(f"{value!r} is not in the list")

    def remove(self, value: object) -> None:
        """Remove the first element equal to `value`. Raises ValueError if there is none."""
        del self[self.index(value)]

    def reverse(self) -> None:
        """Reverse the list in place."""
        self._refill(list(self)[::-1])

    def rotate(self, n: SupportsIndex = 1) -> None:
        """Move the last `n` elements to the front, as a deque does."""
        items = list(self)
        cut = len(items) - n.__index__() % len(items) if items else 0
        self._refill(items[cut:] + items[:cut])

    def places(
        self,
        wanted: object,
        most: int,
        scan_max: int,
        backwards: bool,
        as_bytes: bytes | None = None,
    ) -> list[int]:
        """Like `_elements.places_of`. Blocks that cannot contain a wanted str are not unpacked."""
        sought = _packed_forms(wanted, as_bytes)
        found: list[int] = []
        passed = 0
        for size, part in self._parts(backwards):
            if scan_max <= 0 or len(found) >= most:
                break
            if (
                type(part) is not Packed
                or not sought
                or packed_has(part, *sought)
                or (as_bytes is not None and block_has_numbers(part))  # they are not packed as text
            ):
                items = list(_iter(self)) if part is None else opened(part)
                places = places_of(items, wanted, most - len(found), scan_max, backwards, as_bytes)
                start = len(self) - passed - size if backwards else passed
                found += [start + place for place in places]
            scan_max -= size
            passed += size
        return found

    def _parts(self, backwards: bool) -> Iterator[tuple[int, Any]]:
        """The front, the blocks and None for the tail, each after its size."""
        middle = self.middle
        front, tail = [(len(middle.front), middle.front)], [(_size(self), None)]
        if backwards:
            blocks = zip(reversed(middle.sizes), reversed(middle.blocks), strict=True)
            return chain(tail, blocks, front)
        return chain(front, zip(middle.sizes, middle.blocks, strict=True), tail)

    # The middle

    def _locate(self, at: int) -> tuple[int, int]:
        """The block number and index of an element that comes after `front`."""
        behind = self.middle.inner - at
        at -= len(self.middle.front)
        if self.middle.is_even:
            return divmod(at, self.middle.block_size)
        if behind < at:
            for passed, size in enumerate(reversed(self.middle.sizes), 1):
                if behind <= size:
                    return len(self.middle.sizes) - passed, size - behind
                behind -= size
        for number, size in enumerate(self.middle.sizes):
            if at < size:
                return number, at
            at -= size
        raise IndexError("list index out of range")

    def _place(self, index: SupportsIndex) -> int:
        at = index.__index__()
        size = len(self)
        if not -size <= at < size:
            raise IndexError("list index out of range")
        return at % size

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            return super().__getitem__(index)
        at = self._place(index)
        if at < len(self.middle.front):
            return self.middle.front[at]
        if at >= self.middle.inner:
            return _get(self, at - self.middle.inner)
        number, place = self._locate(at)
        return opened_part(self.middle.blocks[number], place, place + 1)[0]

    def between(self, start: int, stop: int) -> list[Any]:
        """Return `self[start:stop]`. Both are from 0 to the length."""
        before, inner = len(self.middle.front), self.middle.inner
        found = between(self.middle.front, start, stop)
        left = min(stop, inner) - max(start, before)  # elements to take from blocks
        if left > 0:
            number, place = self._locate(max(start, before))
            while left > 0:
                part = opened_part(self.middle.blocks[number], place, place + left)
                found += part
                number, place, left = number + 1, 0, left - len(part)
        if stop > inner:
            found += between(self, start - inner, stop - inner)  # it sees only the tail
        return found

    def __setitem__(self, index: Any, value: Any) -> None:
        if isinstance(index, slice):
            super().__setitem__(index, value)
            return
        self.middle.changes += 1
        at = self._place(index)
        if at < len(self.middle.front):
            self.middle.front[at] = value
        elif at >= self.middle.inner:
            _set(self, at - self.middle.inner, value)
        else:
            self._splice(at, 1, (value,))

    def __delitem__(self, index: SupportsIndex | slice) -> None:
        if isinstance(index, slice):
            self._delete_slice(index)
            return
        self.middle.changes += 1
        at = self._place(index)
        if at >= self.middle.inner:
            _del(self, at - self.middle.inner)
            return
        if at < len(self.middle.front):
            del self.middle.front[at]
        else:
            self._splice(at, 1, ())
        self.middle.inner -= 1

    def _delete_slice(self, part: slice) -> None:
        """Queues are drained with `del jobs[:100]`, which must not repack all that is left."""
        start, stop, step = part.indices(len(self))
        if step == 1 and start == 0:
            self.keep(stop, len(self))
        elif step == 1 and stop == len(self):
            self.keep(0, start)
        else:
            super().__delitem__(part)

    def insert(self, index: SupportsIndex, value: object) -> None:
        """Insert an element before `index`."""
        self.middle.changes += 1
        at = index.__index__()
        at = max(at + len(self), 0) if at < 0 else min(at, len(self))
        if at >= self.middle.inner:
            _insert(self, at - self.middle.inner, value)
            return
        if at < len(self.middle.front):
            self.middle.front.insert(at, value)
        else:
            self._splice(at, 0, (value,))
        self.middle.inner += 1

    def _splice(self, at: int, removed: int, added: tuple[object, ...]) -> None:
        """Replace elements of the block that holds `at`, and split that if it gets too large."""
        middle = self.middle
        number, place = self._locate(at)
        block, size = middle.blocks[number], middle.sizes[number] + len(added) - removed
        middle.is_even &= len(added) == removed
        if 0 < size <= 2 * middle.block_size:
            spliced = spliced_block(block, place, place + removed, added)
            if spliced is not None:
                middle.blocks[number], middle.sizes[number] = spliced, size
                return

        items = opened(block)
        items[place : place + removed] = added
        del middle.blocks[number], middle.sizes[number]
        half = middle.block_size if size > 2 * middle.block_size else size
        for part in filter(None, (items[half:], items[:half])):
            middle.blocks.insert(number, packed_list(part))
            middle.sizes.insert(number, len(part))
