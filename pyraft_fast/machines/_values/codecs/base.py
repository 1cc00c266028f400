# cython: wraparound=False
"""What all codecs share."""

from __future__ import annotations

from collections import abc
from collections.abc import Callable, Iterator
from typing import Any, Final

from msgspec import ValidationError

from pyraft_fast._native._msgpack import Reader, Writer
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.plain import (
    decode,
    encode,
    plain,
    rank,
)
from pyraft_fast.machines._values.purpose import (
    LEGACY_STORE,
    STORE,
    Purpose,
)

SEQUENCES: Final = (list, tuple, set, frozenset)
LISTED: Final = (*SEQUENCES, TableKeys, TableValues)  # as in `return self.orders.values()`


def inside(error: Exception, step: str) -> ValidationError:
    """An error with one more step at the start of its path, in msgspec's notation."""
    text, _, path = str(error).partition(" - at `$")
    return ValidationError(f"{text} - at `${step}{path or '`'}")


def unexpected(name: str, data: Any) -> ValidationError:
    """The error for data of another kind."""
    return ValidationError(f"Expected `{name}`, got `{type(data).__name__}`")


class Codec:
    """One type."""

    def __init__(self) -> None:
        self.bare: Any = self  # without its constraints
        self.is_mutable = False
        self.is_foreign = False  # msgspec does not know the type

    def children(self) -> abc.Iterable[Codec]:
        """The bare types directly inside."""
        return ()

    def walk(self, seen: set[Codec]) -> Iterator[Codec]:
        """This type and all types inside it, each once."""
        return iter(_reachable(self, seen, []))

    def lower(self, value: Any, purpose: Purpose) -> Any:
        """Data for msgspec. Raises ValidationError or TypeError if they would not come back."""
        raise NotImplementedError

    def lift(self, data: Any, purpose: Purpose) -> Any:
        """The value in decoded data. Raises ValidationError."""
        raise NotImplementedError

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        """Append the msgpack of the lowered value."""
        out.put(self.lower(value, purpose))

    def read(self, source: Reader, purpose: Purpose) -> Any:
        """Lift the value that comes next."""
        return self.lift(source.take(), purpose)

    def fits(self, value: Any) -> bool:
        """Whether a value is certainly just what `lift` would make of its data."""
        return False

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        """A value of another class, such as a dict for a dataclass, counts as what it reads as."""
        if purpose.is_strict:
            strictly = LEGACY_STORE if purpose.is_legacy else STORE
            return self.lower(self.lift(decode(encode(value)), strictly), purpose)
        return plain(value) if purpose.is_local else value


def _reachable(codec: Codec, seen: set[Codec], found: list[Codec]) -> list[Codec]:
    if codec not in seen:
        seen.add(codec)
        found.append(codec)
        for child in codec.children():
            _reachable(child, seen, found)
    return found


class Checked(Codec):
    """A type with constraints. For an argument, `check` may return another value."""

    def __init__(
        self, inner: Codec, check: Callable[[Any], Any], legacy_check: Callable[[Any], Any]
    ) -> None:
        Codec.__init__(self)
        self.bare, self.inner = inner.bare, inner
        self.check, self.legacy_check = check, legacy_check

    def lower(self, value: Any, purpose: Purpose) -> Any:
        data = self.inner.lower(value, purpose)
        self._check_limits(value, purpose)
        return data

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        self.inner.write(value, out, purpose)
        self._check_limits(value, purpose)

    def _check_limits(self, value: Any, purpose: Purpose) -> None:
        if purpose.has_limits:
            check = self.legacy_check if purpose.is_legacy else self.check
            check(value)

    def read(self, source: Reader, purpose: Purpose) -> Any:
        value = self.inner.read(source, purpose)
        return self.check(value) if purpose.has_limits else value

    def lift(self, data: Any, purpose: Purpose) -> Any:
        value = self.inner.lift(data, purpose)
        return self.check(value) if purpose.has_limits else value


def shaped_like(value: Any, items: list[Any]) -> Any:
    """Lowered items as a tuple if the value is one, and in order if it is a set."""
    if isinstance(value, (set, frozenset)):
        is_natural = set(map(type, items)) in ({str}, {int})  # `rank` would give the same order
        items.sort(key=None if is_natural else rank)
    return tuple(items) if isinstance(value, tuple) else items
