"""Makes a log entry mean the same on nodes that run different code.

During a rolling upgrade, and after a restart, old and new code apply the same log. If each node
simply ran its own version of the handler `price`, their data would differ. So the log records what
its commands mean. We call that the *agreement* (`_store.agreement`). It has two parts:

- A *level* for the built-in commands. Level N came with release 0.N. A command whose effect has
  changed compares `store.level` with its row in `_store.rules`. New clusters start at the
  highest level. An existing cluster moves up when all members of all groups know the level
  (`rise.py`). Until then, nodes can be downgraded. Levels below `LEVEL_MIN` are only replayed: the
  nodes settle the log, apply it by the old rules, and rise before they take writes.
- A version for each write handler of the user's program (`HandlerVersion`). Either the program
  *states* it with `@version(2)`, or *fingerprints*, which are checksums of the handler's source,
  identify it. The writes of machines need none: one node runs them, and the log holds the results.

The agreement lists a command under its *key*: "pay" in the main handler table, or "2:pay" in that
of the worker whose port is 2 above the node's.

How an agreement comes about
----------------------------
1. Each node lists the versions that it can run, which are its *offers* (`programs.py`).
2. It announces them every second in a note. The others remember the newest one (`peers.py`).
3. The leader picks a version of each handler that all running nodes offer (`agreement.py`), and
   proposes the result. A handler that has no such version is refused.
4. From that entry on, all nodes run the agreed version.

A member is *active* if it has announced itself in the last ten seconds. One that we have never
heard is *awaited* (`silent` in the code) for ten seconds after we learn of it, and delays new
versions meanwhile. All other members are taken to be down, and have no say in step 3.

`Announcer` does steps 1 and 2, `Negotiator` step 3 and `Chooser` step 4, and `Versions` keeps the
three in step. `rollout.py` does a related job for machines: it finds the node whose classes should
run a write.

A node that was down, or has been restarted with another program, may lack an agreed version. That
handler is then *foreign* to it. The node must neither skip such an entry nor silently run other
code, so it *stalls*: it waits in front of the entry. Unless the program adds the handler within a
moment, the node then fetches a snapshot from one that has applied the entry (`apply_stall.py`). To
make this rare, a clean shutdown writes a snapshot if the log since the last one needs the program's
code.

Everything here runs in the serving loop's thread, except for `Versions.changed`.
"""
