"""Runs the methods of machines, and turns a write into a result that every node can store.

A machine is a user's class with replicated fields. Its methods are ordinary Python, and need not be
deterministic. So a write runs on one node, usually the leader, inside a *transaction* that captures
its changes and stores nothing. The changes and the answer go into the log. A read runs on its
caller's node. `_server.machine_writes` decides when a write runs, and this package does the work:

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

These words recur:

- The leader's *pipeline* *computes* a write, which means that it runs it ahead of the log.
  `transaction.captured` then collects its changes. That is None for a read, for a dry run, and for
  a write that every node runs itself: one in an old log, or one that a plain handler calls.
- A *dry run* tries a write on its caller's node, to see whether it would change anything or block.
- An *unknown* field is in stored data but not in our class, since another release has written it.
- The executor's *guard* runs reads and dry runs under a time limit. It also refuses a call that has
  brought down another node, so that a client's retries cannot bring down all of them.
- The transaction's *tracker* watches the node's Redis keys. Between `begin_machine_write` and
  `end_machine_write`, they cannot be changed, since only this node would see the change.
- A *batch* is a group of calls that one node has sent to the leader together.
- To *parse* an argument is to turn its word into a value of the parameter's type.

A node has one transaction (`_state.transaction`), which each command takes through these steps:

    begin     opens it. The method then works on decoded copies of the items that it uses
    settle    encodes those copies again, and returns whether there is anything to store.
              It raises if a value does not fit its type
    commit    appends the changes to `captured`, or stores them at once if that is None.
              This is not Raft's commit, which comes later for captured changes
    end       closes it, and drops the copies and any changes that were not committed
"""
