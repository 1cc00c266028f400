# Counts expired keys in one pass over all deadlines. Included by _elements.pyx.

cdef extern from "dict_ahead.h":
    enum: AHEAD_MAX
    void dict_ahead(PyObject* data, PyObject** keys, PyObject** found, int count, bint replaced)


cdef Py_ssize_t count_present(object data, list keys) except -1:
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


def count_between(object data, object deadlines, low, high, /):
    """How many keys of `data` have a deadline from `low` to `high`, inclusive."""
    cdef PyObject* key
    cdef PyObject* deadline
    cdef Py_ssize_t place = 0, count = 0
    cdef list keys = []
    need_dict(data)
    need_dict(deadlines)
    while PyDict_Next(deadlines, &place, &key, &deadline):
        name, due = <object> key, <object> deadline
        if low <= due <= high:
            keys.append(name)
            if len(keys) == AHEAD_MAX:
                count += count_present(data, keys)
                keys = []
    return count + count_present(data, keys)
