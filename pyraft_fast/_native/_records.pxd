cpdef list values_in_order(dict given, tuple names)
