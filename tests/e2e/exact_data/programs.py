"""Generated handlers on nested records, and a node of plain Python that runs them too."""

import runpy
from datetime import UTC, datetime
from decimal import Decimal
from types import SimpleNamespace
from uuid import UUID

from tests.support.samples import IS_LONG

TAG = "{shop}"
FIELD_COUNTS = (1, 2, 8, 9, 16, 17, 64, 65, 128, 129, 1000)
# Too many to be checked at once, or imported in one piece. The quick run lowers the second size.
LARGE_FIELD_COUNT = 12_000 if IS_LONG else 1100
SCALARS = (None, True, False, 0, -7, 2**63, 1.5, 2.0, "", "7", "é🙂", b"7", b"\xff\0")
SCALARS += (Decimal("1.50"), datetime(2027, 1, 2, tzinfo=UTC), UUID(int=7), -(10**30))
HEAD = '''
import datetime
from decimal import Decimal
from uuid import UUID

from pyraft_fast import raft

def part(record, number):
    return record[f"f{number % len(record)}"]

@raft.write_handler
def create(node, key: raft.Key, fields: int):
    node.data[key] = {f"f{number}": {"items": []} for number in range(fields)}

@raft.write_handler
def share(node, a: raft.Key, b: raft.Key, n: int):
    part(node.data[a], n)["items"] = part(node.data[b], n + 1)["items"]

@raft.write_handler
def add_item(node, a: raft.Key, n: int):
    part(node.data[a], n)["items"].append(n)

@raft.write_handler
def crowd_out(node, key: raft.Key):
    """Makes the node pack its other collections."""
    for number in range(5000):
        node.data[f"{key}:{number}"] = [number]
    for number in range(5000):
        del node.data[f"{key}:{number}"]

@raft.write_handler
def differ(node, key: raft.Key, n: int, odd: str):
    part(node.data[key], n)["items"] = [node.nid == odd]

@raft.write_handler
def forward(node, key: raft.Key, *words: bytes):
    return node.call(*words)

@raft.read_handler
def show(node, *keys: raft.Key):
    return [ascii(node.data[key]) for key in keys]

HANDLERS = [create, share, add_item, crowd_out, differ, forward, show]
'''
HANDLER = """
@raft.write_handler
def step{number}(node, a: raft.Key, b: raft.Key, queue: raft.Key, n: int):
    id = node.random.getrandbits(128)
    new = f"{{queue}}:{{id:032x}}"
    {body}
    return str(id)

HANDLERS.append(step{number})
"""
PUSH = "node.data.setdefault(queue, []).append(RECORD); "
STATEMENTS = (
    "node.data[new] = VALUE",
    "node.data[new] = {'cents': n, 'paid': False}",
    "part(node.data[a], n)['note'] = VALUE",
    "part(node.data[a], n)['items'].append(VALUE)",
    "part(node.data[a], n)['items'] = part(node.data[b], n + 1)['items']",
    "node.data[new] = part(node.data[a], n)",
    "node.data.setdefault(queue, []).append(part(node.data[b], n))",
    PUSH + "node.data[new] = node.call('lpop', queue)",
    PUSH + "node.data[new] = node.call('lrange', queue, -2, -1)",
    "node.data[new] = node.call('hget', a, 'f0')",
    "node.call('copy', a, new, 'replace')",
    "node.call('restore', new, 0, node.call('dump', b), 'replace')",
)
STEPS = 2 * len(STATEMENTS)


def draw_value(rng, depth):
    return rng.choice(SCALARS) if depth == 0 or rng.random() < 0.5 else draw_record(rng, depth)


def draw_record(rng, depth):
    items = [draw_value(rng, depth - 1) for _ in range(rng.randrange(4))]
    names = rng.sample(["id", "name", 7, b"raw", (1, "a")], len(items))
    return rng.choice([items, tuple(items), dict(zip(names, items, strict=True))])


def draw_program(rng):
    """Its handlers `step0`, `step1` and so on end with each statement in turn."""
    handlers = []
    for number in range(STEPS):
        lines = [*rng.sample(STATEMENTS, rng.randrange(3)), STATEMENTS[number % len(STATEMENTS)]]
        body = "\n    ".join(lines).replace("VALUE", ascii(draw_value(rng, 2)))
        body = body.replace("RECORD", ascii(draw_record(rng, 3)))
        handlers.append(HANDLER.format(number=number, body=body))
    return HEAD + "".join(handlers)


def unshared(value):
    """Unlike `copy.deepcopy`, this makes two copies of a part that is in two places."""
    if isinstance(value, dict):
        return {key: unshared(item) for key, item in value.items()}
    return type(value)(map(unshared, value)) if isinstance(value, (list, tuple)) else value


class PlainNode:
    """The reference: a dict, in which nothing is shared once a handler has returned."""

    def __init__(self, path):
        self.program = runpy.run_path(str(path))
        self.data = {}
        self.ids = set()

    def run(self, name, arguments, drawn):
        """`drawn` is the id that the real node has answered with, if any."""
        if drawn is not None:
            assert drawn not in self.ids, "an id was drawn twice"
            self.ids.add(drawn)
        self.random = SimpleNamespace(getrandbits=lambda bits: int(drawn))
        before = set(self.data)
        self.program[name](self, *arguments)
        for key in (self.data.keys() - before) | (self.data.keys() & set(arguments)):
            self.data[key] = unshared(self.data[key])

    def call(self, name, key, *rest):
        value = unshared(self.data.get(key))
        if name == "lpop":
            del self.data[key][0]
            if not self.data[key]:
                del self.data[key]
            return value[0]
        if name == "lrange":
            return value[rest[0] :]
        if name == "hget":
            return value[rest[0]]
        if name == "copy":
            self.data[rest[0]] = value
        elif name == "restore":
            self.data[key] = rest[1]
        return value
