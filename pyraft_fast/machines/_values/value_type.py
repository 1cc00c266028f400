"""`ValueType`, through which the rest of a node handles the values of one annotation.

Each field, parameter and return type of a machine has one. It offers four groups of conversions:

                      from a value                              back to a value
    arguments         word, plain                               read, parse
    answers           reply, pack_reply, encode_reply, copy     take
    keys of tables    name, canonical                           key
    stored values     keep                                      fetch

The *simple* types, `str`, `int`, `float`, `bool` and `bytes`, are stored as they are, and all
others as msgpack. So no command or caller can change a stored object, and each value is checked
against its type before it is stored. Words and answers are plain data: a Redis client writes `3`,
`2026-01-31T12:00:00Z`, or JSON for a value that has parts.

The node that receives a call checks its constraints and runs its validators and default factories,
once (`arguments`). It may replace a word with a *prepared* one, which holds the resulting value. So
a write that runs twice gets the same arguments, and `read` need not check constraints.

An answer takes one of four ways to its caller, and `take` accepts the result of each:

    reply          plain data, which suit any caller
    pack_reply     the same data as msgpack, a `PackedAnswer`, for a write's result in the log
    encode_reply   the stored format, as `Encoded`, for a read's remote caller with our classes
    copy           new objects, for a caller in this process. `Unshared` marks them as its own

Some losses raise no error, as when a tuple in an `Any` comes back as a list. So we decode a sample
of the encoded values again, and `readback` warns if one has changed. An iterator can be read only
once, so `drained` first replaces those in a value with lists.
"""

from __future__ import annotations

import re
from contextlib import suppress
from enum import Enum
from typing import Any, Final

import msgspec
from msgspec import inspect as kinds

from pyraft_fast._base.limits import MIB
from pyraft_fast._commands.state.copies import Unshared
from pyraft_fast._native._keyspace import storable
from pyraft_fast._native._msgpack import new_reader, new_writer
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._values import leaves, notices, plain, tree
from pyraft_fast.machines._values.codecs import escape_null, needs_null_escape, unescape_null
from pyraft_fast.machines._values.hints import Scope
from pyraft_fast.machines._values.iterators import drained
from pyraft_fast.machines._values.members import Members
from pyraft_fast.machines._values.messages import explained, title_of
from pyraft_fast.machines._values.plain import decode, encode
from pyraft_fast.machines._values.purpose import (
    ARGUMENT,
    CALL,
    CALL_WITH_OFFSETS,
    ENCODE,
    HAND_OVER,
    INSPECT,
    KEY,
    LEGACY_ENCODE,
    LEGACY_STORE,
    LEGACY_STORE_LIMITED,
    RECEIVE,
    RETURN,
    SHOW,
    STORE,
    STORE_LIMITED,
    TEXT,
    Purpose,
)
from pyraft_fast.machines._values.readback import Destination, ReadBack
from pyraft_fast.machines._values.revised import EXACT
from pyraft_fast.machines._values.traits import Traits
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import Encoded, PackedArgument, unpack_plain
from pyraft_fast.protocol.replies import Boolean, as_data

ITEM_BYTES_MAX: Final = 1 * MIB  # per msgpack value, since each change rewrites all of it
SHALLOW_BYTES_MAX: Final = 500  # too short to be nested deeply, as each level takes a byte
# A value must still decode with this many more levels of nesting, since the command that loads it
# may be deeper in Python's stack than the one that stored it.
SPARE_LEVELS: Final = 100
INT_DIGITS: Final = 19  # any integer with fewer digits fits into 64 bits
# Begins a prepared word, which is bytes, and goes on with the argument's msgpack. No client can
# forge one: Redis words are strings, and a Python client's bytes with this prefix become a string
# too.
PREPARED: Final = b"\xc1prepared\xc1"
# Begins a word that is text, where it would otherwise be read as JSON. No JSON begins like this.
VERBATIM: Final = "[\0text\0"
JSON_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*"')
SIMPLE: Final = frozenset({str, int, float, bool, bytes})


