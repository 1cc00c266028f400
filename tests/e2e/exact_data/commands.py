"""Random commands on collections around each size at which a node stores them differently."""

import redis

from tests.e2e.exact_data.programs import TAG

SIZES = (8, 16, 64, 128, 256, 512, 1024)
LONG_SIZES = (4096, 10_000, 20_000, 65_536)
TEXT_BYTES = (32, 256, 4096, 16_384, 65_536)
FILLED_AT_ONCE = 2000  # Lua unpacks fewer than 8,000 arguments
SCRIPT = "return redis.call(unpack(ARGV))"
ROUTES = ("plain", "multi", "lua", "node.call")
READS = {
    b"string": ["get"],
    b"list": ["lrange", 0, -1],
    b"hash": ["hgetall"],
    b"set": ["smembers"],
    b"zset": ["zrange", 0, -1, "withscores"],
    b"stream": ["xrange", "-", "+"],
}
FAR_MS = 4_000_000_000_000


def send(client, route, commands):
    """Returns the replies. Errors count by their occurrence, since a script adds to their text."""
    pipeline = client.pipeline(transaction=route == "multi")
    for words in commands:
        prefix = {"lua": ["eval", SCRIPT, 1, words[1]], "node.call": ["forward", words[1]]}
        pipeline.execute_command(*prefix.get(route, ()), *words)
    replies = pipeline.execute(raise_on_error=False)
    return ["error" if isinstance(reply, redis.ResponseError) else reply for reply in replies]


def content_of(client, key):
    """The type, value and deadline of a key."""
    kind = client.execute_command("type", key)
    name, *rest = READS[kind]
    value = client.execute_command(name, key, *rest)
    if kind == b"hash":
        value = dict(zip(value[::2], value[1::2], strict=True))
    elif kind == b"set":
        value = sorted(value)
    return kind, value, client.execute_command("pexpiretime", key)


class Collection:
    """Draws the commands for one key, which starts with about `size` elements."""

    def __init__(self, rng, kind, size):
        self.rng, self.kind = rng, kind
        self.key = f"{TAG}:redis:{kind}:{size}"
        self.size = size + rng.choice((-1, 0, 1))
        self.last_id = 0

    def name(self):
        return f"e{self.rng.randrange(self.size + 4)}"

    def text(self):
        size = self.rng.choice(TEXT_BYTES) + self.rng.choice((-1, 0, 1))
        return self.rng.choice([self.name(), self.name(), "7", "", "é🙂", self.rng.randbytes(size)])

    def entry(self, text):
        self.last_id += 1
        return ["xadd", self.key, f"{self.last_id}-0", "field", text]

    def filling(self):
        if self.kind == "string":
            return [["set", self.key, self.rng.randbytes(self.size)]]
        if self.kind == "stream":
            return [self.entry(number) for number in range(self.size)]
        verb = {"list": "rpush", "hash": "hset", "set": "sadd", "zset": "zadd"}[self.kind]
        commands = []
        for number in range(self.size):
            if number % FILLED_AT_ONCE == 0:
                commands.append([verb, self.key])
            name = f"e{number}"
            commands[-1] += {"hash": [name, number], "zset": [number, name]}.get(self.kind, [name])
        return commands

    def changes(self):
        """A run of one command. A long run crosses the ends of the blocks in a collection."""
        draw = self.rng.choice([*self._choices() * 3, self._copy, self._expire])
        count = self.rng.choice([1, 2, 3, min(300, self.size // 2)])
        return [draw() for _ in range(1 if draw == self._copy else count)]

    def _copy(self):
        return ["copy", self.key, f"{TAG}:redis:copy", "replace"]

    def _expire(self):
        return ["pexpireat", self.key, FAR_MS + self.rng.randrange(1000)]

    def _choices(self):
        key, name, text = self.key, self.name, self.text

        def place():
            return self.rng.randrange(self.size + 2)

        return {
            "string": [
                lambda: ["append", key, name()],
                lambda: ["setrange", key, place(), text()],
                lambda: ["setbit", key, 8 * place(), 1],
            ],
            "list": [
                lambda: ["rpop", key],
                lambda: ["lpop", key],
                lambda: ["rpush", key, name()],
                lambda: ["lpush", key, text()],
                lambda: ["lset", key, place(), text()],
                lambda: ["lrem", key, 1, name()],
                lambda: ["linsert", key, "after", name(), name()],
                lambda: ["rpoplpush", key, key],
                lambda: ["ltrim", key, 0, -2],
            ],
            "hash": [
                lambda: ["hset", key, name(), text()],
                lambda: ["hdel", key, name()],
                lambda: ["hincrby", key, name(), place()],
                lambda: ["hmget", key, name(), name()],
            ],
            "set": [lambda: ["sadd", key, name(), text()], lambda: ["srem", key, name()]],
            "zset": [
                lambda: ["zadd", key, place() / 2, text()],
                lambda: ["zincrby", key, place(), name()],
                lambda: ["zrem", key, name()],
                lambda: ["zpopmax", key],
            ],
            "stream": [
                lambda: self.entry(text()),
                lambda: ["xdel", key, f"{place()}-0"],
                lambda: ["xtrim", key, "maxlen", self.size],
            ],
        }[self.kind]


def collections_of(rng, is_long):
    kinds = [kind.decode() for kind in READS]
    sizes = SIZES + LONG_SIZES if is_long else rng.sample(SIZES, 2)
    return [Collection(rng, kind, size) for kind in kinds for size in sizes]
