"""The C interface of _index for other compiled modules."""

cpdef bytes sort_key(value)
cpdef str name_in(bytes entry)
cpdef bytes key_order(key)
cpdef bytes entry_end(bytes key, str name)
cpdef bytes integers_order(str name, Py_ssize_t count)
cpdef bytes stored_fields_key(bytes stored, tuple names, bytes kinds)
