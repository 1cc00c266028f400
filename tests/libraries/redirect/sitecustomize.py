"""Sends a suite's connections to the server under test, since the suites assume port 6379.

Every other address is refused, so that a suite cannot flush a server that happens to run there.
"""

import errno
import os
import socket

_connect = socket.socket.connect


def connect(self, address):
    if self.family != socket.AF_INET or address != ("127.0.0.1", 6379):
        raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED))
    _connect(self, ("127.0.0.1", int(os.environ["PORT"])))


socket.socket.connect = connect
