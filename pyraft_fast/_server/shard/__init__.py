"""Puts together the *shard*: this node's replica of one Raft group, without any clients.

The other folders of `_server` each have one job, such as batching writes or taking snapshots, and
know little of each other. This one builds those *parts*, and decides when each of them works:

    shard          builds them, and passes on rare events, such as a new role or a loaded snapshot
    turn           the work for every entry: apply it, check it, and send the replies
    housekeeping   the work that time brings: timeouts, and the checks of every second
    readiness      whether the node should get clients or the leadership

The committed entries come from *consensus*, the child process that runs Raft. Everything here runs
in the serving thread. A shard opens no sockets, and takes its clocks and its disk from a `System`,
so the simulator can run it unchanged.
"""
