"""Every behaviour that differs from the release before, and the level from which it holds.

An entry must have the same effect in every replay, and on nodes of different releases. So the code
keeps both behaviours, and chooses by the cluster's level (`agreement`):
`if store.level >= rules.LAST_ENTRY`. Levels below `LEVEL_MIN` are only replayed, so they have no
rules for what a node proposes.

This file is an index. Each comment states the new behaviour; search for the name to find the code
and the old behaviour. `Schedule`, `Queue` and `Limits` are machines in `ready`.

Two things are not listed: new write commands, whose specs name their level, and levels below 5,
which `_legacy` replays (see `behaviour`).

A machine's write normally runs on one node, so most changes to it need no level. But "a write that
a handler calls" is a machine's write inside a plain handler, and every node runs that.
"""

from typing import Final

# Level 5, release 0.5
COMPUTED_WRITES: Final = 5  # the leader runs a machine's write; timers; dicts act like Python's
# The source of our machines names the next three, so they are part of fingerprints in old logs.
# Schedule splits a crowded time slot into several items, so that adding a job rewrites a short
# list.
SPLIT_SLOTS: Final = 5
# Schedule allows for summer time. Nodes may have different time zone data, which is safe from this
# level on, because only one node runs a machine's write.
ZONED_SCHEDULES: Final = 5
ZOOKEEPER_EXTRAS: Final = 5  # the ZooKeeper port has TTL nodes, a super user and an import

# Level 6, release 0.6
# The logged call that fires a timer names the write to run, and RAFT.TIMER HOLD can pause timers.
NAMED_TIMERS: Final = 6
# A command is suspended if it makes a minority of the nodes differ twice within an hour.
RECURRING_DIFFERENCES: Final = 6
# A stream's consumer is created, and its time of last contact updated, even if it gets no entries.
IDLE_CONSUMERS: Final = 6
LAST_ENTRY: Final = 6  # XREAD takes the id `+`, which means a stream's last entry
NEWER_ERRORS: Final = 6  # arguments are checked, and errors worded, as in Redis 7.4
SCRIPTED_WAITS: Final = 6  # scripts may call blocking commands, which return at once
SHORT_NUMBERS: Final = 6  # a script passes 0.1 to a command as 0.1, not as 0.10000000000000001
METERED_COMPARISONS: Final = 6  # comparing long strings uses up a script's steps
TRIMMED_LAG: Final = 6  # a consumer group's lag omits entries trimmed before it read them
# A call from an older version of a machine's class is refused if its enums had other numbers, since
# its arguments would be taken for other members.
RENUMBERED_CALLS: Final = 6
# After the clock is set back, Schedule does not delay new jobs until it reaches its former time.
CLOCK_SET_BACK: Final = 6
# If a job is replaced while a worker runs it, that worker's `done` does not finish the new job.
REPLACED_RUNS: Final = 6
UNTAKEN_JOBS: Final = 6  # `Queue.done` can remove a job that nobody has taken
TRUE_IN_UNIONS: Final = 6  # a machine's answer of type `int | bool` or Any tells True from 1
CUT_CYCLES: Final = 6  # a list that a handler has put into itself is taken out again
# A handler that has changed data cannot answer TRYAGAIN, since a retry would repeat the change.
HALF_DONE_WRITES: Final = 6
# If a handler grows a container by over an eighth, all its entries are checked for faults at once.
GROWN_CONTAINERS: Final = 6

# Level 7, release 0.7
# In a write that a handler calls, assigning a text to an item removes its deadline, even if the new
# text looks like the result of `+=`.
STATED_EXPIRY: Final = 7
# In a write that a handler calls, an index refuses a misleading query, such as a range of numbers
# that it sorts as text.
EXACT_QUERIES: Final = 7
# The machines in `ready` fill further fields, for windows, delays, retries and owners. A leader
# with an older release would not keep those up to date.
REVISED_READY_WRITES: Final = 7
# A machine stores a time with its UTC offset, and pydantic checks the constraints of its own types.
EXACT_VALUES: Final = 7
# A script's Lua state has only the libraries that its source names. Those that encode and decode
# data, such as `cjson`, are written in C.
SMALL_IMAGES: Final = 7
LONG_SCRIPT_REPLIES: Final = 7  # a script can get a reply of more than 1,048,576 elements

