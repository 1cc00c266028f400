"""A deliberate bug: its name, what it breaks, and the edits that introduce it."""

from contextlib import AbstractContextManager
from dataclasses import dataclass

from tests.sim.edits import Edit, made

# For an edit's new text: the service of the node whose code is running.
SERVICE = '__import__("asyncio").get_running_loop().process.machine.service'


@dataclass(frozen=True)
class Bug:
    """One bug. The simulator must catch it within `seeds` seeds, from `first_seed` on.

    Changes to the product shift what each seed does. If a test stops seeing its bug, run
    `python -m tests.sim.bugs --only NAME`, and put the number that it prints into `first_seed`.

    `seeds` is 0 if no run has caught it yet, either because it needs more simultaneous faults than
    a run has, or because another rule of the product makes it harmless.
    """

    name: str
    text: str
    edits: tuple[Edit, ...]
    seeds: int = 0
    kinds: tuple[str, ...] | None = None  # clients that every run must have
    has_features: bool = False  # each seed draws its `features`, instead of making a short run
    first_seed: int = 1

    @property
    def where(self) -> str:
        """The file and function of the first edit."""
        return self.edits[0].where

    def apply(self) -> AbstractContextManager[None]:
        """Return a context manager in which this bug is active."""
        return made(*self.edits)


def bug(
    name: str,
    text: str,
    *edits: tuple[str, str, str],
    seeds: int = 0,
    kinds: tuple[str, ...] | None = None,
    has_features: bool = False,
    first_seed: int = 1,
) -> Bug:
    """Build a bug from edits given as (function, old text, new text)."""
    return Bug(
        name, text, tuple(Edit(*edit) for edit in edits), seeds, kinds, has_features, first_seed
    )
