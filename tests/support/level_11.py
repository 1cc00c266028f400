"""Lets nodes in this process write a log of level 11, which real nodes only replay."""

import pytest

from pyraft_fast._server.cluster import availability
from pyraft_fast._server.replica import log, replica
from pyraft_fast._server.upgrades import negotiator


def write_level_11(patch: pytest.MonkeyPatch) -> None:
    """Have a new cluster start at level 11, and take writes there."""
    patch.setattr(negotiator, "LEVEL", 11)
    for module in (availability, log, negotiator, replica):
        patch.setattr(module, "LEVEL_MIN", 11)
