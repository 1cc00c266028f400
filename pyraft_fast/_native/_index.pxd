"""The C interface of _index for other compiled modules."""

cpdef bytes sort_key(value)
cpdef str name_in(bytes entry)
cpdef bytes key_order(key)
cpdef bytes entry_end(bytes key, str name)
