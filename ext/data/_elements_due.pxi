# Counts or leaves out expired keys. Included by _elements.pyx.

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


def without_due(object fields, object deadlines, now_ms, /):
    """A plain copy of a dict, without the keys whose deadline is `now_ms` or earlier.

    A key that comes next in both dicts needs no lookup.
    """
    cdef PyObject* key
    cdef PyObject* value
    cdef PyObject* listed = NULL
    cdef PyObject* listed_deadline = NULL
    cdef PyObject* deadline
    cdef Py_ssize_t place = 0, listed_place = 0
    cdef dict kept = {}
    need_dict(fields)
    need_dict(deadlines)
    PyDict_Next(deadlines, &listed_place, &listed, &listed_deadline)
    while PyDict_Next(fields, &place, &key, &value):
        name, item = <object> key, <object> value
        if listed == key:
            deadline = listed_deadline
            if not PyDict_Next(deadlines, &listed_place, &listed, &listed_deadline):
                listed = NULL
        else:
            deadline = PyDict_GetItemWithError(deadlines, name)
        if deadline == NULL or <object> deadline > now_ms:
            kept[name] = item
    return kept
