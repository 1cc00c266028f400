"""`loglevel` in CONFIG. It is no setting of a node, but the level of the package's logger."""

import logging
from typing import Final

from pyraft_fast._config.settings import redis_choice
from pyraft_fast._output.loggers import get_logger

NAME: Final = "loglevel"
# Redis' names and those of -loglevel. CONFIG GET shows the first name for a level.
LEVELS: Final = {
    "debug": logging.DEBUG, "verbose": logging.INFO - 5, "notice": logging.INFO,
    "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR,
    "fatal": logging.CRITICAL, "nothing": logging.CRITICAL + 1,
}  # fmt: skip

logger = get_logger("pyraft_fast")


class DefaultLevel(int):
    """A level that nobody has asked for. Its class tells it from a program's own INFO."""


def set_default() -> None:
    """Log from INFO on, unless the program has a level of its own."""
    if not logger.level:
        logger.setLevel(DefaultLevel(logging.INFO))
    yield_to_program()


def yield_to_program() -> None:
    """Replace the default with the root logger's level, if the program has set that logger up."""
    is_set_up = any(type(handler) is not logging.NullHandler for handler in logging.root.handlers)
    if isinstance(logger.level, DefaultLevel) and is_set_up and logger.propagate:
        logger.setLevel(logging.NOTSET)


def show() -> str:
    """Return the name of the current level."""
    current = logger.getEffectiveLevel()
    return next((name for name, level in LEVELS.items() if level >= current), "nothing")


def read(text: str) -> int:
    """Return the level with this name. Raises ConfigError."""
    return LEVELS[redis_choice(*LEVELS)(text)]
