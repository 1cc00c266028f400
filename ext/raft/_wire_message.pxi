# Entries and messages, and messages as frames. Included by _wire.pyx.

cdef enum:
    FIELDS = 10  # of a message's header
    FIELD_BYTES_MAX = 9
    APPEND = 1

cdef Py_ssize_t ENTRIES_MAX = APPEND_BYTES_MAX // HEADER_BYTES + 1  # in one message
cdef list kinds_on_wire = []  # by their numbers, with None in the gaps


def register(kinds):
    """Register the message kinds that may appear on the wire. Called by _raft.messages."""
    global kinds_on_wire
    known = {int(kind): kind for kind in kinds}
    kinds_on_wire = [known.get(number) for number in range(max(known) + 1)]


@cython.final
@cython.freelist(64)
cdef class Entry:
    """An entry of the log; never changed after it is made.

    `record` holds header and payload with their checksum, `size` its length in bytes, `kind` one of
    `_entry.KIND_*`, `time_ms` the cluster time it was stamped with.
    """

    def __init__(self, u64 index, u64 term, uint8_t kind, bytes record not None, u64 time_ms=0):
        self.index = index
        self.term = term
        self.kind = kind
        self.record = record
        self.size = PyBytes_GET_SIZE(record)
        self.time_ms = time_ms

    @staticmethod
    def make(kind, index, term, time_ms, payload):
        """Seal an entry that no serving process proposed (term start, membership)."""
        record = seal(kind, index, term, time_ms, 0, 0, 0, 0, payload)
        return Entry(index, term, kind, record, time_ms)

    @property
    def payload(self):
        """The bytes after the header."""
        return self.record[HEADER_BYTES:]

    def __repr__(self):
        return f"Entry({self.index}@{self.term}, kind {self.kind}, {self.size} bytes)"


cpdef Entry entry_of(bytes record):
    """The entry in a sealed record. The checksum is the caller's to verify."""
    if len(record) < HEADER_BYTES:
        header(record)  # raises the proper error
    cdef const unsigned char* at = <const unsigned char*> PyBytes_AS_STRING(record)
    cdef Entry entry = Entry.__new__(Entry)
    entry.record = record
    entry.size = PyBytes_GET_SIZE(record)
    entry.index = get_le(at + 8, 8)
    entry.term = get_le(at + 16, 8)
    entry.time_ms = get_le(at + 24, 8)
    entry.kind = at[60]
    return entry


@cython.final
@cython.freelist(8)
cdef class HardState:
    """The Raft state that must survive a crash. `vote` is a nid, or "" for none.

    `commit` is only a hint: it may lag, and is never trusted beyond the end of the log.
    """

    def __init__(self, long long term=0, str vote not None="", long long commit=0):
        self.term, self.vote, self.commit = term, vote, commit

    def __iter__(self):
        return iter((self.term, self.vote, self.commit))

    def __eq__(self, other):
        return isinstance(other, HardState) and tuple(self) == tuple(other)

    def __hash__(self):
        return hash(tuple(self))

    def __repr__(self):
        return f"HardState{tuple(self)}"


cpdef HardState hard_state(long long term, str vote, long long commit):
    """Like the constructor, which would take the numbers as objects."""
    cdef HardState state = HardState.__new__(HardState)
    state.term, state.vote, state.commit = term, vote, commit
    return state


