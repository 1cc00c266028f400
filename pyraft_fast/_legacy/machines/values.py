"""Values below level 5, where a log must have the effect, to the byte, that it had in its release.

Those releases left a value to msgspec alone unless its type was known to need more.
"""

import contextlib
from typing import Any, Final

import msgspec
from msgspec import inspect as kinds

from pyraft_fast._legacy.machines.former_codecs import former_type
from pyraft_fast._legacy.machines.level9_codecs import Level9ValueType
from pyraft_fast.machines._values.codecs import MapCodec, Scalar
from pyraft_fast.machines._values.conversions.state import ITEM_BYTES_MAX, too_large
from pyraft_fast.machines._values.data import plain
from pyraft_fast.machines._values.fingerprinted import decoder_of
from pyraft_fast.machines._values.purpose import ENCODE, LEGACY_ENCODE, LEGACY_STORE, Purpose, Route
from pyraft_fast.machines._values.value_type import ValueType

SHARED: Final = "root", "codec", "kind", "title", "declared", "traits", "classes", "is_simple"
UNFOLDED: Final = Purpose(Route.STATE, "zones", "no folds", "legacy")
LIMITED: Final = Purpose(Route.STATE, "zones", "limits", "legacy")
ANSWER: Final = Purpose(Route.BARE, "legacy")
ARGUMENT: Final = Purpose(Route.CALL, "argument", "legacy")
TEXT: Final = Purpose(Route.CALL, "argument", "text", "legacy")


def _has_json_keys(codec: Any) -> bool:
    key = codec.key if isinstance(codec, MapCodec) else Scalar(str)
    return not isinstance(key, Scalar) or key.allows(kinds.BoolType, kinds.NoneType)


class Level4ValueType(Level9ValueType):
    """Checks a value by decoding it again, and then stores the defaults that it lacks."""

    def __init__(self, exact: ValueType) -> None:
        exact = former_type(exact)
        for name in (*SHARED, "has_limits", "has_generated", "where"):
            setattr(self, name, getattr(exact, name))
        traits, self._decode, self.is_fixed = exact.traits, decoder_of(exact), exact.is_frozen
        self.escapes_null = self.has_enums = self.has_iterables = self.has_open_models = False
        self.has_records = self.has_fallbacks = self.hides_changes = False
        self._is_unusual = self._decode is None or any(map(_has_json_keys, traits.codecs))
        self._has_hooks = any(record.post_init for record in traits.records)

    def _is_lifted(self, is_typed: bool) -> bool:
        return self._is_unusual or (self._has_hooks and is_typed)

    def read(self, word: Any, is_typed: bool = False) -> Any:
        if self.is_simple:
            return ValueType.read(self, word, is_typed)
        if self._is_lifted(is_typed) or self.is_prepared(word):
            return self.parse(word, ARGUMENT if is_typed else TEXT)
        if self.traits.takes_json and type(word) is str and word[:1] in ("{", "["):
            return msgspec.json.decode(word, type=self.kind, strict=False)
        return msgspec.convert(word, self.kind, strict=False)

    def answer(self, value: Any) -> Any:
        """A value as every caller gets it. An error undoes the write, so it must match too."""
        if self._is_unusual or self.traits.has_sets or kinds.AnyType in self.traits.scalar_types:
            value = self.root.lower(value, ANSWER)
        return plain.replace_scalars(plain.plain(value), bool, int)

    def keep(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        if self.is_simple:
            value = value if type(value) is self.kind else msgspec.convert(value, self.kind)
            return ValueType.keep_legacy(self, value, before, has_limits)
        traits = self.traits
        lowers = self._is_unusual or self._has_hooks or traits.has_sets or traits.has_zones
        stored = plain.encode(self.root.lower(value, UNFOLDED) if lowers else value)
        if stored == before:
            return stored
        if len(stored) > ITEM_BYTES_MAX:
            raise too_large(stored)
        if lowers:
            self._verify(stored)
        elif not _equal(self._decode(stored), value):  # a subclass, a NaN, or a set in a list
            stored = plain.encode(self.root.lower(value, UNFOLDED))
        stored = self.completed(stored, LEGACY_ENCODE) if has_limits else stored
        if has_limits and stored != before:
            self.root.lower(value, LIMITED)
        return stored

    def keep_legacy(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        return self.keep(value, before, has_limits)

    def fetch(self, stored: Any, purpose: Purpose = ENCODE) -> Any:
        """msgspec leaves a missing field to the class, so that it stays missing."""
        value = ValueType.fetch(self, stored, purpose)
        if self.traits.has_defaults and not (self._is_unusual or self._has_hooks):
            with contextlib.suppress(msgspec.ValidationError):  # as for a named time zone
                return self._decode(stored)
        return value

    def _verify(self, stored: bytes) -> None:
        if not (self._is_unusual or self._has_hooks):
            try:
                self._decode(stored)
                return
            except msgspec.ValidationError as error:
                if "RFC3339" not in str(error):  # as for a named time zone
                    raise
        self.root.lift(plain.decode(stored), LEGACY_STORE)


def _equal(one: Any, other: Any) -> bool:
    with contextlib.suppress(ArithmeticError):  # a signaling NaN
        return bool(one == other)
    return False


class Level3ValueType(Level4ValueType):
    """Checks no constraints, and stores no default that a value lacks."""

    def __init__(self, exact: ValueType) -> None:
        super().__init__(exact)
        self.has_limits = self.has_generated = False

    def keep(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        return super().keep(value, before)


class Level2ValueType(Level3ValueType):
    """Converts with msgspec alone, and does not fill in the type variables of a generic class."""

    def __init__(self, exact: ValueType) -> None:
        super().__init__(exact)
        self._generic = None if exact.declared is exact else Level2ValueType(exact.declared)

    def read(self, word: Any, is_typed: bool = False) -> Any:
        return super().read(word, is_typed) if self._generic is None else self._generic.read(word)

    def _is_lifted(self, is_typed: bool) -> bool:
        return self._decode is None

    def _builtins(self, value: Any, str_keys: bool) -> Any:
        return msgspec.to_builtins(
            value,
            builtin_types=plain.KEPT,
            str_keys=str_keys,
            enc_hook=plain.as_container,
            order="deterministic" if self.traits.has_sets else None,
        )

    def answer(self, value: Any) -> Any:
        if self._decode is None:
            return _numbers(plain.plain(self.root.lower(value, ANSWER)))
        data = self._builtins(value, False)
        return _numbers(data) if self.traits.may_show_bools else data

    def name(self, key: Any) -> str:
        data = self._builtins(key, False)
        return data if type(data) is str else msgspec.json.encode(data).decode()

    def key(self, name: str) -> Any:
        return self.read(name, True)

    def keep(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        if self.is_simple:
            return super().keep(value, before)
        if self._generic is not None:
            return self._generic.keep(value, before)
        stored = plain.encode(self._builtins(value, True) if self.traits.has_sets else value)
        if stored != before:
            if len(stored) > ITEM_BYTES_MAX:
                raise too_large(stored)
            self._decode(stored)
        return stored

    def fetch(self, stored: Any, purpose: Purpose = ENCODE) -> Any:
        return stored if self.is_simple else (self._generic or self)._decode(stored)


def _numbers(value: Any) -> Any:
    """1 and 0 in place of True and False, except in keys and tuples."""
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, dict):
        return {name: _numbers(part) for name, part in value.items()}
    return [*map(_numbers, value)] if isinstance(value, list) else value
