# The buffer for input that has not been parsed yet. Included by _resp.pyx.
#
# The input is between `start` and `end` in one block of memory; _resp.pxd lists the fields. A view
# keeps its block alive. A block with views is never moved or shrunk, but replaced. The buffer grows
# by doubling, and only for bytes that have arrived, so a peer cannot reserve memory by announcing a
# length.

cdef enum:
    CAPACITY_FIRST = 16384
    CAPACITY_IDLE = 65536  # a larger buffer is released once it is empty
    WINDOW_MIN = 4096  # the least space offered for a read
    LINE_BYTES_LEAST = 32  # the lowest limit on line length; any number fits


cdef class _Block:
    """Memory for received bytes. The buffer protocol exposes the part from `free` on."""

    def __cinit__(self, Py_ssize_t capacity):
        self.data = <char*> PyMem_Malloc(capacity)
        if self.data == NULL:
            raise MemoryError()
        self.capacity = capacity

    def __dealloc__(self):
        PyMem_Free(self.data)

    cdef int grow(self, Py_ssize_t capacity) except -1:
        cdef void* data = PyMem_Realloc(self.data, capacity)
        if data == NULL:
            raise MemoryError()
        self.data = <char*> data
        self.capacity = capacity
        use_huge_pages(data, <size_t> capacity)
        return 0

    def __getbuffer__(self, Py_buffer* view, int flags):
        view.buf = self.data + self.free
        view.obj = self
        view.len = self.capacity - self.free
        view.readonly = 0
        view.itemsize = 1
        view.format = NULL
        if flags & PyBUF_FORMAT:
            view.format = <char*> b"B"
        view.ndim = 1
        view.shape = &view.len
        view.strides = &view.itemsize
        view.suboffsets = NULL
        view.internal = NULL
        self.views += 1

    def __releasebuffer__(self, Py_buffer* view):
        self.views -= 1


