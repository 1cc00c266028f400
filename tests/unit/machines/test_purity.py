"""The rules for the code of a write, and the messages that explain them."""

from __future__ import annotations

import importlib
import sys
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines.purity import check_pure, pure
from tests.unit.machines.programs import HEAD, MACHINE, Program, _numbers, refusal
from tests.unit.machines.programs import program as program

TIME = "the time differs between nodes; use self.now"
DICE = "each node would draw a different number; use self.random"
ENVIRONMENT = "the environment differs between nodes; pass the value as an argument"
ORDER = "the order of a set differs between nodes; use sorted("

MISTAKES = {
    # clocks
    "time.time()": ("uses time.time()", TIME),
    "time.monotonic()": ("uses time.monotonic()", TIME),
    "from time import time as now; now()": ("uses now()", TIME),
    "self.orders[id].at = time.time": ("uses time.time ", TIME),
    "datetime.now()": ("uses datetime.now()", TIME),
    "datetime.now(timezone.utc)": ("uses datetime.now()", TIME),
    "dt.datetime.utcnow()": ("uses dt.datetime.utcnow()", TIME),
    "dt.date.today()": ("uses dt.date.today()", TIME),
    "time.gmtime()": ("uses time.gmtime()", TIME),
    "datetime.fromtimestamp(amount)": (
        "uses datetime.fromtimestamp()",
        "different time zones; name",
    ),
    "self.now.astimezone()": ("uses self.now.astimezone()", "different time zones; name"),
    "time.sleep(1)": ("uses time.sleep()", "it would block every node; wait in the caller"),
    # randomness
    "random.randint(1, 6)": ("uses random.randint()", DICE),
    "random.random()": ("uses random.random()", DICE),
    "from random import choice; choice([1, 2])": ("uses choice()", DICE),
    "random.Random()": ("uses random.Random()", DICE),
    "os.urandom(8)": ("uses os.urandom()", DICE),
    "secrets.token_hex()": ("uses secrets.token_hex()", "let the caller make it"),
    "uuid.uuid4()": ("uses uuid.uuid4()", "self.random.getrandbits(128)"),
    "uuid.uuid1()": ("uses uuid.uuid1()", "self.random.getrandbits(128)"),
    # the node's surroundings
    "os.environ['SHOP']": ("uses os.environ ", ENVIRONMENT),
    "os.environ.get('SHOP')": ("uses os.environ ", ENVIRONMENT),
    "os.getenv('SHOP')": ("uses os.getenv()", ENVIRONMENT),
    "sys.argv": ("uses sys.argv ", ENVIRONMENT),
    "os.getpid()": ("uses os.getpid()", "its own operating system and processes"),
    "os.system('true')": ("uses os.system()", "do that in the caller"),
    "subprocess.run(['true'])": ("uses subprocess.run()", "do that in the caller"),
    "os.listdir('.')": ("uses os.listdir()", "files differ between nodes"),
    "os.path.exists(id)": ("uses os.path.exists()", "files differ between nodes"),
    "open(id)": ("uses open()", "files differ between nodes"),
    "pathlib.Path(id).read_text()": ("uses pathlib.Path(id).read_text()", "files differ"),
    "socket.socket()": ("uses socket.socket()", "every node would do that, again at a restart"),
    "urllib.request.urlopen(id)": ("uses urllib.request.urlopen()", "do that in the caller"),
    "import httpx; httpx.get(id)": ("uses httpx.get()", "do that in the caller"),
    "from requests import get; get(id)": ("uses get()", "do that in the caller"),
    "import redis; redis.Redis()": ("uses redis.Redis()", "do that in the caller"),
    "threading.Thread(target=self.add).start()": ("uses threading.Thread()", "no place in the log"),
    "asyncio.run(self.add())": ("uses asyncio.run()", "no place in the log"),
    "print(id)": ("uses print()", "use logging, or print in the caller or in a callback"),
    "sys.stdout.write(id)": ("uses sys.stdout ", "use logging"),
    "input()": ("uses input()", "let the caller ask"),
    # what differs between processes
    "globals()['TAX'] = 1": ("uses globals()", "keep it in the machine's state"),
    "builtins = hash(id)": ("uses hash(id)", "use zlib.crc32 or hashlib"),
    "hash((1, item))": ("uses hash((1, item))", "use zlib.crc32 or hashlib"),
    "self.seen[_id(self)] = 1": ("uses _id()", "addresses differ between nodes"),
    # the order of sets
    "for one in {item, id}: pass": ("depends on the order of {item, id}", ORDER + "{item, id})"),
    "for one in self.names: pass": ("depends on the order of self.names", ORDER + "self.names)"),
    "for one in self.orders[id].tags: pass": (
        "depends on the order of self.orders[id].tags",
        ORDER,
    ),
    "for one in self.names or (): pass": ("depends on the order of self.names or ()", ORDER),
    "for one in frozenset([item]): pass": ("depends on the order of frozenset([item])", ORDER),
    "for one in {x for x in item}: pass": ("depends on the order of {x for x in item}", ORDER),
    "for one in self.names | {id}: pass": ("depends on the order of self.names | {id}", ORDER),
    "for one in self.orders.keys() - {id}: pass": (
        "depends on the order of self.orders.keys()",
        ORDER,
    ),
    "for one in self.names.union(item): pass": ("depends on the order of self.names.union", ORDER),
    "names = set(item)\nfor one in names: pass": ("depends on the order of names", ORDER),
    "for o in self.orders.values():\n  for t in o.tags: pass": (
        "depends on the order of o.tags",
        ORDER,
    ),
    "for _, o in self.orders.items():\n  list(o.tags)": ("depends on the order of o.tags", ORDER),
    "[one for one in self.names]": ("depends on the order of self.names", ORDER),
    "{one: 1 for one in self.names}": ("depends on the order of self.names", ORDER),
    "list(self.names)": ("depends on the order of self.names", ORDER),
    "tuple({1, 2})": ("depends on the order of {1, 2}", ORDER),
    "next(iter(self.names))": ("depends on the order of self.names", ORDER),
    "','.join(self.names)": ("depends on the order of self.names", ORDER),
    "[*self.names]": ("depends on the order of self.names", ORDER),
    "first, second = self.names": ("depends on the order of self.names", ORDER),
    "self.orders[id].lines += self.names": ("depends on the order of self.names", ORDER),
    "self.orders[id].lines.extend(self.names)": ("depends on the order of self.names", ORDER),
    "list(map(str, self.names))": ("depends on the order of self.names", ORDER),
    "dict.fromkeys(self.names)": ("depends on the order of self.names", ORDER),
    "enumerate(self.names)": ("depends on the order of self.names", ORDER),
    "sorted(enumerate(self.names))": ("depends on the order of self.names", ORDER),
    "names: set[str] = json.loads(id)\nlist(names)": ("depends on the order of names", ORDER),
    "lists = collections.defaultdict(set)\nlist(lists[id])": (
        "depends on the order of lists[id]",
        ORDER,
    ),
    "first, rest = self.names, id\nlist(first)": ("depends on the order of first", ORDER),
    "','.join(sorted([{id}, self.names])[0])": ("depends on the order of sorted([{id}", ORDER),
    "yield from self.names": ("depends on the order of self.names", ORDER),
    "getattr(time, 'time')()": ("uses time.time ", TIME),
    "self.names.pop()": ("uses self.names.pop()", "remove min(self.names)"),
}


