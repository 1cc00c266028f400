"""Values at levels 2 and 3, where a log must have the effect that it had in its release."""

from __future__ import annotations

from typing import Any

import msgspec

from pyraft_fast.machines._values.codecs import Purpose
from pyraft_fast.machines._values.value_type import ITEM_BYTES_MAX, ValueType, _plain, too_large


class Level3ValueType(ValueType):
    """Checks no constraints, and stores no default that a value lacks."""

    def __init__(self, exact: ValueType) -> None:
        super().__init__(exact.kind, exact.title, exact.declared.kind)
        self.has_rules, self.generated_gaps = False, None


class Level2ValueType(Level3ValueType):
    """Converts with msgspec alone, and does not fill in the type variables of a generic class."""

    def __init__(self, exact: ValueType) -> None:
        super().__init__(exact)
        self._generic = None if exact.declared is exact else Level2ValueType(exact.declared)

    def read(self, word: Any, is_typed: bool = False) -> Any:
        if self._generic is not None:
            return self._generic.read(word)
        return super().read(word, is_typed)

    def _is_lifted(self, is_typed: bool) -> bool:
        return self.needs_codec

    def answer(self, value: Any) -> Any:
        if type(value) in (str, int) or value is None:
            return value
        if self.needs_codec:
            plain = _plain(self.codec.lower(value, Purpose.ANSWER))
        else:
            plain = self._builtins(value, False)  # an error undoes the write, so it must match too
        return _numbers(plain) if self.has_bools else plain

    def name(self, key: Any) -> str:
        plain = self._builtins(key, False)
        return plain if type(plain) is str else msgspec.json.encode(plain).decode()

    def key(self, name: str) -> Any:
        return self.read(name, True)

    def keep(self, value: Any, before: Any = None) -> Any:
        if self.is_simple:
            return super().keep(value, before)
        if self._generic is not None:
            return self._generic.keep(value, before)
        stored = self._encode(self._builtins(value, True) if self._has_sets else value)
        if stored != before:
            if len(stored) > ITEM_BYTES_MAX:
                raise too_large(stored)
            self._decode(stored)
        return stored

    def fetch(self, stored: Any) -> Any:
        return stored if self.is_simple else self.declared._decode(stored)


def _numbers(value: Any) -> Any:
    """1 and 0 in place of True and False, except in keys and tuples."""
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, dict):
        return {name: _numbers(part) for name, part in value.items()}
    return [*map(_numbers, value)] if isinstance(value, list) else value
