"""Several Raft groups that serve as one Redis Cluster. docs/groups.md is the user's guide.

The problem
-----------
Each key hashes to one of 16,384 slots, and each slot belongs to one group. Slots move while clients
use them, and any node may crash meanwhile. Yet no acknowledged write may be lost, and two groups
must never serve the same slot. Each group has only its own log, so no single entry can take a slot
from one group and give it to another.

The rules
---------
1. Only a group's own log decides whether it serves a slot (`State.owned`). What a node has heard
   about other groups merely tells it where to send a client (`topology`).
2. A command's slot is checked when the command runs, at its place in the log (`router`).
3. The *source* of a move stops serving the slots before the *target* starts. From that *freeze* on,
   only the target's log can say how the move ends (`moves`). The price is that frozen slots are
   unavailable for as long as the target is.
4. Group 0 orders the changes to what all groups share, such as users (`shared`). The others serve
   their slots without it.

A move through a crash
----------------------
Attempt 7 moves the slot of the key n, which is 5.

    the source's log                        the target's log
    export 7                                import 7
                                            put chunk 0     n is 5, and hidden from clients
    INCR n      n is 6
    freeze 7    commands on n wait

The source's leader sends the last chunk, in which n is 6, and dies. Its successor cannot know
whether that chunk has arrived, or is still on its way. If it served n again, both groups might do
so. So it sends `settle 7` to the target, whose log puts the chunk and that question in an order.

                the chunk comes first               `settle` comes first
    target      put: it serves n, which is 6        settle: "not taken", and it discards n
                settle: "taken"                     put: refused, since attempt 7 has ended
    source      finish: it answers MOVED            finish: it serves n again, which is 6
                drop: it deletes its copy           export 8: the move starts over

What a move costs
-----------------
Keys are copied while they are in use, and writers are slowed down if the copy cannot keep up. A
large key that is replaced meanwhile must be copied again, which can lengthen the freeze. A move
starts over if the source's leader changes or either group is flushed. It fails after ten attempts,
or at once if the target passes 90 % of its `maxmemory`, and the slots then stay where they were.

The modules
-----------
    replicated state      state, slots, codec, entries, moves, shared
    checking commands     router, keys, slot_checks
    driving a move        agent, mover, chunks, edits, handler_checks
    between groups        links, trust, requests, gossip, topology, forwarder
    for users             commands, views, backups, launcher, siblings
    the rest of the node  interface, replica
"""
