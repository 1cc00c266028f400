"""Lets the processes of one web server share one node.

The problem
-----------
gunicorn or uvicorn runs a user's program in several processes, the *workers*. Each of them calls
`node.start()`, but only one can have the node's folder and ports. Any worker may die. And a
*reload* replaces all workers with ones that may run a new *release* of the program.

The process that locks the folder is the *owner*, and runs the node. The others are its *clients*.
They reach it through two Unix sockets in that folder:

    client ── control socket ──► the owner's relay loop     status and changes (`channel`)
           ── calls socket ────► the owner's serving loop   commands (`_calling.node_connections`)

When the owner ends, the clients race for the lock, and the winner starts the node from its files.
That is a *takeover*. When a client has newer code, the owner stops its node and leaves the lock to
that one: a *handover*. The rest of the Raft cluster sees either as a restart of this node.

With `dedicated=True`, the worker that wins the lock passes it to a *dedicated process*, which
imports the program and runs the node, but serves no web requests. After a reload that has changed
the release, that process starts a *successor*, which replaces it.

`node.until` and `node.changes` run Python functions on the machines. A function cannot be sent to
the owner, so a client that uses them keeps a *mirror*: its own copy of the machines' state.

An owner *admits* a client, which may then use its node, unless the client has a newer release. It
*resigns* by stopping the node and never taking it over again, as Flask's reloader does in favour of
its worker. A server's *first process* is the one that starts the workers, such as gunicorn's
master, or else its only process.

Invariants
----------
- Only the holder of the lock runs the node, and creates or deletes the sockets.
- Only processes of the same server, user and container share a node.
- A worker's calls never run on an owner that is known to have an older release.
- If the node fails, or gets the SHUTDOWN command, it ends for all workers. Nobody takes over.

Threads
-------
Each process has a *relay loop*, an event loop in its own thread, for the control socket and the
mirror. Takeovers and handovers block, so a worker does them in a *standby thread*. The node's
*engine* (`_server.process.engine`) runs the serving loop, in the owner alone.

Start reading at `shared_node`, which takes a process through the roles of client and owner.
"""
