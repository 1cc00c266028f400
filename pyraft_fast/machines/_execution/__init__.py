"""Runs the methods of machines, and turns a write into a result that every node can store.

A machine's methods are ordinary Python, and need not be deterministic. So a write runs on one node,
usually the leader, inside a *transaction* that captures its changes and stores nothing. The changes
and the answer go into the log. A read runs on its caller's node. `_server.machine_writes` decides
when a write runs, and this package does the work:

    version_switch     chooses the version of the class that runs a call
    runner             one call: parses the arguments, calls the method, encodes the answer
    missing_defaults   refuses arguments that each node would complete differently
    executor           makes a write's result, and later stores it on every node
    deltas, patches    shorten the changes in a result
    raised             carries a write's exception through the log
    orm                cleans up Django's connections after a command has failed
    interfaces         the objects of `_versions` that these modules use

Writes run in the serving thread. A read may also run in its caller's thread, under the data lock. A
method that raises changes nothing, and storing a result never runs the method again.

A write is *computed* when the pipeline runs it ahead of the log. Meanwhile the node's
Redis keys cannot be changed, since only this node would see the change.

The executor's *guard* runs reads and dry runs under a time limit. It also refuses a call that has
brought down another node, so that a client's retries cannot bring down all of them.
"""
