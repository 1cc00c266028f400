# A dict that resizes its hash table in steps (dict_growth.h).
# Included by _keyspace.pyx. Uses none of its other parts.
#
# When a dict's table is full, Python builds a larger one at once. With millions of keys, that would
# stall every node at the same log entry. So we build the next table ahead of time. A *position* is
# an index into the dict's array of entries, which are in insertion order.
#
# For example, a node is loaded with ten million keys. At 5.42 million, the table is 31/32 full.
# From then on, each new key also indexes 64 positions for the next table. At 5.51 million keys, the
# new table replaces the old one. As in any dict, only a new key can change the others' positions.

cdef extern from "dict_growth.h":
    ctypedef struct dict_growth:
        void* table
        Py_ssize_t place
        size_t bytes
    const void* dict_table_id(object data) noexcept
    Py_ssize_t dict_places(object data) noexcept
    Py_ssize_t PyDict_GET_SIZE(object data) noexcept
    bint dict_growth_check() noexcept
    bint dict_swap(object one, object other) noexcept
    bint dict_growth_is_due(object data, Py_ssize_t positions_min) noexcept
    bint dict_growth_step(
        dict_growth* growth, data, Py_ssize_t positions_min, Py_ssize_t extra, bint may_switch
    ) noexcept
    void dict_growth_end(dict_growth* growth) noexcept

cdef enum:
    KEYS_PER_STEP = 64  # the work for this many new keys is done together

# Whether this Python's dicts have the private layout that dict_growth.h relies on.
layout_holds = dict_growth_check()


cdef class GrowingDict(dict):
    """A dict that grows in steps if its keys are set with `insert`.

    The next table refers to keys by position. So call `cancel_growth` before any other change that
    may move keys or reuse a position, such as `popitem`.
    """

    cdef dict_growth growth
    cdef size_t added  # how many keys were ever added
    cdef readonly size_t generation  # changes whenever a position may have got another key
    cdef dict next_tables  # of its large values, by key; see _keyspace_growing_values.pxi

    def __cinit__(self):
        self.next_tables = {}

    def __dealloc__(self):
        dict_growth_end(&self.growth)

    cdef inline int insert(self, object key, object value) except -1:
        """Set a key. A subclass of str becomes plain, as it does in a snapshot."""
        if type(key) is not str and isinstance(key, str):
            key = str.__str__(key)
        cdef const void* table = dict_table_id(self)
        cdef Py_ssize_t size = PyDict_GET_SIZE(self)
        PyDict_SetItem(self, key, value)
        if table != dict_table_id(self):
            self.cancel_growth()  # Python has replaced it
        elif PyDict_GET_SIZE(self) > size:
            self.added += 1
            if self.added % KEYS_PER_STEP == 0:
                self.grow()
        return 0

    cdef int cancel_growth(self) except -1:
        """Give up the next table, if one is being made."""
        self.generation += 1
        dict_growth_end(&self.growth)
        return 0

    cdef int swap(self, GrowingDict other) except -1:
        """Exchange contents with another dict."""
        self.cancel_growth()
        other.cancel_growth()
        # Swapping the tables needs the known layout. Otherwise we copy the items.
        if not dict_swap(self, other):
            mine, others = list(dict.items(self)), list(dict.items(other))
            for target, items in ((self, others), (other, mine)):
                PyDict_Clear(target)
                for key, value in items:
                    PyDict_SetItem(target, key, value)
        return 0

    cdef void grow(self) noexcept:
        """Take a step towards the next table if this one is nearly full."""
        # Do no extra work (0), and allow the switch to the new table (True). The result says
        # whether it has switched, which closes the gaps of deleted keys and so moves the others.
        if dict_growth_step(&self.growth, self, sizes.growing_positions_min, 0, True):
            self.generation += 1
