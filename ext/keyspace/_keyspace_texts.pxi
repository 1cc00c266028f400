# Reads and writes the strings and scores inside a packed value.
# Included by _keyspace.pyx. Uses none of its other parts.
#
# The bytes are msgpack. A `Cursor` points at the first byte of a value, which gives its type.

from libc.string cimport memcmp

cdef extern from "packed_value.h":
    ctypedef struct packed_value:
        unsigned int size
        unsigned char code
        unsigned char* data
    object packed_blank(PyTypeObject* kind, int code, Py_ssize_t size)

cdef extern from "platform.h":
    u64 be64toh(u64 bits)
    u64 htobe64(u64 bits)

cdef extern from "word_text.h":
    object word_text(const char* data, Py_ssize_t size)

cdef extern from "Python.h":
    bint PyUnicode_IS_ASCII(object text)

cdef extern from *:
    """
    static inline unsigned long long float_bits(double value)
    {
        unsigned long long bits;
        if (value != value)
            return 0x7ff8000000000000ULL;  /* one kind of not-a-number */
        memcpy(&bits, &value, 8);
        return bits;
    }
    """
    u64 float_bits(double value) nogil

cdef enum:
    SCORE_BYTES = 9  # msgpack's type byte and a double
    # First bytes of msgpack values
    FIXMAP = 0x80
    FIXARRAY = 0x90
    FIXSTR = 0xA0
    BIN_16 = 0xC5
    BIN_32 = 0xC6
    FLOAT_64 = 0xCB
    STR_8 = 0xD9
    STR_16 = 0xDA
    STR_32 = 0xDB
    ARRAY_16 = 0xDC
    MAP_16 = 0xDE

ctypedef const unsigned char* Cursor

cdef struct Text:
    Cursor data
    Py_ssize_t size


cdef inline Text text_at(Cursor at) noexcept:
    """The string that starts at `at`. Its `data` is NULL if something else starts there."""
    if at[0] & 0xE0 == FIXSTR:
        return Text(at + 1, at[0] & 0x1F)
    if at[0] == STR_8:
        return Text(at + 2, at[1])
    if at[0] == STR_16:
        return Text(at + 3, at[1] << 8 | at[2])
    return Text(NULL, 0)


cdef inline Cursor after_text(Cursor at) noexcept:
    cdef Text text = text_at(at)
    return text.data + text.size


cdef inline object decoded(Cursor at):
    cdef Text text = text_at(at)
    return word_text(<const char*> text.data, text.size)


cdef inline object value_at(Cursor at):
    """Like `decoded`, for the value of a field or the element of a list, which may stay raw."""
    cdef Text text = text_at(at)
    if text.size < RAW_BYTES_MIN:
        return word_text(<const char*> text.data, text.size)
    return long_word(<const char*> text.data, text.size)


cdef inline object encoded(object word, Text* text):
    """Point `text` at a word's bytes, and return the object that keeps them alive."""
    if type(word) is RawText:
        text[0] = Text(<Cursor> (<RawText> word).data, (<RawText> word).size)
        return word
    if type(word) is not str:
        raise TypeError("a packed collection holds only strings")
    if PyUnicode_IS_ASCII(word):
        text[0] = Text(<Cursor> PyUnicode_DATA(word), PyUnicode_GET_LENGTH(word))
        return word
    data = escaped_encode(word)
    text[0] = Text(<Cursor> PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
    return data


cdef inline Py_ssize_t packed_size(Text text) noexcept:
    return text.size + (1 if text.size < 32 else 2 if text.size <= 0xFF else 3)


cdef unsigned char* write_text(unsigned char* at, Text text) noexcept:
    """Write a string of less than 64 KiB, and return its end."""
    cdef unsigned char* end = at + packed_size(text)
    if text.size < 32:
        at[0] = FIXSTR | text.size
    elif text.size <= 0xFF:
        at[0], at[1] = STR_8, text.size
    else:
        at[0], at[1], at[2] = STR_16, text.size >> 8, text.size & 0xFF
    memcpy(end - text.size, text.data, text.size)
    return end


cdef inline int compare_texts(Text one, Text other) noexcept:
    cdef int order = memcmp(one.data, other.data, min(one.size, other.size))
    return order if order else (one.size > other.size) - (one.size < other.size)


cdef bint is_ranked_before(str member, double score, str other, double other_score) except -1:
    cdef Text text, other_text
    if score != other_score:
        return score < other_score
    _owners = encoded(member, &text), encoded(other, &other_text)
    return compare_texts(text, other_text) < 0


cdef inline double score_at(Cursor at) noexcept:
    cdef u64 bits
    cdef double score
    memcpy(&bits, at + 1, 8)
    bits = be64toh(bits)
    memcpy(&score, &bits, 8)
    return score


cdef inline void write_score(unsigned char* at, double score) noexcept:
    cdef u64 bits = htobe64(float_bits(score))
    at[0] = FLOAT_64
    memcpy(at + 1, &bits, 8)


cdef inline bint is_ascii(object value) noexcept:
    """Whether a value is a str whose characters are its UTF-8 form."""
    return type(value) is str and PyUnicode_IS_ASCII(value)
