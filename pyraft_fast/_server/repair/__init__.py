"""Gives a node whose data differ, or that cannot apply the log, another node's data.

Suppose a handler stores 80 on node 3, and 99 on nodes 1 and 2. `_server.digests` notices that.
Replaying the log would not help, so node 3 needs a snapshot, and all must agree on whose:

1. Node 3 sees that it is *outvoted*: the voters that may still agree with it are no majority. It
   *holds* its clients, which means that it serves none until a majority confirms its data.
2. Node 1 proposes a *declaration*, a log entry that says that its own data count (`repair.py`).
3. Each node applies it. Nodes 1 and 2 write a snapshot. Node 3 *stalls*: it stops applying the log.
4. Node 3 fetches a snapshot (`reload.py`), and serves again when its digests agree.

Step 4 also serves a node that has stalled because it lacks a handler, or because its replay had
another outcome (`upgrades.apply_stall`).

The handler or script that differed first is the *culprit*. A declaration may *suspend* it, so that
its calls fail instead of causing one repair after another. Suspensions and the count of repairs are
replicated state (`_store.repairs`).

Both modules run in the serving loop's thread, and keep these rules:

- A node answers no client from data that a declaration has overruled.
- A node declares its data only if a majority has them too, or if a majority says that it is
  *stuck*, which means that it waits for the others. A node that is cut off decides nothing.
- A repair discards no result that a majority has confirmed, unless an operator accepts that.
- A repair shows that a program or a host is at fault, so nodes warn until an operator clears it.
"""
