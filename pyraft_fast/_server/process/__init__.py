"""Starts, runs and stops a node inside a process that belongs to somebody else.

The problem
-----------
A node lives in the user's *program*, which has its own threads, signal handlers, forks and logging,
and may exit at any time. This package assembles the node, lets those threads call it, and sees to
it that it ends cleanly. Raft itself runs in a child process, called *consensus*.

    the program's threads  │  the serving thread                           │  child process
    RaftNode ─► Engine ────┼─► NodeService ─┬─ front: the clients          │
                           │                └─ replica: applies the log ◄──┼─► consensus

A node is *serving* while it has a leader to work with.

Threads
-------
One thread, the serving or "loop" thread, runs the client sockets, the handlers and the log's
entries, on uvloop. Callbacks, the program's leader tasks, the status page, additional handler
tables and the *watchdog*, which notices commands that hang, have their own threads. Snapshots,
exports, large migrations and writes that are suspected of hanging or crashing run in a temporary
fork.

Rules
-----
1. Other threads go through `EngineCalls`, which hands their work to the loop and returns futures.
2. The serving thread never waits for such a future, since it would wait for itself.
3. An unexpected exception in our code stops the node, because its state may be half changed.
4. A failed start, a stop and a forked child all release the ports and the folder's lock.

Start reading at `engine`, which the program calls, and `service`, which runs in the loop.
"""
