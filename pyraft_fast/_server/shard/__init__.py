"""Puts together the *shard*: this node's replica of one Raft group, without any clients.

The other folders of `_server` each have one job, such as batching writes or taking snapshots, and
know little of each other. This one builds those *parts*, and decides when each of them works:

    shard          builds them, and passes on rare events, such as a new role or a loaded snapshot
    turn           the work for every entry: apply it, check it, and send the replies
    housekeeping   the work that time brings: timeouts, and the checks of every second
    readiness      whether the node should get clients or the leadership

Besides the proposer, the applier and the parts for reads, these modules use:

    link           starts consensus, and sends it requests and notes
    state          whether the shard runs; the data are *whole* unless it loads or has failed
    versions       negotiates the agreement; `stall` is true during a stall
    monitor        compares digests; *undecided* if a voter differs and no majority backs us yet
    outcomes       records outcomes in a file, and compares them in a replay
    saving         decides when to write a snapshot; `loader` reads one
    roles          the role that consensus has `reported`, and the `current` one, which becomes
                   "leader" only once an entry of the new term is applied
    availability   decides whether reads and writes may start, and whether the node is current
    clocks         estimates the log's clock
    supervisor     guards against a machine's call that hangs or crashes
    takeover       asks for the leadership if the leader's serving process hangs
    machine_writes runs the pipeline, in which the leader executes the writes of machines
    expiry, memory on the leader, propose entries that remove expired and evicted keys

The committed entries come from *consensus*, the child process that runs Raft. Everything here runs
in the serving thread. A shard opens no sockets, and takes its clocks and its disk from a `System`,
so the simulator can run it unchanged.
"""
