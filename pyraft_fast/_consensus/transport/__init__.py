"""Connections between nodes, and what travels over them.

Raft tolerates messages that are lost, repeated or late, so this package promises no delivery. It
has two other duties: a slow or dead peer must not delay the rest, and a message must come from the
member that it is attributed to.

The thesis describes calls with replies (section 3.3). Here a reply is a message of its own. Every
member dials every other, and after the greeting such a *link* carries frames in one direction:

    node 1                                       node 2
    peers, link, sender ── entries 8 and 9 ────► server, receiver
    server, receiver ◄──── "I have up to 9" ──── peers, link, sender

- A connection proves the cluster's credentials, if there are any (`handshake`). Its greeting then
  names the cluster, the nodes and their incarnations (`identity`). Only then do its frames count.
- Sending never waits. A frame is dropped if its link is down or its queue is full.
- A node without a link, such as one that wants to join, opens a connection for each request
  (`dialer`).

Snapshots travel in chunks, as in the thesis (5.1), but outside the Raft core, which hears only of
the verified file. A transfer also resumes after a lost link or a restart (`snapshots`).
"""
