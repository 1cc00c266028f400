"""The C interface of _entry_level for other compiled modules."""

cdef enum:  # as in _store/rules.py
    TAGGED_SCALARS = 10
    MATCHED_TEXTS = 10
    LIVE_ITERATORS = 10
    JSON_VALUES = 11
    INNER_BOOLEANS = 12
    STORED_LIKE_WORDS = 13

cpdef begin_entry(int level)
cpdef end_entry()
cpdef change_entry_level(int level)
cpdef bint entry_allows(int level) noexcept
