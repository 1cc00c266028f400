# Checks and digests what a handler has done, before its journal commits.
# Included by _keyspace.pyx. Uses its parts adoption, data, digest, enums, finder, homes, logs,
# storable, values.
#
# The review starts at each key that the handler has fetched or assigned, and walks down:
#
# - `changes` follows the tree of logs, as far as its containers are still in their places. Its
#   result is 0 if nothing has changed in the end.
# - `arrival` looks at all of a value that is new in its place. But a container with a home has only
#   moved, as in a sort, and counts by its old path and its own changes.
#
# So the work does not depend on what the handler has read, or on what lies beside its changes.
#
# Digests come from values, and from the identity of containers. Whether two equal scalars are one
# object differs between nodes, and so do the events that a dict's watcher gets for them.
#
# On the way, the review lists the places that have got containers. After the commit, the journal's
# own references are gone, and `settle` adopts those values (_keyspace_adoption.pxi).

cdef enum:
    PLAIN_TUPLE_VALUES_MAX = 64  # a larger tuple is treated like a list
    RECOUNTED_MAX = 64  # entries; a larger stored container counts as one revisit


cdef inline bint is_plain(object value) except -1:
    """Whether a value is storable as it is, and nothing in it can change."""
    cdef Py_ssize_t values_left = PLAIN_TUPLE_VALUES_MAX
    if is_latin1(<PyObject*> value):
        return True
    return type(value) is not dict and type(value) is not list and is_frozen(value, &values_left)


cdef bint is_frozen(object value, Py_ssize_t* values_left) except -1:
    if type(value) is not tuple:
        return category(value) == SCALAR or is_tagged_scalar(value)
    values_left[0] -= 4 + len(<tuple> value)  # the surcharge keeps it shallow
    for part in <tuple> value:
        if values_left[0] < 0 or not is_frozen(part, values_left):
            return False
    return True


cdef bint fits_at(object container, int depth) except -1:
    """Whether a container with all its parts can be stored inside so many others."""
    if depth >= NESTED_MAX:
        return False
    if PyDict_Check(container) or isinstance(container, (list, tuple, deque)):
        for part in dict.values(container) if PyDict_Check(container) else container:
            if is_scalar(<PyObject*> part) or is_plain(part) or category(part) != CONTAINER:
                continue
            if not fits_at(part, depth + 1):
                return False
    return True


class _Unstorable(Exception):
    """Ends the walk. `HandlerChecker.refuse_value` then finds the words for it."""


cdef u64 place_digest(object key) except? 0:
    """Equal keys have one digest, since a handler may reach the key (1,) as `Seat(True)`."""
    cdef u64 state = IS_TUPLE
    if PyUnicode_Check(key) or PyBytes_Check(key):
        return digest_value(key, WHOLE)
    if PyTuple_Check(key):
        for part in <tuple> key:
            state = mixed(state, place_digest(part))
        return state
    # The hashes of numbers, UUIDs, times with zones and time spans are the same in every process.
    if not PyLong_Check(key) and hasattr(key, "toordinal") and not getattr(key, "tzinfo", None):
        key = key - key.min
    return mixed(IS_INT, <u64> hash(key))


