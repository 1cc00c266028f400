# Writes a stream in the form of _store/stream_codes.py. Included by _snapshot.pyx.


cdef int write_stream(Writer* writer, PyObject* stream) except -1:
    cdef PyObject* blocks = attribute(attribute(stream, layouts.entries), layouts.entry_blocks)
    cdef PyObject* groups = attribute(stream, layouts.groups)
    cdef PyObject* name
    cdef PyObject* group
    cdef Py_ssize_t place = 0
    write_array_head(writer, 2 + size_of(blocks))

    write_array_head(writer, 8)
    write_id_field(writer, stream, layouts.last_id)
    write_id_field(writer, stream, layouts.deleted_id)
    write_int_field(writer, stream, layouts.added)
    write_int_field(writer, stream, layouts.free_entries)
    write_int_field(writer, stream, layouts.free_bytes)
    write_int_field(writer, stream, layouts.trail)

    write_array_head(writer, dict_size(groups))
    while dict_next(groups, &place, &name, &group):
        write_group(writer, name, group)
    return visit_array(blocks, write_entries, writer)


cdef int write_int_field(Writer* writer, PyObject* owner, Field field) except -1:
    if is_unboxed(owner, field):
        return put_signed(&writer.value, word_of(owner, field) >> 1)
    return write_leaf(writer, attribute(owner, field))


cdef int write_id_field(Writer* writer, PyObject* owner, Field field) except -1:
    if not is_unboxed(owner, field):
        return write_id(writer, attribute(owner, field))
    put_unsigned(&writer.value, 0)  # such a small id has no milliseconds
    return write_int_field(writer, owner, field)


cdef int write_id(Writer* writer, PyObject* entry_id) except -1:
    pack(&writer.value, shifted_right(entry_id, 64), 0)
    put_unsigned(&writer.value, low_bits(entry_id))
    return spill(writer)


cdef int write_entries(PyObject* block, void* context) except -1:
    cdef Writer* writer = <Writer*> context
    write_array_head(writer, (<EntryBlock> block).values)
    return write_raw(writer, (<EntryBlock> block).data, (<EntryBlock> block).size)


cdef int write_group(Writer* writer, PyObject* name, PyObject* group) except -1:
    cdef PyObject* consumers = attribute(group, layouts.consumers)
    cdef PyObject* consumer
    cdef Py_ssize_t place = 0
    cdef bint has_active = has_active_consumer(consumers)
    write_array_head(writer, 7 if has_active else 6)
    write_leaf(writer, name)
    write_id_field(writer, group, layouts.group_last_id)
    write_int_field(writer, group, layouts.group_read)

    cdef dict numbers = {}  # of the consumers, by their address
    write_array_head(writer, 2 * dict_size(consumers))
    while dict_next(consumers, &place, NULL, &consumer):
        numbers[<intptr_t> consumer] = len(numbers)
        write_leaf(writer, attribute(consumer, layouts.consumer_name))
        write_int_field(writer, consumer, layouts.seen_ms)
    write_pending(writer, group, numbers)

    if has_active:
        place = 0
        write_array_head(writer, dict_size(consumers))
        while dict_next(consumers, &place, NULL, &consumer):
            write_int_field(writer, consumer, layouts.active_ms)
    return 0


cdef bint has_active_consumer(PyObject* consumers) except -1:
    cdef PyObject* consumer
    cdef Py_ssize_t place = 0
    while dict_next(consumers, &place, NULL, &consumer):
        if is_unboxed(consumer, layouts.active_ms):
            if word_of(consumer, layouts.active_ms) != 0:
                return True
        elif low_bits(attribute(consumer, layouts.active_ms)) != 0:
            return True
    return False


cdef int write_pending(Writer* writer, PyObject* group, dict numbers) except -1:
    cdef PyObject* blocks = attribute(attribute(group, layouts.pending), layouts.pending_blocks)
    cdef PyObject* deliveries = attribute(group, layouts.deliveries)
    cdef PyObject* block
    cdef PyObject* delivery
    cdef PyObject* consumer
    cdef Py_ssize_t number, at, count = 0, place = 0
    visit_array(blocks, add_block_length, &count)
    write_array_head(writer, 5 * count)
    for number in range(size_of(blocks)):
        block = item_at(blocks, number)
        for at in range(size_of(block)):
            delivery = delivery_of(deliveries, item_at(block, at), &place)
            consumer = attribute(delivery, layouts.delivery_consumer)
            write_id(writer, item_at(block, at))
            put_signed(&writer.value, numbers[<intptr_t> consumer])
            write_int_field(writer, delivery, layouts.delivery_ms)
            write_int_field(writer, delivery, layouts.delivery_count)
    return 0


cdef PyObject* delivery_of(PyObject* deliveries, PyObject* entry_id, Py_ssize_t* place) except NULL:
    """Find a delivery. It is usually the one at `place`, since entries are delivered in order.

    A lookup would write to the ids that have the same hash, such as 5-8 and 6-0.
    """
    cdef PyObject* next_id
    cdef PyObject* delivery
    cdef Py_ssize_t next_place = place[0]
    if dict_next(deliveries, &next_place, &next_id, &delivery) and next_id == entry_id:
        place[0] = next_place
        return delivery
    delivery = find(deliveries, entry_id)
    if delivery == NULL:
        raise KeyError(<object> entry_id)
    return delivery
