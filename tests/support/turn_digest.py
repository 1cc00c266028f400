"""Plays random scripts, so that the compiled modules can be compared with their sources."""

import hashlib
import random

import pytest

from pyraft_fast._server.bounds import bounds
from tests.support.samples import IS_LONG
from tests.support.turn_script import script
from tests.support.turn_world import LOW_BOUNDS, ScriptedNode

SEEDS, STEPS = 600 if IS_LONG else 25, 80


def lower(patch: pytest.MonkeyPatch, low: dict[str, int]) -> None:
    for name, value in low.items():
        patch.setattr(bounds, name, value)


def play(seed: int) -> str:
    """Return a digest of everything observable in one script."""
    rng = random.Random(f"turn {seed}")
    password = rng.choice([None, None, "secret"])
    seen = hashlib.sha256()
    with pytest.MonkeyPatch.context() as patch:
        lower(patch, {name: low for name, low in LOW_BOUNDS.items() if rng.random() < 0.6})
        world = ScriptedNode(password)
        for step in script(rng, STEPS):
            seen.update(repr(world.play(*step)).encode())
    return seen.hexdigest()
