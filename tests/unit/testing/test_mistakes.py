"""Each mistake that makes nodes diverge fails a user's test, with the name of the command."""

from __future__ import annotations

import pytest

from pyraft_fast.testing import Cluster
from tests.unit.testing import mistakes

assert Cluster  # import it once, not in each nested pytest run
pytest_plugins = ["pytester"]
PROGRAM = """
import pytest
from tests.unit.testing import mistakes
from tests.unit.testing.mistakes import Mistakes
from pyraft_fast.testing.plugin import cluster


def test_it(cluster):
    mine = cluster[Mistakes]
    LINE
"""


def run(pytester: pytest.Pytester, line: str) -> pytest.RunResult:
    pytester.makepyfile(PROGRAM.replace("LINE", line))
    return pytester.runpytest_inprocess("-p", "no:cacheprovider")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("mine.clock()", "mistakes.clock left a different mistakes.numbers['clock'] on node 2: "),
        ("mine.dice()", "mistakes.dice left a different mistakes.numbers['dice'] on node 2: "),
        (
            "mine.environment()",
            "left a different mistakes.texts['by'] in another process: '17' instead of 'nobody'",
        ),
        ("mine.counter()", "mistakes.counter answered 2 on node 2 instead of 1"),
        (
            "mine.order(list('abcdefgh'))",
            "mistakes.order left a different mistakes.lists['all'] in another process: ['",
        ),
        (
            "mine.keys(list('abcdefgh'))",
            "mistakes.keys added in a different order in another process: mistakes.texts['",
        ),
        (
            "mistakes.LIMIT = 20; mine.limit()",
            "left a different mistakes.numbers['limit'] in another process: 10.0 instead of 20.0",
        ),
        ("mine.put('a'); mine.spoil()", "spoil changes mistakes.lists['all'] in place"),
        (
            "cluster.handlers['clock'] = [mistakes.do_clock, 'we', 0, 0]; cluster.command('clock')",
            "clock left a different key at on node 2: ",
        ),
        (
            "cluster.handlers.update(put=[mistakes.do_put, 'we', 1, 0],"
            " spoil=[mistakes.do_spoil, 'r', 0, 0]);"
            " cluster.command('put', 'a'); cluster.command('spoil')",
            "it reads (flag 'r') and changed 'list', on this node alone",
        ),
    ],
)
def test_a_mistake_is_named(pytester: pytest.Pytester, line: str, said: str) -> None:
    mistakes.SEEN.clear()
    mistakes.LIMIT = 10
    result = run(pytester, line)
    result.assert_outcomes(failed=1)
    assert said in result.stdout.str()
