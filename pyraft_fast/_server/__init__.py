"""The serving process, which talks to clients, holds the data and runs the commands.

A node is two processes. This one is the user's own. Its child, *consensus*, runs Raft and writes
the log, so that no slow command can delay a heartbeat. We send it batches of writes. It sends the
committed entries back through the *ring*, a queue in shared memory.

The process has two halves. The *front* (`clients`) owns the sockets. The *shard* (`shard`) is this
node's replica of the data, and is built from most of the other folders. `process` starts and stops
both. They run on one event loop, in the *serving thread* or *loop thread*. One iteration of that
loop is a *turn*.

The modules at this level are shared by all folders:

    host            the node, as the server sees it
    consensus       the consensus process, as the server sees it
    state           whether the shard runs, and whether its data can be trusted
    serving_loop    tells our callbacks on the event loop from the program's
    deferred_call   merges many requests for an action into one run
    callbacks       the thread for the user's `on_leader` and similar methods
    bounds          the limits on batches and clients
"""
