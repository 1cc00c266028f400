# Copies a tagged scalar without touching its reference count. Included by _snapshot.pyx.
#
# Calling a method of a stored Decimal would make the forked child copy the page that it lies on,
# and with one Decimal in each record, that is every page. So `_scalars` encodes a copy instead.

cdef object Decimal, UUID
from decimal import Decimal
from uuid import UUID

from cpython.datetime cimport date_new, datetime_new, import_datetime

from pyraft_fast._native._scalars cimport encode_scalar, is_tagged_scalar

cdef extern from "Python.h":  # for borrowed references
    object text_of "PyObject_Str"(PyObject* value)
    long long checked_long "PyLong_AsLongLongAndOverflow"(PyObject* number, int* overflow)
    u64 unsigned_long "PyLong_AsUnsignedLongLong"(PyObject* number)
    PyObject* PyErr_Occurred()
    void PyErr_Clear()

cdef extern from "datetime.h":
    int year_of "PyDateTime_GET_YEAR"(PyObject* value)
    int month_of "PyDateTime_GET_MONTH"(PyObject* value)
    int day_of "PyDateTime_GET_DAY"(PyObject* value)
    int hour_of "PyDateTime_DATE_GET_HOUR"(PyObject* value)
    int minute_of "PyDateTime_DATE_GET_MINUTE"(PyObject* value)
    int second_of "PyDateTime_DATE_GET_SECOND"(PyObject* value)
    int microsecond_of "PyDateTime_DATE_GET_MICROSECOND"(PyObject* value)
    int fold_of "PyDateTime_DATE_GET_FOLD"(PyObject* value)
    PyObject* zone_of "PyDateTime_DATE_GET_TZINFO"(PyObject* value)
    bint is_date "PyDate_CheckExact"(PyObject* value)
    bint is_datetime "PyDateTime_CheckExact"(PyObject* value)

import_datetime()


cdef inline bint fits_msgpack(PyObject* number) noexcept:
    """Whether an int fits into 64 bits, with or without a sign."""
    cdef int overflow = 0
    checked_long(number, &overflow)
    if not overflow:
        return True
    unsigned_long(number)
    cdef bint fits = PyErr_Occurred() is NULL
    PyErr_Clear()
    return fits


cdef object copy_scalar(PyObject* value):
    """An equal object if the value has the type of a tagged scalar, and otherwise None."""
    cdef PyTypeObject* kind = kind_of(value)
    if kind == <PyTypeObject*> Decimal:
        return Decimal(text_of(value))
    if kind == &PyLong_Type:
        return -negated(value)
    if kind == layouts.uuid_kind:
        return UUID(int=-negated(attribute(value, layouts.uuid_int)))
    if is_date(value):
        return date_new(year_of(value), month_of(value), day_of(value))
    if is_datetime(value):
        return datetime_new(
            year_of(value), month_of(value), day_of(value),
            hour_of(value), minute_of(value), second_of(value), microsecond_of(value),
            <object> zone_of(value), fold_of(value),
        )
    return None