@cython.final
@cython.internal
@cython.no_gc
cdef class Review(Finder):
    """`depth` is always the number of containers around the value that a method looks at."""

    cdef object checker
    cdef object key  # under which the walk is
    cdef set seen_ids
    cdef Py_ssize_t revisits
    cdef bint has_enums  # or other values that `scalar_of` replaces
    # For `settle`, inner places first: a container, and a key, a range, or a list of new keys.
    cdef list places

    cdef u64 visit_key(self, Keyspace data, object key, object value, bint is_new) except? 0:
        """The digest of the container at a key. Raises if that must not be stored."""
        self.key, self.revisits, self.seen_ids = key, 0, None
        try:
            return self.entry(_nothing, value, data, key, 0) if is_new else self.staying(value, 0)
        except _Unstorable:
            pass
        self.checker.refuse_value(key, value)
        return 0

    cdef inline int note_place(self, object container, object place) except -1:
        self.places = appended(self.places, (container, place))
        return 0

    cdef u64 entry(self, object old, object new, object entries, object key, int depth) except? 0:
        """The digest of a dict's value that has replaced `old`, or 0 if it is the same."""
        cdef u64 digest
        if old is new:
            return 0
        if not is_plain(new):
            digest = self.arrival(new, depth)
            self.note_place(entries, key)
            return digest
        digest = plain_digest(new, self.checker, self.key)
        return 0 if is_plain(old) and digest_value(old, WHOLE) == digest else digest | 1

    # New values

    cdef u64 arrival(self, object value, int depth) except? 0:
        if is_plain(value):
            return plain_digest(value, self.checker, self.key) | 1
        if category(value) != CONTAINER:
            if not is_replaced(value):
                raise _Unstorable
            self.has_enums = True
            return digest_value(scalar_of(value), WHOLE) | 1

        cdef bint is_revisit = depth and self.count_visit(value)
        if depth >= NESTED_MAX:
            raise _Unstorable
        if depth and has_field_ttls(value) and len(value.field_deadlines):
            self.checker.refuse_assigned_hash(self.key)
        cdef Home* home = home_of(value)
        if home == NULL:
            return self.whole(value, depth + 1) | 1

        cdef u64 digest = self.old_path(value, home)
        if home.log != NULL:
            digest = mixed(digest, self.changes(<Log> home.log, depth))
        else:
            digest = mixed(digest, 0)
        if depth > home.depth and not fits_at(value, depth):
            raise _Unstorable
        if is_revisit:
            self.count_parts(value)
        return digest | 1

    cdef bint count_visit(self, object container) except -1:
        """Returns whether we have been there before."""
        if self.seen_ids is None:
            self.seen_ids = set()
        cdef Py_ssize_t known = len(self.seen_ids)
        self.seen_ids.add(address_of(container))
        return len(self.seen_ids) == known and self.count_revisit()

    cdef bint count_revisit(self) except -1:
        self.revisits += 1
        if self.revisits > REVISITS_MAX:
            raise _Unstorable
        return True

    cdef int count_parts(self, object container) except -1:
        """Each container in a record that has a further place will be copied too."""
        if len(container) <= RECOUNTED_MAX and isinstance(container, (dict, list, tuple, deque)):
            for part in dict.values(container) if PyDict_Check(container) else container:
                if not is_plain(part) and category(part) == CONTAINER:
                    self.count_revisit()
                    self.count_parts(part)
        return 0

    cdef u64 key_digest(self, object key) except? 0:
        """Check and digest a new key of a dict, or a new member of a set."""
        if not (is_latin1(<PyObject*> key) or is_tagged_key(key)):
            key = plain_key(key)
            if not is_tagged_key(key):
                raise _Unstorable
            self.has_enums = True
        return plain_digest(key, self.checker, self.key)

    cdef u64 whole(self, object value, int depth) except? 0:
        """The digest of a new container. `depth` is that of its parts."""
        cdef int form = form_of(value)
        cdef u64 state = IS_TUPLE if type(value) is tuple else IS_LIST
        if PyDict_Check(value):
            state = IS_DICT
            for key, item in dict.items(value):
                state = mixed(mixed(state, self.key_digest(key)), self.arrival(item, depth))
        elif form == FORM_SCORES:  # the order of its dict differs between nodes
            state = FORM_SCORES
            for key, score in value.scores.items():
                state += mixed(self.key_digest(key), score_digest(score))
        elif kind_of(<PyObject*> value) == _set_kind:
            state = FORM_ITEMS
            for key in value.items:
                state = mixed(state, self.key_digest(key))
        elif form == FORM_ITEMS:  # a stream
            state = digest_value(value, WHOLE)
        else:
            for item in value:
                state = mixed(state, self.arrival(item, depth))
        return state

    cdef u64 old_path(self, object container, Home* home) except? 0:
        """The digest of the keys and indexes that led to a container when the run began."""
        cdef u64 path = 0
        cdef Home* above
        cdef ListLog log
        cdef Py_ssize_t at
        for _ in range(CLIMBED_MAX):
            above = home_above(home)
            if not home.place & 1:
                path = mixed(path + home.ordinal, place_digest(<object> <PyObject*> home.place))
            elif above != NULL and is_sequence(<object> home.parent):
                log = None if above.log == NULL else <ListLog> above.log
                at = self.old_index_in(log, container, home)
                at = ~at if at >= 0 else self.index_in(<object> home.parent, container, home)
                path = mixed(path + home.ordinal, at)
            if above == NULL or above.parent == NULL:
                break
            container, home = <object> home.parent, above
        return path

    # Stored values

    cdef u64 staying(self, object value, int depth) except? 0:
        """The changes inside a value that is still at its key."""
        cdef u64 digest, total = 0
        if type(value) is tuple:
            for at, part in enumerate(<tuple> value):
                if digest := self.staying(part, depth + 1):
                    total += mixed(at, digest)
            return total
        cdef Log log = None if is_scalar(<PyObject*> value) else log_of(value)
        return 0 if log is None else self.changes(log, depth)

    cdef u64 changes(self, Log log, int depth) except? 0:
        cdef u64 total = 0
        cdef PyObject* part = log.first_part
        if log.is_in_review:
            raise _Unstorable
        log.is_reviewed = log.is_in_review = True
        log.home.depth = min(log.home.depth, depth)
        Py_EnterRecursiveCall(b" while a value is checked")
        try:
            while part != NULL:
                total += self.part_changes(log, <Log> part, depth + 1)
                part = (<Log> part).next_part
            if type(log) is HashLog:
                total += self.deadline_changes(<HashLog> log)
            if not log.is_changed:
                pass
            elif type(log) is ListLog:
                total += self.list_changes(<ListLog> log, depth + 1)
            elif type(log) is not StreamLog:
                total += self.dict_changes(<DictLog> log, depth + 1)
            elif digest_value(log.target, WHOLE) != (<StreamLog> log).digest:
                total += digest_value(log.target, WHOLE)
        finally:
            Py_LeaveRecursiveCall()
        log.is_in_review = False
        return total

    cdef u64 part_changes(self, Log log, Log part, int depth) except? 0:
        """The changes of a container in the target of `log`, or 0 if it has left its place."""
        cdef Home* home = part.home
        cdef u64 digest
        if home == NULL or home.parent != <PyObject*> log.target:
            return 0
        if type(log) is ListLog and self.old_index_in(<ListLog> log, part.target, home) >= 0:
            return 0
        place = self.place_of(part.target, home)
        if place is _nothing:
            return 0
        value = self.indexable(log.target)[place]
        if log.is_changed and type(log) is not ListLog:
            if (<DictLog> log).list_old_values().get(place, value) is not value:
                return 0
        digest = self.changes(part, depth + self.tuples_around(value, part.target))
        return mixed(place_digest(place) + home.ordinal, digest) if digest else 0

    cdef u64 list_changes(self, ListLog log, int depth) except? 0:
        cdef u64 state = 0
        cdef Py_ssize_t number
        cdef Gap gap
        cdef bint are_plain
        for number in range(log.count):
            gap, are_plain = log.gaps[number], True
            state = mixed(mixed(state, gap.start), mixed(gap.stop, gap.shift))
            for value in slice_of(log.target, gap.start, gap.stop):
                state = mixed(state, self.arrival(value, depth))
                are_plain = are_plain and is_plain(value)
            if not are_plain:
                self.note_place(log.target, range(gap.start, gap.stop))
        return state

    cdef u64 dict_changes(self, DictLog log, int depth) except? 0:
        cdef u64 order = 0, total = 0
        if log.old is None:
            return self.key_change(log, log.only_key, log.only_old, depth)
        for key, old in log.old.items():
            total += self.key_change(log, key, old, depth)
        for key in log.added or ():
            order = mixed(order, self.key_digest(key))
        if log.added and self.has_enums:
            self.note_place(log.target, list(log.added))
        return total + order

    cdef u64 key_change(self, DictLog log, object key, object old, int depth) except? 0:
        cdef PyObject* found = PyDict_GetItemWithError(log.entries, key)
        cdef u64 digest = old is not _nothing
        if found != NULL and type(log) is SortedSetLog:
            digest = score_digest(<object> found)
            digest = 0 if old is not _nothing and score_digest(old) == digest else digest | 1
        elif found != NULL:
            digest = self.entry(old, <object> found, log.entries, key, depth)
        return mixed(place_digest(key), digest) if digest else 0

    cdef u64 deadline_changes(self, HashLog log) except? 0:
        cdef u64 total = 0
        for field in log.assigned_fields:
            if log.target.deadline(field) is not None and field not in log.deadlines.old:
                self.checker.refuse_kept_field_expiry(self.key)
        for field, old in log.deadlines.old.items():
            if (deadline := log.target.deadline(field)) != old:
                total += mixed(digest_value(deadline, 0), place_digest(field))
        return total

    # After the commit

    cdef int settle(self) except -1:
        """Adopt the new values. A container that we still held would seem shared."""
        cdef Adoption adoption = Adoption.__new__(Adoption)
        adoption.is_new, adoption.has_enums = True, self.has_enums
        self.forget()
        self.places.reverse()
        while self.places:
            container, place = self.places.pop()
            if type(place) is list:
                settle_keys(container, place)
            elif type(place) is not range:
                adoption.at_key(container, place)
            else:
                adoption.in_range(container, place.start, place.stop, depth_inside(container))
        return adoption.end()


