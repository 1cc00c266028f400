# Keeps the entries in the order of their deadlines. Included by _deadlines.pyx.
#
# Heap 0 is for the log's clock, and heap 1 for dates. Place p has the children 2p + 1 and 2p + 2.


cdef inline int64_t time_of(Entry* entry) noexcept:
    return -entry.deadline if entry.deadline < 0 else entry.deadline


cdef inline Numbers* heap_of(Arrays* arrays, Entry* entry) noexcept:
    return &arrays.heaps[entry.deadline < 0]


cdef inline bint is_before(Arrays* arrays, uint32_t first, uint32_t second) except -1:
    cdef Entry* one = &arrays.entries[first]
    cdef Entry* other = &arrays.entries[second]
    if one.deadline != other.deadline:
        return time_of(one) < time_of(other)
    if PyUnicode_CheckExact(one.key) and PyUnicode_CheckExact(other.key):
        return PyUnicode_Compare(one.key, other.key) < 0
    return rank_of(arrays, <object> one.key) < rank_of(arrays, <object> other.key)


cdef tuple rank_of(Arrays* arrays, object key):
    """Order keys with equal deadlines. Logs rely on both of these rules, so neither may change."""
    if arrays.has_field_order:
        return (1, key) if type(key) is str else (0, repr(key))
    return (key, 0) if type(key) is str else (repr(key), 1)


cdef inline void swap_places(Arrays* arrays, Numbers* heap, size_t one, size_t other) noexcept:
    heap.items[one], heap.items[other] = heap.items[other], heap.items[one]
    arrays.entries[heap.items[one]].place = one
    arrays.entries[heap.items[other]].place = other


cdef int sift(Arrays* arrays, Numbers* heap, size_t place) except -1:
    """Move the item at `place` up or down to where it belongs."""
    cdef size_t child
    while place > 0 and is_before(arrays, heap.items[place], heap.items[(place - 1) // 2]):
        swap_places(arrays, heap, place, (place - 1) // 2)
        place = (place - 1) // 2
    while 2 * place + 1 < heap.count:
        child = 2 * place + 1
        if child + 1 < heap.count and is_before(arrays, heap.items[child + 1], heap.items[child]):
            child += 1
        if not is_before(arrays, heap.items[child], heap.items[place]):
            break
        swap_places(arrays, heap, place, child)
        place = child
    return 0


cdef int add_to_heap(Arrays* arrays, uint32_t number) except -1:
    cdef Numbers* heap = heap_of(arrays, &arrays.entries[number])
    heap.items[heap.count] = number
    arrays.entries[number].place = heap.count
    heap.count += 1
    return sift(arrays, heap, heap.count - 1)


cdef int remove_from_heap(Arrays* arrays, uint32_t number) except -1:
    cdef Numbers* heap = heap_of(arrays, &arrays.entries[number])
    cdef size_t place = arrays.entries[number].place
    heap.count -= 1
    swap_places(arrays, heap, place, heap.count)
    return sift(arrays, heap, place) if place < heap.count else 0


cdef int move_in_heaps(Arrays* arrays, uint32_t number, int64_t deadline) except -1:
    """Give an entry another deadline, on either clock."""
    cdef Entry* entry = &arrays.entries[number]
    cdef Numbers* heap = &arrays.heaps[deadline < 0]
    if heap == heap_of(arrays, entry):
        entry.deadline = deadline
        return sift(arrays, heap, entry.place)
    make_room(heap)
    remove_from_heap(arrays, number)
    entry.deadline = deadline
    return add_to_heap(arrays, number)


cdef Entry* first_due(Arrays* arrays, int64_t now_ms, int64_t wall_ms) noexcept:
    cdef Entry* entry
    cdef int is_date
    for is_date in range(2):
        if arrays.heaps[is_date].count:
            entry = &arrays.entries[arrays.heaps[is_date].items[0]]
            if time_of(entry) <= (wall_ms if is_date else now_ms):
                return entry
    return NULL


cdef int gather_due(
    Arrays* arrays, Numbers* heap, size_t place, int64_t now_ms, list keys, Py_ssize_t count_max
) except -1:
    if place >= heap.count or len(keys) > count_max:
        return 0
    cdef Entry* entry = &arrays.entries[heap.items[place]]
    if time_of(entry) <= now_ms:
        keys.append(<object> entry.key)
        gather_due(arrays, heap, 2 * place + 1, now_ms, keys, count_max)
        gather_due(arrays, heap, 2 * place + 2, now_ms, keys, count_max)
    return 0


cdef int64_t first_after(Arrays* arrays, size_t place, int64_t now_ms) noexcept:
    if place >= arrays.heaps[0].count:
        return INT64_MAX
    cdef int64_t deadline = arrays.entries[arrays.heaps[0].items[place]].deadline
    if deadline > now_ms:
        return deadline
    cdef int64_t left = first_after(arrays, 2 * place + 1, now_ms)
    return min(left, first_after(arrays, 2 * place + 2, now_ms))
