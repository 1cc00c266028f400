# Keeps Python's garbage collector from walking stored records, which would take it half a second
# per million. They have no cycles, so reference counts free them. The program's own objects, and
# the collector's settings, stay as they are.

cdef extern from "Python.h":
    void PyObject_GC_UnTrack(void* container)

cdef enum:
    # Larger dicts stay in the collector's sight.
    HIDDEN_DICT_ENTRIES_MAX = 64


cdef inline int hide_from_collector(object part) except -1:
    """Call this for a part of a stored value that nothing else refers to."""
    cdef bint is_record = type(part) is dict and len(<dict> part) <= HIDDEN_DICT_ENTRIES_MAX
    if is_record or isinstance(part, list):
        PyObject_GC_UnTrack(<void*> part)
    return 0
