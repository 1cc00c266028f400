# Decodes values from untrusted bytes. Included by _entry.pyx.
#
# Every length is checked against the remaining bytes before anything is allocated. `owed` counts
# the values that open containers still expect, each of which needs at least one byte. Memory
# therefore stays proportional to the input, however it is nested.


cdef extern from "msgpack_bytes.h":
    Py_ssize_t end_of_value(const unsigned char* data, Py_ssize_t at, Py_ssize_t size)
    Py_ssize_t end_of_argument(const unsigned char* data, Py_ssize_t at, Py_ssize_t size)


cdef struct In:
    const unsigned char* data
    Py_ssize_t size
    Py_ssize_t at
    Py_ssize_t owed  # values that open containers still expect
    int raw_depth  # long texts inside this many containers stay raw; see _raw_text.pyx
    bint has_raw  # set when one does
    bint is_stored  # the value comes from a snapshot, and will stay in memory

include "collector.pxi"

cdef enum:
    SHARED_TEXTS = 4096
    SHARED_WAYS = 4  # so that common texts with one hash do not keep replacing each other

cdef list _shared_texts = [None] * SHARED_TEXTS  # by hash
cdef size_t[SHARED_TEXTS] _shared_hashes  # theirs, so that a new text is compared with none


cdef object ends_early(Py_ssize_t at):
    raise ProtocolError(f"the value at byte {at} is cut short")


cdef inline Py_ssize_t take_length(In* source, int width, Py_ssize_t lead_at) except -1:
    """The big-endian number of `width` bytes at the reading point."""
    cdef Py_ssize_t at = source.at
    if source.size - at < width:
        ends_early(lead_at)
    source.at = at + width
    return <Py_ssize_t> get_be(source.data + at, width)


cdef inline object take_text(In* source, Py_ssize_t size, Py_ssize_t lead_at):
    if size > source.size - source.at:
        ends_early(lead_at)
    cdef const unsigned char* data = source.data + source.at
    source.at += size
    return word_text(<const char*> data, size)


cdef inline object take_short_text(In* source, Py_ssize_t size, int depth, Py_ssize_t lead_at):
    text = take_text(source, size, lead_at)
    return shared_text(text) if source.is_stored and depth else text


cdef object shared_text(object text):
    """The records that a handler builds share the texts in its code. So do those that we load."""
    cdef size_t text_hash = <size_t> hash(text)
    cdef size_t slot = text_hash * SHARED_WAYS % SHARED_TEXTS
    cdef size_t at
    for at in range(slot, slot + SHARED_WAYS):
        if _shared_hashes[at] == text_hash and _shared_texts[at] == text:
            return _shared_texts[at]
    for at in range(slot + SHARED_WAYS - 1, slot, -1):
        _shared_texts[at] = _shared_texts[at - 1]
        _shared_hashes[at] = _shared_hashes[at - 1]
    _shared_texts[slot] = text
    _shared_hashes[slot] = text_hash
    return text


cdef object take_long_text(In* source, Py_ssize_t size, int depth, Py_ssize_t lead_at):
    if depth != source.raw_depth or not RAW_BYTES_MIN <= size <= source.size - source.at:
        return take_text(source, size, lead_at)
    word = long_word(<const char*> source.data + source.at, size)
    source.at += size
    if type(word) is RawText:
        source.has_raw = True
    return word


cdef object take_bytes(In* source, Py_ssize_t size, Py_ssize_t lead_at):
    if size > source.size - source.at:
        ends_early(lead_at)
    cdef const unsigned char* data = source.data + source.at
    source.at += size
    return PyBytes_FromStringAndSize(<const char*> data, size)


cdef object take_number(In* source, int lead, Py_ssize_t lead_at):
    """Read a number with a lead byte from 0xCA to 0xD3."""
    cdef int width
    cdef u64 bits
    cdef unsigned int half
    cdef float single
    cdef double number

    if lead == 0xCA:
        width = 4
    elif lead == 0xCB:
        width = 8
    else:
        width = 1 << ((lead - 0xCC) & 3)  # 0xCC..0xCF unsigned, 0xD0..0xD3 signed
    if source.size - source.at < width:
        ends_early(lead_at)
    bits = get_be(source.data + source.at, width)
    source.at += width

    if lead == 0xCA:
        half = <unsigned int> bits
        memcpy(&single, &half, 4)
        return <double> single
    if lead == 0xCB:
        memcpy(&number, &bits, 8)
        return number
    if lead < 0xD0:
        return bits
    if width == 1:
        return <signed char> bits
    if width == 2:
        return <short> bits
    if width == 4:
        return <int> bits
    return <long long> bits


cdef int open_container(
    In* source, Py_ssize_t count, int depth, Py_ssize_t lead_at
) except -1:
    """Owe `count` more values, if the bytes that are left can hold them."""
    if depth >= NESTING_MAX:
        raise ProtocolError(f"the value at byte {lead_at} is nested deeper than {NESTING_MAX}")
    if count > source.size - source.at - source.owed:
        ends_early(lead_at)
    source.owed += count
    return 0


cdef list take_list(In* source, Py_ssize_t count, int depth, Py_ssize_t lead_at):
    cdef list items
    cdef object item
    cdef Py_ssize_t number
    open_container(source, count, depth, lead_at)
    items = PyList_New(count)
    for number in range(count):
        source.owed -= 1
        item = take(source, depth + 1)
        Py_INCREF(item)
        PyList_SET_ITEM(items, number, item)
    if source.is_stored:
        hide_from_collector(items)
    return items


