# What a program's handlers that write may leave in the data. Included by _digest.pyx.
#
# A value has to come back from a snapshot as it was, or a node would have other data after its next
# start. So a list or dict has one place: a snapshot makes two of one that lies in two. What a
# handler sets is looked at where it is set, and raises there. What it changes in place, in a
# container that it fetched, shows when it is done.
#
# This is the fast path for valid values. `worker.data.keeping` has the rest: it says what is wrong,
# puts back what was there before, and copies.

cdef enum:
    FEW = 8  # entries
    SMALL = 64
    NESTED_MAX = 100  # containers inside each other, as `worker.data.codes` writes them
    PLACES_MAX = 1 << 17  # of containers with several, before they count as nested without end


@cython.final
cdef class Stored:
    """What one command of a program has set, and what it fetched and may have changed in place.

    What it fetched may be large, and have changed in one place. So of a container with more than
    FEW entries only those containers are opened that the command's words name, and the newest one.
    """

    cdef dict placed  # key -> whether nobody has looked at its container before
    cdef dict fetched  # key -> what its container held, as `kept` has it
    cdef object taken  # the last container that was taken out
    cdef readonly object words
    cdef object keeper
    cdef Py_ssize_t places  # of containers that have several
    cdef bint is_shared  # one was met that seems to

    def __cinit__(self):
        self.placed, self.fetched = {}, {}

    cdef object put(self, Keyspace data, object key, object value):
        """What to store where a handler sets `value`; raises TypeError for what cannot be."""
        cdef int kind = PLAIN if is_common(<PyObject*> value) else nature(value)
        if kind == PLAIN and (is_common(<PyObject*> key) or is_name(key)):
            return value
        if kind == HOLDER and is_name(key):
            if PyDict_GetItemWithError(data, key) == <PyObject*> value:
                self.fetch(key, value)
                return value
            is_new = value is not self.taken
            if not is_new or self.fits(value, 0, True):
                self.placed[key] = is_new
                return value
        return self.keeper.settle(key, value)

    cdef int take(self, object key, object value) except -1:
        """A value is taken out; a container may come back elsewhere."""
        self.fetch(key, value)
        self.taken = value
        return 0

    cdef int fetch(self, object key, object value) except -1:
        """A value is handed out: keep what it holds, if it may change."""
        if is_fixed(<PyObject*> value) or key in self.fetched or key in self.placed:
            return 0
        if nature(value) == HOLDER:  # not so what older nodes let in
            self.fetched[key] = self.kept(inside(value))
        return 0

    cdef object kept(self, object held):
        """What is kept of a dict, list or tuple: a copy; of a large dict some, in a tuple."""
        cdef Py_ssize_t left = SMALL
        cdef bint is_small = len(held) <= SMALL
        if PyDict_Check(held):
            copy = PyDict_Copy(held) if is_small else {}
        elif is_small:
            copy = list(held)
        else:
            return None
        if not is_small or has_holder(held):
            other = self.keeper.copy
            for name in self.chosen(held):
                copy[name] = copy_of(held[name], &left, other)
        return copy if is_small else (copy,)

    cpdef object chosen(self, object held):
        """The places in a dict, list or tuple of what is opened if it holds others."""
        cdef Py_ssize_t size = len(held)
        if size <= FEW:
            return places(held)
        if not PyDict_Check(held):
            return (0, 1, size - 2, size - 1)
        return [next(_dict_reversed(held)), *self.named(held)]

    cpdef list named(self, object held):
        """The keys of a dict that the words name."""
        cdef list names = []
        for word in self.words:
            if not is_fixed(<PyObject*> word):
                continue
            if PyDict_GetItemWithError(held, word) != NULL:
                names.append(word)
            elif type(word) is str and is_number(word) and int(word) in held:
                names.append(int(word))
        return names

    cdef bint fits(self, object value, int depth, bint whole) except -1:
        """Whether what a container holds can be stored: all of it, or what is chosen."""
        cdef object held = inside(value)
        cdef Py_ssize_t holders = 2 + (held is not value)  # its place, `one`, and perhaps `held`
        cdef bint is_large = not whole and len(held) > SMALL
        cdef int kind
        if held is value and not is_large and _forms.get(type(value)) == FORM_BLOCKS:
            held = list(value)
        if depth >= NESTED_MAX or self.places > PLACES_MAX:
            return False
        if not is_large:
            kind = self.nature_in(held)
            if kind != HOLDER:
                return kind == PLAIN
        for name in places(held) if whole else self.chosen(held):
            one = held[name]
            kind = nature(one)
            if kind == WRONG or (is_large and PyDict_Check(held) and not is_key(name)):
                return False
            if kind == PLAIN:
                continue
            if refs_of(<PyObject*> one) > holders:
                self.places += 1
                self.is_shared |= type(one) is not tuple or has_holder(one)
            if not self.fits(one, depth + 1, whole):
                return False
        return True

    cdef int nature_in(self, object held) except -1:
        """WRONG if anything in a dict, list or tuple is, HOLDER if anything holds others."""
        cdef PyObject* key
        cdef PyObject* item
        cdef Py_ssize_t at = 0
        cdef int found = PLAIN, kind
        if PyDict_Check(held):
            while PyDict_Next(held, &at, &key, &item):
                if is_common(key) and is_common(item):
                    continue
                name, one = <object> key, <object> item  # held: to look at them may run any code
                kind = nature(one)
                if kind == WRONG or not is_key(name):
                    return WRONG
                found = max(found, kind)
            return found
        while at < PySequence_Fast_GET_SIZE(held):
            item = <PyObject*> PySequence_Fast_GET_ITEM(held, at)
            at += 1
            if is_common(item):
                continue
            kind = nature(<object> item)
            if kind == WRONG:
                return WRONG
            found = max(found, kind)
        return found

    cdef int end(self, Keyspace data, object result, object error) except -1:
        """The handler returned or raised: see what became of the containers that it set or fetched.

        Raises TypeError where something cannot be stored; what it replaced is back then.
        """
        cdef list wrong = None, shared = None
        cdef int found
        self.taken = None
        for key, is_new in self.placed.items():
            found = self.look(data, key, True, is_new)
            if found == WRONG:
                wrong = [key] if wrong is None else [*wrong, key]
            elif found == HOLDER:
                shared = [key] if shared is None else [*shared, key]
        for key in self.fetched:
            found = PLAIN if key in self.placed else self.look(data, key, False, False)
            if found == WRONG:
                wrong = [key] if wrong is None else [*wrong, key]
            elif found == HOLDER:
                shared = [key] if shared is None else [*shared, key]
        if wrong is not None:
            self.keeper.mend(data, wrong, self.fetched, self)
        if shared is not None:
            PyDict_Clear(self.fetched)  # it may hold what counts now
            self.keeper.separate(data, shared, self.placed, self, <size_t> <void*> result, error)
        return 0

    cdef int look(self, Keyspace data, object key, bint is_placed, bint is_new) except -1:
        """WRONG where something under a key cannot be stored, HOLDER where it has other places."""
        cdef PyObject* found = PyDict_GetItemWithError(data, key)
        if found == NULL or is_fixed(found) or is_packed(found):
            return PLAIN
        self.places = 0
        self.is_shared = is_placed and refs_of(found) > 1
        if not self.fits(<object> found, 0, is_new):
            return WRONG
        return HOLDER if self.is_shared else PLAIN


