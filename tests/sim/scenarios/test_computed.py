"""A machine's write runs on one node, and its changes are replicated."""

import dataclasses
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple
from uuid import uuid4

import pytest

from pyraft_fast import Index, Machine, Table, converts, read, write
from pyraft_fast._base.limits import RECORD_BYTES_MAX
from pyraft_fast._native._entry import decode_commands, header
from pyraft_fast._server.machine_writes import entry as pending_entry
from pyraft_fast._server.machine_writes import pipeline
from pyraft_fast._store.computed import ResultHeader
from pyraft_fast.errors import CommandError, HandlerError, RaftException, Uncertain
from pyraft_fast.protocol._failures import RemoteTraceback
from tests.sim.bugs import named
from tests.sim.cluster import Cluster, Node
from tests.sim.loop import running_process
from tests.sim.scenarios.proposals import Intercepted

RUNS: list[tuple[str, str]] = []  # the command, and the node that ran it


def ran(name: str) -> None:
    RUNS.append((name, running_process().machine.nid))


@dataclasses.dataclass
class Item:
    price: int


@dataclasses.dataclass
class NotedItem:
    price: int
    note: str = ""


class SoldOut(LookupError):
    def __init__(self, name: str, item: Item) -> None:
        super().__init__(f"no {name} left")
        self.item, self.left = item, 0


class Refused(RaftException):
    code = "REFUSED"


class Shop(Machine):
    items: dict[str, Item]
    sold: dict[str, list[Item]]
    by_price: Index[Item] = Index("items", "price")
    holds: Table[str, int]
    log: list[int]
    texts: dict[str, str]
    count: int = 0

    @write
    def draw(self) -> tuple[int, str]:
        ran("draw")
        self.count += 1
        self.texts[str(self.count)] = drawn = uuid4().hex
        return self.count, drawn

    @write
    def put(self, name: str, item: Item) -> int:
        ran("put")
        self.items[name] = item
        return self.by_price.count()

    @write
    def double(self, name: str) -> None:
        self.items[name] = dataclasses.replace(self.items[name], price=2 * self.items[name].price)

    @write
    def sell(self, name: str) -> None:
        self.sold.setdefault("all", []).insert(0, self.items.pop(name))

    @write
    def fail(self, name: str) -> None:
        self.count += 1
        raise SoldOut(name, Item(3)) if name else Refused("no name")

    @write
    def hold(self, seconds: float) -> int:
        self.holds["a"] = self.holds.get("a", 0) + 1
        self.holds.expire("a", seconds)
        return self.holds["a"]

    @write
    def append(self, count: int) -> None:
        self.log.extend(range(len(self.log), len(self.log) + count))

    @write
    def fill(self, count: int) -> None:
        self.texts.clear()
        self.texts.update({f"text {number}": uuid4().hex for number in range(count)})

    @read
    def state(self) -> dict[str, Any]:
        return {
            "count": self.count, "indexed": self.by_price.count(), "texts": self.texts.copy(),
            "log": len(self.log), "holds": self.holds.get("a", 0),
        }  # fmt: skip


class NotedShop(Shop, name="shop"):
    items: dict[str, NotedItem]  # type: ignore[assignment]
    sold: dict[str, list[NotedItem]]  # type: ignore[assignment]

    @write
    def put(self, name: str, item: NotedItem) -> int:
        ran("put")
        self.items[name] = item
        return len(self.items)

    @write
    def restock(self) -> int:
        return len(self.items)

    @read
    def notes(self) -> list[str]:
        return [one.note for one in (*self.items.values(), *self.sold.get("all", ()))]


@dataclasses.dataclass(frozen=True)
class Frozen(RaftException):
    left: int

    def __new__(cls, *, left: int) -> Any:
        return super().__new__(cls, left)


class Coded(RaftException):
    def __init_subclass__(cls, *, code: str) -> None:
        cls.code = code

    def __str__(self) -> str:
        return self.describe()


class Odd(Machine):
    count: int = 0

    @write
    def freeze(self) -> None:
        raise Frozen(left=3)

    @write
    def describe(self) -> None:
        error = Coded()
        error.describe = lambda: "described"  # no other node gets this attribute
        raise error

    @write
    def shout(self, length: int) -> None:
        raise CommandError("a" * length)

    @write
    def linger(self, seconds: float) -> None:
        time.sleep(seconds)

    @write
    def add(self) -> int:
        self.count += 1
        return running_process().machine.host.sync[Odd].get()

    @write(waits=True)
    def take(self) -> None:
        if self.count:
            self.wait(line="all")
        self.count = 1

    @read
    def get(self) -> int:
        return self.count


