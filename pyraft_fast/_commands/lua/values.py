"""The replies of commands as scripts get them, which is as they are on the wire."""

from typing import Final

from pyraft_fast._native._raw_text import RawText
from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.protocol.replies import Status

OK: Final = Status("OK")


def as_parsed(value: object, protocol: int, items_max: int) -> object:
    """A handler's result as a client would parse it. Later commands cannot change that."""
    kind = type(value)
    if kind is str or kind is int or value is None:
        return value
    if value is True:
        return OK
    if kind is Status:
        return value
    if kind is RawText:
        return str(value)
    return parse(encode(value, protocol), items_max)


def parse(encoded: bytes, items_max: int) -> object:
    """The value of one whole reply."""
    parser = ReplyParser(items_max=items_max)
    parser.feed(encoded)
    return parser.take()[0]
