"""Runs a node's log through a user's program again, without a cluster.

A *handler* is a user's function that implements a command. The log holds the command and not its
effect, so an edited handler can turn the same log into different data. Three tools therefore need
to run the user's own code on stored data:

- `pyraft-fast replay` shows which logged commands an edit would change, before it is deployed.
- `pyraft-fast restore FOLDER` rebuilds the data of an earlier moment (`_tools.data.rewind`).
- `pyraft-fast versions` tries a new program's migrations on a backup (`forecast`).

A *machine* is a user's class with replicated fields. The log holds the results of its writes, so a
replay stores those, and runs none of its methods.

Two processes
-------------
A program is a script that registers its handlers and starts a node. The tool forks, and the child
runs the script with a `Player` in place of the node's engine. When the script starts its node, the
player takes over that thread and answers the tool's queries. The node opens no port, and the files
that are replayed are only read.

    the tool                              the child
    comparison ─► ReplayProgram ─ pipe ─► Player ─► the node's real Applier ─► handlers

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

In both:
    history         reads a node's snapshots and log
    states          finds the keys in which two states differ
    differences     sends values between the processes, and shows where two of them differ

`pyraft_fast.testing` also uses `tracer`, `touched_keys` and `differences`.

A command's *words* are its name and arguments. A *key* in this package is the bare key in database
0, and otherwise a pair: (3, "tea") in database 3, or ("orders.items", "a") in a machine's store.
"""
