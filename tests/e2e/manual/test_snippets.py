"""The methods and loops that a reader pastes from the guides do what their pages say."""

import asyncio
import sqlite3
import textwrap
import threading
import uuid
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final
from zoneinfo import ZoneInfo

import pytest
import redis
from fastapi import FastAPI, Header, Response
from fastapi.testclient import TestClient
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import pyraft_fast
from pyraft_fast import Machine, RaftNode, raft, read, write
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.ready import Config, Limits, Lock, Locks, Queue, Schedule
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import LOOPBACK, WAIT_SECONDS, connect, eventually, free_port
from tests.support.manual import blocks, example, run_async


class Mail(Queue):
    pass


class Enough(Exception):
    """Ends a loop that would go on forever."""


def define(page: str, words: str, **names: Any) -> dict[str, Any]:
    """Run an example with the package's public names, and return what it defines."""
    public = {name: getattr(pyraft_fast, name) for name in pyraft_fast.__all__}
    names = {**public, **names, "__name__": __name__}
    exec(compile(example(page, words), page, "exec", dont_inherit=True), names)
    return names


def paste(page: str, words: str, into: str, fields: str = "", **names: Any) -> dict[str, Any]:
    """Add an example's method, and perhaps some fields, to the class of another example."""
    names = define(page, f"class {into}(", **names)
    body = "".join(f"    {line}\n" for line in [fields, *example(page, words).splitlines()])
    exec(compile(f"class {into}({into}):\n{body}", page, "exec", dont_inherit=True), names)
    return names


def run(page: str, words: str, **names: Any) -> dict[str, Any]:
    return asyncio.run(asyncio.wait_for(run_async(example(page, words), names), WAIT_SECONDS))


def new_node(folder: Path, *machines: type[Machine], **options: Any) -> RaftNode:
    return RaftNode("1", f"{LOOPBACK}:{free_port()}", folder=folder, machines=machines, **options)


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    with new_node(tmp_path, Locks, Mail, Schedule, Limits, Config) as node:
        yield node


def test_fields_begin_empty_or_with_their_default() -> None:
    class Shop(define("machines.md", "banner", Counter=Counter, Final=Final, Order=str)["Shop"]):
        @write
        def view(self) -> tuple[int, int, str]:
            self.views["home"] += 1
            return len(self.orders), self.views["home"], self.banner

    with Cluster(Shop) as cluster:
        assert cluster[Shop].view() == (0, 1, "welcome")


def test_a_parent_is_deleted_with_its_children() -> None:
    @dataclass
    class Comment:
        ticket_id: int

    class Tickets(paste("machines.md", "by_ticket", "Tickets", Comment=Comment)["Tickets"]):
        @write
        def comment(self, id: int, ticket: int) -> list[int]:
            self.comments[id] = Comment(ticket)
            return [*self.comments]

    with closing(Cluster(Tickets, nodes=1)) as cluster:
        tickets = cluster[Tickets]
        first, second = tickets.open("printer"), tickets.open("scanner")
        for id, ticket in enumerate([first, second, first]):
            tickets.comment(id, ticket)
        tickets.remove(first)
        assert tickets.comment(3, second) == [1, 3]


def test_machines_with_one_base_class_have_their_own_types_and_data() -> None:
    order = define("machines.md", "class Orders(")["Order"]
    page = define("machines.md", "class Registry", Order=order)

    class Prices(page["Registry"][int]): ...

    with closing(Cluster(page["Drafts"], Prices, nodes=1)) as cluster:
        cluster.send("drafts.put", "a", '{"item":"pen","amount":3}')
        cluster.send("prices.put", "b", "7")
        found = [next(cluster.node.changes(kind)).value for kind in (page["Drafts"], Prices)]
    assert found == [{"items": {"a": order("pen", 3)}}, {"items": {"b": 7}}]


