# A dict that replaces its table in steps, before Python would do it at once (dict_growth.h).
#
# For example, a node is loaded with ten million keys. At 5.42 million, the table is 31/32 full.
# From then on, each new key also indexes 64 positions for the next table. At 5.51 million keys, the
# new table replaces the old one. As in any dict, only a new key can change the others' positions.

cdef extern from "dict_growth.h":
    ctypedef struct dict_growth:
        void* table
        const void* from_table "from"
        size_t bytes
    const void* dict_table_id(object data) noexcept
    Py_ssize_t dict_places(object data) noexcept
    Py_ssize_t PyDict_GET_SIZE(object data) noexcept
    bint dict_growth_check() noexcept
    bint dict_swap(object one, object other) noexcept
    bint dict_growth_is_due(object data) noexcept
    void dict_growth_begin(dict_growth* growth, object data) noexcept
    void dict_growth_step(dict_growth* growth, object data, Py_ssize_t steps) noexcept
    void dict_growth_removed(dict_growth* growth, Py_hash_t removed) noexcept
    void dict_growth_end(dict_growth* growth) noexcept

cdef enum:
    KEYS_PER_STEP = 64
    POSITIONS_PER_STEP = 64 * KEYS_PER_STEP

layout_holds = dict_growth_check()


cdef class GrowingDict(dict):
    """Call `cancel_growth` before changing this dict by any means other than `put` and `drop`."""

    cdef dict_growth growth
    cdef size_t added  # keys, ever
    cdef Py_ssize_t gaps  # the positions of deleted keys that `growth` knows of
    cdef readonly size_t generation  # changes whenever a position may have got another key

    def __dealloc__(self):
        dict_growth_end(&self.growth)

    cdef inline int put(self, object key, object value) except -1:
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

    @property
    def growth_bytes(self):
        """The size of the next table, while that is being built."""
        return self.growth.bytes

    cdef inline int drop(self, object key) except -1:
        """Remove a key. Raises KeyError."""
        PyDict_DelItem(self, key)
        if self.growth.table is not NULL and self.growth.from_table == dict_table_id(self):
            self.gaps += 1
            dict_growth_removed(&self.growth, hash(key))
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
        if not dict_swap(self, other):
            mine, others = list(dict.items(self)), list(dict.items(other))
            for target, items in ((self, others), (other, mine)):
                PyDict_Clear(target)
                for key, value in items:
                    PyDict_SetItem(target, key, value)
        return 0

    cdef inline Py_ssize_t count_gaps(self) noexcept:
        return dict_places(self) - PyDict_Size(self)

    cdef int grow(self) except -1:
        """Take a step towards the next table if this one is nearly full."""
        if self.growth.table is not NULL and (
            self.growth.from_table != dict_table_id(self) or self.gaps != self.count_gaps()
        ):
            self.cancel_growth()  # a program has called methods of `dict` itself
        if self.growth.table is NULL and dict_growth_is_due(self):
            dict_growth_begin(&self.growth, self)
            self.gaps = self.count_gaps()
        if self.growth.table is not NULL:
            dict_growth_step(&self.growth, self, POSITIONS_PER_STEP)
            if self.growth.table is NULL:
                self.generation += 1
        return 0
