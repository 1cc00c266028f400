"""Commands, time and faults in a test cluster."""

import asyncio
import gc
import shlex
import threading
import weakref
from datetime import datetime, timedelta
from typing import Any

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast.errors import ClusterDown, CommandError, ConfigError, HandlerError, NoAnswer
from pyraft_fast.testing import Cluster, Differs, NotCompared
from tests.unit.machines.orders import Orders, SoldOut, Stock
from tests.unit.testing.mistakes import HANDLERS


class Clock(Machine):
    times: dict[str, datetime]
    drawn: list[float] = []  # noqa: RUF012 - the state of a machine

    @write
    def note(self, name: str) -> datetime:
        self.times[name] = self.now
        return self.now

    @write
    def draw(self) -> float:
        self.drawn.append(self.random.random())
        return self.drawn[-1]

    @read
    def get(self, name: str) -> datetime:
        return self.times[name]


def do_cas(node: Any, words: Any) -> Any:
    _, key, expected, value = words
    held = node.data.get(key)
    if held != expected:
        return held
    node.data[key] = value
    return expected


def do_ask(node: Any, words: Any) -> Any:
    """What another command answers, asked within this one."""
    return node.request(*words[1:])


def test_commands_answer_at_once_and_with_values(cluster: Cluster) -> None:
    orders, stock = cluster[Orders], cluster[Stock]
    assert orders.add("a", "pen", 3, "red", "blue") is True
    with pytest.raises(SoldOut, match="no 3 of pen"):
        orders.ship("a")
    stock.put("pen", 5)
    assert orders.ship("a").tags == {"red", "blue"}
    assert orders.count() == (1, 1, ["a"])
    assert cluster.command("ORDERS.ADD", "b", "ink", "1") == 1
    with pytest.raises(CommandError, match="wrong number of arguments"):
        cluster.command("orders.add")
    with pytest.raises(CommandError, match="unknown command"):
        cluster.command("orders.sell")


def test_a_handler_table_works_as_well(cluster: Cluster) -> None:
    cluster.handlers["cas"] = [do_cas, "we", 3, 3]
    cluster.handlers["ask"] = [do_ask, "we", 1, 0]
    cluster.command("set", "k", "a")
    assert cluster.command("cas", "k", "a", "b") == "a"
    assert cluster.command("cas", "k", "a", "c") == "b"
    assert cluster.command("ask", "get", "k") == "b"
    with pytest.raises(CommandError, match="cannot send 'set' through the log"):
        cluster.command("ask", "set", "k", "c")
    with pytest.raises(ConfigError, match="as it was before"):
        cluster.handlers["cas"] = [do_ask, "we", 3, 3]
    assert cluster.node.data == {"k": "b"}


def test_an_exception_of_a_command_is_the_cause_of_its_error(cluster: Cluster) -> None:
    with pytest.raises(HandlerError, match="'a'") as raised:
        cluster[Orders].ship("a")
    assert isinstance(raised.value.__cause__, KeyError)


def test_time_passes_when_it_is_told_to(cluster: Cluster) -> None:
    clock, orders = cluster[Clock], cluster[Orders]
    before = clock.note("a")
    assert clock.note("b") > before
    cluster.pass_time(timedelta(hours=1))
    assert timedelta(hours=1) < clock.note("c") - before < timedelta(hours=1, seconds=1)
    assert clock.get("a") == before
    orders.add("a", "pen", 3)
    orders.forget("a", 60)
    cluster.pass_time(59)
    assert orders.get("a") is not None
    cluster.pass_time(1)
    assert orders.get("a") is None
    assert clock.draw() != clock.draw()


def test_nodes_come_back_with_all_data(cluster: Cluster) -> None:
    orders, stock = cluster[Orders], cluster[Stock]
    for number in range(3):
        orders.add(str(number), "pen", number)
        cluster.command("rpush", "list", number)
        cluster.restart()
        cluster.change_leader()
        stock.put("pen")
    assert orders.count()[0] == 3
    assert stock.put("pen") == 4
    assert cluster.command("lrange", "list", 0, -1) == [0, 1, 2]


def test_a_node_that_was_cut_off_catches_up(cluster: Cluster) -> None:
    orders = cluster[Orders]
    with cluster.cut(node=2):
        orders.add("a", "pen", 3)
    with cluster.cut(1):  # the leader
        assert cluster.node.nid != "1"
        orders.add("b", "pen", 3)
        cluster.restart()
    for _ in range(3):
        assert orders.count()[0] == 2
        cluster.change_leader()


def test_without_a_majority_commands_are_refused(cluster: Cluster) -> None:
    orders = cluster[Orders]
    with cluster.cut(1, 2):
        with pytest.raises(ClusterDown):
            orders.add("a", "pen", 3)
        with pytest.raises(ClusterDown):
            orders.get("a")
    assert orders.get("a") is None
    assert orders.add("a", "pen", 3)


def test_a_waiting_caller_gets_an_item_that_arrives_later(cluster: Cluster) -> None:
    stock = cluster[Stock]
    began = cluster.now
    assert stock.take_one(5) is None
    assert timedelta(seconds=5) <= cluster.now - began < timedelta(seconds=6)
    first, second = cluster.later[Stock].take_one(60), cluster.later[Stock].take_one(60)
    assert not first.done()
    stock.put("pen")
    assert first.done()
    assert first.get() == "pen"
    assert not second.done()
    with pytest.raises(NoAnswer):
        second.get(1)
    cluster.pass_time(60)
    assert second.get() is None


