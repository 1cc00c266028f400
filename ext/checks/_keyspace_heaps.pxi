# Lets `heapq` work on our own subclasses of `list`. Included by _keyspace.pyx.
#
# Its C functions reach into any list directly, past the methods that tell the journal of a change
# (_keyspace_tracked.pxi), or that fill or protect a copy (_keyspace_copies.pxi). So for such a
# list, _keyspace_detours.pxi leads them here. These functions make the same comparisons and the
# same moves by subscript, even if a comparison fails.

import _heapq
from functools import partial
from operator import gt, lt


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


cdef list heap_detours():
    """Each function of `heapq`, the position of its heap, and the function to call instead."""
    functions = {
        "heappush": _heap_push, "heapreplace": _heap_replace, "heappop": _heap_pop,
        "heappushpop": _heap_push_pop, "heapify": _heapify,
    }
    return [
        (getattr(_heapq, name + suffix), 0, partial(function, precedes))
        for name, function in functions.items()
        for suffix, precedes in (("", lt), ("_max", gt))
    ]
