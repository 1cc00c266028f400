# cython: wraparound=False
"""Turns data back into records. This completes their codec, which inherits the other direction.

Data outlive the class that wrote them. So `lift` gives a missing field its default, and tolerates
unknown fields. An instance cannot hold those, but a write must not delete them. So we hand them to
`purpose.unknown_fields`, which puts them back when the record is lowered. Those of an answer go to
`carried_fields`.

Stored data and answers go through `read_regular` if they can, or else `lift`. An argument goes
through `lift_argument`, which lets the class's `__post_init__` refuse it.

Throughout, `entries` are a record's data by stored name, `fields` are its values by attribute, and
`items` are the entries in the order of declaration, with UNSET for an absent one.
"""

import copy
from typing import Any, Final

from msgspec import UNSET, ValidationError

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._msgpack import Reader
from pyraft_fast._native._records import values_in_order
from pyraft_fast._store.rules import EXACT_TYPES
from pyraft_fast.machines._values.codecs.base import GIVEN, TAG, Codec, prefix_path
from pyraft_fast.machines._values.codecs.record_layout import is_required_in
from pyraft_fast.machines._values.codecs.record_lowering import RecordLowering
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.losses import loaded_attributes
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import FIELDS_SET
from pyraft_fast.machines._values.records import (
    carried_fields,
    class_behaviour,
    record_fields,
    round_trip_checks,
)

ENCODED_GIVEN: Final = encode(GIVEN)
set_attribute: Final = object.__setattr__


