# Requests: arrays of bulk strings, and inline commands. Included by _resp.pyx.


@cython.final
cdef class Parser(_Inbox):
    """Parses one client's commands incrementally.

    `bulk_bytes_max` limits the size of a word, `argc_max` the number of words, and
    `command_bytes_max` their total size. `inline_bytes_max` limits an inline command or header
    line. With a `value_filter`, long values stay raw; see _raw_text.pyx.
    """

    def __cinit__(
        self,
        *,
        Py_ssize_t bulk_bytes_max=BULK_BYTES_MAX,
        Py_ssize_t argc_max=ARGC_MAX,
        Py_ssize_t inline_bytes_max=INLINE_BYTES_MAX,
        Py_ssize_t command_bytes_max=COMMAND_BYTES_MAX,
        ValueFilter value_filter=None,
    ):
        if inline_bytes_max < LINE_BYTES_LEAST:
            raise ValueError(f"inline_bytes_max is at least {LINE_BYTES_LEAST}")
        self.bulk_bytes_max = bulk_bytes_max
        self.argc_max = argc_max
        self.line_bytes_max = inline_bytes_max
        self.command_bytes_max = command_bytes_max
        self.value_filter = value_filter
        self.bulk = -1

    @property
    def unfinished(self):
        """How many words of an incomplete command have been parsed, and their size in bytes."""
        if self.words is None:
            return 0, 0
        return PyList_GET_SIZE(self.words), self.taken - max(self.bulk, 0)

    cpdef list take(self, Py_ssize_t count_max=PY_SSIZE_T_MAX):
        """Return up to `count_max` complete commands, each a list of str, possibly none.

        Commands before an invalid byte are still returned. After that, every call raises
        ProtocolError with redis-server's message.
        """
        cdef list commands = []
        cdef list command
        cdef Py_ssize_t count = 0
        self.enter()
        try:
            while count < count_max and self.failure is None:
                command = self.read_command()
                if command is None:
                    break
                commands.append(command)
                count += 1
        finally:
            self.parsing = False
        if self.failure is not None and not count:
            raise ProtocolError(self.failure)
        self.tidy()
        return commands

    cpdef list take_one(self):
        """Return the next command, or None if it is incomplete or there is a `failure`."""
        cdef list command
        if self.failure is not None or (self.start == self.end and self.words is None):
            return None
        self.enter()
        try:
            command = self.read_command()
        finally:
            self.parsing = False
        self.tidy()
        return command

    cdef list read_command(self):
        """Read the next command. None if it is incomplete or invalid."""
        cdef list words
        while self.words is None:
            if self.start == self.end:
                return None
            if self.data[self.start] != 42:  # '*'
                words = self.read_inline()
                if words is None or words:
                    return words
            elif self.begin_array() != 1:
                return None

        if self.read_bulks() != 1:
            return None
        words = self.words
        self.words = None
        if self.has_raw:
            self.has_raw = False
            (<ValueFilter> self.value_filter).apply(words)
        return words

    cdef int begin_array(self) except -2:
        """Read an array's header. Empty arrays are skipped."""
        cdef long long count = 0
        cdef Py_ssize_t quick = 0
        cdef Py_ssize_t capacity
        cdef int found
        cdef const char* after = resp_quick_length(
            self.data + self.start + 1, self.data + self.end, &quick
        )
        if after != NULL:
            count = quick
            self.start = after - self.data
            self.scanned = 0
        else:
            found = self.read_length(
                "invalid multibulk length", "too big mbulk count string", &count
            )
            if found != 1:
                return found

        if count > self.argc_max:
            self.refused_bytes = count  # each word takes several
            return self.fail("invalid multibulk length")
        if count > 0:
            # Allocate for the words that may have arrived, not for the announced count.
            # The shortest word, "$0\r\n\r\n", takes six bytes.
            capacity = (self.end - self.start) // 6 + 1
            self.words = resp_new_list(capacity if capacity < count else <Py_ssize_t> count)
            self.left = <Py_ssize_t> count
            self.taken = 0
        return 1

    cdef int begin_bulk(self, const char* p) except -2:
        """The slow path for a word's header at `p`. Sets `bulk`."""
        cdef long long size = 0
        cdef int found
        self.start = p - self.data
        self.bulk = -1
        if self.start == self.end:
            return 0
        if p[0] != 36:  # '$'
            got = PyUnicode_DecodeUTF8(p, 1, "surrogateescape")
            return self.fail(f"expected '$', got '{' ' if got in '\r\n' else got}'")

        found = self.read_length("invalid bulk length", "too big bulk count string", &size)
        if found != 1:
            return found
        if size < 0 or size > self.bulk_bytes_max:
            self.refused_bytes = max(size, 0)
            return self.fail("invalid bulk length")
        self.bulk = <Py_ssize_t> size
        return 1

    cdef int read_bulks(self) except -2:
        """Read the command's remaining words: 1 done, 0 incomplete, -1 error."""
        cdef list words = self.words
        cdef const char* p = self.data + self.start
        cdef const char* end = self.data + self.end
        cdef const char* after
        cdef Py_ssize_t size = 0
        cdef Py_ssize_t bulk = self.bulk
        cdef int found

        while self.left:
            # `bulk` is the length of the next word, or -1 if its header has not been read yet.
            if bulk < 0:
                after = NULL
                if end - p > 3 and p[0] == 36:
                    after = resp_quick_length(p + 1, end, &size)
                if after != NULL and size <= self.bulk_bytes_max:
                    p = after
                    bulk = size
                else:
                    found = self.begin_bulk(p)
                    if found != 1:
                        return found
                    p = self.data + self.start
                    bulk = self.bulk
                self.scanned = 0
                if bulk > self.command_bytes_max - self.taken:
                    self.refused_bytes = bulk
                    self.start = p - self.data
                    return self.fail("too big command")
                self.taken += bulk

            if end - p < bulk + 2:
                break
            if p[bulk] != 13 or p[bulk + 1] != 10:
                return self.fail("expected CR LF after bulk")

            if not PyList_GET_SIZE(words):
                resp_append(<PyObject*> words, resp_name_pointer(p, bulk))
            elif bulk < RAW_BYTES_MIN or self.value_filter is None:
                resp_append(<PyObject*> words, resp_word_pointer(p, bulk))
            else:
                word = long_word(p, bulk)
                self.has_raw |= type(word) is RawText
                words.append(word)

            p += bulk + 2
            bulk = -1
            self.left -= 1

        # Remember the place. If the input ends in "$5\r\nhe", the next call begins at "he" with
        # `bulk` at 5, and with the earlier words already in `words`.
        self.start = p - self.data
        self.bulk = bulk
        return self.left == 0
