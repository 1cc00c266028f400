cpdef list values_in_order(dict given, tuple names)
cpdef bytes memory_image(value)
cpdef bint has_memory_image(value, bytes image) except -1
cpdef object own_attribute(value, str name)
