"""A node without consensus that runs write handlers, and random steps for such handlers.

A step is a line of Python. It finds its container with `some(kind)`, which walks down from a key in
one of many ways. Words in capitals are drawn anew at each use.
"""

import bisect
import collections
import copy
import enum
import heapq
import json
import operator
import re
from decimal import Decimal
from random import Random

from pyraft_fast._commands.data_view import DataView
from pyraft_fast._commands.handlers.calls import HandlerRun
from pyraft_fast._native._entry import Packed, packb, unpackb
from pyraft_fast._native._keyspace import BUILT_IN, HANDLER, OutcomeHandler, follow_heaps
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import DATABASE, freeze
from pyraft_fast._store.rng import SeededRandom
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import CommandError, RaftException
from tests.support.workers import new_worker
from tests.unit.commands import random_commands, random_data_commands
from tests.unit.commands.fake_node import START_MS, in_entry
from tests.unit.commands.random_newer_commands import FIELDS, commands
from tests.unit.commands.random_stream_commands import Streams, entries, groups, reads

WORKER = new_worker()
follow_heaps()


class Node(DataView):
    """Each call of `write` or `run` is a log entry."""

    def __init__(self, warm_max=1, level=LEVEL):
        super().__init__()
        self.store.agree(Agreement(level))
        self.data.pack(warm_max)
        self.random, self.clock_ms = SeededRandom(0), START_MS
        self.store.begin(self.clock_ms)

    def call(self, *words):
        return self.store.tracker.call(HandlerRun, self, words)

    def function(self, *words):
        """Call a built-in command's entry in the table, as pyraft's handlers do."""
        return WORKER.get_handler(words[0])[0](self, list(words))

    def _apply(self, kind, function, words):
        store = self.store
        store.outcome.take()
        with in_entry(store):
            store.begin(self.clock_ms)
            self.random.seed(store.version)
            return OutcomeHandler("do", kind, function, store.outcome, store.moments).call(
                self, words
            )

    def write(self, handler, *arguments):
        """Run a function of the node and the words, or some statements, as a write handler."""
        if isinstance(handler, str):
            handler = as_handler(handler)
        return self._apply(HANDLER, writing(handler, self.store, "do"), ["do", *arguments])

    def run(self, *words):
        spec = WORKER.table.resolve(words[0])
        if spec is None or not spec.fits(words):
            raise CommandError("no such command")
        return self._apply(BUILT_IN, spec.function, list(words))

    def reloaded(self):
        """Another node that has loaded this one's snapshot."""
        twin = Node(self.data.warm_max, self.store.level)
        twin.clock_ms = self.clock_ms
        twin.store.begin(self.clock_ms)
        twin.store.version = self.store.version
        twin.store.moments.load(self.store.moments.latest_us)
        store = twin.store
        for item in self.store.dump_items():
            if item[1] == DATABASE:
                store = twin.store.databases.enter(item[0])
            else:
                store.load_item(*unpackb(packb(list(item))))
        return twin

    def state(self):
        """All data with their types, their order and their deadlines. It unpacks nothing."""
        return [
            (store.number, key, frozen(store.data.get_unpacked(key)), store.deadlines.get(key))
            for store in self.store.databases.all()
            for key in [
                *dict.keys(store.data),
                *sorted(set(store.deadlines) - dict.keys(store.data)),
            ]
        ]

    def check_unshared(self):
        met = set()
        stores = self.store.databases.all()
        values = [value for store in stores for value in dict.values(store.data)]
        while values:
            value = values.pop()
            assert not isinstance(value, enum.Enum)
            if isinstance(value, (dict, list, collections.deque, RedisSet, SortedSet)):
                assert id(value) not in met
                met.add(id(value))
            if isinstance(value, (dict, list, collections.deque, tuple)):
                values += [*value, *value.values()] if isinstance(value, dict) else value


def frozen(value):
    assert type(value) is not Packed
    if isinstance(value, RedisSet):
        assert value.places == {member: at for at, member in enumerate(value.items)}
    if isinstance(value, SortedSet):
        assert len(value.entries) == len(value.scores)
        assert dict(value.items()) == value.scores
    code, plain = freeze(value)
    return code, packb(plain)


