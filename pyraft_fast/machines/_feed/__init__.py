"""The change feed, from which `node.changes(Shop)` tells a program what happens to a machine.

A *reader* first gets the machine's whole state, and then each item that is set or removed. Readers
run in the program's threads and may be slow, while the serving thread must never wait for them. So
that thread only keeps references to stored values, which are immutable, and readers decode them.

    feed            the node's buffer of recent changes
    topics          the changes that concern one kind of reader
    routing         finds the selections of an index that a change concerns
    frozen          a copy of the whole state, for a reader that starts or has fallen behind
    selections      the dict, or the part of one, that a reader follows with `of`
    dict_changes    the changes that such a reader gets, with their types

The reader itself is `machines._changes.Changes`. It never misses a change in silence: after a gap
it gets the whole state again.
"""
