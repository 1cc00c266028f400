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
- The *program* is the user's Python application, in whose process the node runs. A *handler* is a
  function that implements a command. A *machine* is a class whose fields are replicated.
- A command's *words* are its name and arguments. Its *target* is a number that selects its database
  and handler table.
- The *gate* (`_commands.gate`) gives each command a verdict: None to run it, WAIT, or an error.
- The *proposer* collects writes into a *batch*, which becomes one log entry. A read behind a write
  may *piggyback*: it runs when that batch is applied, and needs no round.
- A *no-op* is a write that is expected to change nothing, such as LPOP of an empty list. It is
  queued like a read, and goes to the log only if the guess was wrong.
- A *turn* is one iteration of the event loop.
- `proposer.flow.is_full` means that too many batches are unsent, so senders must add no writes.
  `proposer.is_stuck()` means an *outage*: it cannot send, or its batches are timing out.
- `reader.catch_up()` returns a future that gets True once this node has applied every write that
  was acknowledged before the call, or else gets an error. `backdate(time)` makes the timeouts of
  the commands that were just queued count from that earlier time.
- `gate.unavailable()` returns an error while the gate is closed or loading, and otherwise None.
- While `applier.applying`, `applier.ops` is None unless a sender on this node awaits the entry, and
  `applier.author()` is the local sender of the running command, or None.
- A command *runs alone* if it is neither a read nor a write, like INFO. It starts when its
  connection's earlier commands are answered.
- `connection.reply` answers after all earlier commands, whereas `emit` writes to the output now. A
  handler that answers later calls `block`, returns NO_REPLY, and gives its answer to `unblock`.
  `connection.transport` is None once the client is gone.
- A `Requester` is anything that awaits replies; `waiting` counts them. `deliver` stores one,
  perhaps in the middle of a log entry. After `wake`, `proceed` is called at the end of the turn.
- A *group* is one of several Raft clusters that share the keys by hash slot. `gate.router` is None
  without groups. A `ReadGroup` is unrelated: it is the reads that share a round.
- A `Caller` holds the gate's view of a sender. It is *restricted* if its user's ACL rules forbid
  anything, and *queueing* between MULTI and EXEC.
- `connection_state` names the reasons for which a connection waits, such as *blocked* and *parked*.
  To *cut* a connection is to disconnect it for too much unread output.
- For a blocking command, `command.whole` is the read or write that makes each attempt. Any other
  command is its own `whole`.
- `proto` is a client's RESP version. A `RawReply` is already encoded in RESP, and NO_REPLY is an
  empty one, for a handler that answers in another way. On a *packed* connection, our own client
  sends calls to machines in msgpack, and a `PackedAnswer` is such a call's encoded answer.
- A *worker* here is one of a web server's processes that share this node.
- NOWHERE is the target after a refused SELECT. Data commands fail there.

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
