"""Runs a node's log through a user's program again, without a cluster.

The log holds a handler's command and not its effect, so an edited handler can turn the same log
into different data. Three tools therefore need to run the user's own code on stored data:

- `pyraft-fast replay` shows which logged commands an edit would change, before it is deployed.
- `pyraft-fast restore FOLDER` rebuilds the data of an earlier moment (`_tools.data.rewind`).
- `pyraft-fast versions` tries a new program's migrations on a backup (`forecast`).

For a machine's writes the log holds the results, so a replay stores those, and runs no methods.

Two processes
-------------
A program is a script that registers its handlers and starts a node. The tool forks, and the child
runs the script with a `Player` in place of the node's engine. When the script starts its node, the
player takes over that thread and answers the tool's queries. The node opens no port, and the files
that are replayed are only read.

    the tool                              the child
    comparison ─► ReplayProgram ─ pipe ─► Player ─► the node's real Applier ─► handlers

A long answer comes in several messages, called *blocks*, and an empty message ends it.

The modules
-----------
In the tool:
    command         the flags of `replay`
    comparison      chooses the runs to compare, and collects their differences
    report          formats those
    program         starts the child, and sends it queries

In the child:
    player          replays the log, and answers the queries
    tracer          records each command's reply and changes
    touched_keys    tracks the keys that one command touches
    outcome_check   compares each entry's effect with the digest that the node recorded
    forecast        migrates a backup, and lists what would change
    machine_plan    words the verdicts on one class, with the values that `survey` finds
    progress        tells the tool how far those are

In both:
    history         reads a node's snapshots and log
    states          finds the keys in which two states differ
    differences     sends values between the processes, and shows where two of them differ

`pyraft_fast.testing` also uses `tracer`, `touched_keys` and `differences`.

A *key* in this package is the bare key in database 0, and otherwise a pair: (3, "tea") in database
3, or ("orders.items", "a") in a machine's store. The pipe carries msgpack, which turns such a pair
into a list, and `hashable` turns it back.
"""
