"""Decodes the answers that a node keeps as bytes, and encodes errors for other processes.

The cluster stores the answer of a write in RAFT.ONCE, so that a retry can get it too. Such an
answer therefore reaches us encoded: as a `PackedAnswer`, which is a machine's answer in msgpack, or
as a `RawReply`, which is in Redis' protocol, RESP. A Python caller needs the value back.
"""

import contextlib
from typing import Any

from pyraft_fast._base.limits import ANSWER_BYTES_MAX
from pyraft_fast._native._resp import ReplyParser
from pyraft_fast.errors import CommandError, HandlerError, RaftException, ReplyError, text_of
from pyraft_fast.machines._execution.raised import pack_object
from pyraft_fast.protocol import _objects as objects
from pyraft_fast.protocol._answers import PackedAnswer, RawReply
from pyraft_fast.protocol._failures import details_of
from pyraft_fast.protocol._plain import unpack_plain


def decode_answer(reply: object, has_details: bool = True) -> Any:
    """Return the value or the error in a write's reply. A reply that is not encoded stays as it is.

    The first attempt gets the exception itself. A retry gets a `ReplyError`, which describes the
    exception in full if `has_details` is set and the node still remembers it. Pass False for a
    client that has not asked for detailed errors.
    """
    if type(reply) is PackedAnswer:
        return unpack_plain(reply.data)
    if type(reply) is not RawReply:
        return reply

    if reply.error is not None:  # the exception object is still at hand
        return reply.error
    if reply.details and has_details:  # an error line as from `error_line`
        return ReplyError(reply.details)

    # RESP turns True into "OK" and a Decimal into text, so prefer the form that keeps types.
    if reply.typed_value:
        with contextlib.suppress(CommandError):  # another release has stored a class that we lack
            return objects.unpack(reply.typed_value)
    return decode_resp(bytes(reply.data))


def decode_resp(encoded: bytes) -> Any:
    """Decode one reply in RESP3."""
    parser = ReplyParser(text=True, line_bytes_max=ANSWER_BYTES_MAX)
    parser.feed(encoded)
    (value,) = parser.take()
    return value


def error_line(error: BaseException) -> str:
    """Encode an error, with its classes, attributes and traceback, for `failures.failure_of`.

    If there are no such details, the result is just "CODE text". An exception that is not a
    RaftException is reported as a HandlerError, with only its name and text.
    """
    if not isinstance(error, RaftException):
        return HandlerError(f"{type(error).__name__}: {text_of(error)}").wire()
    return details_of(error, pack_object) or error.wire()
