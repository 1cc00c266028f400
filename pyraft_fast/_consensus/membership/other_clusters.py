"""Reports nodes that were meant to be members, but have a cluster of their own.

Users may start each node alone, and expect that listing them afterwards will merge them. That would
discard data, so it is left to the operator. Both the listing and the listed node say so.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import MEMBERS_MAX

FORGET_SECONDS: Final = 10.0  # probes are repeated about every second


class OtherClusters:
    """The addresses at which probes have recently shown another cluster."""

    def __init__(self, log: Callable[[int, str], None]) -> None:
        self._log = log
        self._seen_at: dict[str, float] = {}

    def seen(self, address: str, cluster: int, own_cluster: int) -> None:
        """Record the cluster of a node that this one lists, or that lists this one. 0 is none."""
        if not own_cluster or cluster in (0, own_cluster):
            self._seen_at.pop(address, None)
            return
        known = self.addresses()
        if address not in known:
            if len(known) >= MEMBERS_MAX:
                return
            self._log(
                logging.WARNING,
                f"{address} belongs to another cluster, {cluster:016x}, with other data; this node "
                f"stays in its own, {own_cluster:016x}, because -e joins only nodes without files. "
                "To combine them, keep one cluster, and start the other nodes with an empty --dir "
                "and with -e",
            )
        self._seen_at[address] = asyncio.get_running_loop().time()

    def addresses(self) -> list[str]:
        since = asyncio.get_running_loop().time() - FORGET_SECONDS
        self._seen_at = {address: at for address, at in self._seen_at.items() if at > since}
        return sorted(self._seen_at)
