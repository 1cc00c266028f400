# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Prefetch keys before their handlers run, so that the handlers find them in the CPU cache.

In a large keyspace, a lookup has four cache misses in a row, which is most of the cost of a short
handler. Interleaved lookups overlap those misses (`dict_ahead.h`). The results are discarded.

If the dict layout is unknown, we do ordinary lookups back to back. The processor then overlaps them
by itself, though less well.
"""

from cpython.dict cimport PyDict_GetItemWithError, PyDict_Size
from cpython.list cimport PyList_GET_ITEM, PyList_GET_SIZE
from cpython.object cimport PyObject
from cpython.unicode cimport PyUnicode_GET_LENGTH, PyUnicode_READ_CHAR

cdef extern from "Python.h":
    Py_ssize_t touch "Py_REFCNT"(PyObject* value)  # loads its cache line; the count is ignored

cdef extern from "dict_ahead.h":
    bint dict_layout_check()
    enum: WARM_MAX "AHEAD_MAX"
    void dict_ahead(
        PyObject* data, PyObject** keys, PyObject** found, int count, bint replaced
    ) noexcept

cdef enum:
    WARM_MIN = 3  # fewer are not worth it
    FIELDS_MIN = 512  # smaller hashes fit in the cache anyway
    LOWER_CASE = 32  # the bit of an ASCII letter


cdef struct Sought:  # what the next commands will look up; all references are borrowed
    int count
    PyObject* keys[WARM_MAX]  # exact str, already hashed
    PyObject* fields[WARM_MAX]  # exact str; NULL where a command names no field of a hash
    PyObject* found[WARM_MAX]  # their values, or NULL if missing or unknown


AT_ONCE_MAX = WARM_MAX  # keys that are looked up side by side
cdef Py_ssize_t _warmth = 0  # a sink that keeps the compiler from removing the loads below
cdef bint _layout_holds = False  # set below, once


cdef int find(data, Sought* sought, bint replaced, DeadlineTable deadlines=None) except -1:
    """Prefetch keys with their deadlines and values, and then the fields of large hashes.

    With `replaced`, also prefetch what freeing the values will touch.
    """
    cdef int done = 0
    if sought.count < WARM_MIN or not isinstance(data, dict):
        return 0
    if deadlines is not None:
        deadlines.prefetch(sought.keys, sought.count)
    if not _layout_holds:
        return look_up(<dict> data, sought)
    dict_ahead(<PyObject*> data, sought.keys, sought.found, sought.count, replaced)
    while done < sought.count:
        if is_large_hash(sought.found[done], sought.fields[done]):
            done = find_fields(sought, done, replaced)
        else:
            done += 1
    return 0


cdef int look_up(dict data, const Sought* sought) except -1:
    """The slow way. It keeps no values, as another key's __eq__ could free one."""
    global _warmth
    cdef int position
    cdef Py_ssize_t sum = 0
    cdef PyObject* value
    try:
        for position in range(sought.count):
            value = PyDict_GetItemWithError(data, <object> sought.keys[position])
            if value != NULL:
                sum += touch(value)
    except Exception:  # from another key's __eq__; the handler will get it, too
        pass
    _warmth += sum
    return 0


cdef bint is_large_hash(PyObject* value, PyObject* field) noexcept:
    if value == NULL or field == NULL:
        return False
    return type(<object> value) is dict and PyDict_Size(<object> value) >= FIELDS_MIN


cdef int find_fields(const Sought* sought, int done, bint replaced) except -1:
    """Prefetch fields for the commands from `done` on that share a hash; return their end."""
    cdef Sought fields
    cdef PyObject* of = sought.found[done]
    fields.count = 0
    while done < sought.count and sought.found[done] == of and sought.fields[done] != NULL:
        hash(<object> sought.fields[done])
        fields.keys[fields.count] = sought.fields[done]
        fields.count += 1
        done += 1
    dict_ahead(of, fields.keys, fields.found, fields.count, replaced)
    return done


cdef int seek(words, Sought* sought) except -1:
    """Note what a command will look for."""
    cdef PyObject* key = text_of(words, 3 if is_for_scripts(words) else 1)
    if key == NULL:
        return 0
    hash(<object> key)
    sought.keys[sought.count] = key
    sought.fields[sought.count] = text_of(words, 2) if is_for_hashes(words) else NULL
    sought.found[sought.count] = NULL
    sought.count += 1
    return 0


cdef PyObject* text_of(words, Py_ssize_t place) noexcept:
    """The word at `place` if it is an exact str, whose hashing runs no user code; else NULL."""
    cdef PyObject* word
    if isinstance(words, list) and place < PyList_GET_SIZE(words):
        word = PyList_GET_ITEM(words, place)
        if type(<object> word) is str:
            return word
    return NULL


