"""Random commands that derive data from other data."""

from tests.unit.commands.random_commands import (
    MEMBERS,
    Command,
    Dealer,
    hashes,
    lists,
    sets,
    strings,
    zsets,
)


def combined(d: Dealer) -> Command:
    """Commands that combine sorted sets."""
    k = d.key
    roll = d.rng.random()
    if roll < 0.35:
        return d.rng.choice([zsets, zsets, zsets, sets])(d)
    keys = d.some(k, 4)
    count = str(len(keys)) if d.rng.random() < 0.93 else d.count()
    weights = ["WEIGHTS", *[d.pick("1", "2.5", "-1", "0", "0.1", "inf") for _ in keys]]
    if d.rng.random() < 0.05:
        weights[-1] = "x"
    options = d.maybe(weights, ["aggregate", d.pick("sum", "MIN", "Max", "x")])
    scores = d.maybe(["WITHSCORES"], ["withscores"])
    s = d.small
    limit = d.maybe(["LIMIT", s(), s()], ["x"], ["WITHSCORES"])
    return d.rng.choice(
        [
            lambda: [d.pick("zunion", "zinter"), count, *keys, *options, *scores],
            lambda: ["zdiff", count, *keys, *scores, *d.maybe(["x"])],
            lambda: [d.pick("zunionstore", "zinterstore"), k(), count, *keys, *options],
            lambda: ["zdiffstore", k(), count, *keys, *d.maybe(["WITHSCORES"])],
            lambda: ["zintercard", count, *keys, *d.maybe(["LIMIT", d.count()], ["x"])],
            lambda: ["zrangestore", k(), k(), s(), s(), *d.maybe(["REV"], ["LIMIT", "1", "2"])],
            lambda: ["zrangestore", k(), k(), d.bound(), d.bound(), "BYSCORE", *limit],
            lambda: ["zrangestore", k(), "lex1", d.lex(), d.lex(), "BYLEX", *limit],
        ]
    )()


def bits(d: Dealer) -> Command:
    """Bit operations on strings."""
    k, s = d.key, d.small
    if d.rng.random() < 0.25:
        return strings(d)
    offset = d.pick("0", "1", "7", "8", "13", "77", "#1", "#3", "-1", "x", "4294967296000")
    width = d.pick("u1", "u8", "i8", "i5", "u13", "u63", "i64", "i1", "i64", "u64", "i0", "x", "u")
    value = d.pick("0", "1", "-1", "100", "-200", "70000", str(2**63 - 1), str(-(2**63)), "x")
    edges = d.rng.choice([[], [], [s()], [s(), s()], [s(), s()], [s(), s(), d.pick("BIT", "byte")]])
    steps = [
        *d.maybe(["overflow", d.pick("WRAP", "sat", "FAIL", "x")]),
        *d.maybe(["GET", width, offset], ["set", width, offset, value]),
        *d.maybe(["INCRBY", width, offset, value], ["get", "i8", "0"], ["x"]),
        *d.maybe(["OVERFLOW", d.pick("sat", "fail")], ["INCRBY", "u8", offset, value]),
    ]
    return d.rng.choice(
        [
            lambda: ["setbit", k(), offset, d.pick("0", "1", "1", "1", "2", "x")],
            lambda: ["getbit", k(), offset],
            lambda: ["bitcount", k(), *edges],
            lambda: ["bitpos", k(), d.pick("0", "1", "1", "2", "x"), *edges],
            lambda: ["bitop", d.pick("and", "OR", "xor", "xor", "x"), k(), *d.some(k, 5)],
            lambda: ["bitop", "not", k(), *d.some(k, 2)],
            lambda: ["bitfield", k(), *steps],
            lambda: ["bitfield", k(), *steps],
            lambda: ["bitfield_ro", k(), *steps],
            lambda: ["get", k()],
        ]
    )()


def subsequences(d: Dealer) -> Command:
    """The longest common subsequence of strings that have much in common."""
    k = d.key
    letters = d.rng.choice(["ab", "abc", "ab\u00e9", "abcdefgh"])
    word = "".join(d.rng.choices(letters, k=d.rng.randint(0, 40)))
    options = d.maybe(["idx"], ["IDX"], ["WITHMATCHLEN"], ["MINMATCHLEN", d.small()], ["x"])
    return d.rng.choice(
        [
            lambda: ["set", k(), word],
            lambda: ["set", k(), word],
            lambda: ["lcs", k(), k(), *d.maybe(["LEN"])],
            lambda: ["lcs", k(), k(), *options],
            lambda: ["lcs", k(), k(), "IDX", *options],
            lambda: d.rng.choice([hashes, strings])(d),
        ]
    )()


