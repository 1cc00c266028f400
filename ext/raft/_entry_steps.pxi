# Incremental decoding of a large value. Included by _entry.pyx.

cdef enum:
    KEEPS_ENCODED = -2

ENCODED_ELEMENTS = KEEPS_ENCODED  # as a `raw_depth`: return each element of a list as its bytes


@cython.final
cdef class StepDecoder:
    """Decodes a snapshot's value in steps, so that the caller can do other work meanwhile.

    Only a top-level list or dict is split. Any other value is decoded at once.
    """

    cdef Py_buffer view
    cdef bint held  # the view
    cdef In source
    cdef object whole
    cdef bint is_dict
    cdef Py_ssize_t left  # elements that are not yet in it

    def __cinit__(self, buffer, int raw_depth=NO_DEPTH, /):
        PyObject_GetBuffer(buffer, &self.view, PyBUF_SIMPLE)
        self.held = True
        self.source.data = <const unsigned char*> self.view.buf
        self.source.size = self.view.len
        self.source.at = self.source.owed = self.left = 0
        self.source.raw_depth = raw_depth
        self.source.is_stored = True

    def __init__(self, buffer, int raw_depth=NO_DEPTH, /):
        """Start decoding the single value that fills `buffer`. Raises ProtocolError."""
        cdef int lead = self.source.data[0] if self.source.size else 0xC1
        cdef bint is_short_list = lead & 0xF0 == 0x90
        if lead == 0xDC or lead == 0xDD or (is_short_list and raw_depth == KEEPS_ENCODED):
            self.source.at = 1
            if is_short_list:
                self.left = lead & 0x0F
            else:
                self.left = take_length(&self.source, 2 * (lead - 0xDB), 0)
            open_container(&self.source, self.left, 0, 0)
            self.whole = []
        elif lead == 0xDE or lead == 0xDF:
            self.source.at = 1
            self.left = take_length(&self.source, 2 * (lead - 0xDD), 0)
            if self.left > PY_SSIZE_T_MAX // 2:
                ends_early(0)
            open_container(&self.source, 2 * self.left, 0, 0)
            self.whole = {}
            self.is_dict = True
        else:
            self.whole = take(&self.source, 0)

    def __dealloc__(self):
        if self.held:
            PyBuffer_Release(&self.view)

    def step(self, Py_ssize_t most, /):
        """Take up to `most` elements; True while there are more. Raises as `unpackb`."""
        cdef Py_ssize_t count = min(most, self.left)
        for _ in range(count):
            if self.is_dict:
                take_entry(&self.source, <dict> self.whole, 0)
            else:
                self.source.owed -= 1
                PyList_Append(self.whole, take_element(&self.source))
            self.left -= 1
        if self.left == 0 and self.source.at != self.source.size:
            raise ProtocolError(f"{self.source.size - self.source.at} bytes behind the value")
        return self.left > 0

    @property
    def value(self):
        """The value, once `step` has said that there is no more."""
        check(self.left == 0, "a value is used when it is whole", self.left)
        return self.whole


cdef object take_element(In* source):
    if source.raw_depth != KEEPS_ENCODED:
        return take(source, 1)
    cdef Py_ssize_t end = end_of_value(source.data, source.at, source.size)
    if end < 0:
        ends_early(source.at)
    return take_bytes(source, end - source.at, source.at)
