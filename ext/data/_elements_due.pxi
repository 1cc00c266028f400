# Counts or leaves out expired keys in one pass over all deadlines. Included by _elements.pyx.

cdef extern from "dict_ahead.h":
    enum: AHEAD_MAX
    void dict_ahead(PyObject* data, PyObject** keys, PyObject** found, int count, bint replaced)
    void dict_pass_ahead(PyObject* data, Py_ssize_t place)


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


cdef bint skip_to(object data, Py_ssize_t* place, PyObject* wanted) noexcept:
    """Move `place` past a key of `data`. If it is not ahead, set `place` to -1 and return False."""
    cdef PyObject* key
    while place[0] >= 0 and PyDict_Next(data, place, &key, NULL):
        dict_pass_ahead(<PyObject*> data, place[0])
        if key == wanted or (
            PyUnicode_CheckExact(key) and PyUnicode_CheckExact(wanted) and is_text(key, wanted)
        ):
            return True
    place[0] = -1
    return False


def count_between(object data, object deadlines, low, high, /):
    """How many keys of `data` have a deadline from `low` to `high`, inclusive.

    Keys that were loaded together are in the same order in both dicts. While that holds, we walk
    the two side by side, which is several times faster than looking each key up.
    """
    cdef PyObject* key
    cdef PyObject* deadline
    cdef Py_ssize_t place = 0, data_place = 0, count = 0
    cdef list keys = []
    need_dict(data)
    need_dict(deadlines)
    while PyDict_Next(deadlines, &place, &key, &deadline):
        dict_pass_ahead(<PyObject*> deadlines, place)
        name, due = <object> key, <object> deadline
        if not low <= due <= high:
            continue
        if skip_to(data, &data_place, <PyObject*> name):
            count += 1
        else:
            keys.append(name)
            if len(keys) == AHEAD_MAX:
                count += count_present(data, keys)
                keys = []
    return count + count_present(data, keys)


def without_due(object fields, object deadlines, now_ms, /):
    """A plain copy of a dict, without the keys whose deadline is `now_ms` or earlier.

    As in `count_between`, a key that comes next in both dicts needs no lookup.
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