def test_old_orders_move_to_a_warehouse_with_their_last_change() -> None:
    shop = define("indexes.md", "class Shop(", timedelta=timedelta)
    body = textwrap.indent(example("background.md", "by_date"), "    ")
    rename = "    @write\n    def rename(self, id: str) -> None: self.orders[id].customer = 'eve'"
    exec(f"class Shop(Shop):\n{body}\n{rename}", shop)
    saved: dict[str, str] = {}

    async def upsert(orders: list[tuple[str, Any]]) -> None:
        if not saved:
            cluster[shop["Shop"]].rename("0")
        saved.update((id, order.customer) for id, order in orders)

    async def sleep(seconds: float) -> None:
        raise Enough

    names = {"warehouse": SimpleNamespace(upsert=upsert), "asyncio": SimpleNamespace(sleep=sleep)}
    retire = define("background.md", "def retire", Shop=shop["Shop"], **names)["retire"]
    with closing(Cluster(shop["Shop"], nodes=1)) as cluster:
        for id in range(3):
            cluster[shop["Shop"]].add(str(id), "ann", 100)
            cluster.pass_time(timedelta(days=40))
        with pytest.raises(Enough):
            asyncio.run(retire(cluster.node, 1))
        assert saved == {"0": "eve"}
        assert cluster[shop["Shop"]].newest("ann") == ["2", "1"]
        assert not cluster[shop["Shop"]].newest("eve")


def test_an_edit_with_an_old_etag_is_refused() -> None:
    @dataclass
    class Note:
        text: str = ""
        etag: str = '"new"'

    class Notes(Machine):
        notes: dict[str, Note]
        edit = define("web.md", "note.etag", uuid4=uuid.uuid4)["edit"]

        @write
        def text(self, id: str) -> str:
            return self.notes.setdefault(id, Note()).text

    app = FastAPI()
    with closing(Cluster(Notes, nodes=1)) as cluster, TestClient(app) as web:
        names = {"app": app, "Header": Header, "Response": Response, "Notes": Notes}
        define("web.md", "if_match", node=cluster.node, **names)
        cluster[Notes].text("a")
        first, late = (web.put(f"/notes/a?text={x}", headers={"If-Match": '"new"'}) for x in "12")
        assert (first.status_code, late.status_code, cluster[Notes].text("a")) == (200, 412, "1")
        assert web.put("/notes/a?text=3", headers={"If-Match": first.headers["ETag"]}).is_success


def test_a_commands_span_is_a_child_of_its_callers(tmp_path: Path) -> None:
    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("shop")

    class Orders(define("machines.md", "class Orders(")["Orders"]):
        cancel = define("monitoring.md", "tracer", tracer=tracer)["cancel"]

    with new_node(tmp_path, Orders) as node, Client(node.addr) as client:
        client[Orders].add("a", "pen", 3)
        with tracer.start_as_current_span("request"):
            client[Orders].cancel("a")
    cancel, request = exporter.get_finished_spans()
    assert (cancel.name, cancel.parent.span_id) == ("cancel", request.context.span_id)


def test_an_exception_in_another_machine_undoes_the_whole_write() -> None:
    class Stock(Machine):
        @write
        def take(self, item: str, amount: int) -> None:
            if amount > 5:
                raise ValueError("sold out")

    orders = paste("machines.md", "self.other", "Orders", Stock=Stock)["Orders"]
    with Cluster(orders, Stock) as cluster:
        cluster[orders].add("a", "pen", 3)
        with pytest.raises(ValueError, match="sold out"):
            cluster[orders].add("b", "pen", 6)
        assert cluster[orders].get("a") and not cluster[orders].get("b")


def test_a_caller_waits_until_its_order_is_shipped() -> None:
    orders = paste("machines.md", "def when_shipped", "Orders")["Orders"]
    with Cluster(orders) as cluster:
        cluster[orders].add("a", "pen", 3)
        assert cluster[orders].when_shipped("a") is None
        call = cluster.later[orders].when_shipped("a")
        assert not call.done()
        cluster[orders].ship("a")
        assert call.get().state == "shipped"


def test_pages_list_each_of_a_customers_orders_once() -> None:
    shop = paste("indexes.md", "def history", "Shop")["Shop"]
    with Cluster(shop) as cluster:
        for number in range(50):
            cluster[shop].add(str(number), ("ann", "bob")[number % 2], 100)
        first = cluster[shop].history("ann")
        last = cluster[shop].history("ann", first.next)
    assert (len(first.items), len(last.items), last.next) == (20, 5, None)
    assert {order.customer for order in first.items + last.items} == {"ann"}


def test_an_index_adds_up_a_customers_orders() -> None:
    shop = paste("indexes.md", "def spent", "Shop")["Shop"]
    with Cluster(shop) as cluster:
        for id, customer, cents in ("a", "ann", 250), ("b", "bob", 100), ("c", "ann", 700):
            cluster[shop].add(id, customer, cents)
        assert cluster[shop].spent("ann", datetime(2000, 1, 1, tzinfo=UTC)) == 950


