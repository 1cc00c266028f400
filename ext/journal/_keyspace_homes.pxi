# Knows where each container is that a handler can reach.
# Included by _keyspace.pyx. Uses its parts data, growing_values, guard, values.
#
# The barrier is told which dict or list changes, but not where that is. The digest needs the place,
# or nodes that book different seats would agree. So does the limit on depth, and so does telling a
# stored record from a removed one. Each such container therefore has a *home*:
#
#     node.data["users"]["ann"]["tags"]      parent       place
#                                  ▲         Ann's dict   "tags"
#                          ▲                 the users    "ann"
#                 ▲                          the keyspace "users"
#
# One rule holds between runs: if a container has a home, it holds only storable values, and each
# container in it has its home there. A container that may break the rule is *disowned*, and is
# adopted again when a handler next fetches its key (_keyspace_adoption.pxi).
#
# Otherwise a home is only a claim, which nobody withdraws when the container leaves. Its parent may
# be gone, so it is looked up in the table before it is used (_keyspace_finder.pxi).
#
# A tuple has no home, and its containers share its place. A set or sorted set is listed under its
# dict.

from libc.stdint cimport uint8_t, uint32_t

cdef extern from "homes.h":
    ctypedef struct Home:
        PyObject* parent  # NULL if it has only a log; a keyspace is its own parent
        size_t place  # a key that we own, or twice a hint plus 1
        PyObject* log  # its newest log in the open run, or NULL
        uint32_t shift  # of a list: a part's hint less this is about its index
        uint8_t depth  # it is known to fit inside so many containers
        uint8_t ordinal  # tells the containers in one tuple apart
        bint is_muted  # we are changing it ourselves
    Home* entry_at(PyObject* container) noexcept
    Home* add_entry(PyObject* container) except NULL
    void remove_entry(PyObject* container) noexcept
    object new_guarded_method(object plain, object noting)
    void concat_in_place(object kind) noexcept
    void remove_entries_of(object kind) noexcept

cdef extern from "Python.h":
    int PyDict_Watch(int watcher, object entries) except -1
    int PyDict_Unwatch(int watcher, object entries) except -1

cdef enum:
    CLIMBED_MAX = 1 << 16  # outdated claims could form a cycle


cdef inline object address_of(object value):
    """An object's identity as a dict's key. Its low bits, which are 0, would cause collisions."""
    return <size_t> <void*> value >> 4


cdef inline object listed_as(object container):
    if PyDict_Check(container) or PyList_Check(container):
        return container
    members = dict_of(<PyObject*> container)
    return container if members is None else members


cdef inline Home* entry_of(object container) except? NULL:
    listed = listed_as(container)
    return entry_at(<PyObject*> listed)


cdef inline Home* home_of(object container) except? NULL:
    cdef Home* home = entry_of(container)
    return home if home != NULL and home.parent != NULL else NULL


cdef inline bint has_homes(object value) except -1:
    """Whether a key's value may have been adopted."""
    return type(value) is tuple or (not is_scalar(<PyObject*> value) and home_of(value) != NULL)


cdef inline Home* home_above(Home* home) noexcept:
    """The entry of a container's parent, or NULL if that is gone or is a keyspace."""
    cdef Home* above = NULL if home.parent == NULL else entry_at(home.parent)
    return NULL if above == NULL or above.parent == home.parent else above


cdef inline bint is_at_key(Home* home) noexcept:
    """Whether a container's parent is a keyspace that still exists."""
    cdef Home* above = NULL if home.parent == NULL else entry_at(home.parent)
    return above != NULL and above.parent == home.parent


cdef Home* enter_container(object container) except NULL:
    """A container's entry, which is added if need be. From then on, the barrier hears of it."""
    listed = listed_as(container)
    cdef Home* home = entry_at(<PyObject*> listed)
    if home != NULL:
        return home
    if PyDict_Check(listed):
        PyDict_Watch(_watcher, listed)
    return add_entry(<PyObject*> listed)


cdef int enter_keyspace(Keyspace data) except -1:
    if entry_at(<PyObject*> data) == NULL:
        add_entry(<PyObject*> data).parent = <PyObject*> data
    return 0


cdef inline int release(object listed, Home* home) except -1:
    """Remove an entry that has neither a home nor a log any more."""
    if home.parent == NULL and home.log == NULL:
        remove_entry(<PyObject*> listed)
        if PyDict_Check(listed):
            PyDict_Unwatch(_watcher, listed)
    return 0


cdef inline void set_place(Home* home, object parent, size_t place) noexcept:
    """`place` is a key's address, or the result of `hint_for`."""
    cdef size_t old = home.place
    if not place & 1:
        add_ref(<PyObject*> place)
    home.parent, home.place = <PyObject*> parent, place
    if old and not old & 1:
        drop_ref(<PyObject*> old)


cdef inline size_t hint_for(object items, Py_ssize_t at) noexcept:
    cdef Home* home = entry_at(<PyObject*> items)
    return <size_t> <uint32_t> (at + (0 if home == NULL else home.shift)) << 1 | 1


cdef int disown(object container) except -1:
    """Take away the home of a container that nothing with a home holds."""
    cdef Home* home = home_of(container)
    if home != NULL:
        home.parent = NULL
        release(listed_as(container), home)
    return 0


cdef int disown_upwards(object container) except -1:
    """Take away the homes of a container and of all that hold it."""
    cdef Home* home = home_of(container)
    while home != NULL:
        parent = None if home_above(home) == NULL else <object> home.parent
        disown(container)
        container = parent
        home = NULL if parent is None else home_of(parent)
    return 0


cdef inline int follow_to_key(Keyspace data, object key, object value) except -1:
    """A command has moved a value, as RENAME does. Only `evict` needs to know before a fetch."""
    cdef Home* home = entry_at(<PyObject*> value)
    if home != NULL and is_at_key(home):
        enter_keyspace(data)
        key = plain_name(key)
        set_place(home, data, <size_t> <PyObject*> key)
    return 0


cdef inline void mute(object container, bint is_muted) noexcept:
    cdef Home* home = entry_at(<PyObject*> container)
    if home != NULL:
        home.is_muted = is_muted


cdef int point_to(object value, object items, size_t place, bint takes_over) except -1:
    """Give a place in a list to the containers in a value that claim it, or else to all of them."""
    cdef Home* home
    if type(value) is tuple:
        for part in <tuple> value:
            point_to(part, items, place, takes_over)
    elif not is_scalar(<PyObject*> value) and (home := home_of(value)) != NULL:
        if takes_over or home.parent == <PyObject*> items:
            set_place(home, items, place)
    return 0


cdef inline bint is_sequence(object container) except -1:
    return PyList_Check(container) or isinstance(container, deque)
