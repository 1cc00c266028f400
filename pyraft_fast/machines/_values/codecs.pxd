cimport cython

from pyraft_fast._native._records cimport values_in_order
from pyraft_fast.machines._values.purpose cimport Purpose

cdef object UNSET, UTC, datetime, Decimal


cdef class Codec:
    cdef public object bare
    cdef public bint is_mutable, is_foreign

    cpdef lower(self, value, Purpose purpose)
    cpdef lift(self, data, Purpose purpose)
    cpdef bint fits(self, value) except -1


@cython.final
cdef class Checked(Codec):
    cdef readonly Codec inner
    cdef readonly object check


cdef class Scalar(Codec):
    cdef readonly object hint, infos
    cdef readonly bint hides_bools
    cdef dict _members
    cdef frozenset _classes
    cdef object _first, _decode, _decode_strictly

    @cython.locals(is_own=bint)
    cpdef lower(self, value, Purpose purpose)


@cython.final
cdef class Anything(Scalar):
    cdef lower_part(self, value, Purpose purpose)
    cpdef lower_parts(self, value, Purpose purpose)


cdef _like(value, list items)


cdef class ItemsCodec(Codec):
    cdef readonly object cls, item
    cdef Codec _item


cdef class TupleCodec(Codec):
    cdef readonly list items
    cdef list _items

    @cython.locals(codec=Codec)
    cdef _each(self, parts, Purpose purpose, bint lowers)
    @cython.locals(codec=Codec, at=Py_ssize_t)
    cpdef bint fits(self, value) except -1


cdef class MapCodec(Codec):
    cdef readonly object key, item
    cdef Codec _key, _item
    cdef bint _has_parts, _escapes_null

    cdef _lower_key(self, key, Purpose purpose)
    cdef _lift_key(self, key, Purpose purpose)


@cython.final
cdef class Slot:
    cdef readonly object field
    cdef readonly Codec codec
    cdef readonly str name, stored_name, shown_name


cdef class RecordCodec(Codec):
    cdef readonly object cls, fields
    cdef public dict tag
    cdef public bint is_array, is_recursive, shows_itself, has_extras
    cdef public object post_init
    cdef object _rebuild, _class
    cdef bint _is_model, _is_open, _is_renamed, _takes_any_field
    cdef set _known
    cdef list _slots
    cdef readonly dict stored_names
    cdef dict _blank
    cdef tuple _names, checks

    @cython.locals(slot=Slot, at=Py_ssize_t, items=list, data=dict, is_short=bint)
    cdef _lower_fields(self, value, Purpose purpose)
    @cython.locals(slot=Slot, at=Py_ssize_t, items=list)
    cpdef bint fits(self, value) except -1
    @cython.locals(slot=Slot, given=dict, items=list)
    cdef list _items_of(self, value)
    @cython.locals(slot=Slot, at=Py_ssize_t, items=list, given=dict, fields=dict, known=Py_ssize_t)
    cdef dict _lift_fields(self, data, Purpose purpose)


cdef class Choice(Codec):
    cdef public list members
    cdef public dict tags
    cdef readonly list maps
    cdef dict _classes
    cdef list _scalars, _arrays

    @cython.locals(codec=Codec)
    cpdef lower(self, value, Purpose purpose)
    @cython.locals(codec=Codec)
    cpdef lower_unlisted(self, value, Purpose purpose)
    @cython.locals(codec=Codec)
    cpdef bint fits(self, value) except -1
    cdef _tagged(self, Codec codec, data, value)
    cpdef Codec member(self, data)
