"""The sizes at which the product takes another code path.

A program passes its tests with ten keys, and months later it has a million. By then its lists are
packed, its records are checked in part, and its snapshots load in steps. None of that may change a
result (law 13), so our tests run those paths with little data:

    monkeypatch.setattr(thresholds, "long_list_min", 3)

`tests/support/thresholds.py` draws all of them from a seed. They are not settings for users.

A size belongs here if larger data run code that smaller data do not. Limits, which refuse
something, are in `limits.py`. The capacity of a buffer, or of a page inside one data structure,
stays with that structure, whose own tests fill it many times over.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import KIB

_subscribers: Final[list[Callable[[], object]]] = []


class ReplicatedThresholds:
    """Sizes that are part of what a log entry means.

    They affect the data, a script's reply or a recorded outcome. So all nodes need the same values,
    and a log must be replayed with the values that wrote it. To change one, add a level, and keep
    the old value for older levels.
    """

    # What a write handler gets from `node.data`.
    plain_list_max = 10_000  # elements; a longer list is not converted from a deque to a `list`
    walked_keys_max = 4096  # with more, `items()` does not record every key in advance

    # How its containers are checked below level 12; see `_keyspace_writing.pxi`.
    visited_entries_max = 8  # with more, the quick check descends only into some
    saved_entries_max = 64  # with more, only some old entries are saved for an undo
    record_length_max = 1024  # of each list or dict in a value that is checked in full at once
    record_values_max = 4096  # the same at all depths together; a larger value is checked later

    digested_keys_max = 1024  # per command; with more, only its name counts in a digest
    expired_keys_max = 1000  # removed per log entry, in about a millisecond; the rest are hidden
    watched_elements_max = 128  # a longer container counts as changed when a write fetches it
    whole_scan_elements_max = 512  # a longer collection is scanned in pages
    whole_scan_chars_max = 64 * KIB  # so is one with more text
    migrated_items_max = 2000  # with more, a machine's migration takes several entries

    # Tests raise this, so that a session's numbers outgrow 32 bits without 4 billion writes.
    first_batch_number = 1


class Thresholds(ReplicatedThresholds):
    """All thresholds. Those defined here may differ between nodes."""

    # The forms of values.
    unpacked_collections_max = 4096  # those that were used longest ago are packed
    packed_cost_max = 16 * KIB  # characters, plus 16 per element; a larger collection is not packed
    view_elements_max = 128 * KIB  # scanned in packed values, before the next one is unpacked
    # Do not change the next value. Below level 10, the push that reaches it replaces a list even if
    # a handler holds that, unless this node has packed the list before. So old logs depend on it.
    long_list_min = 65_536  # elements from which a growing list packs its middle into blocks
    idle_long_list_min = 512  # the same for a list that has not been used lately
    list_block_elements = 128  # in each of those blocks
    raw_search_elements_max = 64  # a longer container remembers that it has no raw texts
    # A shorter string is copied for each change. This must be at least 258: a change in place
    # cannot handle the short headers that msgpack gives to strings of up to 255 bytes.
    patched_string_bytes_min = 4096
    growing_positions_min = 32_768  # a dict with so many keys and gaps is resized in steps
    freed_values_max = 1024  # a larger value is freed in steps

    # Commands.
    read_copy_values_max = 1024  # for a thread, a larger value is copied part by part
    shallow_copy_entries_max = 1024  # and the copy of a larger dict begins without its entries
    lrem_moves_per_element_max = 16  # beyond that, LREM rebuilds the list
    random_rank_share = 100  # to draw more than one member in so many, ZRANDMEMBER lists all
    geo_nearest_share = 100  # to find more than one place in so many, a search scans them all
    geo_square_members_max = 64  # a square with more is divided
    scan_step_keys = 16 * KIB  # with more, a scan begins before its index is complete
    dumped_stream_entries_max = 50_000  # a longer stream is dumped in steps

    # Clients.
    run_reads_max = 64  # reads that need no round run before further commands are parsed
    staged_clients_max = 16  # with so many, their replies leave before the turn ends

    # Snapshots, imports and moves between groups.
    decoded_bytes_max = 256 * KIB  # a longer value in a snapshot is decoded in steps
    decode_step_elements = 4096
    thaw_step_elements = 2048  # a collection is then built from so many at a time
    imported_words_max = 20_000  # restored in 10 to 20 ms; a larger value is imported in pieces
    import_piece_words = 5000
    moved_elements_max = 10_000  # a longer collection moves to another group in pieces
    move_piece_elements = 2000  # which take a few milliseconds to add

    # Machines.
    patched_item_bytes_min = 512  # a shorter item is logged whole, not as a difference
    cleared_items_min = 32  # removing all of so many items is logged as one step
    bulk_items_min = 1024  # so many changes in flight are handled together
    eager_names_max = 32  # new keys that a loop copies when it begins; the rest only if it goes on
    awaited_items_max = 16  # a caller that waits on more is woken by any change
    index_step_items = 4096  # indexed at a time, which takes a few milliseconds
    read_indexed_items_max = 10_000  # with more, a read does not build a missing index itself
    switch_items_max = 100  # a migration with more converts items ahead of its switch

    # Consensus.
    cached_entries_max = 64 * KIB  # older entries are read from the disk
    tail_entries = 1000  # kept behind a snapshot; a follower that needs more gets the snapshot
    long_queue_bytes_min = 64 * KIB  # a peer that drains such a queue counts as alive

    def __setattr__(self, name: str, value: int) -> None:
        if not hasattr(self, name):
            raise AttributeError(f"there is no threshold {name!r}")
        super().__setattr__(name, value)
        for subscriber in _subscribers:
            subscriber()


thresholds: Final = Thresholds()


def subscribe(copy_thresholds: Callable[[], object]) -> None:
    """Call a function now, and again whenever a threshold changes.

    Hot compiled code uses this to keep its thresholds in C variables.
    """
    _subscribers.append(copy_thresholds)
    copy_thresholds()
