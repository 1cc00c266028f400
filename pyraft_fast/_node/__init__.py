"""The parts of the public class `RaftNode` that start and stop it, and some small helpers.

A node lives inside a user's program: a script, an asyncio application or a web server. However that
program ends, the node should shut down cleanly, and a failure should show in the exit status.

    Lifecycle ─► NodeContextManager ─► RaftNode (in `node.py`) ─► DeferredNode    (base class first)

    lifecycle         `start`, `shutdown`, `join` and `run`
    context_manager   `with node`, `async with node`, and a web application's lifespan
    command_line      a node's flags, which `raft.py` offers
    log_format        the log lines of a node that has a command line
    optional_parts    what groups and ZooKeeper change in a node's settings
    deferred          a node that reads its flags only when it starts
    never_started     a reminder for a program that forgets to start its node
    peer              the description of another member

The node's *engine* (`_server.process.engine`) runs the serving thread, which executes commands. If
the worker processes of a web server *share* a node, only one process starts its engine, and the
others call that one (`_server.shared_node`). A *dedicated* process is one that is started just for
this.

The process that runs a shared node *owns* it. If it exits, another one *takes the node over*. In a
*reload*, a web server replaces its workers with new ones. Raft itself runs in a child of the owner,
the *consensus process*. *Leader tasks* are functions of the program that run only while its node
leads, and *services* are objects that start and stop with the node, such as extra servers.

`shutdown_flag` is set from the request to stop until the next start. The event `_stopped` is set
before the first start, and again once a shutdown is complete.

`start` works in its caller's thread. `shutdown` may be called anywhere, even in a signal handler or
the serving thread, so it leaves the work to a new thread. A stopped node may be started again.

Programs written for pyraft, the library whose API we keep, subclass the node and assign attributes
to it. Several names here exist only for them.
"""
