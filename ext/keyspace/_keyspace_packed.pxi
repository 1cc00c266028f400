# Packs values into their snapshot encoding to save memory.
# Included by _keyspace.pyx. Uses its parts stored_list, texts, values.
#
# We pack small collections that have not been used lately, and *wide* strings, for which Python
# takes two or four bytes per character. Nobody may notice it, so a collection is packed only if
#
# - it comes back exactly the same, which a tuple or an instance of a subclass would not;
# - nothing else refers to it or to a container in it, since a change through that reference would
#   be lost; and
# - it is quick to unpack. Its *cost* is its characters plus `ELEMENT_COST` for each element.

include "packed_cost.pxi"

cdef enum:
    WIDE_HEAD_BYTES = 53  # how much larger a str's header is than a packed value's
    NESTED_PACKED_MAX = 8  # depth of nested containers

cdef object _pack = _entry.packed
cdef object _unpack = _entry.unpacked
cdef PyTypeObject* _packed_kind = <PyTypeObject*> <PyObject*> _entry.Packed
cdef PyTypeObject* _set_kind = NULL
cdef PyTypeObject* _sorted_set_kind = NULL
cdef object _long_kind = None
cdef object _expiring_kind = None  # of a hash whose fields may expire
cdef dict _codes = {}  # type codes by type
cdef dict _kinds = {}  # types of ours by type code
cdef int[256] _forms_by_code  # 0 for the type codes that have no `PackedView`


def pack_as(kind, int code, /):
    """Allow values of exactly this type to be packed, under their snapshot type code."""
    global _set_kind, _sorted_set_kind, _expiring_kind
    _codes[kind] = code
    if _forms.get(kind) == FORM_ITEMS:
        _set_kind = <PyTypeObject*> kind
    elif _forms.get(kind) == FORM_SCORES:
        _sorted_set_kind = <PyTypeObject*> kind
    elif _forms.get(kind) == FORM_TREE:
        _expiring_kind = kind
    if kind in _forms:
        _kinds[code] = kind
    if _forms.get(kind) != FORM_TREE:
        _forms_by_code[<unsigned char> code] = FORM_DICT if kind is dict else _forms.get(kind, 0)
    # Any dict or list of texts is a valid value of these types, so the snapshot's reader may pack
    # it without decoding it.
    if kind is dict or _forms.get(kind) in (FORM_DEQUE, FORM_ITEMS):
        _entry.load_packed(code, kind is dict)


@cython.binding(True)  # otherwise Python reports a different signature
def know_long(kind, /):
    """Register the type for long lists, whose middle is packed."""
    global _long_kind
    _long_kind = kind


@cython.binding(True)  # otherwise Python reports a different signature
def packed_list(list items not None, /):
    """Pack a block of a long list.

    Returns the list itself if it costs too much, holds a container, or would not round-trip.
    """
    cdef Py_ssize_t cost = sizes.packed_cost_max
    # Starting at the greatest depth refuses any nested container.
    if not can_pack_all(<PyObject*> items, NESTED_PACKED_MAX, &cost):
        return items

    # A block needs no type code, so that byte holds the answer of `block_has_numbers`.
    for item in items:
        if type(item) is not str and isinstance(item, (int, float)):
            return _pack(1, items)
    return _pack(0, items)


def block_has_numbers(block, /):
    """Whether a block that `packed_list` has packed holds an int, a float or a bool."""
    if not is_packed(<PyObject*> block):
        raise TypeError("the block is not packed")
    return (<packed_value*> block).code != 0


cdef inline bint is_packed(PyObject* value) noexcept:
    return kind_of(value) == _packed_kind


cdef inline bint never_packs(PyObject* value) noexcept:
    """Whether a value is never packed, being neither a collection nor a wide string."""
    if kind_of(value) == &PyUnicode_Type:
        return PyUnicode_KIND(<object> value) == 1
    return is_scalar(value) and not is_raw(value)


