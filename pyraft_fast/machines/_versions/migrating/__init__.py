"""Runs the program's converters and `migrate` to compute the next version's state.

Nothing here stores that state. The leader's `jobs` put it into the log.

    migration       computes the whole state, with the next two modules
    converters      runs a `@converts` function on one value, and checks its result
    migrate_write   runs `migrate` as a write of the new class
    export          cuts a large result into pages for the log
"""
