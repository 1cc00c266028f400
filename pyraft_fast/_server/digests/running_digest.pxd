cimport cython


cdef class RunningDigest:
    cdef readonly str mode
    cdef public object index
    cdef readonly object due, awaited
    cdef readonly Py_ssize_t every, count
    cdef readonly list fresh
    cdef readonly bint has_peers, has_new_outcomes, needs_monitor
    cdef readonly dict _known, _details
    cdef readonly object _store
    cdef object _on_due, _order, _details_order, _removed
    cdef object _since, _total, _all_since, _all_total
    cdef Py_ssize_t _commands

    cpdef require_confirmation(self, index, bint has_handlers)
    cpdef await_until(self, index)
    cpdef report_arrived(self)
    cpdef monitor_ran(self, bint has_more_work)
    cdef _keep_details(self, index, list log)
    @cython.locals(known=tuple)
    cpdef tuple sums_at(self, index)
