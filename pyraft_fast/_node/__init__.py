"""The parts of the public class `RaftNode` that start it, stop it and send its calls.

A node lives inside a user's program: a script, an asyncio application or a web server. However that
program ends, the node should shut down cleanly, and a failure should show in the exit status.

Each of these classes is the base of the next:

    Lifecycle ─► NodeContextManager ─► Sending ─► RaftNode (in `node.py`) ─► DeferredNode

The work is done by the node's engine (`_server.process.engine`). If the workers of a web server
share a node, only one process starts its engine (`_server.shared_node`).

`start` works in its caller's thread. `shutdown` may be called anywhere, even in a signal handler or
the serving thread, so it leaves the work to a new thread. A stopped node may be started again.

Programs written for pyraft, the library whose API we keep, subclass the node and assign attributes
to it. Several names here exist only for them.
"""
