# cython: binding=False, wraparound=False
"""The codec of classes with named fields."""

from __future__ import annotations

import copy
from collections import abc
from collections.abc import Callable
from typing import Any, Final

from msgspec import UNSET, ValidationError

from pyraft_fast._native._records import values_in_order
from pyraft_fast.machines._values import models, notices, records
from pyraft_fast.machines._values.codecs.base import (
    SEQUENCES,
    Codec,
    inside,
    unexpected,
)
from pyraft_fast.machines._values.plain import (
    decode,
    descend,
    encode,
)
from pyraft_fast.machines._values.purpose import (
    STORE,
    Purpose,
)

TAG: Final = "@type"  # names the class of a value in a union of dataclasses
GIVEN: Final = "@given"  # lists the fields that the caller has set in a pydantic model


class Slot:
    """A field of a record with its codec."""

    def __init__(self, field: Any, codec: Codec) -> None:
        self.field, self.codec = field, codec
        self.name, self.stored_name = field.name, field.stored_name
        self.shown_name = field.own_name or field.stored_name


class RecordCodec(Codec):
    """A class with named fields; see `records`. `rebuild` makes an instance from a dict of them."""

    def __init__(self, cls: Any, rebuild: Callable[[dict[str, Any]], Any] | None) -> None:
        Codec.__init__(self)
        self.cls, self._rebuild = cls, rebuild
        self._class: Any = dict if issubclass(cls, dict) else cls  # of the values
        self._is_model = models.is_model(cls)
        self._takes_any_field = self._is_model and cls.model_config.get("extra") == "allow"
        self.tag: dict[str, Any] = {}
        self.is_array = self.is_recursive = self.shows_itself = self.has_extras = False
        self.post_init: Any = None
        self.checks, self._is_open = records.checks_of(cls), records.takes_attributes(cls)
        self.set_fields([])

    def set_fields(self, fields: list[tuple[Any, Codec]]) -> None:
        """Give it its fields, which may refer to this very codec."""
        self.fields = [(field, codec.bare) for field, codec in fields]
        self._slots = [Slot(field, codec) for field, codec in fields]
        self._names = tuple([field.name for field, _ in fields])
        self._known = {TAG, GIVEN, *self.tag, *[field.stored_name for field, _ in fields]}
        self._blank = dict.fromkeys(self._names)
        self._is_renamed = [*self._blank] != [field.stored_name for field, _ in fields]
        self.stored_names = {one.own_name: one.stored_name for one, _ in fields if one.own_name}

    def children(self) -> abc.Iterable[Codec]:
        return [codec for _, codec in self.fields]

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if type(value) is not self._class or (purpose.is_shown and self.shows_itself):
            return self.lower_other(value, purpose)
        if self.is_recursive:
            return descend(self.lower_fields, value, purpose)
        return self._lower_fields(value, purpose)

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        if not purpose.is_answer and self.cls in type(value).__mro__:
            name, base = type(value).__name__, self.cls.__name__
            raise TypeError(f"{name} would come back as {base}: declare `{base} | {name}`")
        if self.is_array and purpose.is_strict and isinstance(value, (tuple, list)):
            extra = range(len(self.tag) + len(self._slots), len(value))
            notices.warn_undeclared(self.cls, {f"[{at}]" for at in extra})
        is_named = isinstance(value, dict) or models.is_record(type(value))
        if purpose.is_strict and is_named and not (self.is_array or isinstance(value, tuple)):
            value = self._lower_by_name(value, purpose)
        elif self.is_array and isinstance(value, tuple) and type(value) is not self.cls:
            value = self._lower_by_position(value, purpose)
        elif is_named and self.takes_stored_names(purpose):
            value = self._lower_to_stored_names(value, purpose)
        return Codec.lower_other(self, value, purpose)

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """Whether data for another Python process may have other names than the classes."""
        if self.is_array or purpose.is_shown or not (purpose.is_call or purpose.is_answer):
            return False
        return any(getattr(codec, "stored_names", None) for codec in self.walk(set()))

    def _lower_to_stored_names(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Only the sender can rename them. To the receiver, `fee` may be a removed field."""
        given = records.fields_in(value)
        given = self._with_stored_names(given if isinstance(value, dict) else self.tag | given)
        for slot in self._slots:
            if slot.stored_name in given:
                given[slot.stored_name] = slot.codec.lower(given[slot.stored_name], purpose)
        return given

    def _lower_by_position(self, value: Any, purpose: Purpose) -> tuple[Any, ...]:
        """The items of a tuple, or of another NamedTuple unless its fields are in another order."""
        for given, own in zip(getattr(value, "_fields", ()), self._names, strict=False):
            if given != own and (given in self._names or own in value._fields):
                raise TypeError(
                    f"this {type(value).__name__} has {given!r}, where the declared "
                    f"{self.cls.__name__} has {own!r}: make one of the declared class from it"
                )
        pairs = zip(() if self.tag else self._slots, value, strict=False)
        items = [slot.codec.lower(item, purpose) for slot, item in pairs]
        return (*items, *value[len(items) :])

    def _lower_by_name(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """The fields of a dict or of another class, such as an earlier version of this one."""
        given, lacking = records.fields_in(value), []
        unused = {*given} - {*self.tag, TAG}
        if hasattr(value, "__dict__") and not isinstance(value, dict):  # as after `old.due = 5`
            added = records.own_attributes(value) - given.keys()
            for slot in self._slots:
                if slot.name in added and slot.stored_name not in given:
                    given[slot.stored_name] = getattr(value, slot.name)
                    unused.add(slot.stored_name)
        for slot in self._slots:
            names = unused & {slot.stored_name, slot.shown_name}
            lacking += [] if names else [slot.name]
            unused -= names
            try:
                given |= {name: slot.codec.lower(given[name], purpose) for name in names}
            except ValidationError as error:
                raise inside(error, f".{slot.shown_name}") from None
        if unused and lacking and not self.has_extras:
            raise TypeError(
                f"this {type(value).__name__} has {min(unused, key=str)!r}, where the declared "
                f"{self.cls.__name__} has {lacking[0]!r}: make one of the declared class from it"
            )
        if unused and not self.has_extras:
            notices.warn_undeclared(self.cls, unused)
        return given

    def lower_fields(self, value: Any, purpose: Purpose) -> Any:
        """The same for a value that has the right class."""
        return self._lower_fields(value, purpose)

    def _lower_fields(self, value: Any, purpose: Purpose) -> Any:
        data, is_short, items = self.tag.copy(), False, self._items_of(value)
        for at, slot in enumerate(self._slots):
            if items[at] is UNSET:
                is_short = is_short or slot.field.is_required or slot.field.has_default
                continue
            if purpose.is_key and not slot.field.is_compared:
                continue
            name = slot.shown_name if purpose.is_shown else slot.stored_name
            try:
                data[name] = slot.codec.lower(items[at], purpose)
            except ValidationError as error:
                raise inside(error, f".{slot.shown_name}") from None
        if self.checks and purpose.is_strict:
            for check in self.checks:
                check(value)
        is_kept = purpose.is_strict or purpose.is_call
        if self._class is dict and is_kept and len(value) > len(data):
            notices.warn_undeclared(self.cls, value.keys() - self._blank.keys())
        elif self._is_open and is_kept and len(value.__dict__) > len(self._slots):
            notices.warn_undeclared(self.cls, records.own_attributes(value) - self._blank.keys())
        if self.has_extras or (self._is_model and purpose.is_call):
            self.lower_extras(value, data, purpose)
        if is_short and purpose.is_strict:  # what is stored must depend on no default
            return self.lower(self.lift(decode(encode(data)), STORE), purpose)
        if purpose.carrier is not None:
            purpose.carrier.lowered(self, value, data)
        return tuple(data.values()) if self.is_array else data

    def fits(self, value: Any) -> bool:
        if type(value) is not self._class or self.has_extras or self.is_recursive:
            return False
        if self._is_model and len(value.__pydantic_fields_set__) != len(self._slots):
            return False
        if self._class is dict and len(value) != len(self._slots):
            return False
        items = self._items_of(value)
        for at, slot in enumerate(self._slots):  # noqa: SIM110
            if not slot.codec.fits(items[at]):
                return False
        return True

    def _items_of(self, value: Any) -> list[Any]:
        """The values of an instance's fields, with UNSET for those that it lacks."""
        if not (self._is_model or self._class is dict):
            return [getattr(value, slot.name, UNSET) for slot in self._slots]
        given = value.__dict__ if self._is_model else value
        items = values_in_order(given, self._names)  # quicker than looking them up
        return [given.get(name, UNSET) for name in self._names] if items is None else items

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        """Add what a model has besides its fields."""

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
        """What decoded data have besides the fields, by name or by position."""
        if self.is_array:
            count = len(self.tag) + len(self._slots)
            return dict(enumerate(data[count:], count))
        if self._takes_any_field:
            return {}
        return {name: item for name, item in data.items() if name not in self._known}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.is_argument:
            return self.lift_argument(data, purpose)
        fields = self._lift_fields(data, purpose)
        made = fields if self._rebuild is None else self._rebuild(fields)
        if purpose.is_strict and self.post_init is not None:
            records.check_struct(made)
        if purpose.carrier is not None:
            # `_lift_fields` reuses only the data that have exactly the known fields.
            purpose.carrier.lifted(self, made, {} if fields is data else self.unknown_in(data))
        return self.lift_extras(made, data) if self.has_extras or purpose.is_call else made

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        """The same for an argument, which the class may refuse."""
        made, given = self.make(self.lift_fields(data, purpose)), self.by_name(data)
        if purpose.is_text:
            notices.warn_unconverted(self.cls)
        for name, tag in self.tag.items():
            if given.get(name, tag) != tag:
                raise ValidationError(f"Invalid value {given[name]!r:.100} - at `$.{name}`")
        if getattr(getattr(self.cls, "__struct_config__", None), "forbid_unknown_fields", False):
            known = {*self.tag, *self.stored_names, *[slot.stored_name for slot in self._slots]}
            for name in given.keys() - known:
                raise ValidationError(f"Object contains unknown field `{name}`")
        if self.post_init is not None:
            try:
                self.post_init(made if purpose.is_text else copy.deepcopy(made))
            except TypeError as error:
                raise ValidationError(str(error)) from None
        return made

    def lift_extras(self, made: Any, data: dict[str, Any]) -> Any:
        """Complete a model with what it has besides its fields."""
        return made

    def make(self, fields: dict[str, Any]) -> Any:
        """An instance that takes over these fields."""
        return fields if self._rebuild is None else self._rebuild(fields)

    def lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        """The values of the fields by their names."""
        return self._lift_fields(data, purpose)

    def _lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        given = data if type(data) is dict and not self.is_array else self.by_name(data)
        # Stored data were decoded for this pass alone, so a dict with the right keys is reused.
        may_keep = purpose.is_stored and not self._is_renamed
        if self.stored_names and (purpose.is_strict or purpose.is_text):
            given = self._with_stored_names(given, purpose.is_text)
        fields, items = given, values_in_order(given, self._names) if may_keep else None
        if items is None:
            fields = self._blank.copy()
            items = [given.get(slot.stored_name, UNSET) for slot in self._slots]
        known = len(self.tag)
        for at, slot in enumerate(self._slots):
            if items[at] is UNSET:
                _fill(fields, slot.field, purpose)
                continue
            try:
                value = slot.codec.lift(items[at], purpose)
            except ValidationError as error:
                raise inside(error, f".{slot.stored_name}") from None
            if value is not items[at] or fields is not given:
                fields[slot.name] = value
            known += 1
        if len(data) > known and purpose.takes_notes and not self._takes_any_field:
            purpose.has_unknown |= len(data) > known + (TAG in given) + (GIVEN in given)
        return fields

    def _with_stored_names(self, given: dict[str, Any], is_text: bool = False) -> dict[str, Any]:
        """JSON, and a dict in place of an instance, may have the class's own names."""
        taken = {slot.stored_name for slot in self._slots}
        if not (is_text or given.keys() & (self.stored_names.keys() - taken)):
            return given
        return {self.stored_names.get(name, name): item for name, item in given.items()}


def _fill(fields: dict[str, Any], field: Any, purpose: Purpose) -> None:
    if purpose.takes_notes:
        purpose.lacks_default |= field.has_default
        purpose.lacks_generated |= field.is_generated
    if field.is_required or (field.is_generated and purpose.is_probe):
        raise ValidationError(f"Object missing required field `{field.stored_name}`")
    if purpose.is_answer and field.has_default:
        notices.warn_lacking(field.name)
    if field.missing is not UNSET and not (purpose.is_text and field.default):
        fields[field.name] = copy.deepcopy(field.missing)
    elif field.default is None:
        del fields[field.name]
    else:
        fields[field.name] = field.default(fields)
