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

`node.until` and `node.changes` run Python functions on the *machines*, the user's replicated
classes. A function cannot be sent to the owner, so a client that uses them keeps a *mirror*: its
own copy of the machines' state.

Other terms
-----------
- An owner *admits* a client, which may then use its node, unless the client has a newer release.
- An owner *resigns* by stopping the node in its own process, and never taking it over again. Its
  clients may still take over. Flask's reloader is told to resign in favour of its worker, and a
  dedicated process resigns when its server is done.
- A server's *first process* (`server_pid`) is the one that starts the workers, such as gunicorn's
  master. In a server with one process, it is that process.
- A *handler* is a function of the program that implements a command. Unlike a machine's write, it
  runs again whenever the log is replayed.
- A *store* is a named key-value map. A machine has one for each of its *tables* (dict fields), and
  one for its other fields. A `StoreView`, often called `part`, adds a running command's changes.
- `store.version` is the index of the last applied log entry.
- A *read* is a function that runs once the data are up to date. It blocks by returning a `Wait`,
  which has the `keys` whose change wakes it, a limit in `seconds`, and the result after that limit
  (`otherwise`).
- Our `Future` works across threads, and `set` takes a result or an error. `value_of` awaits either
  without raising. `soon` schedules a call on a loop from any thread.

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

The modules
-----------
    shared_node      the entry point: takes a process through the roles of client and owner
    rendezvous       creates the sockets, and connects to them
    family           finds out which server a process belongs to
    pinned_folder    keeps the node in the same folder across reloads
    code_stamp       detects a new release
    channel          the messages on the control socket

    owner            in the owner: serves the control socket
    journal          in the owner: feeds the mirrors
    remote           in a client: stands in for the engine
    links            in a client: its end of the control socket
    mirror           in a client: the copy of the machines

    dedicated        launches a dedicated process
    program          tells it what to import
    dedicated_main   its main function
    greeter          answers the workers during its import
    succession       decides when a successor replaces it
    own_release      a worker's part in that decision
    farewell         prepares it for being killed after its last worker has left
"""