@cython.final
@cython.no_gc
@cython.freelist(32)
cdef class Message:
    """A Raft message. _raft.messages describes the fields, which its sender fills in."""

    def __init__(
        self, kind, str sender not None, str to not None, u64 term, u64 index=0,
        u64 log_term=0, u64 commit=0, bint flag=False, u64 hint=0, u64 context=0, u64 clock_ms=0,
        entries=(), u64 incarnation=0, u64 to_incarnation=0, membership=None,
    ):
        self.kind = kind
        self.sender = sender
        self.to = to
        self.term = term
        self.index = index
        self.log_term = log_term
        self.commit = commit
        self.flag = flag
        self.hint = hint
        self.context = context
        self.clock_ms = clock_ms
        self.entries = entries
        self.incarnation = incarnation
        self.to_incarnation = to_incarnation
        self.membership = membership

    cpdef bint asks_for_loan(self) noexcept:
        return self.log_term != 0

    @property
    def borrower_id(self):
        return self.log_term

    @borrower_id.setter
    def borrower_id(self, long long value):
        self.log_term = value

    @property
    def asked_ms(self):
        return self.commit

    @asked_ms.setter
    def asked_ms(self, long long value):
        self.commit = value

    @property
    def length_ms(self):
        return self.hint

    @length_ms.setter
    def length_ms(self, long long value):
        self.hint = value

    @property
    def horizon_ms(self):
        return self.context

    @horizon_ms.setter
    def horizon_ms(self, long long value):
        self.context = value

    def __repr__(self):
        parts = [f"{self.kind.name} {self.sender}->{self.to} t{self.term}"]
        for field in ("index", "log_term", "commit", "flag", "hint", "context"):
            if getattr(self, field):
                parts.append(f"{field}={getattr(self, field)}")
        if self.entries:
            last = self.entries[len(self.entries) - 1]
            parts.append(f"entries={self.entries[0].index}..{last.index}")
        return f"<{' '.join(parts)}>"


cdef unsigned char* put_number(unsigned char* at, u64 value) noexcept:
    """`value` as msgpack, in as few bytes as it takes; returns where the next one goes."""
    cdef int width
    if value < 0x80:
        at[0] = <unsigned char> value
        return at + 1
    if value <= 0xFF:
        at[0], width = 0xCC, 1
    elif value <= 0xFFFF:
        at[0], width = 0xCD, 2
    elif value <= 0xFFFFFFFFu:
        at[0], width = 0xCE, 4
    else:
        at[0], width = 0xCF, 8
    put_be(at + 1, value, width)
    return at + 1 + width


cdef int take_numbers(const unsigned char* at, Py_ssize_t size, u64* numbers) noexcept:
    """Read a header of FIELDS unsigned numbers. Returns 0 if the slow path must handle it."""
    cdef const unsigned char* end = at + size
    cdef int count = 0, width
    if size < 1 or at[0] != (0x90 | FIELDS):
        return 0
    at += 1
    while at < end and count < FIELDS:
        if at[0] < 0x80:
            numbers[count] = at[0]
            at += 1
        elif 0xCC <= at[0] <= 0xCF:
            width = 1 << (at[0] - 0xCC)
            if end - at <= width:
                return 0
            numbers[count] = get_be(at + 1, width)
            at += 1 + width
        else:
            return 0
        count += 1
    return count == FIELDS and at == end


cpdef list encode_message(Message message):
    """A message as the pieces of one frame: its start, then the entries' records as they are.

    Raises ProtocolError when that is too long for a frame.
    """
    cdef unsigned char head[1 + FIELDS * FIELD_BYTES_MAX]
    cdef unsigned char* at = head
    cdef Py_ssize_t body_bytes = 0
    cdef list pieces = [None]
    cdef Entry entry
    if message is None:
        raise TypeError("a message is required")

    for entry in message.entries:
        pieces.append(entry.record)
        body_bytes += entry.size

    at[0] = 0x90 | FIELDS
    at = put_number(at + 1, message.kind)
    at = put_number(at, message.term)
    at = put_number(at, message.index)
    at = put_number(at, message.log_term)
    at = put_number(at, message.commit)
    at = put_number(at, message.flag)
    at = put_number(at, message.hint)
    at = put_number(at, message.context)
    at = put_number(at, message.clock_ms)
    at = put_number(at, message.to_incarnation)
    pieces[0] = frame_start(MESSAGE_TYPE, head, at - head, body_bytes)
    return pieces