def test_a_report_runs_on_a_snapshot(tmp_path: Path) -> None:
    shop, printed = define("indexes.md", "class Shop(")["Shop"], []
    with new_node(tmp_path, shop) as node, Client(node.addr) as client:
        client[shop].add("a", "ann", 100)
        names = {"client": client, "Shop": shop, "Counter": Counter, "print": printed.append}
        run("indexes.md", "client.snapshot", **names)
    assert printed == [{"ann": 1}]


def test_a_timer_repeats_every_hour() -> None:
    field = "history: dict[datetime, int]"

    class Seats(paste("timers.md", "def count_holds", "Seats", field, datetime=datetime)["Seats"]):
        @read
        def counts(self) -> list[int]:
            return [*self.history.values()]

    with Cluster(Seats) as cluster:
        cluster[Seats].count_holds()
        cluster[Seats].hold("a1", "ann", 5000)
        cluster.pass_time(7300)
        assert cluster[Seats].counts() == [0, 1, 0]


def test_a_payment_with_an_id_is_made_once() -> None:
    class Wallet(Machine):
        cents: int = 800
        payments: dict[str, int]
        pay = define("calls.md", "self.payments")["pay"]

        @read
        def balance(self) -> int:
            return self.cents

    with Cluster(Wallet) as cluster:
        for _ in range(2):
            cluster[Wallet].pay("order-7", 500)
        assert cluster[Wallet].balance() == 300
        assert run("calls.md", "max-age", node=cluster.node, Wallet=Wallet)["cents"] == 300


def test_many_calls_are_made_at_once() -> None:
    orders = define("machines.md", "class Orders(")["Orders"]
    with Cluster(orders) as cluster:
        for id in "ab":
            cluster[orders].add(id, "pen", 3)
        run("calls.md", "gather", asyncio=asyncio, node=cluster.node, Orders=orders, ids="ab")
        assert {cluster[orders].get(id).state for id in "ab"} == {"shipped"}


def test_redis_py_connects_without_retries(node: RaftNode) -> None:
    names = {}
    exec(example("calls.md", "NoBackoff").replace("5010", str(node.port)), names)
    with names["client"] as client:
        assert (client.incr("visits"), client.get_retry().get_retries()) == (1, 0)


def test_handlers_take_many_arguments_and_send_their_own_codes(tmp_path: Path) -> None:
    page = define("handlers.md", "def are_open")
    sold_out = define("handlers.md", "class SoldOut")["SoldOut"]

    @raft.write_handler
    def buy(node: RaftNode) -> None:
        raise sold_out("no pens")

    node = new_node(tmp_path, handlers=[page["order"], page["are_open"], buy])
    with node, connect(node.port) as client:
        assert client.execute_command("order", "cart", "pen") == 1
        assert client.execute_command("are_open", 1, 2) == [1, 0]
        with pytest.raises(redis.ResponseError, match=r"^SOLDOUT no pens$"):
            client.execute_command("buy")


def test_a_task_in_a_thread_ends_with_its_node(tmp_path: Path) -> None:
    cleaned, names = threading.Event(), {}
    code = example("background.md", "def clean").replace("60", "0.01")
    exec(code, {"remove_old_files": cleaned.set}, names)
    with new_node(tmp_path, leader_tasks=[names["clean"]]):
        assert cleaned.wait(WAIT_SECONDS)

    def has_ended() -> bool:
        cleaned.clear()
        return not cleaned.wait(0.1)

    eventually(has_ended)


def test_a_cache_follows_its_dict(tmp_path: Path) -> None:
    class Orders(define("background.md", "class Orders(")["Orders"]):
        @write
        def remove(self, id: str) -> None:
            del self.parcels[id]

    async def follow(node: RaftNode) -> None:
        names = {"node": node, "Orders": Orders}
        await node[Orders].finish("a", "parcel-a")
        await run_async(example("background.md", "node.until"), names)
        task = asyncio.create_task(run_async(example("background.md", "is_whole"), names))
        await asyncio.to_thread(eventually, lambda: names.get("cache") == {"a": "parcel-a"})
        await node[Orders].finish("b", "parcel-b")
        await node[Orders].remove("a")
        await asyncio.to_thread(eventually, lambda: names["cache"] == {"b": "parcel-b"})
        task.cancel()

    with new_node(tmp_path, Orders) as node:
        asyncio.run(follow(node))


