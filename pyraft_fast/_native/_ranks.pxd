from cpython.object cimport PyObject

ctypedef int (*RankVisitor)(void* context, PyObject* byte_text, double score) except -1

cdef Py_ssize_t count_ranks(PyObject* ranks) noexcept
cdef int visit_ranks(PyObject* ranks, RankVisitor visit, void* context) except -1
