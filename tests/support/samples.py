"""Keeps `make test` short.

Most cases of the large parametrized tests, and clients that never pause, run only in `make
test-long`.
"""

import os
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

import pytest

from tests import LONG

IS_LONG: Final = bool(os.environ.get(LONG))
# Load clients pause this long after each reply, to leave CPU time for other tests.
THINK_SECONDS: Final = 0.0 if IS_LONG else 0.01


def sample(count: int, cases: Iterable[Any]) -> list[Any]:
    """Test parameters. Only the first `count` run outside `make test-long`."""
    return [
        case if at < count else pytest.param(*as_tuple(case), marks=pytest.mark.long)
        for at, case in enumerate(cases)
    ]


def examples(count: int) -> int:
    """The number of examples for a property test that needs more than the default."""
    return count if IS_LONG else count // 5


def smoke(chosen: str, names: Collection[str]) -> list[Any]:
    """Names as parameters of a test on real processes. `make test` runs only the chosen one."""
    assert chosen in names
    return [pytest.param(name, marks=[pytest.mark.smoke] * (name == chosen)) for name in names]


def as_tuple(case: Any) -> Sequence[Any]:
    """The values of a case."""
    return case if isinstance(case, tuple) else (case,)
