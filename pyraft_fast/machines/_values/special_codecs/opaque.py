"""The codec of types that only pydantic knows, such as `Path`, `HttpUrl` or a custom class.

We cannot see inside such an *opaque* type, so pydantic writes and reads it as a whole. Two of
our promises need extra work then. Stored values are read back, to prove them unchanged. And if
the type has records inside, we search its data for fields of other releases, which pydantic would
drop. `purpose.unknown_fields` holds those between loading and storing.

`find_records` does that search, and yields a codec, the data and the object of each record. A key
counts as unknown if this release does not write it for the same value.

A pass with `is_legacy` must store and refuse exactly as release 0.6 does. So it has weaker checks,
does not make a list of an `Iterable` before writing it, and leaves reading an enum to pydantic.
"""

import contextlib
from collections.abc import Generator, Iterable, Iterator
from enum import Enum
from typing import Any, Final, get_args, get_origin

from msgspec import ValidationError

from pyraft_fast._output.redaction import MASK
from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.data.plain import plain
from pyraft_fast.machines._values.purpose import Purpose, UnknownFieldsKeeper
from pyraft_fast.machines._values.pydantic_classes import models, validation
from pyraft_fast.machines._values.pydantic_classes.immutable import is_immutable
from pyraft_fast.machines._values.records.equality import is_comparable, is_same
from pyraft_fast.machines._values.records.iterators import listed
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.special_codecs.records_in_opaque import OpaqueRecord, find_records

RECORD_SCHEMAS: Final = ("model", "dataclass", "typed-dict")
# The occurrences of one unknown field: the data of each record that has it, and its value there.
type Occurrences = list[tuple[dict[str, Any], Any]]


