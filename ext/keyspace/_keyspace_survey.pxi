# A quick walk over all of a container, within a budget.
# Included by _keyspace.pyx. Uses its parts stored_list, values.
#
# A *survey* only reads. It counts the values, and reports whether the container has shared parts,
# members of enums or unstorable values. A part counts as shared if it has more than one reference.

cdef extern from "Python.h":  # for borrowed references
    Py_ssize_t entry_count "PyDict_GET_SIZE"(PyObject* entries)
    bint next_entry "PyDict_Next"(PyObject* entries, Py_ssize_t* at, PyObject** k, PyObject** v)
    Py_ssize_t item_count "PySequence_Fast_GET_SIZE"(PyObject* items)
    PyObject* item_at "PySequence_Fast_GET_ITEM"(PyObject* items, Py_ssize_t at)
    long long checked_long "PyLong_AsLongLongAndOverflow"(PyObject* number, int* overflow)
    PyTypeObject PyBool_Type


cdef struct Survey:
    Py_ssize_t length_max
    Py_ssize_t values_left  # negative if the container has too many; then the rest means nothing
    bint has_shared
    bint has_enums
    bint has_unstorable


cdef Survey survey(object container, Py_ssize_t values_max, Py_ssize_t length_max) except *:
    """Look at all of a container, unless it is too large.

    `values_max` counts the values at all depths, and `length_max` those in one list or dict. Texts
    are not read, so that the limits bound the time.
    """
    cdef Survey found = Survey(length_max, values_max, False, False, False)
    survey_container(container, 0, &found)
    return found


cdef inline bint may_enter(Survey* found, Py_ssize_t length, int depth) noexcept:
    """Charge a container's length to the survey's budget, and return whether to look inside."""
    if depth >= NESTED_MAX:
        found.has_unstorable = True
        return False
    found.values_left = found.values_left - length if length <= found.length_max else -1
    return found.values_left >= 0


cdef int survey_container(object container, int depth, Survey* found) except -1:
    if not may_enter(found, len(container), depth):
        return 0
    if PyDict_Check(container):
        survey_entries(<PyObject*> container, depth, found)
    elif PyList_Check(container) or PyTuple_Check(container):
        survey_items(<PyObject*> container, 1, depth, found)
    elif isinstance(container, deque):  # sets and streams hold no lists or dicts
        items = list_of(container)
        survey_items(<PyObject*> items, 2, depth, found)  # both the deque and `items` refer to each
    return 0


cdef int survey_entries(PyObject* entries, int depth, Survey* found) except -1:
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0, left = entry_count(entries)
    while left and found.values_left >= 0 and next_entry(entries, &at, &key, &item):
        left -= 1
        if kind_of(key) != &PyUnicode_Type and not is_short_int(key):
            survey_key(<object> key, found)
        survey_item(item, 1, depth, found)
    return 0


cdef int survey_items(PyObject* items, Py_ssize_t references, int depth, Survey* found) except -1:
    cdef Py_ssize_t at = 0
    while found.values_left >= 0 and at < item_count(items):
        survey_item(item_at(items, at), references, depth, found)
        at += 1
    return 0


cdef inline bint is_short_int(PyObject* value) noexcept:
    cdef int overflow = 1
    if kind_of(value) == &PyLong_Type:
        checked_long(value, &overflow)
    return not overflow


cdef int survey_key(object key, Survey* found) except -1:
    if is_tagged_key(key):
        return 0
    if is_tagged_key(plain_key(key)):
        found.has_enums = True
    else:
        found.has_unstorable = True
    return 0


cdef inline int survey_item(
    PyObject* item, Py_ssize_t references, int depth, Survey* found
) except -1:
    """Survey one element. It counts as shared if it has more than `references` references."""
    cdef PyTypeObject* kind = kind_of(item)
    if kind == &PyUnicode_Type or kind == &PyFloat_Type or kind == &PyBool_Type:
        return 0
    cdef bint has_others = refs_of(item) > references
    if kind == &PyDict_Type:
        found.has_shared |= has_others
        if may_enter(found, entry_count(item), depth + 1):
            survey_entries(item, depth + 1, found)
    elif is_list(kind):
        found.has_shared |= has_others
        if may_enter(found, item_count(item), depth + 1):
            survey_items(item, 1, depth + 1, found)
    elif not is_short_int(item):
        survey_other(<object> item, has_others, depth, found)
    return 0


cdef int survey_other(object value, bint has_others, int depth, Survey* found) except -1:
    """Survey an element of a less common type. `has_others` says that it has other references."""
    if is_tagged_scalar(value):
        return 0
    cdef int kind = category(value)
    if kind == CONTAINER:
        # A tuple of scalars cannot change, so sharing it is harmless. A nested hash whose fields
        # expire is always copied, since a snapshot would drop those deadlines too.
        if has_others or has_field_ttls(value):
            found.has_shared |= type(value) is not tuple or has_container(value)
        survey_container(value, depth + 1, found)
    elif kind == UNSTORABLE and is_enum(value):
        found.has_enums = True
    elif kind == UNSTORABLE:
        found.has_unstorable = True
    return 0
