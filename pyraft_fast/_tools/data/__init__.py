"""The commands that move data: `backup`, `restore`, `log`, `import` and `rebalance`.

Replication protects against a lost node, but not against a lost cluster or a mistaken FLUSHALL.
These commands let an operator keep copies, go back to an earlier moment, and bring in data from
Redis. Each runs in a process of its own, and reads files or acts as an ordinary client. The work is
synchronous; only `survey`, `outages` and `archive_metrics` start threads.

Two rules hold throughout. A backup or an archive's file gets its name only when it is complete. And
if data are left out, the operator is told.

A *backup* is one snapshot file. An *archive* is a folder with backups and the committed log between
them. An import *refuses* a key by leaving it out, and lists it with the reason at the end. A key's
`trouble` is such a reason, or "", and its *payload* is its value in the format of DUMP and RESTORE.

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
      comparison        finds the keys for which the cluster has other values

    rebalance           the command, which moves slots between groups

    connection_flags    the flags for logging in, shared with other tools
    local_node          the address and the login that a node's variables give
    query               asks one particular node
    outages             names the group that a command is waiting for
"""