class RecordCodec(RecordLowering):
    """Converts the instances of one record class. `model_codecs` has subclasses for pydantic."""

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.call.is_argument:
            return self._loaded(self.lift_argument(data, purpose))

        fields = self._lift_fields(data, purpose)
        record = fields if self._rebuild is None else self._loaded(self._rebuild(fields))
        if purpose.is_strict and self.post_init is not None:
            # This lets a msgspec struct's hook refuse the value, and ignores other records.
            round_trip_checks.check_struct(record)

        if purpose.is_answer and self._has_unknown(data):
            carried_fields.keep(self.cls, record, self.unknown_in(data))
        if purpose.unknown_fields is not None and not purpose.is_call:
            # `fields is data` only if the data have exactly our fields, and so no unknown ones.
            purpose.unknown_fields.lifted(
                self, record, {} if fields is data else self.unknown_in(data)
            )
        # Even a model without extras must learn from its data which fields are set.
        if self.has_more_than_fields or purpose.is_call:
            return self.lift_extras(record, data)
        if self._is_model and fields is not data and entry_allows(EXACT_TYPES):
            return self.lift_extras(record, data)
        return record

    def _has_unknown(self, data: Any) -> bool:
        if self.is_array:
            return len(data) > len(self.tag) + len(self._names)
        return not self._known.issuperset(data)

    def _loaded(self, record: Any) -> Any:
        """Note the attributes that a record's hook has set, if any. Returns the record."""
        if self.post_init is not None and self._may_have_attributes(record):
            loaded_attributes.remember(self, record)
        return record

    def make(self, fields: dict[str, Any]) -> Any:
        """An instance that takes over these fields."""
        return fields if self._rebuild is None else self._rebuild(fields)

    def lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        """Return the values of the fields by attribute, with defaults for those that are absent.

        This is for subclasses in Python, which cannot call the compiled `_lift_fields`.
        """
        return self._lift_fields(data, purpose)

    def _lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        entries = data if type(data) is dict and not self.is_array else self.by_name(data)

        # Stored data were decoded for this pass alone. So if their keys are exactly our attributes,
        # in order, we save a dict: `fields` is then `entries` itself, and is lifted in place.
        may_reuse = purpose.is_stored and not self._is_renamed
        # Only a stand-in that is being stored, or a Redis client's JSON, may use the own names. In
        # other data, such a name belongs to an older field that has been removed.
        if self.stored_names and (purpose.is_strict or purpose.call.is_text):
            entries = self._stand_ins.with_stored_names(entries, purpose.call.is_text)
        fields = entries
        items = values_in_order(entries, self._names) if may_reuse else None
        if items is None:
            fields = self._blank.copy()
            items = [entries.get(bound.stored_name, UNSET) for bound in self._bound_fields]

        known = len(self.tag)
        for at, bound in enumerate(self._bound_fields):
            if items[at] is UNSET:
                _fill_default(fields, bound.field, purpose)
                continue
            try:
                value = bound.codec.lift(items[at], purpose)
            except ValidationError as error:
                raise prefix_path(error, f".{bound.stored_name}") from None
            if value is not items[at] or fields is not entries:
                fields[bound.name] = value
            known += 1

        # Entries that are left over are unknown fields, unless they are our own two markers.
        if len(data) > known and purpose.takes_notes and not self.takes_any_field:
            if len(data) > known + (TAG in entries) + (GIVEN in entries):
                purpose.note_unknown()
            if purpose.is_call and purpose.unknown_fields is not None:  # it may refuse them
                unknown = self.unknown_in(data if self.is_array else entries)
                purpose.unknown_fields.lifted(self, None, unknown)
        return fields

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        """Lift a command's argument, and check its tag, its unknown fields and its hook.

        The codec of models overrides this, so there are no extras to restore here.
        """
        fields = self._lift_fields(data, purpose)
        entries = self.by_name(data)
        if (
            purpose.call.is_text
            and hasattr(self.cls, "__attrs_attrs__")
            and entry_allows(EXACT_TYPES)
        ):
            round_trip_checks.run_converters(self.cls, fields, entries)
        record = self.make(fields)

        for name, tag in self.tag.items():
            if entries.get(name, tag) != tag:
                raise ValidationError(f"Invalid value {entries[name]!r:.100} - at `$.{name}`")
        if self._forbids_unknown:
            known = {
                *self.tag,
                *self.stored_names,
                *[bound.stored_name for bound in self._bound_fields],
            }
            for name in entries.keys() - known:
                raise ValidationError(f"Object contains unknown field `{name}`")

        if self.post_init is not None:
            try:
                self._run_hook(record, entries, purpose)
            except TypeError as error:
                raise ValidationError(str(error)) from None
        return record

    def _run_hook(self, record: Any, data: dict[str, Any], purpose: Purpose) -> None:
        """Run an argument's `__post_init__`, so that it takes effect exactly once.

        A Redis client's JSON has never been through the hook, which may complete it. A Python
        caller's instance has, so the hook gets a copy, and can only refuse it.
        """
        # A hook with `InitVar` parameters needs their values, which release 0.6 does not pass.
        if purpose.is_legacy or not self._takes_init_vars:
            self.post_init(record if purpose.call.is_text else copy.deepcopy(record))
        elif purpose.call.is_text:  # a Python caller's `InitVar` is gone once its hook has run
            self.post_init(record, *class_behaviour.init_vars_in(self.cls, data))

    def read(self, source: Reader, purpose: Purpose) -> Any:
        record = self.read_regular(self._head, source, purpose)
        return Codec.read(self, source, purpose) if record is None else record

    def read_regular(self, head: bytes, source: Reader, purpose: Purpose) -> Any:
        """Read data that have just the declared fields, in order. Returns None for other data.

        In that case the reader stays where it was. `head` is the msgpack before the first field:
        the header of the map or array, and any tag.
        """
        # Only `lift` reports a record to `unknown_fields`, and checks a new value or an argument. A
        # recursive type is left to it too, since nothing here limits the depth of compiled calls.
        if (
            self.is_recursive
            or purpose.unknown_fields is not None
            or purpose.is_strict
            or purpose.is_call
        ):
            return None
        start = source.position
        has_given = not source.take_if(head)
        if has_given and not (self._reads_given() and source.take_if(self._head_with_given(head))):
            return None

        fields = self._blank.copy()
        try:
            for bound in self._bound_fields:
                if not source.take_if(bound.encoded_name):
                    source.rewind(start)
                    return None
                fields[bound.name] = bound.codec.read(source, purpose)
        except ValidationError as error:
            raise prefix_path(error, f".{bound.stored_name}") from None
        if has_given and not source.take_if(ENCODED_GIVEN):
            source.rewind(start)
            return None

        record = fields if self._rebuild is None else self._loaded(self._rebuild(fields))
        if has_given:
            set_attribute(record, FIELDS_SET, set(source.take()))
        return self.lift_extras(record, None) if self.has_more_than_fields else record

    def _reads_given(self) -> bool:
        """Whether `read_regular` can take the names in GIVEN as they are."""
        return self._is_model and not self._is_renamed and entry_allows(EXACT_TYPES)

    def lift_extras(self, record: Any, data: dict[str, Any] | None) -> Any:
        """Let a model's codec restore all else that it has. Returns the record.

        `data` is None if they have just the declared fields.
        """
        return record


def _fill_default(
    fields: dict[str, Any], field: record_fields.RecordField, purpose: Purpose
) -> None:
    """Give a field that the data lack its default. Raises ValidationError if it is required."""
    if purpose.takes_notes:
        has_default = field.has_default or (purpose.is_call and not field.is_required)
        purpose.note_missing(has_default, field.is_generated)

    # A pass with `is_probe` only asks whether the program's factory would run. The note above is
    # its answer, and the error stops the pass before the factory is called. Nor may a caller make
    # up a value, such as an id, for an answer.
    may_not_generate = purpose.call.is_probe or purpose.is_answer
    if is_required_in(field, purpose) or (field.is_generated and may_not_generate):
        raise ValidationError(f"Object missing required field `{field.stored_name}`")
    if purpose.is_answer and field.has_default:
        carried_fields.warn_lacking(field.name)

    # `Stored(missing=...)` is meant for data from before the field existed. A Redis client that
    # leaves the field out is making a new record, so it gets the default if there is one.
    # `field.default` is None or a function, which makes the default from the earlier fields.
    if field.missing is not UNSET and not (purpose.call.is_text and field.default):
        fields[field.name] = copy.deepcopy(field.missing)
    elif field.default is None:  # a TypedDict's optional key, which stays absent
        del fields[field.name]
    else:
        fields[field.name] = field.default(fields)
