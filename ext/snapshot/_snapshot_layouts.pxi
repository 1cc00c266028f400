# Reading our value types through borrowed references. Included by _snapshot.pyx.
#
# `getattr` would write to the reference count of what it returns. So the place of each attribute is
# found once, by searching a sample object for the address of that attribute's value. This works for
# classes with `__slots__`, and for those that Cython or mypyc has compiled.

cdef struct Field:
    Py_ssize_t word  # its place in the object, counted in pointers
    bint is_tagged  # an int of mypyc: twice a small number, or the address of a large one plus 1

cdef struct Layouts:
    PyTypeObject* stored_list_kind
    PyTypeObject* list_kind
    PyTypeObject* long_list_kind
    PyTypeObject* set_kind
    PyTypeObject* sorted_set_kind
    PyTypeObject* ranks_kind
    PyTypeObject* expiring_kind
    PyTypeObject* tree_kind
    PyTypeObject* stream_kind
    PyTypeObject* uuid_kind
    Field uuid_int
    Field middle, middle_front, middle_blocks
    Field set_items, ranks, field_deadlines, entry_blocks, pending_blocks
    Field entries, groups, last_id, deleted_id, added, free_entries, free_bytes, trail
    Field group_last_id, group_read, consumers, deliveries, pending
    Field consumer_name, seen_ms, active_ms
    Field delivery_consumer, delivery_ms, delivery_count

cdef Layouts layouts  # until they are learned, no value has one of these kinds
cdef PyTypeObject* packed_kind = <PyTypeObject*> <PyObject*> Packed
cdef PyTypeObject* deque_kind = <PyTypeObject*> <PyObject*> deque


def learn_layouts(
    *, stored_list_kind, short_list, long_list, members, sorted_set, expiring_hash, tree, stream,
    group, consumer, delivery,
):
    """Learn our types from a new sample of each, which is spoiled.

    Raises LookupError, and learns nothing, if this interpreter lays them out in an unknown way.
    """
    global layouts
    cdef Layouts found
    check_deque_order(short_list)
    found.stored_list_kind = <PyTypeObject*> stored_list_kind
    found.list_kind = Py_TYPE(short_list)
    found.long_list_kind = Py_TYPE(long_list)
    found.middle = locate(long_list, "middle")
    found.middle_front = locate(long_list.middle, "front")
    found.middle_blocks = locate(long_list.middle, "blocks")

    found.set_kind = Py_TYPE(members)
    found.set_items = locate(members, "items")
    found.sorted_set_kind = Py_TYPE(sorted_set)
    found.ranks_kind = Py_TYPE(sorted_set.entries)
    found.ranks = locate(sorted_set, "entries")
    found.expiring_kind = Py_TYPE(expiring_hash)
    found.field_deadlines = locate(expiring_hash, "field_deadlines")
    found.tree_kind = Py_TYPE(tree)
    found.uuid_kind = <PyTypeObject*> UUID
    found.uuid_int = locate(UUID(int=1), "int")

    found.stream_kind = Py_TYPE(stream)
    found.entries = locate(stream, "entries")
    found.entry_blocks = locate(stream.entries, "blocks")
    found.groups = locate(stream, "groups")
    found.last_id = locate_int(stream, "last_id")
    found.deleted_id = locate_int(stream, "deleted_id")
    found.added = locate_int(stream, "added")
    found.free_entries = locate_int(stream, "free_entries")
    found.free_bytes = locate_int(stream, "free_bytes")
    found.trail = locate_int(stream, "trail")

    found.group_last_id = locate_int(group, "last_id")
    found.group_read = locate_int(group, "read")
    found.consumers = locate(group, "consumers")
    found.deliveries = locate(group, "deliveries")
    found.pending = locate(group, "pending")
    found.pending_blocks = locate(group.pending, "blocks")
    found.consumer_name = locate(consumer, "name")
    found.seen_ms = locate_int(consumer, "seen_ms")
    found.active_ms = locate_int(consumer, "active_ms")
    found.delivery_consumer = locate(delivery, "consumer")
    found.delivery_ms = locate_int(delivery, "time_ms")
    found.delivery_count = locate_int(delivery, "count")
    layouts = found


