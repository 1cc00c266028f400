"""Encodes values for a machine's state, and decodes them from it.

Simple values are stored as they are, and all others as msgpack. So no command or caller can change
a stored object, and each value is checked against its type before it is stored.

A write may change a fetched value in place. To notice that, it encodes the value again, and
compares the result with the bytes from `before`. An unchanged value must therefore give those very
bytes.
"""

from contextlib import suppress
from enum import Enum
from functools import partial
from typing import Any, Final

import msgspec

from pyraft_fast._base.limits import MIB
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import storable
from pyraft_fast._store.rules import EXACT_TYPES
from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.conversions.base import BaseConversions, may_name_zone
from pyraft_fast.machines._values.data import standard_values
from pyraft_fast.machines._values.data.enum_fallbacks import merge_changes
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import (
    ENCODE,
    KEEP,
    KEEP_LIMITED,
    LEGACY_ENCODE,
    LEGACY_STORE,
    LEGACY_STORE_LIMITED,
    NotingPurpose,
    Purpose,
)
from pyraft_fast.machines._values.records.iterators import drained
from pyraft_fast.machines._values.special_codecs.two_formats import EXACT

ITEM_BYTES_MAX: Final = 1 * MIB  # per msgpack value, since each change rewrites all of it
SHALLOW_BYTES_MAX: Final = 500  # too short to be nested deeply, as each container takes a byte
# A value must still decode inside this many more containers, since the command that loads it
# may be deeper in Python's stack than the one that stored it.
SPARE_DEPTH: Final = 100
UNREAD_NOTES: Final = ENCODE.noting()  # nobody reads its notes, so all threads can share it


