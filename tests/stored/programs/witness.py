"""Handlers that store what they observe, so that a replay which differs leaves other data."""

import zlib

from pyraft_fast import raft


def note(node, seen):
    node.call("rpush", "seen", zlib.crc32(ascii(seen).encode()))


@raft.write_handler
def visit(node, key: raft.Key, seconds: float):
    node.data[key] = seen = [len(node.data), node.random.random(), node.ttl.get(key)]
    node.set_ttl(key, node.now() + seconds)
    note(node, seen)


@raft.write_handler
def census(node):
    note(node, sorted(node.data))


@raft.version(1)
@raft.write_handler
def run(node, source: str):
    names = {}
    exec(source, names)
    note(node, names["handler"](node))


@raft.read_handler
def contents(node):
    return ascii([*node.data.items()])


raise SystemExit(raft.make_default_node(handlers=[visit, census, run, contents]).run())
