"""Matches the fields of a stand-in with those of the declared record class.

Where an `Order` is declared, a program may pass a dict, a tuple, or a `v1.Order` from before a
migration. Such a value is a *stand-in*. We lower each of its fields with the codec of the declared
field, and refuse it if the two seem not to match. `RecordCodec.lower_other` chooses the method, and
goes on with its result.

A renamed field has two names. In `subject: Annotated[str, Stored(name="title")]`, "title" is the
*stored name*, for the state and other Python processes. Programs and Redis clients use the *own* or
*shown* name, "subject".
"""

from typing import Any

from msgspec import ValidationError

from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.codecs.base import GIVEN, TAG, Codec, prefix_path
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.records import class_behaviour, record_fields


class StandIns:
    """Lowers the stand-ins for `cls`. `tag` is empty, unless that is a tagged msgspec struct."""

    def __init__(
        self,
        cls: type,
        fields: list[tuple[record_fields.RecordField, Codec]],
        tag: dict[str, Any],
        has_more_than_fields: bool,
        takes_any_field: bool,
    ) -> None:
        self.cls = cls
        self.tag = tag
        self.has_more_than_fields = has_more_than_fields
        self.takes_any_field = takes_any_field
        self._fields = fields
        self._names = [field.name for field, _ in fields]
        # The stored names of the renamed fields, by their own names.
        self.stored_names = {
            field.own_name: field.stored_name for field, _ in fields if field.own_name
        }

    def lower_by_name(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Lower the fields of a dict or of another class, such as an earlier version of this one.

        Raises TypeError if it has a field that we lack and also lacks one of ours. That suggests a
        typo or a rename, after which a default would silently replace the real value. A model with
        `has_more_than_fields` is exempt, since it may hold more than its declared fields.
        """
        entries = record_fields.fields_in(value)
        # The stand-in's fields that none of ours has matched yet. A tag is not a field.
        unused = {*entries} - {*self.tag, TAG}

        # A migration may set a new field on an instance of the old class, as in `old.due = 5`.
        if hasattr(value, "__dict__") and not isinstance(value, dict):
            added = record_fields.own_attributes(value) - entries.keys()
            for field, _ in self._fields:
                if field.name in added and field.stored_name not in entries:
                    entries[field.stored_name] = getattr(value, field.name)
                    unused.add(field.stored_name)

        lacking = []
        for field, codec in self._fields:
            names = unused & {field.stored_name, field.shown_name}
            if not names:
                lacking.append(field.name)
            unused -= names
            try:
                entries |= {name: codec.lower(entries[name], purpose) for name in names}
            except ValidationError as error:
                raise prefix_path(error, f".{field.shown_name}") from None

        if unused and lacking and not self.has_more_than_fields:
            raise TypeError(
                f"this {type(value).__name__} has {min(unused, key=str)!r}, where the declared "
                f"{self.cls.__name__} has {lacking[0]!r}: make one of the declared class from it"
            )
        if unused and purpose.is_exact and not self.takes_any_field:
            self._check_unused(type(value), unused, purpose)
        return entries

    def _check_unused(self, given: type, names: set[Any], purpose: Purpose) -> None:
        """Refuse to drop a stand-in's fields, unless a later version of its class has done so."""
        if not class_behaviour.are_namesakes(given, self.cls):
            losses.check_undeclared(self.cls, names - {GIVEN}, purpose)

    def lower_by_position(self, value: Any, purpose: Purpose) -> tuple[Any, ...]:
        """Lower a tuple that stands in for a record that is stored as an array.

        Raises TypeError for a named tuple that has our fields in other positions, since
        `(lon, lat)` would come back as `(lat, lon)`.
        """
        for name, declared in zip(getattr(value, "_fields", ()), self._names, strict=False):
            if name != declared and (name in self._names or declared in value._fields):
                raise TypeError(
                    f"this {type(value).__name__} has {name!r}, where the declared "
                    f"{self.cls.__name__} has {declared!r}: make one of the declared class from it"
                )

        if self.tag:  # the data begin with the tag, so the positions are not those of the fields
            return tuple(value)
        if purpose.is_exact and len(value) > len(self._fields):
            names = getattr(value, "_fields", range(len(value)))[len(self._fields) :]
            self._check_unused(type(value), {*names}, purpose)
        pairs = zip(self._fields, value, strict=False)
        items = [codec.lower(item, purpose) for (_, codec), item in pairs]
        return (*items, *value[len(items) :])

    def lower_to_stored_names(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Lower a stand-in for sending, with each field under its stored name.

        The receiver cannot do the renaming. If `fee` is stored as "fee_cents", it must assume that
        a "fee" in the data is an older field that has been removed.
        """
        entries = record_fields.fields_in(value)
        entries = self.with_stored_names(entries if isinstance(value, dict) else self.tag | entries)
        for field, codec in self._fields:
            if field.stored_name in entries:
                entries[field.stored_name] = codec.lower(entries[field.stored_name], purpose)
        return entries

    def has_all_fields(self, value: Any) -> bool:
        """Whether a stand-in has each of our fields under its stored name."""
        return {field.stored_name for field, _ in self._fields} <= record_fields.fields_in(
            value
        ).keys()

    def lower_inner_records(self, value: Any, purpose: Purpose) -> dict[Any, Any]:
        """Lower only those fields of a stand-in that hold records, which may be stand-ins too."""
        entries = record_fields.fields_in(value)
        for field, codec in self._fields:
            has_records = any(hasattr(inner, "stored_names") for inner in codec.walk(set()))
            if has_records and field.stored_name in entries:
                entries[field.stored_name] = codec.lower(entries[field.stored_name], purpose)
        return entries if isinstance(value, dict) else self.tag | entries

    def without_undeclared(self, value: Any, given: type, purpose: Purpose) -> dict[Any, Any]:
        """Return a stand-in's entries, without those that are no fields of ours and may be lost."""
        entries = record_fields.fields_in(value)
        declared = {TAG, *self.tag, *(field.stored_name for field, _ in self._fields)}
        if purpose.is_exact:
            self._check_unused(given, entries.keys() - declared, purpose)
        return {name: item for name, item in entries.items() if name in declared}

    def with_stored_names(self, entries: dict[str, Any], is_text: bool = False) -> dict[str, Any]:
        """Translate the class's own names, which JSON or a stand-in dict may use, to stored ones.

        Redis clients always use the own names. Other entries are translated only if one of their
        keys cannot be a stored name, since they may have been translated already. Suppose `net` is
        stored as "price", and a new `price` as "gross". A key "net" then proves that the entries
        have the own names, whereas "price" could be either kind of name.
        """
        taken = {field.stored_name for field, _ in self._fields}
        if not (is_text or entries.keys() & (self.stored_names.keys() - taken)):
            return entries
        return {self.stored_names.get(name, name): item for name, item in entries.items()}
