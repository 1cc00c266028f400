"""A write handler is refused for the usual mistakes, and for nothing that only resembles them."""

import importlib
import sys
from textwrap import indent

import pytest

from pyraft_fast._commands.sources.determinism import mistakes_in, mistakes_in_read
from pyraft_fast.errors import RaftException
from pyraft_fast.testing import Cluster

PROGRAM = """
import bisect, contextlib, functools, heapq, itertools, logging, os, random, secrets, sys
import builtins, collections, time, uuid
from collections import deque
import datetime as dates
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from random import choice, shuffle
from time import perf_counter
from uuid import UUID, uuid4
from typing import cast
from unittest.mock import MagicMock
import {helpers} as helpers

log = logging.getLogger(__name__)
now = time.time
count = 0
IDS = itertools.count()
SHARED = random.Random(7)
SYSTEM = random.SystemRandom()
STATISTICS, TIMES = {{}}, []
push = list.append
ENDS = {{"left": deque.popleft}}

def add_to(jobs, add=list.append):
    add(jobs, 1)

class Stack(list):
    def __init__(self):
        super().__init__()

def stamp():
    return time.strftime("%H:%M")

def say(text, at):
    print(at, text)

def keep(node, value):
    node.data["k"] = value

def due(seconds, now=None):
    if now is None:
        now = time.time()
    return now + seconds

@functools.cache
def table():
    return [1, 2]

@dataclass
class Order:
    item: str
    id: UUID = field(default_factory=uuid4)
    made: datetime = field(default_factory=lambda: datetime.now(UTC))

class Timer:
    def __init__(self):
        self.began = time.time()
    def report(self):
        log.info("took %f", time.time() - self.began)
    def get(self):
        return time.time()
    @property
    def age(self):
        return time.time() - self.began

class Meter:
    def __init__(self):
        self.times = []
    def note(self):
        self.times.append(time.time())
        self.last = time.time()
    def info(self, text):
        global count
        count += 1
    def is_idle(self):
        if time.time() - self.last > 60:
            self.times.clear()

METER = Meter()

class Clock:
    def read(self):
        return self.source()
    def source(self):
        return time.time()

class FixedClock(Clock):
    def source(self):
        return 7

CLOCK = Clock()
FIXED = FixedClock()
STEPS = {{"stamp": stamp}}

class Audit:
    def __init__(self):
        self.flushed = 0
    def log(self, node, at):
        node.data.setdefault("audit", []).append(at)
    def warn(self, node, text):
        node.call("rpush", "audit", f"{{time.time()}} {{text}}")
    def info(self, node, text):
        if time.time() - self.flushed > 1:
            sys.stderr.flush()
            return
        print(node.nid, len(node.data), stamp(), text)

audit = Audit()
utc_now = functools.partial(datetime.now, UTC)
hour_of = functools.partial(time.strftime, "%H")
greet = functools.partial(say, "hello")

class Entity:
    def __init__(self):
        self.key = uuid4()

class User(Entity):
    def __init__(self, name):
        super().__init__()
        self.name = name

@dataclass(kw_only=True)
class Record:
    id: UUID = field(default_factory=uuid4)

@dataclass
class Invoice(Record):
    cents: int

@dataclass
class Numbered(Record):
    id: int = 0

def retry(action, on_error=None):
    return action()

def in_seconds(seconds, clock=time.time):
    return clock() + seconds

class Ids:
    last = 0
    @classmethod
    def take(cls):
        cls.last += 1
        return cls.last

class Tally:
    def __init__(self):
        self.total = 0
    def add(self, number):
        self.total += number
        return self.total

TALLY = Tally()

tracer = MagicMock()

@contextlib.contextmanager
def request():
    yield uuid4().hex

class Stamping:
    def __init__(self, node, at):
        self.node, self.at = node, at
    def __exit__(self, *error):
        keep(self.node, self.at)

def rarely(text):
    at = time.time()
    if at - STATISTICS["said"] < 60:
        return
    STATISTICS["said"] = at
    if text:
        log.warning(text)

def tidy(node):
    if time.time() < node.data["due"]:
        return
    del node.data["k"]

def fields(**extra):
    extra["at"] = time.time()
    return extra

def timed(function):
    @functools.wraps(function)
    def run(node, words):
        began = time.time()
        try:
            return function(node, words)
        finally:
            log.debug("%s took %f", words[0], time.time() - began)
    return run

@timed
def handler(node, words):
{body}
"""
HELPERS = """
import secrets
rate = 1
def token():
    return secrets.token_hex()
def double(number):
    return 2 * number
"""
CLOCK, RANDOM, ID = "reads the clock", "draws a random value", "makes a random id"
SECRET, VARIABLE = "makes a secret", "changes a variable"
EXACT, UNBOUND = "tests the exact type", "changes a list through its class"
REFUSED_IN_READS = {
    "list.append(node.data['jobs'], 1)": UNBOUND,
    "return [*map(list.pop, node.data.values())]": UNBOUND,
    "list.__setitem__(words, 0, 1)": UNBOUND,
    "functools.reduce(list.__iadd__, node.data.values())": UNBOUND,
    "builtins.list.sort(words)": UNBOUND,
    "list.__init__(words)": UNBOUND,
    "deque.append(words, 1)": UNBOUND,
    "collections.deque.rotate(words)": UNBOUND,
    "push(words, 1)": UNBOUND,
    "return ENDS[words[1]](words)": UNBOUND,
    "add_to(words)": UNBOUND,
    "jobs = node.data['jobs']\njobs.__class__.clear(jobs)": UNBOUND,
    "return type(node.data['jobs']) is list": EXACT,
    "value = node.data.get(words[1])\nreturn list != type(value)": EXACT,
    "return [type(part) in (dict, list) for part in node.data['k'].values()]": EXACT,
    "return type(node.data['k']['tags']) == type([])": EXACT,
}
REFUSED = REFUSED_IN_READS | {
    "node.data['k'] = time.time()": CLOCK,
    "return now()": CLOCK,
    "node.call('set', 'k', datetime.now(UTC).isoformat())": CLOCK,
    "node.data['k'] = str(dates.date.today())": CLOCK,
    "node.set_ttl('k', time.time() + 60)": CLOCK,
    "at = time.time()\nlog.info(at)\nnode.data['k'] = [int(at)]": CLOCK,
    "if time.time() > 5:\n    del node.data['k']": CLOCK,
    "if (at := time.time()) > 5:\n    print(at)\nreturn at": CLOCK,
    "node.data['k'] = stamp()": CLOCK,
    "node.data['k'] = STEPS[words[1]]()": CLOCK,
    "keep(node, time.time_ns())": CLOCK,
    "node.data['k'] = due(5)": CLOCK,
    "node.data['k'] = CLOCK.read()": CLOCK,
    "timer = Timer()\nreturn timer.age": CLOCK,
    "jobs = node.data['k']\njobs.append(time.time())": CLOCK,
    "heapq.heappush(node.data['k'], [time.time(), 1])": CLOCK,
    "log.info(node.call('set', 'k', time.time()))": CLOCK,
    "STATISTICS['at'] = time.time()\nreturn STATISTICS['at']": CLOCK,
    "TIMES.append(time.time())\nnode.data['k'] = TIMES[-1]": CLOCK,
    "METER.note()\nnode.data['k'] = METER.times[-1]": CLOCK,
    "node.data['k'].append(time.time())": CLOCK,
    "order = {}\norder['at'] = time.time()\nnode.data['k'] = order": CLOCK,
    "return vars(Order('pen', UUID(int=1)))": CLOCK,
    "from time import time as clock\nreturn clock()": CLOCK,
    "audit.log(node, time.time())": CLOCK,
    "audit.warn(node, 'late')": CLOCK,
    "node.data['k'] = time.monotonic() + 30": CLOCK,
    "lock = {}\nlock['until'] = time.monotonic() + 30\nnode.data['k'] = lock": CLOCK,
    "node.call('zadd', 'k', time.monotonic(), 'a')": CLOCK,
    "heapq.heappush(node.data['k'], time.monotonic())": CLOCK,
    "node.data['k'] = utc_now()": CLOCK,
    "return hour_of()": CLOCK,
    "node.data['k'] = STEPS.get(words[1])()": CLOCK,
    "step = STEPS.get(words[1], table)\nreturn step()": CLOCK,
    "for step in (table, stamp):\n    node.data['k'] = step()": CLOCK,
    "retry(table)\nretry(lambda: keep(node, time.time()))": CLOCK,
    "node.data['k'] = retry(time.time)": CLOCK,
    "node.data['k'] = in_seconds(5)": CLOCK,
    "late = 0\nif time.time() > 5:\n    late = 1\nreturn late": CLOCK,
    "tidy(node)": CLOCK,
    "node.data['k'] = fields(a=1)": CLOCK,
    "if time.time() > 5:\n    return\nreturn 1": CLOCK,
    "if time.time() > 5:\n    last = node.data['k'].pop()": CLOCK,
    "if time.time() > 5:\n    if words:\n        node.data['k'] = 1": CLOCK,
    "with Stamping(node, time.time()):\n    pass": CLOCK,
    "with contextlib.nullcontext(time.time()) as at:\n    node.data['k'] = at": CLOCK,
    "jobs = cast(list, node.data['k'])\njobs.append(time.time())": CLOCK,
    "digest = tracer.new()\ndigest.update(time.time())\nreturn digest.result()": CLOCK,
    "with request() as id:\n    node.data[id] = 1": ID,
    "node.data['k'] = vars(User('ann'))": ID,
    "node.data['k'] = vars(Invoice(5))": ID,
    "Ids.last += 1\nnode.data[str(Ids.last)] = 1": VARIABLE,
    "id = Ids.last + 1\nIds.last = id\nnode.data['k'] = id": VARIABLE,
    "node.data['k'] = Ids.take()": VARIABLE,
    "node.data['k'] = TALLY.add(1)": VARIABLE,
    "STATISTICS['id'] = STATISTICS.get('id', 0) + 1\nreturn STATISTICS['id']": VARIABLE,
    "node.last_id += 1\nnode.data['k'] = node.last_id": VARIABLE,
    "return random.randint(1, 6)": RANDOM,
    "return choice(words)": RANDOM,
    "shuffle(node.data['k'])": RANDOM,
    "return sorted(words, key=lambda word: random.random())": RANDOM,
    "return random.Random().random()": RANDOM,
    "return SHARED.random()": RANDOM,
    "node.call('hset', 'orders', uuid.uuid4().hex, 'pen')": ID,
    "return [str(uuid4()) for _ in words]": ID,
    "return vars(Order('pen', made=None))": ID,
    "node.data['k'] = helpers.token()": SECRET,
    "return os.urandom(8)": SECRET,
    "return SYSTEM.random()": SECRET,
    "global count\ncount += 1": VARIABLE,
    "helpers.rate = 2": VARIABLE,
    "node.data[str(next(IDS))] = 1": VARIABLE,
}
ALLOWED = [
    "return type(node.data['k']) is dict or node.data['k'].__class__ is list",
    "list = node.data['k']\nlist.append(1)",
    "deque = collections.deque()\ndeque.append(1)",
    "list(words).append(1)\nStack().append(1)",
    "return [*map(list.copy, node.data.values())], list.index(words, 1), dict.pop({}, 1, 2)",
    "return type(node.data['k']) is int or isinstance(node.data['k'], list)",
    "return type(words[1]) is list or type(list(node.data['k'])) is list",
    "with tracer.span('a', attributes={'id': uuid4()}):\n    node.data['k'] = 1",
    "with tracer.span('a') as span:\n    span.set_attributes({'at': time.time()})",
    "span = tracer.start(at=time.time())\nnode.data['k'] = 1\nspan.end(at=time.time())",
    "with request() as id:\n    log.info(id)\n    node.data['k'] = 1",
    "from loguru import logger\nlogger.bind(a=1).success(time.time())",
    "log.info('done', extra=fields(a=1))",
    "rarely('hot key')",
    "took = time.time() - 1\nif took > 1:\n    text = str(round(took))\n    log.warning(text)",
    "audit.info(node, time.time())",
    "audit.log(node, node.now())",
    "end = time.monotonic() + 1\nwhile time.monotonic() < end:\n    pass",
    "began = time.monotonic()\nnode.data['k'] = 1\nreturn time.monotonic() - began",
    "times = {}\ntimes['a'] = time.time()\nlog.info(times)",
    "log.info('%s %s', node.data['k'], time.monotonic())",
    "greet(utc_now())",
    "return hour_of(time.gmtime(node.now()))",
    "log.info(retry(lambda: time.time()))",
    "return retry(table, on_error=lambda: keep(node, time.time()))",
    "node.data['k'] = in_seconds(5, node.now)",
    "return vars(Invoice(5, id=UUID(int=1))), vars(Numbered())",
    "Ids.last += 1\nif Ids.last % 100 == 0:\n    log.info('%d calls', Ids.last)",
    "log.info('call %d', Ids.take())",
    "TALLY.add(1)",
    "tally = Tally()\nreturn [tally.add(len(word)) for word in words]",
    "TALLY.total = 0\nfor word in words:\n    TALLY.add(len(word))\nreturn TALLY.total",
    "STATISTICS['calls'] += 1\nreturn STATISTICS['limit']",
    "sums = STATISTICS\nsums = dict(sums)\nsums['n'] += 1\nreturn sums['n']",
    "n = len(words)\nSTATISTICS[n] = STATISTICS[n - 1] + STATISTICS[n - 2]\nreturn STATISTICS[n]",
    "node.data['k']['n'] += 1\nreturn node.data['k']['n']",
    "log.info('at %s', datetime.now())",
    "print(f'{time.time():.0f}', words, file=sys.stderr)",
    "node.log_info(f'{stamp()} {uuid4()}')",
    "sys.stderr.write(stamp())",
    "say('hello', time.time())",
    "began = perf_counter()\nnode.data['k'] = 1\nTIMES.append(perf_counter() - began)",
    "began = time.time()\nif time.time() - began > 1:\n    log.warning('slow')",
    "if random.random() < 0.01:\n    log.debug('a sample')",
    "timer = Clock()\nreturn node.data.get('read')",
    "STATISTICS['at'] = time.time()",
    "TIMES.append(time.time())",
    "METER.note()\nMETER.info(time.time())",
    "began = time.time()\nif time.time() - began > 1:\n    STATISTICS['slow'] += 1",
    "node.last_write = time.time()",
    "timer = Timer()\nnode.data['k'] = 1\ntimer.report()",
    "node.data['k'] = UUID(int=node.random.getrandbits(128), version=4)",
    "return uuid.uuid5(uuid.NAMESPACE_URL, words[1])",
    "return random.Random(words[1]).random()",
    "generator = random.Random(7)\ngenerator.shuffle(words)\nreturn generator.choice(words)",
    "SHARED.seed(words[1])\nreturn SHARED.random()",
    "random = node.random\nreturn random.random()",
    "time = node.now()\nreturn time",
    "return datetime.fromtimestamp(node.now(), UTC), date.fromisoformat(words[1])",
    "return time.strftime('%H', time.gmtime(node.now()))",
    "return secrets.compare_digest(words[1], node.data['k'])",
    "node.data['k'] = due(5, node.now()), due(6, now=node.now())",
    "node.data['k'] = FIXED.read()",
    "return vars(Order('pen', UUID(int=1), made=None))",
    "return helpers.double(helpers.rate), table()",
    "global count\nreturn count",
    "count = 1\ndef add():\n    nonlocal count\n    count += 1\nadd()\nreturn count",
    "def later():\n    return time.time()\nnode.later = later",
]


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that imports the program with this body of its handler, and returns that."""
    monkeypatch.syspath_prepend(tmp_path)

    def load(body):
        (tmp_path / "shop_helpers.py").write_text(HELPERS)
        text = PROGRAM.format(helpers="shop_helpers", body=indent(body, "    "))
        (tmp_path / "shop_handlers.py").write_text(text)
        importlib.invalidate_caches()
        return importlib.import_module("shop_handlers").handler

    yield load
    del sys.modules["shop_handlers"], sys.modules["shop_helpers"]


@pytest.mark.parametrize(("body", "what"), REFUSED.items())
def test_a_mistake_is_found(load, body, what):
    found = mistakes_in(load(body))
    assert found
    assert all(text.startswith(what) for text in found), found


@pytest.mark.parametrize(("body", "what"), REFUSED_IN_READS.items())
def test_a_read_is_refused_for_ignoring_the_subclass_of_stored_lists(load, body, what):
    (found,) = mistakes_in_read(load(body))
    assert found.startswith(what)


@pytest.mark.parametrize("body", ALLOWED)
def test_code_that_resembles_a_mistake_is_allowed(load, body):
    assert mistakes_in(load(body)) == ()


def test_a_mistake_names_the_file_and_line_of_the_helper_that_makes_it(load, tmp_path):
    (found,) = mistakes_in(load("return helpers.token()"))
    assert found.startswith(
        f"makes a secret in {tmp_path}/shop_helpers.py, line 5: secrets.token_hex(). Let the caller"
    )


def test_a_variable_of_the_function_that_made_the_handler_counts_as_a_global():
    count = 0

    def handler(node, words):
        nonlocal count
        count += 1
        return count

    assert "count += 1" in mistakes_in(handler)[0]


def test_only_writes_are_refused_also_if_they_are_added_later(load):
    handler = load("return time.time()")
    with Cluster(handlers={"clock": [handler, "r", 0, 0]}) as cluster:
        assert cluster.send("clock") > 0
        cluster.handlers["stamp"] = [handler, "we", 0, 0]
        with pytest.raises(RaftException, match=r"'stamp' reads the clock in .* Write node\.now"):
            cluster.send("stamp")


def test_a_read_may_not_test_the_exact_type_of_a_list_either(load):
    with Cluster(handlers={"ask": [is_list, "r", 0, 0]}) as cluster:
        cluster.send("rpush", "jobs", *range(100))
        assert cluster.send("ask") == 1
        cluster.handlers["exact"] = [load("return type(node.data['jobs']) is list"), "r", 0, 0]
        with pytest.raises(RaftException, match=r"'exact' tests the exact type .* isinstance\."):
            cluster.send("exact")


def is_list(node, words):
    return int(isinstance(node.data["jobs"], list))
