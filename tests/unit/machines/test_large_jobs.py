"""The recipes of the manual's page on large jobs, and the short migration that drops a dict."""

from __future__ import annotations

import contextlib
import importlib
import json
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from textwrap import indent
from typing import Any

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast.testing import Cluster
from tests.support.manual import blocks
from tests.unit.machines.bench import Bench

SHOP, REFUND, FORGET, DESK, LOAD, IMPORT = blocks("large-jobs.md", "python")
REPORT = """
@read
def all(self) -> dict[int, Order]:
    return self.orders.copy()
"""
Save = Callable[[str, str], Any]


@pytest.fixture
def save(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Save]:
    """Saves code as a module, and imports it."""
    monkeypatch.syspath_prepend(tmp_path)

    def save(name: str, code: str) -> Any:
        (tmp_path / f"{name}.py").write_text(code)
        importlib.invalidate_caches()
        return importlib.import_module(name)

    yield save
    for path in tmp_path.glob("*.py"):
        sys.modules.pop(path.stem, None)


@pytest.fixture
def shop(save: Save) -> Any:
    """The page's machine with all its variations."""
    methods = indent(REFUND + FORGET + LOAD + REPORT, "    ")
    return save("jobs_shop", "import msgspec\n" + SHOP.partition("if __name__")[0] + methods).Shop


@contextlib.contextmanager
def interrupted(cluster: Cluster) -> Iterator[None]:
    """A job that starts in this block takes one step, and the others after a restart."""
    cluster.command("RAFT.TIMER", "HOLD")
    yield
    cluster.change_leader()
    cluster.restart()
    cluster.command("RAFT.TIMER", "RELEASE")
    cluster.pass_time(2)


def test_a_correction_changes_each_selected_item_once(shop: Any) -> None:
    with Cluster(shop) as cluster:
        cluster[shop].make_up_orders(1500)
        with interrupted(cluster):
            cluster[shop].refund("customer1")
            assert sum(order.price == 2 for order in cluster[shop].all().values()) == 200
        assert [order.price for order in cluster[shop].all().values()] == [5, 2, 5] * 500


def test_a_deletion_goes_on_until_nothing_is_left(shop: Any) -> None:
    with Cluster(shop) as cluster:
        cluster[shop].make_up_orders(1500)
        with interrupted(cluster):
            cluster[shop].forget("customer0")
            assert len(cluster[shop].all()) == 1300
        assert [*cluster[shop].all()] == [id for id in range(1500) if id % 3]
        assert cluster[shop].until_done("forget customer0") == "done"


def test_an_import_sends_whole_lines_and_shows_its_progress(
    shop: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    rows = [[id, {"customer": "x" * 1000, "price": id, "amount": 1}] for id in range(400)]
    (tmp_path / "orders.jsonl").write_text("\n".join(map(json.dumps, rows)))
    monkeypatch.chdir(tmp_path)
    with Cluster(shop) as cluster:
        exec(IMPORT, {"Client": lambda _: contextlib.nullcontext(cluster), "Shop": shop, "os": os})
        assert [order.price for order in cluster[shop].all().values()] == [*range(400)]
    assert capsys.readouterr().out == "\r62%\r100%"


class OldDesk(Machine, name="desk"):
    notes: dict[int, str]

    @write
    def put_many(self, count: int) -> None:
        self.notes.update({id: f"old {id}" for id in range(count)})


class EmptyDesk(Machine, name="desk"):
    @read
    def ping(self) -> None: ...


def test_a_dict_moves_into_another_machine_while_it_is_used(save: Save) -> None:
    desk, expected = save("jobs_desk", DESK), {id: f"old {id}" for id in range(450)}
    with Cluster(OldDesk) as cluster:

        def put(id: int) -> None:
            cluster[desk.Desk].put(id, "new")
            expected[id] = "new"

        cluster[OldDesk].put_many(450)
        cluster.upgrade(desk.Desk, desk.Notes)
        put(1)
        assert cluster[desk.Notes].get(1) is None  # the old release may still be reading
        with interrupted(cluster):
            cluster[desk.Desk].move_notes()
            for id in (2, 300, 999):  # one that has moved, one that has not, and a new one
                put(id)
            for id in (1, 2, 3, 300, 301, 999):
                assert cluster[desk.Desk].get(id) == expected[id]
        cluster.upgrade(EmptyDesk)
        assert {id: cluster[desk.Notes].get(id) for id in expected} == expected
        assert cluster.node.machines.versions.warnings() == []


def test_a_subclass_drops_a_dict_and_serves_its_commands_meanwhile(save: Save) -> None:
    (code,) = [code for code in blocks("migrations.md", "python") if "class Desk" in code]
    body = "\n    @read\n    def ping(self) -> int:\n        return 7"
    desk = save("jobs_drop", "from pyraft_fast import *\n" + code.replace(" ...", body)).Desk
    before = Bench(OldDesk).migrate()
    before(lambda machine: machine.put_many(3))
    during = Bench(desk, before=before)
    assert during.lineage.newest.methods["desk.ping"].pinned == "desk.ping@1"
    assert during.versions.standing()["machines_waiting"] == ""
    assert not during.migrate().store.databases.enter("desk.notes").data
