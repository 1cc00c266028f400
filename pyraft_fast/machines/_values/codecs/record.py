# cython: wraparound=False
"""The codec of records: dataclasses, attrs classes, structs, named tuples and typed dicts.

A record's data are a map of its fields. Named tuples, and msgspec structs with `array_like`, are
arrays instead. `model_codecs` has the subclasses for pydantic.

Data outlive the class that wrote them. So `lift` gives a missing field its default, and tolerates
*unknown* fields, which the class does not declare. A field may also be renamed:

    subject: Annotated[str, Stored(name="title")]

Its *stored name* is then "title", in the state and between Python processes. Redis clients use its
*own* or *shown* name, "subject".

An instance cannot hold unknown fields, but a write must not delete them. So a pass may have a
*carrier*: `lift` hands it each record's unknown fields with `lifted`, and `lower` calls its
`lowered`, which adds them to the record's new data.

A pass with `is_legacy` must store and refuse exactly as release 0.6 does, because nodes of that
release may be in the cluster. So it skips `omit` and `check_extras`.

Throughout, `entries` are a record's data by stored name, `fields` are its values by attribute, and
`items` are either of these in the order of declaration, with UNSET for an absent one.
"""

from __future__ import annotations

import copy
import sys
from collections import abc
from collections.abc import Callable
from typing import Any, Final

from msgspec import UNSET, ValidationError

from pyraft_fast._native._msgpack import Reader, Writer, new_writer
from pyraft_fast._native._records import values_in_order
from pyraft_fast.machines._values import models, notices, records
from pyraft_fast.machines._values.codecs.base import (
    SEQUENCES,
    Codec,
    prefix_path,
    unexpected,
)
from pyraft_fast.machines._values.plain import (
    descend,
    encode,
)
from pyraft_fast.machines._values.purpose import (
    Purpose,
)
from pyraft_fast.machines._values.pydantic_internals import EXTRA, FIELDS_SET

TAG: Final = "@type"  # names the class of a value in a union of dataclasses
GIVEN: Final = "@given"  # lists the fields that the caller has set in a pydantic model


class Slot:
    """A field of a record, with its codec and its names ready for the fast paths."""

    def __init__(self, field: Any, codec: Codec, is_positional: bool) -> None:
        self.field, self.codec = field, codec
        self.name = sys.intern(field.name)  # so that it is the very key in a `__dict__`
        self.stored_name = field.stored_name
        self.encoded_name = b"" if is_positional else encode(field.stored_name)
        self.shown_name = field.own_name or field.stored_name


