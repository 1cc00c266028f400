# Makes sort keys straight from stored bytes and names, without objects. Included by _index.pyx.
#
# Only the commonest values are converted here, exactly as `sort_key` would convert them after they
# were decoded. For any other, these functions give None or 0, and the caller decodes it.

cdef extern from *:
    ctypedef unsigned long long uint128 "unsigned __int128"

cdef enum:
    CUT_BYTES_MAX = 512
    INTEGER_BYTES_MAX = 3 * NUMBER_BYTES  # in the sort key of 128 bits
    UUID_CHARACTERS = 36
    SECONDS_BITS = 34  # the lower ones of a timestamp; the others count nanoseconds

cdef double EXACT_MAX = 2.0**53  # floats have all integers up to here


cdef Py_ssize_t put_integer(unsigned char *key, char kind, uint128 amount, bint is_minus) noexcept:
    """Write the sort key of an int, and return its size. Compare `number_key`."""
    cdef double near = <double><uint64_t>amount if amount >> 64 == 0 else <double>amount
    put_float(key, kind, -near if is_minus and amount else near)
    if near < EXACT_MAX:
        return NUMBER_BYTES
    amount -= <uint128>(near / 2) * 2  # wraps around to 0 for 2**128
    if amount >> 127:
        amount, is_minus = 0 - amount, not is_minus
    return NUMBER_BYTES - 1 + put_integer(key + NUMBER_BYTES - 1, kind, amount, is_minus)


cdef signed char HEX_VALUES[256]
HEX_VALUES[:] = ["0123456789abcdef".find(chr(byte)) for byte in range(256)]
cdef unsigned char UUID_DIGITS[32]  # their positions
UUID_DIGITS[:] = [place for place in range(UUID_CHARACTERS) if place not in (8, 13, 18, 23)]


cdef Py_ssize_t put_uuid(unsigned char *key, Text text) noexcept:
    cdef const unsigned char *at = text.data
    cdef uint64_t high = 0, low = 0
    cdef int place, first, second, all_bits = 0
    if text.size != UUID_CHARACTERS or not at[8] == at[13] == at[18] == at[23] == c"-":
        return 0
    for place in range(16):
        first, second = HEX_VALUES[at[UUID_DIGITS[place]]], HEX_VALUES[at[UUID_DIGITS[place + 16]]]
        high, low, all_bits = high << 4 | first, low << 4 | second, all_bits | first | second
    return 0 if all_bits < 0 else put_integer(key, NUMBER, <uint128>high << 64 | low, False)


cdef inline Text text_in(Text value) noexcept:
    """The characters of an encoded str of up to 255 bytes. Its size is -1 for any other value."""
    cdef Py_ssize_t head = 2 if value.data[0] == 0xD9 else 1
    if head == 1 and value.data[0] & 0xE0 != 0xA0:
        return Text(NULL, -1)
    return Text(value.data + head, value.size - head)


cdef inline int sign_in(Text value, uint64_t *amount) noexcept:
    """Read an encoded int, and return 1 or -1. Returns 0 for any other value."""
    cdef int lead = value.data[0], spare_bits
    if lead < 0x80 or 0xCC <= lead <= 0xCF:
        amount[0] = lead if lead < 0x80 else get_be(value.data + 1, value.size - 1)
        return 1
    cdef int64_t number = <signed char>lead
    if 0xD0 <= lead <= 0xD3:
        spare_bits = 64 - 8 * (value.size - 1)
        number = <int64_t>(get_be(value.data + 1, value.size - 1) << spare_bits) >> spare_bits
    elif lead < 0xE0:
        return 0
    amount[0] = 0 - <uint64_t>number if number < 0 else <uint64_t>number
    return -1 if number < 0 else 1


