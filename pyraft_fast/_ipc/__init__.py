"""The interface between the serving process and its child, the consensus process.

Serving runs the user's program, which may keep the GIL for seconds, while Raft must send heartbeats
every 50 ms. So consensus has a process of its own, and never waits for serving. The price is that
every write crosses between the two twice. Shared memory keeps that cheap:

    serving                                                          consensus
       ├── mailbox: one growing batch, and one request for a read ──────►│
       │◄─ mailbox: short reports of digests, to and from other nodes ──►│
       │◄─ ring: committed entries, and the answers to such requests ────┤
       │◄─ the ring's notice: the current lease ─────────────────────────┤
       │◄─ pipe: control messages, and batches that bypass the mailbox ─►│

The ring and the mailbox are drawn in ext/ipc/_ring.pyx and ext/ipc/_mailbox.pyx. Neither blocks.
Each says when the other process must be woken, which is done through an eventfd (`ring`). The
*pipe* is a Unix socket pair, and its closing tells each process that the other has died.

The rules
---------
1. Nothing here is the only copy of a committed entry. If the ring is full, consensus goes on
   replicating, and publishes from the log once there is room. A restarted consensus process gets a
   new ring, mailbox and pipe, and serving tells it where to continue (`pipe.AppliedIndex`).
2. Batches stay in order, although they have two ways to go. Suppose 7 is in the mailbox, so that 8
   has to take the pipe. Consensus empties the mailbox before it proposes a batch from the pipe, so
   8 cannot overtake 7. Serving leaves the mailbox alone until consensus has read 8 (see
   `Ring.received`), so 9 cannot overtake 8.
3. Notes leave a node in order, by the same two rules. So a report in the mailbox is always sent
   before the testimony that follows it in the pipe. A report that arrives may overtake a note in
   the pipe, which does no harm (`_server.digests.comparer`). It does not use the ring, because a
   node that cannot apply the next entry must still confirm the earlier ones.
4. Each side checks what the other has written. A bad length or position raises an error, and is
   never used to address memory.

The modules
-----------
    spawn, boot    starting the child, and what it inherits and may import
    pipe, ring     the pipe's messages; wake-ups, and the flags of the lease notice
    system, loop   the operating system, which the simulator replaces; event loops
    os_threads     real threads and processes, even under gevent
    call_mark      which call serving is running, in case it hangs or crashes
    notes          the kinds of notes that nodes send each other outside the log
    readiness      the notes in which serving says whether it is ready for clients
    sandbox        running calls in a forked child
"""
