# A block of a stream's entries. Included by _streams.pyx.
#
# The bytes are those of the block in a snapshot, without the header of their array. Each entry is a
# run of msgpack values. For example, `XADD events 5-1 kind click` adds these five:
#
#     5  1  2  "kind"  "click"        milliseconds, sequence, the number of words, the words
#
# `add_entries` validates whatever goes in, so the functions that read need no checks of their own.

cdef extern from "msgpack_bytes.h":
    Py_ssize_t end_of_value(const unsigned char* data, Py_ssize_t at, Py_ssize_t size)

cdef extern from "word_text.h":
    object word_text(const char* data, Py_ssize_t size)

include "stream_bytes.pxi"

cdef enum:
    HEAD_VALUES = 3  # before an entry's words
    SPARE_BYTES_MAX = 256
    # First bytes of msgpack arrays. That for a wider length follows the second.
    FIXARRAY = 0x90
    ARRAY_16 = 0xDC


@cython.final
cdef class EntryBlock:
    """Some consecutive entries of a stream."""

    def __init__(self, bytes encoded not None, /):
        """Copy a block from its form in a snapshot. Raises ValueError if that is malformed."""
        add_entries(self, encoded)
        if self.count == 0:
            raise ValueError("a block of a stream is empty")

    def __dealloc__(self):
        PyMem_Free(self.data)
        PyMem_Free(self.ends)

    def __len__(self):
        return self.count

    def __sizeof__(self):
        return object.__sizeof__(self) + self.size + self.count * sizeof(uint32_t)

    def entries(self, /):
        """Return all entries, with raw texts."""
        return [entry_at(self, index, True) for index in range(self.count)]


# Reading

cdef inline Py_ssize_t start_of(EntryBlock block, Py_ssize_t index) noexcept:
    return block.ends[index - 1] if index else 0


cdef inline Id read_id(const unsigned char* data, Py_ssize_t* at) noexcept:
    cdef uint64_t ms = read_number(data, at)
    return Id(ms, read_number(data, at))


cdef object read_word(EntryBlock block, Py_ssize_t* at, bint keeps_raw):
    cdef Py_ssize_t start = at[0]
    if not is_text_lead(block.data[start]):  # only a program can have added it
        at[0] = end_of_value(block.data, start, block.size)
        return unpackb(block.data[start : at[0]])

    cdef Word word = read_text(block.data, at)
    if keeps_raw and word.size >= RAW_BYTES_MIN:
        return long_word(word.data, word.size)
    return word_text(word.data, word.size)


cdef inline Id id_at(EntryBlock block, Py_ssize_t index) noexcept:
    cdef Py_ssize_t at = start_of(block, index)
    return read_id(block.data, &at)


cdef tuple entry_at(EntryBlock block, Py_ssize_t index, bint keeps_raw):
    if index >= block.count:
        raise IndexError("the block has no such entry")
    cdef Py_ssize_t at = start_of(block, index), place
    entry_id = join_id(read_id(block.data, &at))
    cdef Py_ssize_t word_count = read_number(block.data, &at)

    cdef tuple entry = PyTuple_New(1 + word_count)
    for place in range(1 + word_count):
        part = read_word(block, &at, keeps_raw) if place else entry_id
        Py_INCREF(part)
        PyTuple_SET_ITEM(entry, place, part)
    return entry


cdef Py_ssize_t count_lower(EntryBlock block, Id wanted) noexcept:
    """Count the entries whose ids are lower than `wanted`."""
    cdef Py_ssize_t low = 0, high = block.count, middle
    while low < high:
        middle = (low + high) // 2
        if is_lower(id_at(block, middle), wanted):
            low = middle + 1
        else:
            high = middle
    return low


# Writing

cdef inline size_t capacity_for(size_t size) noexcept:
    """Round a size up a little, so that most appends find room."""
    cdef size_t step = 16
    while step * 16 <= size and step < SPARE_BYTES_MAX:
        step *= 2
    return (size + step - 1) & ~(step - 1)


cdef void* resized(void* memory, size_t old_size, size_t size) except NULL:
    if memory != NULL and size <= capacity_for(old_size):
        return memory
    memory = PyMem_Realloc(memory, capacity_for(size))
    if memory == NULL:
        raise MemoryError
    return memory


cdef int add_entries(EntryBlock block, bytes encoded) except -1:
    """Append the entries in a msgpack array. Raises ValueError if it holds anything else."""
    cdef const unsigned char* array = <const unsigned char*> PyBytes_AS_STRING(encoded)
    cdef Py_ssize_t header_bytes = array_header_bytes(array[0]), entry_end, ends_bytes
    cdef Py_ssize_t end = block.size + len(encoded) - header_bytes
    if not block.size <= end <= UINT32_MAX:
        raise ValueError("a block of a stream has an impossible size")
    block.data = <unsigned char*> resized(block.data, block.size, end)
    memcpy(block.data + block.size, array + header_bytes, end - block.size)

    while block.size < end:
        entry_end = end_of_entry(block.data, block.size, end)
        ends_bytes = block.count * sizeof(uint32_t)
        block.ends = <uint32_t*> resized(block.ends, ends_bytes, ends_bytes + sizeof(uint32_t))
        block.ends[block.count] = entry_end
        block.size = entry_end
        block.values += count_values(block, block.count)
        block.count += 1
    return 0


cdef int array_header_bytes(int lead) except -1:
    if lead & 0xF0 == FIXARRAY:
        return 1
    if lead == ARRAY_16 or lead == ARRAY_16 + 1:
        return 3 if lead == ARRAY_16 else 5
    raise ValueError("a block of a stream is not a list")


cdef Py_ssize_t end_of_entry(const unsigned char* data, Py_ssize_t at, Py_ssize_t size) except -1:
    cdef uint64_t number = 0
    for _ in range(HEAD_VALUES):
        if end_of_value(data, at, size) < 0:
            raise ValueError("an entry of a stream is truncated")
        if not (data[at] < FIXINT_END or UINT_8 <= data[at] <= UINT_8 + 3):
            raise ValueError("an entry of a stream does not begin with three numbers")
        number = read_number(data, &at)

    while number > 0:  # the last of those counts the words
        at = end_of_value(data, at, size)
        if at < 0:
            raise ValueError("an entry of a stream is truncated")
        number -= 1
    return at


cdef Py_ssize_t count_values(EntryBlock block, Py_ssize_t index) noexcept:
    cdef Py_ssize_t at = start_of(block, index)
    read_id(block.data, &at)
    return HEAD_VALUES + read_number(block.data, &at)


cdef EntryBlock without_entries(EntryBlock block, Py_ssize_t start, Py_ssize_t stop):
    """Copy a block, leaving out the entries from `start` up to `stop`."""
    cdef EntryBlock copy = EntryBlock.__new__(EntryBlock)
    cdef Py_ssize_t gap = start_of(block, start), index
    cdef Py_ssize_t gap_bytes = start_of(block, stop) - gap
    copy.size = block.size - gap_bytes
    copy.data = <unsigned char*> resized(NULL, 0, copy.size)
    memcpy(copy.data, block.data, gap)
    memcpy(copy.data + gap, block.data + gap + gap_bytes, copy.size - gap)

    copy.count = block.count - (stop - start)
    copy.ends = <uint32_t*> resized(NULL, 0, copy.count * sizeof(uint32_t))
    memcpy(copy.ends, block.ends, start * sizeof(uint32_t))
    for index in range(start, copy.count):
        copy.ends[index] = block.ends[index + stop - start] - gap_bytes

    copy.values = block.values
    for index in range(start, stop):
        copy.values -= count_values(block, index)
    return copy
