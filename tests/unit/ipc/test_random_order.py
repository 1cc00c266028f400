"""Records, batches, snapshots and wake-ups between the two processes, in random orders.

For more seeds: PYRAFT_FAST_TEST_LINK_SEEDS=20000 python -m pytest tests/unit/ipc -n 2
"""

import os

import pytest

from pyraft_fast._server.replica import turn
from pyraft_fast._server.snapshots import loader
from tests.support.samples import IS_LONG
from tests.unit.ipc.world import ProcessPair

pytestmark = pytest.mark.from_source

SEEDS = int(os.environ.get("PYRAFT_FAST_TEST_LINK_SEEDS", "100" if IS_LONG else "25"))
FIRST = int(os.environ.get("PYRAFT_FAST_TEST_LINK_FIRST", "1"))
PER_TEST = max(SEEDS // 20, 1)


@pytest.fixture(autouse=True)
def kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """Restore the names that a run replaces."""
    for module, name in (
        (turn, "SLICE_SECONDS"),
        (loader, "SLICE_SECONDS"),
        (turn, "TAKE_BYTES"),
    ):
        monkeypatch.setattr(module, name, getattr(module, name))


@pytest.mark.parametrize("first", range(FIRST, FIRST + SEEDS, PER_TEST))
def test_nothing_is_lost_between_the_two_processes(first: int) -> None:
    """`ProcessPair` checks each run itself. Whenever both processes have become idle, no work may
    be left over."""
    for seed in range(first, first + PER_TEST):
        try:
            ProcessPair(seed).run()
        except BaseException as error:
            error.args = (f"seed {seed}: {error}",)
            raise
