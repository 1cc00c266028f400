"""Makes a machine's stored state look like Python attributes, and each command a transaction.

A program writes `self.orders[7].state = "shipped"`. The node holds that order as bytes, which must
not change if the command raises later. So a command works on decoded copies. When it returns, we
encode them again, and keep those whose bytes differ.

How the state is stored
-----------------------
A *store* is a keyspace like a Redis database, and its `store_name` identifies it. Each dict of a
machine, or *table*, has its own store. All other fields share one.

    class Shop(Machine):             store_name       an item's name    its stored value
        revenue: int                 "shop"           "revenue"         950
        orders: dict[int, Order]     "shop.orders"    "7"               msgpack bytes

So a *key* is the program's object, and a *name* is the string under which its item is stored. A
`form` is a `ValueType`: its `fetch` decodes a stored value, and its `keep` encodes one. An item is
*due* if its deadline has passed. Commands do not see it, but it stays until a log entry removes it.

`databases.enter(name)` returns a store, and `get_untracked` is a plain lookup in its `data`. A
form's `kind` is its Python type. It `is_simple` if its values are stored without encoding, as a str
or an int is, and `is_fixed` if they cannot be changed in place. `has_limits` means constraints.

A machine has its node's transaction in `_work`, and the view of its other fields in `_fields`. A
command *walks* a table if it depends on all items, as a loop or `len` does. A *savepoint* undoes a
call to another machine (`self.other`) if that raises. The *feed* reports changes to `node.changes`.

Three layers
------------
A write normally runs on one node, in the leader's *write pipeline*. Its changes are *captured* for
the log, and all nodes store them once they are committed. Until then they are *in flight*. The next
write does not wait for that, so it looks for an item in three places:

    1. its own changes          `transaction`, with `key_order` for loops and `len`
    2. the changes in flight    `overlay`, which `in_flight` keeps up to date
    3. the store

A read must never see the second layer, which may yet be lost. Two kinds of writes have none either:
those that a plain handler calls, and those in old logs. Every node runs them, and stores their
changes directly. To get the same result on nodes of different releases, they follow the `rules` of
the *level*, a number on which the cluster agrees through the log.

A *plain handler* is a program's function in the node's table of commands, outside any machine. *Old
logs* are from below level 5. A *batch* is a group of calls that the pipeline runs together.

`tables` and `containers` are the objects that a command finds in `self`. `assignments`,
`attributes` and `expiry` decide what its assignments mean. `views` is the base of indexes, which
must not be confused with a `StoreView`, a command's access to one store.

Data from other releases of the program
---------------------------------------
- A record may have *unknown fields*, which this class does not declare. A write must keep them.
- It may lack a new field with a *generated default*, such as `uuid4`. Each decoding would invent
  another value, so only a command that stores that value may see it. Others get TryAgain.
- A higher version of a class needs a *migration* (`_versions`). That converts the items, and runs
  the program's `migrate` as a write. After the *switch* to the new class, converted values wait in
  a *spare* store until they are moved into place.
- A class's `drops` names removed fields whose data are to be deleted.

Threads
-------
One command runs at a time, usually in the serving thread. A *direct read* runs in its caller's
thread, under `ReadQueue.lock` and `node.data_lock`. So the serving thread must hold one of them
whenever it runs a command or changes what a command looks at. A direct read must change nothing
that other commands depend on, because a signal handler may interrupt it anywhere. It raises
NeedsServingThread instead. A time limit may likewise interrupt a write at any line.
"""
