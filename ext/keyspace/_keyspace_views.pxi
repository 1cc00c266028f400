# Reads and changes a packed collection without unpacking it.
# Included by _keyspace.pyx. Uses its parts dict, packed, texts, values.
#
# Unpacking a hash for one HGET would create an object for every field. A *view* works on the
# msgpack bytes instead. Those are a header and a row of *entries*, at which a `Cursor` points:
#
#     list, set    array header | text | text | ...
#     hash         map header   | field value | field value | ...
#     sorted set   array header | member score | member score | ...
#
# A view has the methods that the commands use on the unpacked type, so one handler serves both. It
# scans the bytes for each call, as Redis does with a listpack. A change copies them into a new
# packed value, which equals what packing the changed collection would give.
#
# A view lives for one command, and a key has at most one at a time. `open_view` checks the value
# and the command's words beforehand, so no method of a view has to fall back on unpacking.

from cpython.list cimport PyList_Append, PyList_New, PyList_SET_ITEM

cdef extern from "Python.h":
    object PyType_GenericAlloc(PyTypeObject* kind, Py_ssize_t items)
    Py_ssize_t PySlice_AdjustIndices(Py_ssize_t, Py_ssize_t*, Py_ssize_t*, Py_ssize_t)

cdef enum:
    VIEW_COST = 16  # of opening a view, in scanned elements

cdef enum Layout:  # what one entry consists of
    ONE_TEXT
    TWO_TEXTS
    TEXT_AND_SCORE


cdef inline Cursor after_entry(Cursor at, Layout layout) noexcept:
    at = after_text(at)
    if layout == ONE_TEXT:
        return at
    return after_text(at) if layout == TWO_TEXTS else at + SCORE_BYTES


@cython.no_gc
cdef class PackedView:
    """The entries of a packed collection. Each starts with a string."""

    cdef PackedDict data
    cdef object key
    cdef object packed  # None until a new collection gets its first entry
    cdef bint is_new  # the key does not exist yet
    cdef int code
    cdef Layout layout
    cdef Py_ssize_t count
    cdef Cursor first
    cdef Cursor end

    def __len__(self):
        return self.count

    def __contains__(self, word):
        return self.find(word) is not NULL

    cdef Cursor entry(self, Py_ssize_t place) noexcept:
        """The entry at a place from 0 to `count`."""
        cdef Cursor at = self.first
        if place == self.count:
            return self.end
        for _ in range(place):
            at = after_entry(at, self.layout)
        return at

    cdef Cursor indexed(self, Py_ssize_t index) except NULL:
        """The entry at an index, which may be negative."""
        if not -self.count <= index < self.count:
            raise IndexError("index out of range")
        return self.entry(index + self.count if index < 0 else index)

    cdef Cursor find(self, object word) except? NULL:
        """The entry that starts with `word`, or NULL."""
        cdef Text sought, text
        cdef Cursor at = self.first
        if type(word) is not str:
            return NULL
        _owner = encoded(<str> word, &sought)
        while at < self.end:
            text = text_at(at)
            if text.size == sought.size and (
                text.size == 0
                # Names often differ only at the end, and this test is cheaper than the call.
                or text.data[text.size - 1] == sought.data[text.size - 1]
                and memcmp(text.data, sought.data, text.size) == 0
            ):
                return at
            at = after_entry(at, self.layout)
        return NULL

    cdef list listed(self, Py_ssize_t start, Py_ssize_t stop, bint in_pairs, bint backwards):
        """The first element of each entry in a slice, or both elements if `in_pairs`."""
        cdef Py_ssize_t count = PySlice_AdjustIndices(self.count, &start, &stop, 1), done, place
        cdef list found = PyList_New(count << in_pairs)  # the shift doubles the count for pairs
        cdef Cursor at = self.entry(start)
        for done in range(count):
            place = (count - 1 - done if backwards else done) << in_pairs
            fill(found, place, value_at(at) if type(self) is PackedList else decoded(at))
            if in_pairs and self.layout == TWO_TEXTS:
                fill(found, place + 1, value_at(after_text(at)))
            elif in_pairs:
                fill(found, place + 1, score_at(after_text(at)))
            at = after_entry(at, self.layout)
        return found

    cdef unsigned char* splice(
        self, Cursor start, Cursor stop, Py_ssize_t gap_bytes, Py_ssize_t added
    ) except NULL:
        """Switch to a copy in which a gap of `gap_bytes` replaces the bytes from `start` to `stop`.

        `added` is the change in the number of entries, and may be negative.
        Returns the gap, which the caller fills before it calls `save`. Old cursors become invalid.
        """
        cdef bint is_map = self.layout == TWO_TEXTS
        # The header counts a hash's entry once, but a member and its score as two elements.
        cdef Py_ssize_t length = (self.count + added) << (self.layout == TEXT_AND_SCORE)
        cdef Py_ssize_t header = 1 if length < 16 else 3
        cdef Py_ssize_t before = start - self.first, behind = self.end - stop

        packed = packed_blank(_packed_kind, self.code, header + before + gap_bytes + behind)
        cdef unsigned char* at = (<packed_value*> packed).data
        if header == 1:
            at[0] = (FIXMAP if is_map else FIXARRAY) | length
        else:
            at[0], at[1], at[2] = MAP_16 if is_map else ARRAY_16, length >> 8, length & 0xFF
        at += header

        if before:
            memcpy(at, self.first, before)
        if behind:
            memcpy(at + before + gap_bytes, stop, behind)
        self.packed, self.first, self.end = packed, at, at + before + gap_bytes + behind
        self.count += added
        return at + before

    cdef int save(self) except -1:
        """Store the changed bytes at the key."""
        self.data.put(self.key, self.packed)
        if self.is_new:
            self.data.note_created(self.key)
        self.is_new = False
        return 0

    cdef int put_word(self, Cursor start, Cursor stop, object word) except -1:
        """Replace one string with `word`, or insert it as an entry if `start` is `stop`."""
        cdef Text text
        _owner = encoded(word, &text)
        write_text(self.splice(start, stop, packed_size(text), start == stop), text)
        return self.save()

    cdef int remove(self, Cursor at) except -1:
        self.splice(at, after_entry(at, self.layout), 0, -1)
        return self.save()


