cimport cython

cdef frozenset IMMUTABLE

@cython.locals(copies=dict)
cdef dict _copied_values(dict fields, dict memo, int depth)
cdef _copied(value, dict memo, int depth)
