# Finds and copies the lists and dicts that are in two places. Included by _keyspace.pyx.
#
# After `order["address"] = customer["address"]`, a change to one address would show in both, but
# not on a node that has loaded a snapshot since. A part with a single reference is certainly not
# shared, and any other is copied. Nodes may differ in the copies that they make, say because a
# thread holds a part, but their data are equal afterwards.


cdef struct Survey:
    Py_ssize_t values_left  # negative if the container has too many; then the rest means nothing
    bint has_shared
    bint has_enums
    bint has_unstorable


cdef Survey survey(object container, Py_ssize_t values_max) except *:
    """Look at all of a container, unless it has more than `values_max` values at all depths.

    Texts are not read, so that the limit bounds the time.
    """
    cdef Survey found = Survey(values_max, False, False, False)
    survey_container(container, 0, &found)
    return found


cdef int survey_container(object container, int depth, Survey* found) except -1:
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0
    cdef Py_ssize_t references = 1  # to an item that is not shared
    if depth >= NESTED_MAX:
        found.has_unstorable = True
        return 0
    found.values_left -= len(container)
    if found.values_left < 0:
        return 0
    if PyDict_Check(container):
        while found.values_left >= 0 and PyDict_Next(container, &at, &key, &item):
            if kind_of(key) != &PyUnicode_Type:
                survey_key(<object> key, found)
            if kind_of(item) != &PyUnicode_Type:
                survey_item(item, references, depth, found)
        return 0
    if not (PyList_Check(container) or PyTuple_Check(container)):
        if not isinstance(container, deque):
            return 0  # sets and streams hold no lists or dicts
        container = list(container)
        references += 1
    while found.values_left >= 0 and at < PySequence_Fast_GET_SIZE(container):
        item = PySequence_Fast_GET_ITEM(container, at)
        at += 1
        if kind_of(item) != &PyUnicode_Type:
            survey_item(item, references, depth, found)
    return 0


cdef int survey_key(object key, Survey* found) except -1:
    if is_key(key):
        return 0
    if is_key(plain_key(key)):
        found.has_enums = True
    else:
        found.has_unstorable = True
    return 0


cdef int survey_item(PyObject* item, Py_ssize_t references, int depth, Survey* found) except -1:
    cdef bint has_others = refs_of(item) > references
    value = <object> item
    cdef int kind = nature(value)
    if kind == HOLDER:
        if has_others or has_lifetimes(value):
            found.has_shared |= type(value) is not tuple or has_holder(value)
        survey_container(value, depth + 1, found)
    elif kind == WRONG and is_enum(value):
        found.has_enums = True
    elif kind == WRONG:
        found.has_unstorable = True
    return 0


cdef bint is_held_elsewhere(PyObject* value, Py_ssize_t references, list ignored_ids) except -1:
    """Whether a value has more than these references, and one for each of `ignored_ids`."""
    cdef Py_ssize_t others = refs_of(value) - references
    return others > 0 and others > ignored_ids.count(<size_t> value)


cdef int separate(
    Keyspace data, object key, StoredContainers stored, list ignored_ids, object copier
) except -1:
    """Replace the shared parts of the container at `key` with copies. It must have no cycle.

    This visits the entries that `stored` chooses, or all of them if that is None.
    """
    value = data.live(key)
    if type(value) is tuple:
        return data.put(key, copied(value, copier))
    return separate_parts(value, stored, ignored_ids, copier)


cdef int separate_parts(
    object container, StoredContainers stored, list ignored_ids, object copier
) except -1:
    cdef Py_ssize_t references = 2  # its place, and `part`
    if not isinstance(container, (dict, list, deque)):
        return 0
    parts = container
    if stored is None and isinstance(container, deque):  # whose middle is slow to reach
        parts = list(container)
        references += 1
    for place in places(parts) if stored is None else stored.chosen(parts):
        part = parts[place]
        if is_fixed(<PyObject*> part):
            continue
        if (
            is_held_elsewhere(<PyObject*> part, references, ignored_ids)
            or isinstance(part, tuple) or has_lifetimes(part)
        ):
            container[place] = copied(part, copier)
        else:
            separate_parts(part, stored, ignored_ids, copier)
    return 0


def separate_shared(Keyspace data not None, key, copier, /):
    """Copy the shared parts of a value that has no cycle. Returns whether there were any."""
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found == NULL or nature(<object> found) != HOLDER:  # a packed value shares nothing
        return False
    if not survey(<object> found, PY_SSIZE_T_MAX).has_shared:
        return False
    separate(data, key, None, [], copier)
    return True
