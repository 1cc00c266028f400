cimport cython

from pyraft_fast._commands.envelope cimport inner_command, inner_name, is_wrapped
from pyraft_fast._commands.machine_call cimport machine_call, trace_of
from pyraft_fast._native._entry cimport untrack

cdef Py_ssize_t BATCH_CALLS_MAX
cdef long long SYSTEM_TARGET
cdef dict _names

cpdef str name_of(spelling)


@cython.final
cdef class BatchedCall:
    cdef readonly str name
    cdef readonly object words, envelope
    cdef readonly long long position

    cdef trace(self, traceparent)


@cython.locals(call=BatchedCall)
cdef BatchedCall _batched_call(words, envelope, long long position)


cdef class CallTally:
    cdef readonly long long schema_checksum
    cdef readonly Py_ssize_t call_count
    cdef readonly bint has_watched_call, changes_meaning
    cdef readonly dict traces

    cdef clear_tally(self)
    cdef bint needs_leader(self) noexcept
    cdef bint must_close(self) noexcept
    @cython.locals(has_envelope=bint)
    cdef tally(self, long long target, words, dict checksums, list calls, long long position)
    cdef _tally_system_command(self, words, dict checksums, list calls, long long position)
    cdef _count(self, long long checksum, words, bint has_envelope, list calls, long long position)


@cython.final
cdef class BatchRouter:
    cdef dict _checksums
    cdef readonly bint is_via_leader, sends_one_at_a_time
    cdef unsigned long long _via_leader_until, _handed_off_number

    cdef bint may_be_call(self, words) except -1
    cdef command_added(self, CallTally batch, long long target, words)
    cdef void batch_numbered(self, unsigned long long number, CallTally batch) noexcept
    cdef void batch_retired(self, unsigned long long number) noexcept
    cdef void batch_applied(self, unsigned long long number) noexcept
