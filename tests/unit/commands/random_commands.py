"""Random commands on strings, keys and collections."""

import random
from collections.abc import Callable
from typing import Any

from pyraft_fast._store.words import text

Command = list[Any]
KEYS = ["a", "b", "c", "{t}d", "cl\u00e9", text(b"\xff\x00k")]
MEMBERS = [
    "x",
    "y",
    "z",
    "1",
    "2",
    "-7",
    "\u00fc",
    text(b"\x80\xfe"),
    "",
    "a b",
    "\U0001f600",
    "10",
]
NUMBERS = ["0", "1", "-1", "5", "-3", "100", "9223372036854775807", "-9223372036854775808"]
ODD_NUMBERS = ["01", "+1", " 1", "1.5", "x", "", "1e3", "9223372036854775808", "-0", "\u0661"]
SCORES = ["0", "1", "1", "2", "-2.5", "3e2", "inf", "-inf", "0x10", "1.5"]
ODD_SCORES = ["nan", "x", "", " 1", "1_0", "1e999", "(1"]


class Dealer:
    """Generates random commands. Most arguments are valid, and a few are odd."""

    def __init__(self, seed: int) -> None:
        self.rng = random.Random(seed)
        self.lives = list(range(100_000, 2_000_000, 1000))
        self.rng.shuffle(self.lives)

    def key(self) -> str:
        return self.rng.choice(KEYS)

    def member(self) -> str:
        return self.rng.choice(MEMBERS)

    def number(self) -> str:
        return self.rng.choice(NUMBERS if self.rng.random() < 0.9 else ODD_NUMBERS)

    def small(self) -> str:
        return self.rng.choice(["0", "1", "2", "-1", "-2", "3", "-100", "100"])

    def count(self) -> str:
        return self.rng.choice(["0", "1", "2", "3", "10", "-1", "x"])

    def life(self) -> str:
        """A TTL in seconds that is unique in this run, so that GT and LT never tie."""
        return str(self.lives.pop())

    def page(self) -> str:
        return self.pick("1000", "0", "x")

    def score(self) -> str:
        return self.rng.choice(SCORES if self.rng.random() < 0.92 else ODD_SCORES)

    def bound(self) -> str:
        return ("(" if self.rng.random() < 0.3 else "") + self.score()

    def lex(self) -> str:
        if self.rng.random() < 0.3:
            return self.rng.choice(["-", "+", "x"])
        return self.rng.choice("[(") + self.member()

    def some(self, deal: Callable[[], Any], most: int = 3) -> list[Any]:
        return [deal() for _ in range(self.rng.randint(1, most))]

    def pairs(self, *deals: Callable[[], Any]) -> list[Any]:
        return [deal() for _ in range(self.rng.randint(1, 3)) for deal in deals]

    def maybe(self, *options: list[Any]) -> list[Any]:
        return [word for option in options if self.rng.random() < 0.25 for word in option]

    def pick(self, *words: str) -> str:
        return self.rng.choice(words)


def strings(d: Dealer) -> Command:
    k, m, n = d.key, d.member, d.number
    far = d.pick("100000", "0", "-5", "x", "9223372036854775807")
    return d.rng.choice(
        [
            lambda: ["get", k()],
            lambda: ["set", k(), n()],
            lambda: [
                "set", k(), m(),
                *d.maybe(["NX"], ["xx"], ["GET"], ["keepttl"], ["EX", far], ["PX", far], ["b"]),
            ],
            lambda: ["setex", k(), far, m()],
            lambda: ["psetex", k(), far, m()],
            lambda: ["setnx", k(), m()],
            lambda: ["getset", k(), m()],
            lambda: ["getdel", k()],
            lambda: ["getex", k(), *d.maybe(["PERSIST"], ["EX", far], ["x"])],
            lambda: ["mget", *d.some(k)],
            lambda: ["mset", *d.pairs(k, m), *d.maybe(["odd"])],
            lambda: ["msetnx", *d.pairs(k, m)],
            lambda: ["append", k(), m()],
            lambda: ["strlen", k()],
            lambda: ["getrange", k(), d.small(), d.small()],
            lambda: ["setrange", k(), d.small(), m()],
            lambda: [d.pick("incr", "decr"), k()],
            lambda: [d.pick("incrby", "decrby"), k(), n()],
            lambda: ["incrbyfloat", k(), d.pick("0.1", "-2.5", "1e2", "3", "x", "1234.1", " 1")],
        ]
    )()  # fmt: skip


