"""The rows of the suite `sweep`: every data command, with its main options.

A row is one request, of one or more commands. Capital letters in it stand for these words:

    K   a key                   M     a member of K                 U   a number that only rises
    O   another such key        N     the number of M, from 1       P   the DUMP of K
    D   a key for results       X Y   the coordinates of M

O has the members with even numbers, so it shares half of them with K. A row must leave a value
about as large as it was, so a command that removes something is paired with one that adds.
"""

import re
import sys
from collections.abc import Iterator
from functools import cache
from typing import Final, NamedTuple

PAYLOAD: Final = "P"
_FIRST_SERIAL: Final = 10**9  # U is above the numbers of all members
_STRIDE: Final = 7919  # a prime, so that consecutive requests use members that lie far apart
_GRID_COLUMNS: Final = 300  # locations lie on a grid, about 111 m apart


class Family(NamedTuple):
    """The rows for one kind of value. Each text has one request per line."""

    add: str  # adds M to K
    partial: str = ""  # these use a few elements, however large the value is
    whole: str = ""  # these visit all elements
    start: str = ""  # these two run once for each key, before and after `add`
    finish: str = ""
    size_max: int = sys.maxsize

    def rows(self) -> Iterator[tuple[str, bool]]:
        """Yield each row, and whether it visits all elements."""
        for text, is_whole in ((self.partial, False), (self.whole, True)):
            for line in text.strip().splitlines():
                yield line.strip(), is_whole

    def filling(self, suffix: str, size: int) -> Iterator[list[str]]:
        """Yield the commands that create one K and one O, each with `size` elements."""
        for name, step in (("K", 1), ("O", 2)):
            yield from _commands(self.start, name, suffix, 1, 0)
            for number in range(step, step * size + 1, step):
                yield from _commands(self.add, name, suffix, number, 0)
            yield from _commands(self.finish, name, suffix, 1, 0)


def request(row: str, suffix: str, size: int, serial: int) -> list[list[str]]:
    """Return the commands of a row, for keys with this suffix and size. `serial` must rise."""
    return _commands(row, "K", suffix, serial * _STRIDE % max(1, size - 1) + 1, serial)


def command_names(row: str) -> list[str]:
    """Return the names of a row's commands, in upper case."""
    return [command.split()[0] for command in row.split(";") if command]


def may_block(row: str) -> bool:
    """Whether a row has a blocking pop or move."""
    return any(name.startswith(("BL", "BR", "BZ")) for name in command_names(row))


def _commands(text: str, name: str, suffix: str, number: int, serial: int) -> list[list[str]]:
    north, east = divmod(number, _GRID_COLUMNS)
    filled = _template(text).format(
        K=name + suffix,
        O="O" + suffix,
        D="D" + suffix,
        M=f"m{number:012}",
        N=number,
        U=_FIRST_SERIAL + serial,
        X=east / 1000,
        Y=north / 1000,
    )
    return [command.split() for command in filled.split(";") if command]


@cache
def _template(text: str) -> str:
    return re.sub(r"\b([KODMNUXY])\b", r"{\1}", text)