cdef Py_ssize_t put_field(unsigned char *key, char form, Text value) noexcept:
    """Write the sort key of an encoded value, and return its size."""
    cdef const unsigned char *at = value.data
    cdef Text text = text_in(value)
    cdef uint64_t bits, nanoseconds, seconds
    cdef double number
    cdef int sign
    if form == c"s" and text.size >= 0:
        if is_whole_text(text.data, text.size) and not memchr(text.data, 0, text.size):
            put_text(<char *>key, TEXT, <const char *>text.data, text.size)
            return text.size + 3
    elif form == c"i":
        sign = sign_in(value, &bits)
        return put_integer(key, NUMBER, bits, sign < 0) if sign else 0
    elif form == c"u":
        return put_uuid(key, text)
    elif form == c"f" and at[0] == 0xCB:
        bits = get_be(at + 1, 8)
        memcpy(&number, &bits, 8)
        if fabs(number) < EXACT_MAX:
            put_float(key, NUMBER, number + 0.0)
            return NUMBER_BYTES
    elif form == c"t" and (at[0] == 0xD6 or at[0] == 0xD7) and at[1] == 0xFF:
        bits = get_be(at + 2, 8) if at[0] == 0xD7 else get_be(at + 2, 4)
        nanoseconds = bits >> SECONDS_BITS
        seconds = bits - (nanoseconds << SECONDS_BITS)
        if nanoseconds < 1_000_000_000 and nanoseconds % 1000 == 0:
            return put_integer(key, DURATION, seconds * 1_000_000 + nanoseconds // 1000, False)
    return 0


cdef Py_ssize_t put_digits(unsigned char *text, uint64_t amount, bint is_minus) noexcept:
    cdef unsigned char digits[21]
    cdef Py_ssize_t start = sizeof(digits)
    while amount or start == sizeof(digits):
        start -= 1
        digits[start], amount = c"0" + amount % 10, amount // 10
    if is_minus:
        start -= 1
        digits[start] = c"-"
    memcpy(text, digits + start, sizeof(digits) - start)
    return sizeof(digits) - start


cdef Py_ssize_t put_summand(unsigned char *summand, char form, Text value) noexcept:
    """Write the text of an encoded int or Decimal, and return its size."""
    cdef Text text = text_in(value)
    cdef uint64_t amount
    cdef int sign = sign_in(value, &amount)
    if sign:
        return put_digits(summand, amount, sign < 0)
    if form != c"d" or text.size <= 0:
        return 0
    memcpy(summand, text.data, text.size)
    summand[text.size] = 0
    return text.size if is_decimal_text(summand, text.size) else 0


cdef inline Py_ssize_t end_of_field(Text record, Py_ssize_t at) noexcept:
    """Like `end_of_value`. Names and most values are short texts, which need no loop."""
    if at < record.size and record.data[at] & 0xE0 == 0xA0:
        at += 1 + (record.data[at] & 0x1F)
        return at if at <= record.size else -1
    return end_of_value(record.data, at, record.size)


cdef Text find_field(Text record, Text name) noexcept:
    """The encoded value of a field in the bytes of a map. Its size is 0 if there is none."""
    cdef Py_ssize_t at = 3 if record.data[0] == 0xDE else 1, start, end
    while at < record.size:
        start = end_of_field(record, at)
        end = -1 if start < 0 else end_of_field(record, start)
        if end < 0:
            break
        if start - at == name.size and not memcmp(record.data + at, name.data, name.size):
            return Text(record.data + start, end - start)
        at = end
    return Text(NULL, 0)


@cython.final
cdef class Cutter:
    """Cuts a record's entry in one index from its msgpack.

    Each field is `(encoded name, form, known)`. Its form is the class of its values: "s" for str,
    "i" for int, "f" for float, "t" for datetime, "u" for UUID, "d" for Decimal, or "-" for none of
    these. `known` has the sort keys of further values, such as None or enum members, by their
    bytes. With `has_summand`, the last field is the summand, and its `known` has texts.
    """

    def __init__(self, fields, bint has_summand, /):
        self.names = tuple([<bytes?>name for name, _, _ in fields])
        self.forms = bytes([ord(form) for _, form, _ in fields])
        self.known = tuple([dict(known) for _, _, known in fields])
        self.has_summand = has_summand

    cpdef bytes entry(self, stored, bytes end):
        """The entry of a stored value whose item has this `entry_end`, or None."""
        # Behind the limit is room for one more field, which has at most 255 bytes and a frame.
        cdef unsigned char parts[CUT_BYTES_MAX + 260]
        cdef Py_ssize_t count = len(self.names), used = 0, size = 0, field
        cdef bint is_summand, has_none = False
        cdef Text record, value
        if type(stored) is not bytes:
            return None
        record = text_of(stored)
        if record.size == 0 or (record.data[0] & 0xF0 != 0x80 and record.data[0] != 0xDE):
            return None

        for field in range(count):
            is_summand = self.has_summand and field == count - 1
            value = find_field(record, text_of(self.names[field]))
            if value.size == 0 or used > CUT_BYTES_MAX:
                return None
            if is_summand:
                size = put_summand(parts + used, self.forms[field], value)
            else:
                size = put_field(parts + used, self.forms[field], value)
            if size == 0:
                size = put_known(parts + used, self.known[field], value)
                if size == 0:
                    return None
                has_none |= parts[used] == NONE
            used += size
        size = size if self.has_summand else 0
        used -= size
        return joined(has_none, Text(&parts[0], used), end, Text(&parts[used], size))


cdef Py_ssize_t put_known(unsigned char *key, dict known, Text value) except -1:
    cdef bytes found = known.get(PyBytes_FromStringAndSize(<const char *>value.data, value.size))
    if found is None or len(found) > 255:
        return 0
    memcpy(key, PyBytes_AS_STRING(found), len(found))
    return len(found)


cdef bytes joined(bint has_none, Text prefix, bytes end, Text summand):
    cdef Py_ssize_t size = has_none + prefix.size + len(end)
    entry = PyBytes_FromStringAndSize(NULL, size + (summand.size + 2 if summand.size else 0))
    cdef unsigned char *to = <unsigned char *>PyBytes_AS_STRING(entry)
    if has_none:
        to[0] = TOP
    memcpy(to + has_none, prefix.data, prefix.size)
    memcpy(to + has_none + prefix.size, PyBytes_AS_STRING(end), len(end))
    if summand.size:
        to[size] = 0
        memcpy(to + size + 1, summand.data, summand.size)
        to[size + 1 + summand.size] = HAS_SUMMAND
    return entry


def with_summand(bytes entry not None, str summand not None, /):
    """An entry with the text of a number at its end."""
    text = summand.encode("ascii")
    return joined(False, text_of(b""), entry, text_of(text))


cdef inline Text characters_of(str name) noexcept:
    """The characters of a name, which a zero byte follows. Empty unless all are ASCII."""
    if not PyUnicode_IS_COMPACT_ASCII(name):
        return Text(<const unsigned char *>"", 0)
    return Text(PyUnicode_1BYTE_DATA(name), len(name))


cdef const unsigned char *put_natural(unsigned char *key, const unsigned char *at) noexcept:
    """Write the sort key of up to 15 digits, and return their end. Returns NULL if none come."""
    cdef const unsigned char *start = at
    cdef int64_t number = 0
    while is_digit(at[0]) and at - start < 15:
        number = 10 * number + at[0] - c"0"
        at += 1
    put_float(key, NUMBER, number)
    return at if at > start else NULL


cpdef bytes integer_end(str name):
    """Like `entry_end`, for a name such as "7", which its sort key can replace. Otherwise None."""
    cdef unsigned char end[NUMBER_BYTES + 1]
    cdef Text text = characters_of(name)
    if put_natural(end, text.data) != text.data + text.size:
        return None
    if text.data[0] == c"0" and text.size > 1:  # another release may have str keys
        return None
    end[NUMBER_BYTES] = NAME_IS_NUMBER
    return (<char *>end)[: NUMBER_BYTES + 1]


cpdef bytes integers_order(str name, Py_ssize_t count):
    """The `key_order` for a name such as "[7,12]", with `count` small numbers. Otherwise None."""
    cdef unsigned char key[CUT_BYTES_MAX]
    cdef Text text = characters_of(name)
    cdef const unsigned char *at = text.data
    cdef Py_ssize_t part
    if not 0 < count <= CUT_BYTES_MAX // NUMBER_BYTES:
        return None
    for part in range(count):
        if at[0] != (c"," if part else c"["):
            return None
        at = put_natural(key + part * NUMBER_BYTES, at + 1)
        if at == NULL:
            return None
    if at[0] != c"]" or at + 1 != text.data + text.size:
        return None
    return (<char *>key)[: count * NUMBER_BYTES]


cpdef bytes uuid_order(str name):
    """The `key_order` for the name of a UUID. Otherwise None."""
    cdef unsigned char key[INTEGER_BYTES_MAX]
    cdef Py_ssize_t size = put_uuid(key, characters_of(name))
    return (<char *>key)[:size] if size else None
