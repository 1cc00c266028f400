"""Logs the exceptions that have no caller to go to, such as that of a timer's write.

Error trackers report records of the level ERROR, and group them by the exception's class and
traceback. So a record gets the program's own exception, and not our wrapper around it.
"""

import logging
import traceback
from typing import Any

from pyraft_fast.errors import HandlerError


def log_failed_call(logger: logging.Logger, answer: Any, text: str, *args: object) -> None:
    """Log an error, with the exception that the finished `Future` of a call holds."""
    error = answer.value
    if type(error) is HandlerError and error.__cause__ is not None:
        error = error.__cause__
    else:
        try:
            answer.get(0)
        except Exception as raised:  # only this copy has the command's traceback
            error = raised
    # `logging` would ignore an exception that is falsy, unless it comes in a tuple.
    logger.error(text, *args, exc_info=(type(error), error, error.__traceback__))


def cause_text(error: BaseException) -> str:
    """The traceback of an error's cause, as further lines of a message. It is "" without one."""
    if error.__cause__ is None:
        return ""
    return "\n" + "".join(traceback.format_exception(error.__cause__)).rstrip()
