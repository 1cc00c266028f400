"""A program's mistake is its caller's problem. No node stops, and no answer is garbled."""

import contextlib
import sys
from dataclasses import field, make_dataclass
from datetime import timedelta
from types import SimpleNamespace

import pytest

from pyraft_fast import Machine, Timers, converts, read, write
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast.errors import CommandError, RaftException, ReplyError
from pyraft_fast.machines._versions.jobs.job_context import JobContext
from pyraft_fast.worker.waiting import Wait, may_wait
from tests.sim.cluster import Cluster
from tests.sim.loop import running_process
from tests.sim.office import Speechless
from tests.support.samples import sample


class Shop(Machine):
    words: dict[str, dict[str, str]]
    timers: Timers

    @write
    def put(self, key: str, value: str) -> dict[str, str]:
        self.words[key] = {key: value}
        return self.words[key]

    @read
    def get(self, key: str) -> dict[str, str]:
        return self.words[key]

    @write(waits=True)
    def take(self, seconds: float) -> None:
        self.wait(timedelta(seconds=seconds) if seconds == seconds else seconds)

    @write
    def plan(self) -> None:
        self.timers.after(0.1).complain()

    @write
    def complain(self) -> None:
        raise Speechless

    @read
    def errors(self) -> list[str]:
        return [timer.error for timer in self.timers.values()]


@may_wait
def wait(node, words):
    given = {"text": {"seconds": "0.1"}, "share": {"share": [], "takes": True}}
    return Wait(["key"], **given.get(words[1], {"room": lambda key, value: 1 / 0, "seconds": 0.3}))


def pad(node, words):
    node.data["key"] = "x" * int(words[1])


def ensure(node, words):
    return node.get_handler_func("shop.put")(node, ["shop.put", "key", "value"])


def prepare(node):
    node.worker.handler["ensure"] = [ensure, "r", 0, 0]
    node.worker.handler["wait_for"] = [wait, "r", 1, 1]
    node.worker.handler["pad"] = [pad, "we", 1, 1]


@pytest.fixture
def cluster():
    with Cluster(machines=[Shop], prepare=prepare) as made:
        yield made
        assert all(node.is_up and node.starts == 1 for node in made.nodes)


def test_a_wait_takes_a_timedelta_and_refuses_nan(cluster):
    client = cluster.client(cluster.follower())
    assert client.call("shop.take", "0.1") is None
    assert "timeout is not a float" in client.send("shop.take", "nan").error


def test_a_handlers_faulty_wait_stops_no_node(cluster):
    client = cluster.client()
    assert client.call("wait_for", "text") is None
    assert "unhashable" in client.send("wait_for", "share").error
    waiting = client.block("wait_for", "room")
    cluster.client().call("set", "key", "1")
    assert waiting.result() is None


@pytest.mark.parametrize("key", ["quit", "bypass", "quit_after_send"])
def test_a_machines_dict_is_a_map_whatever_its_key(cluster, key):
    client = cluster.client(cluster.follower())
    for words in (["shop.put", key, "+wrong\r\n"], ["shop.get", key]):
        assert client.call(*words) == [key, "+wrong\r\n"]


def test_a_timer_whose_error_has_no_text_is_kept_as_failed(cluster):
    cluster.client().call("shop.plan")
    cluster.run(0.5)
    assert cluster.client().call("shop.errors") == ["(no text)"]


def test_a_handler_that_asks_for_an_absurd_amount_of_memory_only_fails(cluster):
    assert "MemoryError" in cluster.client().send("pad", 10**15).error
    assert cluster.client().call("set", "key", "1") == "OK"


def crash():
    running_process().machine.fail_in_call("crash")


def speechless():
    raise Speechless


