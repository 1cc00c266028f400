cimport cython

from pyraft_fast._commands.envelope cimport NumberedWrite
from pyraft_fast._store.results cimport Result, StoreChange
from pyraft_fast._server.machine_writes.routing cimport BatchedCall, CallTally

cdef Py_ssize_t ITEM_BYTES

cpdef bint is_same_session(one, other) except -1
cpdef make_proposal(name, count, time_ms, payload)
@cython.locals(size=Py_ssize_t, change=StoreChange)
cdef Py_ssize_t _bytes_in(list changes) except -1


@cython.final
cdef class Execution:
    cdef readonly list calls, envelopes, positions
    cdef readonly object term, now_ms, since_ms, until_ms
    cdef dict moments, _results, _used_numbers
    cdef Py_ssize_t next_index, results_bytes, _newest_batch_index
    cdef bint is_on_trial
    cdef double began

    @cython.locals(call=BatchedCall)
    cdef add_calls(self, dict calls, traces)
    cdef bint is_finished(self) except -1
    cdef bint is_mid_batch(self) noexcept
    cdef begin_slice(self, now_ms)
    cpdef end_slice(self, bint depends_on_time, until_ms)
    cdef _hold_only_before(self, until_ms)
    cdef add_moment(self, moment_us, until_ms)
    cdef add_result(self, Result result, NumberedWrite write, bint uses_number)
    cdef bytes encode(self, bint is_change_set)


@cython.final
cdef class PendingEntry(CallTally):
    cdef readonly object batch, batch_id, base, header, proposal, ahead_ms, newer_nid
    cdef readonly object latest_moment_ms
    cdef readonly str phase
    cdef readonly list batches, batch_ids, parts, changes
    cdef readonly dict errors, once_numbers
    cdef readonly Py_ssize_t expiries, change_bytes, payload_bytes
    cdef readonly bint is_change_set, is_repeated, is_barrier, skips_timers
    cdef readonly Execution execution
    cdef object _took_ms, _callers_until_ms
    cdef Py_ssize_t _parts_sent

    cpdef enter(self, str phase)
    @cython.locals(calls=dict)
    cpdef dict find_calls(self, list commands, dict checksums)
    cdef bint has_room_for_header(self) except -1
    cdef choose_entry_kind(self, bint is_change_set)
    cpdef begin(self, dict calls, base, term, now)
    cpdef join(self, PendingEntry other, dict calls)
    @cython.locals(uses_number=bint)
    cpdef add_result(self, Result result, NumberedWrite write)
    @cython.locals(execution=Execution)
    cpdef seal(self, entry_id, double now, moment_us)
    cdef list _listed_batches(self)
    @cython.locals(pieces=list)
    cdef _proposal_with(self, header)
    @cython.locals(attempt=PendingEntry)
    cpdef list next_attempts(self)
