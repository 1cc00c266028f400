# cython: wraparound=False
"""Turns records into their data, and refuses those that would not come back.

An instance of the declared class goes through `write_regular` if it can, or else `_lower_fields`. A
stand-in goes through `lower_other`. Throughout, `items` are the values of a record's fields in the
order of their declaration, with UNSET for an absent one.

A pass with `is_legacy` must store and refuse exactly as release 0.6 does, because nodes of that
release may be in the cluster. So it skips `omit` and `check_extras`.

pydantic keeps a model's extras in the attribute EXTRA, and the names of the fields that were passed
or assigned in FIELDS_SET.
"""

from contextlib import suppress
from typing import Any

from msgspec import UNSET, ValidationError

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._msgpack import Writer
from pyraft_fast._native._records import own_attribute, values_in_order
from pyraft_fast._store.rules import EXACT_TYPES, WHOLE_VALUES
from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.codecs.base import GIVEN, Codec, prefix_path
from pyraft_fast.machines._values.codecs.record_layout import RecordLayout, is_required_in
from pyraft_fast.machines._values.data.plain import descend, plain
from pyraft_fast.machines._values.losses import loaded_attributes
from pyraft_fast.machines._values.purpose import CALL, Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import EXTRA, FIELDS_SET
from pyraft_fast.machines._values.records import carried_fields
from pyraft_fast.machines._values.records.undeclared_attributes import has_changed_attributes


