"""The writes of machines: one node runs each of them, and all nodes store its result.

The problem
-----------
A *machine* is a user's class whose fields are replicated, and a *call* runs one of its write
methods, as in `node[Orders].add("pen", 3)`. Raft usually logs a command, and lets every node run
it. But a method is ordinary Python. It may call `uuid4()`, or differ between nodes during an
upgrade, and the nodes would end up with different data.

So the leader runs the call first, without storing anything. It logs the call's *result*: the items
that changed, and the answer or exception. Every node, the leader too, stores the changes only when
it applies the committed entry. The leader recognizes the entry by its bytes, and so usually need
not decode it. The caller's own node then replies.

    caller's node           leader                              every node
    batch ── routing ─────► pipeline and driver ──► Raft log ─► apply ─► reply

A *batch* is the writes that one node has collected from its clients. An entry is *in flight* from
the moment its calls start until it is applied. The leader does not wait for that: later calls see
the stored state plus the changes in flight. Reads see only the stored state. Stored names say
"computed" where this package says "executed".

Why it is safe
--------------
A result may be out of date by the time it is committed, and a batch may be logged twice. So every
node checks an entry as it applies it, and *skips* one that fails: the entry stays in the log, but
none of its commands has an effect. The checks use only the log, so all nodes decide alike.

1. Results count only in the state that they came from. The machines' state has an id, normally
   that of the last entry with results. Each entry names the id that it expects, its *base*, and
   the term and the span of time for which it holds (`ResultApplier.is_valid`).
2. A batch counts once. A node numbers its batches within a *session*, which lasts as long as its
   consensus process, and resends them until they are applied. Only the next number of a session
   takes effect (`_server.writes.sessions`). The leader keeps that number on the entry.
3. A client's retry counts once, although it comes in a new batch, perhaps through another node.
   Our Python callers wrap a write as `RAFT.ONCE session number deadline ...`. The replicated state
   has the latest number and answer of each such *client session* (`_commands.data.once`). Without
   that wrapper, a command that a client sends again is a new write.

The leader's queue and its entries in flight are only in memory, and may be dropped at any time. The
price is that a method may *run* more than once, although at most one run takes effect. Its effects
outside the machine, such as an email, are neither undone nor deduplicated.

Three histories
---------------
Normal. `add` increments n, which is 5 in state S.

    batch 1 arrives     add sees 5, sets 6      entry A, base S
    batch 2 arrives     add sees 6, sets 7      entry B, base A
    A is applied        the state is S: store 6, and reply. The state is now A.
    B is applied        the state is A: store 7, and reply.

A stale result. A lock expires at time 1000.

     998  batch 1       renew finds the lock        entry A, base S, valid before 1000
     999  batch 2       take finds it renewed       entry B, base A
    1001  Raft gives A its timestamp
          A is skipped, since it is too late. B is skipped, since the state is S and not A.
    1003  batch 1       renew finds no lock         entry C, base S
          batch 2       take gets the lock          entry D, base C

The leader started over when it saw A skipped. The callers get only the answers in C and D.

A retry in flight. A client sends write 7 of its session to node 2, and then to node 3.

    from node 2     7 is new, so add runs               entry A, which uses up 7
    from node 3     A in flight has 7: nothing runs     entry B, base A, without a result
    A is applied    every node stores the changes, the number 7 and the answer
    B is applied    node 3 finds that 7 is used, and replies with the stored answer

Had A been skipped, B would have been too, and whichever batch started again first would run `add`.

When something fails
--------------------
- The method raises. Its changes are dropped, and the exception is its result. The other calls of
  the batch are not affected.
- The leader changes or dies, perhaps in the middle of a batch. A half-executed batch has stored
  nothing. Each node sends its unapplied batches to the new leader, which first applies the log of
  earlier terms. If the old entry was committed, the copy is dropped by rule 2. Otherwise the batch
  runs again from its first call. Old results that reach the log in the new term fail rule 1.
- A caller times out, after 2.5 s without progress. It gets UNCERTAIN, because an entry may still
  be committed. From then on, its node resends a batch with calls as an empty one
  (`entry.own_batch`).
- The caller's node loses its consensus process. Its callers get UNCERTAIN, and a new session
  begins. The old batches are not resent, but those that have left may still take effect.
- A node restarts. It stores the results in its log again, and runs no method.
- A method hangs, or crashes its process. `_server.time_limits` deals with that.

The modules
-----------
All of them run in the serving thread. The entry's format is in `_store.computed`.

    routing      on the caller's node: which batches must go to the leader
    pipeline     on the leader: the rules for the queue and the entries in flight, without I/O
    entry        a queued batch, and the entry in which its calls run
    driver       the I/O for those rules: it runs calls in time slices, and proposes entries
    handoff      lets another node run a batch while nodes have different programs
    apply        on every node: whether an entry counts, and each call's result
    timers       makes the calls that machines have scheduled
"""
