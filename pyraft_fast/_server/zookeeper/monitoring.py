"""The four-letter words. Monitors parse them by their form, so lines keep ZooKeeper's order."""

import math
import os
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from pyraft_fast import Node, __version__
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.tree import TIMEOUT_MS_MAX, TIMEOUT_MS_MIN
from pyraft_fast.errors import RaftException

BUILT: Final = time.strftime("%m/%d/%Y %H:%M GMT", time.gmtime(os.path.getmtime(__file__)))
# Clients choose features by the first part.
VERSION: Final = f"3.8.0-pyraft-fast-{__version__}, built on {BUILT}"
PUBLIC: Final = {"ruok": "imok", "envi": f"Environment:\nzookeeper.version={VERSION}\n"}
# A word carries no password, so it is answered only if a command that tells as much needs none.
EQUIVALENTS: Final = {
    "srvr": "info", "mntr": "info", "conf": "info", "isro": "info", "stat": "client list",
}  # fmt: skip


@dataclass(slots=True)
class Traffic:
    """The frames of one connection or of several. Latency runs from a request's turn to its end."""

    address: str = ""
    received: int = 0
    sent: int = 0  # replies and notifications
    replies: int = 0
    latency_ms: float = 0.0  # of all replies together
    latency_ms_min: float = math.inf
    latency_ms_max: float = 0.0

    def count_reply(self, latency_ms: float) -> None:
        """Record that a request was answered."""
        self.sent += 1
        self.replies += 1
        self.latency_ms += latency_ms
        self.latency_ms_min = min(self.latency_ms_min, latency_ms)
        self.latency_ms_max = max(self.latency_ms_max, latency_ms)

    def add(self, other: Traffic) -> None:
        """Include another connection."""
        self.received += other.received
        self.sent += other.sent
        self.replies += other.replies
        self.latency_ms += other.latency_ms
        self.latency_ms_min = min(self.latency_ms_min, other.latency_ms_min)
        self.latency_ms_max = max(self.latency_ms_max, other.latency_ms_max)


def answer_word(
    word: str,
    is_stranger: bool,
    node: Node,
    mirror: TreeMirror,
    clients: Sequence[Traffic],
    closed: Traffic,
) -> str:
    """The answer to a word. `closed` has the traffic of all earlier connections."""
    if is_stranger or word not in EQUIVALENTS or not _is_public(node, EQUIVALENTS[word]):
        return PUBLIC.get(word, f"{word} is not executed because it is not in the whitelist.\n")
    if not node.leader or mirror.zxid < 0:
        return "This ZooKeeper instance is not currently serving requests\n"

    if word == "isro":
        return "rw"
    if word == "conf":
        settings = node.settings
        return (
            f"clientPort={settings.zookeeper_port}\ndataDir={settings.folder}\n"
            f"maxClientCnxns={settings.clients_max}\nminSessionTimeout={TIMEOUT_MS_MIN}\n"
            f"maxSessionTimeout={TIMEOUT_MS_MAX}\nserverId={node.nid}\n"
        )

    total = replace(closed)
    for client in clients:
        total.add(client)
    least, most = int(min(total.latency_ms_min, total.latency_ms_max)), int(total.latency_ms_max)
    average = round(total.latency_ms / max(1, total.replies), 4)
    outstanding = sum(client.received - client.replies for client in clients)
    mode = "leader" if node.is_leader else "follower"

    if word == "mntr":
        shown = {
            "version": VERSION,
            "server_state": mode,
            "avg_latency": average,
            "max_latency": most,
            "min_latency": least,
            "packets_received": total.received,
            "packets_sent": total.sent,
            "num_alive_connections": len(clients),
            "outstanding_requests": outstanding,
            "znode_count": len(mirror.znodes),
            "watch_count": mirror.watches.count,
            "ephemerals_count": sum(map(len, mirror.ephemerals.values())),
            "approximate_data_size": mirror.size_bytes,
            "global_sessions": len(mirror.sessions),
        }
        return "".join(f"zk_{name}\t{value}\n" for name, value in shown.items())

    lines = (
        f" /{client.address}[1](queued={client.received - client.replies},recved={client.received},"
        f"sent={client.sent})\n"
        for client in clients
    )
    listed = f"Clients:\n{''.join(lines)}\n" if word == "stat" else ""
    return (
        f"Zookeeper version: {VERSION}\n{listed}Latency min/avg/max: {least}/{average}/{most}\n"
        f"Received: {total.received}\nSent: {total.sent}\nConnections: {len(clients)}\n"
        f"Outstanding: {outstanding}\nZxid: {mirror.zxid:#x}\nMode: {mode}\n"
        f"Node count: {len(mirror.znodes)}\n"
    )


def _is_public(node: Node, command: str) -> bool:
    try:
        return node.login().may_run(*command.split())
    except RaftException:
        return False