@pytest.mark.parametrize("place", sample(1, ["converter", "migrate"]))
@pytest.mark.parametrize("mistake", sample(1, [sys.exit, lambda: "x" * 10**15, speechless, crash]))
def test_a_migration_that_fails_in_any_way_leaves_the_old_version_serving(
    monkeypatch, place, mistake
):
    class Newer(Shop, name="shop", version=2, earlier=[Shop]):
        @converts("words")
        @staticmethod
        def convert(old: dict[str, str]) -> dict[str, str]:
            return mistake() if place == "converter" else old

        def migrate(self, version: int) -> None:
            mistake()

    def died():
        raise CommandError("its process ended early")

    fork_with(monkeypatch, died)
    monkeypatch.setattr(SnapshotScheduler, "save_copy", None)  # no migration gets that far
    with Cluster(machines=[Shop]) as cluster:
        cluster.client().call("shop.put", "a", "b")
        for node in cluster.nodes:
            cluster.restart(node, machines=[Newer])
            cluster.run(2)
        cluster.run(15)  # a node that has died is waited for
        for node in cluster.running() if mistake is crash else ():  # they forget their suspects
            cluster.restart(node, machines=[Newer])
            cluster.run(15)
        assert len(cluster.running()) == len(cluster.nodes) - (mistake is crash)
        assert "its migration failed" in cluster.client().info("details")["raft_migrations_failed"]
        assert not cluster.client().info().get("raft_machines_waiting"), "/serving would fail"
        assert cluster.client().call("shop.put", "c", "d") == ["c", "d"]


def test_a_migration_that_crashes_only_after_its_rehearsal_costs_one_node(monkeypatch):
    rehearsed = set()

    class Newer(Shop, name="shop", version=2, earlier=[Shop]):
        def migrate(self, version: int) -> None:
            machine = running_process().machine
            if machine in rehearsed:
                crash()
            if machine.sandbox is None:  # a child's memory is its own
                rehearsed.add(machine)

    fork_with(monkeypatch, lambda: [True])
    monkeypatch.setattr(SnapshotScheduler, "save_copy", lambda it, saved, _: it.want(saved, None))
    with Cluster(machines=[Shop]) as cluster:
        cluster.client().call("shop.put", "a", "b")
        for node in cluster.nodes:
            cluster.restart(node, machines=[Newer])
            cluster.run(2)
        cluster.run(30)
        assert len(cluster.running()) == 2
        assert "shop has version 2 now" in cluster.leader().log


@pytest.mark.long
@pytest.mark.parametrize("mistake", [sys.exit, crash])
def test_a_default_factory_that_fails_in_the_background_costs_at_most_one_node(
    monkeypatch, mistake
):
    def garage(*fields):
        kind = make_dataclass("Pass", [("plate", str), *fields])

        def sell(self) -> None:
            self.passes["a"] = kind("AB 1")

        body = {"__annotations__": {"passes": dict[str, kind]}, "sell": write(sell)}
        return type("Garage", (Machine,), body)

    def died():
        raise CommandError("its process ended early")

    fork_with(monkeypatch, died)
    newer = garage(("locker", int, field(default_factory=lambda: mistake())))
    with Cluster(machines=[Shop, garage()]) as cluster:
        cluster.client().call("garage.sell")
        for node in cluster.nodes:
            cluster.restart(node, machines=[Shop, newer])
            cluster.run(2)
        cluster.run(30)
        assert len(cluster.running()) == len(cluster.nodes) - (mistake is crash)
        assert cluster.client().call("shop.put", "c", "d") == ["c", "d"]


class Fees(Machine):
    euros: int = 7

    @write
    def touch(self) -> None:
        self.euros = 7


class Bills(Machine):
    amounts: dict[str, int]

    @write
    def charge(self, key: str, amount: int) -> None:
        self.amounts[key] = amount

    @read(since=1)
    def all(self) -> list[int]:
        return [*self.amounts.values()]


class BillsInCents(Bills, name="bills", version=2, earlier=[Bills]):
    @converts("amounts")
    @staticmethod
    def to_cents(old: int) -> int:
        return old * 100


class NoFees(Fees, name="fees", version=2, earlier=[Fees]):
    def migrate(self, version: int) -> None:
        self.other(BillsInCents).charge("fee", self.euros * 100)


class CarefulFees(Fees, name="fees", version=2, earlier=[Fees]):
    def migrate(self, version: int) -> None:
        with contextlib.suppress(RaftException):
            NoFees.migrate(self, version)


def fork_with(monkeypatch, results):
    """A simulation has no forks."""
    child = SimpleNamespace(is_running=False, results=results, close=list)
    monkeypatch.setattr(JobContext, "fork", lambda self, function: child)


