"""The path by which a worker of 0.11 starts our dedicated process, after an upgrade in place."""

from pyraft_fast._server.shared_node.dedicated_main import main

__all__ = ["main"]
