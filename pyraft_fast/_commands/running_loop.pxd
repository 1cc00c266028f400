cdef object current_task, loop_or_none, set_running_loop
cdef dict _hidden_tasks

cpdef set_loop(loop)
