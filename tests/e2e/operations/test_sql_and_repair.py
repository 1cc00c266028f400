"""`sql` and `repair` on a real node: their sources, their permissions, and what others learn."""

import json
import runpy
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import duckdb
import pytest
import redis
from pydantic import SecretStr

from pyraft_fast import Index, Machine, Node, RaftNode, Table, Timers, write
from tests import ROOT
from tests.e2e.cluster import connect, free_port
from tests.e2e.command_line import command
from tests.support.manual import blocks


@dataclass
class Order:
    code: str


class Shop(Machine):
    orders: Table[int, Order]
    by_code: Index[Order] = Index("orders", "code", unique=True)
    pins: dict[str, SecretStr]

    @write
    def add(self, id: int, code: str) -> None:
        self.orders[id] = Order(code)

    @write
    def hold(self, id: int, seconds: float | None) -> float | None:
        left = self.orders.seconds_left(id)
        self.orders.expire(id, seconds)
        return left


@pytest.fixture
def node(tmp_path: Path) -> Iterator[RaftNode]:
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path / "n1", machines=[Shop]) as made:
        made.sync[Shop].add(1, "a")
        made.sync[Shop].add(2, "b")
        yield made


def repair(node: RaftNode, *words: object) -> tuple[int, str]:
    return command("repair", *words, "-a", node.addr, "--yes")


def test_sql_reads_a_cluster_a_backup_and_a_folder(node: RaftNode, tmp_path: Path) -> None:
    assert command("backup", node.addr, tmp_path / "b")[0] == 0
    for source in node.addr, node.port, tmp_path / "b", tmp_path / "n1":
        said = command("sql", source, "SELECT * FROM orders", "--csv")
        assert said == (0, '"key","code"\n1,"a"\n2,"b"\n')
    status, said = command("sql", tmp_path / "c", "SELECT 1")
    assert status == 1 and "No such file" in said


def test_repairs_reach_the_feed_and_the_log_without_their_secrets(
    node: RaftNode, tmp_path: Path
) -> None:
    assert command("backup", node.addr, tmp_path / "b")[0] == 0
    with connect(node.port) as client:
        changes = iter(node.changes(Shop).of(lambda shop: shop.orders))
        assert next(changes).is_whole
        client.config_set("slowlog-log-slower-than", 0)
        assert repair(node, "delete", "shop", "orders", 1, 2)[0] == 0
        assert 1 in next(changes).gone
        assert repair(node, "set", "shop", "orders", 3, '{"code": "b"}')[0] == 0
        assert repair(node, "set", "shop", "pins", "ann", "hidden-pin")[0] == 0
        status, said = repair(node, "copy", "shop", "orders", "--from", tmp_path / "b")
        assert status == 1 and "changed 1 item\nleft out 2: " in said
        slow = str(client.execute_command("SLOWLOG", "GET", 128))
        assert "repair-items" in slow and "hidden-pin" not in slow

    _, logged = command("log", tmp_path / "n1", "--grep", "repair", "--json")
    listed = [json.loads(line)["command"][1:] for line in logged.splitlines()[:-1]]
    assert listed[:3] == [
        ["delete", "orders", "1", "2"],
        ["set", "orders", "3", '{"code": "b"}'],
        ["set", "pins", "ann", "(redacted)"],
    ]
    assert ["copy", "orders", "1", {"code": "a"}] in listed
    effects = [json.loads(line)["took_effect"] for line in logged.splitlines()[:-1]]
    assert effects == [True, True, True, False, True, False]  # the copy of both, and then of each
    _, logged = command("log", tmp_path / "n1", "--grep", "repair")
    assert (logged.count("(took effect)"), logged.count("(had no effect)")) == (4, 2)


