"""The value types besides strings: lists, hashes, sets, sorted sets, streams and tree nodes.

Each type is fast where Redis promises to be, and behaves like its Python counterpart in users'
handlers. No order depends on hash randomisation. A hash is a plain `dict`.
"""

from __future__ import annotations

from pyraft_fast._commands.types.hashes import ExpiringHash
from pyraft_fast._commands.types.lists import RedisList
from pyraft_fast._commands.types.long_lists import LongList
from pyraft_fast._commands.types.pairs import ByKey, FlatMap, Pairs
from pyraft_fast._commands.types.sets import RedisSet, SetReply
from pyraft_fast._commands.types.streams import Stream
from pyraft_fast._commands.types.trees import TreeNode
from pyraft_fast._commands.types.zsets import SortedSet

__all__ = [
    "ByKey",
    "ExpiringHash",
    "FlatMap",
    "LongList",
    "Pairs",
    "RedisList",
    "RedisSet",
    "SetReply",
    "SortedSet",
    "Stream",
    "TreeNode",
]  # fmt: skip
