"""The serving process, which talks to clients, holds the data and runs the commands.

A node is two processes. This one is the user's own. Its child, *consensus*, runs Raft and writes
the log, so that no slow command can delay a heartbeat. We send it batches of writes, and it sends
the committed entries back through the ring.

The process has two halves. The front (`clients`) owns the sockets. The replica (`replica`) is this
node's copy of the data, and is built from most of the other folders. `process` starts and stops
both. They run on one event loop, in the *serving thread* or *loop thread*. ARCHITECTURE.md's
glossary defines the terms that the folders share.

These conventions hold in all folders:

- Errors are often passed as values, also in a `Future`. TRYAGAIN, CLUSTERDOWN and LOADING
  (`SURELY_NOT`) mean that a command had no effect. UNCERTAIN means that it may have had one.
- A constant that is compared with `store.level` is the level that introduced a rule.
- The busiest modules are compiled with Cython. They copy values into typed locals, and test a flag
  before they make a call, because that is faster there.
- A `DeferredCall`, usually named `..._soon`, schedules its function on the loop when it is called.
- A dict whose values are all None is an ordered set.

The modules at this level are shared by all folders:

    host            the node, as the server sees it
    consensus       the consensus process, as the server sees it
    state           whether the replica runs, and whether its data can be trusted
    store_names     tells the stores of machines from the node's own
    serving_loop    tells our callbacks on the event loop from the program's
    deferred_call   merges many requests for an action into one run
    callbacks       the thread for the user's `on_leader` and similar methods
    bounds          the limits on batches and clients
"""
