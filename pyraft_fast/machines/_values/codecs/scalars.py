# cython: wraparound=False
"""The codecs of scalars, and of Any.

Most scalars are their own data, and msgspec encodes them. This module handles the cases in which
that would change a value. For example, msgpack moves a datetime to UTC, and msgspec reads the text
of a Decimal as a float if the union has both. It also gives equal keys the same data.

To *spell* a value is to choose its data where several would do, such as 1.0 or 1 for a float.

A pass with `is_legacy` must store and refuse exactly as release 0.6 does, so it does not call
`standard_values.standard`.
"""

from collections import abc
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum
from typing import Any, Final
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
from msgspec import inspect as msgspec_types

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._msgpack import Reader, Writer, is_decimal
from pyraft_fast._store.rules import EXACT_TYPES
from pyraft_fast.machines._values import losses
from pyraft_fast.machines._values.annotations import known_types
from pyraft_fast.machines._values.codecs.base import LIST_LIKE, Codec, shaped_like
from pyraft_fast.machines._values.data import enum_translation, standard_values, times
from pyraft_fast.machines._values.data.plain import decode, descend, encode, plain, replace_scalars
from pyraft_fast.machines._values.purpose import CALL, ENCODE, RETURN, Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.protocol._zoned_times import FOLDED, Real

DECIMAL_NAN: Final = "Decimal('NaN') is refused, because comparing it raises an error"
UTC: Final = UTC
BUFFERS: Final = (bytearray, memoryview)
CLASSES: Final = {
    msgspec_types.NoneType: type(None), msgspec_types.BoolType: bool, msgspec_types.IntType: int,
    msgspec_types.FloatType: float, msgspec_types.StrType: str, msgspec_types.BytesType: bytes,
    msgspec_types.DateTimeType: datetime, msgspec_types.DateType: date, msgspec_types.TimeType:
    time, msgspec_types.TimeDeltaType: timedelta, msgspec_types.DecimalType: Decimal,
    msgspec_types.UUIDType: UUID,
}  # fmt: skip
# The classes whose values may need a special spelling or a check, depending on the purpose.
SPELLED: Final = (float, datetime, Decimal, time)
PLAIN_DEPTH_MAX: Final = 32  # a deeper value takes no shortcut, since it may contain itself


def _alternatives_of(hint: Any) -> list[Any]:
    """msgspec's description of each type in a union, or of the one type."""
    try:
        whole = msgspec_types.type_info(hint)
    except AssertionError:  # it fails so on a class with `*Ts`
        raise known_types.refusal(hint) from None
    alternatives = []
    for info in getattr(whole, "types", [whole]):
        info = getattr(info, "type", info)  # unwraps msgspec's `Metadata`
        # While a test uses freezegun, msgspec does not recognize the real datetime and date.
        if info == msgspec_types.CustomType(Real.datetime):
            info = msgspec_types.DateTimeType()
        elif info == msgspec_types.CustomType(Real.date):
            info = msgspec_types.DateType()
        alternatives.append(info)
    return alternatives


def _is_among(cls: Any, classes: tuple[type, ...]) -> bool:
    """Whether `cls` is one of `classes`. There are few, so a loop is quicker than a set."""
    for other in classes:  # noqa: SIM110  # a generator is slow when compiled
        if other is cls:
            return True
    return False


def _has_usual_zone(value: Any) -> bool:
    """Whether a datetime has no zone, or one that we can spell."""
    zone = value.tzinfo
    return zone is None or type(zone) is timezone or (type(zone) is ZoneInfo and bool(zone.key))


def _is_plain(value: Any, depth: int) -> bool:
    """Whether a value comes back from msgpack as it is, and has at most `depth` levels."""
    cls = type(value)
    if cls is str or cls is int or cls is float or cls is bool or cls is bytes or value is None:
        return True
    if cls is datetime:
        return value.tzinfo is UTC
    if depth == 0 or not (cls is list or cls is dict):
        return False
    if cls is dict:
        for key in value:
            if type(key) is not str and type(key) is not int:
                return False
        value = value.values()
    for item in value:  # noqa: SIM110  # a generator is slow when compiled
        if not _is_plain(item, depth - 1):
            return False
    return True


