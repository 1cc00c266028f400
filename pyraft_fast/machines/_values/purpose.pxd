cimport cython


@cython.final
cdef class Purpose:
    cdef readonly object route
    cdef readonly tuple rules
    cdef readonly bint is_stored, is_strict, has_limits, has_zones, is_key, is_call, is_argument
    cdef readonly bint is_text, is_answer, is_shown, is_returned, is_local, has_folds, has_given
    cdef readonly bint is_converted, is_probe, is_legacy, takes_notes, is_exact, finds_attributes
    cdef readonly bint is_state, is_timer, is_masked
    cdef public bint lacks_default, lacks_generated, has_unknown, has_fallback
    cdef public object unknown_fields
    cdef dict _substitutes

    @cython.locals(substitute=Purpose)
    cpdef lift_as(self, Purpose other, lift, data)