@pytest.mark.parametrize("body", MISTAKES)
def test_a_mistake_is_refused_with_its_place_and_remedy(program: Program, body: str) -> None:
    uses, advice = MISTAKES[body]
    said = refusal(program, body, "_id = id\n")
    line = HEAD.count("\n") + 1 + MACHINE.count("\n") + 1 + body.count("\n")
    assert said.startswith("orders.add " + uses), said
    assert f"(orders.py:{line})" in said and advice in said, said
    assert "\n" not in said, "one mistake is told once"


INNOCENT = """\
if id in self.orders or not amount: return False
order = self.orders[id] = Order(item, amount, lines=[item])
order.cancel(); order.tags |= {"new"}; order.tags.add(item); order.tags.discard(id)
for key, one in self.orders.items(): one.lines.append(key)
{key: one.amount for key, one in self.orders.items()}
---
for one in sorted(self.names): self.orders[one] = Order(one, 1)
---
names = list(self.names)
names.sort()
---
sorted(name.upper() for name in self.names); sorted(sorted(self.names), key=len)
---
len(self.names), sum(len(one) for one in self.names), any(self.names), max(self.names, default="")
---
id in self.names and {id} <= self.names and self.names == {id, item} and self.names & {id}
---
self.names = {one for one in self.names if one != id}; self.names.update(one for one in self.names)
---
(only,) = self.names & {id}
---
self.now + timedelta(days=1), self.now.timestamp(), self.now.astimezone(timezone.utc)
---
datetime(2020, 1, 1), datetime.fromisoformat(id), datetime.fromtimestamp(amount, timezone.utc)
---
time.strftime("%Y", time.gmtime(amount))
---
self.random.randint(1, 6), self.random.choice(["a", "b"]), self.random.shuffle([1, 2])
---
random.Random(self.random.getrandbits(64)).random(), isinstance(self.random, random.Random)
---
uuid.UUID(int=self.random.getrandbits(128), version=4), uuid.uuid5(uuid.NAMESPACE_DNS, id)
---
hashlib.sha256(id.encode()).hexdigest(), hash(3), hash(decimal.Decimal(1)), math.floor(1.5)
---
json.dumps({"id": id}), re.sub("a", "b", id), urllib.parse.quote(id), os.path.join(id, item)
---
logging.getLogger("orders").info("sold %s", id); log.warning("late")
---
hash = open = input = id; print = list; return hash, open, input, print(item)
---
def total(one, seen=()): return one.amount + len(seen)
count = 0
def bump():
    nonlocal count
    count += 1
bump(); return sum(total(one) for one in self.orders.values())
---
try: int(id)
except (ValueError, TimeoutError, asyncio.TimeoutError, socket.timeout) as error: raise
---
RATES[item] * TAX + PRICES["pen"]; id in NAMES; [one for one in SIZES]; FIRST.amount
---
names = [*SIZES]; names.append(3); prices = dict(PRICES); prices[id] = 1
---
RATES[item] * TAX if item in STATES else State(item).value; PATTERN.match(id); DAY; UNSET is id
---
price(amount), half(amount), factorial(amount), STEPS[0](amount), LIMITS.allows(amount)
---
with_items = collections.Counter(item); collections.defaultdict(list)[id].append(item)
---
Ledger.__init__(Ledger()); Cart.make(id).names; Cart.sum(self.names); Ledger.book(LEDGER, amount)
---
sorted(list(self.names) if id else []); getattr(*[self, "names"]); getattr(self, id)
---
(last := amount); first, *rest = sorted(self.names); rest.append(last)
---
with contextlib.suppress(KeyError) as nothing: found = self.orders.get(id) or Order(id, 1)
---
LEDGER.book(amount); longest(self.names); longest(names=self.names)
---
import copy; other = copy.copy(self.orders[id]); other.amount = 3; self.names.copy().add(id)
---
self.stock(id), type(self).LIMIT, self.LIMIT, super().__init__()
---
pathlib.PurePath(id).name, pathlib.Path(id) / item, FOLDER / id
---
import fractions; from itertools import chain; return fractions.Fraction(1, 2), [*chain([1], [2])]
"""
CONSTANTS = """
log = logging.getLogger(__name__)
TAX = decimal.Decimal("0.19")
STATES = ("new", "paid")
RATES = MappingProxyType({"new": 1})
PRICES = {"pen": 3, "ink": int("4")}
PRICES["cap"] = 5
SIZES, NAMES = [1, 2], {"a", "b"}
NAMES.add("c")
FIRST = Order("pen", 1)
PATTERN = re.compile("a+")
DAY = timedelta(days=1)
UNSET = object()
FOLDER = pathlib.Path("shop")

class State(Enum):
    NEW = "new"

@dataclass(frozen=True)
class Limits:
    most: int = 3
    def allows(self, amount): return amount <= self.most

class Ledger:
    def __init__(self): self.rate = 3
    def book(self, amount): return self.rate * amount

class Cart(Ledger):
    def __init__(self, names):
        Ledger.__init__(self)
        self.names = names
    @classmethod
    def make(cls, id): return cls([id])
    @staticmethod
    def sum(names): return len(names)

LIMITS, LEDGER = Limits(), Ledger()

def price(amount: int) -> int: return amount * 3
half = functools.partial(price, 2)

@functools.cache
def factorial(n): return 1 if n < 2 else n * factorial(n - 1)

STEPS = (price, factorial)
def longest(names): return max(sorted(names), key=len)
"""


