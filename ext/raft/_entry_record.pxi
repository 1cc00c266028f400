# Records: header, checksum, commands. Included by _entry.pyx.

HEADER_SIZE = HEADER_BYTES
ANY_SENDER = 1 << 32  # in place of an incarnation, in an entry with batches from several nodes

KIND_NOTHING = 0  # no record: zeroed file, end of the log
KIND_NOOP = 1  # a term starts
KIND_COMMANDS = 2
KIND_CONFIG = 3  # who the members are
KIND_STATE = 16  # on disk only: term, vote, commit
KIND_SEGMENT = 17  # on disk only: first record of a file
KIND_RESET = 18  # on disk only: the log restarts after a snapshot
KIND_READ = 32  # ring only: a read index is known
KIND_SNAPSHOT = 33  # ring only: install a snapshot
KIND_READ_FAILED = 34  # ring only
KIND_META = 48  # snapshot files only
KIND_CHUNK = 49
KIND_END = 50

cdef enum:
    COMMANDS = 2


def crc32c(data, uint32_t seed=0):
    """The CRC-32C of `data`, continuing from the checksum `seed`.

    So crc32c(b, crc32c(a)) == crc32c(a + b). See RFC 3720, appendix B.4.
    """
    cdef Py_buffer view
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    try:
        return checksum(seed, <const unsigned char*> view.buf, view.len)
    finally:
        PyBuffer_Release(&view)


def _crc32c_by(str way, data, uint32_t seed=0):
    """For tests: compute the checksum by "table" or, if CRC32C_HARDWARE, by "hardware"."""
    cdef Py_buffer view
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    try:
        if way == "hardware" and crc32c_uses_hardware:
            return crc32c_by_hardware(seed, <const unsigned char*> view.buf, <size_t> view.len)
        return crc32c_by_table(seed, <const unsigned char*> view.buf, <size_t> view.len)
    finally:
        PyBuffer_Release(&view)


@cython.final
@cython.freelist(64)
cdef class Header:
    """The fields of a record's header, unverified."""

    def __init__(self):
        raise TypeError("a Header comes from header()")

    def _astuple(self):
        return (self.length, self.crc, self.index, self.term, self.time_ms, self.incarnation,
                self.start, self.batch, self.count, self.kind)

    def __eq__(self, other):
        if not isinstance(other, Header):
            return NotImplemented
        return self._astuple() == (<Header> other)._astuple()

    def __hash__(self):
        return hash(self._astuple())

    def __repr__(self):
        return (
            f"Header(length={self.length}, crc={self.crc}, index={self.index}, "
            f"term={self.term}, time_ms={self.time_ms}, incarnation={self.incarnation}, "
            f"start={self.start}, batch={self.batch}, count={self.count}, kind={self.kind})"
        )


cdef Header read_header(const unsigned char* at):
    cdef Header head = Header.__new__(Header)
    head.length = <uint32_t> get_le(at, 4)
    head.crc = <uint32_t> get_le(at + 4, 4)
    head.index = get_le(at + 8, 8)
    head.term = get_le(at + 16, 8)
    head.time_ms = get_le(at + 24, 8)
    head.incarnation = get_le(at + 32, 8)
    head.start = get_le(at + 40, 8)
    head.batch = get_le(at + 48, 8)
    head.count = <uint32_t> get_le(at + 56, 4)
    head.kind = at[60]
    return head


cpdef Header header(buffer, Py_ssize_t offset=0):
    """Read the Header at `offset`, without verifying the checksum.

    Raises ProtocolError if there are fewer than HEADER_SIZE bytes.
    """
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        if offset < 0 or view.len - HEADER_BYTES < offset:
            raise ProtocolError(f"no record header at byte {offset} of {view.len}")
        return read_header(<const unsigned char*> view.buf + offset)
    finally:
        PyBuffer_Release(&view)


def verify(buffer, Py_ssize_t offset=0):
    """Whether the record at `offset` has a valid length, kind, version and checksum."""
    cdef Py_buffer view
    PyObject_GetBuffer(buffer, &view, PyBUF_SIMPLE)
    try:
        if offset < 0 or offset > view.len:
            return False
        return is_whole(<const unsigned char*> view.buf + offset, view.len - offset)
    finally:
        PyBuffer_Release(&view)


