"""Listens for clients, and turns their bytes into commands.

`ports` serves the listening sockets, with `acceptor`, `tls` and `password_file`. A `Dispatcher`
parses one client's commands, and takes each through the gate to the part that runs it.
"""
