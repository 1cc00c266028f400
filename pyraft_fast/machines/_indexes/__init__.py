"""Ordered indexes over a machine's dicts, such as `by_price = Index("seats", "price")`.

An index is a sorted set of *entries*. An entry is a byte string that sorts as the item's indexed
fields do, and ends with the item's name:

    seats["a1"] = Seat(price=950)    ──►    sort key of 950 | "a1"

Each field is encoded as a *sort key*, whose first byte tells its *kind*, such as number or string.
Together they are the entry's *prefix*. So a query is a range of bytes, and need not decode the
items outside it. Entries with a None among their fields begin with the byte TOP, which puts them in
a second sequence behind all others. `_native._index` has the exact format.

For each field that it adds up, an index has a second set of entries, which end with that field's
value. So layers show a changed amount as they show a changed position, and an index without sums
knows nothing of them.

    index, binding    the public `Index`, and its connection to one node's table
    query             turns bounds into a range, and reads it
    own_changes       shows a command its own changes
    indexer           shows a write the changes in flight, and checks unique indexes
    committed         keeps the entries of the committed items up to date
    field_reader      reads the indexed fields, through `projections` and `properties`
    entries, columns  how those fields become an entry; cursors
    cutting           makes most entries straight from the stored bytes
    bookmarks         how a cursor passes the items that a filter has rejected
    layers            a sorted set with some changes laid over it

Indexes are neither replicated nor saved. Each node builds its own from the stored values, and their
threads are those of `_state`. A query must agree with a loop over the dict at the same moment:

- The stored entries hold only committed data. On top, a write sees the changes in flight, and then
  its own.
- An expired item keeps its entries until the log removes it. Queries skip it.
- An item whose indexed fields only another release can read is a *gap*. A query that might include
  it raises TryAgain, and does not leave it out.

A write that a plain handler calls, or that is in an old log, runs on every node. It must behave
alike on all releases, so newer checks wait for the cluster's level (`transaction.rules`).
"""
