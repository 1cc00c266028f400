"""Large jobs in steps, as the manual advises them, and the short migration that drops a dict."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

import msgspec

from pyraft_fast import Index, Machine, Timers, read, write
from pyraft_fast.testing import Cluster
from tests.support.manual import blocks
from tests.unit.machines.bench import Bench


@dataclass
class Order:
    customer: str
    price: int
    amount: int
    total: int | None = None


class Shop(Machine):
    orders: dict[int, Order]
    by_id: Index[Order] = Index.by_key("orders")
    by_customer: Index[Order] = Index("orders", "customer")
    timers: Timers

    @write
    def make_up_orders(self, count: int) -> None:
        for id in range(count):
            self.orders[id] = Order(f"customer{id % 3}", price=5, amount=2)

    @write
    def fill_totals(self, after: str | None = None) -> None:
        page = self.by_id.page(after=after, limit=200)
        for order in page.items:
            order.total = order.price * order.amount
        if page.next:
            self.timers.after(0, key="fill").fill_totals(page.next)

    @read(waits=True)
    def until_done(self, job: str) -> str:
        if job in self.timers:
            self.wait()
        return "done"

    @read
    def total(self, id: int) -> int | None:
        return self.orders[id].total

    @write
    def refund(self, customer: str, after: str | None = None) -> None:
        page = self.by_customer[customer].page(after=after, limit=200)
        for order in page.items:
            order.price //= 2
        if page.next:
            self.timers.after(0, key=f"refund {customer}").refund(customer, page.next)

    @write
    def load(self, lines: bytes) -> None:
        for id, order in msgspec.json.Decoder(tuple[int, Order]).decode_lines(lines):
            self.orders[id] = order

    @read
    def all(self) -> dict[int, Order]:
        return self.orders.copy()


@contextlib.contextmanager
def interrupted(cluster: Cluster) -> Iterator[None]:
    """A job that starts in this block takes one step, and the others after a restart."""
    cluster.command("RAFT.TIMER", "HOLD")
    yield
    cluster.change_leader()
    cluster.restart()
    cluster.command("RAFT.TIMER", "RELEASE")
    cluster.pass_time(2)


def test_a_job_fills_a_field_of_all_items() -> None:
    with Cluster(Shop) as cluster:
        cluster[Shop].make_up_orders(500)
        with interrupted(cluster):
            cluster[Shop].fill_totals()
            assert cluster[Shop].total(499) is None
        assert cluster[Shop].until_done("fill") == "done"
        assert {order.total for order in cluster[Shop].all().values()} == {10}


def test_a_correction_changes_each_selected_item_once() -> None:
    with Cluster(Shop) as cluster:
        cluster[Shop].make_up_orders(1500)
        with interrupted(cluster):
            cluster[Shop].refund("customer1")
            assert sum(order.price == 2 for order in cluster[Shop].all().values()) == 200
        assert [order.price for order in cluster[Shop].all().values()] == [5, 2, 5] * 500


def test_a_deletion_goes_on_until_nothing_is_left() -> None:
    (code,) = [code for code in blocks("changing.md", "python") if "def forget" in code]
    names = {"write": write}
    exec(code, names)
    shop = type("Shop", (Shop,), {"forget": names["forget"]})
    with Cluster(shop) as cluster:
        cluster[shop].make_up_orders(1500)
        with interrupted(cluster):
            cluster[shop].forget("customer0")
            assert len(cluster[shop].all()) == 1300
        assert [*cluster[shop].all()] == [id for id in range(1500) if id % 3]
        assert cluster[shop].until_done("forget customer0") == "done"


def test_a_write_decodes_the_rows_of_an_import() -> None:
    rows = [[id, {"customer": "x" * 1000, "price": id, "amount": 1}] for id in range(400)]
    lines = [json.dumps(row).encode() for row in rows]
    with Cluster(Shop) as cluster:
        for batch in (lines[:250], lines[250:]):
            cluster[Shop].load(b"\n".join(batch))
        assert [order.price for order in cluster[Shop].all().values()] == [*range(400)]


class Notes(Machine):
    texts: dict[int, str]
    is_in_use: bool = False

    @write
    def put(self, id: int, text: str) -> None:
        self.texts[id] = text

    @read
    def get(self, id: int) -> str | None:
        return self.texts.get(id)


class Desk(Machine):
    notes: dict[int, str]
    timers: Timers

    @write
    def put(self, id: int, text: str) -> None:
        if self.other(Notes).is_in_use:
            self.notes.pop(id, None)
            self.other(Notes).put(id, text)
        else:
            self.notes[id] = text

    @read
    def get(self, id: int) -> str | None:
        return self.notes[id] if id in self.notes else self.other(Notes).get(id)

    @write
    def move_notes(self) -> None:
        new = self.other(Notes)
        new.is_in_use = True
        for id in list(islice(self.notes, 200)):
            new.texts[id] = self.notes.pop(id)
        if self.notes:
            self.timers.after(0, key="move").move_notes()


class OldDesk(Machine, name="desk"):
    notes: dict[int, str]

    @write
    def put_many(self, count: int) -> None:
        self.notes.update({id: f"old {id}" for id in range(count)})


class EmptyDesk(Machine, name="desk"):
    @read
    def ping(self) -> None: ...


def test_a_dict_moves_into_another_machine_while_it_is_used() -> None:
    expected = {id: f"old {id}" for id in range(450)}
    with Cluster(OldDesk) as cluster:

        def put(id: int) -> None:
            cluster[Desk].put(id, "new")
            expected[id] = "new"

        cluster[OldDesk].put_many(450)
        cluster.upgrade(Desk, Notes)
        put(1)
        assert cluster[Notes].get(1) is None  # the old release may still be reading
        with interrupted(cluster):
            cluster[Desk].move_notes()
            for id in (2, 300, 999):  # one that has moved, one that has not, and a new one
                put(id)
            for id in (1, 2, 3, 300, 301, 999):
                assert cluster[Desk].get(id) == expected[id]
        cluster.upgrade(EmptyDesk)
        assert {id: cluster[Notes].get(id) for id in expected} == expected
        assert cluster.node.machines.versions.warnings() == []


def test_a_subclass_drops_a_dict_and_serves_its_commands_meanwhile() -> None:
    class Smaller(EmptyDesk, name="desk", version=2, since=1, earlier=[EmptyDesk], drops=["notes"]):
        pass

    before = Bench(OldDesk).migrate()
    before(lambda machine: machine.put_many(3))
    during = Bench(Smaller, before=before)
    assert during.lineage.newest.methods["desk.ping"].pinned == "desk.ping@1"
    assert during.versions.standing()["machines_waiting"] == ""
    assert not during.migrate().store.databases.enter("desk.notes").data
