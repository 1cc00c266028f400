"""Keeps a debugger out of the repeated runs of a handler, so that a test stops in it once.

One command runs on three nodes and in two replays. A `breakpoint()` in its handler would stop in
each of them, and fail in the twin process, which has no terminal.
"""

import contextlib
import pdb
import sys
from collections.abc import Iterator


def _skip(*args: object, **kwargs: object) -> None:
    pass


@contextlib.contextmanager
def skipping_breakpoints() -> Iterator[None]:
    """Make `breakpoint()` and `pdb.set_trace()` do nothing."""
    hook = sys.breakpointhook
    set_trace = pdb.set_trace
    sys.breakpointhook = pdb.set_trace = _skip
    try:
        yield
    finally:
        sys.breakpointhook = hook
        pdb.set_trace = set_trace
