cdef class MachineRules:
    cdef readonly bint computes_writes
    cdef readonly bint names_timers, keeps_removed_fields, records_timer_calls
    cdef readonly bint refuses_renumbered_calls, tells_true_in_unions
    cdef readonly bint has_exact_values, has_exact_queries, stores_defaults_for_reads, hashes_fills
    cdef readonly bint refuses_unusable_bounds, has_key_ranges, has_own_codecs, flushes_tables
    cdef readonly bint records_kinds, records_drops, reserves_enum_numbers, extends_frozen_leases
    cdef readonly bint undoes_swallowed_waits, forgets_removed_expiries, keeps_unknown
    cdef readonly bint records_secrets, has_bookmarks, records_history, refuses_mistakes
    cdef readonly bint has_safe_arguments
    cdef readonly bint has_exact_types, has_repairs, has_deep_repairs, records_options
