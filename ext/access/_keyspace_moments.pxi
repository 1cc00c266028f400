# The microseconds that programs see as the time.
# Included by _keyspace.pyx. Uses none of its other parts.
#
# Programs use the time as a unique name, as in `ZADD window now now`. But all commands of a log
# entry have its millisecond. So each run of a write handler or a script gets a *moment* of its own:
# the entry's time, or one microsecond after the previous moment if that is later.
#
#     entry at 7 ms   7.000, 7.001, 7.002
#     entry at 7 ms   7.003
#     entry at 9 ms   9.000, 9.001
#
# A run gets one whether or not it asks. Otherwise a handler that only logs the time on the leader
# would change what the next one stores there.
#
# A machine's write runs on one node, ahead of the log. That node reserves its moment, and the entry
# with the results tells the others. A read sees the latest moment, so nothing stored is in its
# future. A handler that is logged meanwhile cannot know of the reservation, and may get the same
# moment, or a later one than the write behind it. Three rules keep a connection's moments in order:
#
# - Its write to a machine waits for its handlers, and for its reads in earlier batches.
# - A read in the same batch sees at most the moment of that write (`set_limit`).
# - Inside a transaction nothing can wait, so the write reserves a moment that is a little ahead of
#   the clock (`set_floor`). Its entry counts only if it is logged before that time.
#
# Moments are on the log's clock, which never goes back. Callers add the wall clock's shift.

cdef enum:
    # If the wall clock is set back by at most this, as a correction of its drift does, moments wait
    # for it to catch up. After a larger step they follow it, since programs need time to pass.
    SET_BACK_MS_MAX = 1000


@cython.final
cdef class Moments:
    """The latest moment, which is replicated state. It stays 0 until `is_on` is set."""

    cdef public bint is_on  # the agreement level has moments
    cdef readonly long long latest_us
    cdef long long entry_us
    cdef readonly long long reserved_us  # the latest that this node has given to a machine's write
    cdef long long floor_us
    cdef long long limit_us

    def begin_entry(self, long long time_ms, /):
        """An entry with this time is about to be applied."""
        self.entry_us = time_ms * 1000

    cdef inline void advance(self) noexcept:
        """Begin the moment of a command that all nodes run."""
        if self.is_on:
            self.latest_us = max(self.entry_us, self.latest_us + 1)

    def now_us(self, long long now_ms, /):
        """The moment of the running command, given the store's time."""
        cdef long long moment_us = max(now_ms * 1000, self.latest_us)
        return min(moment_us, self.limit_us) if self.limit_us else moment_us

    def reserve(self, long long now_ms, /):
        """Return a new moment for a write that only this node runs."""
        if not self.is_on:
            return now_ms * 1000
        self.reserved_us = max(
            now_ms * 1000, self.latest_us + 1, self.reserved_us + 1, self.floor_us
        )
        return self.reserved_us

    def set_floor(self, long long floor_us, /):
        """Let `reserve` return no earlier moment. 0 ends that."""
        self.floor_us = floor_us

    def set_limit(self, long long limit_us, /):
        """Let a read see no later moment. 0 ends that."""
        self.limit_us = limit_us

    def unlogged_us(self, /):
        """The latest reserved moment, or 0 if the log has already passed it."""
        return self.reserved_us if self.reserved_us > self.latest_us else 0

    def observe(self, long long moment_us, /):
        """Go on after the moment in an entry with results."""
        self.latest_us = max(self.latest_us, moment_us)

    def clock_set_back(self, by_ms, /):
        """The wall clock's shift has just been lowered by so much."""
        if self.is_on and by_ms <= SET_BACK_MS_MAX:
            self.latest_us = max(self.latest_us, self.entry_us) + by_ms * 1000
            self.reserved_us += by_ms * 1000

    def load(self, long long latest_us, /):
        """Go on from the state in a snapshot or another copy."""
        self.latest_us = latest_us
