"""Keeps a command that is slow, hangs or crashes from taking down the whole cluster.

The problem
-----------
The writes of machines run on the leader before they are logged (`_server.machine_writes`), and
nodes send them again to each new leader. So a call that loops forever, or crashes in a C library,
would cost one leader after another. A client that retries a bad read would do the same. The aim is
that such a call costs at most one node, once, while a call that is merely slow still gets through.

Nothing here is needed to keep the data right. A write stores nothing until its result is committed,
so it can be stopped at any point.

Who can act
-----------
The program's code runs in the thread that also serves clients. The consensus process sends
heartbeats even while that thread hangs, so Raft alone would never replace such a leader. There are
three observers:

- The *watchdog* is a thread of the serving process. It can act unless the call keeps the GIL.
- The consensus process polls the mark. It tells the other nodes of a call that lasts or has crashed
  (`_consensus.call_watch`). A node that restarts finds the mark too.
- Other nodes notice that their writes make no progress.

A write that goes wrong
-----------------------
- It is slow. The watchdog sends BUSY every 0.25 s, so that nobody takes over and the waiting
  callers do not time out. After a second, it logs the line that the call is at.
- It reaches `--write-timeout`, 60 s by default. The watchdog raises `Interrupted` inside it. Its
  changes are dropped, its caller gets an error, and the rest of its batch goes on.
- It ignores that, as in `time.sleep`. Half a second later BUSY stops, and the node reports itself
  as hung. Another node takes over. This one needs a restart, unless the call returns.
- It keeps the GIL, so no BUSY is sent. A follower with a waiting write asks for the leadership
  after about 0.9 s. The old leader's consensus process hands it over.
- It crashes its process. Consensus names the call to the other nodes and exits, and they elect a
  new leader.

A call that was running when its node died or lost the leadership is a *suspect*. The next leader
first gives it a *trial* in a forked child:

    node 1   runs resize("a.png"), and dies of a segmentation fault
    node 2   hears of that call, is elected, and gets the same batch again
    node 2   forks, and the child runs the call
             the child survives: the call is *acquitted*, and node 2 runs it again, for real
             the child dies:     the call is *guilty*, and gets an error that no client retries

A call that reaches the time limit is guilty too. That is no ban: each later attempt gets a trial,
and runs if it passes. For a while, so do the other calls of the same command.

Reads and handlers
------------------
A machine's read is interrupted after `--read-timeout`, which is off by default. A plain handler is
only logged, and never interrupted: its write runs on every node, and each would stop at another
point. The same goes for a machine's read inside such a write.

Everything here runs in the serving thread, except for the watchdog and for reads in a program's own
threads. Start reading at `call_supervisor`.
"""