# Level 8, release 0.8
# In a write that a handler calls, an index refuses a range's bound that it cannot use, instead of
# ignoring it.
UNUSABLE_BOUNDS: Final = 8
STORED_ENUMS: Final = 8  # a handler's members of str and int enums are stored as their values
# Full checks visit all of a large container, and RAFT.REPAIR PRUNE removes faults.
FULL_CHECKS: Final = 8
# RAFT.ONCE carries a hash of its command, so that another command with the same session and number
# does not get the stored answer.
HASHED_REPEATS: Final = 8
# The agreement says which words of a handler are keys, so that a sharded cluster can run it.
GROUPED_HANDLERS: Final = 8
# A handler that wraps a built-in command with `functools.wraps` gets the checks of the program's
# code. Before, it passes for built-in.
CHECKED_WRAPPERS: Final = 8
# RAFT.ONCE stores a machine's answer for a Python caller as msgpack, and not in Redis' protocol.
PACKED_REPEATS: Final = 8
# A script's budget grows with the data that it finds, until it has run out once (`script_limits`).
SCRIPT_BUDGETS: Final = 8
# Lua's `bit` and `struct` are written in C, and Lua's libraries take their arguments as in Redis.
NATIVE_LIBRARIES: Final = 8
# A script's digest hashes the words of its writes as UTF-8 bytes, so that none must be decoded.
DIGESTED_BYTES: Final = 8
WHOLE_ZADD: Final = 8  # a ZADD that refuses its only member leaves no empty key
# ZRANGEBYLEX and the like search all members, and not just those with the lowest score.
SCORED_LEX_RANGES: Final = 8
# HSCAN and the like return even a small collection in pages, if its elements are very long.
PAGED_LONG_ELEMENTS: Final = 8
# In a write that a handler calls, `Index.by_key` can select a range of a table's keys.
KEY_RANGES: Final = 8

# Level 9, release 0.9
# We encode a machine's records and containers ourselves, and leave only scalars such as `Path` to
# pydantic.
OWN_CODECS: Final = 9
RANDOM_SEEDS: Final = 9  # random numbers depend on a seed that each leader renews
# A list or dict that a handler has stored in two places is copied, even deep in a large container.
SEPARATE_PARTS: Final = 9
TYPED_RECORDS: Final = 9  # `node.call`, DUMP and RESTORE keep the types in a handler's records
MATCHED_BYTES: Final = 9  # LREM, LINSERT and LPOS find an element that a handler stored as bytes
REPLACED_BOOLEANS: Final = 9  # assigning True over True removes a deadline, like any assignment
LAZY_EXPIRY: Final = 9  # a write handler removes only those expired keys that it uses
INDEXED_SCANS: Final = 9  # a script's SCAN pages through the live keys instead of a copy
FLUSHED_TABLES: Final = 9  # a machine's dict that was cleared is emptied at once, not item by item
# Schedule takes a job out of its old time slot when the job is moved or cancelled.
VACATED_SLOTS: Final = 9
# A handler gets a long list as the stored deque. If that becomes short, it is not replaced with a
# `list` before the handler returns, since further changes to the deque would be lost.
HELD_LONG_LISTS: Final = 9

# Level 10, release 0.10
KEPT_VALUES: Final = 10  # an unstorable value is undone or reported, but never deleted
TAGGED_SCALARS: Final = 10  # handlers can store decimals, dates, UUIDs and long integers
# Built-in commands do not replace a list that the running handler has fetched, but change it in
# place. If they move a value or element that awaits its check for faults, the new key is checked.
HELD_CONTAINERS: Final = 10
STALE_ASSIGNMENTS: Final = 10  # a handler fails if it assigns a container over its replacement
SAVED_ALIASES: Final = 10  # a part that awaits its full check stays shared in a snapshot
LIVE_ITERATORS: Final = 10  # a loop over a deque or a set follows the changes to it
LAZY_EXTENDS: Final = 10  # `extend` and `+=` add each element to a list before they take the next
TYPED_NUMBERS: Final = 10  # INCR, HINCRBY and the like keep the type of a handler's number
MATCHED_TEXTS: Final = 10  # LREM, LINSERT and LPOS find a handler's number or bool by its text
RECORD_ARGUMENTS: Final = 10  # `node.call` takes a record as an element or as a field's value
DISTINCT_STREAMS: Final = 10  # no two commands get the same random numbers
# As in pyraft, `node.set_ttl` returns whether the key exists, and a key is gone once
# `node.check_ttl` has found it expired.
PYRAFT_DEADLINES: Final = 10
DICTS_AS_TREES: Final = 10  # the commands for hashes and for trees take each other's values
# `Limits.give_back` and `amount` are not told the limit, so they identify a window by its end time.
WINDOWS_BY_END: Final = 10
# Schedule remembers a cancelled run that a worker has claimed. A new run does not get the same name
# and time, or that worker's `done` would finish it.
WITHDRAWN_RUNS: Final = 10
# A daily job of Schedule keeps its zone even in the hour that summer time skips or repeats.
KEPT_ZONES: Final = 10
# In a machine's union, a record keeps its class even if it equals one of another class. A hashable
# class is not assumed to be immutable, and no key is stored in the order of hashes.
EXACT_CLASSES: Final = 10
# RAFT.ONCE stores the Python types of a handler's answer, so that a program's retry gets them too.
TYPED_REPEATS: Final = 10
SWALLOWED_WAITS: Final = 10  # a machine's write is undone even if it catches its own `wait`
REMOVED_EXPIRIES: Final = 10  # a dict assigned to a machine's field forgets a removed key's expiry
KEPT_UNKNOWN: Final = 10  # a machine's write keeps unknown fields even if a handler calls it
RECORDED_DROPS: Final = 10  # the catalog says which removed fields all nodes want deleted

