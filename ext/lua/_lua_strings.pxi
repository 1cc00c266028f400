# Passes strings to Lua in linear time, however much they look alike.
#
# Lua keeps one copy of each string, in a table of chains, and hashes at most 32 of its bytes. So
# 20,000 jobs that differ only in a number may share a chain, and each is compared with all others.
#
# We index long chains by all bytes. While Lua searches such a chain for a string of ours, its
# bucket points at the equal string, or at nothing. Lua then allocates and links as it always does,
# so no script can tell the difference, and the index needs no agreement level.
#
# Lua adds strings at the head of a chain, so those that we have not indexed yet come first. The
# allocator reports the only other changes: a string is freed, or the table is replaced.

cdef enum:
    SAMPLED_BYTES_MIN = 32  # shorter strings are hashed in full
    INDEXED_STRINGS_MIN = 256  # a script with fewer strings is spared the check
    LONG_CHAIN = 8
    # Lua has at most one string per bucket. A half-full index starts over, so it never fills up.
    SLOTS_PER_BUCKET = 4


# Lua has no API for its strings. These layouts are the same in every release of Lua 5.1.


cdef struct InternedString:  # its bytes follow, and then a zero
    InternedString* next
    unsigned char kind
    unsigned char flags[2]
    uint32_t sampled_hash
    size_t size


cdef struct SharedState:
    InternedString** buckets
    uint32_t string_count
    int bucket_count
    void* unread[12]
    size_t collect_at_bytes
    size_t used_bytes


cdef struct ThreadHead:
    void* unread[4]
    SharedState* shared


cdef struct StringIndex:
    InternedString** slots  # with linear probing; NULL until a long chain is met
    size_t slot_count
    size_t filled_count  # including the slots of freed strings
    SharedState* shared
    InternedString** buckets  # the table that is indexed
    # During a shortcut, the changed bucket and the values to put back.
    InternedString** bucket
    InternedString* chain
    size_t collect_at_bytes


cdef InternedString freed_string  # holds the slot of a freed string, and equals no other
freed_string.size = SIZE_MAX


cdef inline void push_string(lua_State* lua, const char* data, size_t size) noexcept:
    """`lua_pushlstring` for the data of users."""
    cdef SharedState* shared = (<ThreadHead*> lua).shared
    if (
        size >= SAMPLED_BYTES_MIN
        and shared.string_count >= INDEXED_STRINGS_MIN
        and is_long_chain(bucket_of(shared, data, size)[0])
    ):
        push_by_index(lua, shared, data, size)
    else:
        lua_pushlstring(lua, data, size)


cdef InternedString** bucket_of(SharedState* shared, const char* data, size_t size) noexcept:
    """The bucket that Lua will search. A wrong answer would only cost time."""
    cdef uint32_t mixed = <uint32_t> size
    cdef size_t stride = size // SAMPLED_BYTES_MIN + 1
    while size >= stride:
        mixed ^= (mixed << 5) + (mixed >> 2) + <unsigned char> data[size - 1]
        size -= stride
    return shared.buckets + (mixed & (shared.bucket_count - 1))


cdef inline bint is_long_chain(InternedString* string) noexcept:
    cdef int length = 0
    while string != NULL and length < LONG_CHAIN:
        string = string.next
        length += 1
    return length == LONG_CHAIN


cdef void push_by_index(
    lua_State* lua, SharedState* shared, const char* data, size_t size
) noexcept:
    cdef Bounds* bounds = bounds_of(lua)
    cdef StringIndex* index = &bounds.heap.strings
    # Only a heap's allocator reports to the index. The two counts agree if the layout is right.
    if bounds.heap.head == NULL or shared.used_bytes != bounds.used:
        lua_pushlstring(lua, data, size)
        return
    # Each push gives the collector one turn, and it must see whole chains. So it gets that turn
    # from a keyword, which needs no memory, and none during the shortcut.
    lua_pushlstring(lua, "end", 3)
    lua_settop(lua, -2)
    index.shared = shared
    index.collect_at_bytes = shared.collect_at_bytes
    shared.collect_at_bytes = SIZE_MAX
    index.bucket = bucket_of(shared, data, size)
    index.chain = index.bucket[0]
    if prepare_index(index):
        index_chain(index, index.chain)
        index.bucket[0] = slot_of(index, data, size)[0]
    lua_pushlstring(lua, data, size)
    end_shortcut(index)


cdef inline void end_shortcut(StringIndex* index) noexcept nogil:
    if index.bucket != NULL:
        index.bucket[0] = index.chain
        index.shared.collect_at_bytes = index.collect_at_bytes
        index.bucket = NULL


cdef bint prepare_index(StringIndex* index) noexcept:
    """Make room for all of Lua's strings. Return False if there is no memory for that."""
    if index.filled_count > index.slot_count // 2:
        drop_index(index)
    if index.slots == NULL:
        index.buckets = index.shared.buckets
        index.slot_count = SLOTS_PER_BUCKET * <size_t> index.shared.bucket_count
        index.slots = <InternedString**> calloc(index.slot_count, sizeof(InternedString*))
    # Lua's table is overfull if it was refused the memory to grow.
    return index.slots != NULL and index.shared.string_count <= <size_t> index.shared.bucket_count


cdef inline void drop_index(StringIndex* index) noexcept nogil:
    if index.slots != NULL:
        free(index.slots)
        index.slots = NULL
        index.filled_count = 0


cdef void index_chain(StringIndex* index, InternedString* string) noexcept:
    cdef InternedString** slot
    while string != NULL:
        slot = slot_of(index, <char*> (string + 1), string.size)
        if slot[0] != NULL:
            return
        slot[0] = string
        index.filled_count += 1
        string = string.next


cdef InternedString** slot_of(StringIndex* index, const char* data, size_t size) noexcept nogil:
    """The slot of the string with these bytes, or the empty one that it would take."""
    cdef size_t place = full_hash(data, size, <size_t> index.slots)
    cdef InternedString* string
    while True:
        place &= index.slot_count - 1
        string = index.slots[place]
        if string == NULL or (string.size == size and memcmp(string + 1, data, size) == 0):
            return index.slots + place
        place += 1


cdef inline uint64_t scramble(uint64_t bits) noexcept nogil:
    bits *= 0x9E3779B97F4A7C15ULL
    return bits ^ (bits >> 32)


cdef uint64_t full_hash(const char* data, size_t size, uint64_t seed) noexcept nogil:
    cdef uint64_t word, mixed = seed + size
    while size >= sizeof(word):
        memcpy(&word, data, sizeof(word))
        mixed = scramble(mixed ^ word)
        data += sizeof(word)
        size -= sizeof(word)
    word = 0
    memcpy(&word, data, size)
    return scramble(scramble(mixed ^ word))


cdef inline void note_allocation(StringIndex* index, void* old, size_t old_size) noexcept nogil:
    """The allocator calls this first, with the block that Lua gives up, if any."""
    end_shortcut(index)  # the search is over, and Lua is about to link a string or raise an error
    if index.slots != NULL and old_size > sizeof(InternedString):
        forget_block(index, old, old_size)


cdef void forget_block(StringIndex* index, void* block, size_t size) noexcept nogil:
    cdef InternedString* string = <InternedString*> block
    cdef InternedString** slot
    if block == <void*> index.buckets:
        drop_index(index)
    elif string.kind == LUA_TSTRING and string.size == size - sizeof(InternedString) - 1:
        slot = slot_of(index, <char*> (string + 1), string.size)
        if slot[0] == string:  # another block may merely look like a string
            slot[0] = &freed_string