cdef object unpack(object packed, bint keeps_raw=False):
    """Unpack a value into a new object. With `keeps_raw`, a hash or list may get raw texts."""
    cdef bint is_raw_form = _forms_by_code[(<packed_value*> packed).code] in (FORM_DICT, FORM_DEQUE)
    # Our argument may be borrowed from the keyspace. Building a value such as a UUID can start the
    # garbage collector, whose finalizers let other code replace the key and free these bytes.
    kept = packed
    # The second argument is the depth at which texts may stay raw; 1 means the direct elements.
    code, plain = _unpack(kept, 1 if keeps_raw and is_raw_form else NO_DEPTH)
    kind = _kinds.get(code)
    if kind is None:
        return plain

    form = _forms[kind]
    if form == FORM_DEQUE:
        return kind(plain)
    if form == FORM_TREE:  # a hash whose fields expire
        return kind.of_flat(plain)

    value = kind.__new__(kind)
    if form == FORM_ITEMS:  # of a set, whose members are all different
        value.places = {member: at for at, member in enumerate(<list> plain)}
        value.items = plain
    else:
        value.scores = scores = {}
        for at in range(0, PySequence_Fast_GET_SIZE(plain), 2):
            scores[plain[at]] = plain[at + 1]
        value.entries = Ranks(scores.items())
    return value


cdef object packed_plain(int code, object plain):
    """Pack a value from its snapshot form. Returns None if the caller must build the object."""
    cdef Py_ssize_t cost = sizes.packed_cost_max, at
    kind = _kinds.get(code)
    if type(plain) is not (dict if code == _codes[dict] else list):
        return None
    if kind is None and code != _codes[dict] and code != _codes[list]:
        return None
    if not can_pack_all(<PyObject*> plain, 0, &cost):
        return None

    if kind is not None and _forms[kind] == FORM_SCORES:
        # Members alternate with scores. Views trust them to be texts and floats other than NaN.
        if len(plain) % 2:
            return None
        for at in range(0, PySequence_Fast_GET_SIZE(plain), 2):
            score = plain[at + 1]
            if type(plain[at]) is not str or type(score) is not float or score != score:
                return None
            # Views rely on the order, which an imported RDB file does not have.
            if at and not is_ranked_before(plain[at - 2], plain[at - 1], plain[at], score):
                return None
    return _pack(code, plain)


cdef object packed_text(object text):
    """A text with characters of two or four bytes, packed if that is shorter.

    UTF-8 never needs more than four bytes per character, so only a width of two is measured.
    """
    cdef Py_ssize_t at, size = PyUnicode_GET_LENGTH(text)
    cdef Py_ssize_t nbytes = size
    cdef const unsigned short* narrow = <const unsigned short*> PyUnicode_DATA(text)
    if PyUnicode_KIND(text) == 2:
        # Estimate its UTF-8 size: one byte below 0x80, two below 0x800, and otherwise three. A
        # surrogate (top bits 0x1B) stands for one invalid byte, so its two are an overestimate.
        for at in range(size):
            nbytes += (narrow[at] >= 0x80) + (narrow[at] >= 0x800 and (narrow[at] >> 11) != 0x1B)
        if nbytes >= 2 * size + WIDE_HEAD_BYTES:
            return text
    return _pack(_codes[str], text) if round_trips(text) else text


cdef bint is_packed_in_python(object value) except -1:
    """Whether `packed_alone` runs Python code after it has begun to copy the contents."""
    cdef int form = form_of(value)
    return form == FORM_TREE or (form == FORM_DEQUE and len(value) >= sizes.idle_long_list_min)


