"""The classes of keyspace events, by their letters in the setting `notify-keyspace-events`."""

from typing import Final

GENERIC, STRING, LIST, SET, HASH, ZSET, STREAM, EXPIRED, EVICTED, NEW, MISS = "g$lshztxenm"
ALL_EVENTS: Final = "g$lshzxetd"  # those that the letter A stands for
