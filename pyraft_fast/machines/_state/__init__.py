"""Makes a machine's stored state look like Python attributes, and each command a transaction.

A program writes `self.orders[7].state = "shipped"`. The node holds that order as bytes, which must
not change if the command raises later. So a command works on decoded copies. When it returns, we
encode them again, and keep those whose bytes differ.

How the state is stored
-----------------------
Each table has its own store. All other fields share one.

    class Shop(Machine):             store_name       an item's name    its stored value
        revenue: int                 "shop"           "revenue"         950
        orders: dict[int, Order]     "shop.orders"    "7"               msgpack bytes

So a *key* is the program's object, and a *name* is the string under which its item is stored. The
`ValueType` that encodes and decodes an item is called its *form*. Commands do not see an expired
item, but it stays until a log entry removes it.

The classes
-----------
A machine has its node's `MachineTransaction` in `_work`, and uses each store through a view. For
speed, a view is a single object. Each of its classes adds one job to the class above:

    write_set       WriteSet        the running command's changes
    encoded_store   EncodedStore    finds stored values, and stores the changes
    store_view      StoreView       `fetch`, `assign` and `remove`, with decoded values
    keys            KeyedView       turns keys into names; `has` and `existed_before`
    scans           ScannableView   loops and `len`
    tables          StoredDict      the methods of a dict, and expiry

`containers` extends the last one to Counters and the like. The fields that are not tables share a
`StoreView` (`fields`), which the machine has in `_fields`. `assignments` and `attributes` decide
what `self.name = value` means. `watchers` has the base classes of indexes and the like.

Where a write runs
------------------
A write normally runs on one node, in the leader's pipeline. Its changes are *captured* for the log,
and all nodes store them once they are committed. The next write does not wait for that, so it looks
in three places:

    1. its own changes          the `WriteSet`
    2. the changes in flight    the view's `overlay`, which `in_flight` keeps up to date
    3. the store

Only such a write has an overlay, so `overlay is not None` also tests for one. A read must never see
the changes in flight, which may yet be lost.

Two kinds of writes run on every node instead, and store their changes directly: those that a plain
handler calls, and those in *old logs*, from below level 5. To get the same result on nodes of
different releases, they follow the `rules` of the cluster's level.

Threads
-------
One command runs at a time, usually in the serving thread. A *direct read* runs in its caller's
thread, under `ReadQueue.lock` and `node.data_lock`. So the serving thread must hold one of them
whenever it runs a command or changes what a command looks at. A direct read must change nothing
that other commands depend on, because a signal handler may interrupt it anywhere. It raises
NeedsServingThread instead. A time limit may likewise interrupt a write at any line.
"""
