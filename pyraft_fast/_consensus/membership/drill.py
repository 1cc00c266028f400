"""Keeps a node with `--drill` in a cluster of its own, on restored data.

`Settings` has already dropped its list of members. That leaves two ways to production: the members
in its files, if those are a real node's, and nodes that ask to join it.
"""

from pyraft_fast._config.settings import Settings
from pyraft_fast._raft.membership import Membership
from pyraft_fast.errors import MembershipError, StartError


def check_backup(settings: Settings) -> None:
    """Raise StartError if a node without a log has no backup. An empty drill would seem to pass."""
    if not settings.backup:
        raise StartError(
            f"--drill needs restored data, and {settings.folder} has none for node {settings.nid}. "
            f"Run `pyraft-fast restore FILE -i {settings.nid} --dir {settings.folder}` first"
        )


def check_members(settings: Settings, membership: Membership) -> None:
    """Raise StartError unless the node's files make it the only member."""
    if [member.nid for member in membership.members] != [settings.nid]:
        raise StartError(
            f"{settings.folder} belongs to a cluster with other nodes, which a drill must not "
            f"contact. Run `pyraft-fast restore {settings.folder} --dir NEW`, and start with "
            "--dir NEW. If this is no drill, leave out --drill"
        )


def refusal(nid: str) -> MembershipError:
    """The answer to a node that wants to join."""
    return MembershipError(f"node {nid} runs alone, because it has --drill; restart it without")
