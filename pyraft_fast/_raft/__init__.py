"""The rules of Raft: which node leads, which entries are committed, and when a read is current.

Raft's bugs hide in rare orders of events, such as a power failure between a vote and its sync. To
let tests produce any such order, this package does no I/O and reads no clock. Its *driver*
(`_consensus.driver`) passes in what has happened, and gets back what to do:

    messages, ticks,  ──► Raft ── take() ──┬─► messages to send at once
    proposals, reads       ▲               ├─► the commit index, and reads that may run
                           │               └─► term, vote and entries to write
                           │                       │ sync
                           └──── persisted() ──────┴─► messages that had to wait for the disk

Votes and acknowledgements are promises that must survive a crash, so they wait for the disk.
Heartbeats do not. Start reading at `raft`; `work` has the driver's duties.

Where we follow the thesis
--------------------------
Section numbers refer to Diego Ongaro, "Consensus: Bridging Theory and Practice" (2014).

    3.4, 3.6.1, 9.6   elections, with PreVote                      election
    3.5, 3.6.2        replication, and when an entry is committed  replication, follower, log
    3.8               what must be on disk                         work, state
    3.10              leadership transfer                          transfer, placement
    4.1, 4.2          membership changes, one voter at a time      membership, membership_change
    6.2               a leader without a majority steps down       replication
    6.4, 6.4.1        reads by ReadIndex, and by lease             reads, leases
    10.2.1, 10.2.2    writing while sending, and pipelining        replication, progress

We have no joint consensus (4.3). Snapshots (chapter 5) and client sessions (6.3) are mostly the
work of other packages.

Where we depart from it
-----------------------
- A new leader changes no membership until it has committed an entry. The thesis' rule can lose
  committed entries, as its author reported in 2015 (`membership_change`).
- A heartbeat is a message of its own, and not an empty append. So it can leave while flow control
  holds entries back, but it proves nothing about the logs (`replication.send_heartbeat`).
- Among three voters, a follower and the leader are a majority. So a follower may commit before the
  leader does (`replication._delegate`), and its request for a read needs no round
  (`Reads.answer_voters`). Each saves a round trip.
- The leader lends part of its lease to followers, so that they read without a message. In return,
  a commit waits for those followers as well as for a majority (`loans`).
- Entries and reads carry a *cluster time*, so that all nodes agree on which keys have expired. It
  travels with every message, so that a new leader with a slow clock brings no key back.
- The thesis assumes that disks keep what they have synced, but an operator may put back an old
  copy. A leader therefore resends what a follower has lost. A node stops if the leader contradicts
  its committed entries (`commit_check`), or if it sees two leaders in one term.
"""
