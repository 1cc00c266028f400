# The kinds of values, and which of them can be stored.
# Included by _keyspace.pyx. Uses its part stored_list.
#
# A value is *storable* if it survives a snapshot unchanged. Any other would leave a node with
# different data after a restart. So types are compared exactly: an instance of a subclass would
# lose its class.
#
# Tagged scalars, such as Decimals and dates (_scalars.pyx), and members of enums are allowed only
# from certain levels on. So `category` calls them UNSTORABLE, and callers that accept them test for
# them next.

from enum import Enum

cdef extern from "Python.h":
    PyTypeObject PyUnicode_Type, PyLong_Type, PyFloat_Type, PyBytes_Type
    PyTypeObject PyDict_Type, PyTuple_Type
    PyTypeObject* kind_of "Py_TYPE"(PyObject* value)
    void* PyType_GetSlot(PyTypeObject* kind, int slot)

cdef extern from "escaped_utf8.h":
    bytes escaped_encode(object text)
    bint round_trips "escaped_survives"(object text)

include "reference_counts.pxi"

cdef enum:  # the results of `category`
    UNSTORABLE  # cannot be stored
    SCALAR  # storable and immutable
    CONTAINER  # a container, storable if its contents are

cdef enum:
    NESTED_MAX = 100  # the depth of nesting that `_store.codes` can write

# A *form* says how one of our own value types (`_store.types`) holds its elements. The store
# passes each type to `register`. Digests use forms as type tags, so their numbers must not change.
cdef enum:
    NO_FORM = 0
    FORM_DEQUE = 32  # a list, which is a deque
    FORM_ITEMS = 33  # the list `items` has a set's members, or a stream's summary
    FORM_SCORES = 34  # a sorted set; `scores` maps members to floats, and `entries` sorts them
    FORM_TREE = 35  # a subclass of dict: a tree, or a hash with `field_deadlines`
    FORM_BLOCKS = 36  # a long list, with packed blocks in its middle; it is digested like a deque
    FORM_DICT = 37  # a plain hash, which only packing has a form for

# The forms under the names that Python code passes to `register`.
RUN = FORM_DEQUE
ITEMS = FORM_ITEMS
SCORES = FORM_SCORES
TREE = FORM_TREE
BLOCKS = FORM_BLOCKS

cdef dict _forms = {}
cdef object _deque_iter = deque.__iter__
cdef object _dict_reversed = dict.__reversed__


def register(kind, int form, /):
    """Let values of exactly this type be digested and packed in the given form."""
    _forms[kind] = form


cdef inline int form_of(object value) except -1:
    """The form in which a value's type is registered, or NO_FORM."""
    if type(value) is dict or is_list(Py_TYPE(value)):
        return NO_FORM
    return _forms.get(type(value), NO_FORM)


cdef inline bint is_raw(PyObject* value) noexcept:
    return kind_of(value) == <PyTypeObject*> RawText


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


cdef int category(object value) except -1:
    """Classify a value by its exact type."""
    cdef PyTypeObject* kind = Py_TYPE(value)
    cdef int overflow = 0
    if kind == &PyUnicode_Type:
        return SCALAR if round_trips(value) else UNSTORABLE
    if kind == &PyDict_Type or is_list(kind) or kind == &PyTuple_Type:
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


cdef object scalar_of(object value):
    """The stored form of a value that `is_replaced`."""
    if PyUnicode_Check(value):
        return str.__str__(value)
    return int.__int__(value) if PyLong_Check(value) else with_fixed_zone(value)


cdef inline bint is_replaced(object value) except -1:
    """Whether it is stored as a simpler value that equals it."""
    return is_enum(value) or has_foreign_zone(value)


cdef bint is_enum(object value) except -1:
    """Whether it is a member of an enum that equals its value, and that value can be stored."""
    if is_scalar(<PyObject*> value) or not (PyUnicode_Check(value) or PyLong_Check(value)):
        return False
    if not isinstance(value, Enum):
        return False
    scalar = scalar_of(value)
    return scalar == value._value_ and category(scalar) == SCALAR


@cython.binding(True)  # otherwise Python reports a different signature
def enum_value(value, /):
    """The stored value of a member of a str or int enum, or None for anything else."""
    return scalar_of(value) if is_enum(value) else None


cdef object plain_key(object key):
    """A dict's key with values in place of members. It is the same object if it has none."""
    if type(key) is not tuple:
        return scalar_of(key) if is_replaced(key) else key
    cdef bint has_changed = False
    cdef list parts = []
    for part in <tuple> key:
        plain_part = plain_key(part)
        parts.append(plain_part)
        has_changed |= plain_part is not part
    return tuple(parts) if has_changed else key


cdef inline bint has_field_ttls(object value) except -1:
    """Whether it is a hash whose fields expire. They do so only while it stays at its key."""
    return type(value) is not dict and PyDict_Check(value) and hasattr(value, "field_deadlines")


cdef list list_of(object items):
    """Like `list(items)`, but quicker for one of our deques."""
    return list(_deque_iter(items) if form_of(items) == FORM_DEQUE else items)


cdef object contents_of(object value):
    """Return the contents of a container as a dict, list or tuple, and a long list as it is."""
    cdef PyTypeObject* kind = Py_TYPE(value)
    if kind == &PyDict_Type or is_list(kind) or kind == &PyTuple_Type:
        return value
    form = _forms[type(value)]
    if form == FORM_DEQUE:
        return list_of(value)
    if form == FORM_SCORES:
        return value.scores
    return value.items if form == FORM_ITEMS else value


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
