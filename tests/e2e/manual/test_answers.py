"""Short recipes from the manual do what their pages say."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import pytest
from msgspec import Meta
from pydantic import PositiveInt

from pyraft_fast import Index, Machine, RaftNode, Table, raft, write
from pyraft_fast.errors import CommandError, Duplicate
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import LOOPBACK, connect, free_port
from tests.support.manual import blocks


def run_examples(page: str, words: str, **names: Any) -> dict[str, Any]:
    """Run the examples that contain these words, and return what they define."""
    names["__name__"] = __name__
    for code in blocks(page, "python"):
        if words in code:
            exec(compile(code, page, "exec", dont_inherit=True), names)
    return names


def test_a_failed_write_does_not_undo_the_redis_commands_of_its_transaction(tmp_path: Path) -> None:
    orders = run_examples("machines.md", "class Orders")["Orders"]
    port = free_port()
    node = RaftNode("1", f"{LOOPBACK}:{port}", folder=tmp_path, machines=[orders])
    with node, connect(port) as client:
        transaction = client.pipeline().execute_command("ORDERS.SHIP", "a").incr("parcels")
        failure, parcels = transaction.execute(raise_on_error=False)
        assert "KeyError" in str(failure) and parcels == 1

        node.sync[orders].add("a", "pen", 3)
        assert transaction.execute_command("ORDERS.SHIP", "a").incr("parcels").execute()[1] == 2
        assert node.sync[orders].get("a").state == "shipped"


def test_auto_increment_ids_go_on_after_a_failover() -> None:
    tickets = run_examples("machines.md", "class Tickets", Machine=Machine, write=write)["Tickets"]
    with Cluster(tickets) as cluster:
        assert cluster[tickets].open("printer") == 1
        cluster.change_leader()
        assert cluster[tickets].open("scanner") == 2


def test_a_write_that_breaks_a_constraint_is_undone() -> None:
    names = {"Annotated": Annotated, "Meta": Meta, "PositiveInt": PositiveInt}
    page = run_examples("machines.md", "class Bank", Machine=Machine, write=write, **names)

    class Accounts(page["Bank"]):
        @write
        def balance(self, name: str) -> int:
            return self.balances.setdefault(name, 5)

    with Cluster(Accounts) as cluster:
        assert cluster[Accounts].balance("ann") == 5
        for cents in (6, -1):
            with pytest.raises(CommandError):
                cluster[Accounts].withdraw("ann", cents)
        cluster[Accounts].withdraw("ann", 2)
        assert cluster[Accounts].balance("ann") == 3


def test_a_counter_expires_a_minute_after_its_first_hit() -> None:
    page = run_examples("machines.md", "class Visits", Machine=Machine, write=write, Table=Table)
    with Cluster(page["Visits"]) as cluster:
        for expected in (1, 2, 1):
            assert cluster[page["Visits"]].count("ann") == expected
            cluster.pass_time(40)


def test_a_caller_passes_on_a_setting(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SESSION_SECONDS", "3600")
    defined = run_examples("handlers.md", "def open_session", raft=raft)
    node = RaftNode("1", f"{LOOPBACK}:{free_port()}", folder=tmp_path)
    node.worker.handler["open_session"] = defined["open_session"]
    with node:
        run_examples("handlers.md", "os.environ", node=node, os=os)
        assert 3500 < node.call("ttl", "session:7") <= 3600


def test_an_index_on_a_property_ignores_case(tmp_path: Path) -> None:
    page = run_examples("indexes.md", "casefold", dataclass=dataclass, Index=Index, Machine=Machine)

    class Accounts(page["Users"]):
        @write
        def add(self, email: str) -> None:
            self.users[len(self.users)] = page["User"](email)

    with RaftNode("1", f"{LOOPBACK}:{free_port()}", folder=tmp_path, machines=[Accounts]) as node:
        node.sync[Accounts].add("ann@example.org")
        with pytest.raises(Duplicate):
            node.sync[Accounts].add("Ann@example.org")
