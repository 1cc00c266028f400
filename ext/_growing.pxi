# A dict that gets a larger table in steps, before Python would make one at once (dict_growth.h).
#
# Example: a node is loaded with ten million keys. At 4.9 million the table has one free place for
# seven taken ones. From then on each entry of the log that brings 100 keys has 3,200 places indexed
# for the next table, and at 5.1 million keys it takes the place of the old one.

cdef extern from "dict_growth.h":
    ctypedef struct dict_growth:
        void* table
        const void* from_table "from"
    const void* dict_table_id(object data) noexcept
    Py_ssize_t dict_places(object data) noexcept
    bint dict_growth_check() noexcept
    bint dict_swap(object one, object other) noexcept
    bint dict_growth_is_due(object data, Py_ssize_t keys_min) noexcept
    void dict_growth_begin(dict_growth* growth, object data) noexcept
    void dict_growth_step(dict_growth* growth, object data, Py_ssize_t steps) noexcept
    void dict_growth_removed(dict_growth* growth, Py_hash_t removed) noexcept
    void dict_growth_end(dict_growth* growth) noexcept

cdef enum:
    GROWN_MIN = 1 << 18  # keys; to enlarge a smaller table takes Python some 30 ms
    STEPS_MIN = 1024  # at a time
    STEPS = 32  # for each new key
    STEPS_MAX = 100_000  # some milliseconds

layout_holds = dict_growth_check()


cdef class Growing(dict):
    """See above. Who changes it by other ways than `put` and `drop` calls `stay` before."""

    cdef dict_growth growth
    cdef Py_ssize_t places  # that were taken at the last step
    cdef Py_ssize_t gaps  # among them: keys that were removed

    def __dealloc__(self):
        dict_growth_end(&self.growth)

    cdef inline int put(self, object key, object value) except -1:
        """Set a key."""
        PyDict_SetItem(self, key, value)
        if self.growth.table is not NULL and self.growth.from_table != dict_table_id(self):
            dict_growth_end(&self.growth)  # Python was quicker
        return 0

    cdef inline int drop(self, object key) except -1:
        """Remove a key. Raises KeyError."""
        PyDict_DelItem(self, key)
        if self.growth.table is not NULL and self.growth.from_table == dict_table_id(self):
            self.gaps += 1
            dict_growth_removed(&self.growth, hash(key))
        return 0

    cdef int stay(self) except -1:
        """Give up the next table, if one is being made."""
        dict_growth_end(&self.growth)
        return 0

    cdef int swap(self, Growing other) except -1:
        """Exchange contents with another dict."""
        self.stay()
        other.stay()
        if not dict_swap(self, other):
            mine, others = list(dict.items(self)), list(dict.items(other))
            for target, items in ((self, others), (other, mine)):
                PyDict_Clear(target)
                for key, value in items:
                    PyDict_SetItem(target, key, value)
        return 0

    cdef inline Py_ssize_t count_gaps(self) noexcept:
        return dict_places(self) - PyDict_Size(self)

    def grow(self, Py_ssize_t keys_min=GROWN_MIN, /):
        """A step towards a larger table if this one is nearly full. Call it again and again, when
        nothing else uses this dict.
        """
        cdef Py_ssize_t places, new
        if PyDict_Size(self) < keys_min:
            return
        if self.growth.table is not NULL and (
            self.growth.from_table != dict_table_id(self) or self.gaps != self.count_gaps()
        ):
            self.stay()  # a program has called methods of `dict` itself
        if self.growth.table is NULL:
            if not dict_growth_is_due(self, keys_min):
                return
            dict_growth_begin(&self.growth, self)
            self.places, self.gaps = dict_places(self), self.count_gaps()
        if self.growth.table is not NULL:
            places = dict_places(self)
            new, self.places = places - self.places, places
            dict_growth_step(&self.growth, self, min(STEPS_MIN + STEPS * max(new, 0), STEPS_MAX))
