# Encodes values as RESP. Included by _resp.pyx.
#
# Common types are checked first, by exact type. Subclasses and registered types come last. If
# encoding fails halfway, in user code or from deep nesting, an error replaces the partial output.
# The same happens as soon as a reply grows too long, since a short command can ask for any amount
# of data.

from pyraft_fast._native._entry_level cimport INNER_BOOLEANS, entry_allows

cdef extern from "Python.h":
    bint PyUnicode_IS_ASCII(object text)
    void* PyUnicode_DATA(object text)
    Py_ssize_t PyUnicode_GET_LENGTH(object text)

cdef enum:
    OUT_FEW = 1024  # output up to this size needs no allocation


cdef struct Out:
    char* data
    Py_ssize_t used
    Py_ssize_t capacity
    bint owned  # `data` is ours to free
    int proto
    PyObject* source  # the object with the handler's name, or NULL if unknown
    Py_ssize_t most  # bytes in all
    bint too_long  # the output exceeded its limit


cdef inline void start(
    Out* out, char* few, int proto, Py_ssize_t most, PyObject* source
) noexcept:
    out.data = few
    out.used = 0
    out.capacity = OUT_FEW
    out.owned = False
    out.proto = proto
    out.source = source
    out.most = most
    out.too_long = False


cdef char* grow(Out* out, Py_ssize_t size) except NULL:
    cdef Py_ssize_t capacity = out.capacity
    cdef char* data
    if size > out.most - out.used:
        out.too_long = True
        raise MemoryError()
    while capacity < out.used + size:
        capacity *= 2
    capacity = min(capacity, out.most)
    data = <char*> PyMem_Realloc(out.data if out.owned else NULL, capacity)
    if data == NULL:
        raise MemoryError()
    if not out.owned:
        memcpy(data, out.data, out.used)
    out.data = data
    out.capacity = capacity
    out.owned = True
    return data + out.used


cdef str maker(Out* out):
    """Name the handler that returned the value, for error messages."""
    return "handler" if out.source == NULL else f"handler {(<object> out.source).name!r}"


cdef int put_unsendable(Out* out, str text) except -1:
    """The error in place of an answer. The caller of a write must not take it for a refusal."""
    if out.source != NULL and getattr(<object> out.source, "write", False):
        text += "; the write has happened"
    return put_line(out, 45, text.encode("utf-8", "backslashreplace"))


cdef inline char* reserve(Out* out, Py_ssize_t size) except NULL:
    if size <= out.capacity - out.used:
        return out.data + out.used
    return grow(out, size)


cdef inline int put_raw(Out* out, const char* data, Py_ssize_t size) except -1:
    memcpy(reserve(out, size), data, size)
    out.used += size
    return 0


cdef inline int put_head(Out* out, char lead, long long number) except -1:
    cdef char* at = reserve(out, 24)
    at[0] = lead
    out.used += 1 + resp_put_number(at + 1, number)
    return 0


cdef inline int put_bulk(Out* out, const char* data, Py_ssize_t size) except -1:
    cdef char* at = reserve(out, size + 26)
    cdef char* first = at
    at[0] = 36  # '$'
    at += 1 + resp_put_number(at + 1, size)
    memcpy(at, data, size)
    at += size
    at[0] = 13
    at[1] = 10
    out.used += at + 2 - first
    return 0


cdef bytes utf8(object text):
    return escaped_encode(text)


cdef int put_wide_text(Out* out, object text) except -1:
    data = utf8(text)
    return put_bulk(out, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))


cdef inline int put_text(Out* out, object text) except -1:
    cdef Py_ssize_t size = 0
    cdef const char* data = resp_ascii_text(text, &size)
    if data != NULL:
        return put_bulk(out, data, size)
    return put_wide_text(out, text)


cdef inline int put_stored_text(Out* out, object text) except -1:
    """Like `put_text`, but one record's half an emoji does not make the whole reply fail."""
    cdef Py_ssize_t size = 0
    cdef const char* data = resp_ascii_text(text, &size)
    if data != NULL:
        return put_bulk(out, data, size)
    try:
        return put_wide_text(out, text)
    except UnicodeEncodeError:
        if not is_tagged_scalar(text):
            raise
        return put_wide_text(out, scalar_text(text))


