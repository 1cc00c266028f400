cpdef encode_group(
    head, long long offset, state, long long start, long long durable_offset, records,
)
