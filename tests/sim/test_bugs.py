"""The simulator can fail: it catches each quick bug within the stated number of seeds.

The others take longer; `python -m tests.sim.bugs` tries them all.
"""

import pytest

from tests.sim.bug import Bug
from tests.sim.bugs import BUGS, QUICK, hunt

pytestmark = [pytest.mark.long, pytest.mark.from_source]


@pytest.mark.parametrize("bug", QUICK, ids=lambda bug: bug.name)
def test_the_bug_is_seen(bug: Bug) -> None:
    found = hunt(bug.name, bug.seeds, bug.first_seed)
    assert found.seeds, f"{bug.seeds} seeds did not show {bug.name}: {bug.text}"


def test_there_are_many_bugs_with_a_stated_number_of_seeds() -> None:
    assert len([bug for bug in BUGS if bug.seeds]) >= 50
    assert len(QUICK) >= 30
