"""Every behaviour that differs from the release before, and the level from which it holds.

Nodes of different releases apply the same log. If an upgraded node used a fix at once, its data
would differ from the others'. So the code keeps both behaviours, and chooses by the cluster's level
(`agreement`): `if store.level >= rules.LAST_ENTRY`.

This file is an index. Each comment states the new behaviour; search for the name to find the code
and the old behaviour. `Schedule`, `Queue` and `Limits` are machines in `ready`, and the *catalog*
is the replicated record of each machine's version and schema.

Two things are not listed: new write commands, whose specs name their level, and levels below 5,
which `_legacy` replays (see `behaviour`).

A machine's write normally runs on one node, so most changes to it need no level. But "a write that
a handler calls" is a machine's write inside a plain handler, and every node runs that. An *index*
finds the items of a machine's table by a value or range. `Leases` is a table whose items expire
unless they are renewed, and a *timer* is a call that is scheduled for later.
"""

from typing import Final

# Level 5, release 0.5. Keep these: the fingerprints of ready-made machines in old logs cover them.
SPLIT_SLOTS: Final = 5  # Schedule stores the many jobs of one instant in several items
ZONED_SCHEDULES: Final = 5  # Schedule allows for summer time, since only one node runs its writes
ZOOKEEPER_EXTRAS: Final = 5  # the ZooKeeper port has TTL nodes, a super user and an import

# Level 6, release 0.6
NAMED_TIMERS: Final = 6  # the call that runs a timer names its command; RAFT.TIMER can hold it
EXTENDED_LEASES: Final = 6  # `Leases` get back the time for which a slow write held up renewals
RECURRING_DIFFERENCES: Final = 6  # a command that differs twice on a minority is suspended
IDLE_CONSUMERS: Final = 6  # a stream's consumer is created and seen even if it gets no entries
LAST_ENTRY: Final = 6  # XREAD takes the id `+`
NEWER_ERRORS: Final = 6  # arguments are checked, and errors worded, as in Redis 7.4
SCRIPTED_WAITS: Final = 6  # scripts may call blocking commands, which return at once
SHORT_NUMBERS: Final = 6  # a script passes 0.1 to a command as 0.1, not as 0.10000000000000001
METERED_COMPARISONS: Final = 6  # a script is charged for comparing long strings
TRIMMED_LAG: Final = 6  # a consumer group's lag omits entries trimmed before it read them
REMOVED_FIELDS: Final = 6  # the catalog remembers the removed fields whose data stay
TIMER_CALLS: Final = 6  # it also remembers the parameters of the writes that timers may call
# A method's `since` names the oldest version whose callers it serves. Such callers are still
# refused if their enums have other numbers.
RENUMBERED_CALLS: Final = 6
CLOCK_SET_BACK: Final = 6  # Schedule goes on after the clock is corrected
REPLACED_RUNS: Final = 6  # `Schedule.done` of a replaced run leaves its replacement alone
UNTAKEN_JOBS: Final = 6  # `Queue.done` can remove a job that nobody has taken
TRUE_IN_UNIONS: Final = 6  # a machine's answer of type `int | bool` or Any tells True from 1
CUT_CYCLES: Final = 6  # a list that a handler has put into itself is taken out again
HALF_DONE_WRITES: Final = 6  # a handler that has changed data cannot answer TRYAGAIN
GROWN_CONTAINERS: Final = 6  # a container that has grown by an eighth is checked in full

# Level 7, release 0.7
# In a write that a handler calls, assigning a text to an item removes its deadline, even if the new
# text looks like the result of `+=`.
STATED_EXPIRY: Final = 7
EXACT_QUERIES: Final = 7  # in a write that a handler calls, indexes refuse misleading queries
REVISED_READY_WRITES: Final = 7  # ready-made machines store windows, delays, retries and owners
# If a read meets a record that lacks a new field with a default factory, the node has that default
# stored through the log. It does not guess whether the factory always gives the same value.
DEFAULTS_FOR_READS: Final = 7
SCRIPTS_WHEN_FULL: Final = 7  # over maxmemory, a script runs until its first write needs memory
# A leader can pass a machine's write to a node with a newer program. This depends on the highest
# level that the nodes support, and not on the cluster's.
NEWER_CODE_WRITES: Final = 7
CHANGE_SETS: Final = 7  # the calls of several batches share an entry, which is applied as a whole
EXACT_VALUES: Final = 7  # a time is stored with its offset; pydantic checks its own limits
# A script's Lua heap has only the libraries that it names, and its codecs are written in C.
SMALL_IMAGES: Final = 7
LONG_SCRIPT_REPLIES: Final = 7  # a script can get a reply of more than 1,048,576 elements
HASHED_FILLS: Final = 7  # an entry that stores a default names the old value by its hash