class Color(enum.StrEnum):
    RED = "red"


NAMES = {
    **{module.__name__: module for module in (bisect, collections, copy, heapq, json, operator)},
    "Color": Color,
    "Decimal": Decimal,
}


def as_handler(source):
    code = compile(source, "<handler>", "exec")

    def handler(node, words):
        variables = {**NAMES, "node": node, "data": node.data, "words": words}
        try:
            exec(code, variables)
            return variables.get("answer")
        finally:
            variables.clear()

    return handler


WORDS = {
    "N": tuple("0123456"),
    "KEY": (*map(repr, random_commands.KEYS[:4]), "'dict'", "'list'"),
    "NAME": (*(f"'f{number}'" for number in range(9)), "'x'", "'y'", "1", "True", "Color.RED"),
    "SCALAR": (
        "'x'",
        "'é🙂' * 99",
        "1",
        "True",
        "1.0",
        "None",
        "Decimal(N)",
        "Color.RED",
        "(1, 2)",
    ),
    "RECORD": ("{'id': N, NAME: [SCALAR]}", "[SCALAR, {}]", "(N, [SCALAR])"),
    "LARGE": ("{f'f{n}': RECORD for n in range(N + 4)}", "[RECORD for n in range(N + 4)]"),
    "OLD": ("some(dict)", "some(list)"),
    "VALUE": ("SCALAR", "SCALAR", "RECORD", "RECORD", "LARGE", "OLD"),
    "END": ("'left'", "'right'"),
}
ON_KEYS = """
data[KEY] = VALUE|data.set(KEY, LARGE, keep_expiry=True)|data['dict'] = {'f0': LARGE, 'f1': LARGE}
data.set(KEY, VALUE, keep_expiry=False)|del data[KEY]|data.pop(KEY, None)|data.setdefault(KEY, [])
data.set(KEY, data.pop(KEY), keep_expiry=False)|data.update({KEY: LARGE})|data.popitem()
node.set_ttl(KEY, node.now() + N)|node.clear_ttl(KEY)|list(data.values())|data['heap'] = LARGE
data['dict'] = data['dict']|data['list'] += [VALUE]|data.set('dict', data['dict'], keep_expiry=True)
node.call('rename', KEY, KEY)|node.call('copy', KEY, KEY, 'replace')|node.call('move', KEY, 1)
node.call('lmove', KEY, KEY, END, END)|node.call('rpush', KEY, RECORD, 'x', 'y', 'z', 'x')
node.call('hset', KEY, 'f1', RECORD)|node.call('hexpire', KEY, N, 'fields', 2, 'f1', 'x')
node.call('tmk', 'tree')|node.call('tmk', 'tree/N')|node.call('tset', 'tree/N', 'x', N)
node.call('trm', 'tree/N')|node.call('tset', 'dict/f0/fN', 'x', N)|node.call('append', 'long', N)
node.call('setrange', 'long', N * 150, 'é' * 200)|node.call('setbit', 'long', N * 999, 1)
node.call('sort', KEY, 'alpha', 'store', KEY)|node.call('unlink', KEY)
node.function('rpush', KEY, RECORD)|node.function('lpop', KEY)
node.function('hset', KEY, 'x', VALUE)|node.function('ltrim', KEY, '1', '-2')
node.function('rename', KEY, KEY)
"""
MOVES = """
'rename', KEY, KEY|'copy', KEY, KEY, 'replace'|'move', KEY, '1'|'swapdb', '0', '1'|'rpop', KEY
'lmove', KEY, KEY, END, END|'lmove', 'list', KEY, END, END|'lmove', KEY, 'list', END, END
'rpush', KEY, {'id': [N]}, [{}], (1, [2])|'lpush', 'list', [[N]]|'lset', 'list', '0', {'x': []}
'hset', KEY, 'f1', [{'id': N}]|'hset', 'dict', 'f2', {'x': [N]}, 'f3', ([],)|'ltrim', KEY, '1', '-1'
'hexpire', 'dict', '9000', 'fields', '1', 'f1'|'hpersist', 'dict', 'fields', '1', 'f1'
'tmk', 'dict/f0/fN', '{"a": {"b": [[N]]}}'|'tset', 'dict/f0', '{"list": [{}]}'|'trm', 'dict/f0/fN'
'eval', 'return redis.call("lmove", KEYS[1], KEYS[2], "left", "right")', '2', 'list', KEY
"""
ON_PLAIN_KEYS = """
data[KEY] = RECORD|data[KEY] = LARGE|data[KEY] = OLD|data['list'] = LARGE|data[KEY] = data.pop(KEY)
data['dict'] = {**data['dict'], NAME: OLD}|data[KEY] = (OLD, OLD)
"""
RARE = "data.clear()|node.call('flushall')|node.call('swapdb', 0, 1)|node.call('flushdb', 'async')"
ON_DICTS = """
x[NAME] = VALUE|del x[NAME]|x.pop(NAME, None)|x.popitem()|x.clear()|x.setdefault(NAME, RECORD)
x.update({NAME: VALUE, NAME: SCALAR})|x[NAME] = x.pop(NAME)|x.update(some(dict))
operator.ior(x, {NAME: RECORD})|x.update(dict.fromkeys(range(N * 9), 0))|x[NAME] = {'bad'}
[x.pop(name) for name in list(x)[::2]]|[x.pop(name) for name in list(x)[::-1][:N]]
"""
ON_LISTS = """
x.append(VALUE)|x.insert(N - 3, VALUE)|x.extend([VALUE, SCALAR])|x.extend(RECORD for _ in range(N))
x[N - 3] = VALUE|del x[N - 3]|x.pop()|x.pop(0)|x.append(x.pop(N))|x.remove(x[N])|x.clear()
x[N:N] = [VALUE]|del x[:N]|del x[N:]|del x[::2]|x.reverse()|x.sort(key=ascii)|operator.imul(x, 2)
operator.iadd(x, some(list)[:N])|x[0], x[-1] = x[-1], x[0]|x.append({'bad'})|x.extend(x)
[x.append(n) for n in range(N * 3)]|Random(N).shuffle(x)|bisect.insort(x, RECORD, key=ascii)
"""
ON_HEAPS = """
heapq.heappush(x, [N, RECORD][:1])|heapq.heappop(x).append(N)|heapq.heapify(x)|heapq.heapify_max(x)
heapq.heapreplace(x, [N])|heapq.heappushpop(x, [N])|heapq.heappush_max(x, [N])|heapq.heappop_max(x)
heapq.heapreplace_max(x, [N])|heapq.heappushpop_max(x, [N])|x.extend([N] for _ in range(N))
"""
ON_SETS = "x.add(NAME)|x.discard(NAME)|x.pop()|x.clear()|x.update('xyzabcdef')"
ON_SORTED_SETS = "x.add('N', 1.5)|x.add('x', N.0)|x.discard('x')|x.pop_at(0)|x.delete(0, N)"
KINDS = {
    "some(dict)": ON_DICTS,
    "some(list)": ON_LISTS,
    "data.setdefault('numbers', [])": ON_HEAPS,
    "some(RedisSet)": ON_SETS,
    "some(SortedSet)": ON_SORTED_SETS,
}
# Each gives the parts of a container.
WAYS_INTO_DICTS = (
    lambda x: [x[name] for name in x],
    lambda x: [x.get(name) for name in list(x)[:2]],
    lambda x: [x.setdefault(name) for name in list(x)[-2:]],
    lambda x: list(x.values()),
    lambda x: [part for _, part in reversed(x.items())],
    lambda x: list(x.copy().values()),
    lambda x: list({**x}.values()),
    lambda x: list(({} | x).values()),
    lambda x: list((x | {}).values()),
    lambda x: list(copy.copy(x).values()),
    lambda x: list(collections.OrderedDict(x).values()),
)
WAYS_INTO_LISTS = (
    *(list, tuple, copy.copy, collections.deque),
    lambda x: [x[at] for at in range(-min(2, len(x)), min(2, len(x)))],
    lambda x: x[1:4],
    lambda x: list(reversed(x)),
    lambda x: x + [],  # noqa: RUF005
    lambda x: [] + x,  # noqa: RUF005
    lambda x: x * 1,
    lambda x: operator.iadd([], x),
)
LISTS = (list, RedisList)
ERRORS = (RaftException, LookupError, TypeError, ValueError, RuntimeError, AttributeError)
FAMILIES = (*random_commands.FAMILIES, random_commands.popping, *random_data_commands.FAMILIES)
STREAM_FAMILIES = (entries, groups, groups, reads)


