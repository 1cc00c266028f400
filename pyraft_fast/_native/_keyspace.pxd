"""The C interface of _keyspace for other compiled modules."""

cpdef object get_untracked(data, key)
cpdef bint asked(tracker) except -1
cpdef bint storable(value) except -1
