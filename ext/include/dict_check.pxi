from cpython.dict cimport PyDict_Check


cdef inline int need_dict(object data) except -1:
    """Check for a dict. A parameter typed as `dict` would reject subclasses."""
    if not PyDict_Check(data):
        raise TypeError(f"a dict is needed, not {type(data).__name__}")
    return 0