class ValueType:
    """Reads, stores and answers the values of the type `kind`. Raises ConfigError if it cannot.

    - `where` names the place in the program that uses it, for errors and warnings.
    - `declared` is the annotation in a generic base class, if `kind` fills in its type variables.
    - `annotated` is `kind` with its constraints. With `is_argument`, validators count too.
    - `scope` is where quoted names in it are looked up.
    - `new_builder` is the class that builds the codecs. `_legacy` passes those of earlier releases.

    `root` is the type's codec, and `codec` is the same without its outermost constraints.
    """

    def __init__(
        self,
        kind: Any,
        where: str,
        declared: Any = None,
        annotated: Any = None,
        is_argument: bool = False,
        scope: Scope = (),
        new_builder: Any = tree.TreeBuilder,
    ) -> None:
        place = notices.Place(where)
        builder = new_builder(annotated is not None, is_argument, place, scope)
        try:
            self.root = builder.build(kind if annotated is None else annotated)
        except (TypeError, NameError, ValueError) as error:
            raise ConfigError(f"{where}: {error}") from None
        except RecursionError:
            raise ConfigError(f"{where}: its type is nested too deeply, or without end") from None

        self.codec, self.kind, self.title = self.root.bare, kind, title_of(kind)
        self.declared = self
        if declared not in (None, kind):
            self.declared = ValueType(declared, where, scope=scope, new_builder=new_builder)
        traits = self.traits = Traits(self.codec, builder.has_validators)
        _check_missing(where, traits)

        # Until a cluster is upgraded, some types must be written as an earlier release does.
        # `former` is the ValueType that does so. If it differs from this one, it starts as None,
        # and `_legacy` builds it from `declaration`.
        self.declaration = kind, where, declared, annotated, is_argument, scope
        is_revised = builder.is_revised or traits.differs_at_level_9
        self.former: ValueType | None = None if is_revised else self

        # The traits that every call needs are copied, since compiled attributes are faster to read.
        self.classes = traits.classes
        self.has_records = traits.has_records
        self.has_limits, self.has_generated = builder.has_limits, traits.has_generated
        # The declared type decides, so a `T` is stored as msgpack even where it stands for `int`.
        # That matches the data from level 2, which does not fill in type variables.
        self.is_simple: bool = self.declared.kind in SIMPLE
        may_change = traits.allows_setattr or traits.has_changing_hashables
        # If no write can change a value in place, a transaction need not encode it again to look
        # for changes. Being frozen is not enough for that: `object.__setattr__` changes a frozen
        # record, and a foreign class may be mutable although it has a hash.
        self.is_fixed: bool = self.is_frozen and not may_change
        self._has_zones = traits.has_zones
        # Types such as `Iterable` may be stored in the format of release 0.8, or in ours.
        self._has_two_forms = traits.has_two_forms
        self.escapes_null = needs_null_escape(self.codec)  # as keys, None and "null" could collide
        # A *fallback* is the member that an enum's `_missing_` returns for a value that it lacks.
        self.has_enums, self.has_fallbacks = bool(traits.enums), traits.has_fallbacks
        self.has_iterables = traits.has_iterables
        # An *open* model has pydantic's `extra="allow"`, and so accepts undeclared fields.
        self.has_open_models = traits.has_open_models

        self.readback = ReadBack(place, traits.has_iterables)
        self.unchecked = 0  # values that may still pass before the next one is read back

    def _is_sampled(self) -> bool:
        """Whether to read the next value back."""
        if self.unchecked > 0:
            self.unchecked -= 1
            return False
        self.unchecked = self.readback.next_gap()
        return True

    def _read_back(
        self, destination: Destination, value: Any, encoded: Any, before: Any = None
    ) -> None:
        """Decode a value as its receiver will, and warn if it has changed."""
        read = {
            Destination.STATE: "fetch",
            Destination.ARGUMENT: "_arrived",
            Destination.ANSWER: "take",
        }[destination]
        # The method is looked up by name, because `fetch` is a C method when this is compiled.
        self.readback.check(destination, value, getattr(self, read), encoded, before)

    def _arrived(self, data: Any) -> Any:
        """Return the value that a node will make of an argument's data."""
        return self.root.lift(decode(encode(data)), CALL)

    @property
    def is_frozen(self) -> bool:
        """Whether its values are not meant to be changed in place.

        A type that fills in the variables of a generic base class never counts as frozen.
        """
        return self.declared is self and not self.traits.is_mutable

    # Words

    def read(self, word: Any, is_typed: bool = False) -> Any:
        """The value in a word; `is_typed` if a Python caller sent it. Raises ValidationError."""
        if type(word) is self.kind and self.is_simple:
            return word
        if type(word) is str and self.kind is int:
            text = word  # typed as str in the .pxd, for speed
            if text.isascii() and text.isdigit() and text[0] != "0" and len(text) < INT_DIGITS:
                return int(text)  # as msgspec does, in a third of the time
        return self.parse(word, ARGUMENT if is_typed else TEXT)

    def parse(self, word: Any, purpose: Purpose) -> Any:
        """Like `read`, for any purpose. Raises ValidationError, or DecodeError for invalid JSON."""
        if purpose.is_argument and self.is_prepared(word):
            # A prepared word has been validated, so we lift it with CALL, which checks neither
            # validators nor constraints. `lift_as` still notes unknown fields in `purpose`. Do not
            # pass `self.root.lift`: Cython knows the class of `root`, and would pass on the
            # compiled method even if a Python subclass overrides it.
            return purpose.lift_as(CALL, self.codec.lift, self.data_in(word))
        return self.root.lift(self.data_in(word), purpose)

    def data_in(self, word: Any) -> Any:
        """The plain data in a word. Raises DecodeError."""
        if type(word) is PackedArgument:  # a Python client's argument, still as msgpack
            return word.unpack()
        if type(word) is not str:
            return decode(word[len(PREPARED) :]) if self.is_prepared(word) else word

        if self.kind is bytes:
            return word.encode("utf-8", "surrogateescape")
        if self.traits.has_parts and word[:1] in ("{", "["):
            if word.startswith(VERBATIM):
                return word[len(VERBATIM) :]
            # If the type has a Decimal, 1.50 must not pass through a float, which would make it
            # 1.5.
            is_exact = kinds.DecimalType in self.traits.kinds
            return (plain.from_exact_json if is_exact else plain.from_json)(word)
        return word

    def is_prepared(self, word: Any) -> bool:
        """Whether a word holds a final value, which needs neither validators nor defaults.

        A type that takes bytes has no prepared words, since a real argument could begin with
        PREPARED.
        """
        return type(word) is bytes and not self.traits.takes_bytes and word.startswith(PREPARED)

    def names_zone(self, word: Any) -> bool:
        """Whether a Python caller's word may have a time in a named zone, such as Europe/Paris.

        `read` refuses such a time in an ordinary word. So the receiving node first turns the word
        into a prepared one, from which `read` restores the zone.
        """
        if not self.traits.has_zones or word is None or self.is_prepared(word):
            return False
        if type(word) is PackedArgument and not _may_name_zone(word.data):
            return False

        # Such a time ends with its zone and its fold, as in "[Europe/Paris 0]".
        text = word if type(word) is str else repr(word)
        return " 0]" in text or " 1]" in text

    def lacks_generated(self, word: Any) -> bool:
        """Whether reading a word would generate a default. This does not run the factory."""
        if not self.has_generated:
            return False
        # These are the flags of CALL, and two more. With "probe", lifting raises where a factory
        # would run. With "notes", it first sets `purpose.lacks_generated`.
        purpose = Purpose("call", "zones", "probe", "notes")
        try:
            self.parse(word, purpose)
        except (msgspec.DecodeError, ValueError, TypeError):
            return purpose.lacks_generated  # if the word is invalid, `read` will report that
        return purpose.lacks_generated

    def word(self, value: Any) -> Any:
        """A Python caller's argument as a word. Raises TypeError like `plain`."""
        data = self.plain(value)
        if self.is_simple or type(data) is not str:
            return data
        if type(value) is str and not self.traits.takes_text:  # the caller has written the JSON
            return data
        return self.word_with(data)

    def word_with(self, data: Any) -> Any:
        """Return the word for these data. A string that looks like JSON is marked as text."""
        if type(data) is str and self.traits.has_parts and data[:1] in ("{", "["):
            return VERBATIM + data
        return data

    def plain(self, value: Any, has_zones: bool = True) -> Any:
        """An argument as plain data. Raises TypeError for a value that would arrive changed.

        Without `has_zones`, times keep only their offsets.
        """
        if value is None or (self.is_simple and type(value) is self.kind):
            return value
        if self.has_iterables:
            value = drained(value)
        data = plain.plain(self.root.lower(value, CALL if has_zones else CALL_WITH_OFFSETS))
        # Without `has_zones`, zones are lost on purpose, which must not cause a warning.
        if has_zones and self._is_sampled():
            self._read_back(Destination.ARGUMENT, value, data)
        return data

    # Answers

    def reply(self, value: Any, is_typed: bool, has_booleans: bool = False) -> Any:
        """Return an answer as plain data, with 1 and 0 for True and False.

        `is_typed` stands for a Python caller, who gets the exact value. Others see a model as
        pydantic writes it. With `has_booleans`, a Python caller gets real booleans where the type
        could not restore them, as in `bool | int`.
        """
        kind = type(value)
        if kind is self.kind and self.is_simple:
            return int(value) if kind is bool else value
        if value is None or ((kind is str or kind is int) and self.root.fits(value)):
            return value

        if self.has_iterables:
            value = drained(value)
        data = plain.plain(self.root.lower(value, RETURN)) if is_typed else self.shown(value)

        # A connection would send a plain True as `+OK`. So it becomes 1, or is wrapped in `Boolean`
        # if the caller's type could not tell that 1 from a number (`hides_bools`).
        if self.traits.may_show_bools:
            is_exact = is_typed and has_booleans and self.traits.hides_bools
            data = plain.replace_leaves(data, bool, Boolean if is_exact else int)

        if is_typed and self._is_sampled():
            self._read_back(Destination.ANSWER, value, data)
        # `as_data` keeps a connection from taking an answer like {"quit": True} for an instruction.
        return as_data(data) if type(data) is dict else data

    def pack_reply(self, value: Any) -> PackedAnswer | None:
        """Return the msgpack of a Python caller's `reply`, made in one pass.

        Returns None if the type has no records, if it could not restore True from 1, as in
        `bool | int`, or if the value has other classes than those declared. Use `reply` then.
        """
        if not (self.traits.packs_answers and self.root.fits(value)):
            return None
        # This writer spells data as `reply` does, with 1 and 0 for True and False.
        out = new_writer(plain.encode_as_answer, True)
        try:
            self.root.write(value, out, RETURN)
        except (TypeError, ValueError, OverflowError):  # such as a number past 64 bits
            return None
        packed = PackedAnswer(out.finish())
        if self._is_sampled():
            self._read_back(Destination.ANSWER, value, packed)
        return packed

    def encode_reply(self, value: Any) -> Encoded | None:
        """An answer as it would be stored, which is quicker to send and to read than plain data.

        Returns None if the type has no records, or if the value might not come back the same.
        Use `reply` then.
        """
        if not (self.classes and self.root.fits(value)):
            return None
        try:
            encoded = Encoded(self._to_bytes(value, ENCODE))
        except (TypeError, ValueError, OverflowError):  # such as a number past 64 bits
            return None
        if self._is_sampled():
            self._read_back(Destination.ANSWER, value, encoded)
        return encoded

    def shown(self, value: Any, purpose: Purpose = SHOW) -> Any:
        """A value as plain data for people and for Redis clients."""
        data = self.root.lower(value, purpose)
        return msgspec.to_builtins(data, builtin_types=plain.KEPT, enc_hook=plain.as_output)

    def inspected(self, value: Any) -> Any:
        """Like `shown`, with every secret masked."""
        return self.shown(value, INSPECT)

    def copy(self, value: Any) -> Any:
        """Copy an answer for a caller in this process. Only its immutable leaves are shared."""
        if self.has_iterables:
            value = drained(value)
        data = self.root.lower(value, HAND_OVER)
        try:
            answer = Unshared(self.root.lift(data, RETURN))
        except msgspec.ValidationError:
            return data  # `take` will raise the same error, in the caller
        if self._is_sampled():
            self._read_back(Destination.ANSWER, value, answer)
        return answer

    def take(self, answer: Any) -> Any:
        """Return the value in a result of `reply`, `pack_reply`, `encode_reply` or `copy`."""
        if type(answer) is self.kind and self.is_simple:
            return answer
        if type(answer) is Unshared:
            return answer.value
        if type(answer) is Encoded:
            return self._from_bytes(answer.data, RECEIVE)
        if type(answer) is PackedAnswer:
            return self.root.read(new_reader(answer.data, unpack_plain), RETURN)
        if self.traits.hides_bools:
            answer = plain.replace_leaves(answer, Boolean, bool)
        return self.root.lift(answer, RETURN)

    # Keys of tables

    def name(self, key: Any) -> str:
        """Return the text or JSON under which a key is stored. Raises TypeError.

        Items are looked up by this text, so it is part of the stored format and must not change.
        """
        if type(key) is int:
            return str(key)
        if type(key) is float and key - key != 0:  # infinity or NaN
            return self._refuse_nan(str(key))
        if type(self.codec) is Members and isinstance(key, Enum):  # an enum that msgspec refuses
            return self._text(self.codec.lower(key, KEY))

        if self.has_enums and not self.root.fits(key):
            key = self._with_own_members(key)
        # Equal sets must get one name, so their elements are sorted. msgspec sorts with `<`, which
        # gives no fixed order for elements such as sets. Our codecs sort their data instead.
        if self.traits.has_unsortable_sets:
            return self._text(self.plain(key, False))
        try:
            order: Any = "deterministic" if self.traits.has_sets else None
            data = msgspec.to_builtins(
                key, builtin_types=plain.KEPT, enc_hook=plain.as_container, order=order
            )
        except TypeError:  # one of pydantic's types, or a set that msgspec cannot sort
            data = self.plain(key, False)
        return self._text(data)

    def _with_own_members(self, key: Any) -> Any:
        """Replace members of other enums in a key with ours, by name, as storing a value does."""
        if isinstance(key, (Enum, tuple, frozenset)) or type(key) in self.classes:
            with suppress(msgspec.ValidationError):  # no item has such a key
                return self.fetch(self._to_bytes(key, STORE))
        return key

    def _text(self, data: Any) -> str:
        data = escape_null(data) if self.escapes_null else data
        return data if type(data) is str else self._refuse_nan(plain.to_json(data))

    def _refuse_nan(self, name: str) -> str:
        # `to_json` writes NaN as 1e9999, but a string in the key may contain that text too.
        if name == "nan" or ("1e9999" in name and "1e9999" in self.without_strings(name)):
            raise TypeError("NaN cannot be a key, because it does not equal itself")
        return name

    def without_strings(self, json: str) -> str:
        """Remove the strings from a key's JSON. `_legacy` overrides this."""
        return JSON_STRING.sub("", json)

    def canonical(self, key: Any) -> str:
        """A name that all equal keys share, such as Decimal("10.5") and Decimal("10.50").

        Items are stored under `name`, which keeps the program's spelling. A table's `Spellings`
        uses the canonical name to find an item that is stored under another spelling.
        """
        if self.traits.has_changing_text:  # pydantic writes it, so we cannot normalize it
            return self.name(key)
        if type(key) is int and self.kind is not int:  # 1 must get the name of 1.0 or Decimal(1)
            key = msgspec.convert(key, self.kind)
        data = self.root.lower(key, KEY)
        return self.name(data) if type(data) is float else self._text(plain.plain(data))

    def key(self, name: str) -> Any:
        """The key that is stored under a name."""
        if self.kind is int:
            return int(name)
        # `name` writes bytes as a JSON string of base64, with its quotes. A type with
        # `escapes_null` may have strings, which are stored unquoted, so there a quote is taken for
        # part of the key.
        if self.traits.takes_bytes and name.startswith('"') and not self.escapes_null:
            return self.root.lift(plain.from_json(name), ARGUMENT)
        return self.read(unescape_null(name) if self.escapes_null else name, True)

    # Stored values

    def keep(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        """Check a value, and encode it for the state. Raises ValidationError or TypeError.

        `before` is the value as it was stored until now. If the value still encodes to those bytes,
        a ValidationError is excused, unless the type is simple. With `has_limits`, constraints are
        checked too.
        """
        return self.encoded(value, before, STORE_LIMITED if has_limits else STORE, ENCODE)

    def keep_legacy(self, value: Any, before: Any = None, has_limits: bool = False) -> Any:
        """Like `keep`, below level 7, where release 0.6 must be able to read the result."""
        strictly = LEGACY_STORE_LIMITED if has_limits else LEGACY_STORE
        return self.encoded(value, before, strictly, LEGACY_ENCODE)

    def _simple(self, value: Any, purpose: Purpose) -> Any:
        """Check a value of a simple type, and convert it to exactly that class."""
        if type(value) is not self.kind:
            if self.kind is bytes and isinstance(value, str):  # msgspec would take it for base64
                raise TypeError("it is a str: call .encode()")
            # Reduce subclasses and numpy's numbers to the standard class. Below level 7 we skip
            # that, to accept and refuse the same values as release 0.6.
            if not purpose.is_legacy:
                value = leaves.standard(value)
                if isinstance(value, Enum) and isinstance(value, self.kind):  # like a StrEnum
                    value = leaves.STANDARD_COPIES[self.kind](value)
            given, value = value, msgspec.convert(value, self.kind)
            if self._is_sampled():
                self._read_back(Destination.STATE, given, value)

        if not storable(value):
            raise TypeError("neither a number past 64 bits nor half a character can be stored")
        if self.has_limits:
            self.root.lower(value, purpose)  # only to check the limits
        return value

    def encoded(self, value: Any, before: Any, strictly: Purpose, leniently: Purpose) -> Any:
        """Like `keep`, with the purposes for encoding with checks and without them."""
        if self.is_simple:
            return self._simple(value, strictly)
        if self.has_iterables:
            value = drained(value)
        stored = self._with_parts(value, before, strictly, leniently)
        if self._is_sampled():
            self._read_back(Destination.STATE, value, stored, before)
        return stored

    def _with_parts(self, value: Any, before: Any, strictly: Purpose, leniently: Purpose) -> Any:
        """Encode a value as msgpack. The result equals `before` if the value has not changed.

        A write encodes the values that it has only looked at, too. That must neither fail nor count
        as a change, even if they were stored under other constraints or in an older format.
        """
        try:
            stored = self._to_bytes(value, strictly)
        except msgspec.ValidationError:
            if type(before) is not bytes:
                raise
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
        if self._has_two_forms and self._only_has_former_form(before, stored):
            return before
        return self._bounded(stored)

    def _only_has_former_form(self, before: Any, stored: bytes) -> bool:
        """Whether `before` is the same value as `stored`, in pydantic's format of release 0.8."""
        # Our format of types such as `Iterable` is marked with EXACT, as in ["@exact", [...]].
        # Pydantic's has no mark.
        mark = encode(EXACT)
        if type(before) is not bytes or mark in before or mark not in stored:
            return False
        with suppress(msgspec.ValidationError, TypeError):
            return self._to_bytes(self.fetch(before), ENCODE) == stored
        return False

    def _only_lacks_offsets(self, before: bytes, value: Any) -> bool:
        """Whether `before` is this value as release 0.6 stores it: with zones, but no offsets."""
        if not _may_name_zone(before):
            return False
        with suppress(msgspec.ValidationError, TypeError):
            return self._to_bytes(value, LEGACY_ENCODE) == before
        return False

    def _bounded(self, stored: bytes) -> bytes:
        """Raise TypeError for an encoded value that is too large or too deep."""
        if len(stored) > ITEM_BYTES_MAX:
            raise too_large(stored)
        if len(stored) > SHALLOW_BYTES_MAX and self.traits.is_recursive:
            _check_depth(stored)
        return stored

    def fetch(self, stored: Any, purpose: Purpose = ENCODE) -> Any:
        """The value that was stored, as a new object. `purpose` notes what was missing.

        Another release may have stored it, as an `int` where this one has `int | None`.
        """
        # Bytes may be the msgpack of another release's wider type, and a number may need
        # converting, as from `int` to `float`. Any other simple value is returned as it is.
        if self.is_simple and (
            type(stored) is self.kind or type(stored) not in (bytes, int, float)
        ):
            return stored
        if type(stored) is bytes:
            return self._from_bytes(stored, purpose)
        return self.root.lift(stored, purpose)

    def _to_bytes(self, value: Any, purpose: Purpose) -> bytes:
        out = new_writer(encode, False)
        self.root.write(value, out, purpose)
        return out.finish()

    def _from_bytes(self, encoded: bytes, purpose: Purpose) -> Any:
        source = new_reader(encoded, decode)
        value = self.root.read(source, purpose)
        source.finish()
        return value

    def completed(self, stored: Any, encoding: Purpose = ENCODE) -> Any:
        """Return a stored value with every field in it, so that it depends on no default.

        Adding a default discards the unknown fields, so this is for values that this release has
        encoded. For those from the state, use `unknown_fields.rewritten`, which keeps such fields.
        """
        if not self.traits.has_defaults:
            return stored
        purpose = noting()
        value = self.fetch(stored, purpose)
        if not purpose.lacks_default:
            return stored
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

        Suppose `state` is stored as "returned", which our enum's `_missing_` reads as UNKNOWN. A
        write that changes only `count` must not overwrite the state. So we merge three versions:

            before   {"state": "returned", "count": 1}    in the store
            read     {"state": "unknown",  "count": 1}    as we would store it without a change
            stored   {"state": "unknown",  "count": 2}    after the write
            result   {"state": "returned", "count": 2}

        Raises TypeError if a dict would lose a key.
        """
        return encode(_merge_changes(decode(before), decode(read), decode(stored)))

    def can_fetch(self, stored: Any) -> bool:
        """Whether stored data can be read. A wrong default, as in `phone: str = None`, cannot."""
        try:
            self.fetch(stored, noting())
        except msgspec.ValidationError:
            return False
        return True


def _may_name_zone(encoded: bytes) -> bool:
    """Whether msgpack may hold a time in a named zone, which ends like "[Europe/Paris 0]".

    The search for a single byte is much quicker than the others, and rules out most data.
    """
    return encoded.find(b"]") >= 0 and (encoded.find(b" 0]") >= 0 or encoded.find(b" 1]") >= 0)


def _merge_changes(old: Any, read: Any, new: Any) -> Any:
    """Apply the differences between `read` and `new` to `old`. A list counts as a whole."""
    if new == read:
        return old
    if {type(old), type(read), type(new)} != {dict}:  # Cython miscompiles a chain of `is` here
        return new
    if unread := old.keys() - read.keys():  # several such keys may have become one fallback
        key = min(unread, key=str)
        raise TypeError(f"it would lose the key {key!r:.100}, which only another release knows")
    both = old.keys() & read.keys() & new.keys()
    return new | {key: _merge_changes(old[key], read[key], new[key]) for key in both}


def _check_depth(stored: bytes) -> None:
    """Refuse a value so close to Python's recursion limit that it might not be read again."""
    try:
        decode(b"\x91" * SPARE_LEVELS + stored)  # inside that many arrays
    except RecursionError:
        raise TypeError(
            "it is nested too deeply: keep its parts in a dict of the machine, and link them by key"
        ) from None


def _check_missing(where: str, traits: Traits) -> None:
    """Raise ConfigError if the value in a `Stored(missing=...)` does not fit its field."""
    for record in traits.records:
        for field, codec in record.fields:
            try:
                if field.missing is not msgspec.UNSET:
                    codec.lower(field.missing, STORE)
            except (msgspec.ValidationError, TypeError) as error:
                raise ConfigError(
                    f"{where}: {record.cls.__name__}.{field.name} cannot have {field.missing!r} "
                    f"where it is missing: {explained(error)}"
                ) from None


def noting() -> Purpose:
    """Return a new purpose for `fetch`, in which it notes missing and unknown fields."""
    return ENCODE.noting()


def too_large(stored: bytes) -> TypeError:
    """The error for a value beyond ITEM_BYTES_MAX."""
    return TypeError(
        f"it has {len(stored):,} bytes, and one value may have {ITEM_BYTES_MAX:,}: move its long "
        "list or dict into a dict of the machine, where each item is stored by itself"
    )
