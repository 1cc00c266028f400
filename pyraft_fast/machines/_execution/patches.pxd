cimport cython

cdef Py_ssize_t ANCHOR_LENGTH, PIECES_MAX


@cython.locals(
    pieces=list, old_at=Py_ssize_t, new_at=Py_ssize_t, skip=Py_ssize_t, at=Py_ssize_t,
    start=Py_ssize_t, length=Py_ssize_t,
)
cpdef list make_patch(old, new)
cdef Py_ssize_t _shared_length(old, Py_ssize_t start, new, Py_ssize_t at) except -1
