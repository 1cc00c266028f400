# Hears of each change to a container that has a home or a log.
# Included by _keyspace.pyx. Uses its parts adoption, data, finder, homes, journal, logs, tracker,
# values.
#
# Reads are Python's own, so C code sees exactly what a handler sees. Changes pass here first: a
# dict's through a watcher of CPython, and a list's through its methods (_keyspace_lists.pxi).
#
# The container's chain of homes says whose change it is:
#
#     the chain leads to                  the change is
#     a value that a handler has fetched  logged, and reviewed when the handler ends
#     a value that a command has saved    logged; the containers that it adds are adopted
#     another key, in a command           made; the same
#     another key, in the program's code  kept out of the data: the program has held on to a record
#     nothing                             made, and the container loses its home
#
# The hole is C code that changes a list behind its class. _keyspace_heaps.pxi closes it for
# `heapq`, and _keyspace_audit.pxi reports any other library that does so.

cdef extern from "Python.h":
    ctypedef enum PyDict_WatchEvent:
        PyDict_EVENT_ADDED, PyDict_EVENT_MODIFIED, PyDict_EVENT_DELETED
        PyDict_EVENT_CLONED, PyDict_EVENT_CLEARED, PyDict_EVENT_DEALLOCATED
    ctypedef int (*PyDict_WatchCallback)(
        PyDict_WatchEvent, PyObject*, PyObject*, PyObject*
    ) noexcept
    int PyDict_AddWatcher(PyDict_WatchCallback callback) except -1


cdef inline Home* highest_of(Home* home) noexcept:
    """Climb to the first container that has a log, or as far as the homes lead."""
    cdef Home* above
    for _ in range(CLIMBED_MAX):
        if home.log != NULL or (above := home_above(home)) == NULL:
            break
        home = above
    return home


cdef Log log_below(object container, Home* home):
    """The log of a container, if one above it has a log. Those in between get logs too."""
    if home.log != NULL:
        return <Log> home.log
    cdef Log above = log_below(<object> home.parent, home_above(home))
    return above.journal.begin_log(container, above)


cdef Journal journal_of_command(object container, Home* highest):
    """Prepare for a change that no run has to do with. Returns None unless a command makes it."""
    cdef KeyTracker tracker = (<Keyspace> highest.parent).tracker if is_at_key(highest) else None
    if tracker is not None and tracker.runs_command():
        return tracker.journal
    if tracker is not None and tracker.runs_program():
        evict(container)
    disown_upwards(container)
    return None


cdef int evict(object container) except -1:
    """Leave a container to the program that is changing it, and store a copy in its place.

    The program may have reached it through a larger one, which then goes too.
    """
    cdef Home* home = home_of(container)
    cdef Adoption adoption = Adoption.__new__(Adoption)
    cdef PyObject* holder = NULL
    held = place = None
    while True:
        if home == NULL or (home_above(home) == NULL and not is_at_key(home)):
            return 0
        if is_at_key(home):
            follow_swaps(container, home)
        if (found := (<Finder> Finder.__new__(Finder)).place_of(container, home)) is _nothing:
            return 0  # it has left the data
        if held is None or refs_of(<PyObject*> container) > 2:  # its parent's, and our variable
            held, holder, place = container, home.parent, found
        if is_at_key(home):
            break
        container = <object> home.parent
        home = home_of(container)

    parent = <object> holder
    adoption.is_new = True  # since we hold it, it is copied
    if PyDict_Check(parent):
        adoption.at_key(parent, place)
    else:
        adoption.in_range(parent, place, place + 1, depth_inside(parent))
    disown(held)
    return adoption.end()


cdef int follow_swaps(object container, Home* home) except -1:
    """SWAPDB moves all values to another keyspace, without visiting them."""
    store = (<Keyspace> home.parent).tracker.store
    key = <object> <PyObject*> home.place
    for database in () if store is None else store.databases.all():
        if PyDict_GetItemWithError(database.data, key) == <PyObject*> container:
            follow_to_key(database.data, key, container)
    return 0


# Dicts

cdef int before_dict_change(
    PyDict_WatchEvent event, PyObject* entries, PyObject* key, PyObject* value
) noexcept:
    cdef Home* home = entry_at(entries)
    if event == PyDict_EVENT_DEALLOCATED:
        remove_entry(entries)
    elif home != NULL and not home.is_muted:
        follow_dict(event, <object> entries, home, key, value)
    return 0


cdef void follow_dict(
    PyDict_WatchEvent event, object entries, Home* home, PyObject* key, PyObject* value
) noexcept:
    cdef Home* highest = highest_of(home)
    cdef Journal journal = None if highest.log == NULL else (<Log> highest.log).journal
    cdef DictLog log
    try:
        if event == PyDict_EVENT_MODIFIED and _raw_count[0] and is_decoding(entries, key, value):
            return
        if journal is not None:
            log = <DictLog> log_below(entries, home)
            log.note(event, key)
            if log.is_fetched or home.parent == NULL:
                return
        elif (journal := journal_of_command(entries, highest)) is None:
            return

        # A watcher must not replace the value, so its adoption has to wait.
        if event == PyDict_EVENT_CLONED:
            for name in dict.keys(<object> key):
                journal.expect(entries, name)
        elif value != NULL and not is_scalar(value):
            journal.expect(entries, <object> key)
    except BaseException as error:  # Python would only print it, and make the change
        if journal is None:
            raise
        journal.failure = error


cdef bint is_decoding(object entries, PyObject* key, PyObject* value) except -1:
    """Whether a raw text is being replaced by its str, which only some nodes have to do."""
    cdef PyObject* old = PyDict_GetItemWithError(entries, <object> key)
    return is_raw(old) and kind_of(value) == &PyUnicode_Type and <object> old == <object> value


cdef int _watcher = PyDict_AddWatcher(before_dict_change)


# Lists

cdef int change(object items, Py_ssize_t at, Py_ssize_t count, object added) except -1:
    """Replace `count` elements of a list in any form. `added` is a list or tuple."""
    cdef Home* home = entry_at(<PyObject*> items)
    cdef Home* highest = NULL if home == NULL else highest_of(home)
    cdef Py_ssize_t stop = at + len(added)
    cdef bint is_by_command = False
    cdef ListLog log
    cdef Adoption adoption
    if home != NULL and highest.log != NULL:
        log = <ListLog> log_below(items, home)
        if log.journal.audit is not None:
            log.journal.audit.follow(items, at, count, added)
        log.note_splice(at, count, stop - at)
        is_by_command = not log.is_fetched and home.parent != NULL
    elif home != NULL:
        is_by_command = journal_of_command(items, highest) is not None

    splice(items, at, count, added)
    if is_by_command and has_container(added):
        adoption = Adoption.__new__(Adoption)
        adoption.in_range(items, at, stop, depth_inside(items))
        adoption.end()
    return 0
