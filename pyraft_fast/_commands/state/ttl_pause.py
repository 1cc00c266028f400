"""Pauses the TTLs in `Leases` tables while the cluster cannot renew them.

The log does not say when an outage began, but each one ends with a new term. So the time from the
last entry of the old term is given back to all items of these tables. For example:

    0.0 s   term 4: a TTL of 3 s is renewed
    0.5 s   term 4: the last entry before two of three nodes are cut off
    6.0 s   term 5 begins: the item now expires at 8.5 s, so it still has 2.5 s left

A leader that has rebooted adds its downtime to the log's clock only after its first entry. The
pause therefore lasts until the next empty entry, which the leader proposes as soon as it serves.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyraft_fast._commands.state.databases import Databases

TABLES: Final = "@leases"  # the store with the titles of all `Leases` tables that have had a TTL
PAUSED: Final = "@paused"  # a key in that store
GAP_MS_MIN: Final = 100  # entries that follow each other more closely show a working cluster


def register(databases: Databases, title: str) -> None:
    """Record that the deadlines in a store move after an outage."""
    if title not in databases.enter(TABLES).data:
        databases.change(TABLES, TABLES, lambda store: store.put(title, True))


def is_paused(databases: Databases) -> bool:
    """Whether those TTLs are paused."""
    return TABLES in databases and PAUSED in databases.enter(TABLES).data


def pause(databases: Databases, gap_ms: int, goes_on: bool) -> bool:
    """Give back the time before the next entry. Returns whether the pause outlasts that entry."""
    if TABLES not in databases or not databases.enter(TABLES).data:
        return False
    tables = databases.enter(TABLES)
    for title in tables.data.keys() - {PAUSED} if gap_ms >= GAP_MS_MIN else ():
        deadlines = databases.enter(title).deadlines  # a later deadline needs no new heap item
        deadlines.update({key: at + gap_ms for key, at in dict.items(deadlines)})
    if goes_on:
        tables.put(PAUSED, True)
    else:
        tables.delete(PAUSED)
    return goes_on
