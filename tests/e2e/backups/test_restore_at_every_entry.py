"""A random history is restored at each of its entries. Each new cluster is read, and then written.

The old cluster is read after every write, so what we expect comes from no replay.
"""

import random
from datetime import datetime, timedelta, timezone

import pytest

from pyraft_fast.client import Client
from tests.e2e.cluster import Node, eventually
from tests.e2e.command_line import command
from tests.support.samples import sample
from tests.support.thresholds import as_source

PROGRAM = """
from datetime import datetime
from pyraft_fast import Leases, Machine, Timers, converts, raft, read, write

class Bank(Machine):
    balances: dict[int, int]
    desks: Leases[int, str]
    timers: Timers

    def unit(self): return 1

    @write
    def pay(self, id: int) -> None:
        self.balances[id] = self.balances.get(id, 0) + self.unit()

    @write
    def open(self, count: int) -> None:
        for id in range(count): self.pay(id)

    @write
    def sit(self, id: int) -> None:
        self.desks[id] = "taken"
        self.desks.expire(id, 3600)

    @write
    def plan(self, id: int, due: datetime) -> None:
        self.timers.after(3600, key=id).pay(id)
        self.timers[id].due = due

    @read
    def show(self) -> str:
        euros = {id: amount / self.unit() for id, amount in self.balances.items()}
        hours = {id: round(self.desks.seconds_left(id) / 3600) for id in self.desks}
        return repr([euros, hours, {key: str(timer.due) for key, timer in self.timers.items()}])

    @read
    def overdue(self) -> int:
        return sum(timer.due <= self.now for timer in self.timers.values())

class Bank2(Bank, name="bank", version=2, since=1, earlier=[Bank]):
    def unit(self): return 100

    @converts("balances")
    @staticmethod
    def to_cents(old: int) -> int: return old * 100

@raft.write_handler
def note(node, key: raft.Key):
    node.data.setdefault(key, []).append(f"{node.now()} {node.random.random()}")

raise SystemExit(raft.make_default_node(machines=[CLASS], handlers=[note]).run())
"""
THRESHOLDS = {"migrated_items_max": 2, "switch_items_max": 1}  # so items are converted in steps
READS = (
    "BANK.SHOW",
    "LRANGE notes 0 -1",
    "GET key",
    "PEXPIRETIME key",
    "HGETALL fields",
    "HPEXPIRETIME fields FIELDS 3 0 1 2",
)
ZONE = timezone(timedelta(hours=1))
PARTS = 4  # tests that share the entries of one history, since each restore takes seconds


def draw_writes(rng, rounds):
    writes = []
    for _ in range(rounds):
        id, seconds = rng.randrange(3), rng.randint(3600, 7200)
        writes += [
            "NOTE notes",
            f"SET key {id} EX {seconds}",
            f"HSETEX fields EX {seconds} FIELDS 1 {id} {seconds}",
            f"BANK.SIT {id}",
            f"BANK.PLAN {id} {datetime(2099, 1, 1 + id, tzinfo=ZONE).isoformat()}",
        ]
    return rng.sample(writes, len(writes))


def read(client):
    return [client.command(*line.split()) for line in READS]


def applied(node):
    return int(node.info()["raft_applied_index"])


def await_migration(node, client):
    def is_done():
        bank = client.command("RAFT.VERSIONS")["machines"]["bank"]
        return bank["version"] == 2 and not bank["migration"]

    eventually(is_done, what=node.text)


def make_history(node, program, writes):
    """Returns what was read after each step, by the index that the node had applied by then."""
    eventually(node.start().is_ready, what=node.text)
    half = len(writes) // 2
    overdue = ["RAFT.TIMER HOLD", "BANK.PLAN 9 2020-01-01T00:00:00Z"]
    steps = ["BANK.OPEN 9", *writes[:half], *overdue, "upgrade", "RAFT.TIMER RELEASE"]
    with Client(node.addr) as client:
        seen = {applied(node): read(client)}
        for line in steps + writes[half:]:
            if line == "upgrade":
                node.kill()
                program.write_text(
                    program.read_text().replace("machines=[Bank]", "machines=[Bank2]")
                )
                node.start()
                await_migration(node, client)
            else:
                client.command(*line.split())
            if line == "RAFT.TIMER RELEASE":
                eventually(lambda: client.command("BANK.OVERDUE") == 0)
            seen[applied(node)] = read(client)
        client.command("SET", "last", 1)  # the files then say that all before it is committed
    node.kill()
    return seen


@pytest.fixture(scope="module", params=sample(1, range(4)))
def history(request, tmp_path_factory):
    """A stopped node, and what was read from it."""
    seed, folder = request.param, tmp_path_factory.mktemp("history")
    program = folder / "bank.py"
    program.write_text(as_source(THRESHOLDS) + PROGRAM.replace("CLASS", "Bank"))
    writes = draw_writes(random.Random(seed), rounds=4 if seed else 1)
    node = Node("1", folder / "n1", program=[str(program)])
    try:
        yield node, make_history(node, program, writes)
    finally:
        node.cleanup()


@pytest.mark.parametrize("first", range(1, PARTS + 1))
def test_every_moment_is_restored_exactly_and_takes_writes(nodes, history, first):
    """The oracle is what we read from the old cluster just before or just after that entry."""
    rng = random.Random(first)
    old, seen = history
    (program,) = old.program

    for index in range(first, max(seen) + 1, PARTS):
        new = nodes("1", program=old.program)
        flags = "--before-index", index + 1, "--dir", new.folder, "--program", program
        status, said = command("restore", old.folder, *flags)
        assert status == 0 and "outcome" not in said, said

        # A step may take several entries, of which only one changes what we read.
        before = max((at for at in seen if at <= index), default=min(seen))
        after = min(at for at in seen if at >= index)
        eventually(new.start().is_ready, what=new.text)
        with Client(new.addr) as client:
            restored = read(client)
            assert restored in (seen[before], seen[after]), index
            await_migration(new, client)
            assert read(client) == restored, index
            for line in ["BANK.PAY 99", *draw_writes(rng, 1)]:
                client.command(*line.split())
            shown, notes, *_ = read(client)
            assert "99: 1.0" in shown and notes[:-1] == restored[1], index
        new.kill()
