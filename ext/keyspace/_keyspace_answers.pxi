# Warns of a True inside a handler's answer. Included by _keyspace.pyx.
#
# A handler returns True to answer OK. That also applies inside a list or dict, so a Redis client
# gets {"paid": True} with "OK" in place of the boolean, which is rarely what the author meant.
#
# This only leads to a warning, so it looks no further than the start of a long answer.

from pyraft_fast.protocol.replies import CONTROLS

cdef enum:
    ANSWER_VALUES_MAX = 128


cdef inline bint warn_of_inner_true(KeyTracker tracker, object handler, object answer) except -1:
    """Warn if an answer contains True. Returns whether it does, so the caller can stop looking."""
    cdef Py_ssize_t values_left = ANSWER_VALUES_MAX
    if answer is True or is_scalar(<PyObject*> answer):
        return False
    if not has_true(<PyObject*> answer, &values_left):
        return False
    if type(answer) is dict and len(answer) == 1 and not CONTROLS.isdisjoint(answer):
        return False  # an instruction for the connection, such as {"quit": True}
    if handler is not None and tracker.on_inner_true is not None:
        tracker.on_inner_true(handler)
    return True


cdef bint has_true(PyObject* value, Py_ssize_t* values_left) noexcept:
    """Whether a value is or contains True. It gives up after `values_left` values."""
    cdef PyObject* item
    cdef Py_ssize_t at = 0
    values_left[0] -= 1
    if PyDict_Check(<object> value):
        while values_left[0] > 0 and PyDict_Next(<object> value, &at, NULL, &item):
            if has_true(item, values_left):
                return True
    elif PyList_Check(<object> value) or PyTuple_Check(<object> value):
        while values_left[0] > 0 and at < PySequence_Fast_GET_SIZE(<object> value):
            if has_true(PySequence_Fast_GET_ITEM(<object> value, at), values_left):
                return True
            at += 1
    return <object> value is True