def sorting(d: Dealer) -> Command:
    """SORT. Equal elements are ordered as in Redis only where Redis promises an order."""
    number, s = (lambda: d.pick("1", "2", "10", "-7", "2", "1.5")), d.small
    a_list, k = d.pick("l1", "l2"), d.pick("l1", "l2", "s1", "z1", d.key())
    order = [*d.maybe(["DESC"], ["asc"], ["LIMIT", s(), s()], ["LIMIT", "0", "x"], ["x"])]
    patterns = "w_*", "#", "h_*->f", "h_*->", "*", "w", "w_*_\u00e9"
    gets = d.maybe(*[["GET", pattern] for pattern in patterns])
    store = d.maybe(["STORE", d.pick("out", "l1")])
    return d.rng.choice(
        [
            lambda: ["rpush", a_list, *d.some(number, 9)],
            lambda: ["sadd", "s1", *d.some(number, 9)],
            lambda: ["zadd", "z1", *d.pairs(lambda: d.pick("1", "2", "-1.5"), number)],
            lambda: ["set", f"w_{number()}", d.pick("5", "-1", "1e2", "", " 3", "0x10")],
            lambda: ["set", f"w_{number()}_\u00e9", d.member()],
            lambda: ["hset", f"h_{number()}", "f", number()],
            lambda: ["del", d.pick("l1", "s1", "z1", "w_1", "h_2", "w_10")],
            lambda: ["sort", k, *order, *gets, *store],
            lambda: ["sort", k, *order, "ALPHA", *gets, *store],
            lambda: ["sort", k, "BY", d.pick("w_*", "h_*->f", "none_*"), *order, *gets, *store],
            lambda: ["sort", d.pick("l1", "l2", "z1"), "BY", "nosort", *order, *gets, *store],
            lambda: ["sort", "s1", "by", "nosort", *order, *gets, "STORE", "out"],
            lambda: ["sort_ro", k, *order, *gets, *store],
            lambda: ["lrange", d.pick("out", "l1"), "0", "-1"],
            lambda: lists(d),
        ]
    )()


def estimates(d: Dealer) -> Command:
    """HyperLogLog commands. Their bytes are never read, because Redis packs small ones."""
    k = d.key
    many = [str(d.rng.randint(0, 5000)) for _ in range(d.rng.randint(0, 200))]
    return d.rng.choice(
        [
            lambda: ["pfadd", k(), *d.some(d.member)],
            lambda: ["pfadd", k(), *many],
            lambda: ["pfcount", *d.some(k)],
            lambda: ["pfcount", *d.some(k)],
            lambda: ["pfmerge", k(), *d.some(k)],
            lambda: [d.pick("pfadd", "pfmerge", "pfcount"), k()],
            lambda: [*d.rng.choice([["set", k(), d.member()], ["sadd", k(), "x"], ["del", k()]])],
        ]
    )()


def places(d: Dealer) -> Command:
    """Geo commands, with places both close together and far apart."""
    k, member = (lambda: d.pick("a", "b")), (lambda: d.pick(*MEMBERS, "Rome", "Oslo"))
    far = d.rng.choice([(180, 85), (30, 30), (0.1, 0.1)])

    def point() -> list[str]:
        if d.rng.random() < 0.02:
            return [d.pick("181", "x", "5"), d.pick("86", "-85.06", "x")]
        longitude, latitude = (d.rng.uniform(-size, size) for size in far)
        return [f"{longitude:.{d.rng.randint(0, 9)}f}", f"{latitude:.{d.rng.randint(0, 9)}f}"]

    unit = d.pick("m", "km", "KM", "mi", "ft", "km", "mi", "x") if d.rng.random() < 0.5 else "km"

    def size() -> str:
        return d.pick("0", "1", "10", "500", "3000", "9000", "300.5", "100000", "-1", "x")

    shown = d.maybe(["WITHDIST"], ["withcoord"], ["WITHHASH"])
    order = [d.pick("ASC", "desc")] if d.rng.random() < 0.5 else []
    some = d.maybe(["COUNT", d.pick("1", "3", "100", "0")]) if order else d.maybe(["ANY"], ["x"])
    if d.rng.random() < 0.1:
        some = ["COUNT", "2", "ANY"]
    start = [["frommember", member()], ["FROMLONLAT", *point()]]
    shape = [["BYRADIUS", size(), unit], ["BYBOX", size(), size(), unit]]
    search = [*d.rng.choice(start), *d.rng.choice(shape), *order, *some]
    if d.rng.random() < 0.05:
        search += d.rng.choice(start + shape)
    store = d.maybe([d.pick("STORE", "storedist"), "out"])
    return d.rng.choice(
        [
            lambda: ["geoadd", k(), *[w for m in d.some(member, 9) for w in (*point(), m)]],
            lambda: ["geoadd", k(), *d.maybe(["NX"], ["xx"], ["CH"], ["x"]), *point(), member()],
            lambda: [d.pick("geopos", "geohash"), k(), *d.some(member)],
            lambda: ["geodist", k(), member(), member(), *d.maybe([unit], ["x"])],
            lambda: ["geosearch", k(), *search, *shown],
            lambda: ["geosearch", k(), *search, *shown],
            lambda: ["geosearchstore", "out", k(), *search, *d.maybe(["STOREDIST"], ["WITHDIST"])],
            lambda: ["georadius", k(), *point(), size(), unit, *order, *some, *shown, *store],
            lambda: ["georadius_ro", k(), *point(), size(), unit, *order, *some, *shown],
            lambda: ["georadiusbymember", k(), member(), size(), unit, *order, *some, *store],
            lambda: ["georadiusbymember_ro", k(), member(), size(), unit, *order, *shown, *store],
            lambda: ["zrange", "out", "0", "-1"],
            lambda: ["zrem", k(), *d.some(member)],
        ]
    )()


FAMILIES = [combined, bits, subsequences, sorting, estimates, places]
