"""Ordered indexes over a machine's dicts, such as `by_price = Index("seats", "price")`.

An index is a sorted set of *entries*. An entry is a byte string that sorts as the item's indexed
fields do, and ends with the item's *name*, the string under which its dict (or *table*) stores it:

    seats["a1"] = Seat(price=950)    ──►    sort key of 950 | "a1"

The part for the fields is the entry's *prefix*. So a query is a range of bytes, and need not decode
the items outside it. Entries with a None among their fields begin with the byte TOP, which puts
them in a second sequence behind all others. `_native._index` has the exact format.

    index, binding    the public `Index`, and its connection to one node's table
    query             turns bounds into a range, and reads it
    own_changes       shows a command its own changes
    indexer           shows a write the changes in flight, and checks unique indexes
    committed         keeps the entries of the committed items up to date
    field_reader      reads the indexed fields, through `projections` and `properties`
    entries, columns  how those fields become an entry; cursors
    layers            a sorted set with some changes laid over it

Indexes are neither replicated nor saved. Each node builds its own from the stored values, and their
threads are those of `_state`. A query must agree with a loop over the dict at the same moment:

- The stored entries hold only committed data. On top, a write sees the changes *in flight*, which
  the leader's write pipeline has computed but not yet applied, and then its own.
- An expired item keeps its entries until the log removes it. Queries skip it.
- An item whose indexed fields only another release can read is a *gap*. A query that might include
  it raises TryAgain, and does not leave it out.

A write that a plain handler calls, or that is in an old log, runs on every node. It must behave
alike on all releases, so newer checks wait for the cluster's level (`transaction.rules`).

A *plain handler* is a program's function outside any machine. `has_old_query_rules` is True in such
a write below level 7, where queries must stay as lenient as they were then.

Terms
-----
- A *subscript*, as in `by_owner["ann"]`, fixes the first fields. *Bounds* limit the next ones.
- A value's *indexed part* has the fields that any index of its table uses. A *column* is one field
  of one index.
- A *sort key* encodes one field. Its first byte tells the field's *kind*, such as number or string.
- A form decodes stored values with `fetch`, and encodes them with `keep`. Its *codec* is a tree
  that mirrors the type: `Choice` is a union, `ItemsCodec` a list or set, and `Scalar` a leaf. A
  codec can `lift` plain data to a value, and `lower` a value to plain data.
- A table has the running command's mutable values in `held`, and its encoded ones in `changes`. Its
  `overlay` has the changes in flight, and is None outside the pipeline. `existed_before` tells
  whether an item was alive before the command, and `note_full_scan` records that the command
  depends on all items.
- A *generated default* comes from a factory such as `uuid4`, so it may differ in each decoding.
- A `FieldWatch` notices changes in place, by remembering which object each indexed field was. Each
  index has a `bit`, by which it asks for the changes to its own fields.
- A table's `Indexer` is a `DerivedView` of `_state.views`: derived data that a node builds in short
  steps between commands. `finish_build` finishes the build at once, and `_refresh` is called for
  changed items.
"""