cdef inline void fill(list items, Py_ssize_t place, object item) noexcept:
    add_ref(<PyObject*> item)
    PyList_SET_ITEM(items, place, item)


@cython.final
@cython.no_gc
cdef class PackedHash(PackedView):
    """Stands in for a dict."""

    def __iter__(self):
        return iter(self.listed(0, self.count, False, False))

    def flat(self, type kind not None=list, /):
        """Each field, followed by its value, in a list of this type. No constructor is called."""
        cdef Cursor at = self.first
        found = PyType_GenericAlloc(<PyTypeObject*> kind, 0)
        while at < self.end:
            PyList_Append(found, decoded(at))
            PyList_Append(found, value_at(after_text(at)))
            at = after_entry(at, TWO_TEXTS)
        return found

    def values(self, /):
        return self.listed(0, self.count, True, False)[1::2]

    def get(self, field, default=None, /):
        cdef Cursor at = self.find(field)
        return default if at is NULL else value_at(after_text(at))

    def pop(self, field, default, /):
        cdef Cursor at = self.find(field)
        if at is NULL:
            return default
        value = value_at(after_text(at))
        self.remove(at)
        return value

    def __setitem__(self, str field not None, value):
        cdef Text name, text
        cdef Cursor at = self.find(field)
        cdef unsigned char* gap
        if at is not NULL:
            self.put_word(after_text(at), after_entry(at, TWO_TEXTS), value)
            return
        _owners = encoded(field, &name), encoded(value, &text)
        gap = self.splice(self.end, self.end, packed_size(name) + packed_size(text), 1)
        write_text(write_text(gap, name), text)
        self.save()


@cython.final
@cython.no_gc
cdef class PackedSet(PackedView):
    """Stands in for a RedisSet, and for its list `items`."""

    @property
    def items(self):
        return self

    def __getitem__(self, Py_ssize_t index):
        return decoded(self.indexed(index))

    def members(self, /):
        """All members, in order."""
        return self.listed(0, self.count, False, False)

    def insert(self, str member not None, /):
        if self.find(member) is not NULL:
            return False
        self.put_word(self.end, self.end, member)
        return True

    def take(self, member, /):
        cdef Cursor at = self.find(member)
        if at is not NULL:
            self.replace_with_last(at)
        return at is not NULL

    def take_at(self, Py_ssize_t place, /):
        cdef Cursor at = self.indexed(place)
        member = decoded(at)
        self.replace_with_last(at)
        return member

    cdef int replace_with_last(self, Cursor at) except -1:
        """Remove a member by moving the last one into its place.

        `RedisSet` does the same. The order decides what SPOP takes, so it must not depend on
        packing.
        """
        cdef Cursor last = self.entry(self.count - 1), behind = after_text(at)
        cdef Py_ssize_t last_bytes = self.end - last
        cdef unsigned char* gap
        if at == last:
            return self.remove(at)
        _old = self.packed  # keeps the cursors valid
        gap = self.splice(at, self.end, last_bytes + (last - behind), -1)
        memcpy(gap, last, last_bytes)
        memcpy(gap + last_bytes, behind, last - behind)
        return self.save()


