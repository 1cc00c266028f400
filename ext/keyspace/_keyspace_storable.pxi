# Which values can be stored, and how to copy them. Included by _keyspace.pyx.
#
# A value is *storable* if it survives a snapshot unchanged. Any other would leave a node with
# different data after a restart. So types are compared exactly: an instance of a subclass would
# lose its class.
#
# Tagged scalars, such as Decimals and dates (_scalars.pyx), and members of enums are allowed only
# from certain levels on. So `category` calls them UNSTORABLE, and callers that accept them test for
# them next.

cdef extern from "Python.h":
    PyTypeObject PyUnicode_Type, PyLong_Type, PyFloat_Type, PyBytes_Type
    PyTypeObject PyDict_Type, PyList_Type, PyTuple_Type
    PyTypeObject* kind_of "Py_TYPE"(PyObject* value)
    int Py_EnterRecursiveCall(const char* where) except * # any value but 0 is an error
    void Py_LeaveRecursiveCall()

cdef extern from "escaped_utf8.h":
    bytes escaped_encode(object text)
    bint round_trips "escaped_survives"(object text)

include "collector.pxi"
include "reference_counts.pxi"

cdef enum:  # the results of `category`
    UNSTORABLE  # cannot be stored
    SCALAR  # storable and immutable
    CONTAINER  # a container, storable if its contents are

cdef object _dict_reversed = dict.__reversed__


cdef int category(object value) except -1:
    """Classify a value by its exact type."""
    cdef PyTypeObject* kind = Py_TYPE(value)
    cdef int overflow = 0
    if kind == &PyUnicode_Type:
        return SCALAR if round_trips(value) else UNSTORABLE
    if kind == &PyDict_Type or kind == &PyList_Type or kind == &PyTuple_Type:
        return CONTAINER
    if kind == &PyFloat_Type or kind == &PyBytes_Type or value is None:
        return SCALAR
    if kind == &PyLong_Type:
        # msgpack has signed and unsigned ints of 64 bits: from -2**63 to 2**64 - 1.
        PyLong_AsLongLongAndOverflow(value, &overflow)
        return (
            SCALAR if overflow == 0 or (overflow > 0 and value.bit_length() <= 64) else UNSTORABLE
        )
    if value is True or value is False or type(value) is RawText:
        return SCALAR

    form = _forms.get(type(value))
    # `SetReply` has the form of a set, but is only for replies. Its `items` are not a list.
    if form is None or (form == FORM_ITEMS and type(value.items) is not list):
        return UNSTORABLE
    return CONTAINER


cdef bint is_key(object key, int depth=0) except -1:
    """Whether a stored dict may have this key. NaN would not be found again after a snapshot."""
    if type(key) is tuple:
        for part in <tuple> key:
            if depth >= NESTED_MAX or not is_key(part, depth + 1):
                return False
        return True
    return category(key) == SCALAR and not (PyFloat_Check(key) and key != key)


cdef bint is_top_key(object key) except -1:
    """Whether a top-level key survives a snapshot. A str subclass comes back as a plain str."""
    if PyUnicode_Check(key):
        return round_trips(key)
    if PyLong_Check(key):
        return category(int(key)) == SCALAR
    return key is None or PyBytes_Check(key) or (PyFloat_Check(key) and key == key)


cdef bint is_tagged_key(object key, int depth=0) except -1:
    """Like `is_key`, but it allows tagged scalars too."""
    if type(key) is tuple:
        for part in <tuple> key:
            if depth >= NESTED_MAX or not is_tagged_key(part, depth + 1):
                return False
        return True
    return is_key(key) or (is_tagged_scalar(key) and key == key)


cdef inline bint is_short_list(object value) except -1:
    """Whether it is a list in any form, and short enough to be copied for each command."""
    return (type(value) is list or isinstance(value, deque)) and len(value) <= sizes.plain_list_max


cdef list list_of(object items):
    """Like `list(items)`, but quicker for one of our deques."""
    return list(_deque_iter(items) if form_of(items) == FORM_DEQUE else items)