def expand(rng, text):
    pattern = rf"(?<![A-Z])({'|'.join(WORDS)})(?![A-Za-z])"
    return re.sub(pattern, lambda found: expand(rng, rng.choice(WORDS[found[0]])), text)


def lines_of(text):
    return text.strip().replace("\n", "|").split("|")


class StepDealer:
    """Draws steps. A seed prefers one family of commands, so that its values grow."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self._dealer, self._streams = random_commands.Dealer(seed), Streams(seed)
        self._fields = iter(commands(FIELDS, seed, 5000))
        self._favourite = seed % (len(FAMILIES) + 2)

    def command(self):
        at = self._favourite if self.rng.random() < 0.8 else self.rng.randrange(len(FAMILIES) + 2)
        if at < len(FAMILIES):
            return FAMILIES[at](self._dealer)
        if at == len(FAMILIES):
            return next(self._fields)
        return self.rng.choice(STREAM_FAMILIES)(self._streams)

    def move(self):
        """A command that moves or extends the values that handlers use, outside any handler."""
        return eval(expand(self.rng, self.rng.choice(lines_of(MOVES))), NAMES)

    def plain_step(self):
        """A step that works on plain Python objects too."""
        rng = self.rng
        if rng.random() < 0.15:
            return expand(rng, rng.choice(lines_of(ON_PLAIN_KEYS)))
        found = rng.choices(list(KINDS)[:3], (5, 5, 1))[0]
        return f"x = {found}; " + expand(rng, rng.choice(lines_of(KINDS[found])))

    def step(self):
        rng, share = self.rng, self.rng.random()
        if share < 0.4:
            return f"node.call(*{self.command()!r})"
        if share < 0.65:
            return expand(rng, rng.choice(lines_of(RARE if share < 0.405 else ON_KEYS)))
        found = rng.choices(list(KINDS), (5, 5, 1, 1, 1))[0]
        return f"x = {found}; " + expand(rng, rng.choice(lines_of(KINDS[found])))


def as_random_handler(steps, seed, fails_at=None):
    """A handler that ignores the errors of its steps, and raises before the step `fails_at`."""
    codes = [compile(step, step, "exec") for step in steps]

    def handler(node, words):
        rng = Random(seed)

        def some(kind):
            kind = LISTS if kind is list else kind
            found = None
            for _ in range(20):
                value = node.data[rng.choice(list(node.data))]
                for _ in range(4):
                    found = value if isinstance(value, kind) else found
                    if rng.random() < 0.4 or not isinstance(value, (dict, tuple, *LISTS)):
                        break
                    ways = WAYS_INTO_DICTS if isinstance(value, dict) else WAYS_INTO_LISTS
                    way = list if type(value) is tuple else rng.choice(ways)
                    value = rng.choice([*way(value)] or [None])
                if found is not None:
                    return found
            raise LookupError

        names = {**NAMES, "Random": Random, "RedisSet": RedisSet, "SortedSet": SortedSet}
        names |= {"node": node, "data": node.data, "some": some}
        errors = []
        try:
            for at, code in enumerate(codes):
                if at == fails_at:
                    break
                try:
                    exec(code, names)
                except ERRORS as error:
                    errors.append((at, type(error).__name__))
        finally:
            names.clear()
        if fails_at is not None:
            raise ZeroDivisionError
        return errors

    return handler
