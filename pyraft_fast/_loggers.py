"""Loggers that never raise.

`logging` passes on what a program's handler, filter or record factory raises. In the middle of a
node's turn that would halt the node, and the next one when it logs the takeover.
"""

from __future__ import annotations

import contextlib
import logging
from functools import partial
from typing import Any


def get_logger(name: str) -> logging.Logger:
    """Like `logging.getLogger`."""
    logger = logging.getLogger(name)
    vars(logger)["_log"] = partial(_log, logger)
    return logger


def _log(logger: logging.Logger, level: int, text: object, args: Any, **options: Any) -> None:
    options["stacklevel"] = options.get("stacklevel", 1) + 1
    try:
        type(logger)._log(logger, level, text, args, **options)
    except Exception:
        with contextlib.suppress(Exception):  # standard error may be closed
            record = logging.LogRecord(logger.name, level, "", 0, text, args, None)
            logging.Handler().handleError(record)  # as `logging`'s own handlers do
