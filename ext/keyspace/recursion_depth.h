/* Gives a command the whole recursion limit, however deep its caller is.
 *
 * Nodes reach a handler through different frames: one has blocked clients, another is replaying
 * its log. A client could otherwise choose an argument that is nested just deeply enough to raise
 * RecursionError on some of them. The few frames that we add to the limit are far from the end of
 * the C stack. */
#ifndef PYRAFT_FAST_RECURSION_DEPTH_H
#define PYRAFT_FAST_RECURSION_DEPTH_H

#include <Python.h>

typedef struct {
    int python; /* frames of Python code */
    int c;      /* levels of C code, which Python 3.12 and 3.13 count separately */
} depth_t;

static inline void depth_add(PyThreadState *thread, int python, int c) {
#if PY_VERSION_HEX < 0x030B0000
    thread->recursion_depth += python;
#elif PY_VERSION_HEX < 0x030C0000
    thread->recursion_remaining -= python;
#else
    thread->py_recursion_remaining -= python;
#endif
#if PY_VERSION_HEX >= 0x030C0000 && PY_VERSION_HEX < 0x030E0000
    thread->c_recursion_remaining -= c;
#endif
    (void)c;
}

/* Set the depth of this thread to 0. Returns what `depth_restore` needs. */
static inline depth_t depth_reset(void) {
    PyThreadState *thread = PyThreadState_Get();
    depth_t depth = {0, 0};
#if PY_VERSION_HEX < 0x030B0000
    depth.python = thread->recursion_depth;
#elif PY_VERSION_HEX < 0x030C0000
    depth.python = thread->recursion_limit - thread->recursion_remaining;
#else
    depth.python = thread->py_recursion_limit - thread->py_recursion_remaining;
#endif
#if PY_VERSION_HEX >= 0x030C0000 && PY_VERSION_HEX < 0x030D0000 && defined(C_RECURSION_LIMIT)
    depth.c = C_RECURSION_LIMIT - thread->c_recursion_remaining;
#elif PY_VERSION_HEX >= 0x030D0000 && PY_VERSION_HEX < 0x030E0000 && defined(Py_C_RECURSION_LIMIT)
    depth.c = Py_C_RECURSION_LIMIT - thread->c_recursion_remaining;
#endif
    depth_add(thread, -depth.python, -depth.c);
    return depth;
}

static inline void depth_restore(depth_t depth) {
    depth_add(PyThreadState_Get(), depth.python, depth.c);
}

#endif