cdef void seal_at(
    unsigned char* at, Py_ssize_t length, uint8_t kind, u64 index, u64 term, u64 time_ms,
    u64 incarnation, u64 start, u64 batch, uint32_t count,
) noexcept:
    """Write the header of the `length`-byte record at `at`, whose payload is in place."""
    put_le(at, <u64> length, 4)
    put_le(at + 8, index, 8)
    put_le(at + 16, term, 8)
    put_le(at + 24, time_ms, 8)
    put_le(at + 32, incarnation, 8)
    put_le(at + 40, start, 8)
    put_le(at + 48, batch, 8)
    put_le(at + 56, count, 4)
    at[60] = kind
    at[61] = FORMAT_VERSION
    at[62] = at[63] = 0
    put_le(at + 4, checksum(0, at + 8, length - 8), 4)


cpdef bytes seal(
    uint8_t kind, u64 index, u64 term, u64 time_ms, u64 incarnation, u64 start, u64 batch,
    uint32_t count, payload,
):
    """A whole record as bytes.

    Raises OverflowError for a number that does not fit its field, InvariantError for kind 0 or
    a record of more than RECORD_BYTES_MAX bytes.
    """
    cdef Py_buffer view
    cdef bytes record
    cdef unsigned char* at
    cdef Py_ssize_t length
    if kind == 0:
        raise InvariantError("invariant broken: a record has a kind")

    PyObject_GetBuffer(payload, &view, PyBUF_SIMPLE)
    try:
        if view.len > RECORD_BYTES_MAX - HEADER_BYTES:
            raise InvariantError(f"invariant broken: a payload of {view.len} bytes is no record")
        length = HEADER_BYTES + view.len
        record = PyBytes_FromStringAndSize(NULL, length)
        at = <unsigned char*> PyBytes_AS_STRING(record)
        memcpy(at + HEADER_BYTES, view.buf, <size_t> view.len)
        seal_at(at, length, kind, index, term, time_ms, incarnation, start, batch, count)
        return record
    finally:
        PyBuffer_Release(&view)


cdef Py_ssize_t commands_end(const unsigned char* data, Py_ssize_t size) except -1:
    """The length of the record at `data`, which must be a COMMANDS record."""
    if size < HEADER_BYTES:
        raise ProtocolError(f"{size} bytes are no record")
    cdef Py_ssize_t length = <Py_ssize_t> get_le(data, 4)
    if length < HEADER_BYTES or length > size:
        raise ProtocolError(f"a record of {length} bytes in {size}")
    if data[60] != COMMANDS:
        raise ProtocolError(f"a record of kind {data[60]} has no commands")
    return length


@cython.final
cdef class CommandDecoder:
    """Decodes a COMMANDS record a few commands at a time.

    The record must not change meanwhile. Raises ProtocolError for another kind of record, or on
    finding that header and payload disagree. The caller checks the checksum; see `verify`.
    """

    cdef Py_buffer view
    cdef bint held
    cdef In source
    cdef Py_ssize_t left

    def __cinit__(self, record, /):
        PyObject_GetBuffer(record, &self.view, PyBUF_SIMPLE)
        self.held = True
        self.source.data = <const unsigned char*> self.view.buf
        self.source.size = commands_end(self.source.data, self.view.len)
        self.source.at = HEADER_BYTES
        self.left = <Py_ssize_t> get_le(self.source.data + 56, 4)

    def __init__(self, record, /):
        """`record` is a COMMANDS record, and may be followed by other bytes."""

    def __dealloc__(self):
        if self.held:
            PyBuffer_Release(&self.view)

    def take(self, Py_ssize_t count_max, ValueFilter value_filter=None, /):
        """The next commands, a list of (target, words), at most `count_max`; empty at the end.

        With a filter, long values stay raw.
        """
        return self.take_commands(count_max, value_filter, None)

    def take_calls(self, Py_ssize_t count_max, wrap, /):
        """The same, with `wrap` of their bytes in place of lists and dicts."""
        return self.take_commands(count_max, None, wrap)

    def skip(self, Py_ssize_t count, /):
        """Move past some commands without decoding them."""
        cdef Py_ssize_t end
        for _ in range(count):
            end = end_of_value(self.source.data, self.source.at, self.source.size)
            if end < 0 or self.left == 0:
                ends_early(self.source.at)
            self.source.at = end
            self.left -= 1

    cdef list take_commands(self, Py_ssize_t count_max, ValueFilter value_filter, object wrap):
        return take_some(&self.source, &self.left, count_max, value_filter, wrap)


