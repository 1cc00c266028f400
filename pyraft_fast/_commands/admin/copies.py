"""WAIT and WAITAOF, which count the nodes that have every acknowledged write.

These handlers answer with what a majority guarantees. `_server.clients.features.replicas` waits for
more.
"""

from typing import Final

from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._store.words import OUT_OF_RANGE, Words, integer, positive
from pyraft_fast.errors import CommandError

COMMANDS: Final = Commands("generic")
NO_VOTE: Final = ("learner", "observer")


class CopyRequest:
    """The copies that a call asks for, and those that are known to exist."""

    def __init__(self, node: AdminHost, words: Words) -> None:
        self._wants_disks = len(words) == 4
        self._wanted_here = integer(words[1]) if self._wants_disks else 0
        if self._wanted_here not in (0, 1):
            raise CommandError(f"{OUT_OF_RANGE}, value must between 0 and 1")
        self._wanted = (positive if self._wants_disks else integer)(words[-2])
        self.timeout_ms = integer(words[-1], "timeout is not an integer or out of range")
        if self.timeout_ms < 0:
            raise CommandError("timeout is negative")
        self._is_known = not self._wants_disks or node.settings.fsync == "always"
        if self._wanted_here and not self._is_known:
            raise CommandError("WAITAOF cannot be used when numlocal is set without --fsync always")
        members = node.engine.status.fetch_info().get("members", [])
        voters = [member["nid"] for member in members if member.get("role") not in NO_VOTE]
        self._others = len(voters) // 2
        self._is_here = node.nid in voters and len(voters) <= 2  # a majority of two is both

    def count(self, is_here: bool, peers: list[bool]) -> None:
        """Take in which nodes have the writes. Nobody waits for more peers than there are."""
        self._is_here |= is_here
        self._others = max(self._others, sum(peers))
        self._wanted = min(self._wanted, len(peers))

    @property
    def is_met(self) -> bool:
        """Whether waiting is over, or of no use."""
        is_enough = self._others >= self._wanted and self._is_here >= self._wanted_here
        return is_enough or not self._is_known

    def reply(self) -> int | list[int]:
        if not self._wants_disks:
            return self._others
        return [int(self._is_here), self._others] if self._is_known else [0, 0]


@COMMANDS.local(
    "WAITAOF numlocal numreplicas timeout",
    "7.2.0",
    "Counts the nodes that have synced all acknowledged writes.",
    level=4,
    acl="connection",
    inline=True,
    gives_way=True,
)
@COMMANDS.local(
    "WAIT numreplicas timeout",
    "3.0.0",
    "Counts the other nodes that have all acknowledged writes.",
    acl="connection",
    inline=True,
    gives_way=True,
)
def do_wait(node: AdminHost, words: Words) -> int | list[int]:
    return CopyRequest(node, words).reply()
