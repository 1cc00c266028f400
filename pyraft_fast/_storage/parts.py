"""Reassembles snapshot items that were split into parts.

The parts of an item are consecutive. Long values are decoded in steps.
"""

from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._entry import ENCODED_ELEMENTS, StepDecoder, unpackb

NO_DEPTH: Final = -1


class Item(NamedTuple):
    """One key with its type code, value and optional deadline.

    A positive deadline is on the log's clock, a negative one on the wall clock.
    """

    key: Any
    code: int
    value: Any
    deadline_ms: int | None


def in_steps(packed: Any, raw_depth: int = NO_DEPTH) -> Generator[None, None, Any]:
    """Decode a value, yielding regularly. Raises ProtocolError."""
    steps = StepDecoder(packed, raw_depth)
    while steps.step(thresholds.decode_step_elements):
        yield
    return steps.value


def hashable(key: Any) -> Any:
    """Turn a list key back into a tuple, since msgpack has no tuples."""
    return tuple(map(hashable, key)) if type(key) is list else key


class PartJoiner:
    """Joins parts in the order in which they appear in a snapshot's chunks."""

    __slots__ = ("_code", "_deadline_ms", "_key", "_parts", "_raw_depths", "_value")

    def __init__(self, raw_depths: Mapping[int, int] | None = None) -> None:
        self._raw_depths = raw_depths or {}  # by type code; see `unpackb`
        self._key: Any = None
        self._code: Any = None
        self._deadline_ms: Any = None
        self._value = bytearray()
        self._parts = 0

    @property
    def waits(self) -> bool:
        """Whether an item is still missing parts."""
        return self._parts > 0

    def items(
        self, chunk: Iterable[list[Any] | dict[str, Any]]
    ) -> Iterator[Item | dict[str, Any] | None]:
        """Yield the items that this chunk completes, and None where the caller may pause.

        Dicts are passed through. Raises like `add`, or ProtocolError for a malformed value.
        """
        whole: tuple[Any, Any, Any, Any] | None
        for item in chunk:
            if isinstance(item, dict):
                self.end()
                yield item
                continue

            if len(item) == 4 and not self.waits:
                key, code, packed, deadline_ms = item
                raw_depth = self._raw_depths.get(code, NO_DEPTH)
                if len(packed) <= thresholds.decoded_bytes_max and raw_depth != ENCODED_ELEMENTS:
                    key = hashable(key) if type(key) is list else key
                    value = unpackb(packed, raw_depth, True)
                    yield Item(key, code, value, deadline_ms)
                    continue
                whole = hashable(key), code, packed, deadline_ms
            else:
                whole = self.add(item)

            if whole is None:
                yield None
            else:
                yield from self._long(*whole)
                whole = None  # free it early: it may be large

    def add(self, item: Any) -> tuple[Any, Any, Any, Any] | None:
        """Add a part. After the last one, return (key, type code, encoded value, deadline).

        Raises ValueError unless it is the next part, and TypeError if it is malformed.
        """
        if len(item) != 6:
            self.end()
            raise ValueError(f"an item of {len(item)} values")
        key, code, part, deadline_ms, number, more = item
        about = f"part {number!r} of key {key!r:.200}, type code {code!r}"
        if type(part) is not bytes or type(more) is not bool:
            raise TypeError(f"{about} is malformed")
        if not self.waits:
            if number != 0:
                raise ValueError(f"{about} has no beginning")
            self._key, self._code, self._deadline_ms = key, code, deadline_ms
        elif number != self._parts or not self._is_of(key, code):
            raise ValueError(f"{about} does not follow {self._last()}")
        self._value += part
        self._parts += 1
        if more:
            return None
        value, self._value, self._parts = self._value, bytearray(), 0
        return hashable(key), code, value, self._deadline_ms

    def end(self) -> None:
        """Raise ValueError if an item is still missing parts."""
        if self.waits:
            raise ValueError(f"nothing follows {self._last()}")

    def _is_of(self, key: Any, code: Any) -> bool:
        return type(key) is type(self._key) and key == self._key and code == self._code

    def _last(self) -> str:
        return f"part {self._parts - 1} of key {self._key!r:.200}, type code {self._code!r}"

    def _long(self, key: Any, code: int, packed: Any, deadline_ms: Any) -> Iterator[Item | None]:
        value = yield from in_steps(packed, self._raw_depths.get(code, NO_DEPTH))
        yield Item(key, code, value, deadline_ms)