cdef Field locate(object sample, str name) except *:
    value = getattr(sample, name)
    cdef intptr_t* words = <intptr_t*> <PyObject*> sample
    cdef Py_ssize_t word
    for word in range(Py_TYPE(sample).tp_basicsize // <Py_ssize_t> sizeof(intptr_t)):
        if words[word] & ~1 == <intptr_t> <PyObject*> value:
            return Field(word, words[word] & 1)
    raise LookupError(f"{name_of(sample)}.{name} is not stored in its object")


cdef Field locate_int(object sample, str name) except *:
    setattr(sample, name, 1 << 100)  # so large that it stays an object
    cdef Field field = locate(sample, name)
    setattr(sample, name, -3)
    if field.is_tagged and word_of(<PyObject*> sample, field) != -6:
        raise LookupError(f"{name_of(sample)}.{name} is an unknown kind of int")
    return field


cdef inline intptr_t word_of(PyObject* owner, Field field) noexcept:
    return (<intptr_t*> owner)[field.word]


cdef inline bint is_unboxed(PyObject* owner, Field field) noexcept:
    """Whether an int attribute is a small number of mypyc, and no object."""
    return field.is_tagged and not word_of(owner, field) & 1


cdef inline PyObject* attribute(PyObject* owner, Field field) except NULL:
    cdef PyObject* value = <PyObject*> (word_of(owner, field) & ~1)
    if value == NULL:
        raise AttributeError(f"a {name_of(<object> owner)} lacks an attribute")
    return value


cdef inline PyObject* find(PyObject* entries, PyObject* key) except? NULL:
    """The value of a key in a dict, or NULL."""
    return dict_get(entries, key) if dict_size(entries) else NULL


# Returns 0 to go on, and 1 to stop. The functions that call it return its last result.
ctypedef int (*Visitor)(PyObject* element, void* context) except -1

cdef struct DequeWalk:
    Visitor visit
    void* context
    Py_ssize_t to_skip

cdef Py_ssize_t deque_extras = 0  # a deque shows its type before its elements


cdef int visit_deque(PyObject* items, Visitor visit, void* context) except -1:
    """Visit the elements of a deque as the garbage collector does, which borrows them."""
    cdef DequeWalk walk = DequeWalk(visit, context, deque_extras)
    return deque_kind.tp_traverse(items, <visitproc> visit_referent, &walk)


cdef int visit_referent(PyObject* referent, void* context) except -1:
    cdef DequeWalk* walk = <DequeWalk*> context
    if walk.to_skip:
        walk.to_skip -= 1
        return 0
    return walk.visit(referent, walk.context)


cdef int check_deque_order(object sample) except -1:
    global deque_extras
    cdef list seen = []
    deque_kind.tp_traverse(<PyObject*> sample, <visitproc> collect, <void*> seen)
    deque_extras = len(seen)
    seen = []
    sample.extendleft(range(200))
    visit_deque(<PyObject*> sample, collect, <void*> seen)
    if seen != list(sample):
        raise LookupError("a deque does not show its elements in order")
    return 0


cdef int collect(PyObject* element, void* seen) except -1:
    (<list> seen).append(<object> element)
    return 0


cdef int visit_array(PyObject* items, Visitor visit, void* context) except -1:
    """Visit the elements of a list or tuple."""
    cdef Py_ssize_t at = 0
    while at < size_of(items):
        if visit(item_at(items, at), context):
            return 1
        at += 1
    return 0


cdef inline bint is_plain_list(PyObject* value) noexcept:
    return kind_of(value) == &PyList_Type or kind_of(value) == layouts.stored_list_kind


cdef inline bint is_redis_list(PyObject* value) noexcept:
    return kind_of(value) == layouts.list_kind or kind_of(value) == layouts.long_list_kind


cdef int visit_list(PyObject* items, Visitor visit, Visitor visit_block, void* context) except -1:
    """Visit the elements of a RedisList. In the middle of a LongList, visit its blocks instead."""
    cdef PyObject* middle
    if kind_of(items) == layouts.long_list_kind:
        middle = attribute(items, layouts.middle)
        if visit_deque(attribute(middle, layouts.middle_front), visit, context):
            return 1
        if visit_deque(attribute(middle, layouts.middle_blocks), visit_block, context):
            return 1
    return visit_deque(items, visit, context)


cdef Py_ssize_t list_length(PyObject* items) except -1:
    cdef Py_ssize_t length = size_of(items)
    cdef PyObject* middle
    if kind_of(items) == layouts.long_list_kind:
        middle = attribute(items, layouts.middle)
        length += size_of(attribute(middle, layouts.middle_front))
        visit_deque(attribute(middle, layouts.middle_blocks), add_block_length, &length)
    return length


cdef int add_block_length(PyObject* block, void* context) except -1:
    cdef Py_ssize_t* length = <Py_ssize_t*> context
    cdef const unsigned char* head
    if kind_of(block) != packed_kind:
        length[0] += size_of(block)
        return 0
    head = (<packed_value*> block).data
    if array_head_bytes(head) == 1:
        length[0] += head[0] & 0x0F
    else:
        length[0] += <Py_ssize_t> get_be(head + 1, array_head_bytes(head) - 1)
    return 0


cdef inline int array_head_bytes(const unsigned char* head) noexcept:
    if head[0] == 0xDD:
        return 5
    return 3 if head[0] == 0xDC else 1
