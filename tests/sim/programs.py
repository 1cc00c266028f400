"""Versions of a program with its own commands, for upgrading and rolling back nodes."""

import enum
from decimal import Decimal
from typing import Any
from uuid import UUID

from pyraft_fast._commands.declarations import declared
from pyraft_fast._commands.handlers.databases import callers_database
from pyraft_fast._commands.versions import version
from pyraft_fast._store import rules
from pyraft_fast.errors import TryAgain
from pyraft_fast.raft import Key, read_handler, write_handler
from pyraft_fast.testing._programs import BuiltIn
from pyraft_fast.worker.worker import MergedWorker


def first(node: Any, words: Any) -> str:
    node.data["own"] = "first " + words[1]
    return node.data["own"]


def changed(node: Any, words: Any) -> str:
    """A changed `first` that does not declare a new version."""
    node.data["own"] = "changed " + words[1] + node.data.get("own", "")[:9]
    return node.data["own"]


@callers_database
@version(2, earlier={1: first})
def second(node: Any, words: Any) -> str:
    """Version 2, which keeps `first` as version 1."""
    node.data.set("own", "second " + words[1], keep_expiry=True)
    return node.data["own"]


def draw(node: Any, words: Any) -> str:
    """A command of every version, for `diverging`."""
    number = node.data.setdefault("drawn", {})[words[1]] = str(node.random.getrandbits(48))
    return number


@write_handler
def rank(node: Any, key: Key, amount: int) -> list[Any]:
    """A command of every version that mixes calls with direct changes."""
    node.call("zincrby", key, amount, node.call("spop", "bag") or node.random.randrange(9))
    node.call("pexpire", key, 400)
    node.data["top"] = node.call("zscan", key, 0)
    recent = node.data.setdefault("recent", [])
    node.call("lpush", "recent", amount)
    del recent[3:]
    return node.data["top"]


@write_handler
def note_time(node: Any, key: Key) -> int | None:
    """A command of every version. It replaces a name made of the time, and gives None if equal."""
    before, node.data[key] = node.data.get(key), f"{node.now():.6f}"
    return None if node.data[key] == before else 1


class State(str, enum.Enum):
    PAID = "paid"
    SENT = "sent"


@callers_database
def advance(node: Any, words: Any) -> None:
    """A command of every version that changes a record which a digest sees only in part."""
    if "records" not in node.data:
        node.data["records"] = {"open": {number: ["new"] for number in range(20)}}
    record = node.data["records"]["open"][node.store.now_ms % 20]
    state = State.SENT if record[0] == State.PAID else State.PAID
    record[0] = state
    node.data["records"]["open"][node.random.randrange(20)] = record
    node.call("restore", "saved", 0, node.call("dump", "records"), "replace")
    node.data["saved"]["last"] = node.call("hget", "records", "open")[0]
    bills = node.data.setdefault("bills", [])
    bill = {"id": UUID(int=node.random.getrandbits(128)), "sum": Decimal("0.10")}
    node.call("lpush", "bills", bill)
    for bill in bills:
        bill["sum"] += Decimal("0.01")
        node.call("ltrim", "bills", 0, 9)
    node.set_ttl("saved", node.now())
    node.data["records"]["text"] = f"half an emoji \ud83d at {node.now()}"
    node.call("sadd", "numbers", node.random.randrange(5))
    numbers = node.data.setdefault("sorted", ["0"])
    node.call("sort", "numbers", "store", "sorted")
    numbers.reverse()


def regret(node: Any, words: Any) -> Any:
    """A command of every version. It changes much, and fails at a random step or not at all.

    It returns None if the changes of an earlier failure have stayed although the level undoes them.
    """
    if node.store.level < rules.JOURNAL:
        return 0
    if "regretted" in node.data:
        return None
    node.data["regretted"] = True
    ledger = node.data.setdefault("counts", {str(number): [number] for number in range(80)})
    name = str(node.random.randrange(80))
    steps = [
        lambda: ledger[name].append(ledger[name].pop() + 1),
        lambda: ledger.update({name: ledger.pop(name)}),
        lambda: node.call("sadd", "bag", name),
        lambda: node.call("spop", "bag"),
        lambda: node.call("lpush", "regrets", name) > 70 and node.call("rpop", "regrets", 3),
        lambda: node.call("hsetex", "brief fields", "px", 300, "fields", 1, name, 1),
        lambda: node.call("del", "brief", "top"),
        lambda: node.call("move", "bag", 1),
        lambda: node.call("publish", "regrets", name),
    ]
    for step in node.random.sample(steps, 5):
        step()
        if node.random.random() < 0.1:
            raise TryAgain("regretted")
    del node.data["regretted"]
    return 1


@read_handler
def browse(node: Any) -> int | None:
    """A read that spoils what `regret` has stored. It returns None if anything else sees that."""
    ledger = node.data.get("counts", {})
    if any(len(counts) != 1 for counts in ledger.values()):
        return None
    for name in list(ledger)[::2]:
        ledger.pop(name).clear()
    for counts in ledger.values():
        counts.append({"unstorable"})
    return 1 if node.call("hlen", "counts") in (0, 80) else None


HANDLERS = (
    {"own": first},
    {"own": second},
    {"own": changed, "new": first},
    {"new": changed},
)
COMMON_HANDLERS = {
    "draw": draw,
    "rank": rank,
    "advance": advance,
    "note_time": note_time,
    "regret": regret,
    "browse": browse,
}
PROGRAMS = range(len(HANDLERS))
WORKERS: dict[int, Any] = {}  # shared by all nodes of a run; workers track their tables' watchers


def is_misdeclared(programs: set[int]) -> bool:
    """Whether `second` vouches for `changed` as its version 1, and no node can contradict it."""
    return programs == {1, 2}


def worker_of(program: int) -> Any:
    """Return the worker with the command tables of one version."""
    if program not in WORKERS:
        WORKERS[program] = new_worker(program)
    return WORKERS[program]


def new_worker(program: int) -> Any:
    """The same for a node that adds commands of its own."""
    worker = MergedWorker(None, BuiltIn())
    for name, function in {**HANDLERS[program], **COMMON_HANDLERS}.items():
        is_entry = isinstance(function, list) or declared(function).is_typed
        worker.handler[name] = function if is_entry else [function, "we", 1, 1]
    return worker
