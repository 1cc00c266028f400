# Digests and validates all of a large value.
# Included by _keyspace.pyx. Uses its parts data, digest, enums, values.
#
# The checks after a handler see only a few entries of a large container. A later log entry makes
# every node look at the rest; `_store.full_checks` applies it. The nodes also compare all their
# data in this way when their digests resume (`_server.digests.old_levels`).
#
# Unlike a command's digest, this one covers data of any age, which one node may have from the log
# and another from a snapshot. So it ignores what a snapshot or packing may change: the class of a
# list or dict, whether a value is a member of an enum, and how a text is split into characters.

cdef enum:
    BYTES_PER_VALUE = 128  # so many bytes of text take as long to digest as one more value


@cython.final
cdef class FullCheck:
    """Digests the value at a key, and replaces the members of enums in it.

    It gives up at a cycle or after `values_max` values. `digest` is then 0, and `values` is more
    than that limit. Both are the same on all nodes that have the same data.
    """

    cdef readonly u64 digest
    cdef readonly Py_ssize_t values
    cdef readonly bint has_unstorable
    cdef bint has_enums
    cdef Py_ssize_t values_max

    def __init__(self, Keyspace data not None, key, Py_ssize_t values_max, /):
        self.values_max = values_max
        self.digest = self.visit(data.get_unpacked(key), 0)
        if self.values > values_max:
            self.digest = 0
        elif self.has_enums and category(data.live(key)) == CONTAINER:
            replace_enums(data, key, None)

    cdef u64 visit(self, object value, int depth) except? 0:
        """Return a value's digest, and note its size and any enums or unstorable parts."""
        if is_latin1(<PyObject*> value) and PyUnicode_GET_LENGTH(value) < BYTES_PER_VALUE:
            return digest_value(value, WHOLE)
        cdef int kind = category(value)
        if kind == CONTAINER:
            return self.visit_container(value, depth)

        if kind == UNSTORABLE and is_enum(value):
            self.has_enums = True
            value = scalar_of(value)
        elif kind == UNSTORABLE and not is_tagged_scalar(value):
            self.has_unstorable = True
            value = rejoined(value) if type(value) is str else None
        if type(value) is str or type(value) is bytes or type(value) is RawText:
            self.values += len(value) // BYTES_PER_VALUE
        return digest_value(value, WHOLE) if self.values <= self.values_max else 0

    cdef u64 visit_container(self, object value, int depth) except? 0:
        cdef int form = form_of(value)
        cdef u64 state = IS_LIST
        # A cycle ends here. Using up the budget stops the outer loops too.
        if depth >= NESTED_MAX:
            self.has_unstorable = True
            self.values += self.values_max + 1
            return 0

        items = contents_of(value) if form == FORM_ITEMS or form == FORM_SCORES else value
        self.values += len(items)
        if self.values > self.values_max:
            return 0
        if PyDict_Check(items):
            return self.visit_entries(items, depth, form == FORM_SCORES)
        for item in items:
            state = mixed(state, self.visit(item, depth + 1))
            if self.values > self.values_max:
                break
        return state

    cdef u64 visit_entries(self, object entries, int depth, bint has_scores) except? 0:
        cdef Py_ssize_t at = 0
        cdef PyObject* key
        cdef PyObject* entry
        cdef u64 total = 0
        while self.values <= self.values_max and PyDict_Next(entries, &at, &key, &entry):
            name, item = <object> key, <object> entry  # strong references; see `element_at`
            if has_scores:
                item = float(item) or 0.0  # as a snapshot has it, and with one kind of zero
            total += mixed(self.visit(name, depth + 1), self.visit(item, depth + 1))
        return mixed(IS_DICT, total)


cdef object rejoined(str text):
    """A text as it comes back from a snapshot, or None if it cannot be written.

    Bytes that are not valid UTF-8 are held as surrogates. If a handler has joined two halves of a
    character, they come back as that one character.
    """
    try:
        return text.encode("utf-8", "surrogateescape").decode("utf-8", "surrogateescape")
    except UnicodeEncodeError:
        return None


def digest_of_all(Keyspace data not None, /):
    """The digest of all keys, values and deadlines, whatever the order of the keys."""
    cdef u64 total = 0
    cdef u64 value_digest
    for key in list(dict.keys(data)):
        value_digest = FullCheck(data, key, PY_SSIZE_T_MAX // 2).digest
        total += mixed(safe_digest(key, WHOLE), mixed(value_digest, data.deadlines.digest_of(key)))
    return total


def keys_of_containers(Keyspace data not None, /):
    """The keys whose values are containers that are not packed. A packed one shares nothing."""
    return [
        key for key, value in dict.items(data)
        if not is_scalar(<PyObject*> value) and category(value) == CONTAINER
    ]
