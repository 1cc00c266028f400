# Finds the containers that are stored in more than one place. Included by _snapshot.pyx.
#
# `_store.aliases` explains why. A container with a single reference is in one place, so
# the search remembers only the few others, and writes to no memory of the rest.

cdef struct Step:  # from a container to one of its parts
    PyObject* key  # NULL in a list or tuple
    Py_ssize_t index


cdef struct AliasSearch:
    PyObject* origins  # a dict: a container's address -> the path at which we first met it
    PyObject* aliases  # the list of results
    int depth  # the last step of the current path
    Step steps[TAGGED_NESTING_MAX + 1]


def find_aliases(data, /):
    """Return [origin, alias] for each further place of a container in the dict `data`.

    Both are paths: lists of keys and indexes. No path leads through an alias.
    """
    cdef PyObject* key
    cdef PyObject* value
    cdef Py_ssize_t place = 0
    cdef dict origins = {}
    cdef list aliases = []
    cdef AliasSearch search
    if not PyDict_Check(data):
        raise TypeError("data must be a dict")

    # A key's own hash must be the origin, since only there does a snapshot hold field deadlines.
    while dict_next(<PyObject*> data, &place, &key, &value):
        if refs_of(value) > 1 and is_mutable(value):
            origins.setdefault(<size_t> value, [<object> key])

    search.origins = <PyObject*> origins
    search.aliases = <PyObject*> aliases
    search.depth = -1
    search_parts(<PyObject*> data, &search)
    return aliases


cdef inline bint is_mutable(PyObject* value) noexcept:
    cdef PyTypeObject* kind = kind_of(value)
    if is_leaf(value) or kind == packed_kind:
        return False
    return (
        kind == &PyList_Type or is_any_dict(value) or PyType_IsSubtype(kind, deque_kind)
        or kind == layouts.set_kind or kind == layouts.sorted_set_kind
        or kind == layouts.stream_kind
    )


cdef int may_change(PyObject* value, void* unused) except -1:
    return is_mutable(value) or kind_of(value) == &PyTuple_Type


cdef int search_parts(PyObject* container, AliasSearch* search) except -1:
    cdef PyTypeObject* kind = kind_of(container)
    cdef PyObject* part
    cdef Py_ssize_t place = 0
    if search.depth >= TAGGED_NESTING_MAX:  # no snapshot can hold this value
        return 0
    search.depth += 1
    cdef Step* step = &search.steps[search.depth]
    step[0] = Step(NULL, 0)

    if is_any_dict(container):
        while dict_next(container, &place, &step.key, &part):
            search_part(part, search)
    elif kind == &PyList_Type or kind == &PyTuple_Type:
        visit_array(container, search_part, search)
    elif is_redis_list(container):
        visit_list(container, search_part, search_block, search)
    elif PyType_IsSubtype(kind, deque_kind):  # the layouts are unknown
        elements = list(<object> container)
        visit_array(<PyObject*> elements, search_part, search)
    search.depth -= 1
    return 0


cdef int search_part(PyObject* part, void* context) except -1:
    cdef AliasSearch* search = <AliasSearch*> context
    # A tuple of scalars is often a constant of the program, and sharing it is harmless.
    cdef bint matters = (
        visit_array(part, may_change, NULL) if kind_of(part) == &PyTuple_Type else is_mutable(part)
    )
    if matters and (refs_of(part) == 1 or not note_alias(part, search)):
        search_parts(part, search)
    search.steps[search.depth].index += 1
    return 0


cdef int search_block(PyObject* block, void* context) except -1:
    """Search a block of a LongList. A packed one shares nothing, but its elements have indexes."""
    cdef AliasSearch* search = <AliasSearch*> context
    if kind_of(block) == packed_kind:
        return add_block_length(block, &search.steps[search.depth].index)
    return visit_array(block, search_part, search)


cdef bint note_alias(PyObject* container, AliasSearch* search) except -1:
    """Record the current path as a container's origin or alias. Returns True for an alias."""
    cdef Step step
    cdef list path = []
    for step in search.steps[:search.depth + 1]:
        path.append(step.index if step.key == NULL else <object> step.key)

    origin = (<dict> search.origins).setdefault(<size_t> container, path)
    if origin == path:
        return False
    (<list> search.aliases).append([origin, path])
    return True
