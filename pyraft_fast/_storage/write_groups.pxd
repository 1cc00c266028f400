cimport cython


@cython.locals(unit=cython.longlong)
cpdef long long padded(long long length)
