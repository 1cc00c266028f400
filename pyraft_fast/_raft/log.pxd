cimport cython

from pyraft_fast._native._wire cimport Entry

cdef int KIND_CONFIG


@cython.final
cdef class _Job:
    cdef public long long index, term, proves


@cython.final
cdef class EntryLog:
    cdef public long long first, last, last_term, stable, commit, config_index, base_term
    cdef public list _window, configs
    cdef public object membership
    cdef object _storage
    cdef long long _bytes_max, _window_first, _dropped_bytes, _handed
    cdef list _run_starts, _run_terms, _ends, _jobs

    cpdef committed_membership(self)
    cpdef long long term(self, long long index)
    @cython.locals(place=cython.longlong, before=cython.longlong, upto=cython.longlong)
    cpdef read(self, long long lo, long long hi, long long bytes_max)
    @cython.locals(place=cython.longlong, before=cython.longlong, total=cython.longlong)
    cpdef long long uncommitted_bytes(self)
    @cython.locals(term=cython.longlong, before=cython.longlong)
    cpdef append(self, Entry entry)
    cpdef hand_out(self)
    @cython.locals(before=cython.longlong, stable=cython.longlong, count=cython.longlong, job=_Job)
    cpdef bint persisted(self, long long index, long long term)
