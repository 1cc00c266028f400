# Checks whether a whole value can be stored, and copies values.
# Included by _keyspace.pyx. Uses its parts copies, digest, packed, stored_list, values.
#
# _keyspace_values.pxi says what *storable* means. The variable `held` is always a container's
# contents (`contents_of`).

cdef extern from "Python.h":
    int Py_EnterRecursiveCall(const char* where) except * # any value but 0 is an error
    void Py_LeaveRecursiveCall()

include "collector.pxi"

cdef enum:
    # Repeating `x = [x, x]` 50 times makes 50 lists, whose copy would have 2**50. So a value is
    # refused once we have come back to its shared containers this often.
    REVISITS_MAX = 1 << 17


cdef inline bint is_large_deque(object value) except -1:
    """Whether it is one of our lists, and too long to be copied for each command."""
    cdef int form = form_of(value)
    return (form == FORM_DEQUE or form == FORM_BLOCKS) and len(value) > sizes.saved_entries_max


cdef bint has_tagged_scores(object value) except -1:
    """Whether it is a sorted set with a score like a Decimal, which would come back as a float."""
    if form_of(value) == FORM_SCORES:
        for score in value.scores.values():
            if is_tagged_scalar(score):
                return True
    return False


cdef inline list appended(list keys, object key):
    """Append to a list that is None while it is empty, as it is after most commands."""
    if keys is None:
        return [key]
    keys.append(key)
    return keys


cdef inline bint is_stored_as_is(object value) except -1:
    """Whether a value is valid, immutable and never packed."""
    return is_latin1(<PyObject*> value) or (
        never_packs(<PyObject*> value) and category(value) == SCALAR
    )


