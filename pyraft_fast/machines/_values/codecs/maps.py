# cython: wraparound=False
"""The codec of dicts inside a value.

Most of the care goes into keys. A record or a set lowers to a dict or a list, which cannot be a
key, so we use the JSON text of those data. A call goes into the log, whose dicts can have only str,
int and bytes as keys. So a key is spelled in one of two ways:

    key            in a call          in the state and in answers
    Point(1, 2)    '{"x":1,"y":2}'    '{"x":1,"y":2}'
    (1, 2)         '[1,2]'            (1, 2)
    1.5            '1.5'              1.5
    None           'null'             None

If two different keys came back from the state as one, an item would vanish in silence. So
`check_keys` refuses to store such keys, and `lift` refuses to load compound keys that have become
equal.
"""

import re
from collections import abc
from typing import Any, Final

from msgspec import ValidationError
from msgspec import inspect as msgspec_types

from pyraft_fast._native._msgpack import Reader, Writer
from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.codecs.base import Codec, prefix_path, unexpected
from pyraft_fast.machines._values.codecs.containers import MERGED
from pyraft_fast.machines._values.codecs.scalars import Scalar
from pyraft_fast.machines._values.data.plain import decode, encode, from_json, to_json
from pyraft_fast.machines._values.purpose import CALL, ENCODE, Purpose, Route
from pyraft_fast.machines._values.pydantic_classes import models

# The texts that `escape_null` gives one more backslash.
NULL_LIKE: Final = re.compile(r"\\*null")


