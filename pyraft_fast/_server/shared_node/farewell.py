"""Prepares a dedicated node for its end when its last worker leaves.

We cannot tell whether new workers will follow. If not, a container or systemd may kill this process
as soon as the server has ended. So that worker waits while the node does what a clean stop does:
it hands over the leadership, and writes a snapshot if needed.

The snapshot matters if the log has commands of the program's own handlers. Without it, the next
release would replay those with its changed code. Further writes of handlers would need another
snapshot, so they wait until the server has had time to end.
"""

import asyncio
from collections.abc import Callable, Collection
from typing import Final

from pyraft_fast._ipc.loop import value_of
from pyraft_fast._runtime.platform import is_running
from pyraft_fast._server.process.engine import Engine

SNAPSHOTS_MAX: Final = 2  # the first may miss the writes that were under way
POLL_SECONDS: Final = 0.1
HOLD_SECONDS: Final = 1.5  # the time that a server gets to end after its last worker has exited


async def prepare_for_exit(
    engine: Engine, pids: Collection[int], hang_up: Callable[[], None]
) -> None:
    """Call `hang_up` once the node may be killed. Cancel this if another worker arrives.

    `hang_up` closes the last worker's connection, which lets it exit. `pids` are the workers
    that have left the node. The server ends only when all of them have exited, so we keep the
    handlers' writes waiting until then. The last one to leave need not be the slowest.
    """
    engine.requests.hold_handlers(True)
    try:
        if engine.status.role == "leader" and len(engine.status.members.members) > 1:
            await value_of(engine.requests.step_down())
        for _ in range(SNAPSHOTS_MAX):
            await value_of(engine.requests.save_for_next_release())
        hang_up()

        while any(map(is_running, pids)):
            await asyncio.sleep(POLL_SECONDS)
        await asyncio.sleep(HOLD_SECONDS)
    finally:
        engine.requests.hold_handlers(False)
