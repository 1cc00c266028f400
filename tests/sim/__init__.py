"""A deterministic simulator of whole clusters: the product's code on simulated machines.

One seed decides everything: when messages arrive, which are lost, and which disk operation is the
last before the power fails. `simulate(seed)` runs one seed and raises `Violation` if a rule is
broken.
"""

from __future__ import annotations

from tests.sim.run import Report, Violation, simulate
from tests.sim.shape import Options

__all__ = ["Options", "Report", "Violation", "simulate"]
