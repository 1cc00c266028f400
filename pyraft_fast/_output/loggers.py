"""Loggers that never raise, never write during a fork, and are not disabled by accident.

`logging` passes on what a program's handler, filter or record factory raises. In the middle of a
node's turn that would halt the node, and the next one when it logs the takeover.

A buffered file is locked while it is flushed. If gunicorn's master forked at that moment, the new
worker would hang at its first log line. So forks and our records wait for each other. They use no
lock, since a signal handler may log, and the program's handlers have locks of their own.

By default, `dictConfig` and `fileConfig` disable all loggers that exist, and ours exist from the
import on. A node's errors would then show nowhere, so only a level silences our loggers.
"""

import contextlib
import logging
import os
import time
from functools import cache, partial
from threading import get_ident
from typing import Any, Final

from pyraft_fast._output.development import is_first_to_log, is_under_dev

WAIT_SECONDS_MAX: Final = 0.5  # a handler may block for good, as on a full pipe
POLL_SECONDS: Final = 0.001

_logging_threads: Final[list[int]] = []
_forking_threads: Final[list[int]] = []


class _NeverDisabled:
    @property
    def disabled(self) -> bool:
        return False

    @disabled.setter
    def disabled(self, wanted: bool) -> None:
        """Ignore the request."""


@cache
def _never_disabled(kind: type) -> type:
    """Extend a logger's class, which the program may have chosen with `setLoggerClass`."""
    return type(kind.__name__, (kind, _NeverDisabled), {})


def get_logger(name: str) -> logging.Logger:
    """Like `logging.getLogger`."""
    logger = logging.getLogger(name)
    vars(logger)["_log"] = partial(_log, logger)
    if not isinstance(logger, _NeverDisabled):
        kind: type = type(logger)
        logger.__class__ = _never_disabled(kind)
    if is_under_dev():
        logger.addFilter(is_first_to_log)
    return logger


def _log(logger: logging.Logger, level: int, text: object, args: Any, **options: Any) -> None:
    options["stacklevel"] = options.get("stacklevel", 1) + 1
    try:
        _begin_record()
        type(logger)._log(logger, level, text, args, **options)
    except Exception:
        with contextlib.suppress(Exception):  # standard error may be closed
            record = logging.LogRecord(logger.name, level, "", 0, text, args, None)
            logging.Handler().handleError(record)  # as `logging`'s own handlers do
    finally:
        _leave(_logging_threads)


def _begin_record() -> None:
    _logging_threads.append(get_ident())
    if _forking_threads:
        _leave(_logging_threads)
        _wait_for_others(_forking_threads)
        _logging_threads.append(get_ident())


def _begin_fork() -> None:
    _forking_threads.append(get_ident())
    _wait_for_others(_logging_threads)


def _wait_for_others(threads: list[int]) -> None:
    for _ in range(round(WAIT_SECONDS_MAX / POLL_SECONDS)):
        if set(threads) <= {get_ident()}:
            return
        time.sleep(POLL_SECONDS)


def _leave(threads: list[int]) -> None:
    with contextlib.suppress(ValueError):  # a fork has emptied the list
        threads.remove(get_ident())


def _forget_threads() -> None:
    _logging_threads.clear()
    _forking_threads.clear()


os.register_at_fork(
    before=_begin_fork,
    after_in_parent=partial(_leave, _forking_threads),
    after_in_child=_forget_threads,
)
