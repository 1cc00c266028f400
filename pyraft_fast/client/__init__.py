"""Clients for programs that are not nodes. Retries never make a write take effect twice.

    with Client("127.0.0.1:5010,127.0.0.1:5020") as client:
        client.command("INCR", "n")
        client[Orders].add("a", "pen", 3)

If a node dies before it has answered an INCR, a plain Redis client cannot tell whether to send it
again. These clients give each write a *session* and a number, by which the cluster recognizes a
repeat, and a deadline after which it can no longer run. So they can retry on another member.

The way of a command
--------------------
1. The client looks up the command's *kind*: whether it reads, writes or may block.
2. A `ClusterOperation` stands for the command through all its attempts, and chooses a member for
   each. Any member will do, but in a sharded cluster it must belong to the group that owns the
   key's hash slot. All machines live in group 0, and their writes go to its leader if they can.
3. The client reuses or opens a connection. A new one begins with a *handshake*, which logs in,
   checks that the node belongs to the right cluster, and fetches the members and the time.
4. The operation encodes the request, and decides whether the reply is final.

Calls to machines are *packed*: their arguments and answers travel as msgpack, which keeps their
types. A connection carries either packed calls or ordinary commands, never both.

`timeout` limits a command with all its attempts, and `silence` limits the wait for one node. A node
*serves* if it has a leader and can answer commands.

Modules
-------
Both clients share the decisions, which need no network:

- `_base`, `_addresses`: the constructor, and the addresses that it takes
- `_rules`: the handshake, failover and retries
- `_groups`: which group gets a command
- `_leader`: whether a machine's write goes straight to the leader
- `_binding`: which cluster the client belongs to, if its addresses lead to several
- `_typed`: the encoding of calls

These modules do the I/O:

- `_threads`, `_server_connection`: `Client`, which works in its callers' threads
- `_coroutines`: `AsyncClient`, which works in one event loop
- `_census`: asks several nodes for their cluster, in short-lived threads
- `_backups`, `_batches`: downloads and pipelines, mainly for the command-line tools

Invariants
----------
- A write that may have happened raises Uncertain, never an error that says that it did not.
- Such a write is never sent on to another cluster, even to a restored copy of the same one.
- A forked child never uses its parent's connections or sessions.
"""

lazy from pyraft_fast.client._coroutines import AsyncClient
lazy from pyraft_fast.client._threads import Client

__all__ = ["AsyncClient", "Client"]
