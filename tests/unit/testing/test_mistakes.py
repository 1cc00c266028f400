"""Each mistake that makes nodes diverge fails a user's test, with the name of the command."""

import pytest

from pyraft_fast.testing import Cluster
from tests.unit.testing import mistakes

assert Cluster  # import it once, not in each nested pytest run
pytest_plugins = ["pytester"]
PROGRAM = """
import pytest
from tests.unit.testing import mistakes
from pyraft_fast.testing.plugin import cluster


def test_it(cluster):
    cluster.handlers.update(mistakes.HANDLERS)
    run = cluster.command
    LINE
"""


def run(pytester: pytest.Pytester, line: str) -> pytest.RunResult:
    pytester.makepyfile(PROGRAM.replace("LINE", line))
    return pytester.runpytest_inprocess("-p", "no:cacheprovider")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("run('clock')", "write handler 'clock' reads the clock in "),
        ("run('dice')", "dice left a different key dice on node 2: "),
        ("run('environment')", "a different key by in another process: '17' instead of 'nobody'"),
        ("run('counter')", "counter answered 2 on node 2 instead of 1"),
        ("run('order')", "order left a different key all in another process: ['"),
        ("run('keys')", "keys added in a different order in another process: "),
        ("mistakes.LIMIT = 20; run('limit')", "key limit in another process: 10 instead of 20"),
    ],
)
def test_a_mistake_is_named(pytester: pytest.Pytester, line: str, said: str) -> None:
    mistakes.SEEN.clear()
    mistakes.LIMIT = 10
    result = run(pytester, line)
    result.assert_outcomes(failed=1)
    assert said in result.stdout.str()


def test_a_machine_may_do_all_of_that(pytester: pytest.Pytester) -> None:
    mistakes.SEEN.clear()
    line = "assert cluster[mistakes.Anything].everything() == 1; cluster.restart()"
    run(pytester, line).assert_outcomes(passed=1)
    assert len(mistakes.SEEN) == 1
