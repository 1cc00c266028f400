"""Prints a reminder if a program parses a node's command-line flags, but never starts a node.

A script that lacks its final `node.run()` would otherwise exit at once, with no hint of the cause.
`expect_start` is called only when the flags come from the process's own command line, which shows
that it was run in order to be a node. Other programs may make a node and rightly never start it.
"""

import atexit
import os
import sys
from typing import Final

from pyraft_fast._server.process.exits import print_error

# The warning for a program that calls such a node.
NEVER_STARTED: Final = (
    "this node was never started, so calls to it fail. With FastAPI, write "
    "FastAPI(lifespan=node.lifespan), or put `async with node.lifespan(app):` into your own "
    "lifespan. Elsewhere call node.start() first, or use a Client if another program runs the node"
)


def expect_start() -> None:
    """Print a reminder when the program ends, unless `cancel_reminder` is called before."""
    cancel_reminder()
    atexit.register(_remind)


def cancel_reminder() -> None:
    """Withdraw the reminder, because a node has been started."""
    atexit.unregister(_remind)


def _remind() -> None:
    # Python sets `last_value` after an uncaught exception, whose traceback explains the exit.
    if not hasattr(sys, "last_value"):
        print_error(
            "pyraft-fast: the program ended without starting its node; to serve clients, end it "
            "with: raise SystemExit(node.run())"
        )


os.register_at_fork(before=cancel_reminder)  # either process may be the one that starts the node