cdef dict take_dict(In* source, Py_ssize_t count, int depth, Py_ssize_t lead_at):
    cdef dict entries = {}
    if count > PY_SSIZE_T_MAX // 2:
        ends_early(lead_at)
    open_container(source, 2 * count, depth, lead_at)
    for _ in range(count):
        take_entry(source, entries, depth)
    if source.is_stored:
        hide_from_collector(entries)
    return entries


cdef inline int take_entry(In* source, dict entries, int depth) except -1:
    """A key and a value of a dict at `depth`."""
    cdef Py_ssize_t key_at = source.at
    source.owed -= 1
    if not is_key(source):
        raise ProtocolError(f"the value at byte {key_at} cannot be the key of a dict")
    key = take(source, depth + 1)
    if type(key) is RawText:
        key = str(key)
    source.owed -= 1
    entries[key] = take(source, depth + 1)
    return 0


cdef inline bint is_key(In* source) noexcept:
    """Whether the next value is a str, bytes or int. Truncation is left for the decoder."""
    cdef int lead
    if source.at >= source.size:
        return True
    lead = source.data[source.at]
    if lead < 0x80 or lead >= 0xE0:
        return True
    if 0xA0 <= lead <= 0xBF:
        return True
    return 0xC4 <= lead <= 0xC6 or 0xCC <= lead <= 0xD3 or 0xD9 <= lead <= 0xDB


cdef object take(In* source, int depth):
    """The next value; `depth` counts the containers around it. Raises ProtocolError."""
    cdef Py_ssize_t lead_at = source.at
    cdef int lead
    if lead_at >= source.size:
        ends_early(lead_at)
    lead = source.data[lead_at]
    source.at = lead_at + 1
    if 0xA0 <= lead <= 0xBF:
        return take_short_text(source, lead & 0x1F, depth, lead_at)
    if lead < 0x80:
        return lead
    if lead >= 0xE0:
        return lead - 0x100
    if lead < 0x90:
        return take_dict(source, lead & 0x0F, depth, lead_at)
    if lead < 0xA0:
        return take_list(source, lead & 0x0F, depth, lead_at)
    if lead == 0xD9:
        return take_short_text(source, take_length(source, 1, lead_at), depth, lead_at)
    return take_wide(source, lead, depth, lead_at)


cdef object take_wide(In* source, int lead, int depth, Py_ssize_t lead_at):
    """Values whose lead is 0xC0 to 0xDF, apart from the commonest."""
    cdef Py_ssize_t size
    if 0xCA <= lead <= 0xD3:
        return take_number(source, lead, lead_at)
    if lead == 0xC0:
        return None
    if lead == 0xC2:
        return False
    if lead == 0xC3:
        return True
    if 0xC4 <= lead <= 0xC6:
        return take_bytes(source, take_length(source, 1 << (lead - 0xC4), lead_at), lead_at)
    if lead == 0xDA or lead == 0xDB:
        size = take_length(source, 2 * (lead - 0xD9), lead_at)
        return take_long_text(source, size, depth, lead_at)
    if lead == 0xDC or lead == 0xDD:
        return take_list(source, take_length(source, 2 * (lead - 0xDB), lead_at), depth, lead_at)
    if lead == 0xDE or lead == 0xDF:
        return take_dict(source, take_length(source, 2 * (lead - 0xDD), lead_at), depth, lead_at)
    if lead == 0xC1:
        raise ProtocolError(f"byte c1 at {lead_at} starts no value")
    raise ProtocolError(f"the value at byte {lead_at} is a msgpack extension; the log has none")


cdef object take_name(In* source):
    """Read a command's name, using the cache of common names."""
    cdef const unsigned char* at = source.data + source.at
    cdef Py_ssize_t left = source.size - source.at
    cdef Py_ssize_t size
    if left > 0 and 0xA0 <= at[0] <= 0xBF:
        size = at[0] & 0x1F
        if size < left:
            source.at += 1 + size
            return name_text(<const char*> at + 1, size)
    return take(source, 0)


cdef object take_argument(In* source, object wrap):
    """The next value, or `wrap` of its bytes if it is a container; see `PackedArgument`."""
    cdef Py_ssize_t start = source.at
    cdef Py_ssize_t end = end_of_argument(source.data, start, source.size)
    if end < 0:
        return take(source, 0)
    return wrap(take_bytes(source, end - start, start))


cdef tuple take_command(In* source, ValueFilter value_filter, object wrap):
    """One array [target, word, ...] as (target, [word, ...]). `wrap` may be None."""
    cdef Py_ssize_t lead_at = source.at
    cdef Py_ssize_t count, number
    cdef int lead
    cdef object target, word
    cdef list words
    if lead_at >= source.size:
        ends_early(lead_at)

    lead = source.data[lead_at]
    source.at = lead_at + 1
    if 0x90 <= lead <= 0x9F:
        count = lead & 0x0F
    elif lead == 0xDC or lead == 0xDD:
        count = take_length(source, 2 * (lead - 0xDB), lead_at)
    else:
        raise ProtocolError(f"the value at byte {lead_at} is not a command")
    if count < 2:
        raise ProtocolError(f"the command at byte {lead_at} has no name")

    open_container(source, count, 0, lead_at)
    source.owed -= 1
    source.raw_depth = NO_DEPTH
    source.has_raw = False
    target = take(source, 0)
    if not PyLong_Check(target) or target is True or target is False:
        raise ProtocolError(f"the command at byte {lead_at} has no worker offset")

    words = PyList_New(count - 1)
    for number in range(count - 1):
        source.owed -= 1
        if number:
            word = take(source, 0) if wrap is None else take_argument(source, wrap)
        else:
            word = take_name(source)
            if value_filter is not None:
                source.raw_depth = value_filter.raw_depth(target, word)
        Py_INCREF(word)
        PyList_SET_ITEM(words, number, word)

    if source.has_raw:
        value_filter.apply_logged(target, words)
    return target, words
