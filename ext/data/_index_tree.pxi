# A B+ tree of pages. Included by _index.pyx.
#
# A leaf's page has entries. An inner node's page has the *separators* between its children: for
# each child but the first, a short text that is above all earlier entries, and above none of its
# own. Nodes count their entries, so a query turns its bounds into *ranks*, and works with those.
#
# A node that loses entries shrinks, and goes with the last one. Nodes are never joined.

cdef enum:
    LEAF_BYTES_MAX = 1024  # a page is searched from its start
    SEPARATORS_MAX = 32

cdef enum Insertion:
    WAS_THERE
    IS_INSIDE
    IS_LAST  # in its leaf


cdef struct Ranks:
    Py_ssize_t low, high


cdef void free_node(Node *node) noexcept:
    cdef Py_ssize_t child
    if node.children != NULL:
        for child in range(node.length + 1):
            free_node(node.children + child)
    PyMem_RawFree(node.children)
    PyMem_RawFree(node.page)
    PyMem_RawFree(node.terms)
    memset(node, 0, sizeof(Node))


cdef inline void recount(Node *node, Py_ssize_t difference) noexcept:
    node.count += difference
    if node.terms != NULL:
        PyMem_RawFree(node.terms)
        node.terms = NULL


cdef inline Py_ssize_t child_for(const Node *node, Text entry) noexcept:
    cdef Place place = seek(node, entry)
    return place.number + place.is_equal


cdef inline Py_ssize_t count_in(const Node *nodes, Py_ssize_t length) noexcept:
    cdef Py_ssize_t at, count = 0
    for at in range(length):
        count += nodes[at].count
    return count


cdef Py_ssize_t rank_of(const Node *node, Text entry) noexcept:
    """How many entries are below this one."""
    cdef Py_ssize_t rank = 0, child
    while node.children != NULL:
        child = child_for(node, entry)
        rank += count_in(node.children, child)
        node = node.children + child
    return rank + seek(node, entry).number


cdef Ranks ranks_of(const Node *node, Text first, Text end) noexcept:
    """The ranks of a range. Most are narrow, so one search serves both ends for most of the way."""
    cdef Py_ssize_t rank = 0, shared = shared_size(first, end)
    cdef Place place
    if not is_below(first, end):
        return Ranks(0, 0)
    while True:
        place = seek(node, first)
        # If the next record leaves `first` before `end` does, it is above both.
        if place.offset < node.size and place.shared_after >= shared:
            break
        if node.children == NULL:
            return Ranks(rank + place.number, rank + place.number)
        rank += count_in(node.children, place.number)
        node = node.children + place.number
    cdef Py_ssize_t low = place.number if node.children == NULL else rank_of(node, first)
    return Ranks(rank + low, rank + rank_of(node, end))


cdef bint has_entry(const Node *node, Text entry) noexcept:
    while node.children != NULL:
        node = node.children + child_for(node, entry)
    return seek(node, entry).is_equal


cdef int collect(const Node *node, Py_ssize_t low, Py_ssize_t high, list found) except -1:
    """Append the entries with the ranks from `low` up to `high`, which may lie outside the node."""
    cdef Reading reading
    cdef Text entry
    cdef const Node *child = node.children
    low, high = max(low, 0), min(high, node.count)
    if child == NULL:
        begin_reading(&reading, node, low)
        for _ in range(low, high):
            entry = read_next(&reading)
            found.append(PyBytes_FromStringAndSize(<const char *>entry.data, entry.size))
        return 0
    while high > 0:
        if low < child.count:
            collect(child, low, high, found)
        low, high = low - child.count, high - child.count
        child += 1
    return 0


cdef inline bint is_too_large(const Node *node) noexcept:
    if node.children != NULL:
        return node.length > SEPARATORS_MAX
    return node.size > LEAF_BYTES_MAX and node.length > 1


