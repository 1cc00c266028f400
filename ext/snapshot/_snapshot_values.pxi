# Chooses a value's type code, and writes its plain form. Included by _snapshot.pyx.

cdef enum:  # as in _store/codes.py
    ABSENT = 0
    PLAIN = 1
    LIST = 2
    HASH = 3
    SET = 4
    SORTED_SET = 5
    TREE = 6
    TAGGED = 7
    STREAM = 10
    EXPIRING_HASH = 13
    PLAIN_NESTING_MAX = 20

cdef extern from "escaped_utf8.h":
    bint survives "escaped_survives"(PyObject* text)  # otherwise `freeze` gives it a tag

cdef enum:
    UNKNOWN = 256  # in place of a type code: leave the value to `freeze`


cdef int code_of(PyObject* value) except -1:
    cdef PyTypeObject* kind = kind_of(value)
    if kind == packed_kind:
        return (<packed_value*> value).code
    if is_plain(value, 0):
        return HASH if kind == &PyDict_Type else PLAIN
    if is_redis_list(value):
        return TAGGED if visit_list(value, needs_tags, block_needs_tags, NULL) else LIST
    if kind == layouts.set_kind:
        return SET if is_plain(attribute(value, layouts.set_items), 0) else TAGGED
    if is_sorted_set(value):
        return SORTED_SET
    if kind == layouts.stream_kind:
        return STREAM
    if kind == layouts.expiring_kind:
        return EXPIRING_HASH if has_plain_entries(value, 0) else UNKNOWN
    if kind == layouts.tree_kind and is_plain_tree(value, 0):
        return TREE
    return TAGGED


cdef inline bint is_dict_key(PyObject* value) noexcept:
    cdef PyTypeObject* kind = kind_of(value)
    if kind == &PyLong_Type:
        return fits_msgpack(value)
    return survives(value) if kind == &PyUnicode_Type else kind == &PyBytes_Type


cdef inline bint is_leaf(PyObject* value) noexcept:
    cdef PyTypeObject* kind = kind_of(value)
    return (
        is_dict_key(value) or kind == &PyFloat_Type or kind == &PyBool_Type or value == Py_None
        or kind == <PyTypeObject*> RawText
    )


cdef bint is_sorted_set(PyObject* value) except -1:
    if kind_of(value) != layouts.sorted_set_kind:
        return False
    return kind_of(attribute(value, layouts.ranks)) == layouts.ranks_kind


cdef bint is_plain(PyObject* value, int depth) noexcept:
    cdef Py_ssize_t at
    if is_leaf(value):
        return True
    if depth >= PLAIN_NESTING_MAX:
        return False
    if kind_of(value) == &PyDict_Type:
        return has_plain_entries(value, depth)
    if not is_plain_list(value):
        return False
    for at in range(size_of(value)):
        if not is_plain(item_at(value, at), depth + 1):
            return False
    return True


cdef bint has_plain_entries(PyObject* entries, int depth) noexcept:
    cdef PyObject* key
    cdef PyObject* value
    cdef Py_ssize_t place = 0
    while dict_next(entries, &place, &key, &value):
        if not (is_dict_key(key) and is_plain(value, depth + 1)):
            return False
    return True


cdef bint is_plain_tree(PyObject* node, int depth) noexcept:
    cdef PyObject* name
    cdef PyObject* entry
    cdef Py_ssize_t place = 0
    if depth >= PLAIN_NESTING_MAX:
        return False
    while dict_next(node, &place, &name, &entry):
        if kind_of(name) != &PyUnicode_Type or not survives(name) or kind_of(entry) == &PyDict_Type:
            return False
        if kind_of(entry) == layouts.tree_kind:
            if not is_plain_tree(entry, depth + 1):
                return False
        elif not is_plain(entry, depth + 1):
            return False
    return True


cdef int needs_tags(PyObject* element, void* unused) except -1:
    return not is_plain(element, 1)


cdef int block_needs_tags(PyObject* block, void* unused) except -1:
    return kind_of(block) != packed_kind and not is_plain(block, 0)


cdef int write_value(Writer* writer, PyObject* value, int code) except -1:
    """Write a value for which `code_of` has returned `code`, other than TAGGED."""
    cdef PyObject* ranks
    if kind_of(value) == packed_kind:
        return write_raw(writer, (<packed_value*> value).data, (<packed_value*> value).size)
    if code == LIST:
        write_array_head(writer, list_length(value))
        return visit_list(value, write_plain, write_block, writer)
    if code == SET:
        return write_plain(attribute(value, layouts.set_items), writer)
    if code == SORTED_SET:
        ranks = attribute(value, layouts.ranks)
        write_array_head(writer, 2 * count_ranks(ranks))
        return visit_ranks(ranks, write_rank, writer)
    if code == STREAM:
        return write_stream(writer, value)
    if code == EXPIRING_HASH:
        return write_expiring_hash(writer, value)
    return write_plain(value, writer)


cdef int write_plain(PyObject* value, void* context) except -1:
    cdef Writer* writer = <Writer*> context
    cdef PyObject* key
    cdef PyObject* entry
    cdef Py_ssize_t place = 0
    if is_plain_list(value):
        write_array_head(writer, size_of(value))
        return visit_array(value, write_plain, writer)
    if kind_of(value) != &PyDict_Type and kind_of(value) != layouts.tree_kind:
        return write_leaf(writer, value)
    put_length(&writer.value, dict_size(value), 0x80, 0xDE)
    while dict_next(value, &place, &key, &entry):
        write_leaf(writer, key)
        write_plain(entry, writer)
    return spill(writer)


cdef int write_block(PyObject* block, void* writer) except -1:
    """Write the elements in a block of a LongList."""
    if kind_of(block) != packed_kind:
        return visit_array(block, write_plain, writer)
    cdef packed_value* packed = <packed_value*> block
    cdef int skipped = array_head_bytes(packed.data)
    return write_raw(<Writer*> writer, packed.data + skipped, packed.size - skipped)


cdef int write_rank(void* context, PyObject* byte_text, double score) except -1:
    cdef Writer* writer = <Writer*> context
    cdef u64 bits
    memcpy(&bits, &score, 8)
    write_byte_text(writer, byte_text)
    return put_number(&writer.value, 0xCB, bits, 8)


cdef int write_expiring_hash(Writer* writer, PyObject* fields) except -1:
    cdef PyObject* deadlines = attribute(fields, layouts.field_deadlines)
    cdef PyObject* field
    cdef PyObject* value
    cdef Py_ssize_t place = 0
    write_array_head(writer, 3 * dict_size(fields))
    while dict_next(fields, &place, &field, &value):
        write_leaf(writer, field)
        write_plain(value, writer)
        deadline = (<DeadlineTable> deadlines).lookup(field)
        write_leaf(writer, <PyObject*> deadline)
    return 0
