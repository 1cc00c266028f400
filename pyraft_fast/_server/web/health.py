"""Says in a sentence how the cluster is doing, as far as one node can tell."""

from collections.abc import Mapping
from typing import Any, NamedTuple


class Health(NamedTuple):
    """The verdict at the top of the page. `spare` voters may fail before the cluster stops."""

    state: str  # starting, joining, healthy, degraded, electing or stopped
    headline: str
    detail: str
    spare: int


def health_of(info: Mapping[str, Any]) -> Health:
    """Judge the cluster by the `public_figures` of this node."""
    if info["is_catching_up"]:
        reason = info["unready"] or "the node is starting"
        return Health("starting", "Catching up", f"{reason[0].upper()}{reason[1:]}.", 0)
    if awaited := info["members_awaited"]:
        return Health("starting", "Starting", f"{_nodes_are(awaited)} not connected yet.", 0)
    voters = info["voters"]
    if not voters or info["role"] in ("joining", "removed"):
        return Health("joining", "Not in a cluster", "This node is not a member at present.", 0)

    down = info["members_down"]
    reached = sum(nid not in down for nid in voters)
    needed = len(voters) // 2 + 1
    count = f"Only {reached} of {len(voters)} voters can be reached"
    # A follower that has a leader is served, even if it cannot reach the other followers.
    if not info["serving"]:
        if reached >= needed:
            return Health("electing", "No leader", "Writes wait until the voters elect one.", 0)
        detail = f"{count}, and {needed} are needed. Writes fail until more are back."
        return Health("stopped", "Majority lost", detail, 0)

    # A voter with a stuck disk, for example, cannot stand in for one that fails.
    unready = [
        member["nid"]
        for member in info["members"]
        if member["nid"] not in down and not _is_ready(member, info)
    ]
    spare = max(reached - needed - sum(nid in voters for nid in unready), 0)
    if down:
        detail = f"{count}. " if reached < len(voters) else ""
        detail += f"Writes go on, and {_may_fail(spare, 'further ')}."
        return Health("degraded", f"{_nodes_are(down)} down", detail, spare)
    if unready:
        detail = f"Writes go on, and {_may_fail(spare, 'other ')}."
        return Health("degraded", f"{_nodes_are(unready)} not ready", detail, spare)
    if not spare:
        detail = "No node may fail. It takes three voters to survive the loss of one."
        return Health("healthy", "Healthy", detail, 0)
    return Health("healthy", "Healthy", f"Any {spare} of the {len(voters)} voters may fail.", spare)


def _is_ready(member: Mapping[str, Any], info: Mapping[str, Any]) -> bool:
    return not info["unready"] if member["nid"] == info["nid"] else member.get("ready", True)


def _may_fail(count: int, which: str) -> str:
    return f"{count or 'no'} {which}{'nodes' if count > 1 else 'node'} may fail"


def _nodes_are(nids: list[str]) -> str:
    *others, last = nids
    return f"Nodes {', '.join(others)} and {last} are" if others else f"Node {last} is"
