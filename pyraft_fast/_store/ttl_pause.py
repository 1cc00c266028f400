"""Pauses the TTLs in `Leases` tables while the cluster cannot renew them.

`Leases` is a machine's table whose items, such as locks, expire unless their owners renew them.
Nobody can renew during an outage, so without a pause, healthy owners would lose their locks.

The log does not say when an outage began, but each one ends with a new term. So the time from the
last entry of the old term is given back to all items of these tables. For example:

    0.0 s   term 4: a TTL of 3 s is renewed
    0.5 s   term 4: the last entry before two of three nodes are cut off
    6.0 s   term 5 begins: the item now expires at 8.5 s, so it still has 2.5 s left

A lease that a read has seen expire must never come back. So a read of these tables uses the time of
the last applied entry, not the present (`PausedTtlTable.enter`). Above, a read at 4 s still finds
the item. At 6 s, `pause` moves the deadline before the entry sets the time.

A leader that has rebooted must learn its downtime from the members' wall clocks, so the log's clock
may jump forward after the term's first entry. To give that jump back too, the pause lasts until the
next entry without commands. Every new leader, rebooted or not, proposes one once it serves.

A slow write holds up renewals too. While it runs, the leader gives that time back with EXTEND.
"""

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyraft_fast._store.databases import Databases
    from pyraft_fast._store.store import Context, Store
    from pyraft_fast._store.words import Words

TABLES: Final = "@leases"  # a store whose keys name the `Leases` tables that have had a TTL
PAUSED: Final = "@paused"  # one more key in TABLES, present while the pause lasts
EXTEND: Final = "extend leases"  # the system command that `do_extend` applies
GAP_MS_MIN: Final = 100  # a shorter gap between entries is no outage, and is not given back


def register(databases: Databases[Store], store_name: str) -> None:
    """Record that the deadlines in a store move after an outage."""
    if store_name not in databases.enter(TABLES).data:
        # This runs inside a command. `change` digests the write, under the name in its second
        # argument.
        databases.change(TABLES, TABLES, lambda store: store.put(store_name, True))


def has_leases(databases: Databases[Store]) -> bool:
    """Whether any `Leases` table has had a TTL."""
    return TABLES in databases and bool(databases.enter(TABLES).data)


def is_paused(databases: Databases[Store]) -> bool:
    """Whether the leases' TTLs are paused."""
    return TABLES in databases and PAUSED in databases.enter(TABLES).data


def pause(databases: Databases[Store], gap_ms: int, goes_on: bool) -> bool:
    """Extend all leases by `gap_ms`, the time between the last entry and the one being applied.

    `goes_on` says whether the pause continues after this entry. That is stored, so that snapshots
    have it. Returns whether TTLs are still paused, which they never are without leases.

    The applier calls this for the first entry of a term, and for each entry during the pause.
    """
    if not has_leases(databases):
        return False
    if gap_ms >= GAP_MS_MIN:
        # 0 includes the leases whose deadlines fall within the gap. No read has seen those expire.
        _extend(databases, gap_ms, 0)

    # No command or program is running here, so we write directly, without a command's digest.
    tables = databases.enter(TABLES)
    if goes_on:
        tables.put(PAUSED, True)
    else:
        tables.delete(PAUSED)
    return goes_on


def do_extend(context: Context, words: Words) -> None:
    """Apply `EXTEND ms`. Expired leases are not revived, since a read may have seen them gone.

    Unlike `pause`, this runs after its entry has set the time and begun to remove expired items.
    """
    _extend(context.store.databases, words[1], context.store.now_ms)


def _extend(databases: Databases[Store], gap_ms: int, after_ms: int) -> None:
    for store_name in databases.enter(TABLES).data.keys() - {PAUSED}:
        databases.enter(store_name).deadlines.postpone(gap_ms, after_ms)
