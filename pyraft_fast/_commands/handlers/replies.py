"""Converts a built-in command's reply to what `node.call` returns.

Most replies become what a RESP2 client would get. But an element of a list, or a value of a hash,
may be a record that a handler has stored. It comes back as an exact copy.

A record may itself be a list, so only its place in the reply can tell the two apart. In the reply
[key, [first, second]] of LMPOP, for example, the records are at depth 2.
"""

from typing import Final

from pyraft_fast._base.limits import NESTING_MAX, REPLY_BYTES_MAX
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast._native._scalars import is_tagged_scalar
from pyraft_fast._store.copies import copied
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet, Stream
from pyraft_fast._store.words import text
from pyraft_fast.errors import CommandError, RaftException

NO_RECORDS: Final = -1
CONTAINERS: Final[tuple[type, ...]] = (dict, list, tuple, RedisList, RedisSet, SortedSet, Stream)
_RECORD_DEPTHS: Final = {
    **dict.fromkeys(["lindex", "lmove", "blmove", "rpoplpush", "brpoplpush", "hget"], 0),
    **dict.fromkeys(["lrange", "blpop", "brpop"], 1),
    **dict.fromkeys(["hmget", "hgetall", "hkeys", "hvals", "hgetex", "hgetdel"], 1),
    **dict.fromkeys(["lmpop", "blmpop", "hscan"], 2),
}


def record_depth_of(name: str, words: list[str]) -> int:
    """The depth at which a command's reply has stored values. `name` is in lower case."""
    if name in ("lpop", "rpop", "hrandfield"):
        has_count = len(words) > 2
        return 1 if has_count else 0
    return _RECORD_DEPTHS.get(name, NO_RECORDS)


def is_scalar(reply: object) -> bool:
    """Whether a reply needs no conversion."""
    kind = type(reply)
    return kind is int or kind is str or reply is None or kind is bool or kind is float


def plain_reply(reply: object, record_depth: int, depth: int = 0) -> object:
    """A built-in command's reply as plain data, which share nothing with what is stored."""
    if is_scalar(reply):
        return reply
    if depth == record_depth and (isinstance(reply, CONTAINERS) or is_tagged_scalar(reply)):
        return copied(reply)
    if isinstance(reply, list):
        if depth > NESTING_MAX:
            raise CommandError(f"reply is nested deeper than {NESTING_MAX}")
        return [plain_reply(part, record_depth, depth + 1) for part in reply]
    if type(reply) is RawText:
        return str(reply)
    if isinstance(reply, bytes):
        return text(reply)
    if isinstance(reply, RaftException):
        raise reply

    parser = ReplyParser(text=True, items_max=REPLY_BYTES_MAX)
    parser.feed(encode(reply, 2))
    parsed = parser.take()[0]
    # A status becomes a plain str, which can be stored.
    return "".join(parsed) if isinstance(parsed, str) else plain_reply(parsed, NO_RECORDS, depth)
