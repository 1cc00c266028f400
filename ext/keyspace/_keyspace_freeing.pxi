# Frees large values a few elements at a time.
# Included by _keyspace.pyx. Uses its parts packed, survey, values.
#
# Dropping the last reference to a huge set frees all its members at once, while clients wait. So
# after UNLINK or expiry, `_store.background_jobs` keeps the value and calls `free_some`.
#
# A container is emptied only while nothing else refers to it. Otherwise we merely let go of it, so
# a program or a reply that still holds it sees no change.

from gc import get_referents

cdef object _popitem = dict.popitem
cdef object _deque_pop = deque.pop
cdef object _deque_length = deque.__len__


def is_slow_to_free(value, /):
    """Whether a stored value is worth freeing in steps."""
    if is_scalar(<PyObject*> value) or category(value) != CONTAINER:
        return False
    # The survey serves only to count: its budget goes below 0 if the value has too many parts.
    return survey(value, sizes.freed_values_max, sizes.freed_values_max).values_left < 0


def free_some(list garbage not None, Py_ssize_t count, /):
    """Free about `count` elements. `garbage` is a stack of the values that are left."""
    while garbage and count > 0:
        value = garbage.pop()
        count -= 1
        if refs_of(<PyObject*> value) == 1:  # only our variable refers to it
            count -= take_apart(value, garbage)


cdef Py_ssize_t take_apart(object value, list garbage) except -1:
    """Free some elements, and push the rest of the work. Returns how many were freed."""
    cdef Py_ssize_t size, count
    if PyDict_Check(value) or PyList_Check(value) or isinstance(value, (Ranks, DeadlineTable)):
        size = len(value)
    else:
        size = _deque_length(value) if isinstance(value, deque) else 0

    # An object without elements of its own may wrap large parts, as a sorted set does. Keep those
    # alive on the stack, or they would be freed along with it.
    if size == 0:
        garbage += get_referents(value)
        return 0

    garbage.append(value)
    count = min(size, sizes.freed_values_max)
    if isinstance(value, Ranks):
        value.delete(size - count, size)
    elif isinstance(value, DeadlineTable):
        value.discard_some(count)
    else:
        for _ in range(count):
            element = pop_last(value)
            if not is_scalar(<PyObject*> element) and not is_packed(<PyObject*> element):
                garbage.append(element)
    return count


cdef inline object pop_last(object container):
    if PyDict_Check(container):
        return _popitem(container)[1]
    return container.pop() if PyList_Check(container) else _deque_pop(container)
