"""The program of simulated groups. Its handlers reach the data in all ways that a move must see."""

import functools

from pyraft_fast._commands.data import strings
from pyraft_fast._commands.handlers.signatures import Key, read_handler, write_handler
from pyraft_fast.errors import CommandError

BEADS = [bead for number in range(6) for bead in (f"bead{number}", 2**100 + number)]


@write_handler
def relay(node, key: Key, *words: str):
    reply = node.call(*words)
    return int(reply) if isinstance(reply, float) else reply


def borrow(node, words):
    """BORROW key command ...: runs the function of a built-in command."""
    return node.worker.get_handler(words[2])[0](node, words[2:])


@write_handler
def stock(node, key: Key, *items: str):
    node.data[key] = dict.fromkeys(items, (None, 1.5, b"\xff")) | {"marks": {7: []}}
    return len(items)


@functools.wraps(strings.do_getdel)
def mark(node, words):
    """Changes a record in place, and keeps its count in a key that the call does not name."""
    key = words[1]
    marks = node.data[key]["marks"][7]
    marks.append(None)
    node.data[f"{{{key}}}:count"] = len(marks)
    return len(marks)


@write_handler
def thread(node, key: Key):
    """Stores a list of which every other element is too long for the log."""
    node.data[key] = list(BEADS)
    return len(BEADS)


@write_handler
def spoil(node, key: Key):
    """Ruins a key and then fails, so neither clients nor a move may see any of it."""
    value = node.data.get(key)
    if isinstance(value, (dict, list)):
        value.clear()
    node.call("del", key)
    node.call("rpush", key, "spoilt")
    raise CommandError("regretted")


@read_handler
def marks(node, key: Key):
    return node.data.get(f"{{{key}}}:count")


HANDLERS = {"relay": relay, "stock": stock, "marks": marks, "thread": thread, "spoil": spoil}
HANDLERS["borrow"] = [borrow, "we", 3, 0]
HANDLERS["getdel"] = [mark, "we", 1, 1]  # it looks like the built-in command, which has one key
