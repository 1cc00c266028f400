"""Answers and errors on their way from a node to a caller in another process."""

from __future__ import annotations

from typing import Any

from pyraft_fast._limits import ANSWER_BYTES_MAX
from pyraft_fast._native._resp import ReplyParser
from pyraft_fast.errors import HandlerError, RaftException, ReplyError, text_of
from pyraft_fast.machines._execution.raised import pack_object
from pyraft_fast.protocol._failures import Failure, details_of
from pyraft_fast.protocol.replies import IN_PROCESS, NilArray


def unwrap_once(reply: Any, has_details: bool = True) -> Any:
    """The answer of the write inside RAFT.ONCE, for a session that keeps types.

    An error is returned, not raised. If the write has come again, the answer is as a Redis client
    would see it, and an error is a `ReplyError`.
    """
    if type(reply) is not dict or len(reply) != 1:
        return reply
    if IN_PROCESS in reply:
        value = reply[IN_PROCESS]
        return None if isinstance(value, NilArray) else value
    if "bypass" not in reply:
        return reply
    stored = reply["bypass"]
    if isinstance(stored, Failure) and stored.error is not None:
        return stored.error
    if isinstance(stored, Failure) and stored.details and has_details:
        return ReplyError(stored.details)
    return decode_resp(stored)


def decode_resp(encoded: bytes) -> Any:
    """Decode one reply in RESP3."""
    parser = ReplyParser(text=True, line_bytes_max=ANSWER_BYTES_MAX)
    parser.feed(encoded)
    (value,) = parser.take()
    return value


def error_line(error: BaseException) -> str:
    """An error with its classes, attributes and traceback, which `failure_of` can rebuild."""
    if not isinstance(error, RaftException):
        return HandlerError(f"{type(error).__name__}: {text_of(error)}").wire()
    return details_of(error, pack_object) or error.wire()
