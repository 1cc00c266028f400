"""Fuzz votes and match indexes against their twin: python -m tests.fuzz.fuzz_quorum --count N

The seed decides everything. The exit status is 1 if they differ.
"""

import sys
from collections.abc import Iterable
from random import Random

from pyraft_fast._base.limits import MEMBERS_MAX
from pyraft_fast._native import _quorum
from pyraft_fast._native._queues import Numbers
from tests.fuzz.command import run
from tests.support.twins import quorum_twin

TWIN_VOTERS_MAX = 7  # the twin tries every way in which silent voters could answer


def commit_index(matches: Iterable[int]) -> int:
    tally = Numbers()
    for match in matches:
        tally.append(match)
    return _quorum.commit_index(tally)


def difference(rng: Random) -> str:
    """Compare one random election and one random set of match indexes; "" when they agree."""
    voters = rng.randint(1, MEMBERS_MAX)
    top = rng.choice((3, 100, 2**32, 2**63 - 1))
    matches = [rng.randint(0, top) for _ in range(voters)]
    got, wanted = commit_index(matches), quorum_twin.commit_index(matches)
    if got != wanted:
        return f"commit_index({matches}) is {got}, not {wanted}"
    voters = rng.randint(1, TWIN_VOTERS_MAX)
    granted = rng.randint(0, voters)
    rejected = rng.randint(0, voters - granted)
    vote, judged = (
        module.vote_result(granted, rejected, voters) for module in (_quorum, quorum_twin)
    )
    if vote != judged:
        return f"vote_result({granted}, {rejected}, {voters}) is {vote}, not {judged}"
    return ""


if __name__ == "__main__":
    sys.exit(run(__doc__, difference, 100_000))
