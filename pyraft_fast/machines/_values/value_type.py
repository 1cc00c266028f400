# cython: binding=False
"""How values of one type are read from a command's words, stored and answered.

Strings, numbers and bytes are stored as they are, everything else as msgpack. So commands and
callers never hold the stored object itself, and a value is checked against its type before it is
stored. Words and answers are plain data: a Redis client writes `3`, `2026-01-31T12:00:00Z`, or JSON
for a value that has parts.

msgspec converts wherever it is exact, and `codecs` does the rest.
"""

from __future__ import annotations

import contextlib
import re
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final

import msgspec
from msgspec import inspect as kinds

from pyraft_fast._limits import MIB
from pyraft_fast._native._keyspace import storable
from pyraft_fast._native._zones import may_have_zone
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._values.codecs import (
    Foreign,
    ItemsCodec,
    MapCodec,
    Model,
    Purpose,
    RecordCodec,
    Scalar,
    codec_of,
)
from pyraft_fast.machines._values.constraints import check_of
from pyraft_fast.machines._values.decoders import decoder_of, refuses_unknown
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.missing_defaults import gaps_of
from pyraft_fast.machines._values.models import has_own_output, is_model, output_of
from pyraft_fast.machines._values.table import Table

ITEM_BYTES_MAX: Final = 1 * MIB  # per msgpack value, since each change rewrites all of it
INT_DIGITS: Final = 19  # any integer with fewer digits fits into 64 bits
PLAIN: Final = (bytes,)  # besides None, numbers and texts, which are plain anyway
# Begins a word of type bytes that holds an argument as msgpack, checked and complete; see
# `arguments`. Words from a connection are strings, so no client can send one.
PREPARED: Final = b"\xc1prepared\xc1"
_SIMPLE: Final = frozenset({str, int, float, bool, bytes})
_BYTES: Final = (kinds.BytesType, kinds.ByteArrayType, kinds.MemoryViewType, kinds.AnyType)
_PYTHON_NAMES: Final = {"null": "None", "NoneType": "None", "array": "list", "object": "dict"}


def _parts(kind: kinds.Type, seen: set[Any]) -> Iterator[kinds.Type]:
    """A type and all that its values may hold."""
    marked = getattr(kind, "cls", None)
    if marked in seen:
        return
    if marked is not None:
        seen.add(marked)
    yield kind
    for name in ("item_type", "key_type", "value_type"):
        if hasattr(kind, name):
            yield from _parts(getattr(kind, name), seen)
    for name in ("types", "item_types"):
        for part in getattr(kind, name, ()):
            yield from _parts(part, seen)
    for field in getattr(kind, "fields", ()):
        yield from _parts(field.type, seen)


def _as_dict(value: Any) -> Any:
    """Encode a table that a command stores or returns as a whole, or a value of type Any."""
    if isinstance(value, Table):
        return value.copy()
    if is_model(type(value)):
        return dict(value)
    if isinstance(value, deque | TableKeys | TableValues):
        return list(value)
    raise TypeError(f"a {type(value).__name__} cannot be stored or sent")


def _as_output(value: Any) -> Any:
    return output_of(value) if has_own_output(type(value)) else _as_dict(value)


def _title(kind: Any) -> str:
    """A type as a program writes it."""
    return re.sub(r"<\w+ '|'>|(\w+\.|<locals>\.)+", "", str(kind)).replace("NoneType", "None")


