# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The immutable values that a handler may store although msgpack has no type for them.

A snapshot holds each as a tag and a text, so we call them *tagged scalars*:

    Decimal("1.50")                          1.50
    date(2027, 1, 2)                         2027-01-02
    datetime(2027, 1, 2, tzinfo=ZoneInfo)    2027-01-02T00:00:00+01:00[Europe/Oslo 0]
    UUID(int=1)                              00000000-0000-0000-0000-000000000001
    2 ** 64                                  0x10000000000000000
    a str with half an emoji                 \\ud83d

One node keeps the handler's object, while another restarts and decodes that text. No later handler
may be able to tell the two apart. So subclasses do not count, and neither does a time whose zone we
cannot rebuild, such as one of pydantic or pytz. All nodes store that with its offset instead.
"""

# As C variables, these names are safe from freezegun, which replaces them in every module.
cdef object date, datetime, timezone, Decimal, UUID, ZoneInfo
from datetime import date, datetime, timezone
from decimal import Decimal
from uuid import UUID
from zoneinfo import ZoneInfo

import re

from pyraft_fast._base.limits import STORED_INT_DIGITS_MAX
from pyraft_fast.protocol._zoned_times import FOLDED, MissingZone, read_zoned, zoned_text

from cpython.long cimport PyLong_AsLongLongAndOverflow

from pyraft_fast._native._entry_level cimport (
    JSON_VALUES,
    STORED_LIKE_WORDS,
    TAGGED_SCALARS,
    entry_allows,
)

cdef extern from "escaped_utf8.h":
    bint escaped_survives(object text)

cdef enum:  # these continue the tags in _store/codes.py
    TAG_DECIMAL = 10
    TAG_DATE
    TAG_DATETIME
    TAG_UUID
    TAG_LONG_INT
    TAG_TEXT

# The other surrogates, U+DC80 to U+DCFF, stand for bytes that are not valid UTF-8.
cdef object _lone_surrogates = re.compile(r"[\ud800-\udc7f\udd00-\udfff]")
cdef object _int_end = 10 ** STORED_INT_DIGITS_MAX


cpdef bint is_tagged_scalar(value) except -1:
    """Whether a value is one. In an entry of an older level, none is."""
    cdef int overflow = 0
    kind = type(value)
    if kind is str:
        return not escaped_survives(value) and entry_allows(JSON_VALUES)
    if kind is int:
        PyLong_AsLongLongAndOverflow(value, &overflow)
        fits_msgpack = overflow == 0 or (overflow > 0 and value.bit_length() <= 64)
        if fits_msgpack or abs(value) >= _int_end:
            return False
    elif kind is datetime:
        if not can_rebuild(value.tzinfo):
            return False
    elif kind is not Decimal and kind is not date and kind is not UUID:
        return False
    return entry_allows(TAGGED_SCALARS)


cpdef bint needs_tag(value) except -1:
    """Whether a snapshot writes a value with `encode_scalar`.

    That includes an int which is too long to be a tagged scalar, in case it could not be undone.
    """
    if type(value) is int and abs(value) >= _int_end:
        return entry_allows(JSON_VALUES)
    return is_tagged_scalar(value)


cdef bint can_rebuild(object zone) except -1:
    if type(zone) is ZoneInfo or type(zone) is MissingZone:
        return bool(zone.key)  # one that was read from a file has none
    return zone is None or type(zone) is timezone


cpdef bint has_foreign_zone(value) except -1:
    """Whether it is a time that only `with_fixed_zone` makes a tagged scalar."""
    if type(value) is not datetime or can_rebuild(value.tzinfo):
        return False
    return entry_allows(STORED_LIKE_WORDS) and value.utcoffset() is not None


cpdef object with_fixed_zone(value):
    return value.replace(tzinfo=timezone(value.utcoffset()), fold=0)


cpdef str scalar_text(value):
    """A tagged scalar as Redis commands see it. Dates and times are in ISO 8601."""
    if type(value) is str:
        return _lone_surrogates.sub("\N{REPLACEMENT CHARACTER}", value)  # as browsers do
    if type(value) is Decimal:
        return str(value).replace("e", "E")  # the thread's context chooses the case
    return value.isoformat() if isinstance(value, date) else str(value)


cpdef tuple encode_scalar(value):
    """The tag and the text of a tagged scalar, from which `decode_scalar` rebuilds it exactly."""
    kind = type(value)
    if kind is int:
        return TAG_LONG_INT, hex(value)
    if kind is str:
        return TAG_TEXT, value.encode("unicode_escape").decode()
    if kind is datetime:
        return TAG_DATETIME, encode_time(value)
    tag = TAG_DECIMAL if kind is Decimal else TAG_DATE if kind is date else TAG_UUID
    return tag, scalar_text(value)


cdef str encode_time(object value):
    zone = value.tzinfo
    if zone is not None and type(zone) is not timezone:
        return zoned_text(value, zone.key)
    text = value.isoformat(FOLDED if value.fold else "T")

    # A fixed offset can have a name, which `strftime("%Z")` shows: timezone(offset, "CET").
    names = () if zone is None else zone.__getinitargs__()[1:]
    return " ".join([text, *names])


def decode_scalar(tag, str text not None, /):
    """The inverse of `encode_scalar`. Raises ValueError for a wrong tag or a malformed text."""
    try:
        if tag == TAG_DECIMAL:
            return Decimal(text)
        if tag == TAG_DATE:
            return date.fromisoformat(text)
        if tag == TAG_DATETIME:
            return decode_time(text)
        if tag == TAG_UUID:
            return UUID(text)
        if tag == TAG_LONG_INT:
            return int(text, 16)
        if tag == TAG_TEXT and entry_allows(JSON_VALUES):
            return text.encode().decode("unicode_escape")
    except (ArithmeticError, LookupError, OSError) as error:
        raise ValueError(f"cannot read {text!r:.100}") from error
    raise ValueError(f"unknown tag {tag!r}")


cdef object decode_time(str text):
    clock, has_name, name = text.partition(" ")
    if "[" in clock:
        return read_zoned(text, needs_zone=False)
    value = datetime.fromisoformat(clock)
    if has_name:
        value = value.replace(tzinfo=timezone(value.utcoffset(), name))
    return value.replace(fold=1) if FOLDED in clock else value
