"""The C interface of _scalars for other compiled modules."""

cpdef bint is_tagged_scalar(value) except -1
cpdef bint needs_tag(value) except -1
cpdef str scalar_text(value)
cpdef tuple encode_scalar(value)
cpdef bint has_foreign_zone(value) except -1
cpdef object with_fixed_zone(value)
