# cython: wraparound=False
"""The interface of all codecs, and the wrapper that adds constraints to one."""

from collections import abc
from collections.abc import Callable, Iterator
from typing import Any, Final

from msgspec import ValidationError

from pyraft_fast._native._msgpack import Reader, Writer
from pyraft_fast.machines._values.data.plain import decode, encode, plain, rank
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.purpose import LEGACY_STORE, STORE, Purpose

TAG: Final = "@type"  # names the class of a value in a union of dataclasses
GIVEN: Final = "@given"  # lists the fields of a pydantic model that are set
SEQUENCES: Final = (list, tuple, set, frozenset)
# The classes that may stand for a list. They include the views of a machine's dict.
LIST_LIKE: Final = (*SEQUENCES, TableKeys, TableValues)  # as in `return self.orders.values()`


def prefix_path(error: Exception, segment: str) -> ValidationError:
    """Return the error with `segment` at the start of its path, in msgspec's notation.

    Each codec adds its segment as an error passes through it, so `$.count` grows to `$[2].count`
    and then to `$.lines[2].count`.
    """
    text, _, path = str(error).partition(" - at `$")
    return ValidationError(f"{text} - at `${segment}{path or '`'}")


def unexpected(name: str, data: Any) -> ValidationError:
    """Build the error for data that are not of the type `name`, such as "array"."""
    return ValidationError(f"Expected `{name}`, got `{type(data).__name__}`")


class Codec:
    """Converts the values of one type. Subclasses must implement `lower` and `lift`."""

    def __init__(self) -> None:
        self.bare: Any = self  # the codec inside any `Checked` wrappers
        self.is_mutable = False  # a value itself can be changed in place, whatever it holds
        # msgspec alone could not decode the declared type from our data, as with a deque or a
        # model.
        self.is_unknown_to_msgspec = False

    def children(self) -> abc.Iterable[Codec]:
        """Return the codecs of the types directly inside, without their constraints."""
        return ()

    def walk(self, seen: set[Codec]) -> Iterator[Codec]:
        """Iterate over this codec and all inside it. Skips those in `seen`, and adds the rest."""
        return iter(_reachable(self, seen, []))

    def lower(self, value: Any, purpose: Purpose) -> Any:
        """Return a value's data. Raises ValidationError or TypeError if it would not come back."""
        raise NotImplementedError

    def lift(self, data: Any, purpose: Purpose) -> Any:
        """Return the value that decoded data stand for. Raises ValidationError.

        If they are stored data, the value may take over their dicts and change them.
        """
        raise NotImplementedError

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        """Append the msgpack of the lowered value."""
        out.put(self.lower(value, purpose))

    def read(self, source: Reader, purpose: Purpose) -> Any:
        """Lift the value that comes next."""
        return self.lift(source.take(), purpose)

    def fits(self, value: Any) -> bool:
        """Whether a value certainly has the declared classes throughout, and needs no conversion.

        Callers take shortcuts for such a value, so False is always a safe answer.
        """
        return False

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value that lacks the declared class, such as a dict in place of a dataclass.

        Before it is stored, we convert it to the declared type by encoding it and reading it back,
        which raises if it does not fit. An argument or answer goes as it is, since its receiver
        does that. A local answer is never encoded, so it is copied here instead.
        """
        if purpose.is_strict:
            # These purposes check only types. The final `lower` checks any constraints.
            strictly = LEGACY_STORE if purpose.is_legacy else STORE
            return self.lower(self.lift(decode(encode(value)), strictly), purpose)
        return plain(value) if purpose.answer.is_local else value


def _reachable(codec: Codec, seen: set[Codec], found: list[Codec]) -> list[Codec]:
    if codec not in seen:
        seen.add(codec)
        found.append(codec)
        for child in codec.children():
            _reachable(child, seen, found)
    return found


class Checked(Codec):
    """Wraps a codec with constraints, as in `Annotated[int, Gt(0)]`.

    They apply only if the purpose `has_limits`, so a stored value can still be loaded after the
    program has tightened them. `check` raises or returns the value, which an argument's validator
    may have replaced. `legacy_check` judges as release 0.6 does, and serves only for lowering
    and writing.
    """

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
    """Return the lowered `items` of a container: as a tuple for a tuple, and else as a list.

    The items of a set are sorted. Its own order differs between processes, and equal sets must give
    equal bytes.
    """
    if isinstance(value, (set, frozenset)):
        is_natural = set(map(type, items)) in ({str}, {int})  # `rank` would give the same order
        items.sort(key=None if is_natural else rank)
    return tuple(items) if isinstance(value, tuple) else items
