"""The system's limits. `ext/include/limits.pxi` mirrors those that C code needs."""

from typing import Final

KIB: Final = 1024
MIB: Final = 1024 * 1024

# RESP requests
BULK_BYTES_MAX: Final = 64 * MIB
ARGC_MAX: Final = 1024 * KIB
INLINE_BYTES_MAX: Final = 64 * KIB
COMMAND_BYTES_MAX: Final = 64 * MIB  # all words of one command together
VALUE_BYTES_MAX: Final = 256 * MIB  # all strings of one value in Redis' serialization format
GLOB_STEPS_MAX: Final = 128 * MIB  # matching steps of a pattern, beyond a linear allowance
NESTING_MAX: Final = 32  # lists and dicts inside one value, or replies inside replies

# Handlers
STORED_INT_DIGITS_MAX: Final = 4000  # Python refuses to print an int of more than 4,300 digits

# Scripts
SCRIPT_STEPS_MAX: Final = 100_000_000  # about one second; the data add more, see `lua.budget`
SCRIPT_MEMORY_BYTES_MAX: Final = 256 * MIB
SCRIPT_GROWN_MEMORY_BYTES_MAX: Final = 4096 * MIB  # however large the data are
SCRIPT_TEXT_BYTES_MAX: Final = 64 * MIB  # the result of string.rep
SCRIPTS_BYTES_MAX: Final = 16 * MIB  # all scripts cached for EVALSHA
LIBRARIES_BYTES_MAX: Final = 4 * MIB  # all function libraries together

# Writes that clients retry until they get an answer; see `_commands.data.once`
SESSIONS_MAX: Final = 100_000  # client sessions, each with one write in flight
ANSWERS_BYTES_MAX: Final = 64 * MIB  # all stored answers; beyond this, long ones are dropped
ANSWER_BYTES_MAX: Final = 16 * MIB  # one stored answer

# Watched keys, counting their names plus a fixed overhead
WATCH_BYTES_MAX: Final = 8 * MIB  # per client
WATCHES_BYTES_MAX: Final = 16 * MIB  # per cluster; beyond this, the oldest watches break

# Clients
CLIENTS_MAX: Final = 10_000
FILES_KEPT: Final = 128  # descriptors reserved for the node and its program
FILES_FREE: Final = 80  # of those stay free for snapshots and HTTP, whatever else is open
INPUT_BYTES_MAX: Final = 512 * MIB  # commands that a client sends before it reads the answers
OUTPUT_BYTES_MAX: Final = 256 * MIB  # unread replies before a connection is closed
DUE_BYTES_MAX: Final = 32 * MIB  # estimated answers to one connection's writes in flight
OUTPUT_BYTES_PAUSE: Final = 1 * MIB  # past this, commands wait until the client has read
SUBSCRIBER_BYTES_MAX: Final = 32 * MIB  # unread bytes before a subscriber is disconnected
SUBSCRIPTIONS_MAX: Final = 100_000  # per connection
HELD_MESSAGES_MAX: Final = 100_000  # held while subscribing; more closes the connection
TRACKED_BYTES_MAX: Final = 128 * MIB  # the tracking table; beyond this, old keys are invalidated
TRACKED_PREFIXES_MAX: Final = 256  # per client
PATTERN_STEPS_MAX: Final = MIB  # like GLOB_STEPS_MAX, per subscription and message
REPLY_BYTES_MAX: Final = 254 * MIB  # one reply: OUTPUT_BYTES_MAX - 2 * OUTPUT_BYTES_PAUSE
PIPELINE_COMMANDS_MAX: Final = 10_000  # unanswered commands of one connection before it is paused
WINDOW_BYTES_MIN: Final = 2 * MIB  # what any sender may have in flight; see `clients.window`
CALLS_MAX: Final = 100_000  # unanswered in-process commands; as many more may be queued
MONITORS_MAX: Final = 16  # clients in MONITOR
SLOW_LOG_MAX: Final = 10_000  # commands in the slow log
LOG_ITEMS_MAX: Final = 10_000  # commands that GETLOG shows at once
ANSWER_SECONDS_MAX: Final = 2.5  # older go-redis gives up at 3 s and retries on its own
LEADERLESS_SECONDS_MAX: Final = 1.8  # the same while there is no leader; Jedis gives up at 2 s
READ_AGE_MS_MAX: Final = 24 * 3600 * 1000  # the largest max-age of a read

# HTTP
HTTP_CONNECTIONS_MAX: Final = 64  # a new connection replaces the oldest
HTTP_CONNECTION_SECONDS_MAX: Final = 60
HTTP_HEADER_BYTES_MAX: Final = 8 * KIB  # per line
HTTP_REQUESTS_MAX: Final = 100  # per second; further requests wait

# Users
USERS_MAX: Final = 10_000
USER_CHARS_MAX: Final = 64 * KIB  # the rules of one user
USERS_CHARS_MAX: Final = 16 * MIB  # the rules of all users

