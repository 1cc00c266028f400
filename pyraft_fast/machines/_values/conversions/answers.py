"""Turns a command's result into an answer, and that back into a value for its caller.

There are four ways. `take` accepts the result of each, and the last three are shortcuts:

    reply          plain data, which suit any caller
    pack_reply     the same data as msgpack, a `PackedAnswer`, for a write's result in the log
    encode_reply   the stored format, as `Encoded`, for a read's remote caller with our classes
    copy           new objects, for a caller in this process. `Unshared` marks them as its own

A Python caller gets the value that the command has returned, or else the command fails. `fits`
proves that for the two shortcuts that make bytes, and the other ways check it as they lower.
"""

from typing import Any

import msgspec

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._msgpack import new_reader, new_writer
from pyraft_fast._store.copies import Unshared
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.conversions.words import WordConversions
from pyraft_fast.machines._values.data import plain
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.purpose import (
    ENCODE,
    HAND_OVER,
    INSPECT,
    RECEIVE,
    REPLY,
    RETURN,
    SHOW,
    Purpose,
)
from pyraft_fast.machines._values.records.iterators import drained
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import Encoded, unpack_plain
from pyraft_fast.protocol.replies import Boolean, as_data


class AnswerConversions(WordConversions):
    """The methods of `ValueType` for answers."""

    def reply(self, value: Any, is_typed: bool, has_booleans: bool = False) -> Any:
        """Return an answer as plain data, with 1 and 0 for True and False.

        `is_typed` stands for a Python caller, who gets the exact value. Others see a model as
        pydantic writes it. With `has_booleans`, a Python caller gets real booleans where the type
        could not restore them, as in `bool | int`.
        """
        cls = type(value)
        if cls is self.kind and self.is_simple:
            return int(value) if cls is bool else value
        if value is None or ((cls is str or cls is int) and self.root.fits(value)):
            return value

        if self.has_iterables:
            value = drained(value)
        if not is_typed:
            data = self.shown(value)
        elif entry_allows(WHOLE_VALUES):
            data = plain.plain(self._whole_answer(value, REPLY))
        else:
            data = plain.plain(self.root.lower(value, RETURN))

        # A connection would send a plain True as `+OK`. So it becomes 1, or is wrapped in `Boolean`
        # if the caller's type could not tell that 1 from a number (`hides_bools`).
        if self.traits.may_show_bools:
            is_exact = is_typed and has_booleans and self.traits.hides_bools
            data = plain.replace_scalars(data, bool, Boolean if is_exact else int)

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
        except (TypeError, ValueError, OverflowError):  # fmt: skip
            # A number may have more than 64 bits.
            return None
        return PackedAnswer(out.finish())

    def encode_reply(self, value: Any) -> Encoded | None:
        """An answer as it would be stored, which is quicker to send and to read than plain data.

        Returns None if the type has neither records nor parts such as `Any`, or if the value might
        not come back the same. Use `reply` then.
        """
        if not ((self.classes or self.traits.hides_bools) and self.root.fits(value)):
            return None
        try:
            return Encoded(self._to_bytes(value, ENCODE))
        except (TypeError, ValueError, OverflowError):  # fmt: skip
            # A number may have more than 64 bits.
            return None

    def copy(self, value: Any) -> Any:
        """Copy an answer for a caller in this process. Only its immutable scalars are shared."""
        if self.has_iterables:
            value = drained(value)
        data = self._whole_answer(value, HAND_OVER)
        try:
            return Unshared(self.root.lift(data, RETURN))
        except msgspec.ValidationError:
            return data  # `take` will raise the same error, in the caller

    def _whole_answer(self, value: Any, purpose: Purpose) -> Any:
        """Lower an answer. Raises CommandError if its caller would get another value."""
        try:
            return self._lower_whole(value, purpose)
        except TypeError as error:
            raise CommandError(
                f"{self.where} cannot be sent as {self.title}: {explained(error)}"
            ) from None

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
            answer = plain.replace_scalars(answer, Boolean, bool)
        return self.root.lift(answer, RETURN)

    def shown(self, value: Any, purpose: Purpose = SHOW) -> Any:
        """A value as plain data for people and for Redis clients."""
        data = self.root.lower(value, purpose)
        return msgspec.to_builtins(data, builtin_types=plain.KEPT, enc_hook=plain.as_output)

    def inspected(self, value: Any) -> Any:
        """Like `shown`, with every secret masked."""
        return self.shown(value, INSPECT)
