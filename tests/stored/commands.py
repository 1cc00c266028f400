"""The writes and reads that are sent to the nodes of `programs/shop.py`.

Each line has the lowest level that offers a command, and the command, split as a shell would split
it. `#` stands for the name of a round, and `%` for its number. A round's keys share a slot.
"""

import shlex
from typing import Final

FOREVER_MS: Final = 4_102_444_800_000  # the year 2100
BINARY: Final = bytes(range(256)).decode("latin-1")

KEYS: Final = f"""
1 SET {{#}}text 'caf\xc3\xa9 %'
1 APPEND {{#}}text !
1 INCRBY {{#}}count 4%
1 INCRBYFLOAT {{#}}float 0.1
1 SET {{#}}lasting 1 PXAT {FOREVER_MS}
1 SET {{#}}relative 1 EX 2000000000
1 SET {{#}}expired 1 PX 1
1 SET {{#}}deleted 1
1 DEL {{#}}deleted
1 RPUSH {{#}}list a b c a
1 LREM {{#}}list -1 a
1 LPOP {{#}}list
1 HSET {{#}}hash a 1 b 2 c 3
1 HINCRBY {{#}}hash a %
1 HDEL {{#}}hash b
1 PEXPIREAT {{#}}hash {FOREVER_MS}
1 SADD {{#}}set a b c d e f 1 2
1 SPOP {{#}}set 3
1 ZADD {{#}}ranks 1.5 a -inf b 3 c
1 ZINCRBY {{#}}ranks 0.25 a
2 SETBIT {{#}}bits 7% 1
2 XADD {{#}}stream * kind first
2 XADD {{#}}stream * kind second
2 XADD {{#}}stream * other third
2 XGROUP CREATE {{#}}stream workers 0
2 XREADGROUP GROUP workers ann COUNT 2 STREAMS {{#}}stream >
2 PFADD {{#}}visitors a b c %
2 GEOADD {{#}}places 13.36 38.11 palermo
2 EVAL "return redis.call('SET', KEYS[1], redis.call('TIME')[1] .. math.random(99))" 1 {{#}}script
2 SCRIPT LOAD "return '#'"
3 EVAL "redis.call('SET', KEYS[1], cjson.encode({{bit.bxor(%, 5), 0.1}}))" 1 {{#}}json
4 HSET {{#}}fields a 1 b 2
4 HPEXPIREAT {{#}}fields {FOREVER_MS} FIELDS 1 a
8 enrol {{#}}ann 1.50 3%
8 enrol {{#}}bob 2
"""
KEY_READS: Final = """
2 XPENDING {#}stream workers
2 PFCOUNT {#}visitors
4 HPEXPIRETIME {#}fields FIELDS 2 a b
8 member {#}ann
8 member {#}bob
"""

# Groups refuse these, or would need a cluster secret for them.
UNGROUPED: Final = """
1 deposit account %
1 stamp stamp:#
1 draw draw:#
1 MULTI
1 INCR rounds
1 deposit account 10
1 EXEC
1 TMK {#}tree
1 TMK {#}tree/branch
1 TSET {#}tree/branch colour green
2 ACL SETUSER # on >secret ~#:* +get
2 SELECT 3
2 SET elsewhere:# %
2 SELECT 0
"""
UNGROUPED_READS: Final = """
1 TGET {#}tree/branch
1 show account
1 show draw:#
2 ACL USERS
"""

# With groups, these go to group 0.
MACHINES: Final = """
2 shop.order # ann 1.%0
2 shop.order #2 bob 7
2 shop.pay #
2 config.set # %
2 limits.use # 10
2 locks.take # ann 2000000000
2 mail.put 'first of #'
2 mail.put 'second of #'
2 mail.take 2000000000
2 schedule.at # 2099-01-0%T00:00:00Z body
3 library.add # ann 200%
3 library.add #2 bob 199%
4 FUNCTION LOAD "SHEBANG redis.register_function('#', function() return % end)"
4 hotel.check_in # %
5 reminders.add # %
5 UNTIL % reminders.pending
5 parcels.put '{"item": "#", "price": "1.10"}'
6 till.take %
"""
MACHINE_READS: Final = """
2 shop.all
2 shop.show
2 config.get #
2 limits.amount #
2 mail.waiting
2 locks.holder #
2 schedule.all
3 library.since 1992
4 FCALL # 0
4 hotel.show
5 reminders.show
5 reminders.rings
5 parcels.waiting
6 till.show
"""

# After a folder has been opened. Neither their answers nor their effects depend on the level, the
# time, or the ids that a restore raises.
LATER_KEYS: Final = """
1 INCR {#}count
1 RPUSH {#}list later
1 ZADD {#}ranks 2 later
"""
LATER_UNGROUPED: Final = """
1 deposit account 100
"""
LATER_MACHINES: Final = """
2 shop.audit
2 limits.use # 10
2 locks.take # bob
3 library.add #3 eve 2020
5 reminders.hurry
5 UNTIL 0 reminders.pending
"""


def commands(text: str, level: int, name: str, number: int) -> list[list[str]]:
    """The commands of one round that a release offers."""
    text = text.replace("#", name).replace("%", str(number))
    lines = map(shlex.split, text.strip().splitlines())
    found = [words for lowest, *words in lines if int(lowest) <= level]
    return [[word.replace("SHEBANG", f"#!lua name={name}\n") for word in one] for one in found]


def large_values(name: str) -> list[list[str]]:
    """Binary values, and collections that are too long for their compact forms."""
    numbers = [*map(str, range(600))]
    pairs = [word for number in numbers for word in (number, f"member {number}")]
    return [
        ["SET", f"{{{name}}}binary \xff\x00", BINARY * 20],
        ["RPUSH", f"{{{name}}}long list", BINARY, *numbers],
        ["SADD", f"{{{name}}}large set", BINARY, *numbers],
        ["HSET", f"{{{name}}}large hash", BINARY, BINARY, *pairs],
        ["ZADD", f"{{{name}}}large ranks", *pairs],
    ]
