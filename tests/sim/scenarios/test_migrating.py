"""The leader's part in migrations, while clients write and releases change."""

from dataclasses import field
from typing import Any
from uuid import UUID, uuid4

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE
from pyraft_fast._tools.data.timeline import system_commands
from pyraft_fast.machines._versions.jobs.migration_job import MigrationJob
from pyraft_fast.machines._versions.serving import completion
from pyraft_fast.machines._versions.serving.default_writer import DEFAULTS_STEP
from tests.sim import seats
from tests.sim.cluster import Cluster, Node
from tests.unit.machines.bench import machine
from tests.unit.machines.releases import account
from tests.unit.machines.seats import First, Second

pytestmark = pytest.mark.from_source

ID = ("extra", UUID, field(default_factory=uuid4))


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    for replacement in seats.small_steps():
        monkeypatch.setattr(*replacement)


def entry_of(node: Node, name: str) -> Any:
    return node.host.machines.versions.lineages[name].entry


def deploy(cluster: Cluster, machines: list[Any], *nodes: Node) -> None:
    for node in nodes or cluster.nodes:
        cluster.client(cluster.restart(node, machines=machines))


def committed_steps(cluster: Cluster, name: str = MIGRATE) -> list[str]:
    entries = cluster.simulation.checks.rules.committed.values()
    return [words[3] for entry in entries for words in system_commands(entry.record, name)]


def test_items_that_change_after_their_conversion_are_converted_again() -> None:
    names = [f"s{number}" for number in range(30)]
    with Cluster(2, machines=[First]) as cluster:
        cluster.client().call("seats.fill", 0, len(names))
        deploy(cluster, [Second])
        client = cluster.client()
        cluster.run_until(lambda: committed_steps(cluster).count("load") >= 15)
        for reply in [client.send("seats.add@1", name, 1) for name in names]:
            reply.result()
        cluster.run_until(lambda: entry_of(client.node, "seats").version == 2)
        assert client.call("seats.cents", *names) == list(range(100, 3001, 100))


def test_a_step_is_not_sent_if_another_has_overtaken_its_job(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A former leader's step deletes the converted items just before the switch."""
    switch = MigrationJob._switch

    def overtaken(self: Any, *arguments: Any) -> Any:
        if "discard" not in committed_steps(cluster):
            self._context.cluster.propose([MIGRATE, "seats", self._lineage.entry.serial, "discard"])
            yield 0.1
        yield from switch(self, *arguments)

    monkeypatch.setattr(MigrationJob, "_switch", overtaken)
    with Cluster(1, machines=[First]) as cluster:
        cluster.client().call("seats.fill", 0, 10)
        deploy(cluster, [Second])
        client = cluster.client()
        cluster.run_until(lambda: entry_of(client.node, "seats").version == 2)
        assert client.call("seats.cents", "s1", "s9") == [100, 900]
        assert committed_steps(cluster, COMPUTED_STEP) == ["switched"]


class Till(Machine):
    euros: int = 0

    @write
    def add(self, euros: int) -> int:
        self.euros += euros
        return self.euros


class Counted(First, name="seats", version=2, earlier=[First]):
    def migrate(self, version: int) -> None:
        euros = self.seats["s1"].euros
        if euros < 0:
            raise ValueError("a negative price")
        self.other(Till).euros = euros


def test_a_new_machine_takes_no_write_that_a_migration_would_overwrite() -> None:
    with Cluster(1, machines=[First]) as cluster:
        cluster.client().call("seats.add", "s1", -1)
        deploy(cluster, [Counted, Till])
        client = cluster.client()
        cluster.run_until(lambda: entry_of(client.node, "seats").problem)
        assert "waits for the migration of seats" in client.send("till.add", 1).error
        client.call("seats.add@1", "s1", 6)
        cluster.run_until(lambda: entry_of(client.node, "seats").version == 2)
        assert client.call("till.add", 1) == 6


def accounts(*fields: Any) -> list[Any]:
    """A release whose accounts have these further fields."""
    kind = account(*fields)

    def add(self: Any, name: str) -> None:
        self.t[name] = kind(0)

    def extras(self: Any) -> list[str]:
        return [str(item.extra) for item in self.t.values()]

    return [machine({"t": dict[str, kind]}, {"add": write(add), "extras": read(extras)})]


def test_items_are_completed_again_after_an_older_class_was_back() -> None:
    """The older class may have stored items without the field, whose default can change later."""
    newer = accounts(("extra", str, "first"))
    with Cluster(machines=accounts()) as cluster:
        cluster.client().call("m.add", "a")
        deploy(cluster, newer)
        leader = cluster.leader()
        cluster.run_until(lambda: "fill" in committed_steps(cluster))
        cluster.run_until(lambda: entry_of(leader, "m").complete == ["t"])
        deploy(cluster, accounts(), cluster.follower())
        cluster.run_until(lambda: entry_of(leader, "m").complete == [])


def test_readers_of_changes_start_over_when_generated_defaults_are_stored() -> None:
    with Cluster(2, machines=accounts()) as cluster:
        cluster.client().call("m.add", "a")
        first, last = cluster.nodes
        deploy(cluster, accounts(ID), first)
        cluster.wait_ready()
        feed = first.host._feed
        feed.keep()
        cluster.client(first).call("m.add", "b")
        assert feed.history()[1]
        deploy(cluster, accounts(ID), last)
        cluster.run_until(lambda: not feed.history()[1])


def test_a_distant_node_sends_the_defaults_for_its_reads_one_page_at_a_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(completion, "PAGE_NAMES", 1)
    with Cluster(machines=accounts()) as cluster:
        for name in "abcde":
            cluster.client().call("m.add", name)
        canary = cluster.follower()
        deploy(cluster, accounts(ID), canary)
        cluster.wait_ready()
        cluster.delay(canary, round_trip_seconds=0.05)
        client = cluster.client(canary)
        assert client.send("m.extras").error.startswith("TRYAGAIN")
        cluster.run(0.05)
        assert committed_steps(cluster).count(DEFAULTS_STEP) == 1
        cluster.run(0.5)
        assert len(set(client.call("m.extras"))) == 5
        assert committed_steps(cluster).count(DEFAULTS_STEP) == 5