@cython.final
@cython.no_gc
cdef class PackedList(PackedView):
    """Stands in for a RedisList."""

    def __getitem__(self, Py_ssize_t index):
        return value_at(self.indexed(index))

    def __setitem__(self, Py_ssize_t index, element):
        cdef Cursor at = self.indexed(index)
        self.put_word(at, after_text(at), element)

    def between(self, Py_ssize_t start, Py_ssize_t stop, /):
        return self.listed(start, stop, False, False)

    def append(self, element, /):
        self.put_word(self.end, self.end, element)

    def appendleft(self, element, /):
        self.put_word(self.first, self.first, element)

    def extend(self, elements, /):
        for element in elements:
            self.put_word(self.end, self.end, element)

    def extendleft(self, elements, /):
        for element in elements:
            self.put_word(self.first, self.first, element)

    def pop(self, /):
        return self.take_at(-1)

    def popleft(self, /):
        return self.take_at(0)

    cdef object take_at(self, Py_ssize_t index):
        cdef Cursor at = self.indexed(index)
        element = value_at(at)
        self.remove(at)
        return element

    def keep(self, Py_ssize_t start, Py_ssize_t stop, /):
        """Remove the elements outside a slice."""
        cdef Py_ssize_t count = PySlice_AdjustIndices(self.count, &start, &stop, 1)
        cdef Cursor kept = self.entry(start)
        cdef Py_ssize_t size = self.entry(start + count) - kept
        if count < self.count:
            _old = self.packed  # keeps the cursor valid
            memcpy(self.splice(self.first, self.end, size, count - self.count), kept, size)
            self.save()


@cython.final
@cython.no_gc
cdef class PackedSortedSet(PackedView):
    """Stands in for a SortedSet, and for its dict `scores`. The entries are in rank order."""

    @property
    def scores(self):
        return self

    def score(self, member, /):
        cdef Cursor at = self.find(member)
        return None if at is NULL else score_at(after_text(at))

    def place(self, str member not None, double score, /):
        """The rank of a member that has this score."""
        cdef Text text
        _owner = encoded(member, &text)
        return self.place_of(score, &text, False)

    def flat(self, Py_ssize_t start, Py_ssize_t stop, bint backwards=False, /):
        return self.listed(start, stop, True, backwards)

    def members(self, Py_ssize_t start, Py_ssize_t stop, bint backwards=False, /):
        return self.listed(start, stop, False, backwards)

    def place_of_score(self, double score, bint above, /):
        return self.place_of(score, NULL, above)

    def place_of_key(self, str key not None, bint above, /):
        """The rank of a lexical bound, among the members that have the lowest score."""
        # The caller passes the bound with one character for each of its bytes.
        data = key.encode("latin-1")
        cdef Text text = Text(<Cursor> PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))
        return self.place_of(score_at(after_text(self.first)), &text, above) if self.count else 0

    cdef Py_ssize_t place_of(self, double score, const Text* member, bint above) noexcept:
        """The first rank at or, with `above`, after (score, member). NULL equals any member."""
        cdef Cursor at = self.first
        cdef Py_ssize_t place
        cdef double own
        for place in range(self.count):
            own = score_at(after_text(at))
            # At an equal score, the comparison must be at least 0, or with `above` at least 1.
            if own > score or own == score and (
                0 if member is NULL else compare_texts(text_at(at), member[0])
            ) >= <int> above:
                return place
            at = after_entry(at, TEXT_AND_SCORE)
        return self.count

    def add(self, str member not None, double score, /):
        cdef Text text
        cdef Cursor at = self.find(member)
        cdef bint is_new = at is NULL
        if not is_new:
            if score_at(after_text(at)) == score:
                return False
            self.splice(at, after_entry(at, TEXT_AND_SCORE), 0, -1)
        _owner = encoded(member, &text)
        at = self.entry(self.place_of(score, &text, False))
        write_score(
            write_text(self.splice(at, at, packed_size(text) + SCORE_BYTES, 1), text), score
        )
        self.save()
        return is_new

    def discard(self, member, /):
        cdef Cursor at = self.find(member)
        if at is not NULL:
            self.remove(at)
        return at is not NULL

    def pop_at(self, Py_ssize_t place, /):
        cdef Cursor at = self.indexed(place)
        pair = decoded(at), score_at(after_text(at))
        self.remove(at)
        return pair

    def delete(self, Py_ssize_t start, Py_ssize_t stop, /):
        cdef Py_ssize_t count = PySlice_AdjustIndices(self.count, &start, &stop, 1)
        self.splice(self.entry(start), self.entry(start + count), 0, -count)
        self.save()
        return count


