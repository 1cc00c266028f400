"""The value types besides strings: lists, hashes, sets, sorted sets, streams and tree nodes.

Each type is fast where Redis promises to be, and behaves like its Python counterpart in users'
handlers. No order depends on hash randomisation. A hash is a plain `dict`.
"""

from pyraft_fast._store.types.hashes import ExpiringHash
from pyraft_fast._store.types.lists import RedisList
from pyraft_fast._store.types.long_lists import LongList
from pyraft_fast._store.types.pairs import ByKey, FlatMap, Pairs
from pyraft_fast._store.types.sets import RedisSet, SetReply
from pyraft_fast._store.types.streams import Stream
from pyraft_fast._store.types.trees import TreeNode
from pyraft_fast._store.types.zsets import SortedSet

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
