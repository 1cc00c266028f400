"""A reader of changes gets values only in the meaning of its own class."""

import pytest

from pyraft_fast import Index, Table, converts
from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._changes import Changes
from pyraft_fast.machines._feed.feed import Position
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import release


def to_cents(old: int) -> int:
    return old * 100


def read(name, function):
    pending = PendingRead(name)
    try:
        pending.set(function())
    except TryAgain as error:
        pending.set(error)
    return pending


@pytest.mark.parametrize("event", ["write", "expiry"])
def test_a_resumed_reader_waits_for_its_version(event):
    fields = {"t": Table[str, int]}
    euros = Bench(machine(fields)).migrate()
    euros(lambda m: m.t.update(a=7))
    bench = release(euros, fields, {"to_cents": converts("t")(staticmethod(to_cents))})
    feed = bench.node.machines.feed
    feed.cluster = lambda: 1
    feed.keep()
    changes = Changes(bench.node.machines, bench.lineage.newest.shape.kind, read, Position(1, 0, 0))

    if event == "write":
        bench(lambda m: m.t.update(a=7))
    else:
        bench.store.changes.on_expired["m.t"]("b", 7)
    feed.has_ended = True  # so that the reader returns where it would wait
    assert list(changes) == []

    bench.migrate()
    assert next(changes).value == {"t": {"a": 700}}
    bench.store.begin(1000)
    bench(lambda m: m.t.update(c=50))
    assert next(changes)[1:4] == ("t", "c", 50)


@pytest.mark.parametrize("since", [None, Position(1, 0, 0)])
def test_a_selection_begins_when_its_version_is_in_charge(since):
    fields = {"t": Table[str, int]}
    euros = Bench(machine(fields, {"by_price": Index("t")})).migrate()
    euros(lambda m: m.t.update(a=7))
    body = {"by_price": Index("t"), "to_cents": converts("t")(staticmethod(to_cents))}
    bench = release(euros, fields, body)
    feed = bench.node.machines.feed
    feed.cluster = lambda: 1
    feed.keep()
    changes = Changes(bench.node.machines, bench.lineage.newest.shape.kind, read, since)
    selected = changes.of(lambda m: m.by_price[700])

    bench(lambda m: m.t.update(b=700))
    feed.has_ended = True
    assert list(selected) == []

    bench.migrate()
    assert next(selected).items == {"a": 700}
    bench.store.begin(1000)
    bench(lambda m: m.t.update(a=50))
    assert next(selected).gone == ("a",)