class ValueType:
    """Reads, stores and answers the values of one type.

    `where` names the place in the program that uses it, for errors.
    `declared` is the annotation in a generic base class, if `kind` fills in its type variables.
    `annotated` is `kind` with its constraints, for a type of the state.
    """

    def __init__(self, kind: Any, where: str, declared: Any = None, annotated: Any = None) -> None:
        try:
            self.codec = codec_of(kind, {})
            self.check = None if annotated is None else check_of(annotated, is_argument=False)
        except (TypeError, NameError) as error:
            raise ConfigError(f"{where}: {error}") from None
        self.kind = kind
        self.title = _title(kind)
        self.declared = self if declared in (None, kind) else ValueType(declared, where)
        parts = list(self.codec.walk(set()))
        infos = {type(info) for part in parts if isinstance(part, Scalar) for info in part.infos}
        self._describe_values(parts, infos)
        self._find_defaults()
        self._make_msgpack_coders(parts)
        self._choose_conversions(parts, infos)

    def _describe_values(self, parts: list[Any], infos: set[Any]) -> None:
        """Note what a value can hold. `infos` has msgspec's kinds of its scalars."""
        self.is_simple: bool = self.declared.kind in _SIMPLE
        self.is_fixed: bool = self.declared is self and not any(part.is_mutable for part in parts)
        # Changes inside such a value show only when it is encoded.
        self.is_opaque = any(isinstance(part, Foreign) and part.is_mutable for part in parts)
        self.is_parted = not isinstance(self.codec, Scalar)
        self.has_zones = kinds.DateTimeType in infos
        self.has_spellings = bool(infos & {kinds.DecimalType, kinds.DateTimeType, kinds.FloatType})
        self.has_bools = bool(infos & {kinds.BoolType, kinds.AnyType, kinds.CustomType})
        self._has_bytes = kinds.BytesType in infos
        self._has_sets = any(
            isinstance(part, ItemsCodec) and part.cls in (set, frozenset) for part in parts
        )
        self._has_json_keys = any(
            isinstance(part, MapCodec) and part.has_json_keys for part in parts
        )
        self.takes_bytes = any(
            isinstance(part, Scalar) and part.allows(*_BYTES)
            for part in getattr(self.codec, "members", [self.codec])
        )

    def _find_defaults(self) -> None:
        """Prepare the checks for fields that a stored value lacks."""
        self.gaps = gaps_of(self.codec, is_generated=False)
        self.generated_gaps = gaps_of(self.codec, is_generated=True)
        self.has_rules = self.gaps is not None or self.check is not None
        self._complete_byte = -1 if self.gaps is None else self.gaps.first_byte
        self._screen: Any = None if self.gaps is None else self.gaps.screen_stored

    def _make_msgpack_coders(self, parts: list[Any]) -> None:
        """Make msgspec's encoder, and its decoder if it supports the type."""
        self._encode = msgspec.msgpack.Encoder(enc_hook=_as_dict).encode
        self._decode: Any = None
        self.classes = [part.cls for part in parts if isinstance(part, RecordCodec)]
        if not any(part.is_foreign for part in parts):
            with contextlib.suppress(TypeError):  # a union of dataclasses
                self._decode = msgspec.msgpack.Decoder(self.kind, strict=not self._has_sets).decode
                known = _parts(kinds.type_info(self.kind), set())
                self.classes = [part.cls for part in known if hasattr(part, "cls")]
        self.needs_codec = self._decode is None
        self._records = frozenset(self.classes)

    def _choose_conversions(self, parts: list[Any], infos: set[Any]) -> None:
        """Decide in which directions msgspec alone would change a value, so that the codec runs."""
        is_unusual = self.needs_codec or self._has_json_keys
        has_hooks = any(isinstance(part, RecordCodec) and part.post_init for part in parts)
        self._lifts = is_unusual or has_hooks
        self._lowers = self._lifts or self._has_sets or self.has_zones
        self._lowers_answers = is_unusual or self._has_sets or kinds.AnyType in infos
        self._has_own_output = kinds.AnyType in infos or any(map(has_own_output, self.classes))
        # Whether `reply` may differ from `answer`.
        self.has_replies = self.needs_codec or self.has_zones or self._has_own_output
        self._fetch = self._verify = None if self._lifts else self._decode
        self.fetch_known: Any = None  # see `unknown_fields`
        if any(isinstance(part, Model) for part in parts):
            self._fetch = decoder_of(self.codec, Purpose.FETCH)
            self._verify = decoder_of(self.codec, Purpose.STORE)
            self.fetch_known = self._verify if refuses_unknown(self.codec) else None

    # Words and answers

    def read(self, word: Any, is_typed: bool = False) -> Any:
        """The value in a word; `is_typed` if a Python caller sent it. Raises ValidationError."""
        if type(word) is self.kind and self.is_simple:
            return word
        if type(word) is str:
            text = word  # typed as str in the .pxd, for speed
            is_number = self.kind is int and text.isascii() and text.isdigit()
            if is_number and text[0] != "0" and len(text) < INT_DIGITS:
                return int(text)  # as msgspec does, in a third of the time
            if self.kind is bytes:
                return word.encode("utf-8", "surrogateescape")
        elif type(word) is bytes and self.is_prepared(word):
            return self.take(self.data(word))
        is_json = self.is_parted and type(word) is str and word[:1] in ("{", "[")
        if self._lifts and self._is_lifted(is_typed):
            data = msgspec.json.decode(word) if is_json else word
            return self.codec.lift(data, Purpose.ARGUMENT if is_typed else Purpose.TEXT)
        if is_json:
            return msgspec.json.decode(word, type=self.kind, strict=False)
        return msgspec.convert(word, self.kind, strict=False)

    def _is_lifted(self, is_typed: bool) -> bool:
        """Whether a word needs the codec, given that stored values do."""
        return is_typed or self._has_json_keys or self.needs_codec

    def is_prepared(self, word: Any) -> bool:
        """Whether a word is the result of `prepared`."""
        return type(word) is bytes and not self.takes_bytes and word.startswith(PREPARED)

    def names_zone(self, word: Any) -> bool:
        """Whether a Python caller's word may have a named time zone, which `read` refuses."""
        if not self.has_zones or word is None or self.is_prepared(word):
            return False
        text = word if type(word) is str else repr(word)
        return " 0]" in text or " 1]" in text

    def prepared(self, value: Any) -> bytes:
        """A word that gives exactly this value, without validators or defaults."""
        return PREPARED + msgspec.msgpack.encode(self.plain(value))

    def data(self, word: Any) -> Any:
        """The plain data in a word. Raises DecodeError."""
        if self.is_prepared(word):
            return msgspec.msgpack.decode(word[len(PREPARED) :])
        is_json = self.is_parted and type(word) is str and word[:1] in ("{", "[")
        return msgspec.json.decode(word) if is_json else word

    def lacks_generated(self, word: Any) -> bool:
        """Whether reading a word would generate a default."""
        gaps = self.generated_gaps
        if gaps is None:
            return False
        try:
            (gaps.screen_json if type(word) is str else gaps.screen_data)(word)
        except (msgspec.DecodeError, ValueError):
            with contextlib.suppress(msgspec.DecodeError, ValueError):  # `read` will say so
                return gaps.in_data(self.data(word))
        return False

    def plain(self, value: Any, has_zones: bool = True) -> Any:
        """An argument as a word: None, a number, string or bytes, or lists and dicts of these.

        Without `has_zones`, times keep only their offsets. Raises TypeError for a value that would
        arrive changed.
        """
        if (type(value) in _SIMPLE and not self.needs_codec) or value is None:
            return value
        return _plain(self.codec.lower(value, Purpose.CALL if has_zones else Purpose.ARGUMENT))

    def _builtins(self, value: Any, str_keys: bool) -> Any:
        """Convert to plain data, sorted if the type has sets, whose order varies by process."""
        return msgspec.to_builtins(
            value, builtin_types=PLAIN, str_keys=str_keys, enc_hook=_as_dict,
            order="deterministic" if self._has_sets else None,
        )  # fmt: skip

    def answer(self, value: Any) -> Any:
        """A value as an answer, with 1 and 0 for True and False."""
        kind = type(value)
        if kind is str or kind is int or value is None:
            return value
        plain = _plain(self.codec.lower(value, Purpose.ANSWER) if self._lowers_answers else value)
        return _numbers(plain) if self.has_bools else plain

    def reply(self, value: Any, is_typed: bool) -> Any:
        """The answer for one kind of caller.

        A Python caller, who `is_typed`, gets the exact value. Others see a model as pydantic writes
        it, without its excluded fields.
        """
        if is_typed:
            if self._lowers_answers or may_have_zone(value, self._records):
                value = self.codec.lower(value, Purpose.RETURN)
            plain = _plain(value)
        else:
            plain = self.shown(value)
        has_bools = self.has_bools or (self._has_own_output and not is_typed)
        return _numbers(plain) if has_bools else plain

    def shown(self, value: Any) -> Any:
        """A value as plain data for people and for Redis clients."""
        if self._lowers_answers or self._has_own_output:
            value = self.codec.lower(value, Purpose.SHOW)
        return msgspec.to_builtins(value, builtin_types=PLAIN, enc_hook=_as_output)

    def take(self, answer: Any) -> Any:
        """Convert an answer back to this type."""
        if type(answer) is self.kind and self.is_simple:
            return answer
        if not self._lifts:
            try:
                return msgspec.convert(answer, self.kind, strict=False)
            except msgspec.ValidationError:
                if not self.names_zone(answer):
                    raise
        return self.codec.lift(answer, Purpose.FETCH)

    def received(self, answer: Any) -> Any:
        """Prepare an answer for `take` that came over a connection, where bytes are text."""
        return self.codec.received(answer) if self._has_bytes and answer is not None else answer

    # Keys of tables

    def name(self, key: Any) -> str:
        """The string under which a key is stored. Raises TypeError."""
        if type(key) is float and key - key != 0:  # JSON has only null for these
            if key != key:
                raise TypeError("NaN cannot be a key, because it does not equal itself")
            return str(key)
        try:
            return _text(self._builtins(key, False))
        except TypeError:  # a set that msgspec cannot sort
            return _text(self.plain(key, False))

    def canonical(self, key: Any) -> str:
        """A name that all equal keys share, such as Decimal("10.5") and Decimal("10.50")."""
        if type(key) is int and self.kind is not int:
            key = msgspec.convert(key, self.kind)
        data = self.codec.lower(key, Purpose.KEY)
        return self.name(data) if type(data) is float else _text(_plain(data))

    def key(self, name: str) -> Any:
        """The key that is stored under a name."""
        if self.kind is bytes:
            return msgspec.json.decode(name, type=bytes)
        return self.read(name, True)

    # Stored values

    def keep(self, value: Any, before: Any = None) -> Any:
        """The stored form of a value. Raises ValidationError or TypeError for any other type.

        If the result equals `before`, the previously stored form, validation is skipped.
        """
        if self.is_simple:
            if type(value) is not self.kind:
                value = msgspec.convert(value, self.kind)
            if not storable(value):
                raise TypeError("neither a number past 64 bits nor half a character can be stored")
            return value
        stored = self._encode(self.codec.lower(value, Purpose.STORE) if self._lowers else value)
        if stored == before:
            return stored
        if len(stored) > ITEM_BYTES_MAX:
            raise too_large(stored)
        if self._lowers:
            self._check(stored)
        elif not _equal(self._decode(stored), value):  # a subclass, a NaN, or a set in a list
            stored = self._encode(self.codec.lower(value, Purpose.STORE))
        return stored

    def completed(self, stored: Any) -> Any:
        """A stored value with every field in it, so that it depends on no default.

        msgspec leaves out a field that an object takes from its class, or with `omit_defaults`.
        """
        if self.gaps is None:
            return stored
        data = stored  # typed as bytes in the .pxd, for speed
        if data[0] == self._complete_byte:
            return stored
        try:
            self._screen(stored)
            return stored
        except msgspec.ValidationError:
            if not self.gaps.in_stored(stored):
                return stored
        value = self.codec.lift(msgspec.msgpack.decode(stored), Purpose.FETCH)
        return self._encode(self.codec.lower(value, Purpose.STORE))

    def _check(self, stored: bytes) -> None:
        """Raise ValidationError unless the bytes can be fetched."""
        if self._verify is not None:
            try:
                self._verify(stored)
                return
            except msgspec.ValidationError as error:
                if not self._lifts and "RFC3339" not in str(error):  # as for a named time zone
                    raise
        self.codec.lift(msgspec.msgpack.decode(stored), Purpose.STORE)

    def fetch(self, stored: Any) -> Any:
        """The value that was stored, as a new object."""
        if self.is_simple:
            return stored
        if self._fetch is not None:
            try:
                return self._fetch(stored)
            except msgspec.ValidationError:
                pass  # a named time zone, or a number that a generic class stored as text
        return self.codec.lift(msgspec.msgpack.decode(stored), Purpose.FETCH)


