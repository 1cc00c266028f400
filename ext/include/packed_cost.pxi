# How large a packed collection may be; see _keyspace_packed.pxi.

cdef enum:
    PACKED_COST_MAX = 16384  # per collection; packing this much takes some microseconds
    ELEMENT_COST = 16  # per element, in addition to its characters
