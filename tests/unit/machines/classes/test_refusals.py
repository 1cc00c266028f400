"""A node does not start with a machine that would lose data, but with all that resembles one."""

import importlib
import re
import sys
from collections import Counter, OrderedDict, UserDict, defaultdict, deque
from dataclasses import dataclass
from functools import cache, wraps
from textwrap import indent
from typing import Annotated, Any, ClassVar

import pytest
from msgspec import Meta

from pyraft_fast import Index, Machine, Node, write
from pyraft_fast.errors import ConfigError, StartError
from pyraft_fast.machines._refusal import refusal_of_machines
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port
from tests.unit.machines.bench import Bench, machine

PROGRAM = """
import contextvars, functools, itertools, logging, threading, time, uuid
import attrs, msgspec, pydantic, werkzeug.local
from collections import defaultdict
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Annotated, ClassVar
from unittest.mock import MagicMock
from pyraft_fast import Machine, Timers, read, write
import shop_helpers as helpers

log = logging.getLogger(__name__)
IDS = itertools.count(1)
SERVERS = itertools.cycle("ab")
tenant = ContextVar[str]("tenant", default="public")
METRICS = MagicMock()
STATISTICS, CACHE = {{"calls": 0, "rate": 1}}, {{}}
STATE = SimpleNamespace(last=0)
last_id, client = 0, None

def new_id():
    global last_id
    last_id += 1
    return last_id

def fibonacci(n):
    if n not in CACHE:
        CACHE[n] = fibonacci(n - 1) + fibonacci(n - 2)
    return CACHE[n]

def signed(user=None):
    return user or tenant.get()

def audit(text):
    if tenant.get() is None:
        return
    log.info(text)

def fields(**extra):
    if user := tenant.get():
        extra["tenant"] = user
    return extra

class Sequence:
    def __init__(self):
        self.last = 0
    def take(self):
        return self.advance()
    def __call__(self):
        return self.advance()
    def advance(self):
        self.last += 1
        return self.last

class Cache:
    def __init__(self):
        self.items, self.size = {{}}, 0
    def get(self, key):
        self.size += 1
        if self.size > 100:
            self.items.clear()
        return self.items.setdefault(key, key.upper())

class PerThread(threading.local):
    tenant = "public"
    size = 10
    def __init__(self):
        self.buffer = []
    def current(self):
        return self.tenant

def numbers():
    number = 0
    while True:
        number += 1
        yield number

def tokens():
    while True:
        yield uuid.uuid4()

def make_counter():
    last = 0
    def take():
        nonlocal last
        last += 1
        return last
    return take

def draw(ids):
    return next(ids)

def connection():
    if not hasattr(LOCAL, "connection"):
        LOCAL.connection = MagicMock()
    return LOCAL.connection

def language():
    if not hasattr(LOCAL, "language"):
        LOCAL.language = "en"
    return LOCAL.language

def middleware(request):
    LOCAL.user = REQUEST.user = request.user
    LOCAL.language = request.language
    PER_THREAD.tenant = USERS[threading.get_ident()] = request.user

LOCAL, REQUEST = threading.local(), werkzeug.local.Local()
PER_THREAD = PerThread()
USERS = {{}}
BUFFERS = {{}}
BY_TENANT = defaultdict(itertools.count)
TOKENS = tokens()
next_id = itertools.count(1).__next__
take_id = make_counter()
SEQUENCE = Sequence()
NAMES = Cache()

@dataclass
class Order:
    id: int = field(default_factory=lambda: next(IDS))
    owner: str = field(default_factory=tenant.get)
    visits: int = 0
    def visit(self):
        self.visits += 1
        return self.visits

{record}

class Base(Machine):
    sold: int = 0
    def sell(self):
        self.sold += 1
        return self.sold

class Shop(Base):
    orders: dict[int, Order]
    notes: dict[str, str]
    last: int = 0
    issued = 0
    timers: Timers
    calls: ClassVar[int] = 0
    ids: ClassVar = itertools.count()
    metrics: ClassVar = MagicMock()

    def number(self):
        return new_id()

    @write
    def ring(self) -> None: ...

    @read
    def statistics(self) -> int:
        STATISTICS["reads"] += 1
        return STATISTICS["calls"] + STATISTICS["reads"] + last_id + self.calls

    @{kind}
    def run(self, name: {argument}):
{body}
"""
HELPERS = """
from contextvars import ContextVar
user = ContextVar("user")
total = 0
"""
COUNTER, CONTEXT, NO_TIMER = "uses a counter", "reads a context variable", "sets no timer"
THREAD = "reads a value of its thread"
REFUSED = {
    "id = next(IDS)\nself.notes[id] = name": COUNTER,
    "self.last = next(IDS)": COUNTER,
    "return f'order-{next(self.ids)}'": COUNTER,
    "self.orders[1] = Order(owner=name)": COUNTER,
    "order = Order(1, name)\norder.id = new_id()\nself.orders[1] = order": COUNTER,
    "global last_id\nid = last_id = last_id + 1\nself.notes[id] = name": COUNTER,
    "global last_id\nid = last_id + 1\nlast_id = id\nreturn id": COUNTER,
    "self.notes[name] = self.number()": COUNTER,
    "self.notes[name] = SEQUENCE.take()": COUNTER,
    "STATE.last += 1\nself.last = STATE.last": COUNTER,
    "helpers.total += 1\nreturn helpers.total": COUNTER,
    "CACHE[name] = CACHE.get(name, 0) + 1\nreturn CACHE[name]": COUNTER,
    "Shop.calls += 1\nself.notes[self.calls] = name": COUNTER,
    "type(self).calls += 1\nreturn Shop.calls": COUNTER,
    "self.notes[tenant.get()] = name": CONTEXT,
    "return self.notes.get(helpers.user.get())": CONTEXT,
    "if helpers.user.get(None) != name:\n    raise ValueError": CONTEXT,
    "order = self.orders[1]\norder.owner = signed()": CONTEXT,
    "self.orders[1] = Order(1)": CONTEXT,
    "if tenant.get() != name:\n    return\nself.last = 1": CONTEXT,
    "self.notes.update(fields())": CONTEXT,
    "return next_id()": COUNTER,
    "return take_id()": COUNTER,
    "return SEQUENCE()": COUNTER,
    "return draw(IDS)": COUNTER,
    "return next(BY_TENANT[name])": COUNTER,
    "self.notes[LOCAL.user] = name": THREAD,
    "return self.notes.get(getattr(LOCAL, 'user', 'public'))": THREAD,
    "if hasattr(LOCAL, 'user'):\n    self.last = 1": THREAD,
    "return vars(LOCAL).get('user'), LOCAL.__dict__": THREAD,
    "state = LOCAL\nreturn state.user": THREAD,
    "return language()": THREAD,
    "return PER_THREAD.tenant": THREAD,
    "return PER_THREAD.current()": THREAD,
    "return getattr(REQUEST, 'user', None)": THREAD,
    "return USERS.get(threading.get_ident())": THREAD,
    "self.notes[name] = threading.current_thread().name": THREAD,
    "self.last = threading.get_ident()": THREAD,
    "me = threading.get_ident()\nself.last = me": THREAD,
    "self.timers.after(5)": NO_TIMER,
    "self.timers.at(self.now, key=name).ring": NO_TIMER,
}
ALLOWED = [
    "self.last += 1\nself.issued = self.issued + 1\nreturn self.last + self.issued",
    "return self.sell(), Base.sell(self)",
    "order = Order(1, name)\nreturn order.visit(), self.orders[1].visit()",
    "self.notes[name] = time.time(), next(iter(self.notes)), next(SERVERS)",
    "numbers = itertools.count()\nreturn next(numbers)",
    "log.info('call %d of %s', next(IDS), tenant.get())",
    "global last_id\nlast_id += 1\nself.notes[name] = name",
    "STATISTICS['calls'] += 1\nself.last = STATISTICS['rate']",
    "STATISTICS[tenant.get()] += 1",
    "audit(name)",
    "log.info(name, extra=fields(name=name))",
    "Shop.calls += 1\nif Shop.calls % 100 == 0:\n    self.ring()",
    "METRICS.labels(tenant.get()).inc()\nself.metrics.count(tenant.get(), new_id())",
    "extra = {}\nextra['tenant'] = tenant.get()\nlog.info(name, extra=extra)",
    "with METRICS.span(tenant.get()) as span:\n    span.tag(new_id())\n    self.last = 1",
    "if not name:\n    raise ValueError(f'{tenant.get()} has sent no name')",
    "if tenant.get() == 'test':\n    log.debug(name)",
    "global client\nclient = client or object()\nreturn str(client)",
    "global last_id\nlast_id = 0\nfor _ in name:\n    last_id += 1\nreturn last_id",
    "return fibonacci(7), NAMES.get(name)",
    "return Sequence().take()",
    "tenant.set(name)\nself.notes[tenant.get()] = name",
    "self.notes[signed(name)] = CACHE.get(name)",
    "return next(TOKENS), next(numbers()), draw(iter(range(3)))",
    "take = make_counter()\nreturn take(), Sequence()()",
    "return isinstance(self.orders[1], Order), Order(**CACHE, id=1, owner=name)",
    "self.notes[name] = connection().query(name)",
    "LOCAL.user = name\nself.notes[LOCAL.user] = name",
    "PER_THREAD.buffer.append(name)\nreturn PER_THREAD.buffer[: PER_THREAD.size]",
    "me = threading.get_ident()\nif me not in BUFFERS:\n    BUFFERS[me] = []\nreturn BUFFERS[me]",
    "return BUFFERS.setdefault(threading.get_ident(), [])",
    "log.info('%s in %s', getattr(LOCAL, 'user', None), threading.current_thread().name)",
    "own = threading.local()\nreturn getattr(own, 'user', None)",
    "self.timers.after(5).ring()\nlater = self.timers.after(9)\nif name:\n    later.ring()",
]


