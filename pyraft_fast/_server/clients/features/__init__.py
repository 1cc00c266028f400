"""Redis' features that belong to a connection, such as transactions and subscriptions.

    a client's settings   connection_commands
    users                 permissions, startup_access
    MULTI, WATCH          transactions, watches
    long commands         waiters, replicas, rdb_export, long_reads
    messages              subscriptions, tracking, tracking_commands, sentinel_events
    diagnostics           monitor, debugger
    other groups          group_links

The handlers of their commands get the connection in place of the node (see `connection_commands`).
"""