@pytest.mark.parametrize("body", INNOCENT.split("---\n"))
def test_normal_code_passes(program: Program, body: str) -> None:
    more = "\n    LIMIT: int = 3\n    def stock(self, id): return id in self.orders\n"
    before = CONSTANTS + "\nclass Base(Machine):" + more
    before += "\nMachine = Base\n"
    assert refusal(program, body, before) == ""


STATE = "it is not replicated, and a restart resets it; keep it in the machine's state"
# The code around a write, the write's body, and the expected message.
PROGRAMS = {
    "a global variable that is set": (
        "COUNT = 0", "global COUNT\nCOUNT = 1", "sets the variable COUNT", "keep it in the machine"
    ),
    "a global variable that others set": (
        "RATE = 1\ndef tune():\n    global RATE\n    RATE = 2", "return RATE", "reads RATE",
        "changes it on each node separately; keep it in the machine's state",
    ),
    "a module's variable": ("", "math.pi = 3", "changes math.pi", STATE),
    "a variable of the class": (
        "", "type(self).count = 1", "changes type(self).count", STATE
    ),
    "a dict": ("CACHE = {}", "CACHE[id] = item", "changes CACHE[id]", STATE),
    "a list": ("SEEN = []", "SEEN.append(id)", "changes SEEN ", STATE),
    "a set": ("SEEN = {1}", "SEEN.add(id)", "changes SEEN ", STATE),
    "a list that has two names": (
        "SEEN = []", "seen = SEEN\nseen.append(id)", "changes seen ", STATE
    ),
    "a list that grows": ("SEEN = []", "seen = SEEN\nseen += [id]", "changes seen ", STATE),
    "a list that is handed on": (
        "SEEN = []\ndef note(seen, id): seen.append(id)", "note(SEEN, id)", "changes seen ",
        "through note): " + STATE,
    ),
    "an item of a dict": ("RATES = {'a': [1]}", "RATES[id].sort()", "reads RATES ", "changes it"),
    "a dict that others change": (
        "RATES = {}\ndef tune(rate):\n    RATES['new'] = rate", "return RATES[id]", "reads RATES ",
        "changes it on each node separately",
    ),
    "a list that others change": (
        "class Rates:\n    def tune(self, rate): RATES.append(rate)\nRATES = []", "return RATES[0]",
        "reads RATES ", "changes it on each node separately",
    ),
    "a counter": ("IDS = itertools.count()", "next(IDS)", "changes IDS ", STATE),
    "an instance": (
        "class Ids:\n    last = 0\n    def next(self):\n        self.last += 1\nIDS = Ids()",
        "IDS.next()", "changes self.last ", "through IDS.next): " + STATE,
    ),
    "a record": ("FIRST = Order('a', 1)", "FIRST.amount = 3", "changes FIRST.amount", STATE),
    "shared dice": ("DICE = random.Random(3)", "DICE.random()", "uses DICE", "use self.random"),
    "a lock": ("LOCK = threading.Lock()", "with LOCK: pass", "uses LOCK", "no place in the log"),
    "a dict of the class": (
        "class Base(Machine):\n    cache = {}\nMachine = Base", "self.cache[id] = 1",
        "changes self.cache[id]", STATE,
    ),
    "a frozen set": (
        "STATES = frozenset({'a', 'b'})", "[one for one in STATES]",
        "depends on the order of STATES",
        "use sorted(STATES)",
    ),
    "the start of the process": (
        "STARTED = time.time()", "return STARTED", "uses time.time()", "through STARTED): the time"
    ),
    "a setting": (
        "RATE = int(os.environ.get('RATE', '1'))", "return RATE", "uses os.environ",
        "through RATE): the environment differs between nodes",
    ),
    "a file that was read": (
        "RATES = pathlib.Path(__file__).read_text()", "return RATES",
        "uses pathlib.Path(__file__).read_text()", "through RATES): files differ between nodes",
    ),
    "what a function made at the start": (
        "def load(): return os.environ.get('RATE')\nRATE = load()", "return RATE",
        "uses os.environ ", "through RATE, load): the environment differs between nodes",
    ),
    "a function": (
        "def stamp(): return time.time()\ndef price(n): return stamp()", "price(amount)",
        "uses time.time()", "through price, stamp): the time differs between nodes",
    ),
    "a cached function": (
        "@functools.cache\ndef rate(): return open('rate').read()", "rate()", "uses open()",
        "through rate)",
    ),
    "a function that is handed on": (
        "def later(one): return random.random()", "sorted([1, 2], key=later)",
        "uses random.random()", "through later)",
    ),
    "a function in a table": (
        "def sell(): print()\nSTEPS = MappingProxyType({'sell': sell})", "STEPS[item]()",
        "uses print()", "through STEPS, sell)",
    ),
    "a partial": (
        "def at(zone): return datetime.now(zone)\nnow = functools.partial(at, None)", "now()",
        "uses datetime.now()", "through now, at)",
    ),
    "a context manager": (
        "@contextlib.contextmanager\ndef timed():\n    yield time.perf_counter()",
        "with timed(): pass", "uses time.perf_counter()", "through timed)",
    ),
    "the default of a field": (
        "@dataclass\nclass Parcel:\n    id: str = field(default_factory=uuid.uuid4)", "Parcel()",
        "uses uuid.uuid4 ", "through Parcel)",
    ),
    "a default in a lambda": (
        "@dataclass\nclass Parcel:\n    id: str = field(default_factory=lambda: str(uuid.uuid4()))",
        "Parcel()", "uses uuid.uuid4()", "through Parcel)",
    ),
    "a method of a class": (
        "class Cart:\n    @classmethod\n    def make(cls): cls.last = 3", "Cart.make()",
        "changes cls.last ", "through Cart.make): " + STATE,
    ),
    "a value that may be missing": (
        "class Base(Machine):\n    first: Order | None\nMachine = Base", "list(self.first.tags)",
        "depends on the order of self.first.tags", ORDER,
    ),
    "what a dict may have": (
        "", "list(self.orders.get(id).tags)",
        "depends on the order of self.orders.get(id).tags", ORDER
    ),
    "a lambda of the module": (
        "now = lambda: time.time()", "now()", "uses time.time()", "through now)"
    ),
    "a constructor": (
        "class Parcel:\n    def __init__(self): self.at = datetime.now()", "Parcel()",
        "uses datetime.now()", "through Parcel)",
    ),
    "a method of what the state holds": (
        "@dataclass\nclass Cart:\n    def pay(self): self.at = datetime.now()\n"
        "class Base(Machine):\n    carts: dict[str, Cart]\nMachine = Base",
        "self.carts[id].pay()", "uses datetime.now()", "through self.carts[id].pay)",
    ),
    "a method of self": (
        "class Base(Machine):\n    def stamp(self): return time.time()\nMachine = Base",
        "self.stamp()", "uses time.time()", "through self.stamp)",
    ),
    "a property": (
        "class Base(Machine):\n    @property\n    def at(self): return time.time()\nMachine = Base",
        "self.at", "uses time.time()", "through self.at)",
    ),
    "another command": (
        "from pyraft_fast.machines.machine import write\n"
        "class Base(Machine):\n    @write\n    def stamp(self): return time.time()\n"
        "Machine = Base", "self.stamp()", "uses time.time()", "through self.stamp)",
    ),
    "another machine": (
        "from typing import TypeVar\nM = TypeVar('M')\n"
        "class Stock(Machine):\n    items: set[str]\n"
        "class Base(Machine):\n    def other(self, machine: type[M]) -> M: ...\nMachine = Base",
        "list(self.other(Stock).items)", "depends on the order of self.other(Stock).items", ORDER,
    ),
    "the method above": (
        "class Base(Machine):\n    def add(self): return time.time()\nMachine = Base",
        "super().add()", "uses time.time()", "through super().add)",
    ),
    "a default that is kept": (
        "def note(id, seen=[]):\n    seen.append(id)\n    return seen", "note(id)",
        "changes seen ", "through note): " + STATE,
    ),
    "a default of the start": (
        "def price(at=time.time()): return at", "price()", "uses time.time()", "through price)"
    ),
    "an inner function": ("", "def now(): return time.time()\nnow()", "uses time.time()", "now"),
    "a set for a parameter": (
        "def join(names, sep):\n    return sep.join(names)", "join(self.names, ',')",
        "depends on the order of names", "through join)",
    ),
    "a set for a method's parameter": (
        "class Base(Machine):\n    def first(self, *, names): return [*names][0]\nMachine = Base",
        "self.first(names={id, item})", "depends on the order of names", "through self.first)",
    ),
    "a set that is returned": (
        "def both(a, b): return {a, b}", "[one for one in both(id, item)]",
        "depends on the order of both(id, item)", "use sorted(both(id, item))",
    ),
    "a lambda": ("", "sorted([1], key=lambda _: random.random())", "uses random.random()", DICE),
}  # fmt: skip


