"""The serving process, which talks to clients, holds the data and runs the commands.

A node is two processes. This one is the user's own. Its child, *consensus*, runs Raft and writes
the log, so that no slow command can delay a heartbeat. We send it batches of writes. It sends the
committed entries back through the *ring*, a queue in shared memory.

The process has two halves. The *front* (`clients`) owns the sockets. The *replica* (`replica`) is
this node's copy of the data, and is built from most of the other folders. `process` starts and
stops both. They run on one event loop, in the *serving thread* or *loop thread*. One iteration of
that loop is a *turn*.

Commands
--------
- The *program* is the user's Python application. The *host* is its node object, which holds the
  *store* with the data. A `nid` is a node's id.
- A command's *words* are its name and arguments. Its *spec* describes its syntax, keys and flags.
  A long binary word or value may be *raw* (`RawText`): kept as bytes, to save decoding it.
- A *handler* is a function that implements a command, built in or the program's. A handler's write
  runs on every node.
- A *machine* is a class of the program whose fields are replicated, and a *call* is one use of its
  methods. Its writes run on one node, normally in the leader's *pipeline*, and the log carries
  their *results*: the changes and the answer. The *executor* runs the methods. A *pinned* name
  includes the caller's version of the machine, as in `orders.add@2`.
- A command's *target* (or `worker_offset`) says where it runs. 0, -1, -2 ... are the main handler
  table in database 0, 1, 2 ... SYSTEM_TARGET, 1, is for the *system commands* that nodes log
  themselves. Higher numbers are further handler tables, which have ports of their own.
- The *gate* checks each command before it starts, and admits it, refuses it or tells it to wait.
  `gate.closed` is an error while the node stops or after its removal, and otherwise None.
  `gate.loading` is True while the data cannot be used, as during the load of a snapshot.
- A *requester* or *sender* is a connection, a transaction or a Python call that awaits replies.
  `wake` lists it in `senders_to_flush`, so that its `proceed` runs at the end of the turn.
- The *envelope* `RAFT.ONCE session number deadline` in front of a write makes it safe to retry: a
  repeat gets the stored answer of the first attempt.
- Errors are often passed as values, also in a `Future`. TRYAGAIN, CLUSTERDOWN and LOADING
  (`SURELY_NOT`) mean that a command had no effect. UNCERTAIN means that it may have had one.

Writes and reads
----------------
- The *proposer* collects this node's writes into *batches*, and the *applier* runs the committed
  entries. In between, a batch is *in flight*. Its *ops* say who gets each reply.
- A *session* is the numbered batches that a node gives to one run of consensus. It is named by the
  node's *incarnation*, a random number that is drawn when it creates its files, and by `start`,
  which grows with each run. The numbers let all nodes skip a batch that is in the log twice.
- A *read level* says how current a read must be. Most wait for a *round* of heartbeats, which
  confirms the leader's commit index. A *lease*, a time in which no other leader can be elected,
  saves the round. So does *piggybacking*: a read runs when its sender's batch is applied.
- A *no-op* is a write that would change nothing, and is answered like a read.
- Entries carry the leader's time, the *log's* or *cluster's clock*. Keys expire by it.
- The *sweep* fails overdue commands. It runs every 50 ms while any are pending. Code that makes
  something wait calls `sweep_soon` to start it.

The cluster
-----------
- Consensus answers a request for its *status* with a dict of its Raft state and its peers'.
- A role's `serving` is True while the node knows a leader that it can use. A node is *current* once
  it has caught up with the log after a start or the load of a snapshot.
- A *note* is a message to another node's serving process. It is not logged, and may be lost.
- The *agreement* is the log's record of what its commands mean, so that nodes of different releases
  apply it alike. It has a version for each of the program's handlers, and a *level* for the
  built-in behaviour (`store.level`, unrelated to read levels). A constant that is compared with it
  is the level that introduced a rule. Below LEVEL_MIN, a log is replayed but takes no new writes.
- In a *rollout*, nodes run different versions of the program. A command is *foreign* if the
  agreement has it and our program does not. In a *stall*, a node waits at an entry that it cannot
  run.
- A *digest* is a hash of the changes that entries have made, and an *outcome* is the digest of an
  entry's untrusted commands, such as handlers and scripts. Nodes compare both, and a *repair*
  replaces the data of a node that differs. With `--digests all` (*digest mode* `all`), replies are
  held back until a majority has the same digest.
- A *group* is one of several Raft clusters that share the keys by hash *slot*, as in Redis Cluster.
  The dispatch table's `router` knows which slots are ours, and always exists. `gate.router` is the
  same object, or None without groups. The proposer's `router` is unrelated.

Modules
-------
The busiest modules are *compiled* with Cython. They copy values into typed locals, and test a flag
before they make a call, because that is faster there.

A `DeferredCall`, usually named `..._soon`, schedules its function on the loop when it is called. A
dict whose values are all None is an ordered set.

The modules at this level are shared by all folders:

    host            the node, as the server sees it
    consensus       the consensus process, as the server sees it
    state           whether the replica runs, and whether its data can be trusted
    serving_loop    tells our callbacks on the event loop from the program's
    deferred_call   merges many requests for an action into one run
    callbacks       the thread for the user's `on_leader` and similar methods
    bounds          the limits on batches and clients
"""
