cdef class Bounds:
    cdef public Py_ssize_t batch_bytes_soft
    cdef public Py_ssize_t batch_commands_max
    cdef public Py_ssize_t batch_reads_max  # of one requester
    cdef public Py_ssize_t due_bytes_max  # expected reply bytes at which writes must wait
    cdef public Py_ssize_t input_bytes_max
    cdef public Py_ssize_t output_bytes_max
    cdef public Py_ssize_t output_bytes_pause
    cdef public Py_ssize_t pipeline_commands_max
    cdef public Py_ssize_t unanswered_bytes_max  # command bytes at which we wait for answers
    cdef public Py_ssize_t window_bytes_min
    cdef public Py_ssize_t reply_bytes_max
    cdef public Py_ssize_t transaction_memory_bytes_max
    cdef readonly Py_ssize_t run_reads_max
    cdef readonly Py_ssize_t staged_clients_max
