"""Applies the committed log to the data: the state machine of Raft.

Every node gets the same entries in the same order, and must end up with the same data. So nothing
local may affect a write. Its time and its random numbers come from the log, and a node that cannot
run a command stops rather than skips it.

`applier` does this in the serving thread, under the data lock, for the records that `replica.turn`
takes from the consensus process. It asks `writes.sessions` whether a batch is new, and
`machine_writes.apply` about the writes that the leader has already executed.
"""