@pytest.mark.parametrize("what", PROGRAMS)
def test_a_mistake_is_found_wherever_the_program_has_it(program: Program, what: str) -> None:
    before, body, uses, advice = PROGRAMS[what]
    said = refusal(program, body, before + "\n")
    assert said.startswith("orders.add " + uses), said
    assert advice in said and "\n" not in said, said


def test_the_check_follows_modules_of_the_program_but_not_libraries(program: Program) -> None:
    """A helper in another module of the program counts, wherever it is imported."""
    rates = program(
        "import time\ndef now():\n    return time.time()\nTABLE = {}\ndef set(): TABLE['a'] = 1\n",
        "rates",
    )
    name = rates.__name__
    for before, inside in ((f"import {name} as rates", ""), ("", f"import {name} as rates\n")):
        said = refusal(program, inside + "return rates.now()", before + "\n")
        assert "(rates.py:3, through rates.now): the time differs between nodes" in said
        said = refusal(program, inside + "return rates.TABLE", before + "\n")
        assert f"line 5 of {name} changes it" in said
    said = refusal(program, "return now()", f"from {name} import now\n")
    assert "uses time.time() (rates.py:3, through now)" in said
    assert "reads TABLE" in refusal(program, "return TABLE", f"from {name} import TABLE\n")
    assert not refusal(program, "return responses[404]", "from http.client import responses\n")


