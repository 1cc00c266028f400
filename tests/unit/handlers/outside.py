"""The ways to run code outside a write, and thresholds that give a thread each kind of copy."""

from concurrent.futures import ThreadPoolExecutor

from tests.unit.handlers.running import read

SIZES = {
    "whole": {},
    "shallow": {"read_copy_values_max": 1},
    "unfilled": {"read_copy_values_max": 1, "shallow_copy_entries_max": 1, "plain_list_max": 2},
}


def in_thread(node, function):
    """Run a function as a program's thread does while the node is serving."""
    node.store.tracker.reserve(lambda: False)
    try:
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(function).result()
    finally:
        node.store.tracker.reserve(None)


def in_callback(node, function):
    """The same for a callback that the program has left on the serving thread's loop."""
    node.store.tracker.reserve(lambda: True)
    try:
        return function()
    finally:
        node.store.tracker.reserve(None)


def in_read(node, function):
    return read(node, lambda node, words: function())