@pytest.fixture
def load(tmp_path, monkeypatch):
    """A function that imports the program with this body of a command, and returns its machine."""
    monkeypatch.syspath_prepend(tmp_path)

    def load(body, kind="write", record="", argument="str"):
        (tmp_path / "shop_helpers.py").write_text(HELPERS)
        text = PROGRAM.format(
            kind=kind, body=indent(body, " " * 8), record=record, argument=argument
        )
        (tmp_path / "shop_machines.py").write_text(text)
        importlib.invalidate_caches()
        return importlib.import_module("shop_machines").Shop

    yield load
    del sys.modules["shop_machines"], sys.modules["shop_helpers"]


@pytest.mark.parametrize(("body", "what"), REFUSED.items())
def test_a_mistake_in_a_write_is_found(load, body, what):
    lines = refusal_of_machines([load(body)]).split("\n")
    assert all(line.startswith(f"Shop {what}") for line in lines), lines


@pytest.mark.parametrize("body", ALLOWED)
def test_code_that_resembles_a_mistake_is_allowed(load, body):
    assert refusal_of_machines([load(body)]) == ""


TWO_LOCALS = """
WEB, WORK = threading.local(), threading.local()
def begin_request():
    WEB.parser = object()
def parser():
    if not hasattr({0}, "parser"):
        {0}.parser = object()
    return {0}.parser
"""