# Machines
FEED_CHANGES_MAX: Final = 10_000  # recent changes that a node keeps for the change feed
FEED_BYTES_MAX: Final = 64 * MIB  # the values in those changes

# Batches and the log
BATCH_BYTES_SOFT: Final = 1 * MIB  # a turn's batch is closed past this
BATCH_COMMANDS_SOFT: Final = 4096  # likewise
BATCH_COMMANDS_MAX: Final = 16 * KIB  # higher, because the last commands may arrive together
DATABASES_MAX: Final = 10_000  # that SELECT may choose from
NAME_LENGTH_MAX: Final = 200  # characters in a name that a program chooses, as for a machine
TRANSACTION_MEMORY_BYTES_MAX: Final = 512 * MIB  # the commands between MULTI and EXEC, as objects
TRANSACTION_STEPS_MAX: Final = 1_000_000_000  # their estimated work: 10 s or more
BATCH_READS_MAX: Final = 64  # reads of one connection that piggyback on a batch
RECORD_BYTES_MAX: Final = 80 * MIB  # header and payload of one log record
PENDING_BATCHES_MAX: Final = 256  # proposed by this node and not yet applied
PENDING_BYTES_MAX: Final = 64 * MIB
LOG_CACHE_BYTES_MAX: Final = 64 * MIB  # entries consensus keeps in memory
# Cached entries a few seconds old are released at this size.
LOG_RELEASED_BYTES_MIN: Final = 1 * MIB
UNCOMMITTED_BYTES_MAX: Final = 64 * MIB  # a leader's entries that no majority has yet
UNCOMMITTED_ENTRIES_MAX: Final = 64 * KIB
SEGMENT_BYTES: Final = 16 * MIB  # one log file, zero-filled ahead of use
FIRST_SEGMENT_BYTES: Final = 1 * MIB  # small, because a new node waits while it is zero-filled
SNAPSHOT_ENTRIES_MAX: Final = 1 * MIB  # entries since the last snapshot before the next is due

# Ring and pipe between the two processes
RING_BYTES: Final = 8 * MIB
MAILBOX_BYTES: Final = 256 * KIB  # larger batches go through the pipe
PIPE_FRAME_BYTES_MAX: Final = 96 * MIB

# Peers
APPEND_BYTES_MAX: Final = 1 * MIB  # entries in one append message (one entry may be larger)
APPEND_ENTRIES_MAX: Final = 4096  # in one append message
INFLIGHT_MESSAGES_MAX: Final = 64
INFLIGHT_BYTES_MAX: Final = 8 * MIB
PROBE_BYTES_MAX: Final = 64 * KIB  # entries in an append message that probes a peer's log
PEER_QUEUE_BYTES_MAX: Final = 96 * MIB  # unsent bytes per peer link
PEER_FRAME_BYTES_MAX: Final = 96 * MIB
SNAPSHOT_CHUNK_BYTES: Final = 1 * MIB
BACKUPS_MAX: Final = 4  # concurrent backup downloads per node
EXPORTED_OUTCOMES_MAX: Final = 2048  # in one reply to an archiver; that takes a few milliseconds
SNAPSHOTS_KEPT: Final = 2  # snapshot files that a node keeps
HISTORY_BYTES: Final = 2048 * MIB  # a node's history takes this much, plus two snapshots
HISTORY_SEGMENTS_MAX: Final = 512  # `restore` holds them all open
HISTORY_SNAPSHOTS_MAX: Final = 16  # besides the oldest
PYRAFT_FILE_BYTES_MAX: Final = 256 * MIB  # snapshot text of the original pyraft
NOTE_BYTES_MAX: Final = 60 * KIB  # one note between nodes
DOWN_MS: Final = 5000  # of silence, until a member counts as down; each is heard every second
HEARTBEAT_MS_MIN: Final = 10  # the length of a consensus tick
HEARTBEAT_MS_MAX: Final = 60_000
ELECTION_TIMEOUT_MS_MAX: Final = 600_000
MEMBERS_MAX: Final = 32
TOMBSTONES_MAX: Final = 256  # the most recently removed nodes, which are kept out
ANCESTORS_MAX: Final = 16  # the generations of restores and recoveries that a cluster remembers
INCARNATION_MAX: Final = 2**32 - 1
NID_BYTES_MAX: Final = 128

# Several groups
SLOTS: Final = 16384  # as in Redis Cluster
GROUPS_MAX: Final = 64
MOVES_MAX: Final = 64  # unfinished moves from one group, and finished ones that it remembers
MOVED_KEY_BYTES_MAX: Final = 60 * MIB  # a key must fit into one command
FORWARD_BYTES_MAX: Final = 16 * MIB  # published messages that wait for one other group
FORWARD_SECONDS_MAX: Final = 10.0  # that they wait for it
