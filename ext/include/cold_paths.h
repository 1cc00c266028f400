/* Marks error paths as cold. Included first in all code that Cython and mypyc generate.
 *
 * Both check the result of nearly every call, and record a traceback on error. The C compiler
 * cannot tell which branch is usual, so it interleaves them. If the error functions are marked
 * cold, it moves their callers' branches to a separate section. The hot code becomes denser, and
 * less of it has to be reloaded into the caches after a context switch.
 */
#ifndef PYRAFT_FAST_COLD_PATHS_H
#define PYRAFT_FAST_COLD_PATHS_H

#include <Python.h>

#define COLD __attribute__((cold, unused))
#ifdef __clang__
#define RUNS_ONCE __attribute__((cold, optnone))
#else
#define RUNS_ONCE __attribute__((cold, optimize("O0")))
#endif

COLD static void __Pyx_AddTraceback(const char *, int, int, const char *);

COLD void CPy_AddTraceback(const char *, const char *, int, PyObject *);
COLD void CPy_TypeErrorTraceback(
    const char *, const char *, int, PyObject *, const char *, PyObject *);
COLD void CPy_TypeError(const char *, PyObject *);
COLD void CPy_AttributeError(
    const char *, const char *, const char *, const char *, int, PyObject *);
COLD void CPyError_OutOfMemory(void);

#endif
