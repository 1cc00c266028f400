"""How Python code calls a node, whether that runs in the same process or in another one.

`node[Orders].add("pen", 3)` looks like a method call, but it becomes a command. The caller should
get the same value or exception wherever the node is. And if an answer is lost, the call must be
retried without adding the order twice.

    node[Orders].add(...) ─► methods ─► program ─┬─► the serving thread of this process
                                                 └─► node_connections ─► the process with the node
    client[Orders].add(...) ─► methods ─► pyraft_fast.client ─► a member's client port

Under a web server, the user's program runs in several processes, the *workers*, which share one
node (`_server.shared_node`). A call is *plain* if it has no timeout, unlike those of
`node.retrying(5)`.

Two flags have similar names. `waits` marks a blocking command, such as BLPOP, which waits on the
node. `blocks` is about the caller, whose thread will wait for the answer.

A future is *paused* when the last wait for it has timed out or was interrupted, until somebody asks
again. Meanwhile its blocking command takes no item, since the caller may be gone. It is *abandoned*
when the caller has cancelled it for good.

Invariants
----------
- A retried write takes effect at most once, since all its attempts carry the same session and
  number in their envelope.
- A write fails with "it did not happen" only if no attempt can have taken effect. If one may
  have, the caller gets Uncertain.
- A forked child never uses its parent's sessions, or sends its parent's calls.

Threads
-------
A call starts in its caller's thread, and ends in whichever thread gets the answer. A program's
retries and timeouts run in the thread of `timers`, and those of an async client in its event loop.

The modules
-----------
    methods           proxies that turn a machine's method calls into words
    commands          the words of any other command
    operation         the rules for retries, without I/O or a clock
    sessions          the sessions and the clock estimate that go into envelopes
    pending           drives an operation from callbacks; the blocking client uses a loop instead
    program           sends each attempt of a program's call to wherever its node is
    timers            a timer thread for those calls
    blocked_threads   interrupts a thread that waits in a blocking command
    node_connections  a worker's connections to the node
    process_frames     the messages on those connections
    async_connection  an event loop's connection to a client port
    packed_calls      the node's side of a Python client's calls
    answers           decodes the answers of retried writes, and encodes errors
    failures          rebuilds exceptions from error replies
    snapshots         runs a machine's reads on a backup, without any node
"""
