"""Clients for programs that are not nodes. Each write takes effect once, even if nodes fail.

with Client("127.0.0.1:5010,127.0.0.1:5020") as client:
    client.command("INCR", "n")
    client[Orders].add("a", "pen", 3)

`_rules` decides where to send a command and what its reply means, without I/O. `_threads` and
`_coroutines` manage the connections.
"""

from __future__ import annotations

from pyraft_fast.client._coroutines import AsyncClient
from pyraft_fast.client._threads import Client

__all__ = ["AsyncClient", "Client"]