def too_large(stored: bytes) -> TypeError:
    """The error for a value beyond ITEM_BYTES_MAX."""
    return TypeError(
        f"{len(stored)} bytes are too much for one item: declare it as a dict, so that each entry "
        "is stored by itself"
    )


def _equal(one: Any, other: Any) -> bool:
    try:
        return bool(one == other)
    except ArithmeticError:  # a signaling NaN
        return False


def _plain(data: Any) -> Any:
    return msgspec.to_builtins(data, builtin_types=PLAIN, enc_hook=_as_dict)


def _text(plain: Any) -> str:
    return plain if type(plain) is str else msgspec.json.encode(plain).decode()


def _numbers(value: Any) -> Any:
    """1 and 0 in place of True and False."""
    if isinstance(value, bool):
        return int(value)
    if isinstance(value, dict):
        return dict(zip(_numbers([*value]), _numbers([*value.values()]), strict=True))
    if isinstance(value, list | tuple):
        return type(value)([_numbers(part) for part in value])
    return value


def explained(error: Exception) -> str:
    """An error of msgspec in Python's words: "expected int, got None in .amount"."""
    text = re.sub(r" - at `\$([^`]*)`", r" in \1", str(error)).replace("Expected", "expected")
    return re.sub(
        r"(expected|got) `([^`]*)`",
        lambda found: " ".join([_PYTHON_NAMES.get(word, word) for word in _words(found)]),
        text,
    )


def _words(found: re.Match[str]) -> list[str]:
    return [found[1], *found[2].split()]


def reading(form: ValueType, what: str) -> Callable[..., Any]:
    """`form.read` with errors that name the parameter `what`."""

    def read(word: Any, is_typed: bool = False) -> Any:
        try:
            return form.read(word, is_typed)
        except (msgspec.DecodeError, ValueError) as error:
            raise misfit(form, what, word, None if form.is_simple else error) from None

    return read


def misfit(form: ValueType, what: str, word: Any, error: Exception | None) -> CommandError:
    """The error for an argument that parameter `what` does not take."""
    detail = "" if error is None else f": {explained(error)}"
    return CommandError(f"{what} must be {form.title}, not {word!r:.100}{detail}")
