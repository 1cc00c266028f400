"""Remove members that have been silent for `--replace-after`, at most one per such period.

`_raft.replacement` has the rule. A node that returns later learns of its removal from any member.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final, Protocol

from pyraft_fast._consensus.ticker import TICK_MS
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.replacement import due
from pyraft_fast._raft.work import Role
from pyraft_fast.errors import RaftException

POLL_SECONDS: Final = 1.0


class Replacer(Protocol):
    """What `replace_silent` needs from the node."""

    def propose_change(self, op: str, nid: str, addr: str, incarnation: int) -> int: ...
    def log(self, level: int, text: str) -> None: ...


async def replace_silent(raft: Raft, node: Replacer, seconds: int) -> None:
    """Remove silent members whenever this node leads. Returns if this node is removed."""
    silent_ticks = seconds * 1000 // TICK_MS
    removed_tick = raft.ticks - silent_ticks
    while raft.role is not Role.REMOVED:
        await asyncio.sleep(POLL_SECONDS)
        member = due(raft, silent_ticks)
        if member is None or raft.ticks - removed_tick < silent_ticks:
            continue
        try:
            node.propose_change("remove", member.nid, "", member.incarnation)
        except RaftException as error:
            node.log(logging.INFO, f"node {member.nid} is silent, and not removed yet: {error}")
            continue
        removed_tick = raft.ticks
        node.log(
            logging.WARNING,
            f"node {member.nid} at {member.addr} was silent for {seconds} s and is removed from "
            "the cluster (--replace-after); to come back it needs an empty folder",
        )
