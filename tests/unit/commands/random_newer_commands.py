"""Random commands that only servers after Redis 7.0 have, or treat as we do."""

import random

# K is a key, F a field or member, N a number, and T a time far ahead, in milliseconds.
FIELDS = """
hset K F N F N|hdel K F|hincrby K F 1|hsetnx K F N|hgetall K|hlen K|del K|rename K K|type K
hpexpireat K T fields 2 F F|hpexpireat K T NX fields 1 F|hpexpireat K T XX fields 2 F F
hpexpireat K T GT fields 1 F|hpexpireat K T LT fields 2 F F|hpersist K fields 2 F F
hpexpiretime K fields 3 F F F|hgetdel K fields 2 F F|hgetex K fields 1 F|copy K K replace
hgetex K pxat T fields 2 F F|hgetex K persist fields 2 F F|hsetex K pxat T fields 2 F N F N
hsetex K fnx fields 1 F N|hsetex K fxx keepttl fields 1 F N|hexpire K -1 fields 1 F
hpexpireat K T fields 2 F|httl K fields 0 F|hsetex K ex 9 keepttl fields 1 F N|set K N
"""
PAST = "hexpire K 0 fields 2 F F|hgetex K pxat 1 fields 1 F|hsetex K exat 1 fields 1 F N"
STRINGS = """
set K F|set K F ifeq F|set K F ifeq F get|set K F ifeq F pxat T|set K F ifeq|get K|del K
msetex 2 K F K F pxat T|msetex 1 K F nx|msetex 2 K F K F xx keepttl|msetex N K F|pexpiretime K
zadd K N F|zrank K F withscore|zrevrank K F withscore|zrank K F F|hset K F F|hscan K 0 novalues
expireat K -62135596800|pexpire K -9000000000000|pexpireat K -1 gt|exists K
"""
COUNTS = """
rpush K F F F|sadd K F F|zadd K 1 F 2 F|set K abc|del K|hset K F F|xadd K 1-* F F
lrange K N N|ltrim K N N|lindex K N|lrem K N F|lpop K N|rpop K N|lpos K F rank N
lpos K F count N|lpos K F maxlen N|lmpop 1 K left count N|lmpop N K left|sintercard 1 K limit N
zrange K N N|zrevrange K N N|zremrangebyrank K N N|zpopmin K N|zmpop 1 K min count N
zrangebyscore K -inf inf limit 1 N|zrangestore K K N N|zunion N K|zintercard 1 K limit N
sort K alpha limit N N|bitcount K N N|bitpos K 1 N N|getbit K N|incrby K N|decrby K N
xrange K - + count N|xtrim K maxlen N|hincrby K F N|pexpireat K N
"""
NUMBERS = ["0", "1", "2", "-1", "-2", str(2**63 - 1), str(-(2**63)), str(1 - 2**63)]


def commands(lines: str, seed: int, count: int) -> list[list[str]]:
    rng = random.Random(seed)
    times = [str(4_000_000_000_000 + at) for at in range(3)]
    choices = {"K": "abc", "F": ["x", "y", "z", "nx"], "N": NUMBERS, "T": times}
    patterns = lines.strip().replace("\n", "|").split("|")
    return [
        [rng.choice(choices.get(word, [word])) for word in rng.choice(patterns).split()]
        for _ in range(count)
    ]
