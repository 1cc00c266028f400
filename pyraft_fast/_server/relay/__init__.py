"""Lets the processes of one web server share one node.

The process that locks the node's folder is the *owner*, and runs the node. The others are its
*clients*. They learn the node's state through a Unix socket in that folder, and one of them takes
over when the owner ends. `shared_node` has the state. Commands do not pass through here: they go to
a second socket, which the serving loop reads (`_calling.worker_lines`).
"""
