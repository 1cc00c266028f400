"""A purge reports success only if nothing in a snapshot can quote what was deleted."""

import io
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast import Machine, Timers, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._config.address import parse_address
from pyraft_fast._tools.data import purge
from pyraft_fast.errors import RaftException
from pyraft_fast.ready import Config, Locks, Schedule, schedule
from tests.sim.cluster import Cluster

pytestmark = pytest.mark.from_source

SECRET = "ann@example.org"


class Mailer(Machine):
    addresses: dict[int, str]
    timers: Timers

    @write
    def add(self, id: int, address: str) -> None:
        self.addresses[id] = address

    @write
    def erase(self, id: int) -> None:
        self.timers.cancel(self.addresses.pop(id))

    @write
    def remind(self, id: int) -> None:
        self.timers.after(3600, key=self.addresses[id]).send(id)

    @write
    def send_now(self, id: int) -> None:
        self.timers.after(0, key="now").send(id)

    @write(internal=True)
    def send(self, id: int) -> None:
        raise ValueError(f"cannot reach {self.addresses.get(id)}")


def run_tool(cluster: Cluster, meanwhile: Any = lambda: None) -> str:
    """Run the tool in virtual time. Return its complaint, or "" once no file has the secret."""
    clients = {node.addr: cluster.client(node) for node in cluster.nodes}

    def ask(named: Any, address: Any, *words: Any) -> Any:
        return clients[str(address)].call(*words)

    def sleep(seconds: float) -> None:
        cluster.run(0.5)
        meanwhile()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(purge, "ask", ask)
        patch.setattr(purge, "ask_any", lambda named, name: (first, ask(named, first, name)))
        patch.setattr(purge, "time", SimpleNamespace(monotonic=lambda: cluster.now, sleep=sleep))
        first = parse_address(cluster.nodes[0].addr)
        try:
            assert purge.run([str(first), "--yes"], io.StringIO()) == 0
        except RaftException as error:
            return str(error)
    files = (file for node in cluster.nodes for file in node.disk.copy().items())
    assert [path for path, data in files if SECRET.encode() in data] == []
    return ""


