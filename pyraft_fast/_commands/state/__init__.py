"""The replicated state: the data that the log builds on every node, and that snapshots save.

Nodes that have applied the same log must give the same answers, although their clocks differ, they
run different releases, and some have started from a snapshot. This package holds the state that
commands work on, and the rules that keep it equal.

Start with `store`. A `Store` is one database: a dict of keys (`ext/keyspace/_keyspace.pyx`), their
deadlines, and the time of the current log entry. The store of database 0 owns all the others.

    databases          store, databases, selection, view, interfaces
    expiry             field_expiry, ttl_pause
    rolling upgrades   agreement, rules, behaviour
    snapshots          codes, stream_codes, aliases; for restored backups, counters and kinds
    Redis' features    watches, scans, script_cache, script_limits, libraries, rng
    plain handlers     value_check, undo, unstorable, pruning, copies, handler_warnings
    nodes that differ  full_checks, repairs, entries
    machines           computed, results, timer_holds
    memory             footprint, background_jobs

Terms
-----
- The *program* is the user's Python code. A *plain handler* is a function that it has registered as
  a command. Every node runs a write handler, which changes `node.data` directly.
- A *machine* is a class of the program with replicated fields. One node runs its writes, and the
  log carries the results. Each dict field, or *table*, has a store of its own.
- A *named store* has a name such as "shop.orders" in place of a database number.
  Clients cannot select it. We also keep our own replicated records in such stores.
- A command's *words* are its name and arguments, as in `["set", "k", "v"]`.
- The *level* is the cluster's feature version. It is recorded in the log, and says which release's
  behaviour all nodes follow.
- A *digest* is a hash of a command's changes, by which nodes notice that they differ. That of a
  handler or script is also called its *outcome*. A *repair* then copies one node's data to the
  nodes that differ. A digest skips most of a large value, so a later log entry, a *full check*,
  compares all of it.
- A *deadline* is a time of expiry in milliseconds. A positive one is on the *log's clock*, which
  stamps the entries and never goes back. A negative one, a *date*, is on the *wall clock*, which
  is `shift_ms` ahead of the log's and follows corrections of the system time.
- A key is *due* if its deadline has passed, but no log entry has removed it yet.
- A *container* is a stored list, dict or the like. A command that looks one up *fetches* it, and
  may then change it in place. A store's *tracker* is told of each fetch and assignment. Its part
  `tracker.stored` checks the containers that a plain handler has used, when that handler ends.
- A value is *storable* if it comes back unchanged from a snapshot. A part that does not, such as a
  Python set, is a *fault*. A snapshot consists of *items*: (key, type code, value, deadline).
- Besides Redis' types, there are pyraft's *trees*: nested dicts that commands address by path.
  A `RedisList` is a deque, and a `LongList` is one that keeps most of its elements in blocks.
- To save memory, a value may be *packed* into its snapshot bytes, and a long binary string may stay
  undecoded, as a *raw text*. Commands give the same results for all forms.

Threads
-------
Only the serving thread changes the data, and it holds `node.data_lock` while it applies entries. A
program's threads may read. Snapshots are written by a forked child.

What must always hold
---------------------
1. Only log entries change replicated state, and they take their time and random numbers from the
   log. A read hides an expired key, but does not remove it.
2. A node that has loaded a snapshot behaves like one that has applied the whole log. So a write
   must not depend on anything local, such as a cache or whether a value is packed.
3. An old entry keeps its effect. Any change to it, even a bug fix, needs a new level in `rules`.

Lookups in `store.data`
-----------------------
`data[key]` reports a fetch to the tracker, which can affect digests and break a WATCH. The first
three of these methods report nothing. They ignore deadlines, and return None for a missing key.

    live(key)           the stored value; a packed collection is unpacked in its place
    get_unpacked(key)   the value for reading only; it stays packed, so the result may be a copy
    kind(key)           the type that the value has when it is unpacked
    keep(key, value)    sets the key without checking the value, and leaves its deadline alone
"""