# Level 8, release 0.8
# In a write that a handler calls, an index refuses a range's bound that it cannot use, instead of
# ignoring it.
UNUSABLE_BOUNDS: Final = 8
STORED_ENUMS: Final = 8  # a handler's members of str and int enums are stored as their values
FULL_CHECKS: Final = 8  # an entry compares large containers in full; RAFT.REPAIR has PRUNE
HASHED_REPEATS: Final = 8  # RAFT.ONCE repeats an answer only for the command that got it
GROUPED_HANDLERS: Final = 8  # the agreement says where a handler's keys are, so groups can run it
CHECKED_WRAPPERS: Final = 8  # a handler that `functools.wraps` a built-in one is like any other
PACKED_REPEATS: Final = 8  # RAFT.ONCE keeps a machine's answer for a Python caller as it was packed
SCRIPT_BUDGETS: Final = 8  # a script's limits grow with the data that it finds; stops are recorded
NATIVE_LIBRARIES: Final = 8  # `bit` and `struct` are in C; libraries take arguments as in Redis
DIGESTED_BYTES: Final = 8  # the outcome of a script covers the bytes of its commands' words
WHOLE_ZADD: Final = 8  # a ZADD that refuses its only member leaves no empty key
SCORED_LEX_RANGES: Final = 8  # a lexical range is searched among the members of all scores
PAGED_LONG_ELEMENTS: Final = 8  # a scan returns a few long elements in pages
KEY_RANGES: Final = 8  # in a write that a handler calls, `Index.by_key` takes subscripts and bounds

# Level 9, release 0.9
COUNTED_SOURCES: Final = 9  # a handler's fingerprint counts the source of what it cannot follow
# We encode a machine's records and containers ourselves. pydantic's JSON is used only for values
# without parts.
OWN_CODECS: Final = 9
RANDOM_SEEDS: Final = 9  # random numbers depend on a seed that each leader renews
SEPARATE_PARTS: Final = 9  # shared lists and dicts are copied, whatever their container's size
SUSPECTED_HANDLERS: Final = 9  # a full check that differs twice suspends the key's handlers
TYPED_RECORDS: Final = 9  # `node.call`, DUMP and RESTORE keep the types in a handler's records
MATCHED_BYTES: Final = 9  # LREM, LINSERT and LPOS find an element that a handler stored as bytes
REPLACED_BOOLEANS: Final = 9  # assigning True over True removes a deadline, like any assignment
LAZY_EXPIRY: Final = 9  # a write handler removes only those expired keys that it uses
INDEXED_SCANS: Final = 9  # a script's SCAN pages through the live keys instead of a copy
FLUSHED_TABLES: Final = 9  # a machine's dict that was cleared is emptied at once, not item by item
VACATED_SLOTS: Final = 9  # Schedule forgets the time of a job that is moved or cancelled
HELD_LONG_LISTS: Final = 9  # a list that a handler has got as a deque stays one until it returns

# Level 10, release 0.10
KEPT_VALUES: Final = 10  # an unstorable value is undone or reported, but never deleted
TAGGED_SCALARS: Final = 10  # handlers can store decimals, dates, UUIDs and long integers
# Commands change a list in place while a handler holds it. If they move a value or an element to
# another key, its pending checks move too.
HELD_CONTAINERS: Final = 10
LIVE_ITERATORS: Final = 10  # a loop over a deque or a set follows the changes to it
TYPED_NUMBERS: Final = 10  # INCR, HINCRBY and the like keep the type of a handler's number
RECORD_ARGUMENTS: Final = 10  # `node.call` takes a record as an element or as a field's value
DISTINCT_STREAMS: Final = 10  # no two commands get the same random numbers
PYRAFT_DEADLINES: Final = 10  # `set_ttl` and `check_ttl` act as in pyraft
DICTS_AS_TREES: Final = 10  # the commands for hashes and for trees take each other's values
NAMED_SOURCES: Final = 10  # a handler's fingerprint says which definition has which source
# A command that was suspended because nodes differed runs again once the nodes on one side of that
# difference have been restarted (`repairs`).
RESTARTS_RESUME: Final = 10
RECORDED_KINDS: Final = 10  # the catalog marks ready-made machines and `Timers` fields
WINDOWS_BY_END: Final = 10  # `Limits.give_back` and `amount` find a window by its end, like `use`
WITHDRAWN_RUNS: Final = 10  # Schedule does not reuse the time of a run that a worker still has
# In a machine's union, a record keeps its class even if it equals one of another class. A hashable
# class is not assumed to be immutable, and no key is stored in the order of hashes.
EXACT_CLASSES: Final = 10
TYPED_REPEATS: Final = 10  # a program that repeats a handler's write gets the same types
RECORDED_DROPS: Final = 10  # the catalog says which removed fields all nodes want deleted
FROZEN_LEASES: Final = 10  # leases are extended while a migration keeps them from being renewed
