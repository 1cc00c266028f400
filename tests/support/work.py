"""Measures of work that do not depend on the clock."""

import sys
import tracemalloc
from collections.abc import Callable
from typing import Any


def lines_run(function: Callable[[], object]) -> int:
    """The lines of Python that a call runs. Compiled code has none."""
    count = 0

    def trace(frame: Any, event: str, argument: Any) -> Any:
        nonlocal count
        count += 1
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        function()
    finally:
        sys.settrace(before)
    return count


def bytes_allocated(function: Callable[[], object]) -> int:
    """The most memory that the second of two calls has added at any time.

    A block that grows counts in full unless it was traced before, which the first call ensures.
    """
    tracemalloc.start()
    try:
        function()
        tracemalloc.reset_peak()
        before = tracemalloc.get_traced_memory()[0]
        function()
        return tracemalloc.get_traced_memory()[1] - before
    finally:
        tracemalloc.stop()
