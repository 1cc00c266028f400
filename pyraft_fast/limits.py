"""Every bound of the system in one place. `ext/limits.pxi` mirrors the ones C code needs."""

from __future__ import annotations

from typing import Final

KIB: Final = 1024
MIB: Final = 1024 * 1024

# RESP, as a client speaks it
BULK_BYTES_MAX: Final = 64 * MIB
ARGC_MAX: Final = 1024 * KIB
INLINE_BYTES_MAX: Final = 64 * KIB
COMMAND_BYTES_MAX: Final = 64 * MIB  # all words of one command together
VALUE_BYTES_MAX: Final = 256 * MIB  # all texts of a value that comes in Redis' own format
GLOB_LOOKS_MAX: Final = 128 * MIB  # of a pattern, beyond those in proportion to what it is tried on
NESTING_MAX: Final = 32  # lists and dicts inside one value, or replies inside replies

# Scripts
SCRIPT_STEPS_MAX: Final = 100_000_000  # of the interpreter: about a second
SCRIPT_MEMORY_BYTES_MAX: Final = 256 * MIB
SCRIPT_TEXT_BYTES_MAX: Final = 64 * MIB  # that string.rep makes
SCRIPTS_BYTES_MAX: Final = 16 * MIB  # that are kept for EVALSHA
LIBRARIES_BYTES_MAX: Final = 4 * MIB  # of functions, all together

# Writes that are sent again until they are answered; see `worker.commands.once`
SESSIONS_MAX: Final = 100_000  # of clients, with one write under way each
ANSWERS_BYTES_MAX: Final = 64 * MIB  # that are kept for them; then long ones go
ANSWER_BYTES_MAX: Final = 16 * MIB  # of one that is kept

# Watched keys, with some bytes for each beside its characters
WATCH_BYTES_MAX: Final = 1 * MIB  # of one client
WATCHES_BYTES_MAX: Final = 16 * MIB  # of all clients of a cluster; then the oldest count as broken

# Clients
CLIENTS_MAX: Final = 10_000
FILES_KEPT: Final = (
    96  # open files that are not for clients: the node's own, and some of the program
)
INPUT_BYTES_MAX: Final = 512 * MIB  # commands that one client sends ahead of reading its answers
OUTPUT_BYTES_MAX: Final = 256 * MIB  # unread replies of one connection, then it is closed
DUE_BYTES_MAX: Final = 32 * MIB  # answers of writes of one connection under way, by a guess
OUTPUT_BYTES_PAUSE: Final = 1 * MIB  # past this, commands wait until the client has read
SUBSCRIBER_BYTES_MAX: Final = 32 * MIB  # unread by a connection that subscribes; then it is closed
SUBSCRIPTIONS_MAX: Final = 100_000  # of one connection
HELD_MESSAGES_MAX: Final = 100_000  # while a subscription begins; past it the connection is closed
TRACKED_BYTES_MAX: Final = 128 * MIB  # notes of keys that clients keep; then the oldest are told
TRACKED_PREFIXES_MAX: Final = 256  # of one client
PATTERN_LOOKS_MAX: Final = MIB  # as GLOB_LOOKS_MAX, of a subscription at each message
REPLY_BYTES_MAX: Final = 254 * MIB  # of one reply; as much as the pause may lie before it, twice
PIPELINE_COMMANDS_MAX: Final = 10_000  # unanswered commands of one connection before it is paused
CALLS_MAX: Final = 100_000  # unanswered in-process commands; as many again may lie before the loop
MONITORS_MAX: Final = 16  # clients that are shown what others send
SLOW_LOG_MAX: Final = 10_000  # commands in the slow log
LOG_ITEMS_MAX: Final = 10_000  # commands that GETLOG shows at once
ANSWER_SECONDS_MAX: Final = 2.5  # older go-redis gives up at 3 s, and repeats by itself
LEADERLESS_SECONDS_MAX: Final = 1.8  # the same while there is no leader; Jedis gives up at 2 s
READ_AGE_MS_MAX: Final = 24 * 3600 * 1000  # how old a client may allow what it reads to be