cdef inline list take_some(
    In* source, Py_ssize_t* left, Py_ssize_t count_max, ValueFilter value_filter, object wrap
):
    """Decode at most `count_max` of the commands that are `left`, and count those down."""
    cdef list commands = []
    while left[0] > 0 and len(commands) < count_max:
        if source.at == source.size:
            raise ProtocolError(f"{left[0]} commands less than were announced")
        commands.append(take_command(source, value_filter, wrap))
        left[0] -= 1
    if left[0] == 0 and source.at < source.size:
        raise ProtocolError("more commands than were announced")
    return commands


def decode_record(record, /):
    """All commands of a COMMANDS record: a list of (target, words). See `CommandDecoder`."""
    return CommandDecoder(record).take(PY_SSIZE_T_MAX)


cpdef list decode_commands(bytes payload, Py_ssize_t count):
    """The same for a payload of `count` commands that is in no record yet.

    Their pairs and lists of words are not tracked (see `untrack`), so no value may refer to those.
    """
    cdef In source
    memset(&source, 0, sizeof(source))
    source.size = len(payload)
    source.data = <const unsigned char*> PyBytes_AS_STRING(payload)
    cdef list commands = take_some(&source, &count, count, None, None)
    for command in commands:
        PyObject_GC_UnTrack(<void*> command)
        hide_from_collector((<tuple> command)[1])
    return commands


cpdef bint has_payload(record, bytes payload) except -1:
    """Whether a COMMANDS record holds exactly these bytes."""
    cdef Py_buffer view
    cdef const unsigned char* data
    PyObject_GetBuffer(record, &view, PyBUF_SIMPLE)
    try:
        data = <const unsigned char*> view.buf
        if commands_end(data, view.len) != HEADER_BYTES + len(payload):
            return False
        return memcmp(data + HEADER_BYTES, PyBytes_AS_STRING(payload), <size_t> len(payload)) == 0
    finally:
        PyBuffer_Release(&view)


@cython.final
cdef class Records:
    """Iterates over sealed records; `offset` is where the next one is expected."""

    cdef object buffer
    cdef readonly Py_ssize_t offset
    cdef Py_ssize_t align

    def __init__(self, buffer, Py_ssize_t start, Py_ssize_t align):
        if start < 0 or align < 1:
            raise InvariantError(f"invariant broken: records from {start}, aligned to {align}")
        self.buffer = buffer
        self.offset = start
        self.align = align

    def __iter__(self):
        return self

    def __next__(self):
        cdef Py_buffer view
        cdef const unsigned char* at
        cdef Py_ssize_t left, length
        PyObject_GetBuffer(self.buffer, &view, PyBUF_SIMPLE)
        try:
            left = view.len - self.offset
            if left <= 0:
                raise StopIteration
            at = <const unsigned char*> view.buf + self.offset
            if are_zeros(at, left if left < HEADER_BYTES else HEADER_BYTES):
                raise StopIteration
            if not is_whole(at, left):
                raise ProtocolError(f"no whole record at byte {self.offset}")

            length = <Py_ssize_t> get_le(at, 4)
            record = PyBytes_FromStringAndSize(<const char*> at, length)
            self.offset += (length + self.align - 1) // self.align * self.align
            return record
        finally:
            PyBuffer_Release(&view)


cdef bint are_zeros(const unsigned char* at, Py_ssize_t size) noexcept:
    """For at most HEADER_BYTES bytes."""
    cdef unsigned char zeros[HEADER_BYTES]
    memset(zeros, 0, HEADER_BYTES)
    return memcmp(at, zeros, <size_t> size) == 0


def records(buffer, Py_ssize_t start=0, Py_ssize_t align=8):
    """Iterate over the sealed records from `start` on, copying each.

    Records are padded to a multiple of `align` bytes. Iteration stops at the end of the buffer or
    at zeros (KIND_NOTHING). Any other invalid record raises ProtocolError, and leaves the
    iterator's `offset` there.
    """
    return Records(buffer, start, align)