cdef bint is_for_hashes(words) noexcept:
    """Whether the name starts with H, like Redis' hash commands. Others have no field."""
    cdef PyObject* name = text_of(words, 0)
    return name != NULL and PyUnicode_GET_LENGTH(<object> name) and (
        <int> PyUnicode_READ_CHAR(<object> name, 0) in (c"h", c"H")
    )


cdef bint is_for_scripts(words) noexcept:
    """Whether the name starts like EVAL or FCALL, whose keys follow a script and a count."""
    cdef PyObject* name = text_of(words, 0)
    cdef int first, second
    if name == NULL or PyUnicode_GET_LENGTH(<object> name) < 2:
        return False
    first = <int> PyUnicode_READ_CHAR(<object> name, 0) | LOWER_CASE
    second = <int> PyUnicode_READ_CHAR(<object> name, 1) | LOWER_CASE
    return (first == c"e" and second == c"v") or (first == c"f" and second == c"c")


cpdef Py_ssize_t warm_reads(
    data, list reads, Py_ssize_t start, DeadlineTable deadlines=None
) except -1:
    """Prefetch for the words of some reads from `start` on, and return how many were covered."""
    cdef Sought sought
    cdef Py_ssize_t position, count = min(WARM_MAX, len(reads) - start)
    if start < 0 or count < 0:
        raise IndexError(f"no read {start} among {len(reads)}")
    if count < WARM_MIN:
        return count
    sought.count = 0
    for position in range(start, start + count):
        seek(<object> PyList_GET_ITEM(reads, position), &sought)
    find(data, &sought, False, deadlines)
    return count


cpdef warm_entry(data, list commands, DeadlineTable deadlines=None):
    """Prefetch for some (target, words) commands of an entry."""
    cdef Sought sought
    cdef Py_ssize_t position
    cdef tuple command
    sought.count = 0
    for position in range(len(commands)):
        command = <tuple?> <object> PyList_GET_ITEM(commands, position)
        seek(command[1], &sought)
        if sought.count == WARM_MAX:
            find(data, &sought, True, deadlines)
            sought.count = 0
    find(data, &sought, True, deadlines)


def warm_names(data, names, /):
    """Prefetch for some keys that are about to be set."""
    cdef Sought sought
    if not _layout_holds:
        return
    cdef list held = list(names)
    sought.count = 0
    for name in held:
        if type(name) is not str:
            continue
        hash(name)
        sought.keys[sought.count] = <PyObject*> name
        sought.fields[sought.count] = sought.found[sought.count] = NULL
        sought.count += 1
        if sought.count == WARM_MAX:
            find(data, &sought, True)
            sought.count = 0
    find(data, &sought, True)


def find_ahead(dict data not None, list texts not None):
    """Return the values in `data` of up to 16 exact str keys. Raises ValueError for other keys.

    Only hashes are compared, so b"k" may be mistaken for "k". None means missing or not found.
    """
    cdef PyObject* keys[WARM_MAX]
    cdef PyObject* found[WARM_MAX]
    cdef int position, count = <int> min(len(texts), WARM_MAX + 1)
    cdef list values = [None] * count  # first, since allocating may run a finalizer
    if count > WARM_MAX:
        raise ValueError(f"more than {WARM_MAX} keys")
    for position in range(count):
        if type(texts[position]) is not str:
            raise ValueError(f"not a str: {texts[position]!r}")
        hash(texts[position])
        keys[position] = PyList_GET_ITEM(texts, position)
        found[position] = NULL
    dict_ahead(<PyObject*> data, keys, found, count, True)
    for position in range(count):
        if found[position] != NULL:
            values[position] = <object> found[position]
    return values


cdef bint check_layout() except -1:
    """Test the layout in dict_ahead.h by comparing its results with real lookups."""
    cdef Py_ssize_t keys = 0, hits = 0
    if not dict_layout_check():
        return False
    for size in (5, 150, 400):  # indices of one and of two bytes
        texts = {f"key {number}": object() for number in range(size)}
        del texts["key 3"]  # leaves a gap
        for data in (texts, {**texts, None: None}):
            for number in range(2 * size):
                text = f"key {number}"
                value = find_ahead(data, [text])[0]
                if value is not None:
                    hits += 1
                    if value is not data.get(text):
                        return False
            keys += len(texts)
    return 4 * hits > 3 * keys  # some keys need more probes than we try


layout_holds = check_layout()  # whether the fast path is used
_layout_holds = layout_holds
