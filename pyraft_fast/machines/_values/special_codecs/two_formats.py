"""The codecs of `Iterable`, `Generator`, `OrderedDict` and `object`, which have two formats.

Release 0.8 stores these types as pydantic's JSON data, with its aliases and serializers. That *JSON
format* can change values, and hides the records inside from our schemas. Our *exact format* uses
the ordinary codecs. It is marked, as in `["@exact", [...]]`, so no reader has to guess.

We read both, and write:

    the state                   exact; below level 9, `_legacy` uses other codecs
    arguments and answers       JSON if that loses nothing, since the peer may run 0.8
    answers in this process     exact
    Redis clients and indexes   JSON, or exact without the mark if pydantic cannot write it

`object` is the exception: its data are the same in both formats, and are never marked.

`Stored` means nothing to pydantic. So before it reads its format, we rename the fields and add the
missing ones ourselves, in `for_pydantic`.
"""

from collections import OrderedDict
from collections.abc import Generator, Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from typing import Any, Final, get_origin

from msgspec import UNSET, ValidationError

from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    TupleCodec,
)
from pyraft_fast.machines._values.data.plain import decode, encode, from_json, plain
from pyraft_fast.machines._values.purpose import ANSWER, INNER_ARGUMENT, RETURN, SHOW, Purpose
from pyraft_fast.machines._values.pydantic_classes import models, validation
from pyraft_fast.machines._values.records.equality import is_same
from pyraft_fast.machines._values.records.iterators import drained, listed
from pyraft_fast.machines._values.records.record_fields import RecordField
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.special_codecs.tagged import Tagged

EXACT: Final = "@exact"
ITERABLES: Final = (Iterable, Generator)
REFUSALS: Final = (ValidationError, TypeError, ValueError)
type AliasedField = tuple[str, RecordField, Codec]  # it starts with pydantic's key for it


def is_marked(data: Any) -> bool:
    """Whether data have the exact format."""
    is_pair = isinstance(data, list | tuple) and len(data) == 2
    # Our data are never a string. So a JSON list of strings that begins with EXACT is no mark.
    return is_pair and data[0] == EXACT and not isinstance(data[1], str)


