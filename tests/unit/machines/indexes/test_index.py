"""Ordered indexes."""

import base64
import random
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from ipaddress import IPv4Address
from typing import Any
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, Field, create_model

from pyraft_fast import Index, Machine, Page, Table, read, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast.errors import CommandError, ConfigError, Duplicate, InvalidCursor, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._indexes.entries import write_cursor
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.seats import Seat, Second


@dataclass
class Offer:
    row: int
    price: float | None
    tags: tuple[str, ...] = ()
    sizes: tuple[tuple[int, int], ...] = ()


@pytest.fixture
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thresholds, "index_step_items", 8)


def test_assigning_to_an_index_points_to_its_table() -> None:
    run = Bench(machine({"t": Table[str, Offer]}, {"order": Index("t", "row")}))
    run(lambda m: m.t.update(a=Offer(1, 1.0)))
    with pytest.raises(CommandError, match=r"order, which is an index .* change the table"):
        run(lambda m: setattr(m, "order", []))
    assert run(lambda m: m.order.count()) == 1
    run(lambda m: m.t.clear())
    assert run(lambda m: m.order.count()) == 0


def test_an_index_agrees_with_sorting_the_table(small_steps: None) -> None:
    """The oracle sorts and filters the whole table for each query. Commands that fail and restarts
    come in between, and must not disturb the index."""
    kind = machine({"t": Table[str, Offer]}, {"order": Index("t", "row", "price")})
    rng, run = random.Random(2), Bench(kind)

    def change(m: Any) -> None:
        key, price = rng.choice("abcdefghij"), rng.choice([None, 1.0, 2.0, 3.0])
        match rng.randrange(4) if key in m.t else 0:
            case 0:
                m.t.set(key, Offer(rng.randrange(4), price), keep_expiry=False)
            case 1:
                m.t[key].price = price
            case 2:
                m.t.expire(key, 1)
            case 3:
                del m.t[key]

    def command(m: Any) -> None:
        for _ in range(rng.randrange(4)):
            change(m)
        low, high, reverse = (rng.randrange(3), 2.0), rng.randrange(4), rng.random() < 0.5
        found = m.order.keys(low=low, high=high, reverse=reverse), m.order.count(low=low, high=high)
        first = m.order.items(limit=2)
        rows = sorted((one.row, one.price or 0, key) for key, one in m.t.items())
        keys = [row[2] for row in rows if low <= row and row[0] <= high]
        assert found == (keys[::-1] if reverse else keys, len(keys))
        assert first == [(row[2], m.t[row[2]]) for row in rows[:2]]

    for step in range(600):
        if step % 100 == 99:
            run = Bench(kind, before=run)
        rng.choice([run.store.begin, run.store.begin_read])(step * 400)
        run(command)
        with pytest.raises(ZeroDivisionError):
            run(lambda m: (change(m), m.order.count(), 1 / 0))


def test_a_read_does_not_stall_a_node_that_is_indexing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(thresholds, "read_indexed_items_max", 1)
    old = Bench(Second).migrate()
    old(lambda m: m.places.update(a=Seat(2), b=Seat(1)))
    run = Bench(Second, before=old)
    run.store.background_jobs.wake = list
    with pytest.raises(TryAgain, match="still indexing"):
        run.command("seats.dearest")
    assert run.store.background_jobs.why_not_ready() == "the node is indexing seats.places"
    while run.store.background_jobs.do_some():
        continue
    assert not run.store.background_jobs.why_not_ready()
    assert run.command("seats.dearest") == [{"cents": 2, "buyer": None}]