cpdef Message decode_message(str sender, long long incarnation, str to, Frame frame):
    """The message in a frame that came from `sender` (as the link knows it) for `to`.

    Raises ProtocolError for fields of the wrong type or range, for records that are not whole, and
    for entries that do not follow `index` one by one or whose terms fall.
    """
    cdef u64 numbers[FIELDS]
    cdef Message message
    cdef int position
    cdef Py_ssize_t body
    cdef const unsigned char* at
    if frame is None:
        raise TypeError("a frame is required")

    # The usual header is read in place, without making a list of Python numbers.
    if frame.is_decoded or not take_numbers(
        <const unsigned char*> PyByteArray_AS_STRING(frame.buffer) + frame.at, frame.head_bytes,
        numbers,
    ):
        take_fields(frame.header, numbers)

    for position in range(FIELDS):
        if numbers[position] >> 63:  # the core computes with signed numbers
            raise ProtocolError(f"a message from a peer has a bad field: {numbers[position]}")
    kind = kinds_on_wire[numbers[0]] if numbers[0] < <u64> len(kinds_on_wire) else None
    if kind is None:
        raise ProtocolError(f"a message from a peer has the unknown kind {numbers[0]}")

    message = Message.__new__(Message)
    message.kind = kind
    message.term = numbers[1]
    message.index = numbers[2]
    message.log_term = numbers[3]
    message.commit = numbers[4]
    message.flag = numbers[5] != 0
    message.hint = numbers[6]
    message.context = numbers[7]
    message.clock_ms = numbers[8]
    message.to_incarnation = numbers[9]

    message.sender = sender
    message.incarnation = incarnation
    message.to = to
    message.entries = ()

    if frame.is_decoded:
        take_entries(message, read_entries(frame.body, ENTRIES_MAX))
    elif frame.at + frame.head_bytes < frame.end:
        body = frame.at + frame.head_bytes
        at = <const unsigned char*> PyByteArray_AS_STRING(frame.buffer) + body
        take_entries(message, copy_entries(at, frame.end - body, ENTRIES_MAX))
    return message


cdef int take_fields(object fields, u64* numbers) except -1:
    """Read the numbers from a decoded header, whatever their encoding was."""
    cdef int position
    if not isinstance(fields, list) or len(fields) != FIELDS:
        raise ProtocolError("a message from a peer does not have ten fields")
    for position in range(FIELDS):
        value = fields[position]
        if type(value) is not int or not 0 <= value < 2**64:
            raise ProtocolError(f"a message from a peer has a bad field: {value!r:.80}")
        numbers[position] = value
    return 0


cdef int take_entries(Message message, list entries) except -1:
    """Give the message its entries, and check their order."""
    cdef long long place = message.index, newest = message.log_term
    cdef Entry entry
    if entries and <int> message.kind != APPEND:
        raise ProtocolError(f"a message of kind {message.kind:d} from a peer carries entries")
    for entry in entries:
        if (
            entry.index <= 0 or entry.index - 1 != place
            or entry.term < newest or entry.term > message.term
        ):
            raise ProtocolError(f"entry {entry.index} from a peer stands in the wrong place")
        place = entry.index
        newest = entry.term
    message.entries = entries
    return 0


def read_entries(body, Py_ssize_t count_max):
    """Verify and copy the consecutive records in `body`.

    Raises ProtocolError if one is truncated or corrupt, or if there are more than `count_max`.
    """
    cdef Py_buffer view
    PyObject_GetBuffer(body, &view, PyBUF_SIMPLE)
    try:
        return copy_entries(<const unsigned char*> view.buf, view.len, count_max)
    finally:
        PyBuffer_Release(&view)


cdef list copy_entries(const unsigned char* at, Py_ssize_t left, Py_ssize_t count_max):
    cdef Py_ssize_t length
    cdef list entries = []
    while left > 0:
        if not is_whole(at, left):
            raise ProtocolError("a log record from a peer does not match its checksum")
        if len(entries) >= count_max:
            raise ProtocolError("too many log records from a peer in one frame")
        length = <Py_ssize_t> get_le(at, 4)
        entries.append(entry_of(PyBytes_FromStringAndSize(<const char*> at, length)))
        at += length
        left -= length
    return entries