def test_an_item_from_a_restored_folder_keeps_its_deadline(node: RaftNode, tmp_path: Path) -> None:
    node.sync[Shop].hold(1, 1000)
    assert command("backup", node.addr, tmp_path / "b")[0] == 0
    assert command("restore", tmp_path / "b", "-i", 1, "--dir", tmp_path / "new")[0] == 0
    assert repair(node, "delete", "shop", "orders", 1)[0] == 0
    assert repair(node, "copy", "shop", "orders", "--from", tmp_path / "new")[0] == 0
    assert 900 < (node.sync[Shop].hold(1, None) or 0) < 1000


class Seats(Machine):
    timers: Timers

    @write
    def hold(self, seat: str) -> None:
        self.timers.after(1000, key=seat).release(seat, SecretStr("hidden"))

    @write
    def release(self, seat: str, pin: SecretStr) -> None:
        self.timers.cancel(seat)


def test_the_log_hides_the_secret_arguments_of_a_copied_timer(tmp_path: Path) -> None:
    with Node("1", "127.0.0.1:0", folder=str(tmp_path / "n1"), machines=[Seats]) as node:
        node.sync[Seats].hold("a1")
        assert command("backup", node.addr, tmp_path / "b")[0] == 0
        node.sync[Seats].release("a1", SecretStr(""))
        assert repair(node, "copy", "seats", "timers", "--from", tmp_path / "b")[0] == 0
        _, logged = command("log", tmp_path / "n1", "--grep", "repair")
    assert "timers a1" in logged and "hidden" not in logged


def test_a_repair_is_sent_so_that_a_retry_cannot_repeat_it(node: RaftNode, tmp_path: Path) -> None:
    assert repair(node, "delete", "shop", "orders", 1)[0] == 0
    _, dumped = command("dump", *(tmp_path / "n1").glob("*.wal"))
    (line,) = [
        line for line in dumped.lower().splitlines() if "repair-items" in line and "delete" in line
    ]
    assert "raft.once" in line


def test_only_an_admin_with_the_machines_key_may_repair(node: RaftNode, tmp_path: Path) -> None:
    (tmp_path / "password").write_text("pw")
    login = "--user", "u", "--password-file", tmp_path / "password"
    with connect(node.port) as client:

        def allow(rules: str) -> None:
            client.execute_command("ACL", "SETUSER", "u", "reset", "on", ">pw", *rules.split())

        for rules in "~* +@all -@admin", "~* +@shop +@write", "~other +@admin", "%R~* +@admin":
            allow(f"{rules} +@connection +raft.state")
            with (
                connect(node.port, username="u", password="pw") as user,
                pytest.raises(redis.exceptions.NoPermissionError),
            ):
                user.execute_command("shop.repair-items", "delete", "orders", "1", "", "")
        status, said = repair(node, "delete", "shop", "orders", 1, *login)
        assert status == 1
        allow(said.partition("ACL SETUSER NAME")[2])
        assert repair(node, "delete", "shop", "orders", 1, *login)[0] == 0
        allow("~* +@admin +@connection")
        assert repair(node, "delete", "shop", "orders", 2, *login)[0] == 0


def test_lost_bookings_are_copied_back_and_exported_as_the_manual_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    seats = runpy.run_path(str(ROOT / "examples/tutorial/seats.py"))["Seats"]
    with Node("1", "127.0.0.1:0", folder="n1", machines=[seats]) as node:
        node.sync[seats].book("a1", "ann")
        node.sync[seats].book("a2", "ann")
    assert command("restore", "n1", "-i", 1, "--dir", "new")[0] == 0

    (line,) = [text for text in blocks("backup.md", "sh") if "repair copy" in text]
    with Node("1", "127.0.0.1:0", folder="live", machines=[seats]) as node:
        node.sync[seats].book("a2", "bob")
        assert command(*line.replace("127.0.0.1:5010", node.addr).split()[1:], "--yes")[0] == 0
        assert command("backup", node.addr, "today.backup")[0] == 0
    assert command("sql", "today.backup", "--output", "today.db")[0] == 0
    with duckdb.connect("today.db") as exported:
        assert dict(exported.execute("SELECT * FROM owners").fetchall()) == {
            "a1": "ann",
            "a2": "bob",
        }
