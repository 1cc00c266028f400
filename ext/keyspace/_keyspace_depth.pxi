# Lets a handler start at recursion depth 0, so that it hits the limit alike on every node.
#
# Nodes reach a handler through different numbers of frames. A deeply nested argument could
# otherwise raise RecursionError on only some of them. recursion_depth.h sets CPython's private
# counters, so we test at import that they work as it assumes.

from contextlib import ExitStack

cdef extern from "recursion_depth.h":
    ctypedef struct depth_t:
        int python
        int c
    depth_t depth_reset() noexcept
    void depth_restore(depth_t depth) noexcept


cdef depth_t current_depth() noexcept:
    cdef depth_t depth = depth_reset()
    depth_restore(depth)
    return depth


cdef check_recursion_depth():
    """The depth must be 0 after a reset, come back afterwards, and grow with Python's frames."""
    cdef depth_t before = depth_reset()
    cdef depth_t reset = current_depth()
    depth_restore(before)
    cdef depth_t after = current_depth()
    deeper = []
    with ExitStack() as stack:  # it is written in Python, so its callback runs below a frame
        stack.callback(lambda: deeper.append(current_depth().python))
    is_reset = reset.python == 0 and reset.c == 0
    is_restored = after.python == before.python and after.c == before.c
    if not (is_reset and is_restored and deeper[0] > before.python):
        raise ImportError("pyraft-fast cannot set the recursion depth; use a supported CPython")


check_recursion_depth()