cdef object packed_alone(object value):
    """Pack a collection that only the keyspace refers to. Returns None if that is impossible.

    The result replaces the stored value. It is a packed value, or a long list with packed blocks.
    """
    cdef Py_ssize_t cost = sizes.packed_cost_max
    kind = type(value)
    code = _codes.get(kind)
    if code is None:
        return None
    form = _forms.get(kind)
    if form is None:
        return _pack(code, value) if can_pack_all(<PyObject*> value, 0, &cost) else None

    if len(value) <= sizes.packed_cost_max // ELEMENT_COST:
        plain = plain_of(value, form)
        if plain is not None and can_pack_all(<PyObject*> plain, NESTED_PACKED_MAX, &cost):
            return _pack(code, plain)

    # A list that cannot be packed whole can become a long list, which packs it in blocks.
    if form == FORM_DEQUE and sizes.idle_long_list_min <= len(value) <= sizes.long_list_min:
        return _long_kind(value)
    return None


cdef list plain_of(object value, int form):
    """The snapshot form of one of our types, or None if it must stay unpacked.

    That is so if a part of it is referenced elsewhere. The caller checks the contents.
    """
    if form == FORM_DEQUE:
        return list_of(value)
    if form == FORM_TREE:
        return value.flat()

    # An unshared part has two references: its owner's, and our variable.
    if form == FORM_ITEMS:
        items, places = value.items, value.places
        return items if refs_of(<PyObject*> items) == 2 == refs_of(<PyObject*> places) else None
    scores, entries = value.scores, value.entries
    if refs_of(<PyObject*> scores) != 2 or refs_of(<PyObject*> entries) != 2:
        return None
    return entries.flat(0, len(scores)) if can_pack_scores(scores) else None


cdef bint can_pack_scores(dict scores) except -1:
    """Whether the members and scores of a sorted set have the right types, and fit the budget.

    Ask this before `flat`, which decodes every binary member. That takes 30 ms for a megabyte, and
    one step of cooling can meet the same set a thousand times, since each ZADD may queue its key.
    """
    cdef Py_ssize_t cost = 0
    for member, score in scores.items():
        if type(member) is not str or type(score) is not float:  # only a handler can cause this
            return False
        cost += 2 * ELEMENT_COST + PyUnicode_GET_LENGTH(member)
        if cost > sizes.packed_cost_max:
            return False
    return True


cdef bint can_pack(PyObject* value, int depth, Py_ssize_t* cost) except -1:
    """Whether a value and its contents survive packing, within the `cost` budget."""
    cdef PyTypeObject* kind = kind_of(value)
    cost[0] -= ELEMENT_COST
    if kind == &PyUnicode_Type:
        cost[0] -= PyUnicode_GET_LENGTH(<object> value)
        return cost[0] >= 0 and (PyUnicode_KIND(<object> value) == 1 or round_trips(<object> value))
    if kind == &PyBytes_Type:
        cost[0] -= PyBytes_GET_SIZE(<object> value)
        return cost[0] >= 0
    if is_raw(value):
        cost[0] -= (<RawText> value).size
        return cost[0] >= 0
    if kind == &PyDict_Type or is_list(kind):
        return (
            depth < NESTED_PACKED_MAX and refs_of(value) == 1 and can_pack_all(value, depth, cost)
        )
    return cost[0] >= 0 and category(<object> value) == SCALAR


cdef bint can_pack_all(PyObject* held, int depth, Py_ssize_t* cost) except -1:
    """Whether all contents of a dict or list survive packing."""
    cdef PyObject* key
    cdef PyObject* item
    cdef PyTypeObject* kind
    cdef Py_ssize_t at = 0
    if kind_of(held) == &PyDict_Type:
        while PyDict_Next(<object> held, &at, &key, &item):
            kind = kind_of(key)
            if kind != &PyUnicode_Type and kind != &PyLong_Type and kind != &PyBytes_Type:
                return False
            if not (can_pack(key, 0, cost) and can_pack(item, depth + 1, cost)):
                return False
        return True
    for at in range(PySequence_Fast_GET_SIZE(<object> held)):
        if not can_pack(<PyObject*> PySequence_Fast_GET_ITEM(<object> held, at), depth + 1, cost):
            return False
    return True