@pytest.mark.parametrize(("local", "is_refused"), [("WEB", True), ("WORK", False)])
def test_a_cache_for_each_thread_may_share_a_name_with_another_local(load, local, is_refused):
    shop = load("return str(parser())", record=TWO_LOCALS.format(local))
    assert (THREAD in refusal_of_machines([shop])) == is_refused


def test_the_default_of_another_local_excuses_no_read(load):
    assert THREAD in refusal_of_machines([load("return LOCAL.size")])


TICKET = "@dataclass\nclass Ticket:\n    id: int = field(default_factory={})"
COUNTING = [
    *map(
        TICKET.format,
        [
            "itertools.count(1).__next__",
            "next_id",
            "iter(range(1, 10**9)).__next__",
            "numbers().__next__",
            "(n * 2 for n in itertools.count()).__next__",
            "functools.partial(next, itertools.count())",
            "functools.partial(next, IDS)",
            "lambda ids=itertools.count(): next(ids)",
            "make_counter()",
            "new_id",
            "Sequence()",
            "SEQUENCE.take",
        ],
    ),
    TICKET.format("lambda: next(Ticket.ids)") + "\n    ids: ClassVar = itertools.count()",
    "@attrs.define\nclass Ticket:\n    id: int = attrs.Factory(IDS.__next__)",
    "class Ticket(msgspec.Struct):\n    id: int = msgspec.field(default_factory=next_id)",
    "class Ticket(pydantic.BaseModel):\n"
    "    id: Annotated[int, pydantic.Field(default_factory=next_id)]",
    "def auto():\n    return field(default_factory=next_id)\n"
    "@dataclass\nclass Ticket:\n    id: int = auto()",
    "@attrs.define\nclass Ticket:\n    id: int = attrs.field()\n"
    "    @id.default\n    def _id(self):\n        return next_id()",
    "Id = Annotated[int, pydantic.Field(default_factory=next_id)]\n"
    "class Ticket(pydantic.BaseModel):\n    id: Id",
]


