"""The levels from which rules hold that only a replay of an old log can lack."""

from typing import Final

AGREEMENTS: Final = 2  # the log has users, watches, RAFT.ONCE and the stores of machines
GROUPS: Final = 3
MACHINE_CATALOG: Final = 3  # machines have recorded versions, exact values and pinned names
METERED_SCRIPTS: Final = 3  # scripts pay for the work they cause, and have all of Redis' libraries
SHARED_SETTINGS: Final = 3
COMPLETE_VALUES: Final = 4  # a machine's stored values depend on no default; `Leases` pause
GROUP_END: Final = 4  # a group can become an ordinary cluster again
NEWER_SCRIPTS: Final = 4  # `redis.log`, `server`, lax JSON and newer options, as in Redis 7.4
CARRIED_RULES: Final = 5  # RAFT.AS can carry the rules of a user whom only one node knows
ISOLATED_SCRIPTS: Final = 5  # each run of a script starts from the same heap
REPAIRS: Final = 5  # an entry declares whose data count, and suspends the command that differed

UNRECORDED: Final = -1  # among a machine's former schemas in the catalog: that of level 2
