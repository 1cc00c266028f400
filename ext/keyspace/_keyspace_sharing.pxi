# Finds and copies the lists and dicts that are in two places. Included by _keyspace.pyx.
#
# After `order["address"] = customer["address"]`, a change to one address would show in both, but
# not on a node that has loaded a snapshot since. A part with a single reference is certainly not
# shared, and any other is copied. Nodes may differ in the copies that they make, say because a
# thread holds a part, but their data are equal afterwards.
#
# There are two passes. `survey` only reads, and reports whether a container has shared parts,
# members of enums or unstorable values. If some are shared, `separate` replaces them with copies.


cdef extern from "Python.h":  # for borrowed references; a survey runs after many commands
    Py_ssize_t entry_count "PyDict_GET_SIZE"(PyObject* entries)
    bint next_entry "PyDict_Next"(PyObject* entries, Py_ssize_t* at, PyObject** k, PyObject** v)
    Py_ssize_t item_count "PySequence_Fast_GET_SIZE"(PyObject* items)
    PyObject* item_at "PySequence_Fast_GET_ITEM"(PyObject* items, Py_ssize_t at)
    long long checked_long "PyLong_AsLongLongAndOverflow"(PyObject* number, int* overflow)
    PyTypeObject PyBool_Type


cdef struct Survey:
    Py_ssize_t length_max
    Py_ssize_t values_left  # negative if the container has too many; then the rest means nothing
    bint has_shared
    bint has_enums
    bint has_unstorable


cdef Survey survey(object container, Py_ssize_t values_max, Py_ssize_t length_max) except *:
    """Look at all of a container, unless it is too large.

    `values_max` counts the values at all depths, and `length_max` those in one list or dict. Texts
    are not read, so that the limits bound the time.
    """
    cdef Survey found = Survey(length_max, values_max, False, False, False)
    survey_container(container, 0, &found)
    return found


cdef inline bint may_enter(Survey* found, Py_ssize_t length, int depth) noexcept:
    """Charge a container's length to the survey's budget, and return whether to look inside."""
    if depth >= NESTED_MAX:
        found.has_unstorable = True
        return False
    found.values_left = found.values_left - length if length <= found.length_max else -1
    return found.values_left >= 0


cdef int survey_container(object container, int depth, Survey* found) except -1:
    if not may_enter(found, len(container), depth):
        return 0
    if PyDict_Check(container):
        survey_entries(<PyObject*> container, depth, found)
    elif PyList_Check(container) or PyTuple_Check(container):
        survey_items(<PyObject*> container, 1, depth, found)
    elif isinstance(container, deque):  # sets and streams hold no lists or dicts
        items = list_of(container)
        survey_items(<PyObject*> items, 2, depth, found)  # both the deque and `items` refer to each
    return 0


cdef int survey_entries(PyObject* entries, int depth, Survey* found) except -1:
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0, left = entry_count(entries)
    while left and found.values_left >= 0 and next_entry(entries, &at, &key, &item):
        left -= 1
        if kind_of(key) != &PyUnicode_Type and not is_short_int(key):
            survey_key(<object> key, found)
        survey_item(item, 1, depth, found)
    return 0


cdef int survey_items(PyObject* items, Py_ssize_t references, int depth, Survey* found) except -1:
    cdef Py_ssize_t at = 0
    while found.values_left >= 0 and at < item_count(items):
        survey_item(item_at(items, at), references, depth, found)
        at += 1
    return 0


cdef inline bint is_short_int(PyObject* value) noexcept:
    cdef int overflow = 1
    if kind_of(value) == &PyLong_Type:
        checked_long(value, &overflow)
    return not overflow


cdef int survey_key(object key, Survey* found) except -1:
    if is_tagged_key(key):
        return 0
    if is_tagged_key(plain_key(key)):
        found.has_enums = True
    else:
        found.has_unstorable = True
    return 0


cdef inline int survey_item(
    PyObject* item, Py_ssize_t references, int depth, Survey* found
) except -1:
    """Survey one element. It counts as shared if it has more than `references` references."""
    cdef PyTypeObject* kind = kind_of(item)
    if kind == &PyUnicode_Type or kind == &PyFloat_Type or kind == &PyBool_Type:
        return 0
    cdef bint has_others = refs_of(item) > references
    if kind == &PyDict_Type:
        found.has_shared |= has_others
        if may_enter(found, entry_count(item), depth + 1):
            survey_entries(item, depth + 1, found)
    elif kind == &PyList_Type:
        found.has_shared |= has_others
        if may_enter(found, item_count(item), depth + 1):
            survey_items(item, 1, depth + 1, found)
    elif not is_short_int(item):
        survey_other(<object> item, has_others, depth, found)
    return 0