def _is_integer(value: Decimal) -> bool:
    """Whether a Decimal comes back exactly from an int that msgpack can hold. 1.0 and -0 do not."""
    has_no_places = value.as_tuple().exponent == 0
    return has_no_places and -(2**63) <= value < 2**64 and bool(value or not value.is_signed())


class Scalar(Codec):
    """A scalar type, or a union of such types, like `int | str | None`."""

    def __init__(self, hint: Any) -> None:
        Codec.__init__(self)
        self.hint = hint
        self.infos = _alternatives_of(hint)  # msgspec's description of each alternative

        self._members: dict[Any, Any] = {}  # of enums and literals, by their data
        classes: set[Any] = set()
        for info in self.infos:
            if isinstance(
                info, msgspec_types.CustomType | msgspec_types.ExtType | msgspec_types.RawType
            ):
                raise known_types.refusal(getattr(info, "cls", type(info)))
            if isinstance(info, msgspec_types.EnumType):
                classes.add(info.cls)
                self._members.update({member.value: member for member in info.cls})
            elif isinstance(info, msgspec_types.LiteralType):
                self._members.update(zip(info.values, info.values, strict=True))
            elif type(info) in CLASSES:
                classes.add(CLASSES[type(info)])

        self._classes = tuple(classes)
        self._unchanged_classes = tuple([cls for cls in classes if not issubclass(cls, SPELLED)])
        self._has_datetime = datetime in classes
        self._has_decimal = Decimal in classes
        self._readable_zones: set[ZoneInfo] = set()

        # Shortcuts for the most likely class, whose values are their own data. `write` and `read`
        # skip `lower` and `lift` for it, unless this is a subclass, which may override those.
        self._likeliest_class = next(
            iter([cls for cls in (str, int, bytes) if cls in classes]), None
        )
        self._verbatim_class = self._likeliest_class if type(self) is Scalar else None
        self.is_mutable = self.allows(msgspec_types.AnyType, msgspec_types.ByteArrayType)

        # Answers carry True as 1. For `bool` the receiver converts that back, but for `bool | int`
        # or `Any` it cannot know which was meant. This flag lets `ValueType.reply` send real
        # booleans for such types, to Python callers that can read them.
        self.hides_bools = self.allows(msgspec_types.AnyType) or (
            bool in classes and len(classes - {type(None)}) + len(self._members) > 1
        )

        self._may_be_untyped = self._stores_integers = False
        self._decode = msgspec.msgpack.Decoder(hint, strict=False).decode
        self._decode_strictly = msgspec.msgpack.Decoder(hint).decode

    def allows(self, *wanted: type) -> bool:
        """Whether an alternative is of one of these `msgspec.inspect` types, such as `StrType`."""
        return any([isinstance(info, wanted) for info in self.infos])  # noqa: C419

    def write(self, value: Any, out: Writer, purpose: Purpose) -> None:
        out.put(value if type(value) is self._verbatim_class else self.lower(value, purpose))

    def read(self, source: Reader, purpose: Purpose) -> Any:
        data = source.take()
        return data if type(data) is self._verbatim_class else self.lift(data, purpose)

    def lower(self, value: Any, purpose: Purpose) -> Any:
        cls = type(value)
        if cls is self._likeliest_class or _is_among(cls, self._unchanged_classes):
            return value
        if not _is_among(cls, self._classes):
            return self._lower_undeclared(value, purpose)
        if purpose.answer.is_local and (cls is not datetime or _has_usual_zone(value)):
            return value
        data = self._spelled(value, purpose)
        # msgspec can read the datetimes that it encodes itself, so we check only our own spelling.
        if cls is datetime and (purpose.is_strict or purpose.is_exact) and data is not value:
            self._check_zone(value, data, purpose)
        return data

    def _check_zone(self, value: Any, data: Any, purpose: Purpose) -> None:
        """Raise ValidationError or TypeError for a datetime that would not come back as it is.

        A named zone that has come back once is remembered, and is not tried again.
        """
        zone = value.tzinfo
        if type(zone) is ZoneInfo and zone in self._readable_zones:
            return
        back = self.lift(decode(encode(data)), purpose)
        if type(zone) is ZoneInfo and back.tzinfo is zone:
            self._readable_zones.add(zone)
        elif purpose.is_exact and (type(zone) is not timezone or type(data) is not str):
            losses.check_zone(value, back)

    def _lower_undeclared(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value whose class the type does not name, such as an int for a float."""
        cls = type(value)
        if cls is int and self.hint is float and not (purpose.is_exact and abs(value) > 2**53):
            return value + 0.0 if purpose.is_key else value  # as a key, 1 must look like 1.0
        if (cls is str or cls is int) and value in self._members:
            return value

        # Where bytes are declared, the receiver would take a text for base64. So we send a str
        # argument as its bytes. A bytearray or a memoryview becomes bytes in every pass.
        if _is_among(bytes, self._classes):
            if cls is str and purpose.is_call:
                return value.encode("utf-8", "surrogateescape")
            if cls in BUFFERS:
                return bytes(value)

        # A subclass that adds no data, or a number of numpy, counts as its standard class.
        if not purpose.is_legacy and (standard := standard_values.standard(value)) is not value:
            return self.lower(standard, purpose)

        # A migration may store `v1.State.PAID` in a field of type `v2.State`, whose numbers may
        # differ. So `translate_member` matches a member of another enum by its name, and raises if
        # it would come back as an unrelated member. A pass that is stored but not strict skips
        # this: it encodes without checks, to test whether a stored value has changed.
        if isinstance(value, Enum) and (purpose.is_strict or not purpose.is_stored):
            data = enum_translation.translate_member(value, self._classes)
        else:
            data = self._spelled(value, purpose)
        if purpose.is_strict:
            self._check_readable(value, data, purpose)
        elif purpose.is_exact:
            self._check_sent(value, data, purpose)
        return plain(data) if purpose.answer.is_local else data

    def _spelled(self, value: Any, purpose: Purpose) -> Any:
        """The data of a float, time or decimal. Other values are their own data."""
        if type(value) is float:
            if not purpose.is_key:
                return value
            if _is_among(int, self._classes) and value.is_integer():  # 1.0 equals 1
                return int(value)
            return value + 0.0  # and -0.0 equals 0.0

        # A failing `isinstance` is slow, so decimals skip it.
        if type(value) is not Decimal and isinstance(value, datetime):
            return self._spelled_datetime(value, purpose)

        if isinstance(value, Decimal):
            # `<` raises for this NaN, so we keep it out of arguments, keys and the state.
            if value.is_nan() and not purpose.is_answer:
                raise TypeError(DECIMAL_NAN)
            if purpose.is_key:
                return standard_values.without_zeros(value)
            if self._stores_integers and purpose.is_stored and _is_integer(value):
                return int(value)

            # Outside the state, only arguments and answers between Python programs are lowered with
            # `has_zones`. Their ints may travel as text, like decimals. A stored int is never text,
            # so the state needs no special spelling.
            is_for_python = purpose.has_zones and not purpose.is_stored
            may_be_int = is_for_python and self._has_decimal and _is_among(int, self._classes)
            if may_be_int and value.as_tuple().exponent == 0:
                return f"{value}E+0"  # "100" would be read as an int; see `_lift_text`
            return value

        if type(value) is time:
            times.check_time(value)  # refuses a zone whose offset depends on the date
        return value

    def _spelled_datetime(self, value: Any, purpose: Purpose) -> Any:
        """Return a datetime's data, which keep its zone and `fold` if the purpose asks for that."""
        if value.tzinfo is UTC or not _is_among(datetime, self._classes):
            return value
        if value.tzinfo is not None:
            # With `has_zones`, this keeps the zone's name, and otherwise at most its offset. A key
            # is moved to UTC, so that equal instants give equal data.
            return times.lower_datetime(value, purpose)
        if value.fold and purpose.has_folds and type(value) is datetime:
            # `fold` marks the hour that repeats when summer time ends. We record it by writing
            # FOLDED, a lowercase "t", between the date and the time. RFC 3339 allows that, so
            # earlier releases read the same time without its fold.
            return value.isoformat(FOLDED)
        return value

    def _check_readable(self, value: Any, data: Any, purpose: Purpose) -> None:
        """Raise ValidationError or TypeError unless the data of a value fit this type."""
        back = self.lift(decode(encode(data)), purpose)
        if type(back) is Decimal and back.is_nan():  # from a float or a text
            raise TypeError(DECIMAL_NAN)
        if purpose.is_exact:
            losses.check_converted(value, back, purpose)

    def _check_sent(self, value: Any, data: Any, purpose: Purpose) -> None:
        """Raise TypeError for an argument or an answer that would arrive changed."""
        try:
            back = self.lift(plain(data), CALL if purpose.is_call else RETURN)
        except (msgspec.ValidationError, OverflowError):  # fmt: skip
            return  # the receiver refuses it
        losses.check_converted(value, back, purpose)

    def fits(self, value: Any) -> bool:
        # The flag marks types such as `EmailStr` or `Path`, for which `_classes` describes the
        # stored data and not the declared type. False only keeps callers from taking a shortcut.
        if self.is_unknown_to_msgspec:
            return False
        cls = type(value)
        if cls is self._likeliest_class or _is_among(cls, self._classes):
            return cls is not datetime or _has_usual_zone(value)
        # A string of a `Literal` fits. The value of an enum's member does not, since it would come
        # back as that member.
        return cls is str and type(self._members.get(value)) is str

    def lift(self, data: Any, purpose: Purpose) -> Any:
        cls = type(data)
        if cls is self._likeliest_class or _is_among(cls, self._classes):
            return data
        if self._members and (cls is str or cls is int) and data in self._members:
            return self._members[data]
        if cls is str and (value := self._lift_text(data, purpose)) is not None:
            return value

        # msgspec converts the rest. Stored data follow its rules for msgpack.
        if not purpose.is_stored:
            return msgspec.convert(data, self.hint, strict=False)
        value = self._decoded(data, purpose)
        may_be_fallback = self._members and purpose.takes_notes and isinstance(value, Enum)
        # The values differ if the enum's `_missing_` has replaced a member of another release. The
        # note tells a write to keep the stored member, unless it changes that field.
        if may_be_fallback and value.value != data:
            purpose.note_fallback()
        return value

    def _decoded(self, data: Any, purpose: Purpose) -> Any:
        """Convert data for the state or from it. They must fit the type as they are.

        Where an int is declared, "7" comes from a release that has `int | str`, and converting it
        would change it. Only an equal value will do, as for the default of `active: bool = 0`.
        """
        encoded = encode(data)
        try:
            return self._decode_strictly(encoded)
        except msgspec.ValidationError:
            if purpose.is_strict:
                raise
            value = self._decode(encoded)
            if not (self._may_be_untyped or value == data):
                raise
            return value

    def allow_untyped(self) -> None:
        """Load any data that can be converted, since they may have been stored as `Any`."""
        self._may_be_untyped = True

    def store_integers(self, is_on: bool) -> None:
        """Store whole Decimals as ints, for a release that still declares `int` here."""
        self._stores_integers = is_on

    def _lift_text(self, text: str, purpose: Purpose) -> Any:
        """The value of a text that msgspec would misread, or None.

        A Redis client (`is_text`) does not follow our spellings: its lowercase "t" means no fold,
        and its "19.90" need not be a Decimal. We leave those texts to msgspec.
        """
        if self._has_datetime:
            if purpose.has_zones and text.endswith("]"):  # as in "...[Europe/Paris 0]"
                return times.lift_zoned(text, purpose)
            if text[10:11] == FOLDED and not purpose.call.is_text:  # the separator after the date
                return times.lift_folded(self._decode(encode(text)))

        # A connection delivers bytes as text, which msgspec would take for base64.
        if purpose.is_answer and _is_among(bytes, self._classes):
            return text.encode("utf-8", "surrogateescape")

        if self._has_decimal and not purpose.call.is_text:
            # In `Decimal | float`, msgspec would make a float of "19.90". But an `int` may arrive
            # over a connection as text too, so in `Decimal | int` plain digits stay an int.
            may_be_int = not purpose.is_stored and _is_among(int, self._classes)
            if is_decimal(text) and not (may_be_int and text.lstrip("-").isdigit()):
                return Decimal(text)
        return None


class Anything(Scalar):
    """The codec of `Any`. No type says how to lift its data, so values come back as plain data.

    With `is_exact`, a command's value is refused unless it is such data. `keeps_tuples` is for keys
    and the elements of sets, whose arrays come back as tuples.
    """

    def __init__(self, is_exact: bool = False, keeps_tuples: bool = False) -> None:
        Scalar.__init__(self, Any)
        self._is_exact, self._keeps_tuples = is_exact, keeps_tuples

    def lower(self, value: Any, purpose: Purpose) -> Any:
        if purpose.answer.is_local and self.fits(value):
            return self.lower_by_class(value, ENCODE)  # a copy that keeps its times
        data = self.lower_by_class(value, purpose)
        if purpose.is_strict and type(value) is not str:
            decode(encode(data))  # raises if it is unreadable, as with a dataclass for a key
        return plain(data) if purpose.answer.is_local else data

    def fits(self, value: Any) -> bool:
        return _is_plain(value, PLAIN_DEPTH_MAX)

    def lower_by_class(self, value: Any, purpose: Purpose) -> Any:
        """Lower a value by its actual class. Sets are sorted, so that their bytes are stable."""
        cls = type(value)
        if cls is str or cls is int or cls is bool or value is None:
            return value
        if not (cls is dict or cls is list or cls is float or purpose.is_legacy):
            value = standard_values.standard(value)
            if self._is_exact and purpose.is_exact and cls is not bytes:
                losses.check_untyped(value, purpose, self._keeps_tuples)
        if isinstance(value, LIST_LIKE) or isinstance(value, abc.Mapping):  # noqa: SIM101
            return descend(getattr(self, "lower_container"), value, purpose)  # noqa: B009 - cpdef
        if cls in BUFFERS:
            return bytes(value)
        if isinstance(value, float | Decimal):
            return self._spelled(value, purpose)
        if purpose.answer.is_shown and models.has_own_output(cls):
            return models.output_of(value)
        return value

    def lower_container(self, value: Any, purpose: Purpose) -> Any:
        """Lower the contents of a container."""
        if isinstance(value, LIST_LIKE):
            return shaped_like(value, [self.lower_by_class(item, purpose) for item in value])
        data = {}
        for key, item in value.items():
            name = key
            if type(key) is not str and type(key) is not int and not purpose.is_legacy:
                name = standard_values.standard(key)
                if self._is_exact and purpose.is_exact:
                    ANY_KEY.lower(name, purpose)
            data[name] = self.lower_by_class(item, purpose)
        return data

    def lift(self, data: Any, purpose: Purpose) -> Any:
        # A Redis client's JSON has decimals for some numbers if its type has a Decimal anywhere.
        if purpose.call.is_text and type(data) is not str and entry_allows(EXACT_TYPES):
            return replace_scalars(data, Decimal, float)
        return data


ANY_KEY: Final = Anything(is_exact=True, keeps_tuples=True)