class RecordCodec(Codec):
    """Converts the instances of one record class.

    `rebuild` makes an instance from a dict of its fields. It is None for a TypedDict, whose values
    are such dicts already.

    `TreeBuilder` creates the codec, sets its flags, and then calls `set_fields`. From then on, a
    value goes one of these ways:

        an instance of the class    `write_regular` if it can, or else `_lower_fields`
        a stand-in                  `lower_other`, which first matches its fields with ours
        stored data or an answer    `read_regular` if it can, or else `lift`
        an argument on a node       `lift_argument`, which lets the class's hook refuse it

    A model's *extras* are the undeclared fields that `extra="allow"` lets it hold. pydantic keeps
    them in the attribute EXTRA, and the names of the fields that are set in FIELDS_SET.
    """

    def __init__(self, cls: Any, rebuild: Callable[[dict[str, Any]], Any] | None) -> None:
        Codec.__init__(self)
        self.cls, self._rebuild = cls, rebuild
        self._class: Any = dict if issubclass(cls, dict) else cls  # of the values
        self._is_model = models.is_model(cls)
        self.takes_any_field = self._is_model and cls.model_config.get("extra") == "allow"
        config = getattr(cls, "__struct_config__", None)
        self._forbids_unknown = bool(config and config.forbid_unknown_fields)

        # `TreeBuilder` sets the tag of a struct, these four flags, and the hook `post_init`. With
        # `has_custom_output`, the class decides which fields Redis clients see, as by a serializer
        # or `omit_defaults`. `has_extras` marks a model that needs `lift_extras` after its fields
        # are set: it allows extras, or has `use_enum_values`, private attributes or a hook.
        self.tag: dict[str, Any] = {}
        self.is_array = self.is_recursive = self.has_custom_output = self.has_extras = False
        self.unstorable_reason: str | None = None  # set if a field could not get a codec
        self.may_omit = False  # whether a subclass needs `omit` to be called

        self._takes_init_vars = records.takes_init_vars(cls)
        self.post_init: Any = None
        # These raise for an instance that would not come back from its fields alone.
        self.checks = records.checks_of(cls, rebuild)
        self._has_fields_in_dict = records.has_fields_in_dict(cls)
        self.set_fields([])

    def set_fields(self, fields: list[tuple[Any, Codec]]) -> None:
        """Set the fields. This is a separate step, since they may refer to this very codec."""
        self.fields = [(field, codec.bare) for field, codec in fields]
        self._slots = [Slot(field, codec, self.is_array) for field, codec in fields]
        self._names = tuple([slot.name for slot in self._slots])
        self._head = self.head_with(self.tag)
        self._known = {TAG, GIVEN, *self.tag, *[field.stored_name for field, _ in fields]}
        self._blank = dict.fromkeys(self._names)  # copied for each new dict of fields
        self._is_renamed = [*self._blank] != [field.stored_name for field, _ in fields]
        # The stored names of the renamed fields, by their own names.
        self.stored_names = {
            field.own_name: field.stored_name for field, _ in fields if field.own_name
        }

    def head_with(self, tag: dict[str, Any]) -> bytes:
        """The msgpack that comes before the first field."""
        out = new_writer(encode, False)
        if self.is_array:
            out.begin_array(len(tag) + len(self._slots))
        else:
            out.begin_map(len(tag) + len(self._slots))
        for name, value in tag.items():
            if not self.is_array:
                out.put(name)
            out.put(value)
        return out.finish()

    def children(self) -> abc.Iterable[Codec]:
        return [codec for _, codec in self.fields]

    def lower(self, value: Any, purpose: Purpose) -> Any:
        # Compiled calls have no recursion limit. `descend` supplies one, so that a value that
        # contains itself raises an error and does not overflow the stack.
        if type(value) is not self._class or (purpose.is_shown and self.has_custom_output):
            return descend(getattr(self, "lower_other"), value, purpose)  # noqa: B009 - it is cpdef
        if self.is_recursive:
            return descend(self.lower_fields, value, purpose)
        return self._lower_fields(value, purpose)

    def lower_other(self, value: Any, purpose: Purpose) -> Any:
        """Lower a stand-in for the declared class: a dict, a tuple, or another kind of record.

        An instance of a subclass is refused, except in an answer, since it would lose its class.
        One of the class itself comes here only to be shown with `has_custom_output`. We pass it on
        unchanged, for the encoder to write, unless `PydanticCodec` has asked pydantic instead.
        """
        if not purpose.is_answer and self.cls in type(value).__mro__:
            name, base = type(value).__name__, self.cls.__name__
            raise TypeError(f"{name} would come back as {base}: declare `{base} | {name}`")

        given = type(value)
        is_record = not isinstance(value, dict) and models.is_record(given)
        is_named = is_record or isinstance(value, dict)
        # The base class knows nothing of fields, so we lower those first where it matters: for a
        # dict or record that is being stored, for a tuple whose positions must match ours, and for
        # a value that is sent to a process that expects the stored names.
        if purpose.is_strict and is_named and not (self.is_array or isinstance(value, tuple)):
            value = self._lower_by_name(value, purpose)
        elif self.is_array and isinstance(value, tuple) and type(value) is not self.cls:
            value = self._lower_by_position(value, purpose)
        elif is_named and self.takes_stored_names(purpose):
            value = self._lower_to_stored_names(value, purpose)

        data = Codec.lower_other(self, value, purpose)
        if is_record and purpose.warns and self._class is not dict:
            notices.warn_other_class(given, self.cls)
        return data

    def takes_stored_names(self, purpose: Purpose) -> bool:
        """Whether the data pass between Python processes, and have a renamed field at any depth."""
        # An array has no names, and Redis clients get the own names.
        if self.is_array or purpose.is_shown or not (purpose.is_call or purpose.is_answer):
            return False
        return any(getattr(codec, "stored_names", None) for codec in self.walk(set()))

    def _lower_to_stored_names(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Lower a stand-in for sending, with each field under its stored name.

        The receiver cannot do the renaming. If `fee` is stored as "fee_cents", it must assume that
        a "fee" in the data is an older field that has been removed.
        """
        entries = records.fields_in(value)
        entries = self._with_stored_names(
            entries if isinstance(value, dict) else self.tag | entries
        )
        for slot in self._slots:
            if slot.stored_name in entries:
                entries[slot.stored_name] = slot.codec.lower(entries[slot.stored_name], purpose)
        return entries

    def _lower_by_position(self, value: Any, purpose: Purpose) -> tuple[Any, ...]:
        """Lower a tuple that stands in for a record that is stored as an array.

        Raises TypeError for a named tuple that has our fields in other positions, since
        `(lon, lat)` would come back as `(lat, lon)`.
        """
        for name, own in zip(getattr(value, "_fields", ()), self._names, strict=False):
            if name != own and (name in self._names or own in value._fields):
                raise TypeError(
                    f"this {type(value).__name__} has {name!r}, where the declared "
                    f"{self.cls.__name__} has {own!r}: make one of the declared class from it"
                )

        if self.tag:  # the data begin with the tag, so the positions are not those of the fields
            return tuple(value)
        pairs = zip(self._slots, value, strict=False)
        items = [slot.codec.lower(item, purpose) for slot, item in pairs]
        return (*items, *value[len(items) :])

    def _lower_by_name(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Lower the fields of a dict or of another class, such as an earlier version of this one.

        Raises TypeError if it has a field that we lack and also lacks one of ours. That suggests a
        typo or a rename, after which a default would silently replace the real value. A model with
        `has_extras` is exempt, since it may hold more than its declared fields.
        """
        entries = records.fields_in(value)
        unused = {*entries} - {*self.tag, TAG}

        # A migration may set a new field on an instance of the old class, as in `old.due = 5`.
        if hasattr(value, "__dict__") and not isinstance(value, dict):
            added = records.own_attributes(value) - entries.keys()
            for slot in self._slots:
                if slot.name in added and slot.stored_name not in entries:
                    entries[slot.stored_name] = getattr(value, slot.name)
                    unused.add(slot.stored_name)

        lacking = []
        for slot in self._slots:
            names = unused & {slot.stored_name, slot.shown_name}
            if not names:
                lacking.append(slot.name)
            unused -= names
            try:
                entries |= {name: slot.codec.lower(entries[name], purpose) for name in names}
            except ValidationError as error:
                raise prefix_path(error, f".{slot.shown_name}") from None

        if unused and lacking and not self.has_extras:
            raise TypeError(
                f"this {type(value).__name__} has {min(unused, key=str)!r}, where the declared "
                f"{self.cls.__name__} has {lacking[0]!r}: make one of the declared class from it"
            )
        return entries

    def lower_fields(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value of the declared class. Unlike `_lower_fields`, Python can call this."""
        return self._lower_fields(value, purpose)

    def _lower_fields(self, value: Any, purpose: Purpose) -> Any:
        data = self.tag.copy()
        items = self._items_of(value)
        is_short = False  # a field is absent that is required, or has a default
        if self.may_omit and not purpose.is_legacy:
            self.omit(value, items, purpose)

        for at, slot in enumerate(self._slots):
            if items[at] is UNSET:
                is_short = is_short or slot.field.has_default or _is_required(slot.field, purpose)
                continue
            # Keys that differ only in a field with `compare=False` are equal, and need equal data.
            if purpose.is_key and not slot.field.is_compared:
                continue
            name = slot.shown_name if purpose.is_shown else slot.stored_name
            try:
                data[name] = slot.codec.lower(items[at], purpose)
            except ValidationError as error:
                raise prefix_path(error, f".{slot.shown_name}") from None

        if purpose.is_strict or purpose.is_call:
            self._check_whole(value, purpose)
        if self.has_extras or (self._is_model and purpose.is_call):
            self.lower_extras(value, data, purpose)

        # A stored record must not depend on defaults, which a later release may change. A round
        # trip fills them in, or raises if a required field is absent.
        if is_short and purpose.is_strict:
            return Codec.lower_other(self, data, purpose)

        if purpose.carrier is not None:
            purpose.carrier.lowered(self, value, data)
        return tuple(data.values()) if self.is_array else data

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        if not self.write_regular(self._head, value, out, purpose):
            Codec.write(self, value, out, purpose)

    def write_regular(self, head: bytes, value: Any, out: Writer, purpose: Purpose) -> bool:
        """Write an instance that has just the declared fields. Returns False for other values."""
        items = self._regular_items(value, purpose)
        if items is None:
            return False

        at = 0
        out.put_encoded(head)
        try:
            for at, slot in enumerate(self._slots):
                out.put_encoded(slot.encoded_name)
                slot.codec.write(items[at], out, purpose)
        except ValidationError as error:
            raise prefix_path(error, f".{self._slots[at].shown_name}") from None

        if purpose.is_strict or purpose.is_call:
            self._check_whole(value, purpose)
        return True

    def _regular_items(self, value: Any, purpose: Purpose) -> list[Any] | None:
        """Return the values of the fields, or None if this value or purpose needs `lower`."""
        # Only `lower` limits the depth of recursion, and reports a record to the carrier.
        if type(value) is not self._class or self.is_recursive or purpose.carrier is not None:
            return None
        # These need other entries than the prepared ones: shown data have the own names, a key
        # omits fields with `compare=False`, and a model in a call may add GIVEN.
        if purpose.is_shown or purpose.is_key or (purpose.is_call and self._is_model):
            return None
        if self.has_extras and getattr(value, EXTRA):
            return None

        items = self._items_of(value)
        if self.may_omit and not purpose.is_legacy:
            self.omit(value, items, purpose)
        for item in items:
            if item is UNSET:
                return None
        return items

    def read(self, source: Reader, purpose: Purpose) -> Any:
        record = self.read_regular(self._head, source, purpose)
        return Codec.read(self, source, purpose) if record is None else record

    def read_regular(self, head: bytes, source: Reader, purpose: Purpose) -> Any:
        """Read data that have just the declared fields, in order. Returns None for other data.

        In that case the reader stays where it was. `head` is a result of `head_with`.
        """
        # Only `lift` reports a record to the carrier, and checks a new value or an argument. A
        # recursive type is left to it too, since nothing here limits the depth of compiled calls.
        if self.is_recursive or purpose.carrier is not None or purpose.is_strict or purpose.is_call:
            return None
        start = source.position
        if not source.take_if(head):
            return None

        fields = self._blank.copy()
        try:
            for slot in self._slots:
                if not source.take_if(slot.encoded_name):
                    source.rewind(start)
                    return None
                fields[slot.name] = slot.codec.read(source, purpose)
        except ValidationError as error:
            raise prefix_path(error, f".{slot.stored_name}") from None

        record = fields if self._rebuild is None else self._rebuild(fields)
        return self.lift_extras(record, {}) if self.has_extras else record

    def _check_whole(self, value: Any, purpose: Purpose) -> None:
        """Refuse a record that would come back changed."""
        if purpose.is_strict:
            if self.unstorable_reason is not None:
                raise ValidationError(self.unstorable_reason)
            for check in self.checks:
                check(value)
        if self._is_model and getattr(value, EXTRA) and not purpose.is_legacy:
            self.check_extras(getattr(value, EXTRA))

    def check_extras(self, extras: dict[str, Any]) -> None:
        """Raise TypeError for a model's extra field that would be lost, or overwrite a real one."""
        for name in extras:
            if not self.takes_any_field:
                raise TypeError(f'{self.cls.__name__} needs extra="allow" to keep {name!r}')
            if name in self._known or name in self._blank:
                raise TypeError(f"this {self.cls.__name__} has {name!r} twice, once as an extra")

    def omit(self, value: Any, items: list[Any], purpose: Purpose) -> None:
        """Let a subclass leave fields out of the data, by setting them to UNSET in `items`.

        A model does so for a default that only means "not given", such as pydantic's MISSING.
        """

    def fits(self, value: Any) -> bool:
        # With `has_extras`, the fields are not the whole value. A recursive value may contain
        # itself, and this check would then never end.
        if type(value) is not self._class or self.has_extras or self.is_recursive:
            return False

        # A decoded model has all its fields set, so one with unset fields would not come back as it
        # is.
        if self._is_model and len(getattr(value, FIELDS_SET)) != len(self._slots):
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
        if self._has_fields_in_dict:
            # This gives None unless the dict has exactly these keys, in this order.
            items = values_in_order(value.__dict__, self._names)
            if items is not None:
                return items
        if not (self._is_model or self._class is dict):
            return [getattr(value, slot.name, UNSET) for slot in self._slots]
        entries = value.__dict__ if self._is_model else value
        items = values_in_order(entries, self._names)  # quicker than looking them up
        return [entries.get(name, UNSET) for name in self._names] if items is None else items

    def lower_extras(self, value: Any, data: dict[str, Any], purpose: Purpose) -> None:
        """Let a model's codec add to `data`: extra fields, and the list of those that are set."""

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
            count = len(self.tag) + len(self._slots)
            return dict(enumerate(data[count:], count))
        return {} if self.takes_any_field else self.undeclared_in(data)

    def undeclared_in(self, data: dict[str, Any]) -> dict[Any, Any]:
        """Return the entries that the class does not declare, even if it allows extra fields."""
        return {name: item for name, item in data.items() if name not in self._known}

    def lift(self, data: Any, purpose: Purpose) -> Any:
        if purpose.is_argument:
            return self.lift_argument(data, purpose)

        fields = self._lift_fields(data, purpose)
        record = fields if self._rebuild is None else self._rebuild(fields)
        if purpose.is_strict and self.post_init is not None:
            # A msgspec struct cannot be made without running its hook, so a value that the hook
            # refuses would raise in the constructor at each load. This runs the hook on a copy, and
            # does nothing for other records.
            records.check_struct(record)

        if purpose.carrier is not None:
            # `fields is data` only if the data have exactly our fields, and so no unknown ones.
            purpose.carrier.lifted(self, record, {} if fields is data else self.unknown_in(data))
        # In a call, even a model without extras must learn from GIVEN which fields are set.
        return self.lift_extras(record, data) if self.has_extras or purpose.is_call else record

    def lift_argument(self, data: Any, purpose: Purpose) -> Any:
        """Lift a command's argument, and check its tag, its unknown fields and its hook.

        The codec of models overrides this, so there are no extras to restore here.
        """
        record = self.make(self._lift_fields(data, purpose))
        entries = self.by_name(data)
        if purpose.is_text:
            # This warns only for an attrs class with converters, which we do not run.
            notices.warn_unconverted(self.cls)

        for name, tag in self.tag.items():
            if entries.get(name, tag) != tag:
                raise ValidationError(f"Invalid value {entries[name]!r:.100} - at `$.{name}`")
        if self._forbids_unknown:
            known = {*self.tag, *self.stored_names, *[slot.stored_name for slot in self._slots]}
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
            self.post_init(record if purpose.is_text else copy.deepcopy(record))
        elif purpose.is_text:  # a Python caller's `InitVar` is gone once its hook has run
            self.post_init(record, *records.init_vars_in(self.cls, data))

    def lift_extras(self, record: Any, data: dict[str, Any]) -> Any:
        """Let a model's codec restore extra fields and private attributes. Returns the record."""
        return record

    def make(self, fields: dict[str, Any]) -> Any:
        """An instance that takes over these fields."""
        return fields if self._rebuild is None else self._rebuild(fields)

    def lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        """Return the values of the fields by attribute, with defaults for those that are absent."""
        return self._lift_fields(data, purpose)

    def _lift_fields(self, data: Any, purpose: Purpose) -> dict[str, Any]:
        entries = data if type(data) is dict and not self.is_array else self.by_name(data)

        # Stored data were decoded for this pass alone. So if their keys are exactly our attributes,
        # in order, we save a dict: `fields` is then `entries` itself, and is lifted in place.
        may_keep = purpose.is_stored and not self._is_renamed
        # Only a stand-in that is being stored, or a Redis client's JSON, may use the own names. In
        # other data, such a name belongs to an older field that has been removed.
        if self.stored_names and (purpose.is_strict or purpose.is_text):
            entries = self._with_stored_names(entries, purpose.is_text)
        fields = entries
        items = values_in_order(entries, self._names) if may_keep else None
        if items is None:
            fields = self._blank.copy()
            items = [entries.get(slot.stored_name, UNSET) for slot in self._slots]

        known = len(self.tag)
        for at, slot in enumerate(self._slots):
            if items[at] is UNSET:
                _fill_default(fields, slot.field, purpose)
                continue
            try:
                value = slot.codec.lift(items[at], purpose)
            except ValidationError as error:
                raise prefix_path(error, f".{slot.stored_name}") from None
            if value is not items[at] or fields is not entries:
                fields[slot.name] = value
            known += 1

        # Entries that are left over are unknown fields, unless they are our own two markers.
        if len(data) > known and purpose.takes_notes and not self.takes_any_field:
            purpose.has_unknown |= len(data) > known + (TAG in entries) + (GIVEN in entries)
        return fields

    def _with_stored_names(self, entries: dict[str, Any], is_text: bool = False) -> dict[str, Any]:
        """Translate the class's own names, which JSON or a stand-in dict may use, to stored ones.

        Redis clients always use the own names. Other entries are translated only if one of their
        keys cannot be a stored name, since they may have been translated already. Suppose `net` is
        stored as "price", and a new `price` as "gross". A key "net" then proves that the entries
        have the own names, whereas "price" could be either kind of name.
        """
        taken = {slot.stored_name for slot in self._slots}
        if not (is_text or entries.keys() & (self.stored_names.keys() - taken)):
            return entries
        return {self.stored_names.get(name, name): item for name, item in entries.items()}


def _is_required(field: records.RecordField, purpose: Purpose) -> bool:
    """Whether data must have a field. Release 0.6 also requires some `NotRequired` keys."""
    return field.is_required or (purpose.is_legacy and field.was_required)


def _fill_default(fields: dict[str, Any], field: records.RecordField, purpose: Purpose) -> None:
    """Give a field that the data lack its default. Raises ValidationError if it is required."""
    if purpose.takes_notes:
        purpose.lacks_default |= field.has_default
        purpose.lacks_generated |= field.is_generated

    # A pass with `is_probe` only asks whether the program's factory would run. The note above is
    # its answer, and the error stops the pass before the factory is called.
    if _is_required(field, purpose) or (field.is_generated and purpose.is_probe):
        raise ValidationError(f"Object missing required field `{field.stored_name}`")
    if purpose.is_answer and field.has_default:
        notices.warn_lacking(field.name)

    # `Stored(missing=...)` is meant for data from before the field existed. A Redis client that
    # leaves the field out is making a new record, so it gets the default if there is one.
    # `field.default` is None or a function, which makes the default from the earlier fields.
    if field.missing is not UNSET and not (purpose.is_text and field.default):
        fields[field.name] = copy.deepcopy(field.missing)
    elif field.default is None:  # a TypedDict's optional key, which stays absent
        del fields[field.name]
    else:
        fields[field.name] = field.default(fields)