@pytest.mark.parametrize("record", COUNTING)
def test_a_counter_in_a_default_factory_is_found(load, record):
    refusal = refusal_of_machines([load("self.last = Ticket().id", record=record)])
    assert refusal.startswith(f"Shop {COUNTER}")


@pytest.mark.parametrize(
    ("body", "argument"),
    [
        ("pass", "list[Ticket]"),
        ("return Ticket(**CACHE)", "str"),
        ("return Ticket.model_validate_json(name)", "str"),
        ("return pydantic.TypeAdapter(Ticket).validate_json(name)", "str"),
    ],
)
def test_a_factory_counts_if_the_source_does_not_show_its_field(load, body, argument):
    shop = load(body, record=COUNTING[-1], argument=argument)
    assert refusal_of_machines([shop]).startswith(f"Shop {COUNTER}")


INDIRECT = """
@dataclass
class Ticket:
    id: int = field(default_factory=next_id)
    @classmethod
    def new(cls):
        return cls()

@dataclass
class Receipt:
    id: int = 0
    def __post_init__(self):
        self.id = next_id()

class Line(pydantic.BaseModel):
    id: int = pydantic.Field(default_factory=next_id)

class Cart(pydantic.BaseModel):
    lines: list[Line]

class Carts(Machine):
    carts: dict[str, Cart]
    @write
    def add(self, name: str) -> None:
        self.carts[name] = {}
"""


@pytest.mark.parametrize(
    ("value", "is_refused"),
    [
        ("Ticket.new()", True),
        ("Receipt()", True),
        ("Cart(lines=[{}])", True),
        ("Cart.model_validate_json(name)", True),
        ("Cart(lines=[Line(id=1)])", False),
    ],
)
def test_a_counter_is_found_in_a_record_that_is_built_indirectly(load, value, is_refused):
    load("pass", record=INDIRECT.format(value))
    assert (COUNTER in refusal_of_machines([sys.modules["shop_machines"].Carts])) == is_refused


@pytest.mark.parametrize(
    "factory", ["uuid.uuid4", "time.time_ns", "TOKENS.__next__", "SERVERS.__next__", "Cache"]
)
def test_other_factories_are_allowed(load, factory):
    shop = load("return Ticket()", record=TICKET.format(factory), argument="Ticket")
    assert refusal_of_machines([shop]) == ""


def test_a_read_may_count_but_gets_no_context_variable(load):
    refusal = refusal_of_machines([load("return next(IDS), tenant.get()", "read")])
    assert CONTEXT in refusal and COUNTER not in refusal


def test_a_node_a_test_cluster_and_a_plan_name_the_line(load, tmp_path):
    shop = load("return next(IDS)")
    line = r"shop_machines.py, line \d+: next\(IDS\). Count in a field"
    with pytest.raises(ConfigError, match=line):
        Cluster(shop)
    with Cluster(nodes=1) as cluster:
        (refused,) = cluster.plan(shop)["refused"]
    assert re.search(line, refused)
    address = f"127.0.0.1:{free_port()}"
    with pytest.raises(StartError, match=line):
        Node("1", address, folder=tmp_path / "data", machines=[shop]).start()


@dataclass
class Order:
    item: str


