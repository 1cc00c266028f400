# Finds the entry of a key. Included by _deadlines.pyx.
#
# The low bits of a hash choose its bucket. If that bucket does not exist yet, one bit less does.
# With 5 buckets the mask is 0b111, so hashes that end in 0b101 are still in bucket 0b01. Adding a
# sixth bucket moves only those.


cdef inline uint32_t hash_of(PyObject* key) except? 0:
    """An int is its own hash, so the bits are mixed."""
    return (<unsigned long long> PyObject_Hash(key) * 0x9E3779B97F4A7C15ULL) >> 32


cdef inline uint32_t* bucket_of(Arrays* arrays, uint32_t hashed) noexcept:
    cdef size_t bucket = hashed & arrays.mask
    if bucket >= arrays.buckets.count:
        bucket &= arrays.mask >> 1
    return &arrays.buckets.items[bucket]


cdef Py_ssize_t find_entry(Arrays* arrays, PyObject* key, uint32_t hashed) except -2:
    cdef uint32_t number = bucket_of(arrays, hashed)[0] if arrays.buckets.count else NO_ENTRY
    cdef PyObject* stored
    cdef bint is_equal
    while number != NO_ENTRY:
        stored = arrays.entries[number].key
        if stored == key:
            return number
        if arrays.entries[number].hash == hashed:
            is_equal = are_equal(stored, key)
            if number >= arrays.count or arrays.entries[number].key != stored:
                return find_entry(arrays, key, hashed)  # the comparison has let other code run
            if is_equal:
                return number
        number = arrays.entries[number].next
    return -1


cdef inline bint are_equal(PyObject* stored, PyObject* key) except -1:
    if PyUnicode_CheckExact(stored) and PyUnicode_CheckExact(key):
        return PyUnicode_Compare(stored, key) == 0
    held = <object> stored
    return PyObject_RichCompareBool(<PyObject*> held, key, Py_EQ)


cdef uint32_t* link_to(Arrays* arrays, uint32_t number) noexcept:
    """The bucket, or the `next` of another entry, that has this number."""
    cdef uint32_t* link = bucket_of(arrays, arrays.entries[number].hash)
    while link[0] != number:
        link = &arrays.entries[link[0]].next
    return link


cdef void link_all(Arrays* arrays, uint32_t number) noexcept:
    """Put each entry of a chain into its bucket."""
    cdef uint32_t* bucket
    cdef uint32_t following
    while number != NO_ENTRY:
        bucket = bucket_of(arrays, arrays.entries[number].hash)
        following = arrays.entries[number].next
        arrays.entries[number].next = bucket[0]
        bucket[0] = number
        number = following


cdef void add_to_bucket(Arrays* arrays, uint32_t number) noexcept:
    if arrays.buckets.count < arrays.count:
        add_bucket(arrays)
    link_all(arrays, number)


cdef void remove_from_bucket(Arrays* arrays, uint32_t number) noexcept:
    link_to(arrays, number)[0] = arrays.entries[number].next
    while arrays.buckets.count > 2 * arrays.count:
        remove_bucket(arrays)


cdef void add_bucket(Arrays* arrays) noexcept:
    cdef size_t new = arrays.buckets.count
    if new > arrays.mask:
        arrays.mask = 2 * arrays.mask + 1
    arrays.buckets.count += 1
    arrays.buckets.items[new] = NO_ENTRY
    cdef uint32_t* divided = &arrays.buckets.items[new & (arrays.mask >> 1)]
    cdef uint32_t chain = divided[0]
    divided[0] = NO_ENTRY
    link_all(arrays, chain)


cdef void remove_bucket(Arrays* arrays) noexcept:
    arrays.buckets.count -= 1
    if arrays.buckets.count - 1 <= arrays.mask >> 1:
        arrays.mask >>= 1
    link_all(arrays, arrays.buckets.items[arrays.buckets.count])