cdef class ValueCheck:
    """Walks a value to see whether it can be stored.

    Only levels below 12 walk just the `chosen` entries; see _keyspace_writing.pxi.
    """

    cdef readonly object words  # of the running command
    cdef object checker  # the handler's `HandlerChecker`, or None if we only test a value
    cdef Py_ssize_t revisits  # visits that count against REVISITS_MAX
    cdef set shared_ids  # of the shared containers visited so far, or None
    cdef bint is_shared  # a container appears to be shared
    cdef bint is_partial  # a container is too large for `can_store` or a digest to see all of it
    cdef bint takes_enums  # whether members of enums are allowed, if there is no checker
    cdef bint has_enums  # `can_store` has accepted a member of an enum

    # The store sets these by its level; see `_store.rules`.
    cdef public bint surveys  # SEPARATE_PARTS: shared parts are searched for, and copied
    cdef public bint takes_scalars  # TAGGED_SCALARS: tagged scalars are storable

    @cython.final
    cdef object as_scalar(self, object key, object value, int kind):
        """Return what to store for a `value` of this category, or raise TypeError.

        The caller has dealt with a container that can be stored at this key.
        """
        if kind == SCALAR and (is_latin1(<PyObject*> key) or is_top_key(key)):
            return value

        # String commands work on a key's bytes, so a str that has none fits only into a container.
        is_text = type(value) is str
        if kind == UNSTORABLE and is_top_key(key) and not is_text and self.allows_scalar(value):
            return value
        if kind == UNSTORABLE and is_top_key(key) and is_replaced(value) and self.accept_enum():
            return scalar_of(value)
        # The slow path raises the error, unless the value is a str that it can make storable.
        return self.checker.settle(key, value)

    @cython.final
    cdef inline bint allows_scalar(self, object value) except -1:
        return self.takes_scalars and is_tagged_scalar(value)

    @cython.final
    cdef bint accept_enum(self) except -1:
        """Note a member of an enum, and return whether it may be stored as its value."""
        self.has_enums = self.takes_enums if self.checker is None else self.checker.takes_enums()
        return self.has_enums

    @cython.final
    cdef inline int category_of(self, object value) except -1:
        cdef int kind = category(value)
        if kind == UNSTORABLE and self.allows_scalar(value):
            return SCALAR
        return SCALAR if kind == UNSTORABLE and is_replaced(value) and self.accept_enum() else kind

    @cython.final
    cdef inline bint allows_key(self, object key) except -1:
        if self.takes_scalars:
            return is_tagged_key(key) or (is_tagged_key(plain_key(key)) and self.accept_enum())
        return is_key(key) or (is_key(plain_key(key)) and self.accept_enum())

    cpdef object chosen(self, object held):
        """The keys or indexes of the entries that the handler has most likely changed.

        Those are all of a small container, both ends of a list, and a dict's newest entry together
        with those that the command's words name.
        """
        cdef Py_ssize_t size = len(held)
        if size <= sizes.visited_entries_max:
            return subscripts_of(held)
        if not PyDict_Check(held):
            return (0, 1, size - 2, size - 1)
        cdef list names = self.named(held)
        names.insert(0, next(_dict_reversed(held)))
        return names

    cpdef list named(self, object held):
        """The keys of a dict that the words name."""
        cdef list names = []
        for word in self.words:
            if not is_scalar(<PyObject*> word):
                continue
            if PyDict_GetItemWithError(held, word) != NULL:
                names.append(word)
            elif type(word) is str and is_number(word) and int(word) in held:
                names.append(int(word))
        return names

    @cython.final
    cdef bint can_store(self, object value, int depth, bint whole) except -1:
        """Whether a container can be stored, judging by all entries if `whole`, or else by some.

        On the way, this sets `is_shared`, `is_partial` and `has_enums`.
        """
        cdef bint sees_ends = not whole and is_large_deque(value)
        cdef object held = ends_of(value, 2) if sees_ends else contents_of(value)  # see `chosen`
        # The references to an unshared entry: the container's, `one`, and `held` if that is a copy.
        cdef Py_ssize_t holders = 2 + (held is not value)
        cdef Py_ssize_t size = len(value) if sees_ends else len(held)
        cdef bint is_large = not whole and size > sizes.saved_entries_max
        cdef int kind
        # A long list keeps elements in packed blocks, and the code below needs a real list.
        if held is value and not is_large and form_of(value) == FORM_BLOCKS:
            held = list(value)

        if depth >= NESTED_MAX or self.revisits > REVISITS_MAX:
            return False
        # The last two tests are the depth and the size beyond which a digest skips entries.
        if size > sizes.saved_entries_max or depth >= DIGEST_DEPTH or size > limit_at(depth):
            self.is_partial = True
        if held is not value and not is_large and has_tagged_scores(value):
            return False

        # Check the types of all direct entries. If none is a container, that settles it.
        if not is_large:
            kind = self.worst_category(held)
            if kind != CONTAINER:
                return kind == SCALAR

        if size > sizes.visited_entries_max:
            self.is_partial = True
        for name in subscripts_of(held) if whole else self.chosen(held):
            one = held[name]
            kind = self.category_of(one)
            if kind == UNSTORABLE or (
                is_large and PyDict_Check(held) and not self.allows_key(name)
            ):
                return False
            if kind == SCALAR:
                continue
            if refs_of(<PyObject*> one) > holders or has_field_ttls(one):
                self.note_shared(one)
            elif self.checker is not None:
                # Stored values have no cycles, so the garbage collector need not walk them.
                hide_from_collector(one)
            if not self.can_store(one, depth + 1, whole):
                return False
        return True

    @cython.final
    cdef int note_shared(self, object container) except -1:
        """Note a container that something else refers to, such as the key's old value."""
        cdef bint needs_copy = type(container) is not tuple or has_container(container)
        self.is_shared |= needs_copy
        # Older levels count every shared container against the limit, even on its first visit.
        if not self.surveys or (needs_copy and self.is_revisited(container)):
            self.revisits += 1
        return 0

    @cython.final
    cdef bint is_revisited(self, object container) except -1:
        address = <size_t> <void*> container
        if self.shared_ids is None:
            self.shared_ids = set()
        if address in self.shared_ids:
            return True
        self.shared_ids.add(address)
        return False

    @cython.final
    cdef inline void reset_revisits(self) noexcept:
        self.revisits = 0
        self.shared_ids = None

    @cython.final
    cdef int worst_category(self, object held) except -1:
        """UNSTORABLE if any element is, else CONTAINER if any is one, else SCALAR."""
        cdef PyObject* key
        cdef PyObject* item
        cdef Py_ssize_t at = 0
        cdef int found = SCALAR, kind
        if PyDict_Check(held):
            while PyDict_Next(held, &at, &key, &item):
                if is_latin1(key) and is_latin1(item):
                    continue
                name, one = <object> key, <object> item  # hold them: checking may run any code
                kind = self.category_of(one)
                if kind == UNSTORABLE or not self.allows_key(name):
                    return UNSTORABLE
                found = max(found, kind)
            return found
        while at < PySequence_Fast_GET_SIZE(held):
            item = <PyObject*> PySequence_Fast_GET_ITEM(held, at)
            at += 1
            if is_latin1(item):
                continue
            kind = self.category_of(<object> item)
            if kind == UNSTORABLE:
                return UNSTORABLE
            found = max(found, kind)
        return found


