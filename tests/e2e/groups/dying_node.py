"""A node that kills a leader when it applies a certain step of a move.

A file in the node's folder names the step. It holds the pid of the other group's leader, or is
empty if this node should kill itself.
"""

import os
import signal
from pathlib import Path

from pyraft_fast import raft
from pyraft_fast._server.groups import entries

invoke = entries.invoke


def invoke_and_die(receiver, verb, arguments):
    result = invoke(receiver, verb, arguments)
    step = "take" if verb == "put" and receiver.state.incoming is None else verb
    order = Path(f"die at {step}")
    if order.exists() and node.engine.status.fetch_info()["role"] == "leader":
        victim = int(order.read_text() or os.getpid())
        order.unlink()
        os.kill(victim, signal.SIGKILL)
    return result


if __name__ == "__main__":
    entries.invoke = invoke_and_die
    node = raft.make_default_node()
    raise SystemExit(node.run())
