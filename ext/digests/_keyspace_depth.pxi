# Lets a handler start at recursion depth 0, so that it hits the limit alike on every node.
# Included by _keyspace.pyx. Uses none of its other parts.
#
# Nodes reach a handler through different numbers of frames. A deeply nested argument could
# otherwise raise RecursionError on only some of them. recursion_depth.h sets CPython's private
# counter, so we test at import that it works as it assumes.

from contextlib import ExitStack

cdef extern from "recursion_depth.h":
    int depth_reset() noexcept
    void depth_restore(int depth) noexcept


cdef int current_depth() noexcept:
    cdef int depth = depth_reset()
    depth_restore(depth)
    return depth


cdef check_recursion_depth():
    """The depth must be 0 after a reset, come back afterwards, and grow with Python's frames."""
    cdef int before = depth_reset()
    cdef int reset = current_depth()
    depth_restore(before)
    cdef int after = current_depth()
    deeper = []
    with ExitStack() as stack:  # it is written in Python, so its callback runs below a frame
        stack.callback(lambda: deeper.append(current_depth()))
    if not (reset == 0 and after == before and deeper[0] > before):
        raise ImportError("pyraft-fast cannot set the recursion depth; use a supported CPython")


check_recursion_depth()
