# Searching and slicing long lists. Included by _elements.pyx.
#
# Lists are deques or built-in lists. We use borrowed references, because updating the reference
# counts of a million objects takes several times as long as reading them.

from pyraft_fast._native._resp import float_digits

from pyraft_fast._native._entry_level cimport MATCHED_TEXTS, entry_allows
from pyraft_fast._native._scalars cimport is_tagged_scalar, scalar_text
cdef extern from "Python.h":
    ctypedef Py_ssize_t (*lenfunc)(object items) noexcept
    void* PyType_GetSlot(PyTypeObject* kind, int slot)
    const int Py_sq_length

cdef extern from "deque_layout.h":
    ctypedef struct deque_block:
        PyObject** data
    ctypedef struct deque_object:
        size_t state
    ctypedef struct deque_spot:
        deque_block* block
        Py_ssize_t index
    bint deque_matches(object items) noexcept
    deque_spot deque_seek(PyObject* items, Py_ssize_t place) noexcept
    void deque_step(deque_spot* spot, bint backwards) noexcept

cdef bint _deques_are_known = False  # set below, once
# The number of elements in a deque itself, even if its class overrides __len__.
cdef lenfunc deque_length = <lenfunc> PyType_GetSlot(<PyTypeObject*> deque, Py_sq_length)


cdef inline bint is_text(PyObject* one, PyObject* text) noexcept:
    """Whether two exact str are the same."""
    cdef Py_ssize_t size = PyUnicode_GET_LENGTH(one)
    return one == text or (
        size == PyUnicode_GET_LENGTH(text)
        and PyUnicode_KIND(one) == PyUnicode_KIND(text)
        and memcmp(PyUnicode_DATA(one), PyUnicode_DATA(text), size * PyUnicode_KIND(one)) == 0
    )


cdef str shown_text(object value):
    """The text that a client sees for a number, a bool or a tagged scalar, and otherwise None."""
    if value is True:
        return "OK"
    if isinstance(value, int) and value.bit_length() <= 64:  # a longer one is a tagged scalar
        return int.__repr__(value)
    if isinstance(value, float):
        return float_digits(value)
    return scalar_text(value) if is_tagged_scalar(value) else None


cdef bint is_equal(object one, object wanted, bytes as_bytes, object items) except -1:
    """Compare arbitrary objects, whose code may run and change the list."""
    cdef bint is_list = isinstance(items, list)
    cdef Py_ssize_t size = len(items)
    cdef size_t state = 0 if is_list else (<deque_object*> <PyObject*> items).state
    found = one == wanted
    if not found and as_bytes is not None and entry_allows(MATCHED_TEXTS):
        text = shown_text(one)
        found = text is not None and text.encode() == as_bytes
    if size != len(items) or (not is_list and state != (<deque_object*> <PyObject*> items).state):
        raise RuntimeError("a list changed while it was looked through")
    return found


def places_of(
    items, wanted, Py_ssize_t most, Py_ssize_t scan_max, bint backwards, bytes as_bytes=None, /
):
    """The indexes of the first `most` elements equal to `wanted`, among `scan_max` elements.

    With `backwards` the search starts at the end, but indexes still count from the front.
    If `as_bytes` is given, bytes are compared with it, and so is any element's `shown_text`.
    """
    cdef PyObject* some[AT_ONCE]
    cdef deque_spot spots[AT_ONCE + 1]
    cdef Py_ssize_t size, done = 0
    cdef int at, count
    cdef bint is_found, is_list, is_for_text = type(wanted) is str
    cdef list found = []
    if not isinstance(items, list) and not (_deques_are_known and isinstance(items, deque)):
        items = list(items)
    is_list = isinstance(items, list)
    size = len(items)
    scan_max = min(scan_max, size)
    if scan_max > 0 and not is_list:
        spots[0] = deque_seek(<PyObject*> items, size - 1 if backwards else 0)
    while done < scan_max and len(found) < most:
        count = <int> min(AT_ONCE, scan_max - done)
        for at in range(count):
            if is_list:
                some[at] = PyList_GET_ITEM(items, size - 1 - done - at if backwards else done + at)
            else:
                some[at] = spots[at].block.data[spots[at].index]
                spots[at + 1] = spots[at]
                if done + at + 1 < scan_max:
                    deque_step(&spots[at + 1], backwards)
            __builtin_prefetch(some[at])
            __builtin_prefetch(<char*> some[at] + 63)
        for at in range(count):
            if is_for_text and PyUnicode_CheckExact(some[at]):
                is_found = is_text(some[at], <PyObject*> wanted)
            elif as_bytes is not None and type(<object> some[at]) is bytes:
                is_found = <bytes> some[at] == as_bytes
            else:
                is_found = is_equal(<object> some[at], wanted, as_bytes, items)
                count = at + 1  # the others may be gone
            if is_found:
                found.append(size - 1 - done if backwards else done)
            done += 1
            if count == at + 1 or len(found) == most:
                break
        spots[0] = spots[count]
    return found


def between(items, Py_ssize_t start, Py_ssize_t stop, /):
    """The elements of a deque from `start` up to `stop`, clamped to its length."""
    cdef list found = []
    cdef deque_spot spot
    if not isinstance(items, deque):
        return list(items)[max(start, 0):max(stop, 0)]
    start, stop = max(start, 0), min(stop, deque_length(items))
    if not _deques_are_known:
        return list(islice(deque.__iter__(items), start, max(start, stop)))
    if start < stop:
        spot = deque_seek(<PyObject*> items, start)
        while True:
            found.append(<object> spot.block.data[spot.index])
            start += 1
            if start == stop:
                break
            deque_step(&spot, False)
    return found


def has_only(items, frozenset kinds not None, /):
    """Whether each element has exactly one of these types."""
    known = None
    for item in items:
        if type(item) is not known:
            known = type(item)
            if known not in kinds:
                return False
    return True


cdef bint check_deques() except -1:
    """Whether deques are laid out as deque_layout.h says."""
    global _deques_are_known
    if not deque_matches(deque()):
        return False
    _deques_are_known = True
    for gone in (0, 1, 40, 100):
        items = deque(range(500))
        items.rotate(gone)
        for _ in range(gone):
            items.popleft()
        for place in (0, 1, 63, 64, 200, 398):
            if between(items, place, place + 2) != list(items)[place:place + 2]:
                return False
    return True


_deques_are_known = check_deques()
