"""Gathers this node's writes into batches, and sees that each batch is applied exactly once.

A log entry costs a round trip and a disk sync, so all writes that arrive together share one. A
batch can be lost on its way, as when the leader changes. So its node numbers it, keeps it, and
sends it again until it comes back through the log. The log may then have it twice, and the number
tells every node to skip the copy.

    open ─► unsent ─► sent, with a number ─► applied: its requesters get their replies

After a change of leader, the pending batches are sent again. If the consensus process dies, the
writes that it was given get UNCERTAIN, and a new session begins. Entries that must not wait behind
clients' writes, such as a repair, belong to no session.

    propose     fills, sends, resends and times out batches
    batches     the open and the sent form of a batch
    flow        how much may be in flight, and when requesters must pause
    sessions    on every node: whether a batch in the log is new

All of it runs in the serving thread, except for `Proposer.send_direct`. Two rules always hold. A
session's numbers have no gaps. And a write that was sent is never reported as failed just because
its answer is missing.
"""
