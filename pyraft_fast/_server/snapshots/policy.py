"""Decides when an automatic snapshot is due.

Frequent snapshots waste time on rewriting the same data. Rare ones leave a long log, which fills
the disk and slows down a restart. So `bytes_left` limits the log since the newest snapshot, and
most of its limits grow with the size of the data.

All nodes apply the same log, so they reach a limit together. If they also forked together, a lack
of memory would hit a majority. Therefore a node of a cluster starts during the last quarter before
the limit, as soon as it is its turn. A turn here is a slot of 20 s, by the time in the log's
entries, which is the same on all nodes. For nodes a, b and c:

    seconds   0    5         20   25        40   45        60
    starts    [ a  ]         [ b  ]         [ c  ]         [ a ...

If the log grows too fast to wait for that, each node has its own point in that quarter: a starts
at 100 % of the limit, b at 92 % and c at 83 %.

One slow command or large batch can pass all these points at once. So a node also pauses for a
second for each node whose point comes before its own: c starts at once, b after 1 s and a after 2.
"""

import math
from collections.abc import Collection
from typing import Final, NamedTuple

from pyraft_fast import common
from pyraft_fast._base.limits import MIB, SNAPSHOT_ENTRIES_MAX

# CONF_LOG_MAX commands lead to a snapshot only if they have added at least this much log.
LOG_BYTES_MIN: Final = 256 * MIB
LOG_BYTES_MAX: Final = 1024 * MIB  # this much log gets a snapshot, however large the data are
LOG_COMMANDS_MAX: Final = 3_000_000  # a restart replays a few million cheap commands per second
ITEM_BYTES: Final = 100  # size of a small key in a snapshot; loading it costs about one command
REPLAY_SECONDS_MIN: Final = 5.0  # a shorter replay is not worth a snapshot
REPLAY_SECONDS_PER_BYTE: Final = 2 / (100 * MIB)  # of the last snapshot; twice what loading takes

EARLIEST_SHARE: Final = 0.75
TURN_MS: Final = 20_000
START_WINDOW_MS: Final = 5_000  # the rest of a turn is for finishing
PAUSE_SECONDS: Final = 1.0


class LogGrowth(NamedTuple):
    """The amount of log that has been applied since the newest snapshot."""

    commands: int
    nbytes: int
    entries: int
    seconds: float  # that the commands took, and would take again after a restart


def share_of_limit(nid: str, member_ids: Collection[str], time_ms: int) -> float:
    """The share of the limits at which a node starts a snapshot, at this time of the log."""
    count = len(member_ids)
    if count < 2 or nid not in member_ids:
        return 1.0
    rank = sorted(member_ids).index(nid)
    turn, elapsed_ms = divmod(time_ms, TURN_MS)
    if turn % count == rank and elapsed_ms < START_WINDOW_MS:
        return EARLIEST_SHARE
    return 1 - (1 - EARLIEST_SHARE) * rank / count


def count_nodes_ahead(nid: str, member_ids: Collection[str], time_ms: int) -> int:
    """Count the members that start their snapshots at a smaller share than this node."""
    own_share = share_of_limit(nid, member_ids, time_ms)
    return sum(share_of_limit(other, member_ids, time_ms) < own_share for other in member_ids)


def bytes_left(growth: LogGrowth, snapshot_bytes: int, log_max: int | None, share: float) -> int:
    """Return how many bytes of log can be applied before the caller needs to ask again.

    A snapshot is due if the result is 0 or less. Some limits count commands or entries. Each of
    those takes at least a byte, so with 1,000 commands left, it is safe to wait for 1,000 bytes.

    `snapshot_bytes` is the size of the newest snapshot. `log_max` is `--log-max`, the number of
    commands between snapshots. All limits are multiplied by `share`, which comes from
    `share_of_limit`.
    """

    def left(limit: int, used: int) -> int:
        return math.ceil(limit * share) - used

    # This limit always applies, because the log must reach back to the newest snapshot.
    entries_left = left(SNAPSHOT_ENTRIES_MAX, growth.entries)
    commands_left = left(log_max or common.CONF_LOG_MAX, growth.commands)
    # A number that the user has chosen replaces the rules below. Programs written for pyraft, whose
    # API we offer, choose it by assigning to `common.CONF_LOG_MAX`.
    if log_max or common.CONF_LOG_MAX != common.LOG_MAX_DEFAULT:
        return min(entries_left, commands_left)

    seconds_max = max(REPLAY_SECONDS_MIN, snapshot_bytes * REPLAY_SECONDS_PER_BYTE)
    if growth.commands and growth.seconds >= share * seconds_max:
        return 0

    # The first limit that is reached counts. The last one needs both enough commands and enough
    # bytes, so that a large snapshot is not rewritten to save a small log.
    return min(
        entries_left,
        left(max(LOG_COMMANDS_MAX, snapshot_bytes // ITEM_BYTES), growth.commands),
        left(LOG_BYTES_MAX, growth.nbytes),  # a few commands with large values make a long log, too
        max(commands_left, left(max(LOG_BYTES_MIN, snapshot_bytes), growth.nbytes)),
    )