class StateConversions(BaseConversions):
    """The methods of `ValueType` for stored values."""

    def keep(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        """Check a value, and encode it for the state. Raises ValidationError or TypeError.

        `before` is the value as it was stored until now. If the value still encodes to those bytes,
        a ValidationError is excused, unless the type is simple. With `has_limits`, constraints are
        checked too.
        """
        return self.encoded(value, before, KEEP_LIMITED if has_limits else KEEP, ENCODE)

    def encoded(self, value: Any, before: Any, strictly: Purpose, leniently: Purpose) -> Any:
        """Like `keep`, with the purposes for encoding with checks and without them."""
        if self.is_simple:
            return self._checked_simple(value, strictly)
        if self.has_iterables:
            value = drained(value)
        try:
            return self._encode_if_changed(value, before, strictly, leniently)
        except losses.HasAttributes:
            pass
        stored = self._encode_if_changed(value, before, strictly.compared(), leniently)
        if entry_allows(EXACT_TYPES):
            fetch = getattr(self, "fetch")  # noqa: B009 - cpdef
            load_before = None if before is None else partial(fetch, before)
            losses.check_attributes(value, fetch(stored), load_before)
        return stored

    def _checked_simple(self, value: Any, purpose: Purpose) -> Any:
        """Check a value of a simple type, and convert it to exactly that class."""
        if type(value) is not self.kind:
            if self.kind is bytes and isinstance(value, str):  # msgspec would take it for base64
                raise TypeError("it is a str: call .encode()")
            # Reduce subclasses and numpy's numbers to the standard class. Below level 7 we skip
            # that, to accept and refuse the same values as release 0.6.
            if not purpose.is_legacy:
                value = standard_values.standard(value)
                if isinstance(value, Enum) and isinstance(value, self.kind):  # like a StrEnum
                    value = standard_values.STANDARD_COPIES[self.kind](value)
            given, value = value, msgspec.convert(value, self.kind)
            if purpose.is_exact and (type(given) is not int or value != given):
                losses.check_converted(given, value, purpose)

        # "Half a character" is a lone surrogate in a string.
        if not storable(value):
            raise TypeError("neither a number past 64 bits nor half a character can be stored")
        if self.has_limits:
            self.root.lower(value, purpose)  # only to check the limits
        return value

    def _encode_if_changed(
        self, value: Any, before: Any, strictly: Purpose, leniently: Purpose
    ) -> Any:
        """Encode a value as msgpack. The result equals `before` if the value has not changed.

        A write encodes the values that it has only looked at, too. That must neither fail nor count
        as a change, even if they were stored under other constraints or in an older format.
        """
        try:
            stored = self._to_bytes(value, strictly)
        except msgspec.ValidationError:
            if type(before) is not bytes:
                raise
            unfilled = self.unfilled_root  # see `fetch`
            if unfilled is not None and encode(unfilled.lower(value, leniently)) == before:
                return before
            if self._to_bytes(value, leniently) == before:
                return before
            if self._only_lacks_offsets(before, value):
                return before
            raise

        # We store a time in a named zone with both the zone's name and its UTC offset. Release 0.6
        # stores no offset, so an unchanged value from that release now encodes to more bytes.
        may_have_offsets = self._has_zones and type(before) is bytes and len(stored) > len(before)
        if may_have_offsets and self._only_lacks_offsets(before, value):
            return before
        # The limits on size and depth apply only to a value that has changed.
        if stored == before:
            return stored
        if self._has_two_formats and self._only_has_json_format(before, stored):
            return before
        return self._within_bounds(stored)

    def _within_bounds(self, stored: bytes) -> bytes:
        """Raise TypeError for an encoded value that is too large or too deep."""
        if len(stored) > ITEM_BYTES_MAX:
            raise too_large(stored)
        if len(stored) > SHALLOW_BYTES_MAX and self.traits.is_recursive:
            _check_depth(stored)
        return stored

    def fetch(self, stored: Any, purpose: Purpose = ENCODE) -> Any:
        """The value that was stored, as a new object. A `noting` purpose learns what it lacked.

        Another release may have stored it, as an `int` where this one has `int | None`.
        """
        # Bytes may be the msgpack of another release's wider type, and a number may need
        # converting, as from `int` to `float`. Any other simple value is returned as it is.
        if self.is_simple and (
            type(stored) is self.kind or type(stored) not in (bytes, int, float)
        ):
            return stored
        if type(stored) is not bytes:
            return self.root.lift(stored, purpose)
        try:
            return self._from_bytes(stored, purpose)
        except msgspec.ValidationError:
            # Release 0.11 takes some type variables for `Any`, and stores any value there.
            if self.unfilled_root is None:
                raise
            return self.unfilled_root.lift(decode(stored), purpose)

    def can_fetch(self, stored: Any) -> bool:
        """Whether stored data can be read. A wrong default, as in `phone: str = None`, cannot."""
        try:
            self.fetch(stored, UNREAD_NOTES)
        except msgspec.ValidationError:
            return False
        return True

    def completed(self, stored: Any, encoding: Purpose = ENCODE) -> Any:
        """Return a stored value with every field in it, so that it depends on no default.

        Adding a default discards the unknown fields, so this is for values that this release has
        encoded. For those from the state, use `unknown_fields.rewritten`, which keeps such fields.
        """
        if not self.traits.has_defaults:
            return stored
        purpose = noting()
        value = self.fetch(stored, purpose)
        return self.with_defaults(stored, value, encoding) if purpose.lacks_default else stored

    def with_defaults(self, stored: Any, value: Any, encoding: Purpose = ENCODE) -> Any:
        """Like `completed`, for a `value` that was fetched from `stored` and has got a default."""
        completed = self._to_bytes(value, encoding)
        # A default that does not fit its type would make the stored value unreadable.
        return completed if self.can_fetch(completed) else stored

    def is_misread(self, stored: Any) -> bool:
        """Whether an enum's `_missing_` stands in for a member of another release."""
        purpose = noting()
        if self.has_fallbacks:
            self.fetch(stored, purpose)
        return purpose.has_fallback

    def with_misread(self, stored: bytes, before: bytes, read: bytes) -> bytes:
        """Apply a write's changes to a value that has enum members of another release.

        `before` is in the store, `read` is that value as we would store it without a change, and
        `stored` is the write's result. Raises TypeError if a dict would lose a key.
        """
        return encode(merge_changes(decode(before), decode(read), decode(stored)))

    # The formats of earlier releases of pyraft-fast

    def keep_legacy(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        """Like `keep`, below level 7, where release 0.6 must be able to read the result."""
        strictly = LEGACY_STORE_LIMITED if has_limits else LEGACY_STORE
        return self.encoded(value, before, strictly, LEGACY_ENCODE)

    def _only_lacks_offsets(self, before: bytes, value: Any) -> bool:
        """Whether `before` is this value as release 0.6 stores it: with zones, but no offsets."""
        if not may_name_zone(before):
            return False
        with suppress(msgspec.ValidationError, TypeError):
            return self._to_bytes(value, LEGACY_ENCODE) == before
        return False

    def _only_has_json_format(self, before: Any, stored: bytes) -> bool:
        """Whether `before` is the same value as `stored`, in pydantic's format of release 0.8."""
        # Our format of types such as `Iterable` is marked with EXACT, as in ["@exact", [...]].
        # pydantic's has no mark.
        mark = encode(EXACT)
        if type(before) is not bytes or mark in before or mark not in stored:
            return False
        with suppress(msgspec.ValidationError, TypeError):
            return self._to_bytes(self.fetch(before), ENCODE) == stored
        return False


def noting() -> NotingPurpose:
    """Return a new purpose for `fetch`, in which it notes missing and unknown fields."""
    return ENCODE.noting()


def too_large(stored: bytes) -> TypeError:
    """The error for a value beyond ITEM_BYTES_MAX."""
    return TypeError(
        f"it has {len(stored):,} bytes, and one value may have {ITEM_BYTES_MAX:,}: move its long "
        "list or dict into a dict of the machine, where each item is stored by itself"
    )


def _check_depth(stored: bytes) -> None:
    """Refuse a value so close to Python's recursion limit that it might not be read again."""
    try:
        decode(b"\x91" * SPARE_DEPTH + stored)  # inside that many arrays
    except RecursionError:
        raise TypeError(
            "it is nested too deeply: keep its parts in a dict of the machine, and link them by key"
        ) from None
