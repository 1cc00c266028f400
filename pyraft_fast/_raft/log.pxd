cimport cython

from pyraft_fast._native._queues cimport Numbers, Queue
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
    cdef list _run_starts, _run_terms
    cdef Numbers _ends
    cdef Queue _jobs

    cpdef committed_membership(self)
    cpdef long long term(self, long long index)
    @cython.locals(place=cython.longlong, upto=cython.longlong)
    cpdef read(self, long long lo, long long hi, long long bytes_max)
    cpdef Entry entry(self, long long index)
    cdef long long _bytes_before(self, long long place)
    cdef long long _bytes_from(self, long long place)
    cpdef long long uncommitted_bytes(self)
    @cython.locals(term=cython.longlong)
    cpdef append(self, Entry entry)
    @cython.locals(job=_Job)
    cpdef hand_out(self)
    @cython.locals(
        before=cython.longlong, stable=cython.longlong, place=Py_ssize_t, job=_Job, jobs=Queue
    )
    cpdef bint persisted(self, long long index, long long term)
