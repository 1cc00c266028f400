"""A program with handlers of every kind, a machine, first data and a thread of its own."""

import contextlib
import enum
import functools
import threading

from examples.limiter_and_queue import allow, backlog, claim, delay
from pyraft_fast import raft
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._tools.bench.quota_node import Quota, charge
from pyraft_fast.worker.waiting import Wait, may_wait

# Each of these uses a key, or all of them.
USES = {
    "assign": lambda node, key: node.data.update({key: ["x"]}),
    "set": lambda node, key: node.data.set(key, ["x"], keep_expiry=True),
    "append": lambda node, key: node.data[key].append("x"),
    "setdefault": lambda node, key: node.data.setdefault(key, []).append("x"),
    "get": lambda node, key: node.data.get(key),
    "in": lambda node, key: key in node.data,
    "pop": lambda node, key: node.data.pop(key, None),
    "del": lambda node, key: node.data.__delitem__(key),
    "set_ttl": lambda node, key: node.set_ttl(key, node.now() + 500),
    "clear_ttl": lambda node, key: node.clear_ttl(key),
    "ttl": lambda node, key: node.ttl.get(key),
    "call": lambda node, key: node.call("rpush", key, "x"),
    "call a read": lambda node, key: node.call("llen", key),
    "request": lambda node, key: node.request("llen", key),
    "request a handler": lambda node, key: node.request("show", key),
    "function": lambda node, key: node.get_handler_func("rpush")(node, ["rpush", key, "x"]),
    "read function": lambda node, key: node.get_handler_func("llen")(node, ["llen", key]),
    "kept function": lambda node, key: SPECS["rpush"].function(node, ["rpush", key, "x"]),
    "enum": lambda node, key: node.data[enum.Enum("Name", {"KEY": key}, type=str).KEY],
}
WALKS = {
    "iterate": lambda node, key: list(node.data),
    "items": lambda node, key: node.data.items(),
    "len": lambda node, key: len(node.data),
    "clear": lambda node, key: node.data.clear(),
    "popitem": lambda node, key: node.data.popitem(),
    "deadlines": lambda node, key: list(node.ttl),
    "flush": lambda node, key: node.call("flushall"),
}


@raft.callers_database
@raft.write_handler
def use(node, key: raft.Key, how: str, other: str):
    for _ in range(2):  # neither a call nor a caught error may switch the checks off
        node.call("llen", key)
        with contextlib.suppress(raft.RaftException):
            node.call("llen", "elsewhere")
    (USES | WALKS)[how](node, other)
    return True


@raft.callers_database
@raft.read_handler
def show(node, key: raft.Key):
    return repr(node.data.get(key))


def record_of(size):
    return {number: (None, 1.5, b"\xff", [True, {2: "é"}]) for number in range(size)}


@raft.write_handler
def keep(node, size: int, key: raft.Key):
    node.data[key] = record_of(size)
    for seconds in range(1000, 500, -1):  # this rebuilds the heap of all keys' deadlines
        node.set_ttl(key, node.now() + seconds)


@raft.read_handler
def nothing_to_take(node, queue: raft.Key):
    return NotImplemented if node.data.get(queue) else Wait([queue], 30, takes=True)


@may_wait
@raft.idle(nothing_to_take)
@raft.write_handler
def take(node, queue: raft.Key):
    return node.call("lpop", queue) or Wait([queue], 30, takes=True)


@raft.callers_database
@may_wait
@raft.read_handler
def wait_for(node, key: raft.Key, other: str):
    return Wait([other], 30)


@functools.wraps(SPECS["getset"].function)
def counted_getset(node, words):
    """Counts its calls in the key that the value names."""
    node.data[words[2]] = node.data.get(words[2], 0) + 1
    return SPECS["getset"].function(node, words)


if __name__ == "__main__":
    threading.Thread(target=threading.Event().wait, daemon=True).start()
    handlers = [allow, backlog, claim, delay, use, show, keep, take, wait_for]
    node = raft.make_default_node(machines=[Quota], handlers=handlers)
    node.worker.handler["charge"] = [charge, "we", 2, 2]
    node.worker.handler["getset"] = [counted_getset, "we", 2, 2]
    node.data["greeting"] = "hello"
    node.start()
    node.join()