def test_every_mistake_in_a_write_is_reported(program: Program) -> None:
    said = refusal(program, "time.time()\nrandom.random()\nfor one in self.names: print(one)")
    lines = said.splitlines()
    assert [line.split(" (")[0] for line in lines] == [
        "orders.add uses time.time()",
        "orders.add uses random.random()",
        "orders.add depends on the order of self.names",
        "orders.add uses print()",
    ]


def test_the_class_is_found_by_the_name_of_the_function(program: Program) -> None:
    assert "through self.add" not in refusal(program, "self.add()", owner=False)
    assert "the order of self.names" in refusal(program, "list(self.names)", owner=False)


def test_variables_of_an_enclosing_function_count_as_outside_state(program: Program) -> None:
    """A machine that is defined in a function can see that function's variables."""
    module = program(
        f"""{HEAD}
def make():
    count, seen, rate = 0, [], 3
    class Orders(Machine):
        def add(self, id):
            nonlocal count
            count += rate
            seen.append(id)
    return Orders
"""
    )
    with pytest.raises(ConfigError) as refused:
        check_pure(module.make().add, "orders.add")
    first, second = str(refused.value).splitlines()
    assert first.startswith("orders.add sets the variable count (")
    assert second.startswith("orders.add changes seen (")


def test_classes_of_one_name_are_told_apart(program: Program) -> None:
    before = """
class A:
    class Item:
        def __init__(self): self.at = time.time()
class B:
    class Item:
        def __init__(self): self.at = 0
"""
    assert not refusal(program, "B.Item()", before)
    assert "through A.Item)" in refusal(program, "A.Item()", before)