# The rows of a family run in their order, on the same values.
FAMILIES: Final = {
    "string": Family(
        "APPEND K 12345678",
        """
        STRLEN K
        GETRANGE K 3 20
        SUBSTR K -20 -3
        SETNX K a
        SET K a NX
        MSETNX K a O b
        TYPE K
        EXISTS K O
        TOUCH K
        OBJECT ENCODING K
        RENAMENX K O
        SETRANGE K N abc
        RENAME K D; RENAME D K
        """,
        """
        GET K
        MGET K O
        GETEX K
        DUMP K
        RESTORE D 0 P REPLACE
        RESTORE-ASKING D 0 P REPLACE
        COPY K D REPLACE
        """,
    ),
    "growing string": Family("APPEND K 12345678", "APPEND K a"),
    "expiring string": Family(
        "APPEND K 12345678",
        """
        TTL K
        PTTL K
        EXPIRETIME K
        PEXPIRETIME K
        EXPIRE K 9999 NX
        EXPIRE K 9999
        PEXPIRE K 9999000 XX
        EXPIREAT K 9999999999
        PEXPIREAT K 9999999999000
        PERSIST K; EXPIRE K 9999
        """,
        "GETEX K EX 9999",
        finish="EXPIRE K 9999",
    ),
    "two strings": Family(
        "APPEND K N",
        whole="""
        LCS K O
        LCS K O LEN
        LCS K O IDX MINMATCHLEN 4 WITHMATCHLEN
        """,
        size_max=500,
    ),
    "keys": Family(
        "SET M 1",
        """
        DBSIZE
        RANDOMKEY
        SCAN 0 COUNT 20
        SCAN 0 MATCH *1 COUNT 20 TYPE string
        INCR M
        DECR M
        INCRBY M 5
        DECRBY M 5
        INCRBYFLOAT M 1.25
        SET M U
        SET M U XX GET
        SET M 1; SET M U IFEQ 1
        GETSET M U
        MSET M U D U
        GETDEL M; SET M 1
        DEL M; SET M 1
        UNLINK M; SET M 1
        SET D 1; DELIFEQ D 1
        SET D 1; DELEX D IFEQ 1
        SET a:U 1; MOVE a:U 1
        SWAPDB 0 1; SWAPDB 0 1
        SET M U EX 9999
        SET M U KEEPTTL
        SETEX M 9999 U
        PSETEX M 9999000 U
        MSETEX 2 M U D U EX 9999
        """,
        "KEYS *99",
    ),
    "no keys": Family("", "SET D 1; FLUSHDB \n SET D 1; FLUSHALL ASYNC", size_max=0),
    "bitmap": Family(
        "APPEND K 12345678",
        """
        GETBIT K N
        BITCOUNT K 0 63
        BITCOUNT K 5 300 BIT
        BITPOS K 1
        BITPOS K 0 2 -1
        BITFIELD_RO K GET u8 N
        SETBIT K 0 1
        SETBIT K N 1; SETBIT K N 0
        BITFIELD K INCRBY u8 N 1
        BITFIELD K OVERFLOW SAT SET i16 N U GET u4 0
        """,
        """
        GET K
        BITCOUNT K
        BITOP AND D K O
        BITOP XOR D K O
        BITOP NOT D K
        """,
        finish="SETBIT K 0 1",
    ),
    "hyperloglog": Family(
        "PFADD K M",
        """
        PFADD K M
        PFCOUNT K
        PFCOUNT K O
        PFMERGE D K O
        PFADD K U
        PFADD K U; PFCOUNT K
        """,
    ),
    "hash": Family(
        "HSET K M N",
        """
        HGET K M
        HMGET K M a M
        HEXISTS K M
        HLEN K
        HSTRLEN K M
        HRANDFIELD K
        HRANDFIELD K 3 WITHVALUES
        HSCAN K 0 COUNT 20
        HSCAN K 0 MATCH *1 COUNT 20 NOVALUES
        HSETNX K M 1
        HSET K M U
        HMSET K M U a U
        HDEL K M; HSET K M N
        HGETDEL K FIELDS 1 M; HSET K M N
        HINCRBY K M 1
        HINCRBYFLOAT K M 1.5
        """,
        """
        HGETALL K
        HKEYS K
        HVALS K
        DUMP K
        RESTORE D 0 P REPLACE
        COPY K D REPLACE
        """,
    ),
    "expiring hash": Family(
        "HSET K M N; HEXPIRE K 9999 FIELDS 1 M",
        """
        HGET K M
        HLEN K
        HTTL K FIELDS 1 M
        HPTTL K FIELDS 1 M
        HEXPIRETIME K FIELDS 1 M
        HPEXPIRETIME K FIELDS 1 M
        HEXPIRE K 9999 FIELDS 1 M
        HPEXPIRE K 9999000 XX FIELDS 1 M
        HEXPIREAT K 9999999999 FIELDS 1 M
        HPEXPIREAT K 9999999999000 FIELDS 1 M
        HPERSIST K FIELDS 1 M; HEXPIRE K 9999 FIELDS 1 M
        HGETEX K EX 9999 FIELDS 1 M
        HSETEX K EX 9999 FIELDS 1 M U
        """,
        "HGETALL K",
    ),
    "list": Family(
        "RPUSH K N",
        """
        LLEN K
        LRANGE K 0 4
        LRANGE K -5 -1
        LINDEX K 5
        LINDEX K N
        LPOS K 3
        LPOS K a MAXLEN 50
        LSET K 3 3
        LSET K N N
        LTRIM K 0 -1
        LINSERT K AFTER 3 a; LREM K 1 a
        LPUSH K N; RPOP K
        RPUSH K N; LPOP K
        LPUSHX K N N; RPOP K 2
        RPUSHX K N N; LPOP K 2
        RPUSH K N; LTRIM K 1 -1
        LMOVE K K LEFT RIGHT
        RPOPLPUSH K O; RPOPLPUSH O K
        BLMOVE K K LEFT RIGHT 1
        BRPOPLPUSH K K 1
        RPUSH K N; BLPOP K 1
        LPUSH K N; BRPOP K 1
        RPUSH K N N; LMPOP 1 K LEFT COUNT 2
        LPUSH K N; BLMPOP 1 1 K RIGHT
        """,
        """
        LRANGE K 0 -1
        LPOS K a RANK -1 COUNT 0
        RPUSH K a; LREM K 0 a
        SORT K LIMIT 0 5
        SORT K DESC STORE D
        SORT_RO K ALPHA
        SORT_RO K BY a* GET # LIMIT 0 5
        DUMP K
        RESTORE D 0 P REPLACE
        COPY K D REPLACE
        """,
    ),
    "set": Family(
        "SADD K M",
        """
        SCARD K
        SISMEMBER K M
        SMISMEMBER K M a M
        SRANDMEMBER K
        SRANDMEMBER K 3
        SRANDMEMBER K -3
        SINTERCARD 2 K O LIMIT 3
        SSCAN K 0 COUNT 20
        SADD K M
        SREM K M; SADD K M
        SMOVE K O a
        SMOVE K D M; SMOVE D K M
        """,
        """
        SMEMBERS K
        SINTER K O
        SUNION K O
        SDIFF K O
        SINTERCARD 2 K O
        SINTERSTORE D K O
        SUNIONSTORE D K O
        SDIFFSTORE D K O
        DUMP K
        RESTORE D 0 P REPLACE
        COPY K D REPLACE
        """,
    ),
    "changing set": Family("SADD K M", "SADD K U; SPOP K \n SADD K U a:U; SPOP K 2"),
    "sorted set": Family(
        "ZADD K N M",
        """
        ZCARD K
        ZSCORE K M
        ZMSCORE K M a M
        ZRANK K M
        ZREVRANK K M WITHSCORE
        ZCOUNT K (1 N
        ZRANGE K 0 9
        ZRANGE K 0 9 REV WITHSCORES
        ZRANGE K N +inf BYSCORE LIMIT 0 10
        ZREVRANGE K 0 9
        ZRANGEBYSCORE K N +inf WITHSCORES LIMIT 0 10
        ZREVRANGEBYSCORE K N -inf LIMIT 0 10
        ZRANDMEMBER K
        ZRANDMEMBER K 3 WITHSCORES
        ZSCAN K 0 COUNT 20
        ZINTERCARD 2 K O LIMIT 3
        ZRANGESTORE D K 0 9
        ZADD K GT 0 M
        ZREMRANGEBYSCORE K -9 -1
        ZREM K M; ZADD K N M
        ZADD K 0 a; ZREMRANGEBYRANK K 0 0
        ZADD K 0 a; ZREMRANGEBYSCORE K 0 0
        ZADD K 0 a; ZPOPMIN K
        ZADD K U a U b; ZPOPMAX K 2
        ZADD K 0 a; BZPOPMIN K 1
        ZADD K U a; BZPOPMAX K 1
        ZADD K 0 a 0 b; ZMPOP 1 K MIN COUNT 2
        ZADD K U a; BZMPOP 1 1 K MAX
        ZINCRBY K 1.5 M
        ZADD K XX INCR 1 M
        ZADD K U M
        """,
        """
        ZRANGE K 0 -1 WITHSCORES
        ZUNION 2 K O WITHSCORES
        ZINTER 2 K O AGGREGATE MAX
        ZDIFF 2 K O
        ZINTERCARD 2 K O
        ZUNIONSTORE D 2 K O WEIGHTS 1 2
        ZINTERSTORE D 2 K O
        ZDIFFSTORE D 2 K O
        DUMP K
        RESTORE D 0 P REPLACE
        COPY K D REPLACE
        """,
    ),
    "sorted set of equal scores": Family(
        "ZADD K 0 M",
        """
        ZLEXCOUNT K - [M
        ZRANGEBYLEX K [M + LIMIT 0 10
        ZREVRANGEBYLEX K (M - LIMIT 0 10
        ZREMRANGEBYLEX K [M [M; ZADD K 0 M
        """,
    ),
    "locations": Family(
        "GEOADD K X Y M",
        """
        GEOPOS K M
        GEOHASH K M
        GEODIST K M m000000000001 km
        GEOSEARCH K FROMLONLAT X Y BYRADIUS 200 m COUNT 5 ASC
        GEOSEARCH K FROMMEMBER M BYBOX 300 300 m WITHCOORD WITHDIST
        GEOSEARCHSTORE D K FROMMEMBER M BYRADIUS 200 m STOREDIST
        GEORADIUS K X Y 200 m
        GEORADIUS_RO K X Y 200 m COUNT 3 ANY
        GEORADIUSBYMEMBER K M 200 m STORE D
        GEORADIUSBYMEMBER_RO K M 200 m WITHHASH DESC
        GEOADD K X Y M
        GEOADD K X Y a
        """,
        """
        GEOSEARCH K FROMMEMBER M BYRADIUS 100 km COUNT 5
        GEOSEARCH K FROMMEMBER M BYRADIUS 100 km
        """,
    ),
    "stream": Family(
        "XADD K N a N",
        """
        XLEN K
        XRANGE K - + COUNT 5
        XRANGE K N + COUNT 5
        XREVRANGE K + - COUNT 5
        XREAD COUNT 5 STREAMS K N
        XINFO STREAM K
        XTRIM K MAXLEN 999999
        XSETID K U
        XADD K U-1 a 1; XDEL K U-1
        """,
        """
        XRANGE K - +
        DUMP K
        RESTORE D 0 P REPLACE
        COPY K D REPLACE
        """,
    ),
    "growing stream": Family(
        "XADD K N a N",
        """
        XADD K * a 1; XTRIM K MINID U
        XADD K MAXLEN ~ 100000 * a 1
        XADD K * a 1 b 2
        """,
    ),
    "stream with a group": Family(
        "XADD K N a N",
        """
        XINFO GROUPS K
        XINFO CONSUMERS K g
        XPENDING K g
        XPENDING K g N + 5
        XPENDING K g IDLE 1 - + 5 a
        XREADGROUP GROUP g a COUNT 5 STREAMS K >
        XREADGROUP GROUP g a COUNT 5 STREAMS K N
        XCLAIM K g a 0 N
        XAUTOCLAIM K g a 0 N COUNT 5 JUSTID
        XGROUP CREATE K h $; XGROUP SETID K h 0; XGROUP DESTROY K h
        XGROUP CREATECONSUMER K g b; XGROUP DELCONSUMER K g b
        XADD K U a 1; XREADGROUP GROUP g a STREAMS K >; XACK K g U
        """,
        finish="XGROUP CREATE K g 0; XREADGROUP GROUP g a STREAMS K >",
    ),
    "tree": Family(
        "TMK /K/M a N",
        """
        TGET /K/M a
        TSET /K/M a U
        TRM /K/M; TMK /K/M a N
        """,
        "TLS /K",
        start="TMK /K",
    ),
}
