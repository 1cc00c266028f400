"""A ZooKeeper server, written as an ordinary program on the public API.

The problem
-----------
Clients build locks on ZooKeeper, so they rely on more than its data. A client's requests take
effect in order. It hears of a watched change before it can read that change. And its session, with
the ephemeral znodes that are its locks, outlives a connection and can move to another node.

How it works
------------
    write ─► connection ─► Tree, on the leader ─► Raft log ─► change feed ─► mirror ─► watches
    read  ─► connection ─► mirror

The znodes and sessions are a machine, `Tree`. Each node follows its changes into a *mirror*, and
answers reads from that. As in ZooKeeper, a read may therefore lag behind another client's write.
A *zxid* is the number of a change, and tells how far a mirror has got.

1. A write is answered only when this node's mirror has reached its zxid. A handshake waits until
   the mirror has every acknowledged write. So no client sees time go back.
2. Only a session's latest connection may write. The session counts its connections in its *epoch*,
   and every write carries the epoch of the connection that sent it.
3. A session ends only through the log, so all nodes agree on who has a lock (`reaper`).

A write that comes late
-----------------------
    node 1, epoch 4     the client sets /x to "a", and the node stalls before it passes that on
                        the client gives up, and connects to node 2
    node 2              `resume` raises the epoch to 5
    node 2, epoch 5     the client sets /x to "b", and gets its reply
    node 1, epoch 4     the first write reaches the leader, which refuses it (`Tree._held`)

Without rule 2, /x would end up as "a", although the client wrote "b" last.

The modules, in reading order
-----------------------------
    wire        the bytes of ZooKeeper's protocol
    znodes      a znode, and the rules for paths and ACLs
    creators    whom the scheme `auth` in an ACL stands for
    editor      what each write does to the znodes
    tree        the machine, which replicates znodes and sessions
    mirror      each node's copy of the tree, kept current by the change feed
    watches     who is notified of which change
    reads       the requests that the mirror answers
    monitoring  the four-letter words
    connection  one client: its session, its user, and the order of its requests
    reaper      what expires sessions, containers and TTL nodes
    server      the service that listens on the port
    importer    the tool that copies another ZooKeeper's tree
"""