# HTTP
HTTP_CONNECTIONS_MAX: Final = 64  # a newer one takes the place of the oldest
HTTP_CONNECTION_SECONDS_MAX: Final = 60
HTTP_HEADER_BYTES_MAX: Final = 8 * KIB  # of one line
HTTP_REQUESTS_MAX: Final = 100  # a second; others wait

# Users
USERS_MAX: Final = 10_000
USER_CHARS_MAX: Final = 64 * KIB  # of the rules of one
USERS_CHARS_MAX: Final = 16 * MIB  # of all

# Machines
FEED_CHANGES_MAX: Final = 10_000  # recent changes that a node keeps for those who follow them
FEED_BYTES_MAX: Final = 64 * MIB  # and the values in them

# Collections that lie in the data as Python has them; those set or fetched before these are packed
WARM_MAX: Final = 4096

# Batches and the log
BATCH_BYTES_SOFT: Final = 1 * MIB  # a turn's batch is closed past this
BATCH_COMMANDS_SOFT: Final = 4096  # the same
BATCH_COMMANDS_MAX: Final = 16 * KIB  # the last ones of it may come together
DATABASES_MAX: Final = 10_000  # that SELECT may choose from
NAME_LENGTH_MAX: Final = 200  # characters of what a program gives names to, such as its machines
TRANSACTION_COMMANDS_MAX: Final = 10_000  # between MULTI and EXEC
BATCH_READS_MAX: Final = 64  # of one connection between or behind its writes in a batch
RECORD_BYTES_MAX: Final = 80 * MIB  # header and payload of one log record
PENDING_BATCHES_MAX: Final = 256  # proposed by this node and not yet applied
PENDING_BYTES_MAX: Final = 64 * MIB
LOG_CACHE_BYTES_MAX: Final = 64 * MIB  # entries consensus keeps in memory
LOG_CACHE_ENTRIES_MAX: Final = 64 * KIB  # and how many of them
LOG_RELEASED_BYTES_MIN: Final = 1 * MIB  # of those that are some seconds old: then they go
UNCOMMITTED_BYTES_MAX: Final = 64 * MIB  # entries of a leader that no majority has taken
UNCOMMITTED_ENTRIES_MAX: Final = 64 * KIB  # and how many of them
SEGMENT_BYTES: Final = 16 * MIB  # one log file, zero-filled ahead of use
FIRST_SEGMENT_BYTES: Final = 1 * MIB  # of a new log: its node waits while that is filled
SNAPSHOT_ENTRIES_MAX: Final = 1 * MIB  # behind the newest snapshot, before another one is due

# Ring and pipe between the two processes
RING_BYTES: Final = 8 * MIB
SLOT_BYTES: Final = 256 * KIB  # a batch that is larger goes through the pipe
PIPE_FRAME_BYTES_MAX: Final = 96 * MIB

# Peers
APPEND_BYTES_MAX: Final = 1 * MIB  # entries in one append message (one entry may be larger)
APPEND_ENTRIES_MAX: Final = 4096  # in one append message
INFLIGHT_MESSAGES_MAX: Final = 64
INFLIGHT_BYTES_MAX: Final = 8 * MIB
PROBE_BYTES_MAX: Final = 64 * KIB  # the same in one that asks where a peer's log stands
PEER_QUEUE_BYTES_MAX: Final = 96 * MIB  # unsent bytes of one peer link before it takes no more
PEER_FRAME_BYTES_MAX: Final = 96 * MIB
SNAPSHOT_CHUNK_BYTES: Final = 1 * MIB
BACKUPS_MAX: Final = 4  # that clients fetch from a node at the same time
SNAPSHOTS_KEPT: Final = 2  # newest snapshot files of a node that are not deleted
LEGACY_BYTES_MAX: Final = 256 * MIB  # snapshot text of the original pyraft
DIGESTS_BYTES_MAX: Final = 60 * KIB  # one note about digests
HEARTBEAT_MS_MIN: Final = 10  # consensus looks at its clock that often
HEARTBEAT_MS_MAX: Final = 60_000
ELECTION_TIMEOUT_MS_MAX: Final = 600_000
MEMBERS_MAX: Final = 32
TOMBSTONES_MAX: Final = 256  # removed nodes that are remembered and kept out, the newest
NID_BYTES_MAX: Final = 128