def test_other_threads_may_call(cluster: Cluster) -> None:
    clock = cluster[Clock]
    threads = [threading.Thread(target=clock.draw) for _ in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len({clock.draw(), clock.draw()}) == 2


def test_a_machine_that_cannot_be_imported_causes_a_warning() -> None:
    class Local(Machine):
        count: int = 0

        @write
        def more(self) -> int:
            self.count += 1
            return self.count

    cluster = Cluster(Local, handlers={"put": HANDLERS["put"]})
    assert cluster[Local].more() == 1
    with pytest.warns(NotCompared, match=r"Local is not defined at the top of a module"):
        cluster.check()


def test_the_command_of_a_handler_that_is_interrupted_ends_the_test(cluster: Cluster) -> None:
    def interrupt(node: Any, words: Any) -> None:
        raise KeyboardInterrupt

    other = Cluster(handlers={"stop": [interrupt, "we", 0, 0]})
    with pytest.raises(KeyboardInterrupt):
        other.command("stop")


def test_code_that_takes_a_node_gets_one(cluster: Cluster) -> None:
    node = cluster.node
    cluster[Orders].add("a", "pen", 3)
    assert node.state == "l"

    async def ask() -> bool:
        return await node[Orders].add("b", "pen", 3)

    assert asyncio.run(ask()) is True
    assert node.last_checkpoint == 0
    cluster.restart()
    cluster.change_leader()
    assert node.sync[Orders].count()[0] == 2
    assert node.request("incr", "count") == 1
    assert node.propose(["get", "count"]) == "1"
    assert "role:slave" in node.request("info", "replication")
    assert 0 < node.last_checkpoint < node.index  # it has restarted from that snapshot
    assert [*node.get_peers()] == ["2", "3"]
    with pytest.raises(CommandError, match="a command is a list of words"):
        node.propose("get")


REDIS = """
sadd set a b c d e f g h i j
spop set 3
srandmember set 2
hset hash one 1 two 2
hincrbyfloat hash one 0.1
hrandfield hash 1
zadd sorted 1 one 2 two 3 three
zpopmin sorted
rpush list a b c
lmove list other left right
xadd stream * field value
setex short 5 value
pfadd many a b c
geoadd places 13.36 38.11 Palermo 15.08 37.50 Catania
sunionstore union set hash2
copy hash hash DB 3
eval "return redis.call('spop', KEYS[1])" 1 set
eval "return {redis.call('time')[1], math.random(1, 1000)}" 0
randomkey
flushdb
set k v
"""


def test_commands_of_redis_do_the_same_everywhere(cluster: Cluster) -> None:
    for line in REDIS.strip().splitlines():
        cluster.command(*shlex.split(line))
        if line.startswith(("spop", "geoadd")):
            cluster.restart()
    cluster.pass_time(10)


def test_a_cluster_may_be_used_without_the_fixture() -> None:
    with pytest.raises(Differs, match="counter answered"), Cluster(handlers=HANDLERS) as cluster:
        cluster.command("counter")
    with pytest.raises(ZeroDivisionError), Cluster(handlers=HANDLERS) as cluster:
        cluster.command("counter")
        raise ZeroDivisionError  # more informative, so it wins


class Cents(Machine, name="prices"):
    prices: dict[str, int]

    @write
    def set(self, item: str, price: int) -> None:
        self.prices[item] = price


class Euros(Machine, name="prices", version=2, earlier=[Cents]):
    prices: dict[str, int]
    euros: dict[str, float]

    def migrate(self, version: int) -> None:
        for item, price in self.prices.items():
            self.euros[item] = price / 100
        self.prices.clear()

    @write
    def set(self, item: str, price: float) -> None:
        self.euros[item] = price

    @read
    def get(self, item: str) -> float:
        return self.euros[item]


def test_a_new_version_takes_over_the_state(cluster: Cluster) -> None:
    cluster[Cents].set("pen", 250)
    cluster[Stock].put("pen")
    cluster.upgrade(Euros)
    prices = cluster[Euros]
    assert prices.get("pen") == 2.5
    prices.set("ink", 3.5)
    cluster.restart()
    assert prices.get("pen") == 2.5
    assert cluster[Stock].put("pen") == 2
    with pytest.raises(ConfigError, match="both called 'prices'"):
        cluster[Cents].set("pen", 250)


class Lazy(Euros, name="prices", version=2, earlier=[Cents]):
    def migrate(self, version: int) -> None:
        made.append(version)
        self.euros["pen"] = len(made)


made: list[int] = []


def test_another_version_can_follow_one_that_was_refused(cluster: Cluster) -> None:
    class Forgetful(Machine, name=Cents.machine_name, version=2, earlier=[Cents]):
        @read
        def get(self) -> None: ...

    cluster[Cents].set("pen", 250)
    with pytest.raises(CommandError, match="no longer declared"):
        cluster.upgrade(Forgetful)
    cluster.upgrade(Euros)
    assert cluster[Euros].get("pen") == 2.5


def test_a_migration_may_be_any_python(cluster: Cluster) -> None:
    cluster[Cents].set("pen", 250)
    cluster.upgrade(Lazy)
    runs = len(made)
    cluster.restart()
    for _ in range(3):
        cluster.change_leader()
        assert cluster[Lazy].get("pen") == runs == len(made)


def test_nodes_are_freed_once_their_cluster_is_closed() -> None:
    """Otherwise a test suite would grow by megabytes with each test."""
    with Cluster(Clock, nodes=1) as cluster:
        cluster[Clock].note("a")
        node = weakref.ref(cluster.node)
    del cluster
    gc.collect()
    assert node() is None
