# Decodes the items of a snapshot chunk; see _entry_items.pxi. Included by _entry.pyx.

include "packed_cost.pxi"
include "thresholds.pxi"

cdef enum:
    RUN_BYTES = 65536  # roughly how many bytes of items are returned as one dict

cdef int[256] _texts_per_entry  # by type code: 1 in a list, 2 in a dict, or 0 for other types


def load_packed(unsigned char code, bint is_dict, /):
    """Declare that any list of texts, or any dict of them, is a valid value of this type."""
    if code > 0x7F:
        raise ValueError("the type code must encode as one byte")
    _texts_per_entry[code] = 2 if is_dict else 1


cdef inline bint find_bytes(
    In* source, Py_ssize_t* at, int lead_min, Py_ssize_t* size
) noexcept:
    """Skip the header of a str or bin at `at`, whose three lead bytes start at `lead_min`.

    Returns False if the value has another type or is truncated.
    """
    cdef int width
    cdef Py_ssize_t left = source.size - at[0] - 1
    if left < 0:
        return False
    width = source.data[at[0]] - lead_min
    if not 0 <= width <= 2:
        return False
    width = 1 << width
    if left < width:
        return False
    size[0] = <Py_ssize_t> get_be(source.data + at[0] + 1, width)
    at[0] += 1 + width
    return size[0] <= left - width


cdef inline bint find_text(In* source, Py_ssize_t* at, Py_ssize_t* size) noexcept:
    """Skip the header of the str at `at`. Returns False if there is no complete str."""
    if at[0] < source.size and 0xA0 <= source.data[at[0]] <= 0xBF:
        size[0] = source.data[at[0]] & 0x1F
        at[0] += 1
        return size[0] <= source.size - at[0]
    return find_bytes(source, at, 0xD9, size)


cdef object string_in(In* source, Py_ssize_t at, Py_ssize_t end):
    """The str or bytes that fills this range, or None. A long text is raw."""
    cdef Py_ssize_t size
    cdef bint is_binary = 0xC4 <= source.data[at] <= 0xC6
    cdef bint is_whole
    if is_binary:
        is_whole = find_bytes(source, &at, 0xC4, &size)
    else:
        is_whole = find_text(source, &at, &size)
    if not is_whole or at + size != end:
        return None
    if is_binary:
        return PyBytes_FromStringAndSize(<const char*> source.data + at, size)
    if size < RAW_BYTES_MIN:
        return word_text(<const char*> source.data + at, size)
    return long_word(<const char*> source.data + at, size)


cdef object collection_in(In* source, Py_ssize_t start, Py_ssize_t end, int code):
    """The small collection of texts that fills this range as a packed value, or None."""
    cdef bint is_dict = _texts_per_entry[code] == 2
    cdef int lead = source.data[start]
    cdef Py_ssize_t at, count, size
    if lead & 0xF0 == (0x80 if is_dict else 0x90):
        count, at = lead & 0x0F, start + 1
    elif lead == (0xDE if is_dict else 0xDC) and start + 3 <= end:
        count, at = <Py_ssize_t> get_be(source.data + start + 1, 2), start + 3
    else:
        return None
    count *= _texts_per_entry[code]
    if end - start + count * ELEMENT_COST > sizes.packed_cost_max:
        return None
    for _ in range(count):
        if not find_text(source, &at, &size):
            return None
        at += size
    return packed_new(code, source.data + start, end - start) if at == end else None


@cython.final
cdef class ChunkItems:
    """Iterates over the items of a chunk.

    With a `text_code`, consecutive items with a str key and no deadline are returned together as
    one dict, if their values are ready to be stored:

    - a str or bytes of that type, as are most strings and the rows of machines. A long text is raw.
    - a small collection of texts, if `load_packed` has declared its type. It stays packed.

    That avoids temporary objects. Raises ProtocolError like `unpackb` when it reaches bad bytes.
    """

    cdef Py_buffer view
    cdef bint held
    cdef In source
    cdef int text_code
    cdef Py_ssize_t left

    def __cinit__(self, buffer, int text_code=-1, /):
        PyObject_GetBuffer(buffer, &self.view, PyBUF_SIMPLE)
        self.held = True
        self.source.data = <const unsigned char*> self.view.buf
        self.source.size = self.view.len
        self.source.at = self.source.owed = 0
        self.source.raw_depth = NO_DEPTH
        self.text_code = text_code if text_code <= 0x7F else -1  # must encode as one byte

    def __init__(self, buffer, text_code=-1, /):
        """`buffer` must not change during the iteration. `text_code` is at most 127."""
        cdef int lead = self.source.data[0] if self.source.size else 0xC1
        self.source.at = 1
        if 0x90 <= lead <= 0x9F:
            self.left = lead & 0x0F
        elif lead == 0xDC or lead == 0xDD:
            self.left = take_length(&self.source, 2 * (lead - 0xDB), 0)
        else:
            raise ProtocolError("a chunk is a list of items")
        open_container(&self.source, self.left, 0, 0)

    def __dealloc__(self):
        if self.held:
            PyBuffer_Release(&self.view)

    def __iter__(self):
        return self

    def __next__(self):
        cdef In* source = &self.source
        cdef dict run = {}
        cdef Py_ssize_t start = source.at
        while self.left > 0 and source.at - start < RUN_BYTES and self.add_to_run(run):
            self.left -= 1
            source.owed -= 1
        if run:
            return run
        if self.left > 0:
            self.left -= 1
            source.owed -= 1
            start = source.at
            item = take(source, 1)
            if not PyList_Check(item):
                raise ProtocolError(f"the value at byte {start} is no item")
            return item
        if source.at != source.size:
            raise ProtocolError(f"{source.size - source.at} bytes behind the items")
        raise StopIteration

    cdef bint add_to_run(self, dict run) except -1:
        """Take the next item if it is ready to be stored."""
        cdef In* source = &self.source
        cdef Py_ssize_t at = source.at + 1, key_at, key_size, value_size, value_end
        cdef int code
        if self.text_code < 0 or at >= source.size or source.data[at - 1] != 0x94:
            return False

        if not find_text(source, &at, &key_size):
            return False
        key_at = at
        at += key_size

        if at >= source.size:
            return False
        code = source.data[at]
        at += 1
        if not find_bytes(source, &at, 0xC4, &value_size):
            return False
        value_end = at + value_size
        if value_end >= source.size or source.data[value_end] != 0xC0:
            return False

        value = None
        if code == self.text_code:
            value = string_in(source, at, value_end)
        elif _texts_per_entry[code]:
            value = collection_in(source, at, value_end, code)
        if value is None:
            return False

        run[word_text(<const char*> source.data + key_at, key_size)] = value
        source.at = value_end + 1
        return True
