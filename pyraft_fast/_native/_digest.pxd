"""The C interface of _digest for other compiled modules."""

cpdef object lying(data, key)
cpdef bint asked(tracker) except -1
cpdef bint storable(value) except -1
