"""RAFT SHUTDOWN: stops this node, but only if the cluster keeps serving without it."""

from typing import Any

from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.groups import SiblingNodes
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.future import Future


def shut_down_safely(node: AdminHost) -> Future:
    """Return a future of True once the node is stopping, or of the reason why it stays."""
    answer = Future(("raft", "shutdown"))

    def decide(asked: Future) -> None:
        status = asked.value
        error = objection(node.nid, status) if isinstance(status, dict) else status
        if error is None and (names := node.machines.versions.needing(node.nid)):
            error = TryAgain(
                f"only this node's program fits the data of {', '.join(names)}; see `pyraft-fast "
                "status`. SHUTDOWN stops it anyway"
            )
        answer.set(True if error is None else error)
        if error is None:
            node.shutdown()

    def check_own(checked: Future) -> None:
        if checked.value is None:
            node.engine.requests.status().add_serving_callback(decide)
        else:
            answer.set(checked.value)

    if (siblings := siblings_of(node)) is None:
        node.engine.requests.status().add_serving_callback(decide)
    else:
        siblings.check_stop().add_serving_callback(check_own)
    return answer


def siblings_of(node: AdminHost) -> SiblingNodes | None:
    """The other groups that stop with this node (`_server.groups.siblings`), or None."""
    router = node.command_gate.router
    return None if router is None else router.siblings


def objection(nid: str, status: dict[str, Any]) -> RaftException | None:
    """Return why node `nid` must not stop, given the status of its consensus process."""
    voters = status.get("voters", [])
    if nid not in voters:
        return None
    others, majority = set(voters) - {nid}, len(voters) // 2 + 1
    if len(others) < majority:
        return CommandError("the cluster has no majority without this node; SHUTDOWN stops it")
    ready = others & {peer["nid"] for peer in status["peers"] if peer.get("ready")}
    if len(ready) >= majority:
        return None
    return TryAgain(
        f"the cluster needs this node while others are not ready: "
        f"{', '.join(sorted(others - ready))}; SHUTDOWN stops it anyway"
    )
