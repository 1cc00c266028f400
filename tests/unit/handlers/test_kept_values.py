"""A write handler is refused if it uses something of the data that has outlasted a call."""

import importlib
import sys

import pytest

from pyraft_fast._commands.sources.determinism import mistakes_in
from pyraft_fast.errors import StartError

HEAD = """
import functools, heapq, logging, re
from pyraft_fast import raft
log = logging.getLogger(__name__)
node = raft.RaftNode("1", "127.0.0.1:5010")
KEPT = {}
"""
# The refusal must name the line with the comment.
REFUSED = {
    "in a global dict": """
def handler(node, words):
    if words[1] not in KEPT:
        KEPT[words[1]] = node.data.setdefault(words[1], [])  # here
    KEPT[words[1]].append(words[2])
""",
    "by way of a local variable": """
def handler(node, words):
    cart = KEPT.get(words[1])
    if cart is None:
        cart = node.data[words[1]]
        KEPT[words[1]] = cart  # here
    cart["pens"] = 1
""",
    "new, and stored in both places": """
def handler(node, words):
    cart = KEPT.get(words[1])
    if cart is None:
        cart = node.data[words[1]] = []  # here
        KEPT[words[1]] = cart
    cart.append(1)
""",
    "with setdefault": """
def handler(n, words):
    KEPT.setdefault("jobs", n.data["jobs"]).append(1)  # here
""",
    "in the node": """
def handler(node, words):
    if not hasattr(node, "jobs"):
        node.jobs = node.data["jobs"]  # here
    heapq.heappush(node.jobs, 1)
""",
    "in a class": """
class State:
    jobs = None
def add(jobs, job):
    jobs.append(job)
def handler(node, words):
    if State.jobs is None:
        State.jobs = node.data["jobs"]  # here
    add(State.jobs, 1)
""",
    "in the handler's object": """
class Queue:
    def __init__(self, node):
        self.jobs = node.data["jobs"] = []  # here
    def push(self, node, words):
        self.jobs.append(1)
handler = Queue(node).push
""",
    "in a dict that all objects share": """
class Carts:
    known = {}
    def of(self, node, user):
        if user not in self.known:
            self.known[user] = node.data[user]  # here
        return self.known[user]
def handler(node, words):
    Carts().of(node, words[1]).append(1)
""",
    "inside an object": """
class Cart:
    def __init__(self, items):
        self.items = items
def handler(node, words):
    if words[1] not in KEPT:
        KEPT[words[1]] = Cart(node.data[words[1]])  # here
    KEPT[words[1]].items.append(1)
""",
    "in a default": """
def handler(node, words, kept={}):
    kept.setdefault("jobs", node.data["jobs"]).clear()  # here
""",
    "by a cache": """
@functools.cache
def jobs(node):
    return node.data.setdefault("jobs", [])  # here
def handler(node, words):
    jobs(node).append(1)
""",
    "by a cache, through a helper": """
def fetch(key):
    return node.data[key]
@functools.lru_cache(maxsize=8)
def limit():
    return int(fetch("limit"))  # here
def handler(node, words):
    return limit()
""",
    "by a cached property": """
class Shop:
    @functools.cached_property
    def jobs(self):
        return node.data["jobs"]  # here
SHOP = Shop()
def handler(node, words):
    SHOP.jobs.append(1)
""",
    "by another handler": """
def begin(node, words):
    KEPT["open"] = node.data[words[1]]  # here
def handler(node, words):
    del KEPT["open"][0]
""",
    "and only read": """
def handler(node, words):
    if "rates" not in KEPT:
        KEPT["rates"] = node.data["rates"]  # here
    node.data["tax"] = KEPT["rates"]["eu"]
""",
    "before the start, in the node": """
def handler(node, words):
    node.jobs.append(1)
node.jobs = node.data["jobs"] = []  # here
""",
    "before the start, in two steps": """
def handler(node, words):
    node.jobs += [1]
def main():
    node.jobs = []
    node.data["jobs"] = node.jobs  # here
""",
    "before the start, in a global": """
def handler(node, words):
    KEPT[words[1]] = 1
node.data["all"] = KEPT  # here
""",
    "before the start, in a closure": """
def make(node):
    jobs = node.data.setdefault("jobs", [])  # here
    def handler(node, words):
        jobs.append(1)
    return handler
handler = make(node)
""",
}
ALLOWED = {
    "a constant as initial data": """
RATES = node.data["rates"] = {"eu": 20}
node.limits = node.data["limits"] = [1, 2]
def handler(node, words):
    node.data["rates"]["us"] = RATES["eu"] + node.limits[0]
""",
    "a copy of a default": """
EMPTY = node.data["empty"] = {"items": 0}
def handler(node, words):
    cart = EMPTY
    cart = dict(cart)
    cart["items"] = 1
    node.data[words[1]] = cart
""",
    "the data themselves": """
DATA = node.data
class Shop:
    def __init__(self, node):
        self.data = node.data
    def add(self, node, words):
        self.data["jobs"].append(DATA["job"])
        DATA["count"] += 1
        return DATA["count"]
handler = Shop(node).add
""",
    "the data under other names": """
class Shop:
    def __init__(self, server, values):
        self.server = server
        self.values = values
    def add(self, node, words):
        self.server.data["count"] += 1
        self.values["count"] += 1
        return self.values["count"], self.server.data["count"]
handler = Shop(node, node.data).add
""",
    "metrics": """
def handler(node, words):
    size = node.data["size"]
    if size > KEPT["largest"]:
        KEPT["largest"] = size
    KEPT["last"] = node.data[words[1]]
    KEPT["times"].append(1)
    log.info("after %s", KEPT["last"])
""",
    "a list of recent values": """
RECENT = []
def handler(node, words):
    RECENT.append(node.data[words[1]])
    del RECENT[:-10]
""",
    "caches of pure functions": """
@functools.cache
def pattern(text):
    return re.compile(text.strip())
def handler(node, words):
    text = node.data["rule"]
    if text not in KEPT:
        KEPT[text] = re.compile(text)
    return bool(KEPT[text].match(words[1]) or pattern(text).match(words[1]))
""",
    "a computed value in a cache and in the data": """
def handler(node, words):
    if words[1] not in KEPT:
        KEPT[words[1]] = len(words[1])
    node.data[words[1]] = KEPT[words[1]]
""",
    "an object for one call": """
class Cart:
    def __init__(self, node, user):
        self.node = node
        self.items = node.data[user]
    @functools.cached_property
    def totals(self):
        return self.node.data["totals"]
    def add(self, item):
        self.items.append(item)
        self.totals[item] += 1
        return self.totals[item]
def handler(node, words):
    return Cart(node, words[1]).add(words[2])
""",
    "an attribute that each call fetches anew": """
class Shop:
    def load(self, node):
        self.jobs = node.data["jobs"]
    def push(self):
        self.jobs.append(1)
    def add(self, node, words):
        self.load(node)
        self.push()
        return len(self.jobs)
handler = Shop().add
""",
    "a cache that each call empties": """
@functools.cache
def jobs():
    return node.data["jobs"]
def handler(node, words):
    jobs.cache_clear()
    KEPT.clear()
    if "cart" not in KEPT:
        KEPT["cart"] = node.data["cart"]
    KEPT["cart"].append(jobs().pop())
""",
    "a helper for both": """
def count(counts, name):
    counts[name] = counts.get(name, 0) + 1
    return counts[name]
def handler(node, words):
    count(KEPT, "calls")
    return count(node.data["counts"], words[1])
""",
    "the nodes of a tree": """
def grow(node, depth):
    node.size += 1
    return node.size if depth == 0 else grow(node, depth - 1)
class Branch:
    def __init__(self):
        self.size = 0
def handler(node, words):
    node.data["size"] = grow(Branch(), 3)
""",
}


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that imports a program."""
    monkeypatch.syspath_prepend(tmp_path)

    def load(text):
        (tmp_path / "keeping.py").write_text(HEAD + text)
        importlib.invalidate_caches()
        return importlib.import_module("keeping")

    yield load
    del sys.modules["keeping"]


@pytest.mark.parametrize("text", REFUSED.values(), ids=REFUSED)
def test_a_kept_value_is_refused_at_the_line_that_keeps_it(load, text):
    line = (HEAD + text).partition("# here")[0].count("\n") + 1
    (found,) = mistakes_in(load(text).handler)
    assert found.startswith("uses a value from node.data that is kept between calls")
    assert f"keeping.py, line {line}: " in found
    assert "fetch it from node.data in each call." in found


@pytest.mark.parametrize("text", ALLOWED.values(), ids=ALLOWED)
def test_code_that_resembles_a_kept_value_is_allowed(load, text):
    assert mistakes_in(load(text).handler) == ()


def test_a_program_that_keeps_its_initial_data_does_not_start(load, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    program = load(REFUSED["before the start, in the node"])
    program.node.worker.handler["push"] = [program.handler, "we", 0, 0]
    with pytest.raises(StartError, match=r"'push' uses a value from node\.data"):
        program.node.start()