def test_an_unchanged_machine_cannot_pass_cents_to_the_class_that_takes_euros():
    class Till(Fees, name="fees"):
        @write
        def bill(self, is_careful: bool) -> None:
            with contextlib.suppress(*[RaftException] * is_careful):
                self.other(BillsInCents).charge("fee", 900)

        @read
        def sums(self) -> list[int]:
            return self.other(BillsInCents).all()

    with Cluster(machines=[Fees, Bills]) as cluster:
        cluster.client().call("bills.charge", "old", 1)
        cluster.restart(node := cluster.follower(), machines=[Till, BillsInCents])
        cluster.wait_ready()
        for is_careful in (0, 1):
            error = cluster.client(node).send("fees.bill", is_careful).error
            assert error.startswith("TRYAGAIN") and "version 2 of bills" in error
        assert cluster.client(node).call("fees.sums") == [1]


@pytest.mark.parametrize("fees", [NoFees, CarefulFees])
def test_a_migrate_waits_for_the_migration_of_the_machine_that_it_calls(monkeypatch, fees):
    fork_with(monkeypatch, lambda: [None])
    monkeypatch.setattr(SnapshotScheduler, "save_copy", lambda it, saved, _: it.want(saved, None))
    with Cluster(1, machines=[Fees, Bills]) as cluster:
        cluster.client().call("fees.touch")
        cluster.client().call("bills.charge", "old", 1)
        cluster.restart(cluster.leader(), machines=[fees, BillsInCents])
        cluster.run(5)
        assert cluster.client().call("bills.all") == [100, 700]


@pytest.mark.parametrize("is_late", [False, True])
def test_the_machines_of_a_release_switch_together_or_not_at_all(monkeypatch, is_late):
    """With `is_late`, the value that cannot be converted is written after the rehearsal."""

    def slow_save(self, path, waits):
        yield 1

    class Till(Fees, name="fees"):
        @write
        def bill(self, euros: int) -> None:
            self.euros = euros
            self.other(Bills).charge("fee", euros)

    class NewTill(Fees, name="fees", version=2, earlier=[Till]):
        @converts("euros")
        @staticmethod
        def inverted(old: int) -> int:
            return 100 // old

        @write(since=1)
        def bill(self, euros: int) -> None:
            self.other(BillsInCents).charge("fee", euros * 100)

    def versions():
        return [one.version for one in node.host.machines.versions.lineages.values()][:2]

    monkeypatch.setattr(JobContext, "_save", slow_save)
    with Cluster(1, machines=[Bills, Till]) as cluster:
        cluster.client().call("fees.bill", int(is_late))
        cluster.restart(node := cluster.leader(), machines=[BillsInCents, NewTill])
        cluster.wait_ready()
        cluster.client().call("fees.bill", 0)
        cluster.run(5)
        assert versions() == [1, 1]
        assert (
            "waits for the migration of fees"
            in cluster.client().info("details")["raft_migrations_failed"]
        )
        cluster.client().call("fees.bill", 4)
        cluster.run_until(lambda: 2 in versions())
        cluster.run(0.05)
        assert versions() == [2, 2]
        assert cluster.client().call("bills.all") == [400]


def test_a_migrate_of_version_1_is_reported():
    class Forgetful(Fees, name="fees"):
        def migrate(self, version: int) -> None: ...

    with Cluster(1, machines=[Forgetful]) as cluster:
        assert "fees.migrate never runs" in cluster.leader().log


def test_the_last_node_whose_program_fits_the_data_is_not_shut_down():
    class Retyped(Bills, name="bills"):
        amounts: dict[str, list[str]]

    with Cluster(machines=[Bills]) as cluster:
        leader = cluster.leader()
        cluster.client().call("bills.all")
        for node in cluster.followers():
            cluster.wait_ready(cluster.restart(node, machines=[Retyped]))
        cluster.client(leader).call("bills.charge", "a", 1)
        cluster.run(2.5)
        assert "only this node's program" in cluster.client(leader).send("raft", "shutdown").error


def test_a_read_cannot_run_a_write_of_a_machine_on_its_own_node(cluster):
    client = cluster.client(cluster.follower())
    with pytest.raises(ReplyError, match="only a handler that writes"):
        client.call("ensure")
    with pytest.raises(ReplyError, match="KeyError"):
        client.call("shop.get", "key")
