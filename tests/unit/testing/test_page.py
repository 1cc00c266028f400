"""The examples in docs/testing.md print what the page says they do."""

from __future__ import annotations

import pytest

from pyraft_fast.testing import Cluster, fuzz
from tests.support.manual import blocks
from tests.support.samples import sample

pytest_plugins = ["pytester"]
assert Cluster and fuzz  # import them once, not in each nested pytest run


(ORDERS, *_) = blocks("machines.md", "python")
FIRST, FAULTS, BILLING, BILL, SEQUENCES = blocks("testing.md", "python")
DIFFERS, SHORTEST, REPLAYED = blocks("testing.md", "text")


@pytest.mark.parametrize(
    ("text", "printed"),
    sample(3, [(FIRST, ""), (BILL, DIFFERS), (FAULTS, ""), (SEQUENCES, SHORTEST)]),
    ids=["first", "bill", "faults", "sequences"],
)
def test_an_example_does_what_the_page_says(
    pytester: pytest.Pytester, text: str, printed: str
) -> None:
    pytester.makeconftest("from pyraft_fast.testing.plugin import cluster")
    pytester.makepyfile(orders=ORDERS, billing=BILLING, test_page=text)
    pytester.syspathinsert()
    result = pytester.runpytest_inprocess("-p", "no:cacheprovider")
    result.assert_outcomes(failed=bool(printed), passed=not printed)
    for line in filter(None, printed.splitlines()):
        assert line in result.stdout.str()