@cython.final
cdef class Writing:
    """A handler of a program that writes; `call` stands in for its function.

    That is a method, since Python calls one with less ado than an object.
    """

    cdef object run
    cdef object store
    cdef object keeper
    cdef Notes notes

    def __init__(self, run, store, keeper, /):
        self.run, self.store, self.keeper, self.notes = run, store, keeper, store.notes

    def call(self, node, words, /):
        """Run the handler. Raises TypeError where it stored what cannot be stored."""
        cdef Notes notes = self.notes
        cdef Stored stored = notes.stored
        if notes.keeps:  # inside another handler
            return self.run(node, words)
        if notes.is_behind:
            self.store.catch_up()
        stored.words, stored.keeper = words, self.keeper
        notes.thread = PyThread_get_thread_ident()
        notes.keeps = True
        try:
            result = self.run(node, words)
        except BaseException as error:
            notes.keeps = False
            self.end(None, error)
            raise
        notes.keeps = False
        self.end(result, None)
        return result

    cdef inline int end(self, object result, object error) except -1:
        cdef Stored stored = self.notes.stored
        if PyDict_Size(stored.placed) or PyDict_Size(stored.fetched):
            try:
                stored.end(self.store.data, result, error)
            finally:
                PyDict_Clear(stored.placed)
                PyDict_Clear(stored.fetched)
        stored.words = None
        return 0


cpdef bint storable(value) except -1:
    """Whether a value can be stored, with all that it holds."""
    cdef int kind = nature(value)
    return kind == PLAIN or (kind == HOLDER and Stored().fits(value, 0, True))


def storable_key(key, is_inner=True, /):
    """Whether a dict that is stored may have this key, or else the data themselves."""
    return is_key(key) if is_inner else is_name(key)
