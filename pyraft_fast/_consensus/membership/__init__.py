"""Joining a cluster, changing its members and keeping track of them.

`_raft` has the rules for changing the membership, one node at a time (thesis section 4.1). They
assume that there is one cluster, and that each member is one process with all of its files. But
operators start three empty nodes at once, copy disks, put back old backups and change addresses.
This package keeps the assumptions true, or refuses the node that would break them.

Founding. As section 4.4 recommends, one node creates a log whose first entry makes it the only
member, and the others join through ordinary changes. The thesis leaves open who picks that node.
Our nodes can all be started with the same list, so they pick it themselves (`founding`):

    nodes 1, 2, 3   probe each other: all are new, and all have the list 1, 2, 3
    node 1          has the smallest id, and founds a cluster that expects three voters
    nodes 2, 3      find that cluster with their next probe, and ask to join
    node 1          adds them as learners, and promotes each when it has caught up

That cluster serves no clients until it has two voters, so no write rests on one disk alone.

Lost files. A node that has lost its files must not return under its old identity (3.8). It may keep
its id, but it draws a new incarnation, and starts over as a learner (`control`). If it has
no list, it learns of its cluster from the members that call it (`former_cluster`).

Old or copied files. The thesis assumes that these do not occur. Such a node looks intact to itself,
and could vote twice in a term. So its peers remember its starts and acknowledgements, and refuse it
(`rollback_detector`). A node at a new address may be a copy, so it checks whether the original
still runs, and may keep away from the addresses in its files (`announcer`, `relocation`).

Silence. A node that does not answer may still have the data. So silence is never a reason to found
a cluster, and a silent member is removed only with `--replace-after` (`replacer`).
"""
