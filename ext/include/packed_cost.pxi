# What counts against the size of a packed collection; see _keyspace_packed.pxi.

cdef enum:
    ELEMENT_COST = 16  # per element, in addition to its characters