def generic(d: Dealer) -> Command:
    k = d.key
    flags = d.maybe(["NX"], ["XX"], ["gt"], ["LT"], ["bad"])
    return d.rng.choice(
        [
            lambda: [d.pick("del", "unlink", "exists", "touch"), *d.some(k)],
            lambda: ["type", k()],
            lambda: ["keys", d.pick("*", "?", "[a-b]", "{*", "*\u00e9", "[^a]", "\\a", "a[")],
            lambda: ["dbsize"],
            lambda: [d.pick("rename", "renamenx"), k(), k()],
            lambda: ["copy", k(), k(), *d.maybe(["REPLACE"], ["DB", "0"], ["bad"])],
            lambda: ["persist", k()],
            lambda: [d.pick("ttl", "pttl", "expiretime"), d.pick("nokey", k())],
            lambda: ["expire", k(), d.pick(d.life(), d.life(), "-1", "0", "x"), *flags],
            lambda: ["pexpireat", k(), d.pick("4000000000000", "1", "x"), *flags],
            lambda: ["nosuch", "a b", "x"],
            lambda: ["get"],
            lambda: ["incr", k(), k()],
            lambda: [
                "scan",
                d.pick("0", "x"),
                *d.maybe(["COUNT", d.page()], ["TYPE", "set"]),
            ],
        ]
    )()


def hashes(d: Dealer) -> Command:
    k, m, n = d.key, d.member, d.number
    return d.rng.choice(
        [
            lambda: [d.pick("hset", "hmset"), k(), *d.pairs(m, n), *d.maybe(["odd"])],
            lambda: ["hsetnx", k(), m(), n()],
            lambda: ["hget", k(), m()],
            lambda: ["hmget", k(), *d.some(m)],
            lambda: [d.pick("hgetall", "hkeys", "hvals", "hlen"), k()],
            lambda: ["hdel", k(), *d.some(m, 6)],
            lambda: [d.pick("hexists", "hstrlen"), k(), m()],
            lambda: ["hincrby", k(), m(), n()],
            lambda: ["hincrbyfloat", k(), m(), d.pick("0.1", "1.5e3", "x", "-1")],
            lambda: ["hrandfield", k(), "-0"],
            lambda: [
                "hscan",
                k(),
                "0",
                *d.maybe(["MATCH", "?"], ["COUNT", d.page()], ["x"]),
            ],
        ]
    )()


def lists(d: Dealer) -> Command:
    k, m, s = d.key, d.member, d.small
    return d.rng.choice(
        [
            lambda: [d.pick("lpush", "rpush", "lpushx", "rpushx"), k(), *d.some(m)],
            lambda: [d.pick("lpush", "rpush"), k(), *d.some(m, 8)],
            lambda: [d.pick("lpop", "rpop"), k(), *d.maybe([d.count()])],
            lambda: ["lrange", k(), s(), s()],
            lambda: ["lindex", k(), s()],
            lambda: ["llen", k()],
            lambda: ["lset", k(), s(), m()],
            lambda: ["lrem", k(), s(), m()],
            lambda: ["ltrim", k(), d.pick("0", "1", "-3"), d.pick("-1", "5", "-2")],
            lambda: ["linsert", k(), d.pick("BEFORE", "after", "x"), m(), m()],
            lambda: ["lmove", k(), k(), d.pick("LEFT", "right"), d.pick("left", "RIGHT", "x")],
            lambda: ["rpoplpush", k(), k()],
            lambda: [
                "lpos", k(), m(),
                *d.maybe(["RANK", s()], ["COUNT", d.count()], ["MAXLEN", d.count()], ["x"]),
            ],
        ]
    )()  # fmt: skip


