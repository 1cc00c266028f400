# cython: wraparound=False
"""Describes the data of a record class: which fields they have, and under which names.

A record's data are a map of its fields. Named tuples, and msgspec structs with `array_like`, are
arrays instead.

This is the first of the three classes that make up a record's codec. `RecordLowering` adds the way
from an instance to its data, and `RecordCodec` the way back. We work out here all that they need to
know of the class, so that they need not inspect it for each value.
"""

import sys
from collections import abc
from collections.abc import Callable
from typing import Any

from pyraft_fast._native._msgpack import new_reader, new_writer
from pyraft_fast.machines._values.codecs.base import GIVEN, SEQUENCES, TAG, Codec, unexpected
from pyraft_fast.machines._values.codecs.stand_ins import StandIns
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import class_behaviour, record_fields, round_trip_checks
from pyraft_fast.machines._values.records.undeclared_attributes import hides_attributes


class BoundField:
    """A field of a record, bound to its codec, and with its names ready for the fast paths."""

    def __init__(self, field: record_fields.RecordField, codec: Codec, is_positional: bool) -> None:
        self.field, self.codec = field, codec
        self.name = sys.intern(field.name)  # so that it is the very key in a `__dict__`
        self.stored_name = field.stored_name
        self.encoded_name = b"" if is_positional else encode(field.stored_name)
        self.shown_name = field.shown_name


class RecordLayout(Codec):
    """The fields and settings of the record class `cls`.

    `rebuild` makes an instance from a dict of its fields. It is None for a TypedDict, whose values
    are such dicts already. The builder creates the codec, sets its flags, and calls `set_fields`.
    """

    def __init__(self, cls: Any, rebuild: Callable[[dict[str, Any]], Any] | None) -> None:
        Codec.__init__(self)
        self.cls, self._rebuild = cls, rebuild
        self._class: Any = dict if issubclass(cls, dict) else cls  # of the values
        self._is_model = models.is_model(cls)
        self.takes_any_field = self._is_model and cls.model_config.get("extra") == "allow"
        config = getattr(cls, "__struct_config__", None)
        self._forbids_unknown = bool(config and config.forbid_unknown_fields)

        # The builder sets these.
        self.tag: dict[str, Any] = {}  # a msgspec struct's own, such as {"type": "Dog"}
        self.post_init: Any = None
        self.is_array = False
        self.is_recursive = False
        self.has_custom_output = False  # the class decides which fields Redis clients see
        # A model has extras, `use_enum_values`, private attributes or a hook, for `lift_extras`.
        # A TypedDict has `extra_items`.
        self.has_more_than_fields = False
        self.unstorable_reason: str | None = None  # set if a field could not get a codec

        self.may_omit = False  # whether a subclass needs `omit` to be called
        self._takes_init_vars = class_behaviour.takes_init_vars(cls)
        # These raise for an instance that would not come back from its fields alone.
        self.checks = round_trip_checks.checks_of(cls, rebuild)
        self._has_fields_in_dict = class_behaviour.has_fields_in_dict(cls)
        # Attributes besides the fields show in the length of some classes' `__dict__`. In others we
        # must search for them. Most classes with slots can have none.
        self._counts_attributes = self._has_fields_in_dict or self._is_model
        self._hides_attributes = hides_attributes(cls, self._counts_attributes)
        self.set_fields([])

    def set_fields(self, fields: list[tuple[Any, Codec]]) -> None:
        """Set the fields. This is a separate step, since they may refer to this very codec."""
        self.fields = [(field, codec.bare) for field, codec in fields]
        self._bound_fields = [BoundField(field, codec, self.is_array) for field, codec in fields]
        self._names = tuple([bound.name for bound in self._bound_fields])
        self._names_set = {*self._names}
        self._longer_heads: dict[bytes, bytes] = {}
        self._head = self.head_with(self.tag)
        self._known = {TAG, GIVEN, *self.tag, *[field.stored_name for field, _ in fields]}
        self._blank = dict.fromkeys(self._names)  # copied for each new dict of fields
        self._is_renamed = [*self._blank] != [field.stored_name for field, _ in fields]
        self._stand_ins = StandIns(
            self.cls, fields, self.tag, self.has_more_than_fields, self.takes_any_field
        )
        self.stored_names = self._stand_ins.stored_names

    def head_with(self, tag: dict[str, Any]) -> bytes:
        """The msgpack that comes before the first field."""
        out = new_writer(encode, False)
        if self.is_array:
            out.begin_array(len(tag) + len(self._bound_fields))
        else:
            out.begin_map(len(tag) + len(self._bound_fields))
        for name, value in tag.items():
            if not self.is_array:
                out.put(name)
            out.put(value)
        return out.finish()

    def _head_with_given(self, head: bytes) -> bytes:
        """The `head` of a model whose data end with one more entry, GIVEN."""
        longer = self._longer_heads.get(head)
        if longer is None:
            source, out = new_reader(head, decode), new_writer(encode, False)
            out.begin_map(source.begin_map() + 1)
            out.put_encoded(head[source.position :])
            longer = self._longer_heads[head] = out.finish()
        return longer

    def children(self) -> abc.Iterable[Codec]:
        return [codec for _, codec in self.fields]

    def by_name(self, data: Any) -> dict[str, Any]:
        """The fields in decoded data, by their stored names."""
        if not self.is_array:
            if not isinstance(data, dict):
                raise unexpected("object", data)
            return data if type(data) is dict else dict(data)
        if not isinstance(data, SEQUENCES):
            raise unexpected("array", data)
        names = [*self.tag, *[field.stored_name for field, _ in self.fields]]
        return dict(zip(names, data, strict=False))

    def unknown_in(self, data: Any) -> dict[Any, Any]:
        """Return the fields in decoded data that an instance cannot hold, by name or position."""
        if self.is_array:
            count = len(self.tag) + len(self._bound_fields)
            return dict(enumerate(data[count:], count))
        return {} if self.takes_any_field else self.undeclared_in(data)

    def undeclared_in(self, data: dict[str, Any]) -> dict[Any, Any]:
        """Return the entries that the class does not declare, even if it allows extra fields."""
        return {name: item for name, item in data.items() if name not in self._known}


def is_required_in(field: record_fields.RecordField, purpose: Purpose) -> bool:
    """Whether data must have a field.

    `was_required` includes the keys without which release 0.6 cannot read the data.
    """
    return field.is_required or (purpose.is_legacy and field.was_required)