def test_names_that_come_later_are_found_later(program: Program) -> None:
    """A check that runs while a module is being imported does not spoil the next check."""
    module = program(
        f"{HEAD}\nfrom pyraft_fast.machines.purity import check_pure\n"
        "class Orders(Machine):\n    parcels: dict[str, Parcel]\n"
        "    def add(self, id):\n        return list(self.parcels[id].names)\n"
        "check_pure(Orders.add, 'orders.add')\n"
        "class Parcel:\n    names: set[str]\n"
    )
    with pytest.raises(ConfigError, match=r"the order of self.parcels\[id\].names"):
        check_pure(module.Orders.add, "orders.add")


def test_a_decorated_write_is_checked(program: Program) -> None:
    before = """
def logged(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)
    return wrapper
"""
    module = program(
        f"{HEAD}{before}class Orders(Machine):\n    names: set[str]\n    @logged\n"
        "    def add(self):\n        return list(self.names)\n"
    )
    with pytest.raises(ConfigError, match=r"orders.add depends on the order of self.names"):
        check_pure(module.Orders.add, "orders.add")


def test_a_function_may_say_that_it_is_fine(program: Program) -> None:
    marked = """
@pure(reason="only logs how long it took")
def took(): return clock()
def clock(): return time.perf_counter()
"""
    assert not refusal(program, "took()", marked)
    assert "through clock" in refusal(program, "took(), clock()", marked)


