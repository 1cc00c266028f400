"""Keeps a debugger out of the repeated runs of a handler, so that a test stops in it once."""

from __future__ import annotations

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