# Level 11, release 0.11
MOMENTS: Final = 11  # no two handlers or scripts see the same microsecond, nor two machine writes
# A script's data also pay for a few slow commands per element, such as PFMERGE. LPOS and LINSERT
# are charged for the part of a list that they read.
SCRIPT_ALLOWANCES: Final = 11
# A handler can store all that `json.loads` returns, such as half an emoji. A value that is too deep
# or too long a number is still undone if possible, but otherwise no longer makes snapshots fail.
JSON_VALUES: Final = 11
COPIED_FIELD_DEADLINES: Final = 11  # a hash that the node has to copy keeps its fields' deadlines
UNKNOWN_IDLE_TIMES: Final = 11  # OBJECT fails with the remedy if the use of keys is not tracked
HELD_SORT_TARGETS: Final = 11  # SORT ... STORE changes a list in place if the handler holds it
TYPED_RESULTS: Final = 11  # a typed handler's {"quit": 1} is a map, and closes no connection
# RESTORE and FUNCTION RESTORE take a payload of any RDB version, if they know its type.
ANY_RDB_VERSION: Final = 11
KEYS_AS_TEXTS: Final = 11  # KEYS, SCAN and RANDOMKEY list a handler's key 7 as "7"

# Level 12, release 0.12
# A restricted user's write handler is logged with the user's key rules, and obeys them. In such a
# user's script, KEYS, SCAN and RANDOMKEY leave out the keys that the user may not read.
SCOPED_KEYS: Final = 12
BOOKMARKS: Final = 12  # a page's cursor names no item that `where` has rejected
QUIET_CONVERTERS: Final = 12  # a converter's error has no message if its value holds a secret
# RESTORE reads the short length fields of some listpacks, and names the types of Redis 8.12.
LATER_RDB_FORMS: Final = 12
WAL_FILES: Final = 12  # a node renames its `*.log` files to `*.wal`
QUIET_MIGRATIONS: Final = 12  # a call that waits for a failed migration is not told its error
# A write handler that fails, or a script that is stopped, is undone. All that a handler stores is
# checked when it ends, and the entry that reaches this level separates what is shared already.
JOURNAL: Final = 12
# A handler fails for a likely mistake, such as an assignment that silently removes a deadline. So
# does a machine's command that it calls, whose queries also find the items with None or NaN.
REFUSED_MISTAKES: Final = 12
CATALOG_HISTORY: Final = 12  # the catalog has the migrations that have run, and all commands
# A machine knows the parts of frozendicts, type variables and a TypedDict's extra items, and stores
# a dict as a table however it is spelled. A write fails if a value would lose something.
EXACT_TYPES: Final = 12
STRING_PASSES: Final = 12  # a script earns steps for each further place that it reaches in a string
ITEM_REPAIRS: Final = 12  # each machine has a write with which an operator changes its items
INNER_BOOLEANS: Final = 12  # in RESP3, True inside a list or dict is a boolean, and not OK

# Level 13, release 0.13
# `Queue.done` records the gap that a cancelled job leaves, and does not requeue the jobs before it.
CANCELLED_RANGES: Final = 13
NAMED_BIT_LIMIT: Final = 13  # the error for a bit beyond our longest string names the last offset
FORGOTTEN_NAMES: Final = 13  # `Config` can forget removed names, and refuses watchers that miss any
CLOSED_KEYS: Final = 13  # a machine's write cannot read Redis keys, unless a handler calls it
# In a write that a handler calls, an index takes no positional bounds, `Limits` no negative amount,
# and `Schedule` renews or takes back no claim without an owner.
SAFE_ARGUMENTS: Final = 13
RECORDED_OPTIONS: Final = 13  # the catalog has the options of records, and the unique indexes
DEEP_REPAIRS: Final = 13  # a repair keeps the unnamed parts of an inner record or dict
# A plain handler's outcome is the digest of its net changes. We cannot compute the outcomes of
# earlier levels, and so neither record nor compare them (`_server.digests.old_levels`).
HANDLER_OUTCOMES: Final = 13
# A handler cannot store a string that is too long for a command. It can store a time in any zone
# that has an offset.
STORED_LIKE_WORDS: Final = 13
# A write that a handler calls fails if it would lose a computed attribute, a field of its argument
# or a part of its answer. It may assign an item with a deadline back to its key.
WHOLE_VALUES: Final = 13
