"""Snapshots in the caller's process, and the tools that show a machine."""

import asyncio
import base64
import gzip
import json
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated
from urllib.request import urlopen
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, SecretStr

from pyraft_fast import Index, Machine, Node, Stored, Timers, converts, open_snapshot, read, write
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import CommandError, ConfigError, NoPerm, StorageError
from tests.e2e.cluster import connect, eventually, free_port
from tests.e2e.command_line import command

COUNT = 250  # more than a page of `state`


@dataclass
class Ticket:
    tenant: str
    opened: datetime
    price: Decimal
    tags: set[str] = field(default_factory=set)


class User(BaseModel):
    number: int
    pin: SecretStr


class Visit(BaseModel):
    at: datetime
    seats: set[int] = {3, 1, 2}


class Desk(Machine):
    planned: dict[str, Visit]
    tickets: dict[int, Ticket]
    users: dict[int, User]
    visits: dict[str, datetime]
    by_tenant: Index[Ticket] = Index("tickets", "tenant")
    timers: Timers

    @write
    def fill(self) -> None:
        for id in range(COUNT):
            opened = datetime(2026, 1, 1, tzinfo=timezone(timedelta(hours=id % 3)))
            self.planned[f"p{id}"] = Visit(at=opened)
            self.visits[str(id)] = opened.astimezone(ZoneInfo("Europe/Berlin"))
            self.tickets[id] = Ticket("ab"[id % 2], opened, Decimal("1.50"), {*"zyx"})
            self.users[id] = User(number=id, pin=SecretStr("hidden-pin"))
        self.timers.after(0).tag(0, "late")

    @write
    def tag(self, id: int, tag: str) -> None:
        self.tickets[id].tags.add(tag)

    @write
    def invite(self, user: User, code: SecretStr) -> None:
        self.users[user.number] = user

    @read
    def count(self, tenant: str) -> int:
        return self.by_tenant[tenant].count() or self.wait(otherwise=-1)


@dataclass
class NextTicket:
    customer: Annotated[str, Stored(name="tenant")]
    is_open: bool = True


class NextDesk(Machine, name="desk"):
    tickets: dict[int, NextTicket]

    @read
    def size(self) -> int:
        return len(self.tickets)


class Absent(NextDesk, name="absent"):
    pass


