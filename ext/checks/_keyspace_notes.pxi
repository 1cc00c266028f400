# Records what a program's write handler does to deadlines.
# Included by _keyspace.pyx. Uses none of its other parts.
#
# When the handler ends, its wrapper uses these notes to clean up deadlines, and to object to likely
# mistakes. Most runs need neither collection, so each is None until it is used.


@cython.final
@cython.internal
cdef class WriteNotes:
    """The notes of one run. Runs do not nest, and `end` must follow even if the handler raises."""

    cdef dict unsettled_deadlines  # keys that got a deadline in the past, or while missing
    cdef set dropped_expiries  # keys whose deadlines an assignment has removed
    # A log entry removes only so many expired keys. If some were left when the run began, this is
    # the store, which removes each before the handler uses it. Otherwise it is None.
    cdef object expiring

    cdef inline void begin(self, object expiring) noexcept:
        self.dropped_expiries = None
        self.expiring = expiring

    cdef inline void end(self) noexcept:
        """`dropped_expiries` stays until the next run."""
        self.expiring = None

    cdef int note_unsettled_deadline(self, object key) except -1:
        if self.unsettled_deadlines is None:
            self.unsettled_deadlines = {}
        self.unsettled_deadlines[key] = None
        return 0

    cdef int note_dropped_expiry(self, object key) except -1:
        if self.dropped_expiries is None:
            self.dropped_expiries = set()
        self.dropped_expiries.add(key)
        return 0

    cdef int forget_dropped_expiry(self, object key) except -1:
        if self.dropped_expiries is not None:
            self.dropped_expiries.discard(key)
        return 0
