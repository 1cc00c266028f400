"""Random commands on streams and their groups."""

from tests.unit.commands.random_commands import Command, Dealer

KEYS = ["s", "t", "u"]
NUMBERS = ["0", "1", "2", "5", "-1", "x", "100"]


class Streams(Dealer):
    """Generates stream ids, mostly valid ones close to those that exist."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.ms = 1

    def stream(self) -> str:
        return self.rng.choice([*KEYS, "s", "s", "none"])

    def entry(self) -> str:
        """An id for a new entry."""
        self.ms += self.rng.randint(0, 2)
        ms = self.ms - (self.rng.random() < 0.1)
        return f"{ms}" + self.pick("", "-*", "-*", "-1", "-2")

    def known(self) -> str:
        """An id that may exist."""
        if self.rng.random() < 0.05:
            return self.pick("0", "-", "+", "x", "1-", "-1", "1-1-1", "", "18446744073709551616")
        return f"{max(0, self.ms - self.rng.randint(0, 12))}" + self.pick(
            "-0", "-1", "-1", "-2", ""
        )

    def bound(self) -> str:
        return self.pick("", "", "(") + self.pick("-", "+", self.known(), self.known())

    def threshold(self) -> Command:
        count = self.pick("3", "10", "0", "20", "-1", "x")
        way = self.pick("", "=", "~")
        what = self.rng.choice([["MAXLEN"], ["maxlen"], ["MINID"]])
        limit = self.maybe(["LIMIT", self.pick("0", "150", "-1")]) if way == "~" else []
        value = count if what != ["MINID"] else self.known()
        return [*what, *([way] if way else []), value, *limit]

    def group(self) -> str:
        return self.pick("g", "g", "block")

    def consumer(self) -> str:
        return self.pick("ann", "bob", "STREAMS")

    def fields(self) -> Command:
        return [self.member() for _ in range(self.rng.choice([2, 2, 2, 4, 4, 3]))]


def entries(d: Streams) -> Command:
    k = d.stream
    return d.rng.choice(
        [
            lambda: ["xadd", k(), d.entry(), *d.fields()],
            lambda: ["xadd", k(), d.entry(), *d.fields()],
            lambda: ["xadd", k(), d.entry(), *d.fields()],
            lambda: ["xadd", k(), *d.maybe(["NOMKSTREAM"]), *d.threshold(), d.entry(), "a", "b"],
            lambda: ["xadd", k(), d.known(), "f", "v"],
            lambda: ["xadd", k(), d.pick("LIMIT", "0-0", "0-*"), d.pick("0", "1"), "9", "f", "v"],
            lambda: ["xlen", k()],
            lambda: ["xrange", k(), d.bound(), d.bound(), *d.maybe(["COUNT", d.count()], ["x"])],
            lambda: ["xrevrange", k(), d.bound(), d.bound(), *d.maybe(["COUNT", d.count()])],
            lambda: ["xrange", k(), "-", "+"],
            lambda: ["xdel", k(), *d.some(d.known)],
            lambda: ["xtrim", k(), *d.threshold()],
            lambda: ["xtrim", k(), d.pick("x", "LIMIT"), "1"],
            lambda: [
                "xsetid", k(), d.known(),
                *d.maybe(["ENTRIESADDED", d.count()], ["MAXDELETEDID", d.known()], ["x"]),
            ],
            lambda: [d.pick("type", "exists", "object", "copy"), k(), "v", "REPLACE"][:2],
            lambda: ["copy", k(), k(), "REPLACE"],
            lambda: ["del", k()] if d.rng.random() < 0.1 else ["set", "none", "x"],
        ]
    )()  # fmt: skip


def groups(d: Streams) -> Command:
    k, g, c, count = d.stream, d.group, d.consumer, d.maybe(["COUNT", d.count()])
    last, read = d.pick("$", "0", d.known()), d.maybe(["ENTRIESREAD", d.count()])
    idle = d.pick("0", "0", "100000", "x")
    claim = d.maybe(
        ["IDLE", d.pick("0", "5000")],
        ["TIME", "0"],
        ["RETRYCOUNT", d.count()],
        ["FORCE"],
        ["FORCE"],
        ["JUSTID"],
        ["LASTID", d.known()],
        ["y"],
    )
    return d.rng.choice(
        [
            lambda: ["xgroup", "create", k(), g(), last, *d.maybe(["MKSTREAM"]), *read],
            lambda: ["xgroup", "setid", k(), g(), last, *read],
            lambda: ["xgroup", d.pick("destroy", "x", "create"), k(), g()],
            lambda: ["xgroup", d.pick("createconsumer", "delconsumer", "setid"), k(), g(), c()],
            lambda: ["xack", k(), g(), *d.some(d.known)],
            lambda: ["xack", k(), g(), *d.some(d.known, 9)],
            lambda: ["xpending", k(), g()],
            lambda: [
                "xpending", k(), g(), *d.maybe(["IDLE", d.pick("0", "100000")]),
                d.bound(), d.bound(), d.pick("9", "9", d.count()), *d.maybe([c()]),
            ],
            lambda: ["xclaim", k(), g(), c(), idle, *d.some(d.known), *claim],
            lambda: ["xautoclaim", k(), g(), c(), idle, d.bound(), *count, *d.maybe(["JUSTID"])],
            lambda: ["xinfo", d.pick("stream", "groups", "groups", "x"), k()],
            lambda: ["xinfo", d.pick("consumers", "stream"), k(), d.pick("g", "block", "full")],
            lambda: ["xinfo", "stream", k(), "FULL", "COUNT", d.pick("0", "2", "-1", "x")],
            lambda: ["xinfo", "stream", k(), "FULL"],
        ]
    )()  # fmt: skip


def reads(d: Streams) -> Command:
    k, keys, count = d.stream, d.some(d.stream, 2), d.maybe(["COUNT", d.count()])
    options = [*count, *d.maybe(["BLOCK", d.pick("1", "1", "-1", "x")])]
    group = ["GROUP", d.group(), d.consumer()]
    odd = d.maybe(group, ["NOACK"], ["x"])
    return d.rng.choice(
        [
            lambda: ["xreadgroup", *group, *options, "STREAMS", *keys, *[">"] * len(keys)],
            lambda: ["xreadgroup", *group, *options, "STREAMS", *keys, *[">"] * len(keys)],
            lambda: ["xreadgroup", *group, "COUNT", "1", *d.maybe(["NOACK"]), "STREAMS", k(), ">"],
            lambda: ["xreadgroup", *group, *count, "STREAMS", k(), d.pick("0", "$", d.known())],
            lambda: ["xreadgroup", *odd, "STREAMS", k(), "t", "5", *d.maybe([">"])],
            lambda: ["xread", *options, "STREAMS", *keys, *[d.known() for _ in keys]],
            lambda: ["xread", *odd, "STREAMS", k(), d.pick("0", ">", "$", "+")],
            lambda: ["xread", "STREAMS", "s", *d.maybe(["t"]), "0", *d.maybe(["0"])],
        ]
    )()
