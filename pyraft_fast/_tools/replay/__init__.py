"""Runs a node's log through a user's program again, without a cluster.

A *handler* is a user's function that implements a command. The log holds the command and not its
effect, so an edited handler can turn the same log into different data. Three tools therefore need
to run the user's own code on stored data:

- `pyraft-fast replay` shows which logged commands an edit would change, before it is deployed.
- `pyraft-fast restore FOLDER` rebuilds the data of an earlier moment (`_tools.data.rewind`).
- `pyraft-fast versions` tries a new program's migrations on a backup (`forecast`).

A *machine* is a user's class with replicated fields. The log holds the results of its writes, so a
replay stores those, and runs none of its methods.

More terms
----------
- A log *entry* holds one or more commands, and its encoded bytes are its *record*. The *applier* is
  the part of a node that runs them. A command's *target* is a number that selects its database or
  its table of handlers, or marks it as one of the nodes' own *system* commands.
- A *store* is a Redis database, or a named one with a machine's data: "orders.items" for one of its
  dicts, and "orders" for its other fields. A *deadline* is the time at which a key expires.
- A snapshot holds *items*: (key, type code, plain form, deadline). The *plain form* is the value in
  types that msgpack knows. `freeze` makes it, and `thaw` turns it back.
- A *digest* is a hash of a command's changes. An entry's *outcome* is the digest of what its
  handlers and scripts did. Nodes record outcomes beside the log.
- A *run* is one execution of a command. A replay numbers its runs from 0, without system commands.
- A *repair* is an entry at which nodes whose data differed took another node's snapshot.
- A `nid` is a node's id. Its *incarnation* is a random number, drawn when it created its files.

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

In both:
    history         reads a node's snapshots and log
    states          finds the keys in which two states differ
    differences     sends values between the processes, and shows where two of them differ

`pyraft_fast.testing` also uses `tracer`, `touched_keys` and `differences`.

A command's *words* are its name and arguments. A *key* in this package is the bare key in database
0, and otherwise a pair: (3, "tea") in database 3, or ("orders.items", "a") in a machine's store.
The pipe carries msgpack, which turns such a pair into a list, and `hashable` turns it back.
"""
