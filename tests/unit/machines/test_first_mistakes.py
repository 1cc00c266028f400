"""A beginner's mistakes with machines get their cause and their cure."""

import dataclasses
from collections import Counter
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pydantic
import pytest

from pyraft_fast import Machine, Node, write
from pyraft_fast._server.tasks.runs import check_task
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import ConfigError
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.orders import Orders


def test_an_object_of_the_program_points_to_the_node() -> None:
    with pytest.raises(AttributeError, match=r"has no state.*node\[Orders\]\.add"):
        Orders().add("a", "pen", 3)


@pytest.mark.parametrize(
    ("wrong", "advice"), [("orders", "without quotes"), (Orders(), "write Orders, not")]
)
def test_every_caller_asks_for_the_class(wrong: Any, advice: str) -> None:
    address = f"127.0.0.1:{free_port()}"
    node = Node("1", address, machines=[Orders])
    with Cluster(Orders, nodes=1) as cluster, Client(address) as client:
        for caller in node, node.sync, node.retrying(1), cluster, client, AsyncClient(address):
            with pytest.raises(ConfigError, match=advice):
                caller[wrong]


@pytest.mark.parametrize("field", [dataclasses.field, msgspec.field, pydantic.Field])
def test_a_field_with_a_factory_is_told_to_leave_it_out(field: Any) -> None:
    class Notes(Machine):
        lines: list[str] = field(default_factory=list)

    with pytest.raises(ConfigError, match=r"Notes\.lines: .*Leave that out"):
        Cluster(Notes)


def run_cell() -> Any:
    class Notes(Machine):
        lines: list[str]

        @write
        def add(self, line: str) -> list[str]:
            self.lines.append(line)
            return self.lines

    return Notes


@pytest.mark.process
def test_a_class_that_was_defined_again_works_on_a_new_node(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_port()}"
    first = run_cell()
    second = run_cell()
    with Node("1", address, folder=str(tmp_path), machines=[first]) as node:
        node.sync[first].add("a")
        with pytest.raises(ConfigError, match=r"defined again.*create a new node"):
            node[second]
    with Node("1", address, folder=str(tmp_path), machines=[second]) as node:
        assert node.sync[second].add("b") == ["a", "b"]


def test_a_caller_can_patch_a_method_but_cannot_assign_a_field() -> None:
    kind = machine({"is_open": bool, "stock": dict[str, int]}, {"is_open": True})
    address = f"127.0.0.1:{free_port()}"
    node = Node("1", address, machines=[kind])
    with Cluster(kind, nodes=1) as cluster, Client(address) as client:
        for caller in node, node.sync, node.retrying(), client, cluster, cluster.later:
            proxy = caller[kind]
            for field in "is_open", "stock":
                with pytest.raises(AttributeError, match="cannot be assigned from outside"):
                    setattr(proxy, field, False)
            with mock.patch.object(proxy, "ping", return_value="patched"):
                assert proxy.ping.return_value == "patched"


def test_an_ignored_counter_is_refused_with_advice_that_works() -> None:
    with pytest.raises(ConfigError, match=r"declare it as Counter\[...\]"):
        Cluster(machine({"stock": dict[str, int]}, {"stock": Counter()}))
    run = Bench(machine({"stock": Counter[str]}, {"stock": Counter()}))
    for amount in 30, 12:
        run(lambda m, amount=amount: m.stock.update({"pen": amount}))
    assert run(lambda m: m.stock["pen"]) == 42


def test_a_leader_task_may_name_a_class_that_is_not_imported() -> None:
    async def ship(node: NotImported, token: int) -> None: ...  # noqa: F821

    check_task(ship)