cdef int put_line(Out* out, char lead, bytes line) except -1:
    cdef Py_ssize_t size = PyBytes_GET_SIZE(line)
    cdef char* at = reserve(out, size + 3)
    at[0] = lead
    memcpy(at + 1, PyBytes_AS_STRING(line), size)
    at[size + 1] = 13
    at[size + 2] = 10
    out.used += size + 3
    return 0


cdef int put_status(Out* out, object text) except -1:
    if PyUnicode_IS_ASCII(text):
        return put_status_bytes(out, <const char*> PyUnicode_DATA(text), PyUnicode_GET_LENGTH(text))
    data = utf8(text)
    return put_status_bytes(out, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))


cdef int put_status_bytes(Out* out, const char* data, Py_ssize_t size) except -1:
    """A status line, or a bulk string if the text has a line break."""
    cdef Py_ssize_t at
    for at in range(size):
        if data[at] == 13 or data[at] == 10:
            return put_bulk(out, data, size)
    put_raw(out, b"+", 1)
    put_raw(out, data, size)
    return put_raw(out, b"\r\n", 2)


cdef int put_error(Out* out, object error) except -1:
    if isinstance(error, RaftException):
        line = str(error.wire())
    else:
        line = f"ERR {str(error) or type(error).__name__}"
    line = line.replace("\r", " ").replace("\n", " ")
    return put_line(out, 45, utf8(line))  # '-'


cdef int put_int(Out* out, object number) except -1:
    cdef int overflow = 0
    cdef long long value = PyLong_AsLongLongAndOverflow(number, &overflow)
    if not overflow:
        return put_head(out, 58, value)  # ':'
    digits = int.__repr__(number).encode()
    if out.proto >= 3:
        return put_line(out, 40, digits)  # '('
    return put_bulk(out, PyBytes_AS_STRING(digits), PyBytes_GET_SIZE(digits))


@cython.binding(True)
def float_digits(double number, /):
    """Format a float for clients: 3, 0.1, 1734780000000000000, 1e+20, 1e-7, inf, nan."""
    cdef char text[FLOAT_TEXT_MAX]
    cdef int size = float_text(text, number)
    if size < 0:
        raise MemoryError()
    return PyUnicode_FromStringAndSize(text, size)


cdef int put_float(Out* out, object number) except -1:
    cdef char text[FLOAT_TEXT_MAX + 3]
    cdef int size = float_text(text + 1, PyFloat_AS_DOUBLE(number))
    if size < 0:
        raise MemoryError()
    if out.proto < 3:
        return put_bulk(out, text + 1, size)
    text[0] = 44  # ','
    text[size + 1] = 13
    text[size + 2] = 10
    return put_raw(out, text, size + 3)


