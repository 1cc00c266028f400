"""The consensus process: the disk, the network and the clock around the rules in `_raft`.

The problem
-----------
Followers replace a leader that has been silent for 300 to 600 ms. A user's handler or a garbage
collection can block a Python process for longer than that. So Raft runs in a child process, which
imports no user code and treats a batch as opaque bytes.

    serving ── mailbox, pipe ─► ┌────────────────────┐ ◄─ transport ─► other nodes
                                │ driver, with _raft │
    serving ◄─ ring, pipe ───── └────────────────────┘ ── log.writer ─► disk

One event loop owns the Raft core. Slow work, such as filling a segment or sending a snapshot, runs
in threads that report back to it. Read `driver` for a turn of that loop, and `node` for a start.

The rules
---------
1. A vote or an acknowledgement leaves only when the disk has what it promises.
2. A turn never waits for a peer or for the serving process. If a link is down, the message is
   dropped, and Raft repeats it. If the ring is full, the entries wait in the log (`publisher`).
3. An unexpected error ends the process at once, before it sends anything more. The serving process
   starts a new one, which recovers from the files as it would after a crash.

Compared with the thesis
------------------------
Section numbers in this package refer to Ongaro's "Consensus: Bridging Theory and Practice" (2014).
We follow it in these points:

- The term, the vote and the entries are on disk before another node relies on them (3.8).
- A leader writes its own log while its followers write theirs (10.2.1), and entries that arrive
  together share a write (10.2.2).
- Each node takes its own snapshots, and a leader sends one only in place of entries that it no
  longer has (5.1).
- A follower forwards its clients' writes to the leader, the second option in 6.2.

We depart from it in these, and each subpackage lists its own:

- The sync modes `everysec` and `never` give up rule 1 for entries, though not for votes. They are
  faster, and a power failure may lose acknowledged writes (`log.writer`).
- A snapshot does not replace all of the log before it. A tail stays, so that a follower that lags a
  little needs no snapshot (`snapshots`).
- A node may ask for a snapshot although it has the log, because its program cannot run an entry or
  its data differ from the others' (`snapshots.fetch`).
- A node also stores its election timeout, because a lease may still rest on it after a restart
  with other settings (`promise_file`).
"""
