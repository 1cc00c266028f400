"""The commands that move data: `backup`, `restore`, `log`, `import` and `rebalance`.

Replication protects against a lost node, but not against a lost cluster or a mistaken FLUSHALL.
These commands let an operator keep copies, go back to an earlier moment, and bring in data from
Redis. Each runs in a process of its own, and reads files or acts as an ordinary client. The work is
synchronous; only `survey`, `outages` and `archive_metrics` start threads.

Two rules hold throughout. A backup or an archive's file gets its name only when it is complete. And
if data are left out, the operator is told.

Terms
-----
- A *backup* is one snapshot file. An *archive* is a folder with backups and the committed log
  between them. A `History` (`_tools.replay.history`) reads an archive or a node's own folder.
- A log *entry* holds one or more commands, and its encoded bytes are its *record*. *System*
  commands are those that the nodes log for themselves. An entry's `time_ms` is on the *log's
  clock*, which never goes back. Adding the *shift* gives the wall-clock time.
- A snapshot has a header (`Meta`), and then *items* of the form (key, type code, value, deadline).
  A DATABASE item begins each *store* after database 0. A store is a numbered Redis database, or has
  a name if it holds other state. ABSENT marks a deadline without a key, and the KEYLESS codes mark
  scripts, watches and function libraries.
- A *handler* is a user's command that runs on every node. The log holds the command and not its
  effect, so nodes also record a digest of the effect, the entry's *outcome*.
- A *machine* is a user's class with replicated fields. The leader runs its writes, and logs their
  *results*. The replicated *catalog* describes each machine's class. A *timer* is a call that a
  machine has scheduled for later.
- An *agreement* is a log entry that sets the version of the built-in commands (the *level*), the
  handlers' versions, and the difference between the log's clock and the wall clock.
- A *repair* is a log entry at which nodes whose data differ take another node's snapshot.
- A *group* is one of several Raft clusters that share the keys by hash slot.
- A command's *words* are its name and arguments. A key's *deadline* is the time at which it
  expires. In an import it is called `end_ms`, and counts from the epoch.
- A *payload* is a value in the format of DUMP and RESTORE. To *refuse* a key is to leave it out of
  an import, and list it with the reason at the end. A key's `trouble` is such a reason, or "".
- A `nid` is a node's id. `named` holds the addresses, login and TLS context from the command line.

A `Client` moves to another node when one fails. `client._cluster.current` is the node that it will
ask next, and some tools set that. A client may even follow its addresses to a restored cluster.
`OneCluster.bind` forbids this, so that a tool cannot do half of its work in each cluster.

The modules
-----------
    backup              the command, with --check and --follow
      survey            makes sure that the listed nodes are one cluster
      download          writes a backup file, and describes it
      archiver          --follow: polls a node, and adds to an archive
      archive           an archive's files, and which of them are obsolete
      inspector         notices lost or damaged files while the archiver runs
      archive_metrics   --http

    restore             the command, which prepares an empty node's folder
      rewind            plans and replays the way to an earlier moment
      timeline          gives a history's entries their wall-clock times
    log                 the command, which helps to find that moment
      effective         leaves out the entries that the nodes skipped
      arguments         shows calls to machines without their secrets

    importer            the `import` command
      rounds            copies a running server, which `source` and `deadlines` read
      files             copies a file; `aof`, `aof_rewrite` and `scratch` turn an AOF into keys
      target            writes the keys to the cluster, large ones in `pieces`

    rebalance           the command, which moves slots between groups

    connection_flags    the flags for logging in, shared with other tools
    query               asks one particular node
    outages             names the group that a command is waiting for
"""
