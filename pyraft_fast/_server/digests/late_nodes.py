"""Names the nodes for which replies are waiting, in the log and in INFO.

A voter is *late* if it is running, but has for a second not confirmed an entry that still lacks a
majority. Nothing else would show an operator why a healthy node does not answer.
"""

from collections.abc import Collection

from pyraft_fast._server.digests.comparer import DigestComparer
from pyraft_fast._server.digests.held_replies import HeldReplies
from pyraft_fast._server.digests.running_digest import RunningDigest
from pyraft_fast._server.host import Host


class LateNodes:
    """Looks for late voters once a second. Loop thread only."""

    def __init__(
        self,
        host: Host,
        running_digest: RunningDigest,
        comparer: DigestComparer,
        holder: HeldReplies,
    ) -> None:
        self._host, self._holder = host, holder
        self._running_digest, self._comparer = running_digest, comparer
        self.nids: list[str] = []
        self._due = 0  # the entry that awaited a confirmation a second ago, or 0

    def second_passed(self, running: Collection[str]) -> None:
        """`running` has the other members that are not down."""
        due, before = self._due, self.nids
        self._due = self._running_digest.due if self._holder.is_active else 0
        # Once an operator has been told, the nodes stay late even if no client is waiting.
        is_late = self._comparer.confirmed() < due and (before or not self._holder.idle)
        awaited = self._comparer.awaited_voters(due) if is_late else []
        self.nids = [nid for nid in awaited if nid in running]

        if self.nids and self.nids != before:
            self._host.log_warn(
                f"replies are waiting for node {' or '.join(self.nids)} to confirm entry {due}; it "
                "may be running a slow command, or loading its data"
            )
        elif before and not is_late:
            self._host.log_info("replies are not waiting for other nodes any more")