cdef int put_verbatim(Out* out, object text) except -1:
    if out.proto < 3:
        return put_wide_text(out, text)
    cdef bytes data = text.kind + b":" + utf8(text)
    put_head(out, 61, PyBytes_GET_SIZE(data))  # '='
    put_raw(out, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
    return put_raw(out, b"\r\n", 2)


cdef int go_deeper(int depth) except -1:
    if depth >= NESTING_MAX:
        raise CommandError(f"reply is nested deeper than {NESTING_MAX}")
    return 0


cdef int changed() except -1:
    raise CommandError("reply changed while it was written")


cdef int put_list(Out* out, char lead, list items, int depth) except -1:
    """With the lead of a map, the items are its keys and values in turn."""
    cdef Py_ssize_t count = PyList_GET_SIZE(items)
    cdef Py_ssize_t i
    go_deeper(depth)
    put_head(out, lead, count // 2 if lead == 37 else count)  # '%'
    for i in range(count):
        if i >= PyList_GET_SIZE(items):  # user code may have shortened the list
            return changed()
        item = <object> PyList_GET_ITEM(items, i)  # held, since the list may lose it meanwhile
        put_value(out, item, depth + 1)
    return 0


cdef int put_tuple(Out* out, char lead, tuple items, int depth) except -1:
    cdef Py_ssize_t i
    go_deeper(depth)
    put_head(out, lead, PyTuple_GET_SIZE(items))
    for i in range(PyTuple_GET_SIZE(items)):
        put_value(out, <object> PyTuple_GET_ITEM(items, i), depth + 1)
    return 0


cdef int put_dict(Out* out, dict items, int depth) except -1:
    cdef PyObject* key
    cdef PyObject* value
    cdef Py_ssize_t count = PyDict_Size(items)
    cdef Py_ssize_t at = 0
    cdef Py_ssize_t done = 0
    go_deeper(depth)
    if out.proto >= 3:
        put_head(out, 37, count)  # '%'
    else:
        put_head(out, 42, 2 * count)
    while PyDict_Next(items, &at, &key, &value):
        name = <object> key
        item = <object> value
        put_value(out, name, depth + 1)
        put_value(out, item, depth + 1)
        done += 1
        if PyDict_Size(items) != count or done > count:
            return changed()
    return 0 if done == count else changed()


cdef int put_value(Out* out, object value, int depth) except -1:
    kind = type(value)
    if kind is str:
        return put_stored_text(out, value)
    if kind is int:
        return put_int(out, value)
    if value is None:
        return put_raw(out, b"_\r\n", 3) if out.proto >= 3 else put_raw(out, b"$-1\r\n", 5)
    if kind is bool:
        if depth and out.proto >= 3 and entry_allows(INNER_BOOLEANS):
            return put_line(out, 35, b"t" if value else b"f")  # '#'
        return put_raw(out, b"+OK\r\n", 5) if value else put_raw(out, b":0\r\n", 4)
    if kind is bytes:
        return put_bulk(out, PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value))
    if kind is list:
        return put_list(out, 42, <list> value, depth)
    if kind is Status:
        return put_status(out, value)
    if kind is tuple:
        return put_tuple(out, 42, <tuple> value, depth)
    if kind is dict or kind is Map:
        return put_dict(out, <dict> value, depth)
    if kind is float:
        return put_float(out, value)
    if kind is RawText:
        return put_bulk(out, (<RawText> value).data, (<RawText> value).size)
    return put_other(out, value, depth)


cdef inline bint is_marked(object value, str name) noexcept:
    """Whether a value's class sets `name` to True. `getattr` is slow for a missing name."""
    return _PyType_Lookup(Py_TYPE(value), name) == Py_True


cdef inline list as_list(object value):
    return <list> value if isinstance(value, list) else list(value)


cdef int put_other(Out* out, object value, int depth) except -1:
    """Encode a type that has no fast path, trying the most specific forms first."""
    if is_marked(value, "__resp_map__"):
        return put_flat_map(out, as_list(value), depth)
    if is_marked(value, "__resp_pairs__"):
        return put_pairs(out, as_list(value), depth)
    if is_marked(value, "__resp_set__"):
        return put_tuple(out, 126 if out.proto >= 3 else 42, tuple(value.items), depth)
    if isinstance(value, Exception):
        return put_error(out, value)
    if value is NIL_ARRAY:
        return put_raw(out, b"_\r\n", 3) if out.proto >= 3 else put_raw(out, b"*-1\r\n", 5)
    if isinstance(value, str):
        if isinstance(value, Status):
            return put_status(out, value)
        if isinstance(value, Verbatim):
            return put_verbatim(out, value)
        if isinstance(value, Digits) and out.proto >= 3:
            return put_line(out, 44, utf8(value))  # ','
        if isinstance(value, BigNumber) and out.proto >= 3:
            return put_line(out, 40, utf8(value))  # '('
        return put_wide_text(out, value)
    if isinstance(value, (bytes, bytearray, memoryview)):
        data = bytes(value)
        return put_bulk(out, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
    if isinstance(value, Boolean) and out.proto >= 3:
        return put_line(out, 35, b"t" if value else b"f")  # '#'
    if isinstance(value, int):
        return put_int(out, value)
    if isinstance(value, float):
        return put_float(out, value)
    return put_container(out, value, depth)


cdef int put_container(Out* out, object value, int depth) except -1:
    kind = type(value)
    if isinstance(value, Push):
        return put_list(out, 62 if out.proto >= 3 else 42, <list> value, depth)
    if out.proto >= 3 and is_marked(value, "__resp_by_key__"):
        return put_flat_map(out, [part for pair in value for part in pair], depth)
    if isinstance(value, (list, tuple, deque)) or is_marked(value, "__raft_list__"):
        return put_tuple(out, 42, tuple(value), depth)
    if isinstance(value, (dict, Mapping)):
        return put_dict(out, dict(value.items()), depth)
    if isinstance(value, (set, frozenset, Set)):
        return put_tuple(out, 126 if out.proto >= 3 else 42, tuple(value), depth)
    if isinstance(value, Sequence):
        return put_tuple(out, 42, tuple(value), depth)
    if isinstance(value, Decimal):
        return put_text(out, str(value))
    if is_tagged_scalar(value) or has_foreign_zone(value):
        return put_text(out, scalar_text(value))
    if hasattr(value, "json") and not isinstance(value, type):
        return put_json(out, value)
    text = f"ERR {maker(out)} returned a {kind.__name__}, which has no RESP form"
    return put_unsendable(out, text)


cdef int put_pairs(Out* out, list flat, int depth) except -1:
    """A flat list of pairs; RESP3 shows each pair as an array of its own."""
    if out.proto < 3:
        return put_list(out, 42, flat, depth)
    return put_tuple(out, 42, tuple(zip(flat[::2], flat[1::2])), depth)


cdef int put_flat_map(Out* out, list flat, int depth) except -1:
    """A flat list k1, v1, k2, v2 ...; RESP3 shows a map."""
    return put_list(out, 37 if out.proto >= 3 else 42, flat, depth)


cdef int put_json(Out* out, object value) except -1:
    """The public fields of an object that has an attribute `json`, as pyraft showed them."""
    fields = getattr(value, "__dict__", {})
    shown = {name: field for name, field in fields.items() if not name.startswith("_")}
    return put_wide_text(out, json.dumps(shown))


cdef int put_whole(Out* out, object value) except -1:
    """Encode a value. On failure, write only an error line."""
    try:
        return put_value(out, value, 0)
    except Exception as error:
        kind = type(value).__name__
        why = str(error) if isinstance(error, CommandError) else type(error).__name__
    out.used = 0
    text = f"ERR {maker(out)} returned a {kind} that cannot be sent: {why}"
    if out.too_long:
        text = f"ERR a reply has at most {REPLY_BYTES_MAX} bytes"
        if out.source != NULL:
            text += f", and that of {(<object> out.source).name!r} is longer"
    return put_unsendable(out, text)


cdef int extend(bytearray target, const char* data, Py_ssize_t size) except -1:
    memcpy(resp_extend(target, size), data, size)
    return 0


cdef int extend_bulk(bytearray target, const char* data, Py_ssize_t size) except -1:
    """Append a bulk string directly to the output."""
    cdef char head[24]
    head[0] = 36
    cdef Py_ssize_t lead = 1 + resp_put_number(head + 1, size)
    cdef char* at = resp_extend(target, lead + size + 2)
    memcpy(at, head, lead)
    memcpy(at + lead, data, size)
    at[lead + size] = 13
    at[lead + size + 1] = 10
    return 0


cdef int extend_encoded(bytearray target, bytearray data) except -1:
    if data is None or data is target:  # growing the target would move the bytes
        raise ValueError("an encoded reply needs bytes of its own")
    return extend(target, PyByteArray_AS_STRING(data), PyByteArray_GET_SIZE(data))


cdef inline bint is_direct(Py_ssize_t size) noexcept:
    return size <= REPLY_BYTES_MAX - OUT_FEW


cpdef bytes drain(bytearray out):
    """Empty `out` and return its contents. Raises BufferError if a view of it exists."""
    if out is None:
        raise TypeError("replies are taken from a bytearray")
    cdef bytes taken = PyBytes_FromStringAndSize(
        PyByteArray_AS_STRING(out), PyByteArray_GET_SIZE(out)
    )
    PyByteArray_Resize(out, 0)
    return taken


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class EncodedReply:
    """A reply that `encode_into` copies as it is."""

    def __init__(self):
        raise TypeError("an EncodedReply comes from encoded_reply()")


cpdef EncodedReply encoded_reply(bytearray data):
    """Wrap the bytes of a whole reply, without copying them."""
    if data is None:
        raise TypeError("an encoded reply is a bytearray")
    cdef EncodedReply reply = EncodedReply.__new__(EncodedReply)
    reply.data = data
    return reply


cpdef begin_array(bytearray out, Py_ssize_t count):
    """Append the header of an array to `out`. The caller appends its `count` elements."""
    cdef char head[24]
    if out is None:
        raise TypeError("replies are appended to a bytearray")
    head[0] = 42  # '*'
    extend(out, head, 1 + resp_put_number(head + 1, count))


cpdef encode_into(bytearray out, object value, int proto=2, object source=None):
    """Append the reply for a value to `out`, in RESP `proto` (2 or 3).

    None becomes nil, True becomes OK, and False becomes 0. str, bytes, decimals, dates and UUIDs
    become bulk strings. Lists, sets, dicts, exceptions and the types in `protocol.replies` have
    their own forms. An object with a `json` attribute is sent as JSON of its public fields.

    A value that is unsupported, fails to encode or is too long becomes an error that names the
    handler, `source.name`. Raises BufferError if a view of `out` exists.
    """
    cdef char few[OUT_FEW]
    cdef Out buffer
    cdef const char* text
    cdef Py_ssize_t size = 0
    if out is None:
        raise TypeError("replies are appended to a bytearray")

    # The most common replies go straight into `out`, without the buffer below.
    if value is True:
        extend(out, b"+OK\r\n", 5)
        return
    if type(value) is str:
        text = resp_ascii_text(value, &size)
        if text != NULL and is_direct(size):
            extend_bulk(out, text, size)
            return
    elif type(value) is bytes and is_direct(PyBytes_GET_SIZE(value)):
        extend_bulk(out, PyBytes_AS_STRING(value), PyBytes_GET_SIZE(value))
        return
    elif type(value) is EncodedReply:
        extend_encoded(out, (<EncodedReply> value).data)
        return
    elif type(value) is RawText and is_direct((<RawText> value).size):
        extend_bulk(out, (<RawText> value).data, (<RawText> value).size)
        return

    start(&buffer, few, proto, REPLY_BYTES_MAX, NULL if source is None else <PyObject*> source)
    try:
        put_whole(&buffer, value)
        extend(out, buffer.data, buffer.used)
    finally:
        if buffer.owned:
            PyMem_Free(buffer.data)


def encode(object value, int proto=2, object source=None):
    """The reply for a value as bytes; see `encode_into`."""
    return encoded(value, proto, source, REPLY_BYTES_MAX)


def encode_within(object value, int proto, Py_ssize_t bytes_max, /):
    """Like `encode`, with another limit for the length."""
    return encoded(value, proto, None, max(bytes_max, OUT_FEW))


cdef bytes encoded(object value, int proto, object source, Py_ssize_t bytes_max):
    cdef char few[OUT_FEW]
    cdef Out buffer
    start(&buffer, few, proto, bytes_max, NULL if source is None else <PyObject*> source)
    try:
        put_whole(&buffer, value)
        return PyBytes_FromStringAndSize(buffer.data, buffer.used)
    finally:
        if buffer.owned:
            PyMem_Free(buffer.data)


def encode_command(object words, /):
    """Encode a request as an array of bulk strings. Words are str, bytes-like, int or float.

    Raises CommandError, naming the first word of any other type.
    """
    cdef char few[OUT_FEW]
    cdef Out buffer
    cdef tuple all_words = tuple(words)
    start(&buffer, few, 2, PY_SSIZE_T_MAX // 4, NULL)
    try:
        put_head(&buffer, 42, PyTuple_GET_SIZE(all_words))
        for number, word in enumerate(all_words):
            put_word(&buffer, word, number)
        return PyBytes_FromStringAndSize(buffer.data, buffer.used)
    finally:
        if buffer.owned:
            PyMem_Free(buffer.data)


cdef bytes float_word(object number):
    """The shortest text that round-trips: 3, 0.1, 1e+20, 1e-7, inf, -inf, nan."""
    cdef str text = float.__repr__(number)
    if text.endswith(".0"):
        text = text[:len(text) - 2]
    elif "e-0" in text:
        text = text.replace("e-0", "e-")
    return text.encode()


cdef int put_word(Out* out, object word, object number) except -1:
    if type(word) is str:
        return put_text(out, word)
    if isinstance(word, str):
        return put_wide_text(out, word)
    if type(word) is RawText:
        return put_value(out, word, 0)
    if isinstance(word, bool):
        raise CommandError(f"word {number}: a bool is no word of a command")
    if isinstance(word, int):
        data = int.__repr__(word).encode()
    elif isinstance(word, float):
        data = float_word(word)
    elif isinstance(word, (bytes, bytearray, memoryview)):
        data = bytes(word)
    else:
        raise CommandError(f"word {number}: a {type(word).__name__} is no word of a command")
    return put_bulk(out, PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
