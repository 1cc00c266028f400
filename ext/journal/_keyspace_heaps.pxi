# Lets `heapq` work on a `StoredList`.
# Included by _keyspace.pyx. Uses none of its other parts.
#
# Its C functions change any list directly, past the methods that tell the barrier. So in a program
# whose handlers use them, heap_detours.h leads them here for a stored list. These functions make
# the same comparisons and the same moves by subscript, even if a comparison fails.

import _heapq
from functools import partial
from operator import gt, lt

cdef extern from "heap_detours.h":
    int detour_count
    bint add_detour(object function, PyTypeObject* kind, object target) noexcept


cdef int rise(object heap, Py_ssize_t at, object item, object precedes) except -1:
    """Fill the place `at` with `item`, or with the parents that it must pass."""
    try:
        while at > 0 and precedes(item, parent := heap[(at - 1) // 2]):
            heap[at] = parent
            at = (at - 1) // 2
    finally:
        heap[at] = item
    return 0


def _heap_push(precedes, heap, item, /):
    heap.append(item)
    rise(heap, len(heap) - 1, item, precedes)


def _heap_replace(precedes, heap, item, /):
    cdef Py_ssize_t at = 0, child = 1, size = len(heap)
    if not size:
        raise IndexError("index out of range")
    first = heap[0]
    try:
        while child < size:
            if child + 1 < size and not precedes(heap[child], heap[child + 1]):
                child += 1
            heap[at] = heap[child]
            at, child = child, 2 * child + 1
    except BaseException:
        heap[at] = item
        raise
    rise(heap, at, item, precedes)
    return first


def _heap_pop(precedes, heap, /):
    if not heap:
        raise IndexError("index out of range")
    last = heap.pop()
    return _heap_replace(precedes, heap, last) if heap else last


def _heap_push_pop(precedes, heap, item, /):
    return _heap_replace(precedes, heap, item) if heap and precedes(heap[0], item) else item


def _heapify(precedes, heap, /):
    items = list(heap)
    try:
        (_heapq.heapify if precedes is lt else _heapq.heapify_max)(items)
    finally:
        heap[:] = items


def follow_heaps():
    """Make `heapq` pass the barrier, for the whole process and for good."""
    functions = {
        "heappush": _heap_push, "heapreplace": _heap_replace, "heappop": _heap_pop,
        "heappushpop": _heap_push_pop, "heapify": _heapify,
    }
    for name, ours in {}.items() if detour_count else functions.items():
        for suffix, precedes in (("", lt), ("_max", gt)):
            function = getattr(_heapq, name + suffix)
            if not add_detour(function, _stored_list_kind, partial(ours, precedes)):
                raise RuntimeError(f"pyraft-fast cannot follow {function}; use a supported CPython")
