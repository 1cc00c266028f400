# A heap that can be saved and restored, so that each run of a script starts from the same bytes.
#
# Much of Lua depends on its past. Tables hash objects by their addresses. A key that is set to nil
# and set again lands elsewhere if the collector ran in between, and so changes the order of `pairs`
# and the result of `#`. From the same heap, the same script takes the same course.
#
# Lua hashes the low 32 bits of an address, so every heap starts at a multiple of 4 GiB. Large
# blocks are strings and arrays, whose addresses mean nothing. A running script gets them from
# malloc, which can reuse their space for other sizes.
#
# An image of a heap is a series of extents, each followed by its bytes. It leaves out the blocks
# that have been given up, so a short script starts by copying 15 KB, not the whole sandbox.

cdef extern from "platform.h" nogil:
    enum:
        PROT_READ, PROT_WRITE, MAP_PRIVATE, MAP_ANONYMOUS
    void* MAP_FAILED
    void* mmap(void* address, size_t size, int protection, int flags, int file, long offset)
    int resize_mapping(void* address, size_t old_size, size_t size)
    int munmap(void* address, size_t size)

cdef enum:
    SMALL_BYTES_MAX = 1024  # the largest object, a closure with 60 upvalues, has 520
    HEAP_BYTES_KEPT = 4194304  # between runs
    SPARE_BYTES_MAX = 268435456
    SKIPPED_WORDS_MIN = 8  # a shorter gap between two extents is quicker to copy than to skip


cdef struct HeapHead:  # the first bytes of a heap
    size_t top  # the offset of the first byte that was never allocated
    size_t used  # by Lua's count, when the heap was saved
    void* unused[(SMALL_BYTES_MAX >> 3) + 1]  # for each size, a linked list of free blocks


cdef struct FreeBlock:
    FreeBlock* next
    size_t size  # of a large one; those are listed under size 0, and never used again


cdef struct Extent:
    size_t offset, size


cdef struct LargeBlock:
    LargeBlock* before
    LargeBlock* after


cdef struct Heap:
    HeapHead* head
    size_t size
    bint is_running  # if not, large blocks are in the heap too, and are saved with it
    LargeBlock large  # a ring of those from malloc
    StringIndex strings


cdef int open_heap(Heap* heap) except -1:
    cdef size_t slot
    cdef void* found
    # From 256 GiB on, far from where the kernel puts other mappings. Each has 8 GiB to grow in.
    for slot in range(64, 32768, 2):
        found = mmap(
            <void*> (slot << 32), HEAP_BYTES_KEPT, PROT_READ | PROT_WRITE,
            MAP_PRIVATE | MAP_ANONYMOUS, -1, 0,
        )
        if found == <void*> (slot << 32):
            heap.head, heap.size = <HeapHead*> found, HEAP_BYTES_KEPT
            heap.head.top = sizeof(HeapHead)
            heap.large.before = heap.large.after = &heap.large
            return 0
        if found == MAP_FAILED:
            break
        munmap(found, HEAP_BYTES_KEPT)
    raise MemoryError("no memory for an interpreter of scripts")


cdef bint resize_heap(Heap* heap, size_t size) noexcept nogil:
    if size != heap.size and resize_mapping(heap.head, heap.size, size) < 0:
        return False
    heap.size = size
    return True


cdef void clear_heap(Heap* heap) noexcept nogil:
    """Free all blocks. The interpreter is unusable until its heap is restored."""
    while heap.large.after != &heap.large:
        free(unlink_block(heap.large.after))
    drop_index(&heap.strings)
    resize_heap(heap, HEAP_BYTES_KEPT)
    heap.head.top = 0


cdef inline bint is_from_malloc(Heap* heap, void* block) noexcept nogil:
    return block != NULL and <size_t> block - <size_t> heap.head >= heap.size


cdef inline void* link_block(LargeBlock* block) noexcept nogil:
    if block == NULL:
        return NULL
    block.before.after = block.after.before = block
    return block + 1


cdef inline LargeBlock* unlink_block(LargeBlock* block) noexcept nogil:
    block.before.after, block.after.before = block.after, block.before
    return block


cdef inline size_t with_spare(size_t size) noexcept nogil:
    return size + min(size, <size_t> SPARE_BYTES_MAX)


