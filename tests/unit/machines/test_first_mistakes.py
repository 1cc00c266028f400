"""A beginner's mistakes with machines get their cause and their cure."""

import dataclasses
from pathlib import Path
from typing import Any

import msgspec
import pydantic
import pytest

from pyraft_fast import Machine, Node, write
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import ConfigError
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port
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