def test_expired_keys_and_fields_are_awaited(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(1) as cluster:
        monkeypatch.setattr(thresholds, "expired_keys_max", 1)
        client, store = cluster.client(), cluster.leader().host.store
        end_ms = store.wall_ms + 3000
        replies = [client.send("set", key, SECRET, "pxat", end_ms) for key in range(600)]
        client.call("hset", "hash", "email", SECRET, "name", "stays")
        client.call("hpexpireat", "hash", end_ms, "fields", 1, "email")
        assert {reply.result() for reply in replies} == {"OK"}
        cluster.run_until(lambda: store.removed)
        assert run_tool(cluster) == ""


def test_cached_scripts_and_the_elements_of_all_types_go() -> None:
    with Cluster() as cluster:
        client = cluster.client()
        client.call("eval", f"return redis.call('set', KEYS[1], '{SECRET}')", 1, "string")
        for line in (
            "rpush list a ?", "lrem list 0 ?", "sadd set a ?", "srem set ?", "hset hash a 1 ? ?",
            "hdel hash ?", "zadd zset 1 a 2 ?", "zrem zset ?", "xadd stream 1-1 ? ?",
            "xadd stream 2-1 a a", "xgroup create stream g 0",
            "xreadgroup group g a streams stream >", "xdel stream 1-1", "set string a",
            "set ? a ex 9999", "watch ?", "del ?", "acl setuser ?", "acl deluser ?",
        ):  # fmt: skip
            client.call(*line.replace("?", SECRET).split())
        assert run_tool(cluster) == ""


def once(client: Any, number: int, timeout_ms: int, *words: Any) -> Any:
    return client.call("raft.once", "s", number, client.call("raft.clock") + timeout_ms, *words)


def test_an_answer_is_awaited_or_reported() -> None:
    with Cluster(1) as cluster:
        client = cluster.client()
        client.call("rpush", "emails", SECRET, SECRET)
        once(client, 1, 5000, "lpop", "emails")
        once(client, 1, 5000, "lpop", "emails")
        client.call("del", "emails")
        assert run_tool(cluster) == ""

        client.call("set", "email", SECRET)
        once(client, 2, 300_000, "getdel", "email")
        assert "close those clients" in run_tool(cluster)
        client.call("raft.end", client.call("raft.clock"), "s")
        assert run_tool(cluster) == ""


def test_clients_with_long_timeouts_are_no_obstacle_if_they_are_busy_or_got_no_data() -> None:
    with Cluster(1) as cluster:
        client, numbers = cluster.client(), iter(range(1, 100))
        client.call("set", "email", SECRET)
        once(client, next(numbers), 300_000, "getdel", "email")

        def count() -> None:
            once(client, next(numbers), 300_000, "incrby", "visits", 10)

        assert run_tool(cluster, count) == ""
        once(client, next(numbers), 300_000, "set", "key", "value")
        assert run_tool(cluster) == ""


def test_the_hold_of_a_cancelled_timer_is_reported() -> None:
    with Cluster(1, machines=[Mailer]) as cluster:
        client = cluster.client()
        for id, address in (1, SECRET), (2, "bob@example.org"):
            client.call("mailer.add", id, address)
            client.call("mailer.remind", id)
            client.call("raft.timer", "hold", "mailer.timers", address)
        client.call("mailer.erase", 1)
        client.call(*run_tool(cluster).partition("; send ")[2].replace("'", "").split())
        assert run_tool(cluster) == ""


def test_the_error_of_a_timer_is_reported() -> None:
    with Cluster(1, machines=[Mailer]) as cluster:
        client = cluster.client()
        client.call("mailer.add", 1, SECRET)
        client.call("mailer.send_now", 1)
        cluster.run(0.3)
        client.call("mailer.erase", 1)
        assert "RAFT.TIMERS mailer.timers FAILING" in run_tool(cluster)
        client.call("raft.timer", "cancel", "mailer.timers", "now")
        assert run_tool(cluster) == ""


class People(Machine):
    email: str = ""

    @write
    def set(self, email: str) -> None:
        self.email = email


class FailingPeople(People, name="people", version=2):
    def migrate(self, version: int) -> None:
        raise ValueError(f"cannot convert {self.email}")


def test_the_error_of_a_migration_is_reported() -> None:
    with Cluster(1, machines=[People]) as cluster:
        node = cluster.leader()
        cluster.client().call("people.set", SECRET)
        cluster.client(cluster.restart(node, machines=[FailingPeople]))
        cluster.run_until(lambda: node.host.machines.versions.lineages["people"].entry.problem)
        assert "the migration of people keeps an error" in run_tool(cluster)

        cluster.client(cluster.restart(node, machines=[People])).call("people.set", "")
        assert run_tool(cluster) == ""


def test_the_removed_names_of_a_config_are_reported() -> None:
    with Cluster(1, machines=[Config]) as cluster:
        client = cluster.client()
        client.call("config.set", "stays", "on")
        client.call("config.set", SECRET, "on")
        client.call("config.remove", SECRET)
        assert client.call(run_tool(cluster).partition("; send ")[2]) == 1
        assert run_tool(cluster) == ""


def test_an_owner_that_has_given_up_on_a_lock_is_awaited() -> None:
    with Cluster(1, machines=[Locks]) as cluster:
        cluster.client().call("locks.withdraw", SECRET, "worker")
        assert run_tool(cluster) == ""


def test_a_job_that_was_cancelled_as_it_ran_is_reported_until_a_day_after_its_lease(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(schedule, "DAY_SECONDS", 10)
    with Cluster(1, machines=[Schedule]) as cluster:
        client = cluster.client()
        client.call("schedule.at", SECRET, "2001-01-01T00:00:00Z")
        assert client.call("schedule.claim", 30, 1)
        lease_end = cluster.now + 30
        client.call("schedule.cancel", SECRET)
        cluster.run(11)  # a day since the cancellation is not enough
        assert "wait until a day after their leases would have ended" in run_tool(cluster)
        cluster.run(lease_end + 10 - cluster.now)
        assert run_tool(cluster) == ""