class MapCodec(Codec):
    """A dict. The codecs `_key` and `_item` check constraints, and `key` and `item` do not."""

    def __init__(self, key: Codec, item: Codec) -> None:
        Codec.__init__(self)
        self.key, self.item, self._key, self._item = key.bare, item.bare, key, item
        self.is_mutable = True
        self._has_compound_keys = not isinstance(self.key, Scalar)
        self._escapes_null = needs_null_escape(self.key)

        # Plain `str` and `int` keys are their own data, so no two of them can become one. Only they
        # take the fast paths, and only without constraints, since `write` skips their codec. Those
        # paths bypass `lower` and `lift`, which the subclasses for Counter and defaultdict
        # override, so subclasses are excluded.
        is_regular = type(self) is MapCodec and type(key) is Scalar and self.key.hint in (str, int)
        self._key_class = self.key.hint if is_regular else None

    def children(self) -> abc.Iterable[Codec]:
        return self.key, self.item

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if type(value) is not dict and not isinstance(value, abc.Mapping):
            if purpose.is_exact and models.is_record(type(value)):
                losses.check_stand_in(type(value), dict)
            return self.lower_other(value, purpose)

        # A key of another class than the declared one is converted, and may then collide.
        data, may_merge = {}, False
        try:
            for key, item in value.items():
                data[self._lower_key(key, purpose)] = self._item.lower(item, purpose)
                may_merge = may_merge or (purpose.is_strict and not self._key.fits(key))
        except ValidationError as error:
            raise prefix_path(error, "[...]") from None
        if may_merge:
            self.check_keys(value, purpose)
        return data

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        if type(value) is not dict or not self._has_regular_keys(value):
            Codec.write(self, value, out, purpose)
            return
        entries = value
        out.begin_map(len(entries))
        try:
            for key, item in entries.items():
                out.put(key)
                self._item.write(item, out, purpose)
        except ValidationError as error:
            raise prefix_path(error, "[...]") from None

    def _has_regular_keys(self, entries: dict[Any, Any]) -> bool:
        for key in entries:
            if type(key) is not self._key_class:
                return False
        return self._key_class is not None

    def read(self, source: Reader, purpose: Purpose) -> Any:
        count = -1 if self._key_class is None else source.begin_map()
        if count < 0:
            return Codec.read(self, source, purpose)
        items = {}
        try:
            for _ in range(count):
                key = self._key.read(source, purpose)
                items[key] = self._item.read(source, purpose)
        except ValidationError as error:
            raise prefix_path(error, "[...]") from None
        return items

    def check_keys(self, value: Any, purpose: Purpose) -> None:
        """Raise TypeError for keys that would come back as one, such as a date and its text."""
        seen: dict[Any, Any] = {}
        for key in value:
            (stored,) = decode(encode({self._lower_key(key, purpose): None}))
            if (other := seen.setdefault(self._lift_key(stored, ENCODE), key)) is not key:
                raise TypeError(f"the keys {other!r:.100} and {key!r:.100} would come back as one")

    def fits(self, value: Any) -> bool:
        # With `is_unknown_to_msgspec`, a plain dict would come back as a Counter or a defaultdict.
        # A compound key may need converting to JSON text.
        if type(value) is not dict or self.is_unknown_to_msgspec or self._has_compound_keys:
            return False
        for key, item in value.items():  # noqa: SIM110
            if not (self._key.fits(key) and self._item.fits(item)):
                return False
        return True

    def _lower_key(self, key: Any, purpose: Purpose) -> Any:
        """Return a key's data, or their text if they cannot be a key."""
        if purpose.is_call:
            return self._lower_call_key(key, purpose)
        # A local answer keeps its scalars as objects. A compound key may become JSON, so it is
        # lowered as for a remote caller.
        if purpose.answer.is_local and self._has_compound_keys:
            purpose = Purpose(Route.REMOTE, *purpose.rules)
        data = self._key.lower(key, purpose)
        if type(data) is not str:
            return data if _is_hashable(data) else to_json(data)
        # The state has its own check, and a Redis client gets the key as it is.
        if purpose.answer.is_returned and self._has_compound_keys:
            self._refuse_false_json(key, data)
        return data

    def _lower_call_key(self, key: Any, purpose: Purpose) -> Any:
        """Return a key as the log can hold it."""
        data = self._key.lower(key, purpose)
        if self._escapes_null:
            return escape_null(data)
        if type(data) is str:
            if self._has_compound_keys:
                self._refuse_false_json(key, data)
            return data
        if not _is_hashable(data):
            return to_json(data)
        if data is not None and not isinstance(data, (float, bool, tuple)):
            return data

        # Sending the text is safe only if it reads back as the same key: in `float | str`, "1.5"
        # would stay a string. Such a key is left as it is, for the log's encoder to refuse.
        text = repr(data) if isinstance(data, float) else to_json(data)
        try:
            return text if self._lift_key(text, CALL) == key else data
        except ValidationError:
            return data

    def _refuse_false_json(self, key: Any, data: Any) -> None:
        """Refuse a string key that would be taken for JSON, as "[a]" would in `str | Point`."""
        if _looks_like_json(data) and self.key.fits(key):
            losses.refuse(f"the key {key!r:.100} would be read as JSON: use only str as keys")

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if not isinstance(data, dict):
            raise unexpected("object", data)
        items = {}
        try:
            for key, item in data.items():
                items[self._lift_key(key, purpose)] = self._item.lift(item, purpose)
        except ValidationError as error:
            raise prefix_path(error, "[...]") from None
        # Two stored keys have become equal, so the next write would delete one of their items. That
        # happens to records that differ only in a field that we lack or do not compare. Scalar keys
        # have no fields, and are not checked here.
        if self._has_compound_keys and len(items) < len(data) and purpose.is_stored:
            raise ValidationError(f"keys of a dict {MERGED}")
        return items

    def _lift_key(self, data: Any, purpose: Purpose) -> Any:
        if self._has_compound_keys and _looks_like_json(data):
            # JSON has turned scalars such as bytes into text, which only a call's pass converts
            # back. So the state and answers borrow CALL.
            return self._key.lift(from_json(data), purpose if purpose.is_call else CALL)
        if purpose.is_call and self._escapes_null and type(data) is str:
            data = unescape_null(data)
        return self._key.lift(data, purpose)


def _looks_like_json(data: Any) -> bool:
    return type(data) is str and data.startswith(("[", "{"))


def _is_hashable(data: Any) -> bool:
    try:
        hash(data)
    except TypeError:
        return False
    return True


def needs_null_escape(codec: Codec) -> bool:
    """Whether the text "null" could mean either None or a string, for a key of this type."""
    is_optional = isinstance(codec, Scalar) and codec.allows(msgspec_types.NoneType)
    # CustomType marks a type that pydantic writes, whose data may be a string too.
    return is_optional and codec.bare.allows(msgspec_types.StrType, msgspec_types.CustomType)


def escape_null(data: Any) -> Any:
    """Spell a key as text, so that None and the string "null" stay apart.

    None becomes "null". The string "null", with any backslashes before it, gets one more.
    """
    if data is None:
        return "null"
    return "\\" + data if type(data) is str and NULL_LIKE.fullmatch(data) else data


def unescape_null(name: str) -> str | None:
    """The opposite of `escape_null`."""
    if name == "null":
        return None
    return name[1:] if NULL_LIKE.fullmatch(name) else name
