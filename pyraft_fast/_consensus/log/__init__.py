"""The log on disk: writing it, recovering it and watching its files.

Raft assumes that a node never forgets its term, its vote or an entry that it has acknowledged
(thesis section 3.8). Real disks tear writes, fail to sync and fill up, and other programs delete
files. This package keeps that promise where it can, and otherwise stops the node.

The log is a row of *segments*: files of a fixed length, which read as zeros until they are written.
Each write appends one *write group*, which holds the *hard state* (term, vote and commit index) and
any new entries. Here is the folder of node 1, whose newest snapshot ends at entry 900:

    raft_1_0000000801.wal   │ head │ state │ state 801-870 │ state 871-950 │ 0 │
    raft_1_0000000951.wal   │ head │ state │ state 951-960 │ state 958-962 │ state │ 0 0 0 0 0 │
    raft_1_3.wal.tmp        │ 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 0 │

- The term and the vote have no file of their own, so one sync covers them and the entries. The last
  state counts. Every segment begins with a copy, so deleting older ones never loses a vote.
- Entries are never erased in place. A new leader has replaced 958 to 960 here, and the new entries
  were simply appended. A reader drops the old ones when it meets the second 958.
- The last write group is a *seal*. It has no entries, and records that the bytes before it were
  synced. `_storage.segments` shows how a start uses that to tell a torn write from damage.
- Only whole segments are dropped. The first one has to stay until a snapshot covers 950.
- The third file is the next segment, prepared in the background (`_storage.spares`).

The thesis lets a node forget its commit index. We store it with every write, but never write for
its sake, so it may lag. A restarted node can apply that much of its log without a leader.

    wal          what is written where, and in which order it is synced
    writer       which thread writes, and which jobs share a sync
    opening      erases a torn end and numbers the start, before anything else is written
    recovery     a start: fits the log to the newest snapshot, or creates a log
    file_watch   notices files that were removed while the node runs
    renaming     turns the `*.log` files of old levels into `*.wal`
    rescue       `pyraft-fast recover`, for a cluster that has lost its majority for good
"""