def test_a_table_may_be_filled_when_the_program_is_imported(program: Program) -> None:
    before = """
STEPS = {}
MARK
def step(function):
    STEPS[function.__name__] = function
    return function
@step
def pay(order): return order.amount
"""
    said = refusal(program, "STEPS[item](self.orders[id])", before.replace("MARK", ""))
    assert said.startswith("orders.add reads STEPS (")
    marked = before.replace("MARK", '@pure(reason="runs at import")')
    assert not refusal(program, "STEPS[item](self.orders[id])", marked)


@pytest.mark.parametrize("reason", ["", " ", None])
def test_a_function_that_is_fine_has_a_reason(reason: Any) -> None:
    with pytest.raises(ConfigError, match="needs a reason"):
        pure(reason=reason)


def test_only_functions_can_be_marked() -> None:
    with pytest.raises(ConfigError, match="marks functions"):
        pure(reason="has no clock")(3)  # type: ignore[type-var]


def test_a_check_leaves_modules_alone_that_come_later(program: Program, tmp_path: Path) -> None:
    """Asking for their source too early would cache the fact that there is none."""
    late = f"late_{next(_numbers)}"
    assert not refusal(program, f"import {late}\nfrom {late} import price\n{late}.price(price(id))")
    (tmp_path / f"{late}.py").write_text("def price(node, words): return 3\n")
    assert fingerprint(importlib.import_module(late).price)
    del sys.modules[late]


def test_functions_that_call_each_other_come_to_an_end(program: Program) -> None:
    lines = [f"def f{n}(a): return f{(n + 1) % 900}(a), f{n // 2}(a)" for n in range(900)]
    assert not refusal(program, "f0(1)", "\n".join(lines) + "\n")


def test_a_function_without_source_passes() -> None:
    names: dict[str, Any] = {"__name__": "nowhere"}
    exec("import time\ndef add(self): return time.time()", names)
    check_pure(names["add"], "orders.add")
    check_pure(len, "orders.add")


def test_a_write_without_source_is_reported_as_unchecked(caplog: pytest.LogCaptureFixture) -> None:
    names: dict[str, Any] = {"__name__": "notebook"}
    exec("def pay(self): pass", names)
    check_pure(names["pay"], "bank.pay")
    assert "bank.pay cannot be checked for determinism" in caplog.text
