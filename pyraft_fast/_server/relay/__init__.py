"""Lets the processes of one web server share one node.

The process that locks the node's folder is the *owner*, and runs the node. The others are its
*clients*. They relay their commands through a Unix socket in that folder, and one of them takes
over when the owner ends. `shared_node` has the state.
"""
