# The dict that handlers see as `node.data`, with all of its checks.
# Included by _keyspace.pyx. Uses its parts adoption, copies, deadlines, dict, growing_values,
# guard, handler, homes, journal, logs, packed, raw, storable, stored_list, strings, tracker,
# transaction, values, views.

cdef enum:
    WARNED_BYTES = 8 << 20  # of raw texts that were decoded for programs

cdef enum Assignment:
    BY_SUBSCRIPT  # `data[key] = value`, which says nothing about the key's deadline
    BY_SET  # `data.set`, which does
    BY_COMMAND  # `data.create`; the handler does not get to hold that value


cdef class Keyspace(PackedDict):
    """A `PackedDict` that reports touched keys to its `KeyTracker`.

    The methods call the tracker in this order:

    - Before a lookup, `use_key` or `use_all_keys` applies the guard. In a write handler it also
      removes expired keys, which is all that `expire` does.
    - Before a change, `check_change` raises unless the running code may write. `guard.change` only
      checks the key, and tells a running move of its slot to copy it again.
    - Afterwards, `note_fetch` or `note_write` reports the access, if anything `is_recording`.

    Before the program gets a container, `expose` decodes its raw texts. Before a write gets one,
    `grow_value` does a step of resizing it. `_raw_count[0]` is the number of raw texts that exist.
    """

    cdef KeyTracker tracker
    cdef Deadlines deadlines  # deadlines of its keys, if it has some
    cdef KeyLog log  # of the open journal, once a key has changed
    cdef Py_ssize_t exposed_bytes  # the size of the raw texts that were decoded for the program
    cdef public object on_exposed  # warns, given the handler's name, once that size is large

    def __cinit__(self, KeyTracker tracker=None, /):
        self.tracker = KeyTracker() if tracker is None else tracker

    def __init__(self, KeyTracker tracker=None, /):
        """Keyspaces that share `tracker` are tracked together."""

    def __dealloc__(self):
        remove_entry(<PyObject*> self)

    def link_deadlines(self, Deadlines deadlines, /):
        """Drop a key's deadline whenever a program's handler replaces or removes its value."""
        self.deadlines = deadlines

    cdef int clear_deadline(self, object key) except -1:
        return self.deadlines is not None and self.deadlines.discard(key)

    cdef int drop_expiry(self, object key) except -1:
        """Remove the deadline of a key that a handler assigns, and note that for a warning."""
        if self.clear_deadline(key):
            self.tracker.notes.note_dropped_expiry(key)
        return 0

    # Every change of the dict itself is made by these, so that the journal hears of it. Only a
    # value that takes another form, as when it is packed, goes straight to `insert`.

    @cython.final
    cdef inline int put(self, object key, object value) except -1:
        if self.tracker.journal.is_open:
            self.tracker.journal.keys_of(self).note_assignment(plain_name(key))
        return self.insert(key, value)

    @cython.final
    cdef inline int remove(self, object key) except -1:
        if self.tracker.journal.is_open:
            self.tracker.journal.keys_of(self).note_removal(key)
        return PyDict_DelItem(self, key)

    cdef int swap_all(self, Keyspace other) except -1:
        if self.tracker.journal.is_open:
            self.tracker.journal.note_swap(self, other)
        self.swap(other)
        self.warm, other.warm = other.warm, self.warm
        self.exposed, other.exposed = other.exposed, self.exposed
        return 0

    cdef int note_created(self, object key) except -1:
        return self.tracker.note_write(key) if self.tracker.is_recording() else 0

    cdef int note_converted(self, object key, object old) except -1:
        """Keep the homes of its parts valid, since the program may hold one. See `evict`."""
        if is_scalar(<PyObject*> old) or home_of(old) == NULL or self.tracker.journal.is_held(old):
            return 0
        cdef Adoption adoption = Adoption.__new__(Adoption)
        if has_container(old):
            adoption.at_key(self, key)
        return adoption.end()

    cdef int note_decoded(self, Py_ssize_t size_bytes) except -1:
        """The decoded strings take more memory, so warn once there are many."""
        self.exposed_bytes += size_bytes
        if self.exposed_bytes > WARNED_BYTES and self.on_exposed is not None:
            self.on_exposed(self.tracker.handler)
        return 0

    cdef bint is_other_thread(self) noexcept:
        return self.tracker.is_other_thread()

    cdef bint is_changed_elsewhere(self) noexcept:
        return self.tracker.is_applying and self.tracker.is_other_thread()

    # Packed values

    def load(self, key, int code, plain, /):
        """Store a small collection from a snapshot in packed form, and return whether it did.

        If not, the caller must build the value and set the key itself.
        """
        packed = None if self.warm_max < 0 else packed_plain(code, plain)
        if packed is not None:
            self.put(key, packed)
        return packed is not None

    cdef int place(self, object key, object value) except -1:
        """Set a key without tracking it. A wide str is packed at once, and a collection later."""
        if type(value) is RawText:
            return self.put(key, str(value) if self.warm_max < 0 else packed_raw(<RawText> value))
        # Only the key's old container was known to be free of raw texts.
        if self.exposed and PyDict_GetItemWithError(self, key) != <PyObject*> value:
            self.exposed.discard(key)
        if is_packed(<PyObject*> value):
            return self.put(key, unpack(value) if self.warm_max < 0 else value)
        if entry_at(<PyObject*> value) != NULL and not self.tracker.journal.is_held(value):
            follow_to_key(self, key, value)
        if self.warm_max < 0 or never_packs(<PyObject*> value):
            return self.put(key, value)
        if Py_TYPE(value) == &PyUnicode_Type:
            return self.put(key, packed_text(value))
        if isinstance(value, PackedView):  # it has saved its changes itself
            return 0
        self.put(key, value)
        return self.mark_warm(key)

    def peek(self, key, stored, words, /):
        """Like `live`, but may return a view for a read with these words.

        `stored` is what a plain lookup has found at `key`.
        """
        if not is_packed(<PyObject*> stored):
            return stored
        view = open_view(self, key, stored, (<packed_value*> stored).code, words, False)
        return self.unpack_in_place(key, stored) if view is None else view

    def edit(self, key, words, new_kind, bint is_digested, /):
        """Like `get_for_update`, but may return a view for a write with these words.

        If the key is missing, that is an empty view of `new_kind`, unless `new_kind` is None. Its
        first change creates the key. The words are adapted to the container, as by `adapt`.
        """
        if _raw_count[0]:
            adapt_words(self, key, words)
        self.tracker.guard.change(key)

        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            # `needs_value` is true if a handler, digest or watch must see the real container.
            if new_kind is None or self.warm_max < 0 or self.tracker.needs_value(key):
                return None
            return open_view(self, key, None, _codes[new_kind], words, True)

        grow_value(self, key, found)
        stored = <object> found
        if is_packed(found) and not self.tracker.needs_value(key):
            view = open_view(self, key, stored, (<packed_value*> found).code, words, True)
            if view is not None:
                return self.for_command(key, view, is_digested)
        return self.for_command(key, self.unpacked_at(key, found), is_digested)

    def takes_raw(self, key, /):
        """Whether the container at `key` may get a raw text. Ask before fetching it."""
        return takes_raw(self, key)

    def adapt(self, key, words, /):
        """Decode a command's raw words in place, unless `takes_raw` allows them."""
        if _raw_count[0]:
            adapt_words(self, key, words)

    def pairs(self, /):
        """All keys and values, for reading only."""
        self.tracker.use_all_keys()
        return [
            (key, unpack(value) if is_packed(<PyObject*> value) else value)
            for key, value in dict.items(self)
        ]

    def kind(self, key, /):
        """The type of the value at `key`, or None if there is none. Unpacks and tracks nothing."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL or found is <PyObject*> None:
            return None
        return list if kind_of(found) == _stored_list_kind else type_of(found)

    def view(self, key, /):
        """The bytes of the value at `key` if it is exactly a str or bytes, otherwise None."""
        return view_of(self, key)

    def patch(self, key, Py_ssize_t offset, bytes patch not None, bint as_text, /):
        """Overwrite part of a long string in place, leaving a str if `as_text`, otherwise bytes.

        The deadline stays. Returns False, and does nothing, if the value is not a long string.
        """
        if not 0 <= offset <= STRING_BYTES_MAX - len(patch):
            raise ValueError("offset is out of range")
        self.tracker.check_change(key)
        if self.tracker.journal.is_open:
            self.tracker.journal.keys_of(self).note_patch(key, offset, len(patch))
        if not pack_unshared(self, key):
            return False
        patch_packed(self, key, offset, patch, as_text)
        if self.tracker.is_recording():
            self.tracker.note_write(key)
        return True

    # The dict interface

    def __contains__(self, key, /):
        self.tracker.guard.probe(key)
        self.tracker.expire(key)
        return not self.hides(key) and PyDict_Contains(self, key)

    @cython.final
    cdef inline bint hides(self, object key) except -1:
        """Whether this key has expired, and the caller is outside a write. Threads may wait."""
        if not self.tracker.may_be_outside():
            return False
        self.tracker.journal.await_end()
        cdef bint is_hidden = self.is_expired_outside(key)
        self.tracker.journal.await_end()  # that may have let a handler begin
        return is_hidden

    @cython.final
    cdef inline PyObject* find_visible(self, object key) except? NULL:
        # `hides` comes first, since it may let another thread run.
        return NULL if self.hides(key) else PyDict_GetItemWithError(self, key)

    cdef bint is_expired_outside(self, object key) except -1:
        store = self.tracker.store
        if store is None:
            return False
        deadline = self.deadlines.lookup(<PyObject*> key) if self.deadlines.arrays.count else None
        if deadline is None or not store.is_due(deadline):
            if not (store.has_expiring_fields and store.fields.are_all_due_at(key)):
                return False
        return self.tracker.is_outside()

    cdef bint needs_views(self) except -1:
        """Whether the views and iterators of a plain dict would show the caller too much."""
        if self.tracker.runner_here() == READ_HANDLER or self.tracker.in_journaled_read():
            self.tracker.read_copies.has_views = True  # a view in its answer must not outlive it
        return self.tracker.is_other_thread() or self.tracker.is_outside()

    def __len__(self):
        self.tracker.use_all_keys()
        if self.tracker.may_be_outside() and self.tracker.is_outside():
            return self.tracker.store.live_count()
        return PyDict_Size(self)

    def stored_count(self, /):
        """The number of keys, including expired ones that await their removal."""
        self.tracker.use_all_keys()
        return PyDict_Size(self)

    def __iter__(self):
        """Iterate over the keys. Overriding this makes `dict(keyspace)` use `__getitem__`."""
        self.tracker.use_all_keys()
        if self.tracker.is_other_thread():
            return remaining_keys(self, list(dict.keys(self)))
        return remaining_keys(self, dict.__iter__(self)) if self.may_hide() else dict.__iter__(self)

    def __reversed__(self):
        self.tracker.use_all_keys()
        if self.tracker.is_other_thread():
            return remaining_keys(self, list(_dict_reversed(self)))
        keys = _dict_reversed(self)
        return remaining_keys(self, keys) if self.may_hide() else keys

    cdef bint may_hide(self) except -1:
        return self.tracker.is_outside() and self.tracker.store.may_expire

    def keys(self, /):
        """As `dict.keys`."""
        self.tracker.use_all_keys()
        return LiveKeys(self) if self.needs_views() else dict.keys(self)

    def __eq__(self, other, /):
        if isinstance(other, Keyspace):
            other = (<Keyspace> other).visible()
        return self.visible() == other

    cdef dict visible(self):
        """The keys and values that the caller may see, for reading only."""
        return dict(self.items() if self.tracker.is_outside() else self.pairs())

    def __ne__(self, other, /):
        return not self == other

    def __repr__(self):
        return repr(self.visible())

    def keep(self, key, value, bint is_conversion=True, /):
        """Set a key without checking the value, and keep its deadline.

        `is_conversion` says that a new container has the parts of the key's old one.
        """
        self.tracker.check_change(key)
        if self.tracker.journal.has_handler:
            if is_conversion:
                self.tracker.journal.note_conversion(self, key, value)
            # RENAME stores a hash whose fields expire this way.
            if self.tracker.in_write_handler() or self.tracker.journal.is_held(value):
                self.tracker.journal.note_stored(self, key, value)
        elif self.tracker.in_write_handler():
            self.tracker.old_notes.note_replaced(key, PyDict_GetItemWithError(self, key))
        cdef bint has_parts = is_conversion and not is_scalar(<PyObject*> value)
        old = dict.get(self, key) if has_parts else None
        self.place(key, value)
        self.note_converted(key, old)
        if self.tracker.is_recording():
            self.tracker.note_write(key)

    def reshape(self, key, value, /):
        """Like `keep`, for another form of a container that a command has fetched for update.

        Another node may have that form already. So this must not count as a change in a run, whose
        real changes may yet be taken back.
        """
        if self.tracker.journal.is_open:
            old = dict.get(self, key)
            self.place(key, value)
            self.note_converted(key, old)
        else:
            self.keep(key, value)

    cdef object for_program(self, object key, object value):
        """A fetched value as a program gets it. Short deques become lists, which `json` accepts.

        A handler gets the stored container. A machine's read gets a copy. The program's threads and
        callbacks get a read-only one, as does a machine's write below level 13.
        """
        cdef KeyTracker tracker = self.tracker
        expose(self, key, value)

        # Below level 5, even a read gets the stored container. Those logs may rely on changes that
        # a read has made inside a write, which all nodes run.
        if not tracker.has_plain_lists or is_scalar(<PyObject*> value):
            return value

        if tracker.in_journaled_read():
            return tracker.read_copies.get(self, key, value, value)
        if tracker.in_write_handler():
            if type(value) is not dict and isinstance(value, deque):
                value = self.convert_deque(key, value)
            if tracker.journal.has_handler:
                value = tracker.journal.fetch(self, key, value)
            tracker.hold(value)
            return value
        if not tracker.is_outside():
            return value
        if tracker.runner_here() == READ_HANDLER:
            return tracker.read_copies.get(self, key, value, self.without_due_fields(value))
        return copy_for_program(self.without_due_fields(value), True, tracker.in_machine_write())

    cdef object without_due_fields(self, object value):
        return self.tracker.store.fields.visible(value) if has_field_ttls(value) else value

    cdef object convert_deque(self, object key, object items):
        """Replace a short deque with a `list` for a write handler, and return what is then stored.

        A deque that the handler already holds stays in place, since it may still change that.
        """
        cdef KeyTracker tracker = self.tracker
        cdef bint is_held = tracker.holds(items)
        # Levels below 10 do not record which lists are held. We note the keys whose deques were
        # handed out instead, and from level 9 on (`keeps_long_lists`) those count as held.
        if not tracker.stored.tracks_holds:
            if not is_short_list(items):
                tracker.old_notes.note_long_list(key)
            elif tracker.old_notes.had_long_list(key):
                is_held = tracker.stored.checker.keeps_long_lists()
        if is_held or not is_short_list(items):
            return items
        items = list_of(items)
        if tracker.journal.has_handler:
            items = stored_list(items)
            tracker.journal.note_conversion(self, key, items)
        self.put(key, items)
        return items

    cdef object for_loop(self, object key):
        """The value at `key`, as a loop over all values gets it."""
        # From level 10 on, a write handler's loop fetches each value like any other lookup.
        if self.tracker.tracks_holds():
            return self[key]
        value = self.for_program(key, self.live(key))
        if self.tracker.in_write_handler() and not is_scalar(<PyObject*> value):
            self.tracker.stored.check_at_end(key)  # older levels do not track each key of the loop
        return value

    cdef object hand_out(self, object key, PyObject* found):
        """Unpack the value `found` at `key` for a dict lookup, and report the fetch."""
        self.tracker.guard.lend(key)
        if self.tracker.in_write_handler():
            grow_value(self, key, found)
        value = self.unpacked_at(key, found)
        # Packing differs between nodes, so only the unpacked value may decide.
        if self.tracker.guard.has_scope() and self.tracker.in_write_handler():
            if not (is_scalar(<PyObject*> value) or type(value) is bool or is_tagged_scalar(value)):
                self.tracker.guard.scope.check_fetch(key)
        given = self.for_program(key, value)
        if self.tracker.in_journaled_read():
            return given
        if self.tracker.is_recording() and not self.tracker.is_outside():
            self.tracker.note_fetch(key, given)
        return given

    def __getitem__(self, key, /):
        self.tracker.use_key(key)
        cdef PyObject* found = self.find_visible(key)
        if found is NULL:
            raise KeyError(key)
        if never_packs(found):  # immutable
            return <object> found
        return self.hand_out(key, found)

    def get(self, key, default=None, /):
        """As `dict.get`."""
        self.tracker.use_key(key)
        cdef PyObject* found = self.find_visible(key)
        if found is NULL:
            return default
        if never_packs(found):  # immutable
            return <object> found
        return self.hand_out(key, found)

    def get_for_update(self, key, bint is_digested, /):
        """Like `get`, for built-in handlers that may change a container in place.

        `is_digested` is false at old levels, whose digests leave such changes out.
        """
        self.tracker.guard.change(key)
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        if found is NULL:
            return None
        grow_value(self, key, found)
        return self.for_command(key, self.unpacked_at(key, found), is_digested)

    cdef object for_command(self, object key, object value, bint is_digested):
        """Return a value that a built-in command may change in place, and report the fetch."""
        if not is_scalar(<PyObject*> value):
            self.tracker.check_update(key)
        if self.tracker.is_recording():
            self.tracker.note_fetch(key, value, is_digested)
        cdef Journal journal = self.tracker.journal
        if journal.expected:
            journal.adopt_expected()
        if not journal.is_open or is_scalar(<PyObject*> value):
            return value
        if self.tracker.in_write_handler():  # which has called the command's function itself
            return journal.fetch(self, key, value)
        return journal.save_at(self, key, value)

    def set(self, key, value, *, bint keep_expiry):
        """Set a key. With `keep_expiry` its deadline stays, as with INCR; otherwise it goes."""
        self.assign(key, value, BY_SET)
        if not keep_expiry:
            self.clear_deadline(key)

    def create(self, key, value, /):
        """Set a key to a container that a command has made or moved, without a deadline."""
        self.assign(key, value, BY_COMMAND)
        self.clear_deadline(key)

    def __setitem__(self, key, value, /):
        self.assign(key, value, BY_SUBSCRIPT)

    @cython.final
    cdef inline int assign(self, object key, object value, Assignment how) except -1:
        """Set a key, and report that. In a write handler, an unstorable value raises TypeError."""
        cdef KeyTracker tracker = self.tracker
        tracker.check_change(key)
        tracker.expire(key)

        if tracker.journal.has_handler:
            if tracker.in_write_handler():
                return assign_for_handler(self, key, value, how)
            if not is_scalar(<PyObject*> value) and tracker.journal.is_held(value):  # as in RENAME
                tracker.journal.note_stored(self, key, value)

        # Most built-in commands end here, since nothing needs to hear of the change.
        if not tracker.is_recording():
            if never_packs(<PyObject*> value):
                self.put(key, value)
            else:
                self.place(key, value)
            return 0

        if tracker.rules().is_in_write_handler:
            return assign_for_old_handler(self, key, value, how)
        same = self.same_at(key, value)
        self.place(key, value)
        return tracker.note_write(key, same)

    @cython.final
    cdef inline object same_at(self, object key, object value):
        """Return `value` if it is the very object at `key`, and otherwise `_nothing`."""
        cdef PyObject* found = PyDict_GetItemWithError(self, key)
        # Whether two equal decimals are one object differs between nodes, so it must not count.
        return value if found == <PyObject*> value and not is_tagged_scalar(value) else _nothing

    def __delitem__(self, key, /):
        self.tracker.check_change(key)
        self.tracker.expire(key)
        self.remove(key)
        if self.tracker.in_write_handler():
            self.clear_deadline(key)
        if self.tracker.is_recording():
            self.tracker.note_write(key)

    def pop(self, key, default=_nothing, /):
        """As `dict.pop`."""
        self.tracker.use_key(key)
        cdef PyObject* found = self.find_visible(key)
        if found is NULL:
            if default is _nothing:
                raise KeyError(key)
            return default

        self.tracker.check_change(key)
        if self.tracker.in_journaled_handler():  # the journal adopts a value in its place
            value = self.unpacked_at(key, found)
        else:
            value = unpack(<object> found) if is_packed(found) else <object> found
        expose(self, key, value)
        if self.tracker.in_write_handler():
            value = self.for_program(key, value)
            if not self.tracker.journal.has_handler:
                self.tracker.stored.take(key, value)
            self.clear_deadline(key)
        self.remove(key)
        if self.tracker.is_recording():
            self.tracker.note_write(key)
        return value

    def popitem(self, /):
        """As `dict.popitem`."""
        self.tracker.use_all_keys()
        self.tracker.check_change("popitem")
        if self.tracker.tracks_holds() and PyDict_Size(self):
            self.get(next(_dict_reversed(self)))  # so that its value is handed out like any other
        if self.tracker.journal.is_open and PyDict_Size(self):
            self.tracker.journal.keys_of(self).note_removal(next(_dict_reversed(self)))
        self.cancel_growth()  # the entry's position may be reused
        item = dict.popitem(self)
        if is_packed(<PyObject*> item[1]):
            item = item[0], unpack(item[1])
        expose(self, item[0], item[1])
        if self.tracker.in_write_handler():
            self.clear_deadline(item[0])
        if self.tracker.is_recording():
            self.tracker.note_write(item[0])
        return item

    def setdefault(self, key, default=None, /):
        """As `dict.setdefault`."""
        self.tracker.guard.permit(key, "R")
        self.tracker.expire(key)
        cdef PyObject* found = self.find_visible(key)
        if found is NULL:
            self[key] = default
            return default
        return self.hand_out(key, found)

    def update(self, *args, **kwargs):
        """As `dict.update`."""
        cdef PyObject* key
        cdef PyObject* value
        cdef Py_ssize_t at = 0
        items = args[0] if len(args) == 1 and type(args[0]) is dict else dict(*args)
        if kwargs:
            items = {**items, **kwargs}
        if items:
            self.tracker.check_change(next(iter(items)))
        if self.tracker.is_recording() or self.tracker.guard.is_on:
            for name, item in items.items():
                self[name] = item
        else:
            while PyDict_Next(items, &at, &key, &value):
                self.place(<object> key, <object> value)

    def __ior__(self, other, /):
        self.update(other)
        return self

    def clear(self, /):
        """As `dict.clear`."""
        self.take_all()

    def take_all(self, /):
        """Remove all keys. Returns them as a dict, which the caller may free in steps."""
        cdef Keyspace taken = Keyspace()
        self.tracker.use_all_keys()
        self.tracker.check_change("clear")
        if self.tracker.is_recording():
            self.tracker.note_clear(self)
        self.cancel_growth()
        if self.tracker.journal.is_open:
            self.swap_all(taken)
        # The swap needs a known layout of CPython's dicts. Without it, the keys are freed now.
        elif not dict_swap(self, taken):
            dict.clear(self)
        self.warm.clear()
        if self.tracker.in_write_handler() and self.deadlines is not None:
            self.deadlines.take_all()
        return taken

    def exchange(self, Keyspace other not None, /):
        """Swap contents with another keyspace, in constant time."""
        self.tracker.use_all_keys()
        if not (self.tracker.may_change() and other.tracker.may_change()):
            self.tracker.refuse("exchange")
        self.tracker.note_exchange(self, other)
        other.tracker.note_exchange(other, self)
        self.swap_all(other)
        self.tracker.stored.exchange(other.tracker.stored)
        if self.tracker.journal.has_handler:
            self.tracker.journal.join(self).exchange_notes(self.tracker.journal.join(other))

    cdef bint has_plain_views(self) noexcept:
        return self.warm_max < 0 and not self.tracker.in_journaled_handler()

    def values(self, /):
        """As `dict.values`."""
        self.tracker.use_all_keys()
        if self.needs_views():
            return LiveValues(self)
        if self.tracker.is_recording():
            self.tracker.note_fetch_of_all(self)
        return dict.values(self) if self.has_plain_views() else LiveValues(self)

    def items(self, /):
        """As `dict.items`."""
        self.tracker.use_all_keys()
        if self.needs_views():
            return LiveItems(self)
        if self.tracker.is_recording():
            self.tracker.note_fetch_of_all(self)
        return dict.items(self) if self.has_plain_views() else LiveItems(self)

    def copy(self, /):
        """A plain dict with the same items."""
        return dict(self.items())

    def __reduce__(self, /):
        return dict, (dict(self),)


cpdef object get_untracked(data, key):
    """The value at `key` in a keyspace, or None, without tracking."""
    return (<Keyspace?> data).live(key)


cdef int traverse(PyObject* data, visitproc visit, void* arg) except -1:
    """Show the garbage collector a keyspace's tracker, deadlines and warm keys, but no entries.

    No value refers back to the keyspace, so no cycle runs through them. This saves the garbage
    collector from walking millions of keys.
    """
    cdef Keyspace shown = <Keyspace> data
    cdef PyObject** parts = [
        <PyObject*> shown.tracker, <PyObject*> shown.deadlines, <PyObject*> shown.warm
    ]
    cdef int at, found
    for at in range(3):
        found = visit(parts[at], arg) if parts[at] != NULL else 0
        if found:
            return found
    return 0


(<PyTypeObject*> Keyspace).tp_traverse = traverse


def remaining_keys(Keyspace data, keys):
    """Yield the `keys` that have not expired and still exist. Writes go on while a thread walks."""
    for key in keys:
        if not data.hides(key) and PyDict_Contains(data, key):
            yield key


class LiveKeys(KeysView):
    """The keys view of a keyspace, for code outside a write."""

    __slots__ = ()

    def __iter__(self):
        return iter(self._mapping)

    def __reversed__(self):
        return reversed(self._mapping)

    def __repr__(self):
        return repr(dict.fromkeys(self).keys())


class LiveItems(ItemsView):
    """The items view of a keyspace, which unpacks values."""

    __slots__ = ()

    def __iter__(self):
        cdef Keyspace data = self._mapping
        for key in data:
            yield key, data.for_loop(key)

    def __reversed__(self):
        cdef Keyspace data = self._mapping
        for key in reversed(data):
            yield key, data.for_loop(key)


class LiveValues(ValuesView):
    """The values view of a keyspace, which unpacks values."""

    __slots__ = ()

    def __iter__(self):
        cdef Keyspace data = self._mapping
        for key in data:
            yield data.for_loop(key)

    def __reversed__(self):
        cdef Keyspace data = self._mapping
        for key in reversed(data):
            yield data.for_loop(key)