def test_a_receiver_refuses_the_token_of_an_earlier_holder(node: RaftNode) -> None:
    (update,) = blocks("ready.md", "sql")
    with closing(sqlite3.connect(":memory:")) as db:
        db.execute("CREATE TABLE reports AS SELECT 1 AS id, '' AS body, 0 AS token")

        def upload(data: str, token: int) -> None:
            db.execute(update, {"id": 1, "body": data, "token": token})

        names = {"Lock": Lock, "node": node, "upload": upload}
        earlier, _ = (run("ready.md", "upload(", data=data, **names) for data in ("old", "new"))
        upload("late", earlier["lock"].token)
        assert db.execute("SELECT body FROM reports").fetchall() == [("new",)]


def test_a_job_that_is_given_back_returns_after_a_pause() -> None:
    with Cluster(Mail) as cluster:
        cluster[Mail].put("ann")
        run("ready.md", "give_back", node=cluster.node, Mail=Mail, job=cluster[Mail].take())
        assert cluster[Mail].take(wait=1) is None
        assert cluster[Mail].take(wait=2).attempt == 2


def test_a_worker_gets_the_runs_of_a_schedule() -> None:
    names = {"Schedule": Schedule, "datetime": datetime, "UTC": UTC, "uuid": uuid}
    runs = []

    async def work(cluster: Cluster) -> None:
        names.update(node=cluster.node, do=lambda *run: runs.append(run))
        task = asyncio.create_task(run_async(example("ready.md", "claim"), names))
        while len(runs) < 3 and not task.done():
            await asyncio.sleep(0.01)
            cluster.pass_time(1800)
        assert not task.done(), task.exception()
        task.cancel()

    with Cluster(Schedule) as cluster:
        asyncio.run(asyncio.wait_for(work(cluster), WAIT_SECONDS))
    assert runs[:3] == [("report", "sales")] * 3


def test_a_nightly_job_stays_at_three_in_summer_and_after_a_restart() -> None:
    names = {"Schedule": Schedule, "datetime": datetime, "ZoneInfo": ZoneInfo}
    with Cluster(Schedule) as cluster:
        three = run("ready.md", "ZoneInfo", node=cluster.node, **names)["three"]
        cluster.pass_time(three - cluster.now + timedelta(days=180, hours=6))
        missed = cluster[Schedule].claim(lease=60, owner="me")
        cluster[Schedule].done(missed.name, missed.due, "me")
        run("ready.md", "ZoneInfo", node=cluster.node, **names)
        assert cluster[Schedule].claim(lease=60, wait=0, owner="me") is None
        cluster[Schedule].claim(lease=60, wait=86400, owner="me")
        local = cluster.now.astimezone(three.tzinfo)
        assert (local.hour, local.minute, local.tzname()) == (3, 0, "CEST")


def test_the_101st_request_of_a_minute_is_refused() -> None:
    class TooManyRequests(Exception):
        def __init__(self, retry_after: float) -> None:
            self.retry_after = retry_after

    with Cluster(Limits) as cluster:
        names = {"node": cluster.node, "Limits": Limits, "TooManyRequests": TooManyRequests}
        for _ in range(100):
            run("ready.md", "is_granted", user="ann", **names)
        with pytest.raises(TooManyRequests) as refusal:
            run("ready.md", "is_granted", user="ann", **names)
        assert 59 < refusal.value.retry_after <= 60
        cluster.pass_time(61)
        run("ready.md", "is_granted", user="ann", **names)


def test_a_watcher_on_a_client_sees_a_setting_and_its_removal(node: RaftNode) -> None:
    seen = []

    def show(values: dict[str, str | None]) -> None:
        seen.append(values)
        if len(seen) == 2:
            raise Enough
        node.sync[Config].remove("banner")

    async def watch() -> None:
        async with AsyncClient(node.addr) as client:
            names = {"node": client, "Config": Config, "print": show}
            await run_async(example("ready.md", "newer"), names)

    with pytest.raises(Enough):
        asyncio.run(asyncio.wait_for(watch(), WAIT_SECONDS))
    assert seen == [{"banner": "sale"}, {"banner": None}]