class RenamedShop(Machine, name="shop", version=2, earlier=[Shop]):
    count: int = 0
    notes: dict[str, str]

    @converts("notes", source="texts")
    @staticmethod
    def keep(text: str) -> str:
        return text

    def migrate(self, version: int) -> None:
        for number in range(40):
            del self.notes[f"text {number}"]

    @read
    def size(self) -> int:
        return len(self.notes)


@pytest.fixture
def odd() -> Iterator[Cluster]:
    with Cluster(machines=[Odd]) as made:
        yield made


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(machines=[Shop]) as made:
        RUNS.clear()
        yield made


def state(cluster: Cluster, node: Node) -> dict[str, Any]:
    return cluster.wait(node.host[Shop].state())


def log_bytes(cluster: Cluster, action: Callable[[], object]) -> int:
    committed = cluster.simulation.checks.rules.committed
    before = max(committed)
    action()
    return sum(len(entry.record) for index, entry in committed.items() if index > before)


def send(node: Node, *words: Any) -> Any:
    return node.host.request_async(*words)


def test_only_the_leader_runs_a_write_and_no_restart_does(cluster: Cluster) -> None:
    leader = cluster.leader()
    drawn = dict(cluster.request(node, "shop.draw") for node in cluster.nodes)
    cluster.kill(*cluster.nodes)
    for node in cluster.nodes:
        cluster.start(node)
    cluster.wait_ready()
    assert [("draw", leader.nid)] * 3 == RUNS
    for node in cluster.nodes:
        assert state(cluster, node)["texts"] == {str(at): one for at, one in drawn.items()}


def test_a_retry_does_not_run_while_its_first_attempt_is_in_flight(cluster: Cluster) -> None:
    """If it ran, its entry would be skipped, and all calls behind it would have to run again."""
    leader = cluster.leader()
    one, other = cluster.client(leader), cluster.client(leader)
    words = "raft.once", "session", 1, one.call("raft.clock") + 9000, "shop.draw"
    cluster.delay(leader, round_trip_seconds=0.1)

    first = one.send(*words)
    cluster.run_until(lambda: RUNS)
    retry = other.send(*words)

    assert first.result() == retry.result()
    assert [("draw", leader.nid)] == RUNS


def test_a_write_at_the_leader_takes_one_round_trip(cluster: Cluster) -> None:
    cluster.delay(*cluster.followers(), round_trip_seconds=0.1)
    clients = [cluster.client(cluster.leader()) for _ in range(3)]
    replies = []
    for client in clients:  # each finds the one before it in flight
        replies.append(client.send("shop.draw"))
        cluster.run(0.02)
    assert [reply.result()[0] for reply in replies] == [1, 2, 3]
    assert all(0.1 <= reply.seconds < 0.11 for reply in replies)


def test_an_error_keeps_its_class_attributes_and_line_on_a_follower(cluster: Cluster) -> None:
    with pytest.raises(SoldOut, match=r"^no pen left") as raised:
        cluster.request(cluster.follower(), "shop.fail", "pen")
    assert isinstance(raised.value, HandlerError)
    assert (raised.value.item, raised.value.left) == (Item(3), 0)
    remote = raised.value.__cause__.__cause__
    assert isinstance(remote, RemoteTraceback) and ", in fail\n    raise SoldOut(" in str(remote)
    with pytest.raises(Refused) as refused:
        cluster.request(cluster.follower(), "shop.fail", "")
    assert type(refused.value) is Refused and refused.value.wire() == "REFUSED no name"
    assert state(cluster, cluster.leader())["count"] == 0


def test_an_error_that_resists_copying_reaches_its_caller(odd: Cluster) -> None:
    for node in (odd.leader(), odd.follower()):
        with pytest.raises(Frozen) as frozen:
            odd.request(node, "odd.freeze")
        assert frozen.value.left == 3
        assert odd.client(node).send("odd.describe").error == "ERR described"


