"""Redis' features that belong to a connection, such as transactions and subscriptions.

    a client's settings   connection_commands
    users                 permissions, startup_access
    MULTI, WATCH          transactions, watches
    long commands         waiters, replicas, rdb_export, long_reads
    messages              subscriptions, tracking, tracking_commands, sentinel_events
    diagnostics           monitor, debugger
    other groups          group_links

Connection commands
-------------------
Their handlers get the connection in place of the node. `@COMMANDS.connection` takes the syntax, the
release that introduced the command (Redis', for its commands), a summary, and flags such as these:

    at_once          it need not wait for the connection's earlier commands
    in_multi         after MULTI it runs instead of being queued
    inline           it answers at once, so a transaction may queue it
    before_auth      it needs no login
    harmless         it may run before the node knows the current users
    leaderless       likewise, but only if the node cannot catch up
    before_joining   it may run before the node's group has joined its cluster
    needs_data       it is held or refused like a read while the data cannot be used
    gives_way        a program's handler of the same name replaces it
    acl, fast        its ACL categories
    access           the permission that it needs for its keys; with "", any will do
    has_any_key      it uses keys that its arguments do not name
    channels         the words that are channels
    has_slot         its keys decide which group runs it
"""