def sets(d: Dealer) -> Command:
    k, m = d.key, d.member
    return d.rng.choice(
        [
            lambda: ["sadd", k(), *d.some(m, 5)],
            lambda: ["srem", k(), *d.some(m, 5)],
            lambda: ["sismember", k(), m()],
            lambda: ["smismember", k(), *d.some(m)],
            lambda: [d.pick("smembers", "scard"), k()],
            lambda: ["smove", k(), k(), m()],
            lambda: [d.pick("sinter", "sunion", "sdiff"), *d.some(k)],
            lambda: [d.pick("sinterstore", "sunionstore", "sdiffstore"), k(), *d.some(k)],
            lambda: ["sintercard", d.pick("1", "2", "0", "x"), k(), k(), *d.maybe(["LIMIT", "1"])],
            lambda: ["spop", k(), d.pick("100", "0", "-1", "x")],
            lambda: ["srandmember", k(), d.pick("0", "x")],
            lambda: ["sscan", k(), "0", "COUNT", d.page(), *d.maybe(["MATCH", "[x-z]"])],
        ]
    )()


def zsets(d: Dealer) -> Command:
    k, m, s = d.key, d.member, d.small
    limit = d.maybe(["LIMIT", s(), s()], ["WITHSCORES"], ["x"])

    def lex() -> str:
        """A key whose scores are all equal, since lexical order is undefined otherwise."""
        return d.pick("lex1", "lex2")

    return d.rng.choice(
        [
            lambda: ["zadd", k(), d.score(), m()],
            lambda: [
                "zadd", k(), *d.maybe(["NX"], ["XX"], ["GT"], ["LT"], ["CH"], ["INCR"]),
                *d.pairs(d.score, m),
            ],
            lambda: ["zadd", lex(), *[w for x in d.some(m, 6) for w in ("0", x)]],
            lambda: ["zincrby", k(), d.score(), m()],
            lambda: ["zrem", k(), *d.some(m)],
            lambda: [d.pick("zscore", "zrank", "zrevrank"), k(), m()],
            lambda: ["zmscore", k(), *d.some(m)],
            lambda: ["zcard", k()],
            lambda: ["zcount", k(), d.bound(), d.bound()],
            lambda: ["zlexcount", lex(), d.lex(), d.lex()],
            lambda: [d.pick("zpopmin", "zpopmax"), k(), *d.maybe([d.count()])],
            lambda: ["zrange", k(), s(), s(), *d.maybe(["WITHSCORES"], ["REV"])],
            lambda: ["zrevrange", k(), s(), s(), *d.maybe(["WITHSCORES"], ["REV"])],
            lambda: ["zrange", k(), d.bound(), d.bound(), "BYSCORE", *d.maybe(["REV"]), *limit],
            lambda: ["zrangebyscore", k(), d.bound(), d.bound(), *limit],
            lambda: ["zrevrangebyscore", k(), d.bound(), d.bound(), *limit],
            lambda: ["zrange", lex(), d.lex(), d.lex(), "BYLEX", *d.maybe(["REV"]), *limit],
            lambda: ["zrangebylex", lex(), d.lex(), d.lex(), *limit],
            lambda: ["zrevrangebylex", lex(), d.lex(), d.lex(), *limit],
            lambda: ["zremrangebyrank", k(), s(), s()],
            lambda: ["zremrangebyscore", k(), d.bound(), d.bound()],
            lambda: ["zremrangebylex", lex(), d.lex(), d.lex()],
            lambda: ["zscan", k(), "0", *d.maybe(["MATCH", "*"], ["COUNT", d.page()])],
            lambda: ["zrandmember", k(), "0"],
        ]
    )()  # fmt: skip


FAMILIES = [strings, generic, hashes, lists, sets, zsets]


def popping(d: Dealer) -> Command:
    k, count = d.key, d.maybe(["COUNT", d.count()], ["x"])
    seconds = d.pick("0.001", "0.001", "0.001", "-1", "x")  # Redis calls 1e99 negative
    keys = d.some(k)
    many = [d.pick(str(len(keys)), str(len(keys)), "0", "x", "9"), *keys]
    ends, scores = d.pick("LEFT", "right", "x"), d.pick("MIN", "max", "x")
    return d.rng.choice(
        [
            lambda: [d.pick("blpop", "brpop", "bzpopmin", "bzpopmax"), *keys, seconds],
            lambda: ["blmove", k(), k(), ends, d.pick("left", "RIGHT"), seconds],
            lambda: ["brpoplpush", k(), k(), seconds],
            lambda: ["lmpop", *many, ends, *count],
            lambda: ["zmpop", *many, scores, *count],
            lambda: ["blmpop", seconds, *many, ends, *count],
            lambda: ["bzmpop", seconds, *many, scores, *count],
        ]
    )()
