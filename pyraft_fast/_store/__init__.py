"""The replicated state: the data that the log builds on every node, and that snapshots save.

Nodes that have applied the same log must give the same answers, although their clocks differ, they
run different releases, and some have started from a snapshot. This package holds the state that
commands work on, and the rules that keep it equal.

Start with `store`. A `Store` is one database: a dict of keys (`ext/keyspace/_keyspace.pyx`), their
deadlines, and the time of the current log entry. The store of database 0 owns all the others.

    databases          store, databases, selection, interfaces
    values             types/
    logged commands    words, targets
    expiry             field_expiry, ttl_pause
    rolling upgrades   agreement, rules, behaviour
    snapshots          codes, stream_codes, aliases; for restores and recoveries, counters and kinds
    Redis' features    watches, scans, script_cache, script_limits, libraries, rng
    this node's own    channels, observers
    plain handlers     value_check, handler_checker, mistakes, handler_warnings, unstorable,
                       pruning, copies
    nodes that differ  full_checks, repairs, entries
    machines           computed, results, timer_holds
    memory             footprint, background_jobs

Only the serving thread changes the data, and it holds `node.data_lock` while it applies entries. A
program's threads may read. Snapshots are written by a forked child.

What must always hold
---------------------
1. Only log entries change replicated state, and they take their time and random numbers from the
   log. A read hides an expired key, but does not remove it.
2. A node that has loaded a snapshot behaves like one that has applied the whole log. So a write
   must not depend on anything local, such as a cache or whether a value is packed.
3. An old entry keeps its effect. Any change to it, even a bug fix, needs a new level in `rules`.
"""
