# A C copy of those sizes in `_base/thresholds.py` that hot code reads. It follows a test's changes.

from pyraft_fast._base import thresholds

cdef struct Thresholds:
    Py_ssize_t digested_keys_max
    Py_ssize_t freed_values_max
    Py_ssize_t growing_positions_min
    Py_ssize_t idle_long_list_min
    Py_ssize_t long_list_min
    Py_ssize_t packed_cost_max
    Py_ssize_t patched_string_bytes_min
    Py_ssize_t plain_list_max
    Py_ssize_t raw_search_elements_max
    Py_ssize_t read_copy_values_max
    Py_ssize_t record_length_max
    Py_ssize_t record_values_max
    Py_ssize_t saved_entries_max
    Py_ssize_t shallow_copy_entries_max
    Py_ssize_t view_elements_max
    Py_ssize_t visited_entries_max
    Py_ssize_t walked_keys_max

cdef Thresholds sizes


def _copy_thresholds():
    global sizes
    names = <dict> <object> sizes  # Cython converts between a struct and a dict of its fields
    sizes = {name: getattr(thresholds.thresholds, name) for name in names}


thresholds.subscribe(_copy_thresholds)
