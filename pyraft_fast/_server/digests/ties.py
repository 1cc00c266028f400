"""Decides whose data may count when no majority has the same. There is no I/O here.

             entry 50    entry 51
    node 1      80          a
    node 2      99          b         Nodes 2 and 3 have confirmed entry 50, so a client may
    node 3      99          c         know the 99. Either may supply the data, but not node 1.

Each node in a tie sends a `Testimony` with its recent sums. A node may declare its data only if no
majority can have had another result of a handler. If node 3 is silent, the other two cannot know
whose result it had. They must wait for it, unless they had both stopped vouching to it before entry
50 (`confirmations`).
"""

from bisect import bisect_right
from collections.abc import Collection, Mapping
from operator import itemgetter
from typing import Final, NamedTuple

from pyraft_fast._base.serialization import Unsigned
from pyraft_fast._server.digests.running_digest import RunningDigest

ROWS_MAX: Final = 2048  # of `Testimony.totals`; a note has room for 3,000


class Testimony(NamedTuple):
    """A node's results, and the members that may have relied on them."""

    index: Unsigned  # type: ignore[assignment]  # the last applied entry
    due: Unsigned  # the newest entry that needs a confirmation
    settled: Unsigned  # the newest entry at which it knows that a majority had its data
    sums: list[Unsigned]  # at that entry, as `RunningDigest.saved` returns them
    totals: list[tuple[Unsigned, Unsigned]]  # (index, sum) from that entry on
    absent: dict[str, Unsigned]  # by voter: the last entry that it has vouched for to that one

    def total_at(self, index: int) -> int | None:
        """The sum at an applied entry, or None if the testimony does not go back that far."""
        place = bisect_right(self.totals, index, key=itemgetter(0))
        return self.totals[place - 1][1] if place else None


class Verdict(NamedTuple):
    """Whether a node's data may count. If only silent voters could tell, they are `awaited`."""

    may_count: bool
    awaited: Collection[str] = ()


def judge(
    mine: Testimony,
    running_digest: RunningDigest,
    others: Collection[str],
    testimonies: Mapping[str, Testimony],
) -> Verdict:
    """Judge the data of a voter. `others` are the other voters, with or without `testimonies`."""
    heard = {nid: testimonies[nid] for nid in others if nid in testimonies}
    for theirs in heard.values():
        if theirs.due > mine.index:
            return Verdict(False)  # we have to apply that entry first
        is_ahead = theirs.settled > mine.settled
        if is_ahead and not running_digest.matches(theirs.settled, theirs.sums):
            return Verdict(False)

    # Reports can be lost, and a restart forgets them. So a majority may have had a result although
    # none of these nodes knows that.
    majority = (len(others) + 1) // 2 + 1
    awaited: set[str] = set()
    for index, total in mine.totals:
        if not mine.settled < index <= mine.due:
            continue
        silent = {nid for nid in others if nid not in heard or heard[nid].index < index}
        if len(silent) >= majority:
            awaited |= silent

        sides: dict[int, list[Testimony]] = {}
        for nid, theirs in heard.items():
            if nid not in silent and (other := theirs.total_at(index)) not in (None, total):
                sides.setdefault(other or 0, []).append(theirs)
        for side in sides.values():
            if len(side) >= majority:
                return Verdict(False)
            told = {nid for nid in silent for one in side if one.absent.get(nid, index) >= index}
            if len(side) + len(told) >= majority:
                awaited |= told
    return Verdict(not awaited, awaited)
