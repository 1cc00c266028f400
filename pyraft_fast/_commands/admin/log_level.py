"""`loglevel` in CONFIG. It is no setting of a node, but the level of the package's logger."""

from __future__ import annotations

import logging
from typing import Final

from pyraft_fast._config.settings import redis_choice
from pyraft_fast._loggers import get_logger

NAME: Final = "loglevel"
# Redis' names and those of -loglevel. CONFIG GET shows the first name for a level.
LEVELS: Final = {
    "debug": logging.DEBUG, "verbose": logging.INFO - 5, "notice": logging.INFO,
    "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR,
    "fatal": logging.CRITICAL, "nothing": logging.CRITICAL + 1,
}  # fmt: skip

logger = get_logger("pyraft_fast")


def show() -> str:
    """Return the name of the current level."""
    current = logger.getEffectiveLevel()
    return next((name for name, level in LEVELS.items() if level >= current), "nothing")


def read(text: str) -> int:
    """Return the level with this name. Raises ConfigError."""
    return LEVELS[redis_choice(*LEVELS)(text)]
