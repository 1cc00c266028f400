# cython: wraparound=False
"""The codecs of lists, sets and tuples.

Each applies the codec of its elements to them, and adds an element's position to its errors. Sets
need more care. They are sorted, so that equal sets give equal bytes. And a stored set is refused if
two of its compound elements have become equal, since one of them would vanish in silence.
"""

from collections import abc, deque
from typing import Any, Final

from msgspec import ValidationError

from pyraft_fast._native._msgpack import Reader, Writer
from pyraft_fast.machines._values.codecs.base import (
    LIST_LIKE,
    SEQUENCES,
    Codec,
    prefix_path,
    shaped_like,
    unexpected,
)
from pyraft_fast.machines._values.codecs.scalars import Scalar
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.purpose import NotingPurpose, Purpose

# Ends the message for stored keys or elements that have become equal when loaded.
MERGED: Final = "differ only in a field that this release lacks or does not compare"


class ItemsCodec(Codec):
    """A list, set, deque, or tuple of any length. All are stored as arrays.

    `item` is the codec of the elements without their constraints, and `_item` the one with them.
    `TupleCodec` follows the same convention.
    """

    def __init__(self, cls: Any, item: Codec) -> None:
        Codec.__init__(self)
        self.cls, self.item, self._item = cls, item.bare, item
        self.is_mutable = cls in (list, set, deque)
        self._is_sequence = cls is list or cls is tuple

    def children(self) -> abc.Iterable[Codec]:
        return (self.item,)

    def elements(self, data: Any) -> Any:
        """Return the items in decoded data. A deque's codec overrides this to skip `maxlen`."""
        return data

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if type(value) is not list and not isinstance(value, (*LIST_LIKE, deque)):
            return self.lower_other(value, purpose)
        items: list[Any] = []
        try:
            for item in value:
                items.append(self._item.lower(item, purpose))
        except ValidationError as error:
            raise prefix_path(error, f"[{len(items)}]") from None
        # This sorts the items of a set, so that equal sets give equal bytes in every process.
        return shaped_like(value, items)

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        # Only lists and tuples go straight out. A set, for example, needs `lower` to sort it.
        if type(value) is not self.cls or not self._is_sequence:
            Codec.write(self, value, out, purpose)
            return

        at = 0
        out.begin_array(len(value))
        try:
            for at in range(len(value)):
                self._item.write(value[at], out, purpose)
        except ValidationError as error:
            raise prefix_path(error, f"[{at}]") from None

    def read(self, source: Reader, purpose: Purpose) -> Any:
        # `begin_array` gives the length, or -1 without moving on if no array comes next.
        count = source.begin_array() if self._is_sequence else -1
        if count < 0:
            return Codec.read(self, source, purpose)

        items: list[Any] = []
        try:
            while len(items) < count:
                items.append(self._item.read(source, purpose))
        except ValidationError as error:
            raise prefix_path(error, f"[{len(items)}]") from None
        return items if self.cls is list else tuple(items)

    def fits(self, value: Any) -> bool:
        # The subclass for deques has `is_unknown_to_msgspec`. False is always safe: it only keeps
        # callers from taking a shortcut.
        if type(value) is not self.cls or self.is_unknown_to_msgspec:
            return False
        for item in value:  # noqa: SIM110  # a generator is slow when compiled
            if not self._item.fits(item):
                return False
        return True

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if type(data) is not list and not isinstance(data, SEQUENCES):
            raise unexpected("array", data)

        items: list[Any] = []
        try:
            for item in data:
                items.append(self._item.lift(item, purpose))
        except ValidationError as error:
            raise prefix_path(error, f"[{len(items)}]") from None

        if self.cls is list:
            return items
        container = self.cls(items)
        if len(container) < len(items) and self._has_merged(data, container, purpose):
            raise ValidationError(f"elements of a set {MERGED}")
        return container

    def _has_merged(self, data: Any, container: Any, purpose: Purpose) -> bool:
        """Whether stored elements that differ have become equal.

        Suppose a newer release has stored {Seat(row=1, deck=1), Seat(row=1, deck=2)}, and our
        `Seat` has no `deck`. We would load one seat, and the next write would delete the other.
        Mere duplicates, as in a client's [1, 1], are harmless.
        """
        # Only stored elements are written back, and a scalar has no field that we could lack.
        if not purpose.is_stored or isinstance(self.item, Scalar):
            return False

        # `has_unknown` says that this pass has met an unknown field, in this set or before it. We
        # then assume that such a field was the difference. Otherwise we count the distinct data. A
        # strict pass skips the count: it lifts only to convert a value that is about to be stored,
        # such as a list given for a set, so no stored element can be lost.
        if isinstance(purpose, NotingPurpose) and purpose.has_unknown:
            return True
        return not purpose.is_strict and len({*map(encode, data)}) > len(container)


class TupleCodec(Codec):
    """A tuple with a type for each position."""

    def __init__(self, items: list[Codec]) -> None:
        Codec.__init__(self)
        self.items, self._items = [item.bare for item in items], items

    def children(self) -> abc.Iterable[Codec]:
        return self.items

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if not isinstance(value, (tuple, list)) or len(value) != len(self._items):
            return self.lower_other(value, purpose)
        return self._each(value, purpose, lowers=True)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if not isinstance(data, (tuple, list)):
            raise unexpected("array", data)
        if len(data) != len(self._items):
            raise ValidationError(f"Expected `array` of length {len(self._items)}")
        return self._each(data, purpose, lowers=False)

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        if type(value) is not tuple or len(value) != len(self._items):
            Codec.write(self, value, out, purpose)
            return
        at = 0
        out.begin_array(len(value))
        try:
            for at, codec in enumerate(self._items):
                codec.write(value[at], out, purpose)
        except ValidationError as error:
            raise prefix_path(error, f"[{at}]") from None

    def read(self, source: Reader, purpose: Purpose) -> Any:
        start = source.position
        if source.begin_array() != len(self._items):
            source.rewind(start)
            return Codec.read(self, source, purpose)
        items: list[Any] = []
        try:
            for codec in self._items:
                items.append(codec.read(source, purpose))
        except ValidationError as error:
            raise prefix_path(error, f"[{len(items)}]") from None
        return tuple(items)

    def fits(self, value: Any) -> bool:
        if type(value) is not tuple or len(value) != len(self._items):
            return False
        for at, codec in enumerate(self._items):  # noqa: SIM110
            if not codec.fits(value[at]):
                return False
        return True

    def _each(self, elements: Any, purpose: Purpose, lowers: bool) -> Any:
        """Lower or else lift each element with the codec for its position."""
        items: list[Any] = []
        try:
            for codec in self._items:
                element = elements[len(items)]
                items.append(
                    codec.lower(element, purpose) if lowers else codec.lift(element, purpose)
                )
        except ValidationError as error:
            raise prefix_path(error, f"[{len(items)}]") from None
        return tuple(items)
