# Finds and copies the lists and dicts that are in two places.
# Included by _keyspace.pyx. Uses its parts data, storable, survey, values, writing.
#
# After `order["address"] = customer["address"]`, a change to one address would show in both, but
# not on a node that has loaded a snapshot since. A part with a single reference is certainly not
# shared, and any other is copied. Nodes may differ in the copies that they make, say because a
# thread holds a part, but their data are equal afterwards.
#
# There are two passes. `survey` finds out whether a container has shared parts
# (_keyspace_survey.pxi). If so, `separate` replaces them with copies.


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
