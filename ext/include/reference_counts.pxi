# For modules that conclude from an object's reference count that nobody else can reach it.
#
# Python does not promise that the count is exact. With a count that is too low, we would lose
# changes to shared values, so such an interpreter cannot import these modules.

cdef extern from "Python.h":
    Py_ssize_t refs_of "Py_REFCNT"(PyObject* value)


cdef check_reference_counts():
    cdef list holder = [[]]
    cdef PyObject* sample = <PyObject*> holder[0]
    cdef Py_ssize_t alone = refs_of(sample)
    holder.append({"key": <object> sample})
    cdef Py_ssize_t shared = refs_of(sample)
    holder.pop()
    if alone != 1 or shared != 2 or refs_of(sample) != 1:
        raise ImportError("pyraft-fast needs exact reference counts; use a supported CPython")


check_reference_counts()