def tool(*words):
    command = [sys.executable, "-m", "pyraft_fast", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("node")


@pytest.fixture(scope="module")
def http():
    return f"127.0.0.1:{free_port()}"


@pytest.fixture(scope="module")
def node(folder, http):
    address = f"127.0.0.1:{free_port()}"
    with Node("1", address, machines=[Desk], folder=str(folder), http=http) as node:
        node.sync[Desk].fill()
        node.until(Desk, lambda desk: not desk.timers, 10).get()
        yield node


@pytest.fixture
def client(node):
    with Client(node.addr) as client:
        yield client


def test_a_snapshot_has_fields_indexes_and_reads_of_one_moment(client):
    client[Desk].tag(1, "before")
    with client.snapshot(Desk) as desk:
        client[Desk].tag(1, "after")
        assert Counter(one.tenant for one in desk.tickets.values()) == {"a": 125, "b": 125}
        assert desk.tickets[1].tags == {*"xyz", "before"}
        assert desk.by_tenant["b"].keys(limit=2) == [1, 3]
        assert (desk.count("a"), desk.count("nobody")) == (125, -1)


def test_a_snapshot_cannot_be_changed(client):
    with client.snapshot(Desk) as desk:
        desk.tickets[2].tags.clear()
        assert desk.tickets[2].tags
        for change in (lambda: desk.tag(2, "x"), lambda: desk.tickets.pop(2)):
            with pytest.raises(CommandError, match="snapshot is read-only"):
                change()


def test_another_release_reads_a_snapshot(client):
    with client.snapshot(NextDesk) as desk:
        assert desk.tickets[1] == NextTicket("b")
    with pytest.raises(ConfigError, match="no machine 'absent'; they have desk"):
        client.snapshot(Absent)


def test_a_snapshot_makes_up_no_defaults(client):
    ticket = make_dataclass("T", [("tenant", str), ("id", UUID, field(default_factory=uuid4))])
    body = {"__annotations__": {"tickets": dict[int, ticket]}, "size": vars(NextDesk)["size"]}
    with pytest.raises(ConfigError, match=r"desk\.tickets.*the copy would make it up"):
        client.snapshot(type("Desk", (Machine,), body))


@pytest.mark.parametrize("is_random", [False, True])
def test_a_snapshot_is_migrated_only_if_that_makes_up_nothing(client, is_random):
    others = ["planned", "users", "visits", "timers"]

    class Converted(Machine, name="desk", version=2, earlier=[Desk], drops=others):
        tickets: dict[int, UUID]
        size = vars(NextDesk)["size"]

        @converts("tickets")
        @staticmethod
        def to_id(old: Ticket) -> UUID:
            return uuid4() if is_random else UUID(int=len(old.tenant))

    if is_random:
        with pytest.raises(ConfigError, match="other values each time"):
            client.snapshot(Converted)
    else:
        with client.snapshot(Converted) as desk:
            assert desk.tickets[1] == UUID(int=1)


def test_a_snapshot_in_a_coroutine(node):
    async def count():
        async with AsyncClient(node.addr) as client, client.snapshot(Desk) as desk:
            return len(desk.tickets)

    assert asyncio.run(count()) == COUNT


def test_a_snapshot_needs_the_permission_for_backups(node, client):
    client.command("ACL", "SETUSER", "clerk", "on", ">word", "~*", "+@all", "-raft.backup")
    with Client(node.addr, user="clerk", password="word") as clerk, pytest.raises(NoPerm):
        clerk.snapshot(Desk)


def test_a_snapshot_from_a_file_and_from_the_past(node, client, folder, tmp_path):
    tool("backup", node.addr, tmp_path / "backup")
    (tmp_path / "packed").write_bytes(gzip.compress((tmp_path / "backup").read_bytes()))
    until = datetime.now(UTC)
    for _ in range(2):  # a node records that an entry is committed with its next write
        client[Desk].tag(4, "new")
    for source, options in (tmp_path / "packed", {}), (folder, {"until": until}):
        with open_snapshot(source, Desk, **options) as desk:
            assert desk.tickets[4].tags == {*"xyz"}
    with open_snapshot(folder, Desk) as desk:
        assert "new" in desk.tickets[4].tags


@pytest.mark.parametrize(
    ("name", "pages"), [("tickets", 1), ("planned", 3), ("users", 3), ("visits", 3)]
)
def test_an_export_equals_the_pages(node, client, name, pages):
    items = []
    for offset in range(0, COUNT, 100):
        page = client.command("RAFT.STATE", "desk", name, "FROM", offset)
        items += json.loads(page)["fields"][name]["items"]
    client.command("CONFIG", "RESETSTAT")
    text = tool("state", "desk", name, "--json", "-a", node.addr)
    assert json.loads(text)["fields"][name]["items"] == items
    assert "hidden-pin" not in text and "stored" not in text
    assert f"cmdstat_raft.state:calls={pages}," in client.command("INFO", "commandstats")


def test_the_log_shows_fields_and_hides_secrets(node, client, folder):
    node.sync[Desk].invite(User(number=471, pin=SecretStr("hidden-1")), SecretStr("hidden-2"))
    client[Desk].invite(User(number=472, pin=SecretStr("hidden-3")), SecretStr("hidden-4"))
    client.command("desk.invite", '{"number": 473, "pin": "hidden-5"}', "hidden-6")
    commands = [json.loads(line)["command"] for line in tool("log", folder, "--json").splitlines()]
    invited = [words[1] for words in commands if words[0].startswith("desk.invite")]
    invited[2] = json.loads(invited[2])  # a Redis client has sent it as text
    assert invited == [{"number": number, "pin": "(redacted)"} for number in (471, 472, 473)]
    assert "hidden" not in str(commands)
    assert [words[-1] for words in commands if words[0].startswith("desk.timers")] == ["tag"]


def test_a_write_is_counted_under_its_own_name(node, client, http):
    client.command("CONFIG", "RESETSTAT")
    for desk in node.sync[Desk], node.retrying(10).sync[Desk], client[Desk]:
        desk.tag(6, "x")
        with pytest.raises(KeyError):
            desk.tag(-1, "x")
    lines = client.command("INFO", "commandstats").split()
    (line,) = [line for line in lines if line.startswith("cmdstat_desk.tag:")]
    assert ":calls=6," in line and "failed_calls=3" in line
    assert not any("raft.once:calls=" in line and ":calls=0" not in line for line in lines)

    def on_the_page():
        with urlopen(f"http://{http}/status.json") as page:
            status = json.load(page)
        (desk,) = status["machines"]
        found = {one["name"]: one for one in status["commands"] if one["times"]}.get("desk.tag", {})
        return (found.get("calls"), found.get("errors"), desk["timers"]["waiting"]) == (6, 3, 0)

    eventually(on_the_page)


def test_all_tools_take_a_bare_port_and_count_no_timers(tmp_path):
    class Seats(Machine):
        holders: dict[str, str]
        timers: Timers

        @write
        def hold(self, seat: str) -> None:
            self.holders[seat] = "ann"
            self.timers.after(900, key=seat).hold(seat)

    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, machines=[Seats]) as node:
        node.sync[Seats].hold("a1")
        node.sync[Seats].hold("a2")
        port, export = node.port, tmp_path / "dump.rdb"
        assert " 2 items" in command("status", port)[1]
        assert " 2 items" in command("versions", port)[1]
        assert " 2 items" in command("backup", f"{port},{node.addr}", tmp_path / "backup")[1]
        assert '"a2": "ann"' in command("state", "seats", "-a", f"{node.addr}, {port}")[1]
        assert command("rebalance", port) == command("rebalance", node.addr)
        export.write_bytes(b"REDIS0009\xff" + bytes(8))
        assert command("import", export, "--to", port)[0] == 0