class Opaque(PseudoScalar):
    """A type that only pydantic knows, such as `Path`. It is stored as pydantic's JSON data.

    Its serializer runs at every store, and its validator at every load. Either may change a value,
    as by writing a password as asterisks. So a value for the state or for Python code is read back,
    and refused if it differs, unless it is raw input (see `_is_input_for`). Keys and answers to
    Redis clients are not checked.
    """

    def __init__(self, cls: Any, is_optional: bool = False) -> None:
        super().__init__(cls, is_optional)
        self._adapter = models.shared_adapter(cls)

        # pydantic writes `Literal[Kind.SOLO]` as the member's value, but does not read that.
        self._literals = {repr(arg.value): arg for arg in get_args(cls) if isinstance(arg, Enum)}
        # Nor does it read the member Decimal("0.19") of an enum from "0.19".
        self._enum_members: dict[str, Enum] = {}
        if isinstance(cls, type) and issubclass(cls, Enum):
            with contextlib.suppress(TypeError):
                self._enum_members = {repr(self.written(member)): member for member in cls}

        self._is_iterable = (get_origin(cls) or cls) is Iterable

        # A class that defines a hash is meant to be immutable. `Json` defines one, but its values
        # are lists and dicts.
        has_hash = cls.__hash__ not in (None, object.__hash__)
        self.is_mutable = not (has_hash and isinstance(cls, type)) or cls.__name__ == "Json"
        # A class with a hash can be a key, but a write may still change it in place, unless it is
        # known to be immutable, as `Path` is. This flag makes a transaction encode such a value
        # again, to look for changes.
        self.is_mutable_hashable = not (self.is_mutable or is_immutable(cls))

        # pydantic's schema tells us whether there are records or iterators inside.
        nodes = [*models.schema_nodes(self._adapter.core_schema)]
        types = [node.get("type") for node in nodes]
        records = [node for node in nodes if node.get("type") in RECORD_SCHEMAS]
        self.classes: set[type] = {record.get("cls", dict) for record in records}
        self.has_records = bool(records)
        self.is_compared = False  # whether the catalog describes those; release 0.11 does not
        self._has_typed_dicts = "typed-dict" in types
        self.has_iterators = "generator" in types
        # pydantic reads both of these types as iterators. `_value_of` makes a list only of an
        # `Iterable`.
        self._is_iterator = self._is_iterable or (get_origin(cls) or cls) is Generator

    def or_none(self) -> Opaque:
        return Opaque(self.cls, True)

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if value is None and self.is_optional:
            return None
        if self._is_iterable and not purpose.is_legacy:
            # Writing would use up an iterator, and `_check` needs the items again.
            value = listed(value)

        data = self._data_of(value, purpose)
        if purpose.is_legacy:
            self._check_as_legacy(value, data, purpose)
        elif purpose.is_stored:
            self._check(value, data, purpose)
        elif not (
            purpose.answer.is_shown or purpose.is_key
        ):  # an argument, or an answer for Python
            with contextlib.suppress(ValidationError):  # the receiver reports invalid data
                self._check(value, data, purpose)

        if self.has_records and purpose.unknown_fields is not None:
            return self._with_unknown(value, data, purpose.unknown_fields, purpose)
        return data

    def _with_unknown(
        self, value: Any, data: Any, keeper: UnknownFieldsKeeper, purpose: Purpose
    ) -> Any:
        """Return the data with the unknown fields put back, except those that change the value.

        Suppose that `title` was renamed, and a validator copies an old `title` into `subject`.
        `title` looks unknown, since pydantic does not write it. If we kept it, each load would
        overwrite the current `subject` with it.
        """
        # `lowered` adds the fields to this copy. `data` stays as pydantic has written it, so
        # `unknown_in` returns just the additions.
        extended = plain(data)
        added: dict[tuple[type, str], Occurrences] = {}  # by class and name
        for codec, fields, record in find_records(extended, data, value, self._has_typed_dicts):
            keeper.lowered(codec, record, fields)
            for name, item in codec.unknown_in(fields).items():
                added.setdefault((codec.cls, name), []).append((fields, item))
        if not added:
            return data

        expected = self._value_of(plain(data), purpose)
        if self._reads_as(extended, expected, purpose):
            return extended

        # Some field changes the value. To find it, take all out, and put them back one by one.
        for (_, name), occurrences in added.items():
            _remove_field(name, occurrences)
        for (_, name), occurrences in added.items():
            for fields, item in occurrences:
                fields[name] = item
            if not self._reads_as(extended, expected, purpose):
                _remove_field(name, occurrences)
        return extended

    def _reads_as(self, data: Any, expected: Any, purpose: Purpose) -> bool:
        """Whether pydantic makes the value `expected` of these data."""
        try:
            return is_same(expected, self._value_of(plain(data), purpose))
        except ValidationError, KeyError:  # a validator may expect two old fields together
            return False

    def records_in(self, data: Any, value: Any) -> Iterator[tuple[OpaqueRecord, Any, Any]]:
        """The codec, data and object of each record in a value that was read from these data."""
        return find_records(data, self._rewritten(data, value), value, self._has_typed_dicts)

    def _rewritten(self, data: Any, value: Any) -> Any:
        """The data as this release writes them, or None if it cannot."""
        try:
            # Writing would use up the iterators in `value`, which the program still needs. So we
            # read a second value from the data, and write that.
            return self.written(self._validated(plain(data)) if self.has_iterators else value)
        except TypeError, ValidationError:
            return None

    def _data_of(self, value: Any, purpose: Purpose) -> Any:
        """Return a value's data. Secrets are in the clear, unless an operator inspects them."""
        if hasattr(value, "get_secret_value"):  # pydantic would write asterisks
            return MASK if purpose.answer.is_masked else plain(value.get_secret_value())
        # This is raw input, such as the text of an `HttpUrl`, which is data already.
        if type(value) is str and self.is_string:
            return value
        return self.written(value, purpose.answer.is_shown)

    def written(self, value: Any, is_shown: bool = False, only_set: bool = False) -> Any:
        """pydantic's JSON data for a value, without any check. Raises TypeError.

        With `is_shown` the data need not be readable again, so they include computed fields.
        `only_set` leaves out a model's unset fields, so that an argument arrives with them unset.
        """
        try:
            return self._adapter.dump_python(
                value,
                mode="json",
                by_alias=True,
                round_trip=not is_shown,
                exclude_unset=only_set,
                warnings=False,
            )
        except ValueError as error:
            raise TypeError(str(error)) from None

    def _check(self, value: Any, data: Any, purpose: Purpose) -> None:
        """Raise TypeError unless the data give the value back."""
        back = self._value_of(plain(data), purpose)  # on a copy, which a validator may change
        if is_same(value, back):
            if purpose.is_exact:
                losses.check_zone(value, back)
            return

        # Raw input may change once, as it is parsed. The result must then survive a round trip.
        if self._is_input_for(value, back, purpose):
            again = self._value_of(self._data_of(back, purpose), purpose)
            if is_same(back, again):
                return

        # In a list or a dict, each secret or model would get a codec of ours, which preserves it.
        advice = ": declare a list or a dict" if _has_lossy_elements(self.cls) else ""
        raise _changed(value, back, advice)

    def _is_input_for(self, value: Any, back: Any, purpose: Purpose) -> bool:
        """Whether a value has yet to be parsed, like a text for an `HttpUrl`."""
        has_other_class = self.is_string and type(value) is not type(back)
        if has_other_class and isinstance(self._data_of(value, purpose), str | bytes):
            return True
        # The state accepts no other raw input. Arguments and answers may be any plain data: with
        # `may_parse`, those may come back as another class, as "/srv" does for a `Path`.
        if purpose.is_stored:
            return False
        return type(value) is str or is_same(value, back, may_parse=True)

    def _check_as_legacy(self, value: Any, data: Any, purpose: Purpose) -> None:
        """Refuse what release 0.6 refuses, which compares no texts and no secrets."""
        if hasattr(value, "get_secret_value") or (self.is_string and type(data) is str):
            if purpose.is_strict:
                self._value_of(data, purpose)
        elif purpose.is_stored:
            back = self._value_of(data, purpose)
            if is_comparable(value) and back != value and back == back:  # not NaN
                raise _changed(value, back)

    def lift(self, data: Any, purpose: Purpose) -> Any:
        value = self._value_of(data, purpose)
        if self.has_records and purpose.takes_notes:
            self._note_unknown(data, value, purpose)
        return value

    def _note_unknown(self, data: Any, value: Any, purpose: Purpose) -> None:
        """Tell the purpose of the fields that the data have, and this release would not write."""
        written = self._rewritten(data, value)
        # Equal data have no unknown fields. `unknown_fields` must learn of their records all the
        # same, or it would take them for new ones, which may inherit the unknown fields of others.
        if purpose.unknown_fields is None and written == data:
            return
        for codec, fields, record in find_records(data, written, value, self._has_typed_dicts):
            unknown = codec.unknown_in(fields)
            if unknown:
                purpose.note_unknown()
            if purpose.unknown_fields is not None:
                purpose.unknown_fields.lifted(codec, record, unknown)

    def _value_of(self, data: Any, purpose: Purpose) -> Any:
        """Return the value that data stand for, without taking notes. Raises ValidationError."""
        if self._enum_members and not purpose.is_legacy and repr(data) in self._enum_members:
            return self._enum_members[repr(data)]
        value = self._validated(data)
        if self._is_iterable and value is not None:  # a loop would use up pydantic's iterator
            return validation.run_validator(list, value)
        return value

    def _validated(self, data: Any) -> Any:
        """Let pydantic read data: as Python objects if it can, and otherwise as JSON."""
        if data is None and self.is_optional:
            return None
        if self._literals and repr(data) in self._literals:
            return self._literals[repr(data)]

        # A Redis client sends a container as JSON text. But `[a]` may also be a real string,
        # such as a path, so we first try the text as it is.
        is_json = type(data) is str and data.startswith(("[", "{"))
        if not (is_json and self._is_iterator):  # pydantic would iterate over its characters
            # A validator may raise anything for unexpected input.
            with contextlib.suppress(Exception):
                return self._adapter.validate_python(data)
        if is_json:
            return validation.run_validator(self._adapter.validate_json, data)
        # Only in JSON mode does a strict type accept its JSON data, such as the text of a date.
        return validation.validated(self._adapter, data)


def opaque_or_none(hint: Any) -> Opaque | None:
    """pydantic's codec for a type, if it is installed and has one."""
    try:
        return Opaque(hint)
    except TypeError:
        return None


def _remove_field(name: str, occurrences: Occurrences) -> None:
    for fields, _ in occurrences:
        del fields[name]


def _changed(value: Any, back: Any, advice: str = "") -> TypeError:
    return TypeError(f"{value!r:.100} would come back as {back!r:.100}{advice}")


def _has_lossy_elements(hint: Any) -> bool:
    """Whether a container holds secrets, or models that pydantic does not write as they are."""
    for arg in get_args(hint):
        if hasattr(arg, "get_secret_value") or _has_lossy_elements(arg):
            return True
        if isinstance(arg, type) and models.has_own_output(arg):
            return True
    return False
