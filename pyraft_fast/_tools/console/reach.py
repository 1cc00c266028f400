"""How far back a restore reaches, for `pyraft-fast status`."""

from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from typing import Any


def longest_reach(infos: Iterable[Mapping[str, str]]) -> dict[str, Any] | None:
    """Find the oldest state in the members' folders by their INFO, if any of them tells it."""
    known = [info for info in infos if info.get("raft_history_index")]
    if not known:
        return None
    best = min(known, key=lambda info: (int(info["raft_history_index"]), info["raft_node_id"]))
    return {
        "node": best["raft_node_id"],
        "index": int(best["raft_history_index"]),
        "time": int(best["raft_history_time"]),
    }


def describe_reach(reach: Mapping[str, Any]) -> str:
    """Format the result of `longest_reach`."""
    # The snapshot was taken during that second, so a restore surely reaches the next one.
    time = datetime.fromtimestamp(reach["time"] + 1, UTC)
    moment = f"{time:%Y-%m-%dT%H:%M:%S}Z" if reach["index"] else "the cluster's first entry"
    return f"a restore from the folder of node {reach['node']} reaches back to {moment}"
