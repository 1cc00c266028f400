# Writes the TAGGED form: a flat list of tags, counts and leaves. Included by _snapshot.pyx.
#
# The length of that list comes first, so a value is walked twice: to count, and to write.

cdef enum:  # as in _store/codes.py
    TAG_LEAF
    TAG_PLAIN_LIST
    TAG_TUPLE
    TAG_LIST
    TAG_DICT
    TAG_TREE
    TAG_SET
    TAG_SORTED_SET
    TAG_STREAM
    TAGGED_NESTING_MAX = 100

cdef struct Tagging:
    Writer* writer  # NULL while counting
    Py_ssize_t count
    int depth


cdef Py_ssize_t count_tagged(PyObject* value) except -2:
    """The length of a value's tagged form, or -1 if it has none."""
    cdef Tagging tagging = Tagging(NULL, 0, 0)
    if tag_value(value, &tagging):
        return -1
    return tagging.count


cdef int write_tagged(Writer* writer, PyObject* value, Py_ssize_t count) except -1:
    cdef Tagging tagging = Tagging(writer, 0, 0)
    write_array_head(writer, count)
    return tag_value(value, &tagging)


cdef int tag_value(PyObject* value, void* context) except -1:
    """Count or write a value. Returns 1 if it has no tagged form."""
    cdef Tagging* tagging = <Tagging*> context
    tagging.count += 2
    if is_leaf(value):
        if tagging.writer != NULL:
            put_byte(&tagging.writer.value, TAG_LEAF)
            write_leaf(tagging.writer, value)
        return 0
    scalar = copy_scalar(value)
    if scalar is not None:
        return tag_scalar(scalar, tagging)
    if tagging.depth >= TAGGED_NESTING_MAX:
        return 1
    tagging.depth += 1
    cdef int result = tag_container(value, tagging)
    tagging.depth -= 1
    return result


cdef int tag_scalar(object scalar, Tagging* tagging) except -1:
    if not is_tagged_scalar(scalar):
        return 1
    if tagging.writer != NULL:
        tag, text = encode_scalar(scalar)
        put_byte(&tagging.writer.value, tag)
        write_leaf(tagging.writer, <PyObject*> text)
    return 0


cdef int tag_container(PyObject* value, Tagging* tagging) except -1:
    cdef PyTypeObject* kind = kind_of(value)
    if is_plain_list(value):
        return tag_array(value, TAG_PLAIN_LIST, tagging)
    if kind == &PyTuple_Type:
        return tag_array(value, TAG_TUPLE, tagging)
    if kind == layouts.set_kind and kind_of(attribute(value, layouts.set_items)) == &PyList_Type:
        return tag_array(attribute(value, layouts.set_items), TAG_SET, tagging)
    if kind == &PyDict_Type or kind == layouts.expiring_kind:
        return tag_mapping(value, TAG_DICT, tagging)
    if kind == layouts.tree_kind:
        return tag_mapping(value, TAG_TREE, tagging)
    if is_redis_list(value):
        put_tag(tagging, TAG_LIST, list_length(value))
        return visit_list(value, tag_value, tag_block, tagging)
    if is_sorted_set(value):
        return tag_ranks(attribute(value, layouts.ranks), tagging)
    if kind != layouts.stream_kind:
        return 1
    if tagging.writer != NULL:
        put_byte(&tagging.writer.value, TAG_STREAM)
        write_stream(tagging.writer, value)
    return 0


cdef int put_tag(Tagging* tagging, int tag, Py_ssize_t count) except -1:
    if tagging.writer == NULL:
        return 0
    put_byte(&tagging.writer.value, tag)
    put_signed(&tagging.writer.value, count)
    return spill(tagging.writer)


cdef int tag_array(PyObject* items, int tag, Tagging* tagging) except -1:
    put_tag(tagging, tag, size_of(items))
    return visit_array(items, tag_value, tagging)


cdef int tag_mapping(PyObject* entries, int tag, Tagging* tagging) except -1:
    cdef PyObject* key
    cdef PyObject* value
    cdef Py_ssize_t place = 0
    put_tag(tagging, tag, dict_size(entries))
    while dict_next(entries, &place, &key, &value):
        if tag_value(key, tagging) or tag_value(value, tagging):
            return 1
    return 0


cdef int tag_ranks(PyObject* ranks, Tagging* tagging) except -1:
    put_tag(tagging, TAG_SORTED_SET, 2 * count_ranks(ranks))
    tagging.count += 2 * count_ranks(ranks)
    if tagging.writer != NULL:
        visit_ranks(ranks, write_rank, tagging.writer)
    return 0


cdef int tag_block(PyObject* block, void* tagging) except -1:
    if kind_of(block) != packed_kind:
        return visit_array(block, tag_value, tagging)
    cdef packed_value* packed = <packed_value*> block
    elements = unpackb(PyBytes_FromStringAndSize(<const char*> packed.data, packed.size))
    return visit_array(<PyObject*> elements, tag_value, tagging)