cdef class _Inbox:
    """The input buffer and the code that both parsers share."""

    @property
    def pending(self):
        """The number of bytes received but not yet parsed."""
        return self.end - self.start

    cpdef feed(self, data):
        """Append bytes (anything with the buffer protocol)."""
        cdef Py_buffer view
        PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
        try:
            if view.len:
                self.ensure_space(view.len)
                memcpy(self.data + self.end, view.buf, view.len)
                self.end += view.len
        finally:
            PyBuffer_Release(&view)

    def get_buffer(self, hint=-1, /):
        """Return a buffer of at least 4 KiB for the next read (asyncio.BufferedProtocol).

        Fill it from the start and call `buffer_updated`. Do not use it after that.
        """
        cdef Py_ssize_t wanted = WINDOW_MIN
        if self.busy and self.start == self.end and self.capacity < CAPACITY_IDLE:
            wanted = CAPACITY_IDLE
        self.ensure_space(wanted)
        if self.window is None or self.window_at != self.end:
            self.block.free = self.end
            self.window = PyMemoryView_FromObject(self.block)
            self.window_at = self.end
        return self.window

    def buffer_updated(self, Py_ssize_t size, /):
        """Record that `size` bytes were written to the last buffer from `get_buffer`.

        Raises ValueError if that buffer was smaller.
        """
        if self.window is None or self.window_at != self.end:
            raise ValueError("no buffer was asked for since the last read")
        if size < 0 or size > self.capacity - self.end:
            raise ValueError("more bytes than the buffer has")
        self.end += size
        self.busy = self.end == self.capacity

    cdef int ensure_space(self, Py_ssize_t size) except -1:
        cdef Py_ssize_t used = self.end - self.start
        if self.parsing:
            raise RuntimeError("fed while it parses")
        if used == 0:
            self.start = self.end = 0
        if size <= self.capacity - self.end:
            return 0
        if size > PY_SSIZE_T_MAX // 4 - used:
            raise MemoryError()

        # Reuse the space of parsed bytes if possible. Otherwise grow the block, or else replace it.
        if self.block is not None and self.start >= used and size <= self.capacity - used:
            self.window = None
            if self.block.views == 0:  # this moves no more bytes than were parsed
                memmove(self.data, self.data + self.start, used)
                self.start = 0
                self.end = used
                return 0

        cdef Py_ssize_t capacity = 2 * self.capacity if self.capacity else CAPACITY_FIRST
        if used == 0 and size <= CAPACITY_IDLE:
            capacity = size if size > CAPACITY_FIRST else CAPACITY_FIRST
        while capacity < self.end + size:
            capacity *= 2

        self.window = None
        if used and self.block.views == 0:
            self.block.grow(capacity)  # large blocks can grow without copying
            self.data = self.block.data
            self.capacity = capacity
            return 0

        cdef _Block block = _Block(capacity)
        if used:
            memcpy(block.data, self.data + self.start, used)
        self.block = block
        self.data = block.data
        self.capacity = capacity
        self.start = 0
        self.end = used
        self.window = None
        return 0

    cdef int enter(self) except -1:
        if self.parsing:  # from a finalizer, or another thread
            raise RuntimeError("pulled while it parses")
        self.parsing = True
        return 0

    cdef void tidy(self) noexcept:
        """Drop parsed bytes, and release memory if the buffer is empty."""
        if self.start == self.end:
            self.start = self.end = 0
            if self.capacity > CAPACITY_IDLE:
                self.block = None
                self.window = None
                self.data = NULL
                self.capacity = 0

    cdef int fail(self, str text) except -2:
        """Record the error, and return -1 for the parser to pass on."""
        self.failure = f"Protocol error: {text}"
        return -1

    cdef int read_length(self, str what, str too_big, long long* number) except -2:
        """Read a type byte, number and CRLF: 1 done, 0 incomplete, -1 error (naming `what`)."""
        cdef const char* p = self.data + self.start
        cdef Py_ssize_t size = self.end - self.start
        cdef const char* stop = <const char*> memchr(p + self.scanned, 13, size - self.scanned)
        cdef Py_ssize_t length = size if stop == NULL else stop - p
        if length > self.line_bytes_max:
            return self.fail(too_big)

        # If the line is incomplete, the next search resumes here. Otherwise a line that arrives
        # byte by byte would take quadratic time.
        self.scanned = length
        if size - length < 2:
            return 0
        if stop[1] != 10 or not resp_strict_number(p + 1, length - 1, number):
            return self.fail(what)
        self.start += length + 2
        self.scanned = 0
        return 1

    cdef int read_line(self, str too_big, Py_ssize_t* length) except -2:
        """Look for LF: 1 found after `length` bytes, 0 not there yet, -1 failed."""
        cdef const char* p = self.data + self.start
        cdef Py_ssize_t size = self.end - self.start
        cdef const char* stop = <const char*> memchr(p + self.scanned, 10, size - self.scanned)
        length[0] = size if stop == NULL else stop - p
        if length[0] > self.line_bytes_max:
            return self.fail(too_big)
        self.scanned = length[0]
        return stop != NULL

    cdef list read_inline(self):
        """Split the line at `start` into words. None if it is incomplete or invalid."""
        cdef Py_ssize_t length
        if self.read_line("too big inline request", &length) != 1:
            return None
        cdef const char* p = self.data + self.start
        cdef Py_ssize_t text = length - 1 if length and p[length - 1] == 13 else length
        cdef char few[512]
        cdef char* buffer = few
        if text > <Py_ssize_t> sizeof(few):
            buffer = <char*> PyMem_Malloc(text)
            if buffer == NULL:
                raise MemoryError()

        try:
            words = split_words(p, p + text, buffer)
        finally:
            if buffer != few:
                PyMem_Free(buffer)

        if words is None:
            words = split_around_json(p[:text])
        if words is None:
            self.fail("unbalanced quotes in request")
            return None

        self.start += length + 1
        self.scanned = 0
        return words


cdef list split_around_json(bytes line):
    """Split a line such as `tmk a {"x":1}` at its spaces, as pyraft does. None for other lines."""
    cdef list words = line.split()
    starts = {word[:1] for word in words}
    if starts.isdisjoint((b"{", b"[")) or not starts.isdisjoint((b'"', b"'")):
        return None
    return [word_text(<bytes> word, len(word)) for word in words]


cdef list split_words(const char* p, const char* end, char* buffer):
    """Split a line using redis-cli's quoting rules. None if quotes are unbalanced."""
    cdef list words = []
    cdef Py_ssize_t size
    cdef int found
    while True:
        found = resp_split_word(&p, end, buffer, &size)
        if found < 0:
            return None
        if found == 0:
            return words
        words.append(word_text(buffer, size) if words else name_text(buffer, size))