class TwoFormats(PseudoScalar):
    """A type with a codec for each format. `json_codec` is None if pydantic cannot handle the type.

    For `X | None`, the union asks `or_none` for a copy that also takes None.
    """

    def __init__(
        self,
        cls: Any,
        exact: Codec,
        json_codec: Opaque | None,
        is_optional: bool = False,
    ) -> None:
        super().__init__(cls, is_optional)
        # `_exact` checks the type's limits, and `exact` is the same codec without them.
        self._exact, self.exact, self.json_codec = exact, exact.bare, json_codec
        self._origin = get_origin(cls) or cls
        self.is_iterable = self._origin in ITERABLES
        self.has_iterators = self._origin is Generator  # an `Iterable` is loaded as a list
        self.is_mutable = True

    def or_none(self) -> TwoFormats:
        return type(self)(self.cls, self._exact, self.json_codec, True)

    def children(self) -> Iterable[Codec]:
        return (self.exact,)

    @cached_property
    def records(self) -> list[RecordCodec]:
        """The records inside it. Ask only when the whole graph is built."""
        return [codec for codec in self.exact.walk(set()) if isinstance(codec, RecordCodec)]

    @cached_property
    def _has_stored(self) -> bool:
        """Whether a field inside it has a `Stored`, which means nothing to pydantic."""
        fields = (field for record in self.records for field, _ in record.fields)
        return any(field.own_name or field.missing is not UNSET for field in fields)

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and self.is_optional:
            return None
        # We may lower the value several times, and an iterator would be empty after the first.
        if self.is_iterable and type(value) is not list:
            value = drained(listed(value))

        # Neither Redis clients nor indexes must see the mark. Indexes use the purpose ANSWER.
        if purpose.answer.is_shown or purpose is ANSWER:
            if self.json_codec is not None:
                with suppress(TypeError):  # JSON has no binary data
                    return self.json_codec.lower(value, purpose)
            return self._exact.lower(value, purpose)
        return self._lower_losslessly(value, purpose)

    def _lower_losslessly(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value for the state or for Python code, which must get the same value back."""
        # A migration may pass on a timer's stored argument, which has the mark already.
        if purpose.call.is_converted and is_marked(value):
            return EXACT, self._exact.lower(value[1], purpose)
        if self.json_codec is None or purpose.is_stored or purpose.answer.is_local:
            return EXACT, self._exact.lower(value, purpose)
        return self._lower_for_peer(self.json_codec, value, purpose)

    def _lower_for_peer(self, json_codec: Opaque, value: Any, purpose: Purpose) -> Any:
        """Lower an argument or answer: in the JSON format unless that loses something.

        To find out, we read each candidate back as the peer would, and lower the result with the
        exact codec. Nothing is lost if that gives the same data as the original value does.
        """

        def exact_data(some: Any) -> Any:
            return plain(self._exact.lower(some, purpose))

        # These are the purposes with which the peer will lift the data.
        reading = INNER_ARGUMENT if purpose.is_call else RETURN
        # The key is the `repr` of the data after a round trip, since `==` takes 1 for True.
        candidates: dict[str, Any] = {}
        try:
            exact = exact_data(value)
            for data in self._json_candidates(json_codec, value, exact, purpose):
                with suppress(Exception):  # a validator may raise anything
                    if not is_marked(data):  # the peer would take these for the exact format
                        back = self._lift_json(json_codec, plain(data), reading)
                        candidates[repr(exact_data(back))] = data
                # This candidate comes back with the same data as the value has.
                if repr(exact) in candidates:
                    return data

            # No candidate matches. But the value may lack its declared classes, like a dict in
            # place of a model, and then changes in the exact format too. So a candidate is also
            # good enough if it arrives as the same value as the exact format would give.
            arrived = exact_data(self._exact.lift(plain(exact), reading))
        except REFUSALS:
            # Our codec refuses the value, but pydantic may take it, as it does a dict in place of
            # one of several dataclasses.
            return json_codec.lower(value, purpose)
        return candidates.get(repr(arrived), (EXACT, exact))

    def _json_candidates(
        self, json_codec: Opaque, value: Any, exact: Any, purpose: Purpose
    ) -> Iterator[Any]:
        """Yield the candidates for a value's data in the JSON format."""
        if not self._has_stored:  # pydantic would ignore the stored names
            with suppress(TypeError):
                # An argument leaves out a model's unset fields, so that they arrive as unset.
                yield json_codec.written(value, only_set=purpose.is_call)
        # The exact data, without the mark, may pass for the JSON format. That helps with binary
        # data and infinity, which pydantic can read but cannot write as JSON.
        if not self.records:
            yield exact

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if data is None and self.is_optional:
            return None

        # A word may be JSON text, which the exact codec needs parsed. If there is a `json_codec`,
        # we leave unmarked text to it, since pydantic parses that itself.
        if type(data) is str and data.startswith(f'["{EXACT}"' if self.json_codec else ("[", "{")):
            data = from_json(data)

        # Redis clients never use the mark, so in their data EXACT is an ordinary string.
        if is_marked(data) and not purpose.call.is_text:
            value = self._lift_exact(data[1], purpose)
        elif self.json_codec is None:
            value = self._lift_exact(data, purpose)
        else:
            value = self._lift_json(self.json_codec, data, purpose)
        return iter(value) if self._origin is Generator else value

    def _lift_exact(self, data: Any, purpose: Purpose) -> Any:
        value = self._exact.lift(data, purpose)
        return OrderedDict(value) if self._origin is OrderedDict else value

    def _lift_json(self, json_codec: Opaque, data: Any, purpose: Purpose) -> Any:
        if self.records and purpose.takes_notes:
            # Pretend that a default is missing. The leader rewrites values that lack one in the
            # background, and thereby moves this value to the exact format.
            purpose.note_missing(has_default=True, is_generated=False)
        # pydantic validates an iterable lazily. `drained` reads it into a list now.
        return validation.run_validator(drained, json_codec.lift(self.for_pydantic(data), purpose))

    def for_pydantic(self, data: Any) -> Any:
        """Apply the renames and values of `Stored` to data in the JSON format, on a copy."""
        if self._has_stored:
            data = plain(data)
            _apply_stored([self.exact], data)
        return data


class Object(TwoFormats):
    """`object`. It holds plain data, which are the same in both formats, so it needs no mark."""

    def _lower_losslessly(self, value: Any, purpose: Purpose) -> Any:
        data = self._exact.lower(value, purpose)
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
    codecs = [inner for codec in dict.fromkeys(codecs) for inner in _alternatives(codec)]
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
    """Return the types that a codec may stand for, looking through unions and `TwoFormats`."""
    if not isinstance(codec, Choice | TwoFormats):
        return [codec]
    members = codec.alternatives.values() if isinstance(codec, Tagged) else codec.children()
    return [inner for member in members for inner in _alternatives(member)]