def test_a_snapshot_is_refused_if_the_log_ends_before_its_time(node, client, folder):
    later = datetime.now(UTC) + timedelta(hours=1)
    with pytest.raises(StorageError, match=r"log ends at .*out --until"):
        open_snapshot(folder, Desk, until=later).__enter__()


@dataclass
class Guest:
    name: str
    age: int | None = None
    photo: bytes = b""


class Seating(Machine):
    seats: dict[int, str]

    @write
    def assign(self, seat: int, guest: Guest | None, note: str | list[str] | None) -> None:
        self.seats[seat] = repr((guest, note))

    @read
    def show(self) -> dict[int, str]:
        return dict(self.seats)


def with_bytes(found):
    return base64.b64decode(found["base64"]) if found.keys() == {"base64"} else found


def test_logged_calls_can_be_repeated_as_the_help_says(tmp_path):
    with (
        Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path, machines=[Seating]) as node,
        Client(node.addr) as client,
        connect(node.port) as plain,
    ):
        client[Seating].assign(1, None, "None")
        client[Seating].assign(2, Guest("ann", 30, b"\xff\0"), ["window"])
        node.sync[Seating].assign(3, Guest("bob"), '["window"]')
        plain.execute_command("seating.assign@1", 4, '{"name": "eve"}', '["aisle"]')
        acknowledged = client[Seating].show()
        lines = command("log", tmp_path, "--json", "--grep", "^seating")[1].splitlines()[:-1]
        calls = [json.loads(line, object_hook=with_bytes) for line in lines]
        assert calls[0]["command"] == ["seating.assign@1", 1, None, "None"]
        assert calls[3]["command"] == ["seating.assign@1", "4", '{"name": "eve"}', '["aisle"]']

        for seat in acknowledged:
            client[Seating].assign(seat, None, None)
        for call in calls:
            if call.get("python"):
                client[Seating].assign(*call["command"][1:])
            else:
                plain.execute_command(*call["command"])
        assert client[Seating].show() == acknowledged
