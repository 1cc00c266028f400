"""Calls from the user's Python program, which need no client's connection.

`calls` queues them for the serving thread, and `direct` runs a read in its caller's own thread.
`processes` serves the other processes of a web server that share this node.

The front and some features send commands through `calls` too, so it imports none of them.
"""
