"""Keeps a machine's stored state and the program's classes consistent.

A cluster is upgraded node by node, so for a while its nodes have different classes for one machine.
If one of them means euros and the other cents, only one may touch the state. The *catalog* says
which: it is replicated, and holds each machine's version and stored types.

Most releases keep their version. They only add or remove fields, which both classes can live with
(`schemas.evolution`). Once all nodes have the new class, the leader records it in the catalog,
stores its new defaults, and deletes what it drops (`jobs.completion_jobs`).

One sequence for every migration
--------------------------------
A release with a higher version needs a *migration*, and every migration takes the same four stages:

    check the plan ──► compute the new values ──► switch ──► delete what was dropped
     `planning`         beside the old ones       one log     and move the new values
                           `migrating`             entry           into place

The leader drives them, and every node applies its log entries, called *steps*. Only the leader
runs the program's converters and `migrate`, so they may be any Python. Four rules make this safe:

1. `migrate` always runs as a write does on the leader: its changes are captured, and not stored.
   A rehearsal is that same run, with the result thrown away. So it fails if the switch would.
2. Before the switch, nothing changes that the old class can see. New values wait in *spare* stores.
   A migration can therefore fail, lose its leader or be rolled back at any point.
3. No class reads bytes that meant something else when they were stored. If we cannot tell what they
   meant, we refuse the release, and name the line that would tell us.
4. A test cluster, `versions --program` and `open_snapshot` run the same driver (`jobs.local`).

Size decides only how the result travels, since a node must not pause for long:

    a small machine      all of it is in the switch's own entry
    large converters     their results go ahead in pages, while the old class serves
    a large `migrate`    runs in a child process, and its result goes ahead in pages.
                         It may have read anything, so the machine takes no writes meanwhile

Four rules for every release
----------------------------
1. The catalog records which migrations have run, so that none runs twice or never.
2. All that is stored or sent has a schema, and one comparison (`schemas.evolution`).
3. A stored value that would be unreadable or read differently fails the release, whatever that
   declares (`comparing.evidence`).
4. A difference passes or is refused, with no warning in between. The small changes in
   docs/changing.md pass. A few others do once the class names them in `accepts`.

The folders
-----------
Each imports only those above it. `registry` is the entry point, and `status` reports on them all.

    schemas     describes stored types, and compares them
    catalog     the replicated entry of each machine
    releases    describes one class of the program
    comparing   compares a class with the entry and the stored values
    serving     chooses the class in charge on every node, and applies the steps
    planning    judges a release, path by path
    migrating   computes the new values
    jobs        the leader's jobs, and their driver

On a node, this package runs in the serving thread, under the data lock, except in the child
processes above. So the leader's *jobs* are generators, which yield the seconds that they want to
wait, and commands run meanwhile.

The class *in charge* is the one whose version the state has. It is *shared* once all nodes have
announced it, and *recorded* once the catalog describes it. A *rollback* is a return to a class of
the same version that has been recorded before. A *loss* says why a class would lose or misread
stored data, and a *doubt* why it might.
"""
