/* Gives a command the whole recursion limit, however deep its caller is.
 *
 * Nodes reach a handler through different frames: one has blocked clients, another is replaying
 * its log. A client could otherwise choose an argument that is nested just deeply enough to raise
 * RecursionError on some of them. The few frames that we add to the limit are far from the end of
 * the C stack. */
#ifndef PYRAFT_FAST_RECURSION_DEPTH_H
#define PYRAFT_FAST_RECURSION_DEPTH_H

#include <Python.h>

/* Set the depth of this thread to 0. Returns what `depth_restore` needs. */
static inline int depth_reset(void) {
    PyThreadState *thread = PyThreadState_Get();
    int depth = thread->py_recursion_limit - thread->py_recursion_remaining;
    thread->py_recursion_remaining += depth;
    return depth;
}

static inline void depth_restore(int depth) {
    PyThreadState_Get()->py_recursion_remaining -= depth;
}

#endif
