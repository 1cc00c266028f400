# A dict that grows its table incrementally, before Python would do it at once (dict_growth.h).
#
# For example, a node is loaded with ten million keys. At 4.9 million, the table is 7/8 full. From
# then on, each log entry that adds 100 keys also indexes 3,200 positions for the next table. At 5.1
# million keys, the new table replaces the old one.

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
    GROWN_MIN = 1 << 18  # keys; Python resizes a smaller table in about 30 ms
    STEPS_MIN = 1024  # at a time
    STEPS = 32  # for each new key
    STEPS_MAX = 100_000  # some milliseconds

GROWN_KEYS_MIN = GROWN_MIN

layout_holds = dict_growth_check()


cdef class GrowingDict(dict):
    """Call `stay` before changing this dict by any means other than `put` and `drop`."""

    cdef dict_growth growth
    cdef Py_ssize_t places  # positions in use at the last step
    cdef Py_ssize_t gaps  # how many of those are deleted keys

    def __dealloc__(self):
        dict_growth_end(&self.growth)

    cdef inline int put(self, object key, object value) except -1:
        """Set a key. A subclass of str becomes plain, as it does in a snapshot."""
        if type(key) is not str and isinstance(key, str):
            key = str.__str__(key)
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

    cdef int swap(self, GrowingDict other) except -1:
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
        """Take a step towards a larger table if this one is nearly full.

        Call this regularly, while nothing else is using the dict.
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
