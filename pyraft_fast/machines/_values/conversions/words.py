"""Turns a command's arguments into the words in which they travel, and back.

    sender              word
    a Redis client      text: `3`, `2026-01-31T12:00:00Z`, or JSON for a container or a record
    a Python caller     plain data, or their msgpack as a `PackedArgument`
    the receiving node  a *prepared* word, which holds the final value

The node that receives a call checks its constraints, and runs its validators and default factories.
If their result could differ next time, as a *generated* default from `uuid4` does, that node
replaces the word with a prepared one. So a write that runs twice gets the same arguments, and
`read` need not check constraints.
"""

from contextlib import suppress
from typing import Any, Final

import msgspec
from msgspec import inspect as msgspec_types

from pyraft_fast._store.words import natural
from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.conversions.base import may_name_zone
from pyraft_fast.machines._values.conversions.state import StateConversions
from pyraft_fast.machines._values.data import plain
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.messages import UNSENDABLE, WrongArgument, misfit
from pyraft_fast.machines._values.purpose import (
    ARGUMENT,
    CALL,
    CALL_WITH_OFFSETS,
    PROBE,
    RETURN,
    SEND,
    TEXT,
    Purpose,
)
from pyraft_fast.machines._values.records.iterators import drained
from pyraft_fast.protocol._plain import PackedArgument

# Begins a prepared word, which is bytes, and goes on with the argument's msgpack. No client can
# forge one: Redis words are strings, and a Python client's bytes with this prefix become a string
# too.
PREPARED: Final = b"\xc1prepared\xc1"
# Begins a word that is text, where it would otherwise be read as JSON. No JSON begins like this.
VERBATIM: Final = "[\0text\0"
# The data of an `unsent_default`, for a call that skips its parameter and passes a later one.
DEFAULT: Final = ["\0default\0"]


class WordConversions(StateConversions):
    """The methods of `ValueType` for arguments."""

    # Sending

    def word(self, value: Any) -> Any:
        """A Python caller's argument as a word. Raises WrongArgument."""
        try:
            data = self.plain(value)
        except UNSENDABLE as error:
            raise misfit(self.title, self.where, value, error, WrongArgument) from None
        if self.is_simple or type(data) is not str:
            return data
        # If no string is a value of this type, as with `list[int]`, the caller has written the JSON
        # for one. That must not be marked as text.
        if type(value) is str and not self.traits.takes_text:
            return data
        return self.word_with(data)

    def word_with(self, data: Any) -> Any:
        """Return the word for these data. A string that looks like JSON is marked as text."""
        # `takes_json` holds for all types but scalars, such as `str | list[str]`.
        if type(data) is str and self.traits.takes_json and data[:1] in ("{", "["):
            return VERBATIM + data
        return data

    def plain(self, value: Any, has_zones: bool = True) -> Any:
        """An argument as plain data. Raises TypeError for a value that would arrive changed.

        Without `has_zones`, times keep only their offsets, and no loss is refused.
        """
        if value is None or (self.is_simple and type(value) is self.kind):
            return value
        if value is self.unsent_default:
            return [*DEFAULT]
        if self.has_iterables:
            value = drained(value)
        return plain.plain(self._lower_whole(value, SEND if has_zones else CALL_WITH_OFFSETS))

    def _lower_whole(self, value: Any, purpose: Purpose) -> Any:
        """Lower an argument or an answer, and check the attributes of its records."""
        try:
            return self.root.lower(value, purpose)
        except losses.HasAttributes:
            pass
        data = self.root.lower(value, purpose.compared())
        with suppress(msgspec.ValidationError):  # the receiver reports invalid data
            if purpose.is_call:
                back = self.root.lift(decode(encode(plain.plain(data))), CALL)
            else:
                back = self.root.lift(data, RETURN)
            losses.check_attributes(value, back)
        return data

    # Reading

    def read(self, word: Any, is_typed: bool = False) -> Any:
        """The value in a word; `is_typed` if a Python caller sent it. Raises ValidationError."""
        if type(word) is self.kind and self.is_simple:
            return word
        if type(word) is str and self.kind is int and (number := natural(word)) >= 0:
            return number  # as msgspec does, in a fraction of the time
        return self.parse(word, ARGUMENT if is_typed else TEXT)

    def parse(self, word: Any, purpose: Purpose) -> Any:
        """Like `read`, for any purpose. Raises ValidationError, or DecodeError for invalid JSON."""
        if (
            self.unsent_default is not None
            and not purpose.call.is_text
            and self.data_in(word) == DEFAULT
        ):
            return self.unsent_default
        if purpose.call.is_text and self.takes_raw_text and type(word) is str:
            word = word.encode("utf-8", "surrogateescape")
        if purpose.call.is_argument and self.is_prepared(word):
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
        if self.traits.takes_json and word[:1] in ("{", "["):
            if word.startswith(VERBATIM):
                return word[len(VERBATIM) :]
            # If the type has a Decimal, 1.50 must not pass through a float, which would make it
            # 1.5.
            is_exact = msgspec_types.DecimalType in self.traits.scalar_types
            return (plain.from_exact_json if is_exact else plain.from_json)(word)
        return word

    def is_prepared(self, word: Any) -> bool:
        """Whether a word holds a final value, which needs neither validators nor defaults.

        A type that takes bytes has no prepared words, since a real argument could begin with
        PREPARED.
        """
        return type(word) is bytes and not self.traits.takes_bytes and word.startswith(PREPARED)

    # Whether a word has to be prepared

    def names_zone(self, word: Any) -> bool:
        """Whether a Python caller's word may have a time in a named zone, such as Europe/Paris.

        `read` refuses such a time in an ordinary word. So the receiving node first turns the word
        into a prepared one, from which `read` restores the zone.
        """
        if not self.traits.has_zones or word is None or self.is_prepared(word):
            return False
        if type(word) is PackedArgument and not may_name_zone(word.data):
            return False

        # Such a time ends with its zone and its fold, as in "[Europe/Paris 0]".
        text = word if type(word) is str else repr(word)
        return " 0]" in text or " 1]" in text

    def lacks_generated(self, word: Any) -> bool:
        """Whether reading a word would generate a default. This does not run the factory."""
        if not self.has_generated:
            return False
        purpose = PROBE.noting()
        # A probe raises where a factory would run. If the word is invalid, `read` will report that.
        with suppress(msgspec.DecodeError, ValueError, TypeError):
            self.parse(word, purpose)
        return purpose.lacks_generated
