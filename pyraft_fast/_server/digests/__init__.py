"""Notices when the same log gives different data on different nodes, or in a replay.

Raft gives all nodes the same log. They have the same data only if every command is deterministic,
and a program's write handler may call `time.time()` or read a setting. So each node hashes what its
commands change, and compares the hashes. `_server.repair` decides what follows from a difference.
docs/troubleshooting.md tells users what to do then.

Terms
-----
- A *digest* is a 64-bit hash of the changes that a command or a log entry has made. The keyspace
  records them (`ext/digests/_keyspace_changes.pxi`). Replies, and keys that were only read, are
  left out, because they may differ between healthy nodes.
- An entry's *outcome* is the digest of only those commands that we do not trust, such as handlers
  and scripts. It covers what they stored and whether they failed. An entry of plain SETs has none.
- A *sampled* entry is digested in full, with its built-in commands.
- The *mode* is the value of `--digests`. Mode `sampled` takes all outcomes, and samples every 16th
  entry. Mode `all` samples every entry. Mode `off` compares nothing.
- An entry is *confirmed* once a majority is known to have our data at it. Output waits for that
  after the outcome of a plain handler, and in mode `all` after any entry.
- A *report* is a note with a node's digests.

What digests miss
-----------------
- Replies, reads, and the order in which new keys were added.
- Below level 13, everything while the program has handlers, until the level rises (`old_levels`).
- A wrong result of a built-in write, unless its entry is sampled. Even then, only the length and
  the ends of a large value are compared.
- In a cluster of one node, a different replay of the last 0.1 seconds before a power cut, or of
  more with `--fsync never`.

Modules
-------
    running_digest.py    adds up this node's digests as entries are applied
    comparer.py          compares them with the other nodes' reports, without I/O
    monitor.py           sends and receives the reports, and holds clients; start reading here
    culprit.py           narrows a difference down to one entry and one command
    held_replies.py      delays output until its data are confirmed
    confirmations.py     asks the other nodes for that, and answers them
    late_nodes.py        names the nodes whose confirmation is overdue
    ties.py              decides whose data may count if no majority agrees, without I/O
    peers.py             remembers which nodes could send a snapshot, and which are stuck
    marker.py            keeps a node that stopped for a difference from starting again
    outcomes.py          compares a replay after a crash with this node's own first run
    old_levels.py        leaves out what earlier releases hash differently

All of this runs in the serving loop's thread. Only the file of outcomes is synced in another.
A handler's reply waits for a report, so the modules that make and compare reports are compiled, and
short reports pass between a node's processes through shared memory (`_ipc`).

Rules
-----
- Every node decides for itself whether it differs. The leader's data have no special weight here.
- Before a turn sends replies, it writes its outcomes and compares the reports that have arrived.
- A node sends no report while its data hold part of a snapshot or of an entry (`is_partial`).
- A lost report only delays a comparison, because the sums in the next one cover the same entries.
"""
