"""Every behaviour that depends on the agreement level, and the level from which it holds.

Nodes of different releases apply the same log, so a change to what an entry does waits for its
level: `if store.level >= rules.EXACT_WATCH`. No other module compares a level with a number, and a
write's spec names the level that introduced it. Code that only old levels run is in `_legacy`.
"""

from typing import Final

# Level 2, release 0.2
AGREEMENTS: Final = 2  # the log names the version of each of the program's commands
CHECKED_VALUES: Final = 2  # handlers can store only what survives a snapshot
COPIED_ANSWERS: Final = 2  # in-process callers get copies, and errors that are falsy
DATABASES: Final = 2  # other databases than 0, and the stores of machines
DIGESTED_UPDATES: Final = 2  # digests cover a value that is fetched to be changed in place
GRADUAL_EXPIRY: Final = 2  # an entry removes a bounded number of expired keys
ONCE: Final = 2  # RAFT.ONCE and RAFT.END
STABLE_SCANS: Final = 2  # a scan's cursor holds no log index
STEADY_CLOCK: Final = 2  # the log has a clock of its own, and dates follow the wall clock
USERS: Final = 2
WATCHES: Final = 2

# Level 3, release 0.3
BYTE_DIGESTS: Final = 3  # digests cover the bytes of a value
CENSUS: Final = 3  # nodes tell each other how many subscribers they have
GROUPS: Final = 3
MACHINE_CATALOG: Final = 3  # machines have recorded versions, exact values and pinned names
METERED_SCRIPTS: Final = 3  # scripts pay for the work they cause, and have all of Redis' libraries
NEWER_DUMPS: Final = 3  # RESTORE reads the formats of Redis 8.6 and later
SHARED_SETTINGS: Final = 3
SPARSE_HYPERLOGLOG: Final = 3

# Level 4, release 0.4
ACTIVE_TIMES: Final = 4  # stream consumers record when they last got an entry
COMPARING_SET: Final = 4  # SET takes IFEQ and its relatives
COMPLETE_VALUES: Final = 4  # a machine's stored values depend on no default
EMPTY_FUNCTION_DUMPS: Final = 4  # FUNCTION RESTORE takes a dump without libraries, of any version
EXACT_WATCH: Final = 4  # an equal value ends a watch, and a write that only reads the key does not
FIELD_EXPIRY: Final = 4  # fields of hashes have lifetimes
GROUP_END: Final = 4  # a group can become an ordinary cluster again
LEASES: Final = 4  # the clock of `Leases` stops during an outage
NEWER_SCRIPTS: Final = 4  # `redis.log`, `server`, lax JSON and newer options, as in Redis 7.4
OUTCOMES: Final = 4  # outcomes are compared, and fingerprints cover what a command reaches
PAST_DEADLINES: Final = 4  # a deadline before 1970 is not mistaken for one after it
SLOT_EDITS: Final = 4  # a slot move sends the edits of a large key
STRICT_LREM: Final = 4  # LREM refuses a count that Redis refuses

# Level 5, release 0.5
COMPUTED_WRITES: Final = 5  # the leader runs a machine's write, and the log carries its changes
EXACT_CALLS: Final = 5  # calls keep time zones, and Redis clients get pydantic's own output
ZOOKEEPER_EXTRAS: Final = 5  # the ZooKeeper port has TTL nodes, a super user and an import
REPAIRS: Final = 5  # an entry declares whose data count, and suspends the command that differed
PLAIN_LISTS: Final = 5  # a program's handlers see the lists of Redis' commands as `list`
SPLIT_SLOTS: Final = 5  # Schedule stores the many jobs of one instant in several items
ZONED_SCHEDULES: Final = 5  # Schedule allows for summer time, since only one node runs its writes
TIMERS: Final = 5  # a machine may have a field of type Timers
PYTHON_DICTS: Final = 5  # a machine's dict is assigned, combined and walked like Python's
LCS_ADVICE: Final = 5  # the error for long strings, which a script can store, says what to do
CARRIED_RULES: Final = 5  # RAFT.AS can carry the rules of a user whom only one node knows
ISOLATED_SCRIPTS: Final = 5  # each run of a script starts from the same heap
FIELD_EDITS: Final = 5  # a slot move sends single fields of a hash whose fields expire
HUGE_COUNTS: Final = 5  # the RANK and COUNT of LPOS may add up to more than 64 bits

# Level 6, release 0.6
NAMED_TIMERS: Final = 6  # the call that runs a timer names its command; RAFT.TIMER can hold it
EXTENDED_LEASES: Final = 6  # `Leases` get back the time for which a slow write held up renewals
RECURRING_DIFFERENCES: Final = 6  # a command that differs twice on a minority is suspended
IDLE_CONSUMERS: Final = 6  # a stream's consumer is created and seen even if it gets no entries
LAST_ENTRY: Final = 6  # XREAD takes the id `+`
NEWER_ERRORS: Final = 6  # arguments are checked, and errors worded, as in Redis 7.4
SCRIPTED_WAITS: Final = 6  # scripts may call blocking commands, which return at once
SHORT_NUMBERS: Final = 6  # a script passes 0.1 to a command as 0.1, not as 0.10000000000000001
TRIMMED_LAG: Final = 6  # a group's lag leaves out entries that were trimmed before it read them