def _list_of(items):
    return list_of(items)


cdef object contents_of(object value):
    """Return the contents of a container as a dict, list or tuple, and a long list as it is."""
    cdef PyTypeObject* kind = Py_TYPE(value)
    if kind == &PyDict_Type or kind == &PyList_Type or kind == &PyTuple_Type:
        return value
    form = _forms[type(value)]
    if form == FORM_DEQUE:
        return list_of(value)
    if form == FORM_SCORES:
        return value.scores
    return value.items if form == FORM_ITEMS else value


cdef inline bint is_scalar(PyObject* value) noexcept:
    """Whether a value is an immutable scalar. A bool does not count; old digests depend on that."""
    cdef PyTypeObject* kind = kind_of(value)
    return (
        kind == &PyUnicode_Type or kind == &PyLong_Type or kind == &PyFloat_Type
        or kind == &PyBytes_Type or value == <PyObject*> None or is_raw(value)
    )


cdef inline bint is_latin1(PyObject* value) noexcept:
    """Whether a value is a str of one-byte characters, which is always a valid key or value."""
    return kind_of(value) == &PyUnicode_Type and PyUnicode_KIND(<object> value) == 1


cdef bint is_number(str word) except -1:
    """Whether a word such as "42" may stand for an int key of a dict."""
    cdef Py_ssize_t size = PyUnicode_GET_LENGTH(word)
    # Up to 19 digits always fit into 64 bits.
    return 0 < size < 20 and u"0" <= word[0] <= u"9" and word.isdecimal()


cdef bint has_container(object held) except -1:
    """Whether a dict or a sequence has a value for which `is_scalar` is false."""
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0
    if PyDict_Check(held):
        while PyDict_Next(held, &at, &key, &item):
            if not is_scalar(item):
                return True
        return False
    for element in held:
        if not is_scalar(<PyObject*> element):
            return True
    return False


cdef object subscripts_of(object held):
    """The keys or indexes of a dict, list or tuple."""
    return list(held) if PyDict_Check(held) else range(len(held))


cdef object copy_of(object value, Py_ssize_t* left, object other):
    """Deep-copy a value until the budget `left` runs out. Raw texts are decoded.

    `left` counts elements. Parts beyond it are not copied, and stay shared with the original.
    `other(value)` copies anything that is not a plain container or scalar.
    """
    cdef PyTypeObject* kind = Py_TYPE(value)
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0
    if type(value) is RawText:
        return str(value)
    if is_scalar(<PyObject*> value) or is_enum(value) or is_tagged_scalar(value):
        return value
    if handling_journal is not NULL and type(value) in _plain_kinds and tracking_log(value):
        return call_plain(value, copied, (other,))
    if left[0] < PY_SSIZE_T_MAX:  # the maximum means that there is no budget
        left[0] -= len(value) if category(value) == CONTAINER else 1
        if left[0] < 0:
            return value

    Py_EnterRecursiveCall(b" while a value is copied")
    try:
        if kind == &PyDict_Type:
            copy = PyDict_Copy(value)
            while PyDict_Next(copy, &at, &key, &item):
                if is_raw(item) or not is_scalar(item):
                    PyDict_SetItem(copy, <object> key, copy_of(<object> item, left, other))
            return copy
        if kind != &PyList_Type and kind != &PyTuple_Type:
            return copy_of(value._plain(), left, other) if is_program_copy(value) else other(value)
        copy = list(value)
        for at in range(len(copy)):
            item = <PyObject*> PyList_GET_ITEM(copy, at)
            if is_raw(item) or not is_scalar(item):
                copy[at] = copy_of(<object> item, left, other)
        return copy if kind == &PyList_Type else tuple(copy)
    finally:
        Py_LeaveRecursiveCall()


def copied(value, other, /):
    """Deep-copy a value. `other(value)` copies anything but plain containers and scalars."""
    cdef Py_ssize_t left = PY_SSIZE_T_MAX
    return copy_of(value, &left, other)
