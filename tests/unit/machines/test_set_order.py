"""The less obvious ways in which the order of a set reaches the data, and warnings for handlers."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyraft_fast import Node
from pyraft_fast.worker.worker import Worker
from tests.e2e.cluster import free_port
from tests.unit.machines.programs import HEAD, Program, refusal
from tests.unit.machines.programs import program as program

AROUND = """
import heapq
from collections.abc import Iterable
log = logging.getLogger("shop")
SHARES = {"ann": 0.1, "bob": 0.2}
class Size(Enum):
    BIG = 1
@dataclass(frozen=True)
class Bid:
    who: str
    amount: int
@dataclass
class Tidy:
    tags: set[str]
    def __repr__(self): return repr(sorted(self.tags))
def first(names: Iterable[str]): return next(iter(names))
def letters(word): return set(word)
def share(name) -> float: return 0.1
class Base(Machine):
    prices: dict[str, float]
    exact: dict[str, decimal.Decimal]
    groups: dict[str, set[str]]
    pairs: set[tuple[str, float]]
    teams: set[frozenset[str]]
    bids: set[Bid]
    sizes: set[Size]
    numbers: set[int]
    queue: list[str]
    tidy: Tidy
Machine = Base
"""
TIES = """\
max(self.names, key=len)
min(self.names, key=self.prices.get)
max(*self.names, key=len)
sorted(self.names, key=str.lower)
sorted(list(self.names), key=len)
sorted([*self.names], key=len)
sorted(filter(None, self.names), key=len)
max((name for name in self.names if name), key=len)
max(self.names - {id}, key=lambda name: (len(name), name[0]))
max(self.bids, key=lambda bid: bid.amount)
max(self.pairs, key=lambda pair: pair[1])
heapq.nlargest(2, self.names, key=len)
sorted(self.teams)
names = list(self.names); names.sort(key=len)"""
ROUNDING = """\
sum(len(name) / 10 for name in self.names)
sum([self.prices[name] * 2 for name in self.names])
sum(SHARES[name] for name in self.names)
sum(-price for _, price in self.pairs)
sum(0.1 if name else 1 for name in self.names)
sum(round(share(name), 2) for name in self.names)
sum(map(float, self.names))
math.prod(map(share, self.names))"""
OTHERS = """\
f"{self.names}"
f"{self.orders[id]!r}"
str(self.groups)
repr((id, self.names))
"%s" % self.names
"{names}".format(names=self.names)
json.dumps({"names": self.names}, default=list)
self.queue = self.names
self.queue[:] = self.names
Order(item, 1, lines=self.names)
sum(([name] for name in self.names), [])
self.prices.update(self.pairs)
first(self.names)
list(letters(id))
list(self.names.symmetric_difference(item))
list(json.loads(id).get(item, set()))
list(itertools.permutations(self.names))
list(itertools.chain.from_iterable(self.groups.values()))
{name for name in self.names if self.random.random() < 0.5}
names: Iterable[str] = self.names; list(names)
def inner(names: set[str]): return list(names)"""
FINE = """\
max(sorted(self.names), key=len), min(self.names), max(self.names, key=None)
max(self.names, key=lambda name: (len(name), name)), sorted(self.names, key=str)
max(self.bids, key=lambda bid: (-bid.amount, bid.who)), min(self.sizes, key=lambda s: s.value)
max(self.pairs, key=lambda pair: (pair[1], pair[0])), sorted(self.teams, key=sorted)
max(self.names, {id}, key=len), max(self.groups.values(), key=len)
names = list(self.names); names.sort(); names.sort(key=len); max(names, key=len)
sum(self.numbers), sum(map(len, self.names)), sum(name > id for name in self.names)
sum(self.exact[name] * 2 for name in self.names), sum(bid.amount for bid in self.bids)
sum(self.prices.values()), math.fsum(share(name) for name in self.names)
sum(share(name) for name in sorted(self.names))
f"{sorted(self.names)} {len(self.names)} {self.tidy} {self.orders[id].item}"
json.dumps(self.groups, default=sorted)
log.info(f"{self.names}"); raise ValueError(f"not one of {self.names}")
Order(item, 1, self.names); self.groups[id] = self.names
sorted(itertools.chain.from_iterable(self.groups.values()))
both = {"names": self.names, "queue": self.queue}; list(both["queue"])"""
DOUBTFUL = """\
sum(json.loads(name) for name in self.names)
max(self.numbers, key=abs)
collections.Counter(self.names)"""


@pytest.mark.parametrize(
    ("body", "remedy"),
    [
        (body, remedy)
        for bodies, remedy in ((TIES, "end the key"), (ROUNDING, "math.fsum"), (OTHERS, "sorted("))
        for body in bodies.splitlines()
    ],
)
def test_a_write_that_depends_on_the_order_is_refused(
    program: Program, body: str, remedy: str
) -> None:
    (said,) = refusal(program, body, AROUND).splitlines()
    assert said.startswith("orders.add depends on the order of ")
    assert "(orders.py:" in said and remedy in said


@pytest.mark.parametrize("body", FINE.splitlines())
def test_the_remedies_pass(program: Program, body: str, caplog: pytest.LogCaptureFixture) -> None:
    assert refusal(program, body, AROUND) == ""
    assert not caplog.messages


@pytest.mark.parametrize("body", DOUBTFUL.splitlines())
def test_a_write_that_may_be_right_starts_with_a_warning(
    program: Program, body: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert refusal(program, body, AROUND) == ""
    (said,) = caplog.messages
    assert said.startswith("orders.add may depend on the order of ")


HANDLERS = """\
def stamp(node, words): node.data["at"] = time.time()
def pick(node, words): node.data["one"] = max(set(words), key=len)
def fine(_, words): NODE.data["at"] = NODE.now() + NODE.random.random()
@pure(reason="only prints")
def excused(node, words): print(words)
class Counting:
    count = 0
    def __call__(self, node, words): self.count += 1
wrapped = functools.partial(stamp)
"""


def test_write_handlers_get_one_warning_and_still_run(
    program: Program, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    def warned() -> list[str]:
        return [text.partition("] ")[2] for text in caplog.messages if "write handler" in text]

    module = program(HEAD + HANDLERS)
    node = vars(module)["NODE"] = Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path / "data")
    for name in ("stamp", "fine", "excused"):
        node.worker.handler[name] = [getattr(module, name), "we", 0, 0]
    node.worker.handler["read"] = [module.stamp, "r", 0, 0]
    with node:
        assert warned() == [
            f"write handler 'stamp' uses time.time() (orders.py:{len(HEAD.splitlines()) + 1}): "
            "the time differs between nodes; use node.now()"
        ]
        node.request("stamp", strict=True)
        node.worker.handler["pick"] = [module.pick, "e", 0, 0]
        node.worker.handler["count"] = [module.Counting(), "we", 0, 0]
        extra = Worker(f"127.0.0.1:{free_port()}")
        extra.handler["wrapped"] = [module.wrapped, "we", 0, 0]
        node.regist_worker(2, extra)
    assert [text.partition(" (orders.py")[0] for text in warned()[1:]] == [
        "write handler 'pick' depends on the order of set(words)",
        "write handler 'count' changes self.count",
        "write handler 'wrapped' uses time.time()",
    ]
