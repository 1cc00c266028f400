# Counts expired keys. Included by _elements.pyx.

cdef extern from "dict_ahead.h":
    enum: AHEAD_MAX
    void dict_ahead(PyObject* data, PyObject** keys, PyObject** found, int count, bint replaced)


cdef Py_ssize_t count_few_present(object data, list keys) except -1:
    """How many of at most AHEAD_MAX keys are in `data`. Their cache misses overlap."""
    cdef PyObject* texts[AHEAD_MAX]
    cdef PyObject* found[AHEAD_MAX]
    cdef int count = 0
    cdef Py_ssize_t present = 0
    for key in keys:
        if type(key) is str:
            texts[count] = <PyObject*> key
            count += 1
    dict_ahead(<PyObject*> data, texts, found, count, False)
    for key in keys:
        present += PyDict_Contains(data, key)
    return present


def count_present(object data, list keys not None, /):
    """How many of these keys are in `data`."""
    cdef Py_ssize_t start, count = 0
    need_dict(data)
    for start in range(0, len(keys), AHEAD_MAX):
        count += count_few_present(data, keys[start : start + AHEAD_MAX])
    return count
