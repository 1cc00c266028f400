# Checks and digests what a handler has done, before its journal commits. Included by _keyspace.pyx.
#
# The review starts at each key that the handler has fetched or assigned, and walks down:
#
# - `changes` looks at a container that is still in its old place. Its log says which entries to
#   visit, and the result is 0 if none has changed. So merely reading a part never counts.
# - `whole` looks at all of a value that is new in its place. Only for a large container that has
#   moved does it go back to `changes`. It also takes a record that has changed.
#
# Digests come from values, and from the identity of containers. Whether two equal scalars are one
# object differs between nodes, and so do the events that a dict's watcher gets for them.
#
# On the way, the review lists each container and each member of an enum as a *part*. After the
# commit, the journal's own references are gone, and `settle` replaces the parts that a snapshot
# would not restore: a container that is also held elsewhere by a copy, and a member by its value.

cdef enum:
    PLAIN_TUPLE_VALUES_MAX = 64  # a larger tuple is treated like a list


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


@cython.final
@cython.internal
cdef class Review:
    cdef object checker
    cdef object key  # under which the walk is
    cdef set seen_ids
    cdef Py_ssize_t revisits

    # The parts in the order of the walk, and where each is stored. A parent is the number of
    # another part, or a keyspace. A place is a key, an index or an `Element`.
    cdef list parts
    cdef list parents
    cdef list places
    # The numbers of the large containers that are in their old places. A thread's lazy copy may
    # refer to one, which must not cost a whole copy. If it is in a new place too, that is copied.
    cdef list staying
    cdef dict enum_keys  # the number of a part -> its keys, if one has a member of an enum
    cdef dict indexes  # the number of a list -> the indexes of its elements, by address

    def __cinit__(self, checker, /):
        self.checker = checker
        self.parts, self.parents, self.places = [], [], []

    cdef u64 visit_key(self, Keyspace data, object key, object value, bint is_new) except? 0:
        """The digest of the container at a key. Raises if that must not be stored."""
        self.key, self.revisits, self.seen_ids = key, 0, None
        try:
            return self.entry(_nothing if is_new else value, value, data, key, 0)
        except _Unstorable:
            pass
        self.checker.refuse_value(key, value)
        return 0

    cdef u64 entry(self, object old, object new, object parent, object place, int depth) except? 0:
        """The digest of a value that has taken the place of `old`, or 0 if nothing has changed."""
        cdef u64 digest
        if is_plain(new):
            if old is new:
                return 0
            digest = digest_value(new, WHOLE)
            return 0 if is_plain(old) and digest_value(old, WHOLE) == digest else digest | 1
        if category(new) != CONTAINER:
            if old is new:  # an older level has let it in
                return 0
            if not is_enum(new):
                raise _Unstorable
            self.add_part(new, parent, place)
            return digest_value(new, WHOLE) | 1

        cdef Log log = log_of(new)
        if log is not None and not log.is_lent:
            log = None
        if old is new and type(log) is RecordLog and (<RecordLog> log).is_unchanged():
            number = self.add_part(new, parent, place)
            if (<RecordLog> log).may_have_shared_parts():
                self.list_parts(new, number)
            return 0
        if depth:
            self.count_visit(new)
        if (old is not new and depth >= NESTED_MAX) or (log is not None and log.is_visited):
            raise _Unstorable
        if depth and has_field_ttls(new) and len(new.field_deadlines):
            self.checker.refuse_assigned_hash(self.key)

        number = self.add_part(new, parent, place)
        if log is None:
            return self.whole(new, old is new, number, depth + 1)
        log.is_visited = True
        if type(log) is HashLog:
            self.check_assigned_fields(<HashLog> log)
        if old is new and type(log) is not RecordLog:
            digest = self.changes(log, number, depth + 1)
            if log.is_large:
                self.staying = appended(self.staying, number)
        elif log.is_large:
            digest = mixed(len(new), self.changes(log, number, depth + 1)) | 1
        else:
            digest = self.whole(new, False, number, depth + 1)
        log.is_visited = False
        # Its unchanged parts, which we have not visited, have moved down with it.
        if log.is_large and depth > log.depth:
            if not fits_at(new, depth):
                raise _Unstorable
            log.depth = depth
        return digest

    cdef object add_part(self, object part, object parent, object place):
        self.parts.append(part)
        self.parents.append(parent)
        self.places.append(place)
        return len(self.parts) - 1

    cdef int list_parts(self, object record, object number) except -1:
        """Add the containers in an unchanged record to the parts."""
        for place, part in record.items() if type(record) is dict else enumerate(record):
            if type(part) is dict or type(part) is list:
                self.list_parts(part, self.add_part(part, number, place))
        return 0

    cdef int count_visit(self, object container) except -1:
        if self.seen_ids is None:
            self.seen_ids = set()
        address = address_of(container)
        self.revisits += address in self.seen_ids
        self.seen_ids.add(address)
        if self.revisits > REVISITS_MAX:
            raise _Unstorable
        return 0

    cdef int check_assigned_fields(self, HashLog log) except -1:
        for field in log.assigned_fields:
            if log.target.deadline(field) is not None and field not in log.deadlines.old:
                self.checker.refuse_kept_field_expiry(self.key)
        return 0

    cdef u64 key_digest(self, object key, object number, object keys) except? 0:
        """Check and digest a new key of the part with this number. It is one of `keys`."""
        if not (is_latin1(<PyObject*> key) or is_tagged_key(key)):
            if not is_tagged_key(plain_key(key)):
                raise _Unstorable
            if self.enum_keys is None:
                self.enum_keys = {}
            if number not in self.enum_keys:
                self.enum_keys[number] = list(keys)
        return digest_value(key, WHOLE)

    cdef u64 whole(self, object value, bint is_old, object number, int depth) except? 0:
        """`is_old` is for a tuple in its old place, which has no log but whose parts may change."""
        cdef int form = form_of(value)
        cdef u64 state = IS_TUPLE if type(value) is tuple else IS_LIST
        cdef Py_ssize_t at = 0
        if PyDict_Check(value):
            state = IS_DICT
            for key, item in dict.items(value):
                state = mixed(state, self.key_digest(key, number, value))
                state = mixed(state, self.entry(_nothing, item, number, key, depth))
        elif form == FORM_SCORES:  # the order of its dict differs between nodes
            state = FORM_SCORES
            for key, score in value.scores.items():
                state += mixed(self.key_digest(key, number, value.scores), score_digest(score))
        elif kind_of(<PyObject*> value) == _set_kind:
            state = FORM_ITEMS
            for key in value.items:
                state = mixed(state, self.key_digest(key, number, value.items))
        elif form == FORM_ITEMS:  # a stream
            state = digest_value(value, WHOLE)
        elif is_old:
            return self.compare(value, value, number, depth)
        else:
            for item in value:
                state = mixed(state, self.entry(_nothing, item, number, at, depth))
                at += 1
        return state | 1

    cdef u64 changes(self, Log log, object number, int depth) except? 0:
        cdef u64 digest
        if isinstance(log, DictLog):
            return self.dict_changes(<DictLog> log, number, depth)
        if type(log) is StreamLog:
            digest = digest_value(log.target, WHOLE)
            return 0 if digest == (<StreamLog> log).digest else digest
        if log.is_large:
            return self.list_changes(<ListLog> log, number, depth)
        items = log.target if type(log.target) is list else list_of(log.target)
        return self.compare((<ListLog> log).whole, items, number, depth)

    cdef u64 compare(self, object old, object new, object number, int depth) except? 0:
        """The changes between two lists or tuples, index by index."""
        cdef Py_ssize_t at, old_size = len(old), size = len(new)
        cdef u64 digest, total = 0 if size == old_size else mixed(IS_LIST, size)
        for at in range(size):
            before = element_at(old, at) if at < old_size else _nothing
            digest = self.entry(before, element_at(new, at), number, at, depth)
            if digest:
                total += mixed(at, digest)
        return total

    cdef u64 list_changes(self, ListLog log, object number, int depth) except? 0:
        cdef u64 digest, total = log.trail
        cdef Element element
        for element in log.elements.values():
            value = element.value
            for _ in range(element.count):
                old = _nothing if element.is_added else value
                digest = self.entry(old, value, number, element, depth)
                # After a splice, the index of an old element depends on when it was first read.
                if digest:
                    total += mixed(element.at if element.is_added or not log.trail else 0, digest)
        return total

    cdef u64 dict_changes(self, DictLog log, object number, int depth) except? 0:
        cdef u64 digest, order = 0, total = 0
        cdef PyObject* found
        for key, old in log.old.items():
            found = PyDict_GetItemWithError(log.entries, key)
            if found is NULL:
                digest = old is not _nothing
            else:
                if type(log) is SortedSetLog:
                    score_digest(<object> found)
                digest = self.entry(old, <object> found, number, key, depth)
            if digest:
                total += mixed(safe_digest(key, WHOLE), digest)

        for key in log.added or ():
            order = mixed(order, self.key_digest(key, number, log.added))
        if type(log) is HashLog:
            for key, old in (<HashLog> log).deadlines.old.items():
                if (deadline := log.target.deadline(key)) != old:
                    total += mixed(digest_value(deadline, 0), safe_digest(key, WHOLE))
        return total + order

    # After the commit

    cdef int settle(self, object result, object words) except -1:
        """Replace shared parts and members of enums. `result` and `words` will soon be gone."""
        cdef Py_ssize_t number, others
        cdef PyObject* part
        cdef list ignored_ids = None
        cdef set staying = None if self.staying is None else set(self.staying)
        for place in self.places:
            if type(place) is Element:
                (<Element> place).value = None  # we are about to count references

        for number in range(len(self.parts)):
            parent = self.parents[number]
            if type(parent) is int and self.parts[parent] is None:  # that is a whole copy now
                self.parts[number] = None
                continue

            part = <PyObject*> PyList_GET_ITEM(self.parts, number)
            others = refs_of(part) - 2  # its parent's reference, and ours
            if others > 0 and staying is not None and number in staying:
                others = 0
            elif others > 0:
                if ignored_ids is None:
                    ignored_ids = [id(result), *map(id, words)]
                others -= ignored_ids.count(<size_t> part)
            is_nested = type(parent) is int
            is_inner_hash = is_nested and has_field_ttls(<object> part)  # it becomes a plain dict
            if others > 0 or is_inner_hash or is_enum(<object> part):
                self.replace(number)
                continue

            if self.enum_keys is not None and number in self.enum_keys:
                if PyDict_Check(<object> part):
                    replace_enum_keys(<object> part, self.enum_keys[number])
                else:
                    without_enums(<object> part, None)
            if is_nested:
                hide_from_collector(<object> part)
        return 0

    cdef int replace(self, Py_ssize_t number) except -1:
        # A tuple cannot take another element, so it is copied along with this one.
        while type(self.parents[number]) is int and type(self.parts[self.parents[number]]) is tuple:
            self.parts[number] = None
            number = self.parents[number]
        part, parent, place = self.parts[number], self.parents[number], self.places[number]
        self.parts[number] = None
        if is_enum(part):
            copy = scalar_of(part)
        else:
            copy = without_enums(copied(part, self.checker.copy), None)

        if type(parent) is not int:
            if has_field_ttls(part):
                copy = self.checker.with_deadlines_of(part, copy)
            return (<Keyspace> parent).insert(place, copy)
        container = self.parts[parent]
        if type(place) is Element:
            place = self.index_of(part, <Element> place, parent)
        container[place] = copy
        return 0

    cdef object index_of(self, object part, Element element, object parent):
        items = self.parts[parent]
        for at in (element.at, element.from_end):
            if -len(items) <= at < len(items) and items[at] is part:
                return at

        if self.indexes is None:
            self.indexes = {}
        if parent not in self.indexes:
            indexes = self.indexes[parent] = {}
            for at, value in enumerate(items):
                if not is_scalar(<PyObject*> value):
                    indexes.setdefault(address_of(value), []).append(at)
        candidates = self.indexes[parent][address_of(part)]
        at = candidates.pop()
        while items[at] is not part:  # that place has got its copy already
            at = candidates.pop()
        return at


cdef u64 score_digest(object score) except? 0:
    """A score such as a Decimal would come back from a snapshot as a float."""
    if type(score) is not float and category(score) != SCALAR and not is_enum(score):
        raise _Unstorable
    return float_bits(score)
