"""The fault "another result" is repaired in every seed, and the checks for that can fail."""

from collections import Counter
from functools import cache

import pytest

from tests.sim import Options, Violation, simulate
from tests.sim.edits import Edit, made

pytestmark = pytest.mark.from_source

QUICK = Options(seconds=0.5, kinds=(), diverges=True)
STARTS = range(1, 301, 10)  # of the seeds that one test runs
_REPAIR, _RELOAD = "_server.repair.repair:Repair.", "_server.repair.reload:Reload."
BUGS = {
    "a difference is overlooked": (
        "_server.digests.comparer:PeerDigests.differ", "min(self.differs or index, index)", "0",
    ),
    "a replay is not compared": (
        "_server.digests.outcomes:OutcomeLog._check_replayed", "recorded != (machines, keys)", "0",
    ),
    "no answer waits": (
        "_server.digests.running_digest:RunningDigest.end", "if has_handlers or", "if",
    ),
    "a node confirms itself through its mailbox": (
        "_server.link.child:ConsensusChild.send_note",
        "put_outgoing(nid, note, awaited)", "put_incoming(nid, note)",
    ),
    "nobody loads the declared data": (f"{_REPAIR}_applied", "if not is_wrong:", "if True:"),
    "nothing is suspended": (f"{_REPAIR}_declare", "= self._culprit()", '= ""'),
    "lost data are waited for": (f"{_RELOAD}_choose", "and isinstance(", "and 0 and ("),
    "the advice names no command": (f"{_RELOAD}_advise", "if can_go_on and", "if False and"),
}  # fmt: skip


@cache
def faults_from(first: int) -> Counter[str]:
    seeds = range(first, first + STARTS.step)
    return sum((Counter(simulate(seed, QUICK).faults) for seed in seeds), Counter())


@pytest.mark.long
@pytest.mark.parametrize("first", STARTS)
def test_another_result_is_repaired_in_every_seed(first: int) -> None:
    assert faults_from(first)


@pytest.mark.long
def test_the_seeds_have_every_kind_of_difference() -> None:
    faults = sum(map(faults_from, STARTS), Counter())
    for who in ("one node", "two nodes", "all nodes"):
        for when in ("live", "in a replay"):
            assert any(name.endswith(f"{who} {when}") for name in faults)
    assert any(name.endswith("during a repair") for name in faults)
    assert faults["declared data lost"] and faults["final answer"]


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_a_broken_repair_fails_the_run(bug: str) -> None:
    """We break the repair on purpose. Within 300 seeds, one of the simulator's rules about diverged
    nodes must notice."""
    rules = "notices that it differs|the same data|is suspended|person|is on record|taken back"
    with made(Edit(*BUGS[bug])), pytest.raises(Violation, match=rules):
        for seed in range(1, 301):
            simulate(seed, QUICK)