cpdef bint storable(value) except -1:
    """Whether a value can be stored, with all that it holds."""
    cdef int kind = category(value)
    return kind == SCALAR or (kind == CONTAINER and ValueCheck().can_store(value, 0, True))


@cython.binding(True)  # otherwise Python reports a different signature
def storable_with_enums(value, /, bint surveys=True):
    """Like `storable`, but for a handler: it allows tagged scalars, and members of enums.

    A log entry must pass the `surveys` of its store, which depends on the level.
    """
    cdef int kind = category(value)
    if kind != CONTAINER:
        return kind == SCALAR or is_replaced(value) or is_tagged_scalar(value)
    cdef ValueCheck check = ValueCheck()
    check.takes_enums = check.takes_scalars = True
    check.surveys = surveys
    return check.can_store(value, 0, True)


def storable_key(key, is_inner=True, /):
    """Whether `key` is valid in a stored dict or, unless `is_inner`, as a top-level key."""
    return is_key(key) if is_inner else is_top_key(key)


cdef inline bint is_short_list(object value) except -1:
    """Whether it is a list in any form, and short enough to be copied for each command."""
    is_any_list = is_list(Py_TYPE(value)) or isinstance(value, deque)
    return is_any_list and len(value) <= sizes.plain_list_max


cdef bint is_number(str word) except -1:
    """Whether a word such as "42" may stand for an int key of a dict."""
    cdef Py_ssize_t size = PyUnicode_GET_LENGTH(word)
    # Up to 19 digits always fit into 64 bits.
    return 0 < size < 20 and u"0" <= word[0] <= u"9" and word.isdecimal()


cdef object copy_of(object value, Py_ssize_t* left, object other):
    """Deep-copy a value until the budget `left` runs out. Raw texts are decoded.

    `left` counts elements. Parts beyond it are not copied, and stay shared with the original.
    `other(value)` copies anything that is not a plain container or scalar.
    """
    cdef PyTypeObject* kind = Py_TYPE(value)
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0
    if type(value) is RawText:
        return str(value)
    if is_scalar(<PyObject*> value) or is_enum(value) or is_tagged_scalar(value):
        return value
    if left[0] < PY_SSIZE_T_MAX:  # the maximum means that there is no budget
        left[0] -= len(value) if category(value) == CONTAINER else 1
        if left[0] < 0:
            return value

    Py_EnterRecursiveCall(b" while a value is copied")
    try:
        if kind == &PyDict_Type:
            copy = PyDict_Copy(value)
            while PyDict_Next(copy, &at, &key, &item):
                if is_raw(item) or not is_scalar(item):
                    PyDict_SetItem(copy, <object> key, copy_of(<object> item, left, other))
            return copy
        if not is_list(kind) and kind != &PyTuple_Type:
            return copy_of(value._plain(), left, other) if is_program_copy(value) else other(value)
        copy = list(value)
        for at in range(len(copy)):
            item = <PyObject*> PyList_GET_ITEM(copy, at)
            if is_raw(item) or not is_scalar(item):
                copy[at] = copy_of(<object> item, left, other)
        return copy if is_list(kind) else tuple(copy)
    finally:
        Py_LeaveRecursiveCall()


def copied(value, other, /):
    """Deep-copy a value. `other(value)` copies anything but plain containers and scalars."""
    cdef Py_ssize_t left = PY_SSIZE_T_MAX
    return copy_of(value, &left, other)
