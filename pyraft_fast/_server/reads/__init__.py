"""Answers reads from this node's own data, without putting them into the log.

Any node may be behind, and even a leader may have been replaced without knowing it. So a read first
waits until the data are as current as its *read level* asks:

    linearizable   for a round, and until this node has applied the log up to the round's index
    lease          not at all while a lease holds
    max age        not at all if a recent round has been confirmed
    local          never

`queue` requests the rounds, and confirms the groups of reads that share them. `reader` then runs
each read, once all earlier commands of its requester are answered. Both run in the serving thread.
A read never changes the data: it hides expired keys, by a time that comes from the cluster, and
leaves their removal to the log.
"""
