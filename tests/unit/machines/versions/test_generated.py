"""Random chains of migrations must do what the same statements do in plain Python, at any size.

Each seed lowers the thresholds in its own way, so a few items take every path. Writes come between
the log entries of a migration, and its leader sometimes fails, so that the next one starts over.
"""

import random
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from pyraft_fast import Table, converts
from pyraft_fast.errors import CommandError
from tests.support.thresholds import draw_thresholds, using
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import renamed


@dataclass
class Order:
    price: int
    note: str = ""


@dataclass
class ShortOrder:
    """Has lost `note`, whose data must stay."""

    price: int


# `orders` and `due` stand for the fields of the class in charge, since a version may move them.
STATEMENTS = (
    "for order in m.orders.values(): order.price += N",
    "m.total += sum(order.price for order in m.orders.values())",
    # No order with a note has a negative price. A new record that equalled one would get its note.
    "m.orders.setdefault(N, Record(-10_000)).price += 1",
    "m.orders.pop(N, 0)",
    "if N in m.orders: m.orders[N] = m.orders.pop(N)",
    "m.orders = {id + 1: order for id, order in m.orders.items()}",
    "m.counts.update({id: order.price for id, order in m.orders.items()})",
    "m.counts.clear()",
    "m.counts[N] = len(m.orders)",
    "for order in m.holds.values(): order.price += 1",
    "m.due.append(N)",
    "while m.due: m.total += m.due.pop()",
)


def same_order(old: Order) -> Order:
    return old


def double_order(old: Order) -> Order:
    return Order(2 * old.price, old.note)


def double_amounts(old: list[int]) -> list[int]:
    return [2 * amount for amount in old]


class Version:
    """One class of the chain, and what its migration does to the model."""

    def __init__(self, rng, before=None, is_last=False):
        self.number = before.number + 1 if before else 1
        self.names = dict(before.names) if before else {"orders": "orders", "due": "due"}
        self.record = rng.choice([Order, ShortOrder]) if before and not is_last else Order
        self.converted, self.source, self.fails = [], "", False
        self.drops = ["counts"] if before and rng.random() < 0.2 and not before.drops else []

        body = {"total": 0}
        for field, function in {"orders": double_order, "due": double_amounts}.items():
            if before and rng.random() < 0.5 and self.record is Order:
                self.converted.append(field)
                self.names[field] = rng.choice([before.names[field], f"{field}_{self.number}"])
                body[f"to_{field}"] = converts(self.names[field], before.names[field])(
                    renamed(function, f"{field}_to_{self.number}")
                )
        if "orders" in self.converted:
            body["to_holds"] = converts("holds")(renamed(same_order, f"holds_to_{self.number}"))
        if before and rng.random() < 0.8:
            lines = [draw(rng) for _ in range(3)]
            if self.record is ShortOrder and any("m.orders = " in line for line in lines):
                # A new record in an assigned dict gets the note of the item that had its key.
                lines = [line for line in lines if "Record" not in line]
            self.source = "\n".join(line for line in lines if not (self.drops and "counts" in line))
            # Each version has code of its own, or it would be taken for a copy of the last.
            body["migrate"] = eval("lambda m, version: self.migrate(m)", {"self": self})

        fields = {
            self.names["orders"]: dict[int, self.record],
            self.names["due"]: list[int],
            "holds": Table[int, self.record],
            "counts": dict[int, int],
            "total": int,
        }
        notes = [f"old values of {name}[].note" for name in fields]
        earlier = [before.kind] if before else []
        self.kind = machine(
            fields, body, version=self.number, earlier=earlier, drops=self.drops, accepts=notes
        )

    def run(self, source, m):
        for field, name in self.names.items():
            source = source.replace(f"m.{field}", f"m.{name}")
        names = {"m": m, "Record": self.record}
        exec(source, names)
        return names.get("state")

    def migrate(self, m):
        self.run(self.source, m)
        if self.fails:
            raise ValueError("a bug")

    def migrate_model(self, model):
        if "orders" in self.converted:
            model.orders = {id: double_order(order) for id, order in model.orders.items()}
        if "due" in self.converted:
            model.due = double_amounts(model.due)
        run_plain(self.source, model)
        if self.drops:
            model.counts = {}

    def check(self, bench, model):
        item = "(id, one.price, one.note)" if self.record is Order else "(id, one.price)"
        source = (
            f"state = [[{item} for id, one in table.items()] for table in (m.orders, m.holds)], "
            "[*m.counts.items()], [*m.due], m.total"
        )
        assert bench(lambda m: self.run(source, m)) == run_plain(source, model)
        assert bench(lambda m: all(m.holds.seconds_left(id) == 60 for id in m.holds))


def draw(rng):
    return rng.choice(STATEMENTS).replace("N", str(rng.randrange(12)))


def run_plain(source, model):
    names = {"m": model, "Record": Order}
    exec(source, names)
    return names.get("state")


def write(bench, version, model, source):
    bench(lambda m: version.run(source, m))
    run_plain(source, model)


def roll_out(rng, bench, old, new, model, steps):
    """Returns False if the leader has failed before the end."""
    for words in bench.versions.local_entries():
        was_old = bench.lineage.version == old.number
        bench.versions.apply(bench.node, words)
        steps.add(words[3])
        in_charge = old if bench.lineage.version == old.number else new
        if was_old and in_charge is new:
            new.migrate_model(model)

        if not bench.lineage.entry.is_frozen and rng.random() < 0.5:
            write(bench, in_charge, model, draw(rng))
        in_charge.check(bench, model)
        if rng.random() < 0.02:
            return False
    return True


def run_chain(seed, steps):
    rng = random.Random(seed)
    model = SimpleNamespace(orders={}, holds={}, counts={}, due=[], total=0)
    old = Version(rng)
    bench = Bench(old.kind).migrate()
    for field in ("orders", "holds"):
        items = f"{{id: Record(id, 'note') for id in range({rng.randint(1, 12)})}}"
        write(bench, old, model, f"m.{field}.update({items}); m.due.append(3)")
    bench(lambda m: [m.holds.expire(id, 60) for id in m.holds])

    for is_last in (False, False, True):
        new = Version(rng, old, is_last)
        bench = Bench(new.kind, before=bench)
        if new.source and rng.random() < 0.3:
            new.fails = True
            with pytest.raises(CommandError, match="a bug"):
                bench.migrate()
            old.check(Bench(old.kind, before=bench), model)
            new.fails = False
        while not roll_out(rng, bench, old, new, model, steps):
            bench = Bench(new.kind, before=bench)
        new.check(bench, model)
        old = new


@pytest.mark.parametrize("seeds", [range(15), pytest.param(range(15, 300), marks=pytest.mark.long)])
def test_migrations_do_what_plain_python_does(seeds):
    steps = set()
    for seed in seeds:
        print("seed", seed)
        with using(draw_thresholds(seed)):
            run_chain(seed, steps)
    assert steps >= {"switched", "load", "move", "replace", "discard"}
