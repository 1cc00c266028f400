# The journal's log for a record. Included by _keyspace.pyx.
#
# A *record* is a small list or dict with nothing but short scalars and further records in it. Most
# lent containers are records, and a handler that loops over thousands changes few. So one log
# covers a whole record, and quickly tells that it is unchanged.
#
# Such a loop would still pile up a log for each record of a large container. So the newest few are
# only *loans*, which that container's log does not list yet. When a loan is closed, we drop its log
# if the record is unchanged and the handler has let go of it.
#
# Reference counts tell us that, and they may differ between nodes. This does no harm, since an
# unchanged record in its old place adds nothing to the digest, and is lent again at its next use.

cdef enum:
    RECORD_VALUES_MAX = 64  # at all depths together
    RECORD_TEXT_MAX = 1024  # characters; a record that has changed is digested whole

cdef struct SavedRecord:  # becomes `RecordLog.saved`; the references are borrowed
    Py_ssize_t size
    Py_ssize_t values_left
    PyObject* objects[4 * RECORD_VALUES_MAX + 2]  # a value may have a key, and be a container


@cython.final
@cython.internal
@cython.no_gc
cdef class RecordLog(Log):
    # For each container, outermost first: itself, the number of objects that it holds, and those.
    # A dict holds its keys and values in turn.
    cdef tuple saved
    cdef object address
    # While it is a loan: the log of the large container, and the record's key or index there.
    cdef Log lender
    cdef object place

    cdef int stop(self) except -1:
        _logs.pop(self.address, None)
        return 0

    cdef inline Py_ssize_t count_at(self, Py_ssize_t at) except -1:
        return <object> PyTuple_GET_ITEM(self.saved, at + 1)

    cdef int undo(self) except -1:
        cdef Py_ssize_t at = 0, count
        while at < len(self.saved):
            container, count = self.saved[at], self.count_at(at)
            at += 2 + count
            held = self.saved[at - count : at]
            if type(container) is list:
                PyList_SetSlice(container, 0, len(container), held)
            else:
                fill_dict(container, dict(zip(held[::2], held[1::2])))
        return 0

    cdef bint is_unchanged(self) except -1:
        cdef Py_ssize_t at = 0, count
        while at < len(self.saved):
            count = self.count_at(at)
            if not holds_the_same(self.saved[at], self.saved, at + 2, count):
                return False
            at += 2 + count
        return True

    cdef bint may_have_shared_parts(self) except -1:
        """Whether an inner container has a reference besides its parent's and our two."""
        cdef Py_ssize_t at = 2 + self.count_at(0)
        while at < len(self.saved):
            if refs_of(PyTuple_GET_ITEM(self.saved, at)) > 3:
                return True
            at += 2 + self.count_at(at)
        return False

    cdef bint is_needless(self) except -1:
        """Whether a loan's record is as it was, and only its parent leads to any part of it.

        We hold it twice. If it has moved, its parent's log holds it too, so it is never needless.
        """
        if refs_of(<PyObject*> self.target) > 3 or self.may_have_shared_parts():
            return False
        return self.is_unchanged()


cdef RecordLog record_log(object container, object address):
    """A new log for a plain list or dict, or None if that is no record."""
    cdef SavedRecord found
    cdef Py_ssize_t at
    found.size, found.values_left = 0, RECORD_VALUES_MAX
    if not save_record(container, &found):
        return None

    cdef tuple saved = PyTuple_New(found.size)
    PyObject_GC_UnTrack(<void*> saved)
    for at in range(found.size):
        add_ref(found.objects[at])
        PyTuple_SET_ITEM(saved, at, <object> found.objects[at])
    cdef RecordLog log = RecordLog.__new__(RecordLog)
    log.saved, log.address, log.is_lent = saved, address, True
    return log


cdef bint save_record(object container, SavedRecord* saved) except -1:
    """Append a plain list or dict to `saved`. Returns False if it is no record."""
    cdef bint is_list = type(container) is list
    cdef Py_ssize_t at = 0, size = len(container), start = saved.size + 2, end = start
    cdef PyObject** objects = saved.objects
    saved.values_left -= size
    if saved.values_left < 0 or size > sizes.lent_whole_max:
        return False
    if is_list:
        for at in range(size):
            objects[start + at] = <PyObject*> PyList_GET_ITEM(container, at)
        end += size
    else:
        while PyDict_Next(container, &at, &objects[end], &objects[end + 1]):
            end += 2
    count = <object> (end - start)  # Python never frees so small an int
    objects[start - 2], objects[start - 1] = <PyObject*> container, <PyObject*> count
    saved.size = end

    for at in range(start, end):
        if kind_of(objects[at]) == &PyUnicode_Type:
            if PyUnicode_GET_LENGTH(<object> objects[at]) > RECORD_TEXT_MAX:
                return False
            continue
        value = <object> objects[at]
        if type(value) is dict or type(value) is list:
            if not save_record(value, saved):
                return False
        elif type(value) is bytes or type(value) is RawText:
            if len(value) > RECORD_TEXT_MAX:
                return False
        elif not (category(value) == SCALAR or is_plain(value)):
            return False
    return True


cdef bint holds_the_same(container, tuple saved, Py_ssize_t start, Py_ssize_t count) except -1:
    cdef PyObject* key
    cdef PyObject* item
    cdef Py_ssize_t at = 0
    if type(container) is list:
        if len(<list> container) != count:
            return False
        for at in range(count):
            if not is_same(<PyObject*> PyList_GET_ITEM(container, at), saved, start + at):
                return False
        return True

    if 2 * PyDict_Size(container) != count:
        return False
    while PyDict_Next(container, &at, &key, &item):
        if not (is_same(key, saved, start) and is_same(item, saved, start + 1)):
            return False
        start += 2
    return True


cdef inline bint is_same(PyObject* value, tuple saved, Py_ssize_t at) except -1:
    """Whether it is the saved object, or a scalar that nothing else tells from that."""
    return value == PyTuple_GET_ITEM(saved, at) or are_equal_scalars(<object> value, saved[at])


cdef bint are_equal_scalars(object one, object other) except -1:
    if not (is_plain(one) and is_plain(other)):
        return False
    return digest_value(one, WHOLE) == digest_value(other, WHOLE)