cdef inline void* take_block(Heap* heap, size_t size, size_t top_max) noexcept nogil:
    cdef HeapHead* head = heap.head
    cdef LargeBlock* large
    cdef void* block
    size = (size + 7) & ~(<size_t> 7)
    if size <= SMALL_BYTES_MAX:
        block = head.unused[size // 8]
        if block != NULL:
            head.unused[size // 8] = (<void**> block)[0]
            return block
    elif heap.is_running:
        large = <LargeBlock*> malloc(sizeof(LargeBlock) + size)
        if large != NULL:
            large.before, large.after = &heap.large, heap.large.after
        return link_block(large)
    if head.top + size > top_max:
        return NULL
    if head.top + size > heap.size and not resize_heap(heap, with_spare(head.top + size)):
        return NULL
    head.top += size
    return <char*> head + head.top - size


cdef inline void free_block(Heap* heap, void* block, size_t size) noexcept nogil:
    if size <= SMALL_BYTES_MAX:
        (<void**> block)[0] = heap.head.unused[(size + 7) // 8]
        heap.head.unused[(size + 7) // 8] = block
    elif is_from_malloc(heap, block):
        free(unlink_block(<LargeBlock*> block - 1))
    else:
        (<FreeBlock*> block)[0] = FreeBlock(<FreeBlock*> heap.head.unused[0], size)
        heap.head.unused[0] = block


cdef void* allocate_in_heap(
    void* context, void* old, size_t old_size, size_t size
) noexcept nogil:
    cdef Bounds* bounds = <Bounds*> context
    cdef bint may_refuse = bounds.strict and size > old_size
    cdef void* block = NULL
    cdef size_t top_max
    note_allocation(&bounds.heap.strings, old, old_size)
    if may_refuse and bounds.used + (size - old_size) > bounds.most:
        return NULL
    if size > SMALL_BYTES_MAX and is_from_malloc(&bounds.heap, old):
        block = link_block(<LargeBlock*> realloc(<LargeBlock*> old - 1, sizeof(LargeBlock) + size))
        old = NULL
    elif size:
        # A free block serves only its own size, so the heap needs a limit of its own.
        top_max = with_spare(bounds.most) if may_refuse else <size_t> -1
        block = take_block(&bounds.heap, size, top_max)
    if size and block == NULL:
        return NULL
    if old != NULL:
        if size:
            memcpy(block, old, min(size, old_size))
        free_block(&bounds.heap, old, old_size)
    bounds.used += size - old_size
    return block


cdef bytes extent_of(HeapHead* head, size_t offset, size_t size):
    cdef Extent extent = Extent(offset, size)
    return (<char*> &extent)[:sizeof(Extent)] + (<char*> head)[offset:offset + size]


cdef bytearray give_up_free_blocks(HeapHead* head):
    """Empty the lists of free blocks. Return a flag for each word of the heap: 1 if it was free."""
    cdef bytearray is_free = bytearray(head.top // 8)
    cdef char* flags = is_free
    cdef FreeBlock* block
    cdef size_t words
    for words in range(SMALL_BYTES_MAX // 8 + 1):
        block = <FreeBlock*> head.unused[words]
        head.unused[words] = NULL
        while block != NULL:
            memset(flags + (<char*> block - <char*> head) // 8, 1, words or (block.size + 7) // 8)
            block = block.next
    return is_free


cdef bytes image_in_use(HeapHead* head):
    """Give up the free blocks, and return an image of the others."""
    cdef bytearray is_free = give_up_free_blocks(head)
    cdef bytes gap = b"\1" * SKIPPED_WORDS_MIN
    cdef Py_ssize_t start = 0, end
    is_free += gap
    extents = []
    while start >= 0:
        end = is_free.find(gap, start)
        extents.append(extent_of(head, 8 * start, 8 * (end - start)))
        start = is_free.find(0, end)
    return b"".join(extents)


cdef int restore_heap(Heap* heap, bytes image) except -1:
    cdef const char* at = PyBytes_AS_STRING(image)
    cdef const char* end = at + PyBytes_GET_SIZE(image)
    cdef size_t top = (<HeapHead*> (at + sizeof(Extent))).top
    cdef Extent* extent
    clear_heap(heap)
    if not resize_heap(heap, max(heap.size, top)):
        raise MemoryError("no memory for an interpreter of scripts")
    while at < end:
        extent = <Extent*> at
        at += sizeof(Extent)
        memcpy(<char*> heap.head + extent.offset, at, extent.size)
        at += extent.size
    heap.is_running = False
    return 0