cdef int settle_keys(object container, list keys) except -1:
    """Replace the members of enums among the new keys of a stored container."""
    if not PyDict_Check(container):
        without_enums(container, None)
        return 0
    mute(container, True)
    try:
        return replace_enum_keys(container, keys)
    finally:
        mute(container, False)


cdef inline u64 plain_digest(object value, object checker, object key) except? 0:
    """Check the length of a new value that `is_plain`, and digest it."""
    if is_too_long(value):
        checker.refuse_length(key)
    return digest_value(value, WHOLE)


cpdef bint is_too_long(object value) except -1:
    """Whether a storable value has a string that no client could send."""
    if type(value) is str:
        if PyUnicode_GET_LENGTH(value) <= BULK_BYTES_MAX // 4:
            return False
        value = escaped_encode(value if round_trips(value) else scalar_text(value))
    if type(value) is bytes:
        return len(value) > BULK_BYTES_MAX and entry_allows(STORED_LIKE_WORDS)
    if not is_scalar(<PyObject*> value) and isinstance(value, (tuple, list, dict, deque)):
        for part in value.items() if PyDict_Check(value) else value:
            if is_too_long(part):
                return True
    return False


cdef u64 score_digest(object score) except? 0:
    """A score such as a Decimal would come back from a snapshot as a float."""
    if type(score) is not float and category(score) != SCALAR and not is_enum(score):
        raise _Unstorable
    return float_bits(score)
