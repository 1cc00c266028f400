"""The codecs of `Iterable`, `Generator`, `OrderedDict` and `object`, which have two formats.

Release 0.8 stores these types as pydantic's JSON, with its aliases and serializers. That *former*
format can change values, and hides the records inside from our schemas. Our *own* format uses the
ordinary codecs. It is marked, as in `["@exact", [...]]`, so no reader has to guess.

We read both, and write:

    the state                   our own; below level 9, `_legacy` uses the former codecs
    arguments and answers       the former if that loses nothing, since the peer may run 0.8
    answers in this process     our own
    Redis clients and indexes   the former, or our own without the mark if pydantic cannot write it

`object` is never marked; see `Object`.

`Stored` means nothing to pydantic. So before it reads former data, we rename their fields and add
the missing ones ourselves, in `for_pydantic`.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Generator, Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from typing import Any, Final, TypeAlias, get_origin

from msgspec import UNSET, ValidationError

from pyraft_fast.machines._values import models, notices
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.equality import is_same
from pyraft_fast.machines._values.foreign import Custom, Foreign
from pyraft_fast.machines._values.iterators import drained, listed
from pyraft_fast.machines._values.plain import decode, encode, from_json, plain
from pyraft_fast.machines._values.purpose import ANSWER, INNER_ARGUMENT, RETURN, SHOW, Purpose
from pyraft_fast.machines._values.rare_codecs import Tagged
from pyraft_fast.machines._values.records import RecordField

EXACT: Final = "@exact"
ITERABLES: Final = (Iterable, Generator)
REFUSALS: Final = (ValidationError, TypeError, ValueError)
AliasedField: TypeAlias = tuple[str, RecordField, Codec]  # it starts with pydantic's key for it


def is_marked(data: Any) -> bool:
    """Whether data have our own format."""
    is_pair = isinstance(data, list | tuple) and len(data) == 2
    # Our data are never a string. So a former list of strings that begins with EXACT is no mark.
    return is_pair and data[0] == EXACT and not isinstance(data[1], str)


class Revised(Custom):
    """A type with a codec for each format. `former` is None if pydantic cannot handle the type.

    Like every `Custom` codec, it counts as a leaf in a union. For `X | None`, the union asks
    `or_none` for a copy that also takes None.
    """

    def __init__(
        self,
        cls: Any,
        place: notices.Place,
        own: Codec,
        former: Foreign | None,
        is_optional: bool = False,
    ) -> None:
        super().__init__(cls, place, is_optional)
        # `_own` checks the type's limits, and `own` is the same codec without them.
        self._own, self.own, self.former = own, own.bare, former
        self._origin = get_origin(cls) or cls
        self.is_iterable = self._origin in ITERABLES
        self.is_mutable = True

    def or_none(self) -> Revised:
        return type(self)(self.cls, self.place, self._own, self.former, True)

    def children(self) -> Iterable[Codec]:
        return (self.own,)

    @cached_property
    def records(self) -> list[RecordCodec]:
        """The records inside it. Ask only when the whole graph is built."""
        return [part for part in self.own.walk(set()) if isinstance(part, RecordCodec)]

    @cached_property
    def _has_stored(self) -> bool:
        """Whether a field inside it has a `Stored`, which means nothing to pydantic."""
        fields = (field for record in self.records for field, _ in record.fields)
        return any(field.own_name or field.missing is not UNSET for field in fields)

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and self.is_optional:
            return None
        # We may lower the value several times, and an iterator would be empty after the first.
        # `listed` makes a list of the value, and `drained` of each iterator inside it.
        if self.is_iterable and type(value) is not list:
            value = drained(listed(value))
        # A `Generator` is loaded as an iterator, which can be read once. An `Iterable` is a list.
        if self._origin is Generator and purpose.is_stored and purpose.warns:
            notices.warn_used_up(self.place, "Generator")

        # Neither Redis clients nor indexes must see the mark. Indexes use the purpose ANSWER.
        if purpose.is_shown or purpose is ANSWER:
            if self.former is not None:
                with suppress(TypeError):  # JSON has no binary data
                    return self.former.lower(value, purpose)
            return self._own.lower(value, purpose)
        return self._lower_exactly(value, purpose)

    def _lower_exactly(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value for the state or for Python code, which must get the same value back."""
        # A migration may pass on a timer's stored argument, which has the mark already.
        if purpose.is_converted and is_marked(value):
            return EXACT, self._own.lower(value[1], purpose)
        if self.former is None or purpose.is_stored or purpose.is_local:
            return EXACT, self._own.lower(value, purpose)
        return self._lower_for_peer(self.former, value, purpose)

    def _lower_for_peer(self, former: Foreign, value: Any, purpose: Purpose) -> Any:
        """Lower an argument or answer: in the former format if that is exact, or else in our own.

        To find out, we read each candidate back as the peer would, and lower the result with our
        own codec. It is exact if that gives the same data as the original value does.
        """

        def own_data(some: Any) -> Any:
            return plain(self._own.lower(some, purpose))

        # These are the purposes with which the peer will lift the data.
        reading = INNER_ARGUMENT if purpose.is_call else RETURN
        # The key is the `repr` of the data after a round trip, since `==` takes 1 for True.
        candidates: dict[str, Any] = {}
        try:
            own = own_data(value)
            for data in self._former_forms(former, value, own, purpose):
                with suppress(Exception):  # a validator may raise anything
                    if not is_marked(data):  # the peer would take these for our own format
                        back = self._lift_former(former, plain(data), reading)
                        candidates[repr(own_data(back))] = data
                # This candidate comes back with the same data as the value has, so it is exact.
                if repr(own) in candidates:
                    return data

            # No candidate matches. But the value may lack its declared classes, like a dict in
            # place of a model, and then changes in our own format too. So a candidate is also good
            # enough if it arrives as the same value as our own format would give.
            arrived = own_data(self._own.lift(plain(own), reading))
        except REFUSALS:
            # Our codec refuses the value, but pydantic may take it, as it does a dict in place of
            # one of several dataclasses.
            return former.lower(value, purpose)
        return candidates.get(repr(arrived), (EXACT, own))

    def _former_forms(
        self, former: Foreign, value: Any, own: Any, purpose: Purpose
    ) -> Iterator[Any]:
        """Yield the candidates for a value's data in the former format."""
        if not self._has_stored:  # pydantic would ignore the stored names
            with suppress(TypeError):
                # An argument leaves out a model's unset fields, so that they arrive as unset.
                yield former.written(value, only_set=purpose.is_call)
        # Our own data, without the mark, may pass for the former format. That helps with binary
        # data and infinity, which pydantic can read but cannot write as JSON.
        if not self.records:
            yield own

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if data is None and self.is_optional:
            return None

        # A word may be JSON text, which our own codec needs parsed. If there is a `former` codec,
        # we leave unmarked text to it, since pydantic parses that itself.
        if type(data) is str and data.startswith(f'["{EXACT}"' if self.former else ("[", "{")):
            data = from_json(data)

        # Redis clients never use the mark, so in their data EXACT is an ordinary string.
        if is_marked(data) and not purpose.is_text:
            value = self._lift_own(data[1], purpose)
        elif self.former is None:
            value = self._lift_own(data, purpose)
        else:
            value = self._lift_former(self.former, data, purpose)
        return iter(value) if self._origin is Generator else value

    def _lift_own(self, data: Any, purpose: Purpose) -> Any:
        value = self._own.lift(data, purpose)
        return OrderedDict(value) if self._origin is OrderedDict else value

    def _lift_former(self, former: Foreign, data: Any, purpose: Purpose) -> Any:
        if self.records and purpose.takes_notes:
            # Pretend that a default is missing. The leader rewrites such values in the background,
            # which moves this one to our own format.
            purpose.lacks_default = True
        # pydantic validates an iterable lazily. `drained` reads it into a list now, and
        # `run_validator` turns any error that this raises into our ValidationError.
        return models.run_validator(drained, former.lift(self.for_pydantic(data), purpose))

    def for_pydantic(self, data: Any) -> Any:
        """Apply the renames and values of `Stored` to data in the former format, on a copy."""
        if self._has_stored:
            data = plain(data)
            _apply_stored([self.own], data)
        return data


