"""Turns the keys of a table into text and back.

Each item is stored under a string, its *name*. A key whose data are a string is named by that
string, and any other by its JSON:

    date(2026, 1, 31)   2026-01-31
    ("ann", 7)          ["ann",7]

In a type such as `str | None`, the keys None and "null" would share a name. Such a type has
`escapes_null`, and the string gets a backslash.
"""

import re
from contextlib import suppress
from enum import Enum
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values.codecs import escape_null, unescape_null
from pyraft_fast.machines._values.conversions.answers import AnswerConversions
from pyraft_fast.machines._values.data import plain
from pyraft_fast.machines._values.purpose import ARGUMENT, KEY, STORE
from pyraft_fast.machines._values.special_codecs.members import Members

JSON_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*"')


class KeyConversions(AnswerConversions):
    """The methods of `ValueType` for the keys of tables."""

    def name(self, key: Any) -> str:
        """Return the text or JSON under which a key is stored. Raises TypeError.

        Items are looked up by this text, so it is part of the stored format and must not change.
        """
        if type(key) is int:
            return str(key)
        if type(key) is float and key - key != 0:  # infinity or NaN
            return self._refuse_nan(str(key))
        if type(self.codec) is Members and isinstance(key, Enum):  # an enum that msgspec refuses
            return self._name_of_data(self.codec.lower(key, KEY))

        if self.has_enums and not self.root.fits(key):
            key = self._with_declared_members(key)

        # Equal sets must get one name, so their elements are sorted. msgspec sorts with `<`, which
        # gives no fixed order for elements such as sets. `self.plain` sorts their data instead.
        # It also turns the keys of a frozendict into texts, which JSON demands.
        if self.traits.has_unsortable_sets or self.traits.has_frozendicts:
            return self._name_of_data(self.plain(key, has_zones=False))
        try:
            order: Any = "deterministic" if self.traits.has_sets else None
            data = msgspec.to_builtins(
                key, builtin_types=plain.KEPT, enc_hook=plain.as_container, order=order
            )
        except TypeError:  # one of pydantic's types, or a set that msgspec cannot sort
            data = self.plain(key, has_zones=False)
        return self._name_of_data(data)

    def _with_declared_members(self, key: Any) -> Any:
        """Replace members of other enums in a key with the declared ones of the same name.

        A migration may use `v1.State.PAID` for a `v2.State`. Storing a value translates such
        members, so we encode the key like a value, and decode it.
        """
        if isinstance(key, (Enum, tuple, frozenset)) or type(key) in self.classes:
            with suppress(msgspec.ValidationError):  # no item has such a key
                return self.fetch(self._to_bytes(key, STORE))
        return key

    def _name_of_data(self, data: Any) -> str:
        data = escape_null(data) if self.escapes_null else data
        return data if type(data) is str else self._refuse_nan(plain.to_json(data))

    def _refuse_nan(self, name: str) -> str:
        # `to_json` writes NaN as 1e9999, but a string in the key may contain that text too.
        if name == "nan" or ("1e9999" in name and "1e9999" in self.without_strings(name)):
            raise TypeError("NaN cannot be a key, because it does not equal itself")
        return name

    def without_strings(self, json: str) -> str:
        """Remove the strings from a key's JSON. `_legacy` overrides this to act like 0.9."""
        return JSON_STRING.sub("", json)

    def canonical(self, key: Any) -> str:
        """A name that all equal keys share, such as Decimal("10.5") and Decimal("10.50").

        Items are stored under `name`, which keeps the program's spelling. A table's `Spellings`
        uses the canonical name to find an item that is stored under another spelling.
        """
        # This marks an opaque type whose text may depend on the version of Python or a library, as
        # an IPv6 address's does. pydantic writes that text, so we cannot normalize it.
        if self.traits.has_changing_text:
            return self.name(key)
        if type(key) is int and self.kind is not int:  # 1 must get the name of 1.0 or Decimal(1)
            key = msgspec.convert(key, self.kind)
        data = self.root.lower(key, KEY)
        return self.name(data) if type(data) is float else self._name_of_data(plain.plain(data))

    def key(self, name: str) -> Any:
        """The key that is stored under a name."""
        if self.kind is int:
            return int(name)
        # `name` writes bytes as a JSON string of base64, with its quotes. A type with
        # `escapes_null` may have strings, which are stored unquoted, so there a quote is taken for
        # part of the key.
        if self.traits.takes_bytes and name.startswith('"') and not self.escapes_null:
            return self.root.lift(plain.from_json(name), ARGUMENT)
        return self.read(unescape_null(name) if self.escapes_null else name, is_typed=True)