def spliced_block(block, Py_ssize_t start, Py_ssize_t stop, tuple added not None, /):
    """A copy of a long list's block, in which `added` replaces the elements of a slice.

    Returns None if the caller must unpack it: for anything but texts, or if it gets too large.
    """
    cdef PackedView view = PackedList.__new__(PackedList)
    cdef Py_ssize_t gap_bytes = 0, cost
    cdef Text text
    if not is_packed(<PyObject*> block) or attach(view, block) < 0:
        return None
    cost = (view.end - view.first) + ELEMENT_COST * (view.count + len(added))
    for word in added:
        if not is_ascii(word):
            return None
        _owner = encoded(word, &text)
        gap_bytes += packed_size(text)
    if not 0 <= start <= stop <= view.count or cost + gap_bytes > sizes.packed_cost_max:
        return None

    cdef unsigned char* at = view.splice(
        view.entry(start), view.entry(stop), gap_bytes, len(added) - (stop - start)
    )
    for word in added:
        _owner = encoded(word, &text)
        at = write_text(at, text)
    return view.packed


cdef PackedView blank_view(int code):
    """A view without entries, or None if the type has no view."""
    cdef PackedView view
    cdef int form = _forms_by_code[code]
    if form == FORM_DICT:
        view = PackedHash.__new__(PackedHash)
        view.layout = TWO_TEXTS
    elif form == FORM_SCORES:
        view = PackedSortedSet.__new__(PackedSortedSet)
        view.layout = TEXT_AND_SCORE
    elif form == FORM_ITEMS:
        view = PackedSet.__new__(PackedSet)
    elif form == FORM_DEQUE:
        view = PackedList.__new__(PackedList)
    else:
        return None
    view.code = code
    return view


cdef Py_ssize_t attach(PackedView view, object packed) noexcept:
    """Point a view at a value. Returns its number of elements, or -1 if it cannot be scanned.

    That is the case if a program has stored anything but strings in it.
    """
    cdef packed_value* held = <packed_value*> packed
    cdef Cursor at = held.data
    # Up to 15 elements are counted in the low bits of the type byte, and more in the next two
    # bytes. A packed collection is too small to need a longer header.
    cdef bint is_short = at[0] < ARRAY_16
    cdef Py_ssize_t length = at[0] & 0x0F if is_short else at[1] << 8 | at[2]
    at += 1 if is_short else 3
    view.packed, view.first, view.end = packed, at, held.data + held.size
    view.count = length >> (view.layout == TEXT_AND_SCORE)
    if view.layout == TEXT_AND_SCORE:
        return length  # packing has checked the types

    length <<= view.layout == TWO_TEXTS
    for _ in range(length):
        at = after_text(at)
        if at is NULL:
            return -1
    return length


cdef PackedView open_view(
    PackedDict data, object key, object packed, int code, object words, bint is_write
):
    """A view of `packed`, or of a new collection if that is None, for a command with `words`.

    Returns None if the command needs the unpacked value.
    """
    cdef PackedView view = blank_view(code)
    cdef Py_ssize_t elements = 0, count, cost, at
    cdef PyObject* word
    if view is None or type(key) is not str or not (PyList_Check(words) or PyTuple_Check(words)):
        return None
    if packed is not None:
        elements = attach(view, packed)
        if elements < 0:
            return None

    # A large and busy value is better unpacked, but we keep no statistics per key. Instead, all
    # views add their work to one counter, and the value that makes it overflow is unpacked. That is
    # most likely one that causes much of the work. This also bounds the work of one command.
    # Each word after the name and the key may cause one scan, and add one element.
    count = PySequence_Fast_GET_SIZE(words)
    data.scanned += (VIEW_COST + elements + count) * max(count - 2, 1)
    if data.scanned > sizes.view_elements_max:
        data.scanned = 0
        return None

    # Any word after the name and the key may be stored, and the result must still be packable.
    cost = (view.end - view.first) + ELEMENT_COST * elements
    for at in range(2, count):
        word = <PyObject*> PySequence_Fast_GET_ITEM(words, at)
        if kind_of(word) == &PyUnicode_Type:
            # A view compares bytes, so it cannot take a str whose bytes decode to another one.
            if not (is_latin1(word) or round_trips(<object> word)):
                return None
            cost += ELEMENT_COST + PyUnicode_GET_LENGTH(<object> word)
        elif is_raw(word):
            cost += ELEMENT_COST + (<RawText> word).size
        elif is_write or not is_scalar(word):  # a read may look for a number, and will not find it
            return None
    if is_write and cost > sizes.packed_cost_max:
        return None

    view.data, view.key, view.is_new = data, key, packed is None
    return view