class Object(Revised):
    """`object`. It holds plain data, which are the same in both formats, so it needs no mark."""

    def _lower_exactly(self, value: Any, purpose: Purpose) -> Any:
        data = self._own.lower(value, purpose)
        if purpose.is_strict and not is_same(value, back := decode(encode(data))):
            raise TypeError(f"{value!r:.100} would come back as {back!r:.100}")
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        return data


def _apply_stored(codecs: list[Codec], data: Any) -> None:
    """Rename and add fields throughout pydantic's JSON, in place.

    That JSON does not name the alternative of a union. So `codecs` has every type that the data may
    have at this position.
    """
    codecs = [leaf for codec in dict.fromkeys(codecs) for leaf in _alternatives(codec)]
    if isinstance(data, list):
        for at, item in enumerate(data):
            _apply_stored([inner for codec in codecs for inner in _at_position(codec, at)], item)
    elif isinstance(data, dict):
        fields = _fields_by_alias(codecs)
        items = [codec.item for codec in codecs if isinstance(codec, MapCodec)]
        if not items:  # otherwise it may be a dict, whose keys must stay
            _supply_fields(fields, data)
        for key, item in data.items():
            named = [inner for name, _, inner in fields if name == key]
            _apply_stored([*items, *named], item)


def _fields_by_alias(codecs: list[Codec]) -> list[AliasedField]:
    """The fields of the records among `codecs`."""
    fields = []
    for codec in codecs:
        if isinstance(codec, RecordCodec):
            aliases = models.aliases_of(codec.cls)
            for field, inner in codec.fields:
                fields.append((aliases.get(field.name, field.name), field, inner))
    return fields


def _supply_fields(fields: list[AliasedField], data: dict[str, Any]) -> None:
    """Fill in each absent field from its stored name, or with its value for older data."""
    declared = {name for name, _, _ in fields}
    for name, field, inner in fields:
        if name in data:
            continue
        # If another field now has the old name, the entry under that name belongs to that field.
        if field.own_name and field.stored_name in data.keys() - declared:
            data[name] = data.pop(field.stored_name)
        elif field.missing is not UNSET:
            # SHOW gives data as pydantic would write them, without our mark or a union's pair.
            data[name] = plain(inner.lower(field.missing, SHOW))


def _at_position(codec: Codec, at: int) -> list[Codec]:
    """Return the codec of an array's element `at` in a list, which is empty if there is none."""
    if isinstance(codec, ItemsCodec):
        return [codec.item]
    is_tuple = isinstance(codec, TupleCodec) or (isinstance(codec, RecordCodec) and codec.is_array)
    return [*codec.children()][at : at + 1] if is_tuple else []


def _alternatives(codec: Codec) -> list[Codec]:
    """Return the types that a codec may stand for, looking through unions and `Revised`."""
    if not isinstance(codec, Choice | Revised):
        return [codec]
    members = codec.alternatives.values() if isinstance(codec, Tagged) else codec.children()
    return [leaf for member in members for leaf in _alternatives(member)]
