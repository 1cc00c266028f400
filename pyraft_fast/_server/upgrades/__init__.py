"""Makes a log entry mean the same on nodes that run different code.

During a rolling upgrade, and after a restart, old and new code apply the same log. If each node
simply ran its own version of the handler `price`, their data would differ. So the log records what
its commands mean. We call that the *agreement* (`_store.agreement`). It has two parts:

- A *level* for the built-in commands. Level N came with release 0.N. A command whose effect has
  changed compares `store.level` with its row in `_store.rules`. New clusters start at the
  highest level. An existing cluster moves up when all members know the level and a feature needs
  it, or on RAFT.UPGRADE. Until then, nodes can be downgraded. Levels below `LEVEL_MIN` are only
  replayed, by the code in `_legacy`.
- A version for each write handler of the user's program (`HandlerVersion`). Either the program
  *states* it with `@version(2)`, or *fingerprints*, which are checksums of the handler's source,
  identify it. The writes of machines need none: one node runs them, and the log holds the results.

A *write handler* is a function that every node runs for a logged command. A *machine* is a class of
the program whose fields are replicated, and its commands have names such as `orders.add`. A
*migration* converts a machine's data to the next version of its class.

A *worker* is a table of handlers. The main one has the *offset* 0, and others have the distance of
their port from the node's. The agreement lists a command under its *key*: "pay", or "2:pay" for
worker 2. A logged command's *target* is 0, -1, -2 ... for the main worker in database 0, 1, 2 ...,
SYSTEM_TARGET (1) for the commands that nodes write themselves, and otherwise a worker's offset.

The *log's clock* is the time that entries carry. `pyraft-fast dev` is the development mode, which
restarts the nodes after each edit.

How an agreement comes about
----------------------------
1. Each node lists the versions that it can run, which are its *offers* (`programs.py`).
2. It announces them every second in a *note*, a message that bypasses the log and may be lost. The
   others remember the newest one (`peers.py`).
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