@pytest.mark.long
def test_an_error_may_be_longer_than_an_entry(odd: Cluster) -> None:
    driver = odd.leader().service.replica.machines.driver
    result = driver._executor.run(["odd.shout", RECORD_BYTES_MAX // 2], driver._make_failure)
    assert len(result.data) > RECORD_BYTES_MAX


def test_a_write_that_reads_through_its_node_is_refused_and_not_lost(odd: Cluster) -> None:
    with pytest.raises(CommandError, match=r"odd.add calls odd.get through its node: use self"):
        odd.request(odd.follower(), "odd.add")


def test_callers_wait_in_one_line_whether_or_not_they_passed_the_log(odd: Cluster) -> None:
    node = odd.follower()
    for count in (2, 1):  # the second caller learns from the log that it has to wait
        for _ in range(count):
            send(node, "odd.take")
        odd.run(0.1)
    first, second = node.service.replica.agreement.dispatch_table.waits.waiters
    assert first.wait.share == second.wait.share


def test_the_slow_log_has_a_slow_write(odd: Cluster) -> None:
    odd.request(odd.follower(), "odd.linger", 0.02)
    assert "odd.linger" in str(odd.client(odd.leader()).call("slowlog", "get"))


def test_a_migration_removes_only_some_items_of_a_table_that_it_renames(cluster: Cluster) -> None:
    cluster.request(cluster.leader(), "shop.fill", 100)
    for node in cluster.nodes:
        cluster.restart(node, machines=[RenamedShop])
        cluster.wait_ready()
    cluster.run_until(lambda: "has version 2 now" in cluster.leader().log)
    assert cluster.request(cluster.follower(), "shop.size") == 60


def test_results_leave_room_for_long_arguments(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pending_entry, "ENTRY_BYTES_MAX", 6000)
    assert cluster.request(cluster.follower(), "shop.put", "a" * 5000, {"price": 1}) == 1
    committed = cluster.simulation.checks.rules.committed
    assert max(len(entry.record) for entry in committed.values()) < 6000


def test_an_error_about_changes_in_flight_waits_for_them(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.cut(leader)
    first, second = send(leader, "shop.draw"), send(leader, "shop.fail", "pen")
    cluster.run_until(second.done)
    assert isinstance(first.value, Uncertain) and isinstance(second.value, Uncertain)


@pytest.mark.parametrize(("bytes_max", "runs"), [(pipeline.IN_FLIGHT_BYTES_MAX, 2), (100_000, 1)])
def test_the_changes_in_flight_are_bounded_in_bytes(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, bytes_max: int, runs: int
) -> None:
    monkeypatch.setattr(pipeline, "IN_FLIGHT_BYTES_MAX", bytes_max)
    leader, followers = cluster.leader(), cluster.followers()
    cluster.pause(*followers)
    for _ in range(2):
        send(leader, "shop.fill", 1000)
        last = send(leader, "shop.draw")
        cluster.run(0.01)
    assert len(RUNS) == runs
    cluster.resume(*followers)
    assert cluster.wait(last)[0] == 2


def test_reads_see_nothing_in_flight(cluster: Cluster) -> None:
    leader = cluster.leader()
    cluster.pause(*cluster.followers())
    for name in "ab":
        send(leader, "shop.put", name, {"price": 1})
    cluster.run(0.01)
    assert len(RUNS) == 2
    assert cluster.wait(leader.host.reading("local")[Shop].state())["indexed"] == 0


def test_the_log_grows_by_the_change_and_not_by_the_value(cluster: Cluster) -> None:
    node = cluster.follower()
    cluster.request(node, "shop.append", 100_000)
    assert log_bytes(cluster, lambda: cluster.request(node, "shop.append", 1)) < 400
    cluster.request(node, "shop.fill", 5000)
    assert log_bytes(cluster, lambda: cluster.request(node, "shop.fill", 1)) < 400
    found = state(cluster, node)
    assert (found["log"], len(found["texts"])) == (100_001, 1)


def test_long_results_take_effect_at_once_across_a_change_of_leader(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pending_entry, "PART_BYTES", 1000)
    leader, node = cluster.leader(), cluster.follower()
    filling, parts = (
        send(node, "shop.fill", 500),
        node.host.store.databases.enter("@computed.parts"),
    )
    cluster.run_until(lambda: len(parts.data) > 5)
    assert not node.host.store.databases.enter("shop.texts").data
    cluster.kill(leader)
    cluster.wait(filling)
    assert [len(state(cluster, one)["texts"]) for one in cluster.running()] == [500, 500]
    assert not parts.data


def test_results_do_not_count_without_all_their_parts(cluster: Cluster) -> None:
    leader = cluster.leader()
    results = leader.service.replica.log.applier.results
    head = header(leader.raft.log.read(leader.raft.log.last, leader.raft.log.last + 1, 1)[0].record)
    fields = b"id", results.state_id(), head.term
    assert results.is_valid(ResultHeader(*fields), head)
    assert not results.is_valid(ResultHeader(*fields, parts=1), head)


@pytest.mark.parametrize(
    ("moments", "words"), [({}, []), ({"moment_us": 5}, [5]), ({"moments": b"m"}, [0, b"m"])]
)
def test_a_header_ends_without_empty_moments(moments: dict[str, Any], words: list[Any]) -> None:
    [(_, command)] = decode_commands(ResultHeader(b"id", b"base", 1, **moments).encode(), 1)
    assert command[9:] == [[], *words]


def test_a_write_is_computed_again_if_its_item_expires_on_the_way(cluster: Cluster) -> None:
    leader = cluster.leader()
    assert cluster.request(leader, "shop.hold", 0.1) == 1
    cluster.pause(leader, which="consensus")
    renewed = send(leader, "shop.hold", 10)
    cluster.run(0.01)
    drawn = send(leader, "shop.draw")
    cluster.run(0.1)
    leader.raft.clock_ms = (
        leader.service.replica.cluster.clocks.now_ms()
    )  # as a read at this moment does
    cluster.resume()
    assert (cluster.wait(renewed), cluster.wait(drawn)[0]) == (1, 1)


def test_an_entry_is_skipped_with_the_one_that_it_builds_on(cluster: Cluster) -> None:
    leader, follower = cluster.leader(), cluster.follower()
    assert cluster.request(leader, "shop.hold", 0.1) == 1
    cluster.pause(leader, which="serving")
    first = send(follower, "shop.draw")
    cluster.run(0.01)
    cluster.pause(leader, which="consensus")
    client = cluster.client(leader)  # with a plain write, its batch gets an entry of its own
    client.send("set", "key", "value")
    second = client.send("shop.draw")
    cluster.run(0.01)
    lost: list[bytes] = []
    Intercepted(leader, lambda payload, send: send() if lost else lost.append(payload))
    cluster.resume()
    assert sorted([cluster.wait(first)[0], second.result()[0]]) == [1, 2]
    assert lost and state(cluster, follower)["count"] == 2


def test_no_call_builds_on_a_transaction_whose_watch_is_broken(cluster: Cluster) -> None:
    watcher, other = cluster.client(cluster.leader()), cluster.client(cluster.leader())
    watcher.call("watch", "key")
    other.call("set", "key", "changed")
    watcher.call("multi")
    watcher.call("shop.draw")
    cluster.delay(*cluster.followers(), round_trip_seconds=0.05)
    refused = watcher.send("exec")
    cluster.run(0.01)
    assert other.call("shop.draw")[0] == 1
    assert refused.result() is None


def test_a_follower_takes_over_from_a_leader_whose_serving_process_hangs(cluster: Cluster) -> None:
    leader, clients = cluster.leader(), [*map(cluster.client, cluster.followers())]
    cluster.pause(leader, which="serving")
    replies = [client.send("shop.draw") for client in clients]
    assert sorted(reply.result()[0] for reply in replies) == [1, 2]
    assert all(reply.seconds < 1.1 for reply in replies)


def test_a_follower_takes_over_from_a_leader_that_is_loading(cluster: Cluster) -> None:
    leader, client = cluster.leader(), cluster.client(cluster.follower())
    leader.service.replica.state.is_loading = True
    assert client.call("shop.draw")[0] == 1


def test_a_write_that_hangs_is_not_started_on_node_after_node() -> None:
    with Cluster(5, machines=[Shop]) as cluster:
        node = cluster.new_node(observer=True)
        cluster.start(node, join=cluster.others(node))
        cluster.wait_ready()
        RUNS.clear()
        hung = []
        for one in cluster.others(node):

            def hang(payload: bytes, send: Any, one: Node = one) -> None:
                if b"shop.draw" not in payload:
                    return send()
                hung.append(one)
                return cluster.pause(one, which="serving")

            Intercepted(one, hang)
        stuck = send(node, "shop.draw")
        cluster.run(15)
        assert isinstance(stuck.value, Uncertain)
        assert cluster.request(node, "shop.put", "a", {"price": 1}) == 1
        assert len(hung) == 2


def test_a_new_field_survives_a_leader_that_does_not_know_it(cluster: Cluster) -> None:
    leader, node = cluster.leader(), cluster.follower()
    cluster.restart(node, machines=[NotedShop])
    cluster.wait_ready()
    assert cluster.leader() is leader
    for name in "ab":
        cluster.request(node, "shop.put", name, {"price": 1, "note": name.upper()})
    assert [("put", node.nid)] * 2 == RUNS
    assert cluster.request(node, "shop.restock") == 2
    cluster.kill(node)  # or it would run these writes too
    for words in (("double", "a"), ("sell", "a"), ("double", "b"), ("sell", "b")):
        cluster.request(leader, f"shop.{words[0]}", words[1])
    cluster.wait_ready(cluster.start(node))
    assert cluster.request(node, "shop.notes") == ["B", "A"]


class Point(NamedTuple):
    x: int


class LongerPoint(NamedTuple):
    x: int
    y: int = 0


class Path(Machine):
    points: list[Point]

    @write
    def add(self) -> list[int]:
        self.points.append(Point(1))
        return [*self.points[0]]


class LongerPath(Machine, name="path"):
    points: list[LongerPoint]

    @write
    def add(self) -> list[int]:
        self.points.append(LongerPoint(1, 2))
        return [*self.points[0]]


def test_a_new_field_of_a_tuple_survives_too() -> None:
    with Cluster(machines=[Path]) as cluster:
        leader, node = cluster.leader(), cluster.restart(cluster.follower(), machines=[LongerPath])
        cluster.wait_ready()
        assert cluster.request(node, "path.add") == [1, 2]
        cluster.kill(node)  # or it would run the next write too
        assert cluster.request(leader, "path.add") == [1]
        cluster.wait_ready(cluster.start(node))
        assert cluster.request(node, "path.add") == [1, 2]


@pytest.mark.long
def test_a_program_goes_back_and_forth_over_an_added_field(cluster: Cluster) -> None:
    def deploy(kind: type[Shop]) -> None:
        for node in cluster.nodes:
            cluster.restart(node, machines=[kind])
            cluster.wait_ready()
            for one in cluster.nodes:
                cluster.request(one, "shop.double", "a")
        cluster.run(2)  # the leader records the class

    cluster.request(cluster.leader(), "shop.put", "a", {"price": 0})
    deploy(NotedShop)
    cluster.request(cluster.follower(), "shop.put", "a", {"price": 0, "note": "kept"})
    deploy(Shop)
    deploy(NotedShop)
    assert cluster.request(cluster.follower(), "shop.notes") == ["kept"]


def test_a_leader_without_the_machine_returns_the_batches(cluster: Cluster) -> None:
    plain = cluster.restart(cluster.follower(), machines=[])
    cluster.wait_ready()
    cluster.request(plain, "raft", "transfer", plain.nid)
    assert cluster.leader() is plain
    calls = [send(node, "shop.draw") for node in cluster.others(plain) for _ in range(100)]
    assert sorted(cluster.wait(one)[0] for one in calls) == [*range(1, 201)]
    cluster.run_until(lambda: len(plain.host.store.databases.enter("shop.texts").data) == 200)
    assert len(RUNS) == 200


@pytest.mark.from_source
@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "scenario"),
    [
        ("computed-from-any-state", test_an_entry_is_skipped_with_the_one_that_it_builds_on),
        ("computed-outlives-item", test_a_write_is_computed_again_if_its_item_expires_on_the_way),
        ("reads-see-flight", test_reads_see_nothing_in_flight),
        ("refused-call-counts", test_no_call_builds_on_a_transaction_whose_watch_is_broken),
        ("leader-drops-argument", test_a_new_field_survives_a_leader_that_does_not_know_it),
        ("unknown-field-dropped", test_a_new_field_survives_a_leader_that_does_not_know_it),
        ("parts-without-check", test_results_do_not_count_without_all_their_parts),
    ],
)
def test_a_scenario_catches_its_bug(
    cluster: Cluster, bug: str, scenario: Callable[[Cluster], None]
) -> None:
    with pytest.raises(AssertionError), named(bug).apply():
        scenario(cluster)


@pytest.mark.from_source
@pytest.mark.long
def test_a_scenario_catches_a_write_that_hangs_every_leader() -> None:
    with pytest.raises((AssertionError, RaftException)), named("hung-write-runs-again").apply():
        test_a_write_that_hangs_is_not_started_on_node_after_node()
