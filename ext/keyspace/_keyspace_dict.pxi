# The dict that packs its values and grows in steps.
# Included by _keyspace.pyx. Uses its parts growing_dict, growing_values, packed, values.

cdef enum:
    COOLED_AT_ONCE = 2  # collections considered for packing per newly unpacked one


cdef class PackedDict(GrowingDict):
    """After `pack`, this dict keeps rarely used collections packed, and unpacks them on access.

    It checks and reports nothing. Its subclass `Keyspace` does, and hears from this part only
    through the first six methods.
    """

    cdef readonly Py_ssize_t warm_max  # how many collections stay unpacked; -1 disables packing
    cdef object warm  # their keys, oldest first
    cdef Py_ssize_t scanned  # elements that views have scanned lately; see `open_view`
    cdef public bint keeps_raw  # its containers may hold raw texts; see _keyspace_raw.pxi
    cdef set exposed  # the keys of large containers that are kept free of raw texts

    def __cinit__(self):
        self.warm_max = -1
        self.warm = deque()
        self.exposed = set()

    cdef int put(self, object key, object value) except -1:
        """Change a key. A value that only takes another form goes straight to `insert`."""
        return self.insert(key, value)

    cdef int note_created(self, object key) except -1:
        """A view has put a new key."""
        return 0

    cdef int note_converted(self, object key, object old) except -1:
        """The container at a key has taken over the parts of `old`."""
        return 0

    cdef int note_decoded(self, Py_ssize_t size_bytes) except -1:
        """Raw texts of this size were decoded for the program."""
        return 0

    cdef bint is_other_thread(self) noexcept:
        """Whether the data belong to another thread than the caller's."""
        return False

    cdef bint is_changed_elsewhere(self) noexcept:
        """Whether that thread is applying the log right now."""
        return False

    # Growth

    @property
    def growth_bytes(self):
        """The size of the tables that are being built, for the keys and for large values."""
        cdef NextTable table
        return self.growth.bytes + sum([table.growth.bytes for table in self.next_tables.values()])

    def grow_some(self, /):
        """Continue to build the tables of values. Returns whether another call is worthwhile."""
        return grow_idle_values(self)

    # Packing

    def pack(self, Py_ssize_t warm_max, /):
        """Start packing collections, except for the `warm_max` most recently set or fetched."""
        self.warm_max = warm_max

    cdef int mark_warm(self, object key) except -1:
        """Register an unpacked collection, and pack old ones if there are too many."""
        cdef int steps = COOLED_AT_ONCE
        self.warm.append(key)
        while steps > 0 and len(self.warm) > self.warm_max:
            self.cool(self.warm.popleft())
            steps -= 1
        return 0

    cdef int cool(self, object key) except -1:
        """Pack the value at `key`, or requeue it if something else refers to it.

        Only the serving thread packs with Python code. Any other could be interrupted there by a
        write, and would then store the old contents.
        """
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL or is_scalar(found) or is_packed(found):
            return 0
        if refs_of(found) > 1 or (
            self.is_other_thread() and is_packed_in_python(<object> found)
        ):
            self.warm.append(key)
            return 0

        value = <object> found  # hold it, since allocating may run a finalizer
        packed = packed_alone(value)
        # Other code may have run meanwhile, and taken a reference or replaced the value. We expect
        # two references: the dict's, and `value`.
        if packed is None or refs_of(found) > 2 or PyDict_GetItemWithError(self, key) != found:
            return 0
        self.insert(key, packed)
        return 0 if is_packed(<PyObject*> packed) else self.note_converted(key, value)

    def cool_some(self, Py_ssize_t steps, /):
        """Pack up to `steps` surplus collections. Returns whether another call is worthwhile."""
        cdef Py_ssize_t before = len(self.warm)
        while steps > 0 and len(self.warm) > self.warm_max >= 0:
            self.cool(self.warm.popleft())
            steps -= 1
        # Values in use are queued again, so go on only if the queue has become shorter.
        return before > len(self.warm) > self.warm_max

    cdef object unpack_in_place(self, object key, object packed):
        """Unpack the value at `key`. A collection then stays unpacked."""
        cdef PyObject* found
        kept = packed  # keeps its address from being reused
        value = unpack(kept, self.keeps_raw)
        if type(value) is str or type(value) is bytes:
            return value

        found = PyDict_GetItemWithError(self, key)
        if found is not <PyObject*> kept:  # another thread has unpacked or replaced it
            return value if found is NULL else self.live(key)

        if PyUnicode_Check(key) and type(key) is not str:
            key = str.__str__(key)  # a str subclass could make the dict rebuild its table
        if self.exposed:
            self.exposed.discard(key)
        self.insert(key, value)
        self.mark_warm(key)
        return value

    @cython.final
    cdef inline object unpacked_at(self, object key, PyObject* found):
        """The value `found` at `key`, unpacked if necessary."""
        return self.unpack_in_place(key, <object> found) if is_packed(found) else <object> found

    cpdef object live(self, object key):
        """The value at `key`, or None, without tracking. A packed one is unpacked in its place."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        return None if found is NULL else self.unpacked_at(key, found)

    cpdef object get_unpacked(self, object key):
        """Like `live`, for reading only: the value stays packed, so the result may be a copy."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            return None
        return unpack(<object> found) if is_packed(found) else <object> found
