"""Finds a command's handler, and keeps each sender's commands in order.

A command's *spec* (`_commands.spec`) describes it for any node. How it runs here also depends on
the database, the cluster's version, sharding, and who is listening for changes. Working that out
for every call would be slow, so it is done once:

    table           turns a name into a `BoundCommand`, and caches that
    bound_command   a handler with all of its wrappers, and the facts needed to route a call
    once            the `BoundCommand` of RAFT.ONCE, which depends on the write inside it
    command_stats   counts and times the calls
    interfaces      the blocked clients, which belong to a later layer

A blocking command such as BLPOP has two `BoundCommand`s. Clients find the outer one, which only
makes them wait. Its `whole` is the real read or write, which runs once for each attempt to find
something. Any other command is its own `whole`. A command with a `refusal` is a stand-in that only
answers with that error, for example because some nodes lack the handler.

Writes wait for the log, and reads for a round. The two finish at different times, yet a sender must
get its replies in the order of its commands:

    requester       one sender's unanswered commands
    rounds          the groups of reads that share a round
    output          the clients whose replies are ready to be sent

All of this runs in the serving thread. Other threads may only look up commands, or change a handler
table, which clears the caches.
"""
