"""Keeps a machine's stored state and the program's classes in step.

A cluster is upgraded node by node, so for a while its nodes have different classes for one machine.
If one of them means euros and the other cents, only one may touch the state. The *catalog* says
which: it is replicated, and holds each machine's version and stored types.

Most releases keep their version. They only add or remove fields, which both classes can live with
(`evolution`). Once all nodes have the new class, the leader records it in the catalog, stores its
new defaults, and deletes what it drops (`completion`).

One sequence for every migration
--------------------------------
A release with a higher version needs a *migration*, and every migration takes the same four steps:

    check the plan ──► compute the new values ──► switch ──► delete what was dropped
       `plan`           beside the old ones       one log     and move the new values
                           `migration`             entry           into place

The leader drives them (`driver`), and every node applies its log entries (`steps`). Only the leader
runs the program's converters and `migrate`, so they may be any Python. Four rules make this safe:

1. `migrate` always runs as a write does on the leader: its changes are captured, and not stored.
   A rehearsal is that same run, with the result thrown away. So it fails if the switch would.
2. Before the switch, nothing changes that the old class can see. New values wait in *spare* stores.
   A migration can therefore fail, lose its leader or be rolled back at any point.
3. No class reads bytes that meant something else when they were stored. If we cannot tell what they
   meant, we refuse the release, and name the line that would tell us.
4. A test cluster, `versions --program` and `open_snapshot` run the same driver (`local`).

Size decides only how the result travels, since a node must not pause for long:

    a small machine      all of it is in the switch's own entry
    large converters     their results go ahead in pages, while the old class serves (`conversion`)
    a large `migrate`    runs in a child process, and its result goes ahead in pages (`export`).
                         It may have read anything, so the machine takes no writes meanwhile

The other modules
-----------------
A `Release` is one class, a `Lineage` all classes of one machine, and the `Registry` all machines of
a node. `schema` and `description` describe a class for the catalog. On a node, all of this runs in
the serving thread, under the data lock. The leader's *write pipeline*, which runs the writes of
machines and logs their changes, also runs the switch.

Terms
-----
- The class *in charge* is the one whose version the state has. It is *shared* once all nodes have
  announced it, and *recorded* once the catalog describes it.
- A *table* is a dict of a machine, and has its own store, with a name such as "shop.orders". The
  other fields are *single values*, and share one store. An item's *name* is its key as stored.
- A `Shape` is a parsed class, whose `steps` are its `@converts` functions. A `form` is a
  `ValueType`, which decodes stored values with `fetch` and encodes them with `keep`.
- A *path* names a part of the state, as in "orders[].price".
- *Labels* say what stored data stand for, such as the 2 for the enum member PAID.
- A *loss* is a message that says why a class would lose or misread stored data.
- A *generated default* comes from a factory such as `uuid4`, so nobody may see it until it is
  stored.
- The *level* is the cluster's agreement on which behaviour of pyraft-fast itself applies. It has
  nothing to do with the versions of a program's machines.
"""