@dataclass(frozen=True)
class Email:
    text: str

    def __eq__(self, other: Any) -> bool:
        return bool(self.text.lower() == other.text.lower())

    def __hash__(self) -> int:
        return hash(self.text.lower())


@dataclass(frozen=True)
class Seat:
    row: int


@pytest.mark.parametrize("value", [[], deque(), UserDict(), bytearray(), Order("pen")])
def test_a_mutable_attribute_needs_an_annotation_even_in_a_base_class(value) -> None:
    shop = type("Shop", (type("Audited", (), {"recent": value}), machine({})), {})
    assert "Shop.recent would not be replicated" in refusal_of_machines([shop])
    for corrected in ({"recent": ()}, {"__annotations__": {"recent": ClassVar}}):
        assert refusal_of_machines([type("Corrected", (shop,), corrected)]) == ""


@pytest.mark.parametrize(
    ("hint", "default", "text"),
    [
        (Annotated[dict[str, int], Meta(max_length=2)], {}, "only constraints on its keys"),
        (dict[Email, int], {}, "would ignore Email.__eq__"),
        (dict[tuple[int, Email], int], {}, "would ignore Email.__eq__"),
        (dict[str, int], Counter(), "declare it as Counter"),
        (dict[str, int], OrderedDict(), "leave it out"),
        (Annotated[dict[str, Annotated[int, Meta(gt=0)]], Meta(description="seats")], {}, ""),
        (dict[Seat, int], {}, ""),
        (defaultdict[str, int], defaultdict(int), ""),
    ],
)
def test_a_declaration_that_would_be_ignored_is_refused(hint, default, text) -> None:
    refusal = refusal_of_machines([machine({"t": hint}, {"t": default})])
    assert text in refusal and bool(refusal) == bool(text)


def test_a_refused_class_may_be_an_earlier_version_and_a_corrected_one_has_its_data() -> None:
    refused = machine({"t": Annotated[dict[str, int], Meta(max_length=1)]}, {"recent": deque()})
    old = Bench(refused).migrate()
    old(lambda m: m.t.update(a=1, b=2))
    fields = {"t": dict[str, int], "recent": deque[int]}
    for corrected in (machine(fields), machine(fields, version=2, earlier=[refused])):
        assert refusal_of_machines([corrected]) == ""
        assert Bench(corrected, before=old).migrate()(lambda m: m.t.copy()) == {"a": 1, "b": 2}


def test_a_subclass_of_a_later_version_must_state_its_own() -> None:
    class Second(Machine, name="shop", version=2):
        ring = write(lambda self: None)

    class Derived(Second, name="shop"):
        pass

    class First(Second, name="shop", version=1):
        pass

    class Other(Second):
        pass

    assert "Derived states no version" in refusal_of_machines([Derived])
    assert refusal_of_machines([First, Other]) == ""


@pytest.mark.parametrize("decorator", [cache, lambda method: lambda self: method(self)])
def test_a_decorator_that_hides_a_command_is_refused(decorator) -> None:
    def ring(self) -> None: ...

    assert refusal_of_machines([machine({}, {"ring": write(decorator(ring))})]) == ""
    hidden = machine({}, {"ring": decorator(write(ring))})
    assert "M.ring is no command" in refusal_of_machines([hidden])


def test_types_are_found_behind_decorators_that_lose_them() -> None:
    def stacked(function):
        def timed(*args):
            return function(*args)

        # The decorators of prometheus_client do this, which leaves nothing for `wraps` to copy.
        timed.__name__, timed.__wrapped__ = function.__name__, function
        timed.__annotations__ = function.__annotations__
        return wraps(timed)(lambda *args: timed(*args))

    @dataclass
    class Line:
        cents: int

        @property
        @stacked
        def euros(self) -> float:
            return self.cents / 100

    class Bill(Machine):
        lines: dict[str, Line]
        by_euros: Index[Line] = Index("lines", "euros")

        @write
        @stacked
        def add(self, cents: int) -> Line:
            self.lines["a"] = Line(cents)
            return self.by_euros[cents / 100].values()[0]

    with Cluster(Bill) as cluster:
        assert cluster[Bill].add(250) == Line(250)