cdef int split_child(Node *parent, Py_ssize_t number, int insertion) except -1:
    """Move the upper part of a child into a new one behind it."""
    parent.children = <Node *>resized(parent.children, (parent.length + 2) * sizeof(Node))
    cdef Node *left = parent.children + number
    cdef Node right
    cdef Reading reading
    cdef bint is_leaf = left.children == NULL
    # Entries that come in order, such as times, leave full pages behind.
    cdef Py_ssize_t kept = left.length - 1 if is_leaf and insertion == IS_LAST else left.length // 2

    begin_reading(&reading, left, kept)
    cdef Py_ssize_t kept_size = reading.at - left.page
    cdef Text separator = read_next(&reading)
    cdef Py_ssize_t moved_size = left.page + left.size - reading.at
    memset(&right, 0, sizeof(Node))
    put_record(&right, Place(0, 0, 0, 0, False), separator)
    memcpy(splice(&right, right.size, right.size, moved_size), reading.at, moved_size)
    right.count = right.length = left.length - kept

    if is_leaf:
        separator.size = reading.shared + 1
    else:
        right.children = <Node *>resized(NULL, right.length * sizeof(Node))
        memcpy(right.children, left.children + kept + 1, right.length * sizeof(Node))
        right.count = count_in(right.children, right.length)
        drop_record(&right, 0, separator)

    put_record(parent, seek(parent, separator), separator)
    memmove(left + 2, left + 1, (parent.length - 1 - number) * sizeof(Node))
    left[1] = right
    left.length = kept
    recount(left, -right.count)
    splice(left, kept_size, left.size, 0)
    return 0


cdef int insert_below(Node *node, Text entry) except -1:
    cdef Place place = seek(node, entry)
    cdef Py_ssize_t child = place.number + place.is_equal
    cdef int insertion = WAS_THERE
    if node.children != NULL:
        insertion = insert_below(node.children + child, entry)
    elif not place.is_equal:
        insertion = IS_LAST if place.offset == node.size else IS_INSIDE
        put_record(node, place, entry)
    if insertion != WAS_THERE:
        recount(node, 1)
        if node.children != NULL and is_too_large(node.children + child):
            split_child(node, child, insertion)
    return insertion


cdef bint insert(Node *root, Text entry) except -1:
    """Add an entry, and return whether it is new."""
    cdef int insertion = insert_below(root, entry)
    cdef Node *child
    if is_too_large(root):
        child = <Node *>resized(NULL, sizeof(Node))
        child[0] = root[0]
        root[0] = Node(NULL, 0, 0, child.count, child, NULL)
        split_child(root, 0, insertion)
    return insertion != WAS_THERE


cdef int append(Node *root, Text entry, Text last) except -1:
    """Add an entry that is above all others, of which `last` is the highest."""
    cdef Node *node = root
    cdef Py_ssize_t shared = shared_size(entry, last), size = entry.size - shared
    while node.children != NULL:
        node = node.children + node.length
    if node.size + head_size(shared, size) + size > LEAF_BYTES_MAX:
        return insert(root, entry)

    put_record(node, Place(node.size, node.length, shared, 0, False), entry)
    while root != node:
        recount(root, 1)
        root = root.children + root.length
    recount(node, 1)
    return 0


cdef int drop_child(Node *parent, Py_ssize_t number) except -1:
    """Remove an empty child, which is not the only one."""
    cdef Reading reading
    cdef Node *child = parent.children + number
    begin_reading(&reading, parent, max(number - 1, 0))
    cdef Py_ssize_t offset = reading.at - parent.page
    free_node(child)
    memmove(child, child + 1, (parent.length - number) * sizeof(Node))
    return drop_record(parent, offset, read_next(&reading))


cdef bint remove(Node *node, Text entry) except -1:
    """Remove an entry, and return whether it was there."""
    cdef Place place = seek(node, entry)
    cdef Py_ssize_t child = place.number + place.is_equal
    if node.children == NULL:
        if not place.is_equal:
            return False
        drop_record(node, place.offset, entry)
    elif not remove(node.children + child, entry):
        return False

    recount(node, -1)
    if node.count == 0:
        free_node(node)
    elif node.children != NULL and node.children[child].count == 0:
        drop_child(node, child)
    return True
