"""The replies of commands as scripts get them, which is as they are on the wire."""

from __future__ import annotations

from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.protocol.replies import Status


def packed(value: object, protocol: int) -> object:
    """A handler's result in a compact form that later commands cannot change."""
    kind = type(value)
    if kind is str or kind is int or kind is Status or value is None:
        return value
    return encode(value, protocol)


def unpacked(reply: object) -> object:
    """A packed reply as a client would parse it."""
    if type(reply) is not bytes:
        return reply
    parser = ReplyParser()
    parser.feed(reply)
    return parser.take()[0]
