"""The *front* of a node: everything between those who send commands and the replicated data.

The problem
-----------
A Redis client expects one server that runs its commands one after another. Here, a write has to be
committed by Raft first, and a read usually waits for a *round* of heartbeats that proves the data
current. So many commands are in flight at once. This package keeps them in order, bounds their
memory, and holds each client's own state, such as its user and subscriptions. The other half of the
process, the *replica*, applies the log and owns the data.

    a Redis client ─► Dispatcher ─┐         ┌─ write ─► batch ─► log ─┐    Connection
                                  ├─► gate ─┤                         ├─►  or Call
    the program ────► CallQueue ──┘         └─ read ──► round ────────┘    gets the reply

Terms
-----
- A command *runs alone* if it is neither a read nor a write, like INFO. It starts when its
  connection's earlier commands are answered.
- In an *outage*, the proposer cannot send, or its batches are timing out.
- To *cut* a connection is to disconnect it for too much unread output.
- On a *packed* connection, our own client sends calls to machines in msgpack.

Rules
-----
1. A connection's commands take effect, and are answered, in the order in which they arrived.
2. A write that may have happened is never reported as failed. Its sender gets UNCERTAIN, or loses
   its connection.
3. A sender that is too fast is paused. A client that holds too much memory is disconnected.
4. All of this runs in the serving thread ("loop thread"), and must not block it. The main
   exceptions are `direct` and `CallQueue.send_direct`, which run in the program's threads.

The modules
-----------
Each of these imports only those above it, except that all may use `program.calls`.

    front and its parts   the register of clients, and the limits and logs that they share
    connections/          one client's state and output
    features/             transactions, subscriptions, blocking commands and the like
    program/              calls from the program, and from a web server's other processes
    sockets/              ports, TLS, and parsing a client's input
"""
