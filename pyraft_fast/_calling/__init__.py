"""How Python code calls a node, whether that is in its process, in another worker or far away.

    node[Orders].add(...) ─► methods ─► program ─┬─► the serving thread of this process
                                                 └─► worker_lines ─► the worker that has the node
    client[Orders].add(...) ─► methods ─► client ──► a member's client port

| module | job |
| --- | --- |
| `methods`, `commands` | turn a call of a machine, or of any other command, into words |
| `answers`, `failures` | encode answers and exceptions |
| `sessions`, `operation` | the rules: what to send, and when to try again; no I/O and no clock |
| `pending` | follows those rules from callbacks; the blocking client follows them in a loop |
| `program`, `timers` | the calls of a node's own program |
| `worker_frames`, `worker_lines` | the connections of workers |
| `packed_calls`, `async_line` | those of clients |
"""