@pytest.mark.parametrize(
    ("index", "message"),
    [
        (Index("other", "row"), "no dict called 'other'"),
        (Index("t", "cost"), "Offer has no field 'cost'"),
        (Index("t", "sizes"), "sizes cannot be ordered"),
        (Index("t", "tags", "tags"), "only one list"),
        (Index("t", len), "takes names"),
    ],
)
def test_a_wrong_index_is_refused_at_the_start(index: Any, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        Bench(machine({"t": dict[str, Offer]}, {"order": index}))


@pytest.mark.parametrize("value", [int, int | None])  # stored as it is, and as msgpack
def test_an_index_follows_writes_while_it_is_built(small_steps: None, value: Any) -> None:
    """The oracle is the table itself, sorted by value and key once the index is complete."""
    kind, rng = machine({"t": dict[int, value]}, {"order": Index("t")}), random.Random(3)
    old = Bench(kind)
    old(lambda m: m.t.update({key: rng.randrange(50) for key in range(200)}))
    run = Bench(kind, before=old).migrate()
    run.lineage.start_indexes()
    steps = 0
    while run.store.background_jobs.do_some():
        steps += 1
        run(lambda m: (m.t.pop(rng.randrange(250), 0), m.t.update({rng.randrange(250): 7})))
    assert steps > 40
    assert run(lambda m: m.order.keys() == sorted(m.t, key=lambda key: (m.t[key], key)))


def test_an_item_that_replaces_an_equal_expired_one_has_its_entry() -> None:
    run = Bench(machine({"t": Table[str, Offer]}, {"order": Index("t", "row")}))
    run(lambda m: (m.t.update(a=Offer(1, 1.0)), m.t.expire("a", 1), m.order.count()))
    run.store.begin_read(run.store.now_ms + 1000)
    run(lambda m: m.t.update(a=Offer(1, 2.0)))
    assert run(lambda m: m.order.values()) == [Offer(1, 2.0)]


class Line(BaseModel):
    item: str


class User(BaseModel):
    email: str | None
    tags: set[str] = set()
    lines: list[Line] | None = None


class Users(Machine):
    users: Table[str, User]
    by_email: Index[User] = Index("users", "email", unique=True)
    by_tag: Index[User] = Index("users", "tags", "email")
    by_item: Index[User] = Index("users", "lines.item")

    @write
    def add(self, name: str, user: User) -> None:
        self.users[name] = user

    @read
    def page(self, after: str | None = None) -> Page[User]:
        return self.by_email.page(after=after, limit=2)


def test_a_unique_index_refuses_a_write_that_leaves_duplicates() -> None:
    def swap(m: Any) -> None:
        m.users["a"].email, m.users["b"].email = "y", "x"

    run = Bench(Users)
    emails = {"a": "x", "b": "y", "c": None, "d": None}
    run(lambda m: m.users.update({name: User(email=one) for name, one in emails.items()}))
    for statement in (
        lambda m: m.users.update(e=User(email="x")),
        lambda m: setattr(m.users["c"], "email", "x"),
        lambda m: m.users.update(e=User(email="z"), f=User(email="z")),
        lambda m: m.users.update(a=User(email="x", tags={"t"}), e=User(email="x")),
        lambda m: setattr(m, "users", {"e": User(email="z"), "f": User(email="z")}),
    ):
        with pytest.raises(Duplicate, match=r"another item of users\.users has the same email"):
            run(statement)
    assert run(lambda m: {name: one.email for name, one in m.users.items()}) == emails
    run(swap)
    run(lambda m: m.users.update(e=m.users.pop("a")))
    run(lambda m: m.users.expire("b", 1))
    run.store.begin_read(run.store.now_ms + 1000)
    run(lambda m: m.users.update(f=User(email="x")))
    assert run(lambda m: m.by_email.keys()) == ["c", "d", "f", "e"]
    assert run(lambda m: [m.by_email.get(one) for one in ("y", "z", None)]) == [
        User(email="y"),
        None,
        None,
    ]


def test_duplicates_from_before_a_unique_index_can_still_be_edited() -> None:
    old = Bench(machine({"t": dict[str, User]}))
    old(lambda m: m.t.update(a=User(email="x"), b=User(email="x")))
    run = Bench(
        machine({"t": dict[str, User]}, {"i": Index("t", "email", unique=True)}), before=old
    )
    run(lambda m: m.t["a"].tags.add("t"))
    with pytest.raises(Duplicate):
        run(lambda m: m.t.update(c=User(email="x")))


@pytest.mark.from_source
def test_an_index_covers_the_elements_of_a_list(monkeypatch: pytest.MonkeyPatch) -> None:
    def found(m: Any) -> Any:
        return (
            m.by_tag.keys(low="red", high="red"),
            m.by_tag.count(),
            m.by_item.keys(low="pen", high="pen"),
        )

    def change(m: Any) -> Any:
        m.users["a"].tags.remove("red")
        m.users["b"].lines = [Line(item="pen")]
        return found(m)

    old = Bench(Users)
    ann = User(email="y", tags={"red", "old"}, lines=[Line(item="pen"), Line(item="pen")])
    old(lambda m: m.users.update(a=ann, b=User(email="x", tags={"red"})))
    with monkeypatch.context() as patch:
        patch.setattr(ValueType, "fetch", None)  # building an index builds no model
        run = Bench(Users, before=old)
        assert run(found) == (["b", "a"], 3, ["a"])
    assert run(change) == run(found) == (["b"], 2, ["a", "b"])


Size = Enum("Size", {"S": 1, "M": 2})
BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize(
    ("kind", "low", "high"),
    [
        (int, -1, 2**63), (float, 0.1, float("inf")), (str, "a", "é"), (bytes, b"a", b"\xff"),
        (bool, False, True), (Decimal, Decimal("9.5"), Decimal("10")), (Size, Size.S, Size.M),
        (UUID, UUID(int=1), UUID(int=2**127)), (date, date.min, date.max), (time, time(1), time(2)),
        (timedelta, timedelta(-1), timedelta(1)),
        (datetime, datetime(2026, 1, 1, 12, 30, tzinfo=BERLIN), datetime(2026, 1, 1, 12)),
        (IPv4Address, IPv4Address("1.1.1.1"), IPv4Address("2.2.2.2")),
    ],
)  # fmt: skip
def test_pages_hold_each_item_once_among_equal_values(
    kind: Any, low: Any, high: Any, reverse: bool
) -> None:
    model = create_model("Holder", value=(kind, ...))
    run = Bench(machine({"t": dict[str, model]}, {"order": Index("t", "value")}))
    values = dict(zip("abcdefg", [low] * 4 + [high] * 3, strict=True))
    run(lambda m: m.t.update({key: model(value=one) for key, one in values.items()}))
    seen, page = [], Page([], "")
    bound = None if isinstance(low, IPv4Address) else low  # addresses have no ranges
    while page.next is not None:
        page = run(
            lambda m, at=page.next: m.order.page_items(
                low=bound, after=at, limit=2, reverse=reverse
            )
        )
        seen += [key for key, _ in page.items]
        run(lambda m, key=seen[-1]: m.t.pop(key))  # the cursor's own item is gone
    assert seen == sorted(values, reverse=reverse)


def test_a_page_is_an_answer_and_a_bad_cursor_is_refused() -> None:
    with Cluster(Users) as cluster:
        for name in "abc":
            cluster[Users].add(name, User(email=name))
        with pytest.raises(Duplicate):
            cluster[Users].add("d", User(email="a"))
        first = cluster[Users].page()
        assert cluster[Users].page(first.next) == Page([User(email="c")], None)
        for cursor in ("x", "W10", "é", write_cursor([1], "a"), first.next[:-4]):
            with pytest.raises(CommandError, match="is not a cursor of this index"):
                cluster[Users].page(cursor)


def test_an_entry_made_from_a_generated_default_is_removed_again() -> None:
    grown = create_model("Grown", __base__=Line, id=(UUID, Field(default_factory=uuid4)))
    old = Bench(machine({"t": dict[str, Line]}))
    old(lambda m: m.t.update(a=Line(item="pen")))
    run = Bench(machine({"t": dict[str, grown]}, {"order": Index("t", "id")}), before=old)
    run(lambda m: m.t.watchers[0].finish_build())
    run(lambda m: m.t.update(a=grown(item="ink")))
    assert run(lambda m: m.order.count()) == 1


def test_a_unique_index_sees_the_writes_in_flight() -> None:
    with Cluster(Users) as cluster:
        method, answers = shape_of(Users).methods["add"], [Future() for _ in range(4)]

        def send_together(leader: Any) -> None:
            for name, email, answer in zip("abac", "xxyx", answers, strict=True):
                words = method.words((name, User(email=email)), {})
                leader.call(Call([method.pinned, *words[1:]], 0, answer))

        cluster.leader.loop.call_soon(send_together, cluster.leader)
        cluster.settle()
        assert [type(one.value) is Duplicate for one in answers] == [False, True, False, False]
        assert cluster[Users].page().items == [User(email="x"), User(email="y")]


def test_a_cursor_of_the_previous_release_keeps_its_place() -> None:
    run = Bench(machine({"t": dict[int, datetime]}, {"order": Index("t")}))
    run(lambda m: m.t.update({day: datetime(2026, 1, day) for day in (1, 2, 3)}))
    cursor = base64.urlsafe_b64encode(b'[["timedelta", "P20455D"], ["str", "2"]]').decode()
    assert run(lambda m: m.order.page(limit=2).next) == cursor.rstrip("=")
    assert run(lambda m: m.order.page(after=cursor).items) == [datetime(2026, 1, 3)]


class Ticket(BaseModel):
    tenant: str
    assignee: str | None = None
    email: str = ""

    @property
    def folded_email(self) -> str | None:
        if self.email == "exit":
            raise SystemExit
        return {"wrong type": object(), "random": uuid4().hex}.get(
            self.email, self.email.lower() or None
        )

    @property
    def untyped(self):
        return 1


def desk(**indexes: Any) -> Any:
    return machine({"t": dict[int, Ticket]}, indexes)


def test_a_subscript_selects_equal_fields_and_finds_none() -> None:
    run = Bench(desk(by=Index("t", "tenant", "assignee")))
    rows = [("acme", "bo"), ("acme", None), ("acme2", "al"), ("acme", "al"), ("b", None)]
    run(lambda m: m.t.update(enumerate(Ticket(tenant=t, assignee=a) for t, a in rows)))
    assert run(lambda m: m.by["acme"].keys()) == [1, 3, 0]
    assert run(lambda m: (m.by["acme", None].count(), m.by["acme"][None].keys())) == (1, [1])
    assert run(lambda m: m.by["acme"].keys(high="b")) == [3]
    assert run(lambda m: m.by["acme", "bo"].get().assignee) == "bo"
    assert run(lambda m: [bool(m.by[tenant]) for tenant in ("b", "c")]) == [True, False]
    assert run(lambda m: m.by.keys(low="acme")) == [1, 3, 0, 2, 4]
    for mistake in (lambda m: m.by[1].keys(), lambda m: m.by["a", "b", "c"], lambda m: 1 in m.by):
        with pytest.raises(TypeError):
            run(mistake)


@pytest.mark.parametrize("reverse", [False, True])
def test_a_filtered_page_looks_at_a_bounded_number_of_items(reverse: bool) -> None:
    run, seen, pages, after = Bench(desk(by=Index("t", "tenant", "assignee"))), [], [], None
    run(lambda m: m.t.update({n: Ticket(tenant="a", email=str(n)) for n in range(2500)}))

    def where(ticket: Ticket) -> bool:
        seen.append(ticket)
        return ticket.email in ("3", "4", "5", "2496")

    while not pages or after:
        options, before = {"after": after, "limit": 2, "reverse": reverse}, len(seen)
        page = run(lambda m: m.by["a"].page_items(where=where, **options))  # noqa: B023
        assert len(seen) - before <= 1000
        pages, after = [*pages, [key for key, _ in page.items]], page.next
    assert sum(pages, []) == sorted([3, 4, 5, 2496], reverse=reverse)  # noqa: RUF017
    assert [] in pages[:-1]
    assert len(seen) == 2500


def test_a_cursor_tells_nothing_of_rejected_items() -> None:
    run = Bench(desk(by=Index("t", "email")))
    tickets = {n: Ticket(tenant="b", email=f"{n:04}@other") for n in range(4500)}
    own = {n: Ticket(tenant="a", email=f"{n:04}@own") for n in (1500, 2499, 4400)}
    run(lambda m: m.t.update(tickets | own))

    def page(after: str | None) -> Any:
        return run(lambda m: m.by.page_items(after=after, where=lambda one: one.tenant == "a"))

    pages = [page(None)]
    while after := pages[-1].next:
        assert b"other" not in base64.urlsafe_b64decode(after + "==")
        if len(pages) == 2:  # the item of the bookmark goes, and with it that bookmark
            run(lambda m: m.t.pop(1999))
        if len(pages) == 4:  # it moves
            run(lambda m: [m.t.pop(n) for n in range(2600, 2700)])
        pages.append(page(after))
    assert [[key for key, _ in one.items] for one in pages] == [[], [1500], [2499], [], [4400]]
    with pytest.raises(InvalidCursor):
        page(pages[1].next[:39])


def test_a_property_keeps_addresses_unique_whatever_their_case() -> None:
    run = Bench(desk(by_email=Index("t", "tenant", "folded_email", unique=True)))
    run(lambda m: m.t.update({7: Ticket(tenant="a", email="Al@x"), 8: Ticket(tenant="a")}))
    run(lambda m: m.t.update({9: Ticket(tenant="a")}))
    with pytest.raises(Duplicate, match="the key 7, in the index by_email") as caught:
        run(lambda m: setattr(m.t[8], "email", "al@X"))
    assert (caught.value.index, caught.value.key) == ("by_email", 7)
    assert run(lambda m: (m.by_email.keys(), m.by_email["a", None].keys())) == ([8, 9, 7], [8, 9])


@pytest.mark.parametrize("email", ["exit", "wrong type"])
def test_a_property_that_fails_stops_only_the_queries_that_could_find_its_item(email: str) -> None:
    old = Bench(desk())
    old(
        lambda m: m.t.update({1: Ticket(tenant="a", email=email), 2: Ticket(tenant="a", email="b")})
    )
    both = Index("t", "tenant", "folded_email")
    run = Bench(
        desk(by=Index("t", "folded_email"), all=Index("t", "tenant"), both=both), before=old
    )
    assert run(lambda m: (m.all.keys(), m.both["b"].keys())) == ([1, 2], [])
    for query in (lambda m: m.by.keys(), lambda m: m.both["a"].count()):
        with pytest.raises(CommandError, match=r"would miss m.t\['1'\], for which Ticket.folded"):
            run(query)
    run(lambda m: setattr(m.t[1], "assignee", "al"))
    with pytest.raises(CommandError, match=r"cannot index m.t\['2'\]: Ticket.folded_email failed"):
        run(lambda m: setattr(m.t[2], "email", email))
    assert run(lambda m: setattr(m.t[1], "email", "a") or m.by.keys()) == [1, 2]
    assert run(lambda m: m.by.keys()) == [1, 2]


def test_a_property_that_varies_leaves_no_entry_behind() -> None:
    run = Bench(desk(by=Index("t", "folded_email")))
    run(lambda m: m.t.update({1: Ticket(tenant="a", email="random")}))
    assert run(lambda m: m.by.count()) == 1
    run(lambda m: m.t.pop(1))
    assert run(lambda m: m.by.count()) == 0


def test_an_indexed_property_needs_a_return_type() -> None:
    with pytest.raises(ConfigError, match=r"Ticket.untyped needs a return type"):
        shape_of(desk(by=Index("t", "untyped")))


def test_an_index_on_a_property_does_not_overlook_an_item_of_a_newer_release() -> None:
    wider = create_model("Ticket", __base__=Ticket, assignee=(str | int | None, None))
    new = Bench(machine({"t": dict[int, wider]}))
    new(lambda m: m.t.update({1: wider(tenant="a", email="x", assignee=7)}))
    indexes = {"by": Index("t", "folded_email", unique=True), "all": Index("t", "tenant")}
    run = Bench(desk(**indexes), before=new)
    assert run(lambda m: m.all.keys()) == [1]
    for use in (lambda m: m.by.get("x"), lambda m: m.t.update({2: Ticket(tenant="a", email="X")})):
        with pytest.raises(TryAgain, match="only another release"):
            run(use)
    run(lambda m: m.t.update({1: Ticket(tenant="a", email="x")}))
    assert run(lambda m: m.by.keys()) == [1]


@dataclass
class Route:
    stops: list[int]

    @property
    def last(self) -> int:
        self.stops.sort()
        return self.stops.pop()


def test_an_indexed_property_cannot_change_the_stored_record() -> None:
    def plan(m):
        m.t.update(a=Route([3, 1, 2]), b=Route([5, 4]))
        return m.by.keys(), m.by.page(limit=1).next is not None

    run = Bench(machine({"t": dict[str, Route]}, {"by": Index("t", "last")}))
    assert run(plan) == (["a", "b"], True)
    assert run(lambda m: m.t["a"].stops) == [3, 1, 2]
