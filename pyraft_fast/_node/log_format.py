"""Sets up logging as `-loglevel` and `-logfile` ask, with lines in pyraft's format."""

import logging
import sys
from datetime import datetime

from pyraft_fast._commands.admin import log_level
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.process.log_output import file_handler, handler_for
from pyraft_fast.errors import printable


class LineFormatter(logging.Formatter):
    """Formats lines as pyraft does: `[INFO][1-2(l):2026-11-23 20:51:00.123456] text`."""

    def __init__(self, group: int | None = None) -> None:
        super().__init__()
        self._group = "" if group is None else f"[group {group}]"

    def format(self, record: logging.LogRecord) -> str:
        """Return one line, followed by the traceback if there is one.

        Further lines are indented, so that a client's text cannot pass for a line of the node.
        """
        stamp = datetime.fromtimestamp(record.created).isoformat(" ", "microseconds")
        text = "\n  ".join(map(printable, super().format(record).split("\n")))
        node = getattr(record, "node", None)
        if node is None:
            return f"[{record.levelname}]{self._group}[{record.name}:{stamp}] {text}"
        return f"[{record.levelname}]{self._group}[{node}:{stamp}] {text[len(node) + 3 :]}"


def _is_ours(handler: logging.Handler) -> bool:
    return isinstance(handler.formatter, LineFormatter)


def _has_no_taker(record: logging.LogRecord) -> bool:
    """Whether the program has no handler for our lines. It may set one up at any time."""
    logger: logging.Logger | None = get_logger(record.name)
    while logger is not None:
        if not all(
            _is_ours(handler) or type(handler) is logging.NullHandler for handler in logger.handlers
        ):
            return False
        logger = logger.parent if logger.propagate else None
    return True


def configure_logging(level: str | None, file_name: str | None, group: int | None = None) -> None:
    """Log to standard error unless the program has handlers, and to a rotating file if named."""
    logger = get_logger("pyraft_fast")
    ours = [*filter(_is_ours, logger.handlers)]
    if level is None:
        log_level.set_default()
    else:
        logger.setLevel(log_level.LEVELS[level])
    form = LineFormatter(group)
    for old in ours:
        logger.removeHandler(old)
        old.close()
    handlers: list[logging.Handler] = [handler_for(sys.stderr)]
    handlers[0].addFilter(_has_no_taker)
    if file_name:
        try:
            handlers.append(file_handler(file_name))
        except OSError as error:
            raise SystemExit(f"pyraft-fast: cannot log to {file_name}: {error.strerror}") from None
    for handler in handlers:
        handler.setFormatter(form)
        logger.addHandler(handler)
