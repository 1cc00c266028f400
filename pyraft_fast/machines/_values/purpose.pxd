cimport cython


@cython.final
cdef class CallRules:
    cdef readonly bint is_argument, is_text, is_timer, is_converted, is_probe


@cython.final
cdef class AnswerRules:
    cdef readonly bint is_local, is_returned, is_shown, is_masked


cdef class Purpose:
    cdef readonly object route
    cdef readonly tuple rules
    cdef readonly bint is_state, is_key, is_call, is_answer, is_stored
    cdef readonly CallRules call
    cdef readonly AnswerRules answer
    cdef readonly bint is_strict, has_limits, is_exact, finds_attributes, is_legacy
    cdef readonly bint has_zones, has_folds, has_given, takes_notes
    cdef public object unknown_fields

    cpdef lift_as(self, Purpose other, lift, data)
    cpdef note_missing(self, bint has_default, bint is_generated)
    cpdef note_unknown(self)
    cpdef note_fallback(self)


cdef class NotingPurpose(Purpose):
    cdef public bint lacks_default, lacks_generated, has_unknown, has_fallback
    cdef dict _substitutes

    @cython.locals(substitute=NotingPurpose)
    cpdef lift_as(self, Purpose other, lift, data)
    cpdef note_missing(self, bint has_default, bint is_generated)
    cpdef note_unknown(self)
    cpdef note_fallback(self)