cdef int survey_other(object value, bint has_others, int depth, Survey* found) except -1:
    """Survey an element of a less common type. `has_others` says that it has other references."""
    if is_tagged_scalar(value):
        return 0
    cdef int kind = category(value)
    if kind == CONTAINER:
        # A tuple of scalars cannot change, so sharing it is harmless. A nested hash whose fields
        # expire is always copied, since a snapshot would drop those deadlines too.
        if has_others or has_field_ttls(value):
            found.has_shared |= type(value) is not tuple or has_container(value)
        survey_container(value, depth + 1, found)
    elif kind == UNSTORABLE and is_enum(value):
        found.has_enums = True
    elif kind == UNSTORABLE:
        found.has_unstorable = True
    return 0


cdef bint is_held_elsewhere(PyObject* value, Py_ssize_t references, list ignored_ids) except -1:
    """Whether a value has more references than the caller can account for.

    Those are `references`, plus one for each time that its id is in `ignored_ids`.
    """
    cdef Py_ssize_t others = refs_of(value) - references
    return others > 0 and others > ignored_ids.count(<size_t> value)


cdef list separate(
    Keyspace data, object key, StoredContainers stored, list ignored_ids, object copier
):
    """Replace the shared parts of the container at `key` with copies. It must have no cycle.

    This visits the entries that `stored` chooses, or all of them if that is None. It returns the
    ids of the replaced parts that were mutable and had another reference.

    `ignored_ids` has the ids of the command's result and words, whose references are temporary.
    `copier` copies the types other than list, dict and tuple. A tuple is copied whole, since its
    parts cannot be replaced.
    """
    value = data.live(key)
    cdef list copied_ids = []
    if type(value) is tuple:
        data.put(key, copy_shared(data, value, copier))
    else:
        separate_parts(data, value, stored, ignored_ids, copier, copied_ids)
    return copied_ids


cdef int separate_parts(
    Keyspace data, object container, StoredContainers stored, list ignored_ids, object copier,
    list copied_ids,
) except -1:
    cdef Py_ssize_t references = 2  # the container's, and the variable `part`
    if not isinstance(container, (dict, list, deque)):
        return 0
    parts = container
    if stored is None and isinstance(container, deque):  # whose middle is slow to reach
        parts = list(container)
        references += 1

    for place in subscripts_of(parts) if stored is None else stored.chosen(parts):
        part = parts[place]
        if is_scalar(<PyObject*> part) or type(part) is bool or is_tagged_scalar(part):
            continue
        if isinstance(part, tuple) or has_field_ttls(part):
            container[place] = copy_shared(data, part, copier)
        elif is_held_elsewhere(<PyObject*> part, references, ignored_ids):
            if category(part) == CONTAINER:
                copied_ids.append(<size_t> <void*> part)
            container[place] = copy_shared(data, part, copier)
        else:
            separate_parts(data, part, stored, ignored_ids, copier, copied_ids)
    return 0


cdef object copy_shared(Keyspace data, object part, object copier):
    """Copy a part that has another reference, and warn if that is in the data too."""
    if type(part) is not tuple or has_container(part):
        data.tracker.stored.warn_if_stored_twice(data)
    return copied(part, copier)


cdef bint meets_part_again(object value, set met_ids, int depth, Py_ssize_t* values_left) except -1:
    """Whether a mutable part of a value is among `met_ids`, to which this adds all that it meets.

    This only leads to a warning, so it may give up when `values_left` is used up.
    """
    cdef bint has_met = False
    if is_scalar(<PyObject*> value) or category(value) != CONTAINER or depth >= NESTED_MAX:
        return False
    if type(value) is not tuple:
        if <size_t> <void*> value in met_ids:
            return True
        met_ids.add(<size_t> <void*> value)
    if not isinstance(value, (dict, list, tuple, deque)):
        return False
    for part in value.values() if PyDict_Check(value) else value:
        values_left[0] -= 1
        if values_left[0] < 0:
            break
        has_met |= meets_part_again(part, met_ids, depth + 1, values_left)
    return has_met


def separate_shared(Keyspace data not None, key, copier, /):
    """Copy the shared parts of a value that has no cycle. Returns whether there were any."""
    cdef PyObject* found = PyDict_GetItemWithError(data, key)
    if found == NULL or category(<object> found) != CONTAINER:  # a packed value shares nothing
        return False

    # A handler's own check misses a shared container that it has moved to another database.
    # `tracks_holds` is true from the level on at which we copy it here.
    cdef bint is_plain = kind_of(found) == &PyDict_Type or kind_of(found) == &PyList_Type
    if is_plain and refs_of(found) > 1 and data.tracker.stored.tracks_holds:
        data.put(key, copied(<object> found, copier))
        return True

    if not survey(<object> found, PY_SSIZE_T_MAX, PY_SSIZE_T_MAX).has_shared:
        return False
    separate(data, key, None, [], copier)
    return True