class RecordLowering(RecordLayout):
    """The half of `RecordCodec` that lowers and writes."""

    def lower(self, value: Any, purpose: Purpose) -> Any:
        # Compiled calls have no recursion limit. `descend` supplies one, so that a value that
        # contains itself raises an error and does not overflow the stack.
        if type(value) is not self._class or (purpose.answer.is_shown and self.has_custom_output):
            return descend(getattr(self, "lower_other"), value, purpose)  # noqa: B009 - it is cpdef
        if self.is_recursive:
            return descend(self.lower_fields, value, purpose)
        return self._lower_fields(value, purpose)

    def lower_fields(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value of the declared class. Unlike `_lower_fields`, Python can call this."""
        return self._lower_fields(value, purpose)

    def _lower_fields(self, value: Any, purpose: Purpose) -> Any:
        data = self.tag.copy()
        items = self._items_of(value)
        lacks_field = False  # a field is absent that is required, or has a default
        if self.may_omit and not purpose.is_legacy:
            self.omit(value, items, purpose)

        for at, bound in enumerate(self._bound_fields):
            if items[at] is UNSET:
                lacks_field = (
                    lacks_field or bound.field.has_default or is_required_in(bound.field, purpose)
                )
                continue
            # Keys that differ only in a field with `compare=False` are equal, and need equal data.
            if purpose.is_key and not bound.field.is_compared:
                continue
            name = bound.shown_name if purpose.answer.is_shown else bound.stored_name
            try:
                data[name] = bound.codec.lower(items[at], purpose)
            except ValidationError as error:
                raise prefix_path(error, f".{bound.shown_name}") from None

        if purpose.is_strict or purpose.is_call or purpose.is_exact:
            self._check_whole(value, purpose)
        if self.has_more_than_fields:
            self.lower_extras(value, data, purpose)
        if self._is_model and (purpose.is_call or self._has_unset(value, purpose)):
            data[GIVEN] = self._given(value)
        elif purpose.is_call and self._class is dict and len(data) < len(self._bound_fields):
            self.mark_omitted(data)
        if self._class is dict and purpose.is_exact:
            losses.check_undeclared(self.cls, value.keys() - self._blank.keys(), purpose)
        # A converter gets a timer's arguments as plain data, which look like a TypedDict's value.
        # But they also hold the fields of other releases, and those must stay.
        if purpose.call.is_converted and self._class is dict:
            for key in value:
                if key not in self._names:
                    data.setdefault(key, value[key])

        if purpose.is_call and self.cls in carried_fields.CLASSES:
            carried_fields.add_to(data, value)

        # A stored record must not depend on defaults, which a later release may change. A round
        # trip fills them in, or raises if a required field is absent.
        if lacks_field and purpose.is_strict:
            return Codec.lower_other(self, data, purpose)

        if purpose.unknown_fields is not None:
            # This puts back into `data` the fields of other releases that the record was loaded
            # with.
            purpose.unknown_fields.lowered(self, value, data)
        return tuple(data.values()) if self.is_array else data

    def mark_omitted(self, data: dict[str, Any]) -> None:
        """List the keys that a TypedDict leaves out, or a node would take its class for older."""
        names = [bound.stored_name for bound in self._bound_fields if not bound.field.is_required]
        omitted = [name for name in names if name not in data]
        if omitted and entry_allows(WHOLE_VALUES):
            data[GIVEN] = omitted

    def _given(self, model: Any) -> list[str]:
        """The stored names of a model's fields that are set."""
        names = own_attribute(model, FIELDS_SET)
        if self.stored_names:
            names = [self.stored_names.get(name, name) for name in names]
        return sorted(names)

    def _has_unset(self, model: Any, purpose: Purpose) -> bool:
        """Whether a model's data must list the fields that are set, because some are not."""
        given = own_attribute(model, FIELDS_SET)
        # Counting is quicker, unless the set may have the names of extras or of unknown fields.
        if self.takes_any_field or purpose.unknown_fields is not None:
            has_all = self._names_set <= given
        else:
            has_all = len(given) >= len(self._names)
        return not has_all and purpose.has_given and entry_allows(EXACT_TYPES)

    def _items_of(self, value: Any) -> list[Any]:
        """The values of an instance's fields, with UNSET for those that it lacks."""
        if self._has_fields_in_dict:
            # This gives None unless the dict has exactly these keys, in this order.
            items = values_in_order(own_attribute(value, "__dict__"), self._names)
            if items is not None:
                return items
        if not (self._is_model or self._class is dict):
            return [getattr(value, bound.name, UNSET) for bound in self._bound_fields]
        entries = own_attribute(value, "__dict__") if self._is_model else value
        items = values_in_order(entries, self._names)  # quicker than looking them up
        return [entries.get(name, UNSET) for name in self._names] if items is None else items

    def _check_whole(self, value: Any, purpose: Purpose) -> None:
        """Refuse a record that would come back changed."""
        if purpose.is_strict:
            if self.unstorable_reason is not None:  # a field could not get a codec
                raise ValidationError(self.unstorable_reason)
            for check in self.checks:
                check(value)
        if self._is_model and own_attribute(value, EXTRA) and not purpose.is_legacy:
            self.check_extras(own_attribute(value, EXTRA))
        if purpose.finds_attributes and self._has_attributes(value):
            raise losses.HasAttributes

    def _has_attributes(self, value: Any) -> bool:
        """Whether an instance may have more to lose than its fields."""
        if not self._may_have_attributes(value):
            return False
        if entry_allows(WHOLE_VALUES) and loaded_attributes.is_untouched(value):
            return False
        return has_changed_attributes(value)

    def _may_have_attributes(self, value: Any) -> bool:
        return self._hides_attributes or (
            self._counts_attributes and len(own_attribute(value, "__dict__")) != len(self._names)
        )

    def check_extras(self, extras: dict[str, Any]) -> None:
        """Raise TypeError for an extra field that would be lost, or overwrite a real one."""
        for name in extras:
            if not self.takes_any_field:
                raise TypeError(f'{self.cls.__name__} needs extra="allow" to keep {name!r}')
            if name in self._known or name in self._blank:
                raise TypeError(f"this {self.cls.__name__} has {name!r} twice, once as an extra")

    # Stand-ins

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        """Lower a stand-in for the declared class: a dict, a tuple, or another kind of record.

        An instance of a subclass would lose its class, so only a Redis client may be shown one.
        One of the class itself comes here only to be shown with `has_custom_output`. We pass it on
        unchanged, for the encoder to write, unless `PydanticCodec` has asked pydantic instead.
        """
        if (purpose.is_exact or not purpose.is_answer) and self.cls in type(value).__mro__:
            name, base = type(value).__name__, self.cls.__name__
            raise TypeError(f"{name} would come back as {base}: declare `{base} | {name}`")

        given = type(value)
        is_record = not isinstance(value, dict) and models.is_record(given)
        is_named = is_record or isinstance(value, dict)
        has_positions = isinstance(value, tuple) or (given is list and purpose.is_exact)
        # The base class knows nothing of fields, so we lower those first where it matters: for a
        # dict or record that is being stored, for a tuple whose positions must match ours, and for
        # a value that is sent to a process that expects the stored names.
        if purpose.is_strict and is_named and not (self.is_array or isinstance(value, tuple)):
            value = self._stand_ins.lower_by_name(value, purpose)
        elif self.is_array and has_positions and type(value) is not self.cls:
            value = self._stand_ins.lower_by_position(value, purpose)
        elif is_named and self._is_completed_by_sender(purpose):
            data = self._lower_completed(value, purpose)
            if is_record and self._class is not dict:
                losses.check_stand_in(given, self.cls)
            return data
        elif is_named and self.takes_stored_names(purpose):
            value = self._stand_ins.lower_to_stored_names(value, purpose)
        elif is_named and self._sends_declared_only(value, purpose):
            value = self._stand_ins.lower_inner_records(value, purpose)
        if is_named and self._sends_declared_only(value, purpose):
            value = self._stand_ins.without_undeclared(value, given, purpose)

        data = Codec.lower_other(self, value, purpose)
        if is_record and purpose.is_exact and self._class is not dict:
            losses.check_stand_in(given, self.cls)
        return data

    def _is_completed_by_sender(self, purpose: Purpose) -> bool:
        """Whether a stand-in travels like an instance. As an argument, pydantic gets it raw."""
        if purpose.is_strict or not purpose.is_exact or self.is_array:
            return False
        is_raw_input = purpose.is_call and models.is_validated(self.cls)
        return not is_raw_input and entry_allows(WHOLE_VALUES)

    def _lower_completed(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Lower a stand-in with our defaults, or the receiver would take our class for older."""
        data: dict[Any, Any] = self._stand_ins.lower_to_stored_names(value, purpose)
        if not self.takes_any_field:
            data = self._stand_ins.without_undeclared(data, type(value), purpose)
        lacking = [bound for bound in self._bound_fields if bound.stored_name not in data]
        if lacking:
            with suppress(ValidationError):  # the receiver reports invalid data
                items = self._items_of(self.lift(plain(data), CALL))
                for bound, item in zip(self._bound_fields, items, strict=True):
                    if bound in lacking and item is not UNSET:
                        data[bound.stored_name] = bound.codec.lower(item, purpose)
        return data

    def _sends_declared_only(self, value: Any, purpose: Purpose) -> bool:
        """Whether a caller leaves out the keys of a stand-in that are no fields of ours.

        A converted timer must keep the fields of other releases. And the node must see the keys
        that a class forbids, or that are input for pydantic, such as aliases.
        """
        if (
            not purpose.is_call
            or purpose.call.is_converted
            or self.is_array
            or self._forbids_unknown
        ):
            return False
        if not models.is_validated(self.cls):
            return True
        return not self._is_model and self._stand_ins.has_all_fields(value)

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """Whether the data pass between Python processes, and have a renamed field at any depth."""
        # An array has no names, and Redis clients get the own names.
        if self.is_array or purpose.answer.is_shown or not (purpose.is_call or purpose.is_answer):
            return False
        return any(getattr(codec, "stored_names", None) for codec in self.walk(set()))

    # The fast path

    def fits(self, value: Any) -> bool:
        # With `has_more_than_fields`, the fields are not the whole value. A recursive value may
        # contain itself, and this check would then never end.
        if type(value) is not self._class or self.has_more_than_fields or self.is_recursive:
            return False

        if self._class is dict and len(value) != len(self._bound_fields):
            return False
        items = self._items_of(value)
        for at, bound in enumerate(self._bound_fields):
            if not bound.codec.fits(items[at]):
                return False
        return not self._has_attributes(value)

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        if not self.write_regular(self._head, value, out, purpose):
            Codec.write(self, value, out, purpose)

    def write_regular(self, head: bytes, value: Any, out: Writer, purpose: Purpose) -> bool:
        """Write an instance that has just the declared fields. Returns False for other values."""
        items = self._regular_items(value, purpose)
        if items is None:
            return False

        at = 0
        has_unset = self._is_model and self._has_unset(value, purpose)
        out.put_encoded(self._head_with_given(head) if has_unset else head)
        try:
            for at, bound in enumerate(self._bound_fields):
                out.put_encoded(bound.encoded_name)
                bound.codec.write(items[at], out, purpose)
        except ValidationError as error:
            raise prefix_path(error, f".{self._bound_fields[at].shown_name}") from None
        if has_unset:
            out.put(GIVEN)
            out.put(self._given(value))

        if purpose.is_strict or purpose.is_call or purpose.is_exact:
            self._check_whole(value, purpose)
        return True

    def _regular_items(self, value: Any, purpose: Purpose) -> list[Any] | None:
        """Return the values of the fields, or None if this value or purpose needs `lower`."""
        # Only `lower` limits the depth of recursion, and reports a record to `unknown_fields`.
        if (
            type(value) is not self._class
            or self.is_recursive
            or purpose.unknown_fields is not None
        ):
            return None
        # These need other entries than the prepared ones: shown data have the own names, a key
        # omits fields with `compare=False`, and a model in a call may add GIVEN.
        if purpose.answer.is_shown or purpose.is_key or (purpose.is_call and self._is_model):
            return None
        if self._class is dict and len(value) != len(self._names):
            return None
        if self._is_model and self.has_more_than_fields and own_attribute(value, EXTRA):
            return None

        items = self._items_of(value)
        if self.may_omit and not purpose.is_legacy:
            self.omit(value, items, purpose)
        for item in items:
            if item is UNSET:
                return None
        return items

    # For the codec of models to override

    def omit(self, value: Any, items: list[Any], purpose: Purpose) -> None:
        """Let a subclass leave fields out of the data, by setting them to UNSET in `items`.

        A model does so for a default that only means "not given", such as pydantic's MISSING.
        """

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        """Let a model's codec add its extra fields to `data`."""
