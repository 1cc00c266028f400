"""Remove members that have been silent for `--replace-after`, at most one per such period.

`_raft.replacement` has the rule. A node that returns later learns of its removal from any member.
"""

import asyncio
import logging
from typing import Final

from pyraft_fast._consensus.driver import Driver
from pyraft_fast._consensus.ticker import TICK_MS
from pyraft_fast._raft.replacement import due
from pyraft_fast._raft.work import Role
from pyraft_fast.errors import RaftException

POLL_SECONDS: Final = 1.0


async def replace_silent(driver: Driver, seconds: int) -> None:
    """Remove silent members whenever this node leads. Returns if this node is removed."""
    raft, silent_ticks = driver.raft, seconds * 1000 // TICK_MS
    removed_tick = raft.ticks - silent_ticks
    while raft.role is not Role.REMOVED:
        await asyncio.sleep(POLL_SECONDS)
        member = due(raft, silent_ticks)
        if member is None or raft.ticks - removed_tick < silent_ticks:
            continue
        try:
            driver.propose_change("remove", member.nid, "", member.incarnation)
        except RaftException as error:
            driver.log(logging.INFO, f"node {member.nid} is silent, and not removed yet: {error}")
            continue
        removed_tick = raft.ticks
        driver.log(
            logging.WARNING,
            f"node {member.nid} at {member.addr} was silent for {seconds} s and is removed from "
            "the cluster (--replace-after); to come back it needs an empty folder",
        )
