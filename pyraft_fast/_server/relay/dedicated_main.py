"""Keeps the import path by which a web worker of release 0.11 starts a dedicated process.

If pyraft-fast is upgraded under a running web server, its old workers still run a command that
names this module. The new interpreter finds our files, and must be able to start.
"""

from pyraft_fast._server.shared_node.dedicated_main import main

__all__ = ["main"]
