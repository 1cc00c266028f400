# cython: language_level=3, auto_pickle=False, autotestdict=False
"""The level of the log entry that this thread is applying.

An old entry must do what it did when it was written (law 11). Most code asks `store.level` for
that, and should. But some rules belong to a value, which does not know its store. A loop over a
deque that grows raises RuntimeError at level 9, for example, and goes on at level 10. Such code
asks `entry_allows`.

The level is kept per thread, because one process may run several nodes. Outside an entry there is
nothing to agree on, so reads and tools get the newest behaviour.
"""

cdef extern from *:
    """
    static __thread int current_level = 0;
    """
    int current_level  # 0 outside an entry


cpdef begin_entry(int level):
    """Call `end_entry` afterwards, in a `finally` block. Entries do not nest."""
    global current_level
    current_level = level


cpdef end_entry():
    """The entry has been applied."""
    global current_level
    current_level = 0


cpdef change_entry_level(int level):
    """An agreement takes effect at once, even for the commands behind it in the same entry."""
    global current_level
    if current_level:
        current_level = level


cpdef bint entry_allows(int level) noexcept:
    """Whether the running code may use a behaviour that came with this level."""
    return current_level == 0 or current_level >= level
